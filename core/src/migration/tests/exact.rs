//! Migrations to contract v1.15, under which patches merge exactly as in Talos [patch-like-talos].

use super::{cluster_file, file, moved, options};
use crate::migration::{File, Options, Report};

fn to_exact() -> Options {
    Options {
        contract: "v1.15".to_owned(),
        ..options(&[])
    }
}

fn document(kind: &str, fields: &str) -> String {
    format!("apiVersion: v1alpha1\nkind: {kind}\n{fields}\n")
}

/// Migrates a cluster with Talos 1.15 and these patches. Returns the text of each, and the report.
fn migrated(contract: &str, patches: &[&str]) -> (String, Report) {
    let before = cluster_file(contract, patches).replace("v1.14.0", "v1.15.0");
    let (mut files, report) = moved(&[file("all.yaml", &before)], &to_exact());
    (files.swap_remove(0).text, report)
}

fn without_indentation(text: &str) -> String {
    text.lines().map(str::trim).collect::<Vec<_>>().join("\n")
}

#[test]
fn deprecated_fields_move() {
    let container = "name: web\nimage: example.com/web\n";
    let volume = document("UserVolumeConfig", "name: data\nvolumeType: directory");
    let mounts = "mounts:\n  - userVolume:\n      name: data\n      destination: /data";
    for (patch, wanted, gone) in [
        (
            "cluster:\n  etcd:\n    advertisedSubnets: [192.0.2.0/24] # storage\n".to_owned(),
            "kind: EtcdMemberConfig\nadvertisedSubnets: [192.0.2.0/24] # storage",
            "etcd:",
        ),
        (
            "machine:\n  seccompProfiles:\n    - name: audit.json\n      value: {defaultAction: SCMP_ACT_LOG}\n".to_owned(),
            "kind: SeccompProfileConfig\nname: audit.json",
            "seccompProfiles",
        ),
        (
            document("ContainerConfig", &format!("{container}dependsOn:\n  networks: [addresses]")),
            "lifecycle:\ndependsOn:\nnetwork: [addresses]",
            "networks",
        ),
        (
            format!("{volume}---\n{}", document("ContainerConfig", &format!("{container}{mounts}"))),
            "- volume:\nname: data",
            "userVolume:",
        ),
    ] {
        let (after, report) = migrated("v1.14", &[&patch]);
        assert_eq!((report.converted, report.refusals), (1, vec![]), "{after}");
        assert!(without_indentation(&after).contains(wanted), "{after}");
        assert!(!after.contains(gone), "{after}");
    }
}

#[test]
fn a_patch_whose_merge_would_change_gets_the_old_result() {
    let container = |fields| document("ContainerConfig", &format!("name: web\n{fields}"));
    let volume = |fields| {
        document(
            "VolumeConfig",
            &format!("name: EPHEMERAL\nprovisioning:\n{fields}"),
        )
    };
    let domains = |name| {
        document(
            "ResolverConfig",
            &format!("searchDomains:\n  domains: [{name}]"),
        )
    };
    let issuer =
        "configuration:\n  jwt:\n    - issuer: {url: 'https://id.example', audiences: [a]}";
    let smart = |interval| document("DiskSMARTConfig", &format!("interval: {interval}"));
    for (patches, wanted) in [
        (
            vec![
                container("image: example.com/web\nargs: [first]"),
                container("args: [second]"),
            ],
            "- first\n- second",
        ),
        (
            vec![domains("a.example"), domains("b.example")],
            "- a.example\n- b.example",
        ),
        (
            vec![
                volume("  diskSelector: {match: system_disk}\n  minSize: 2GiB"),
                volume("  maxSize: 9GiB"),
            ],
            "# Contract v1.14 left this unset.\nminSize:\n$patch: delete",
        ),
        (
            vec![document("KubeAuthenticationConfig", issuer)],
            "- path: /livez",
        ),
        // Contract v1.14 has written the zero, which Talos would ignore.
        (vec![smart("1h"), smart("0s")], "interval:\n$patch: delete"),
    ] {
        let patches: Vec<&str> = patches.iter().map(String::as_str).collect();
        let (after, report) = migrated("v1.14", &patches);
        assert_eq!(report.refusals, [""; 0], "{after}");
        assert!(without_indentation(&after).contains(wanted), "{after}");
    }
}

#[test]
fn a_patch_never_gets_the_credential_of_another() {
    let files = |name| format!("configFiles:\n  - {{name: {name}, content: {name}-Zq7Kx2mVt9}}");
    let patches = ["a", "b"].map(|name| document("KubeCredentialProviderConfig", &files(name)));
    let (_, report) = migrated("v1.14", &[&patches[0], &patches[1]]);
    let refusals = report.refusals.concat();
    assert!(
        refusals.contains("first move that setting into one patch"),
        "{refusals}"
    );
    assert!(!refusals.contains("Zq7Kx2mVt9") && !report.diff.contains("Zq7Kx2mVt9"));
}

