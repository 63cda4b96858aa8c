//! What admission says about real commits.

use super::*;

const VIP: &str =
    "machine: {network: {interfaces: [{interface: eth0, dhcp: true, vip: {ip: 10.5.0.100}}]}}";
const HOSTNAME: &str = "{apiVersion: v1alpha1, kind: HostnameConfig, hostname: cp-1}";
const NO_DEFAULT: &str = "machine: {features: {stableHostname: {$patch: delete}}}";
const ACCESS: &str = "machine: {features: {kubernetesTalosAPIAccess: {enabled: true, allowedRoles: ['os:reader'], allowedKubernetesNamespaces: [ci]}}}";
const EXEMPT: &str = "cluster: {apiServer: {admissionControl: [{name: PodSecurity, configuration: {exemptions: {namespaces: [ci]}}}]}}";
const FIREWALL: &str = "{apiVersion: v1alpha1, kind: NetworkDefaultActionConfig, ingress: block}";

/// Keeps the cluster and `cp-1`.
fn single(files: &mut Files) {
    files.0.truncate(2);
}

fn with_vip(files: &mut Files, name: &str) {
    let uuid = files.machine(name)["identity"]["uuid"].clone();
    files.patch("vip", VIP)["target"] = json!({"machines": [uuid]});
}

fn named_by_patch(files: &mut Files) {
    single(files);
    files.spec("prod")["versionContract"] = json!("v1.11");
    let uuid = files.spec("cp-1")["identity"]["uuid"].clone();
    files
        .spec("cp-1")
        .as_object_mut()
        .expect("a spec")
        .remove("hostname");
    files.patch("name", "machine: {network: {hostname: cp-1}}")["target"] =
        json!({"machines": [uuid]});
}

fn no_default(files: &mut Files) {
    files.patch("defaults", NO_DEFAULT)["target"] = json!({"role": "controlplane"});
}

fn document(files: &mut Files) {
    files.spec("name")["patch"] = json!(HOSTNAME);
}

fn wrapped(files: &mut Files) {
    let data = json!({"patch": "bWFjaGluZToge3N5c2N0\r\nbHM6IHt2bS5hOiAnMSd9fQ==\n"});
    *files.secret("") = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "password"}, "data": data});
}

#[test]
#[rustfmt::skip]
fn a_valid_commit_is_admitted_or_gets_a_way_that_works() {
    check(&[
        ("new-control-plane-with-vip", single, |files| with_vip(files, "cp-2"), 1, &["cp-2: new"]),
        ("a new worker with a VIP", single, |files| with_vip(files, "worker-1"), 2, &["vip on a worker"]),
        ("default-deleted-elsewhere", |files| { named_by_patch(files); no_default(files); }, document, 1, &["\ncp-1: ", "+ document HostnameConfig"]),
        ("two-patches-one-commit", named_by_patch, |files| { no_default(files); document(files); }, 2, &["put both edits into one patch", "name is valid only after"]),
        ("both edits in one patch", named_by_patch, |files| files.spec("name")["patch"] = json!(format!("{NO_DEFAULT}\n---\n{HOSTNAME}")), 1, &["+ document HostnameConfig"]),
        ("a repeated exemption", |files| { single(files); files.patch("a", EXEMPT); }, |files| _ = files.patch("b", EXEMPT), 2, &["b is rejected", "appends to the list\n\nassumed"]),
        ("wrapped-base64", single, wrapped, 1, &["+ machine.sysctls.vm.a"]),
        ("talhelper-escape", single, |files| _ = files.patch("a", "cluster: {apiServer: {admissionControl: {$$patch: delete}}}"), 2, &["talhelper's spelling"]),
        ("a retry in the file", single, |files| files.0[0]["metadata"]["annotations"] = json!({"ichor.maesh.dev/retry": "true"}), 2, &["may not be set in an applied file"]),
        ("another bundle", single, |files| files.spec("prod")["secretsBundleRef"]["name"] = json!("other"), 2, &["the secrets bundle of a cluster cannot change"]),
        ("no bootstrap", single, |files| files.spec("prod")["bootstrap"] = json!(false), 2, &["bootstrap cannot change"]),
        ("talconfig", single, |files| _ = files.patch("a", "{clusterName: prod, nodes: [{hostname: cp}]}"), 2, &["is not a patch", "ichor adopt"]),
    ]);
}

#[test]
fn only_added_warnings_are_shown() {
    let beside = ACCESS.replace("{features", "{sysctls: {vm.a: '1'}, features");
    let wider = ACCESS.replace("os:reader", "os:admin");
    let commented = format!("{FIREWALL} # why");
    #[rustfmt::skip]
    let rows = [
        ("strict-api-access", vec![], vec![("a", ACCESS)], true),
        ("another setting", vec![("a", ACCESS)], vec![("a", beside.as_str())], false),
        ("another role", vec![("a", ACCESS)], vec![("a", wider.as_str())], true),
        ("a rename", vec![("a", ACCESS)], vec![("b", ACCESS)], false),
        ("an old problem", vec![("a", FIREWALL)], vec![("a", commented.as_str())], false),
        ("a problem that two patches add", vec![], vec![("a", FIREWALL), ("b", commented.as_str())], true),
    ];
    let side = |patches: &[(&str, &str)]| {
        let mut files = Files::prod();
        single(&mut files);
        for (name, patch) in patches {
            files.patch(name, patch);
        }
        files.sources()
    };
    for (name, old, new, warns) in rows {
        let report = compare(&side(&old), &side(&new)).expect(name);
        assert!(
            report.refused.is_empty() && report.warnings.is_empty() != warns,
            "{name}: {}",
            text(&report)
        );
    }
}