#[test]
fn one_migration_passes_both_contracts() {
    let patch = "machine:\n  nodeLabels: {rack: r7}\ncluster:\n  etcd:\n    extraArgs: {election-timeout: '5000'}\n";
    let (after, report) = migrated("v1.13", &[patch]);
    assert_eq!(report.refusals, [""; 0], "{after}");
    for wanted in [
        "versionContract: v1.15",
        "kind: KubeNodeConfig",
        "kind: EtcdMemberConfig",
        "kind: SecurityProfileConfig",
        "kind: WorkloadResourceConfig",
    ] {
        assert!(after.contains(wanted), "{wanted}: {after}");
    }
}

#[test]
fn a_cluster_needs_the_talos_of_the_contract() {
    let files = [file("all.yaml", &cluster_file("v1.14", &[]))];
    let (_, report) = moved(&files, &to_exact());
    let problems = [report.refusals, report.obstacles].concat().concat();
    assert!(problems.contains("v1.15"), "{problems}");
}

/// talosctl replaces the list of a document, but joins those of the main document.
#[test]
fn the_search_domains_of_two_plain_files_both_stay() {
    let files: Vec<File> = ["a", "b"]
        .iter()
        .map(|name| {
            let text = format!("machine:\n  network:\n    searchDomains: [{name}.example]\n");
            file(&format!("{name}.yaml"), &text)
        })
        .collect();
    for options in [options(&[]), to_exact()] {
        let (after, report) = moved(&files, &options);
        let has_both = ["a.example", "b.example"]
            .iter()
            .all(|domain| after[1].text.contains(domain));
        assert!(has_both || !report.refusals.is_empty(), "{after:?}");
    }
}

#[test]
fn an_api_server_may_have_its_documents_already() {
    let patch = [
        "cluster:\n  apiServer:\n    $patch: delete\n".to_owned(),
        document(
            "KubeAPIServerConfig",
            "image: registry.k8s.io/kube-apiserver:v1.35.2",
        ),
        document("KubeAuthorizerConfig", "name: node\ntype: Node"),
        document("KubeAuthorizerConfig", "name: rbac\ntype: RBAC"),
        document(
            "KubeAuthenticationConfig",
            "configuration:\n  anonymous:\n    enabled: true\n    conditions: [{path: /livez}, {path: /readyz}, {path: /healthz}]\n  jwt: []",
        ),
    ];
    let target = "  target: {role: controlplane}\n  patch: |";
    let before = cluster_file("v1.13", &[&patch.join("---\n")]).replace("  patch: |", target);
    let (after, report) = moved(&[file("all.yaml", &before)], &options(&[]));
    assert_eq!(report.refusals, [""; 0], "{}", after[0].text);
    assert!(
        !after[0].text.contains("startupProbes"),
        "{}",
        after[0].text
    );
}

#[test]
fn an_old_patch_can_join_a_cluster_that_has_the_contract() {
    let patch = "machine:\n  nodeLabels: {rack: r7}\ncluster:\n  etcd:\n    extraArgs: {election-timeout: '5000'}\n";
    let (after, report) = migrated("v1.15", &[patch]);
    assert_eq!((report.converted, report.refusals), (1, vec![]), "{after}");
    assert!(
        after.contains("KubeNodeConfig")
            && after.contains("EtcdMemberConfig")
            && !after.contains("-keep-"),
        "{after}"
    );
}

#[test]
fn plain_files_keep_the_merges_of_talosctl() {
    let volume = |fields| {
        document(
            "VolumeConfig",
            &format!("name: EPHEMERAL\nprovisioning:\n{fields}"),
        )
    };
    let files = [
        file("00-a.yaml", &volume("  diskSelector: {match: system_disk}")),
        file("b.yaml", &volume("  maxSize: 9GiB")),
    ];
    let options = Options {
        from: Some("v1.14".to_owned()),
        ..to_exact()
    };
    let (after, report) = moved(&files, &options);
    assert_eq!(report.refusals, [""; 0]);
    assert_eq!(after[..2], files);
    assert_eq!(after[2].path.to_str(), Some("0-keep-v1.14.yaml"));
}

#[test]
fn plain_files_with_the_documents_of_the_contract_need_nothing() {
    let files = [file(
        "a.yaml",
        &document("EtcdMemberConfig", "advertisedSubnets: [192.0.2.0/24]"),
    )];
    assert_eq!(moved(&files, &to_exact()).0, files);
}
