use super::*;

const NO_PRISM: &str = "machine: {features: {kubePrism: {enabled: false}}}";

fn logging(files: &mut Files) {
    files.patch(
        "logging",
        "machine: {env: {GRPC_GO_LOG_SEVERITY_LEVEL: info}}",
    )["target"] = json!({"role": "controlplane"});
}

fn volume(files: &mut Files) {
    let volumes =
        json!([{"name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "1GiB"}]);
    files.add("TalosStorage", "data", json!({"volumes": volumes}));
}

fn vip(files: &mut Files) {
    let holder = files.object("cp-1")["metadata"]["name"].clone();
    files.patch(
        "vip",
        "machine: {network: {interfaces: [{interface: eth0, dhcp: true, vip: {ip: 10.5.0.100}}]}}",
    )["target"] = json!({"machines": [holder]});
}

fn accept(files: &mut Files) {
    files.spec("prod")["accept"] = json!([{"setting": "kubePrism", "value": "off"}]);
}

#[test]
fn the_example_of_the_guide_is_real() {
    let old = Files::prod();
    let mut new = old.clone();
    logging(&mut new);
    new.spec("kubelet")["patch"] = json!("machine: {kubelet: {extraArgs: {max-pods: '250'}}}");
    let output = text(&compare(&old.sources(), &new.sources()).expect("a report"));
    assert!(
        include_str!("../../../../../docs/guides/validate.md").contains(&output),
        "{output}"
    );
}

#[test]
#[rustfmt::skip]
fn settings_reboots_and_acceptances() {
    check(&[
        ("a rename", nothing, |files| files.object("names")["metadata"]["name"] = json!("other"), 0, &["prod: No machine changes\n"]),
        ("a removed patch", nothing, |files| files.remove("names"), 1, &["- machine.certSANs[0]: a.example.com   (patch names)"]),
        ("no reboot policy", |files| files.spec("prod")["rebootPolicy"] = json!("manual"), logging, 1, &["3 of 5", "you must start"]),
        ("two control planes", |files| files.remove("cp-3"), logging, 1, &["cp-1, cp-2: needs a reboot"]),
        ("a pause", |files| files.spec("prod")["paused"] = json!(true), logging, 1, &["3 are held", "held: cluster prod is paused"]),
        ("the end of a pause", |files| files.spec("prod")["paused"] = json!(true), |files| files.spec("prod")["paused"] = json!(false), 1, &["unknown in prod", "spec.paused"]),
        ("a risk", nothing, |files| _ = files.patch("a", NO_PRISM), 1, &["1 acceptance is missing", r#"- {setting: "kubePrism", value: "off"}"#]),
        ("a new endpoint", nothing, |files| files.spec("prod")["endpoint"] = json!("https://api.example.com:6443"), 1, &["! With the new endpoint", r#"api-audiences: "https://10.5.0.100:6443""#]),
        ("a lost issuer", |files| lab(files, PIN), |files| replace(files, "service-account-issuer: 'https://10.5.0.9:6443', ", ""), 1, &["! The API server loses its issuer"]),
        ("a deleted pin", |files| { plain_lab(files); files.patch("b", PIN); }, |files| files.remove("b"), 1, &["Keep the patch"]),
        ("two groups reboot", nothing, |files| { logging(files); files.spec("cp-1")["labels"] = json!({"rack": "r1"}); }, 1, &["cp-1: reboot, one at a time"]),
        ("a new host name", nothing, |files| files.spec("worker-1")["hostname"] = json!("db-1"), 1, &["kubectl delete node worker-1"]),
        ("an accepted risk", nothing, |files| { files.patch("a", NO_PRISM); accept(files); }, 1, &["5 of 5 machines change\n"]),
        ("a late acceptance", |files| _ = files.patch("a", NO_PRISM), accept, 1, &["some effects are unknown", "spec.accept"]),
        ("a pruned folder", nothing, |files| { files.remove("names"); files.remove("kubelet"); }, 1, &["# pruned: after the merge"]),
        ("a new volume", nothing, volume, 1, &["+ document UserVolumeConfig data   (storage data)"]),
        ("a removed volume", volume, |files| files.remove("data"), 1, &["- document UserVolumeConfig data"]),
        ("a role of a Node", nothing, |files| files.spec("worker-1")["labels"] = json!({"node-role.kubernetes.io/db": ""}), 1, &["+ Node label node-role"]),
        ("too new", nothing, |files| _ = files.patch("a", "{apiVersion: v1alpha1, kind: DiskSMARTConfig}"), 1, &["DiskSMARTConfig requires Talos v1.15"]),
        ("a request", nothing, |files| _ = files.add("TalosOperation", "a", json!({"kind": "reboot"})), 1, &["unknown: what TalosOperation a does"]),
    ]);
}

#[test]
#[rustfmt::skip]
fn upgrades_and_images() {
    let talos: Edit = |files| files.spec("prod")["talosVersion"] = json!("v1.14.0");
    let extension: Edit = |files| files.spec("prod")["schematic"] = json!(schematic("zfs"));
    check(&[
        ("Talos", nothing, talos, 1, &["5 reboot", "~ Talos: v1.13.5 -> v1.14.0   (starts by itself, in the window Saturday"]),
        ("Kubernetes", nothing, |files| files.spec("prod")["kubernetesVersion"] = json!("v1.36.1"), 1, &["no reboot\n  ~ Kubernetes: v1.35.4 -> v1.36.1   (starts"]),
        ("no policy", |files| files.spec("prod")["upgradePolicy"] = json!("manual"), talos, 1, &["does not start by itself without upgradePolicy: automatic; run ichor upgrade talos"]),
        ("a hold", |files| files.spec("cp-2")["upgradeHold"] = json!("old board"), talos, 1, &["4 reboot, 1 is held", "upgradeHold"]),
        ("a downgrade", nothing, |files| files.spec("prod")["talosVersion"] = json!("v1.13.1"), 1, &["change, 5 are held", "never downgrades. Restore the version"]),
        ("no contract", |files| without(files, "versionContract"), talos, 1, &["Berlin)\n    release notes: https://github.com/siderolabs/talos/releases/tag/v1.14.0\n\n", "assumed: prod has the contract v1.13"]),
        ("extensions", nothing, extension, 1, &["+ zfs", "- iscsi-tools", r#"{setting: "removeFromImage", value: "iscsi-tools"}"#]),
        ("the first schematic", |files| without(files, "schematic"), extension, 1, &["the new image has zfs", "unknown: what the new image lacks"]),
    ]);
}

#[test]
#[rustfmt::skip]
fn what_talos_1_15_does_differently() {
    const GUEST: &str = "{apiVersion: v1alpha1, kind: VirtualMachineConfig, name: web, powerState: running, cpu: {count: 1}, memory: {size: 1GiB}}";
    const ETCD: &str = "cluster: {etcd: {extraArgs: {snapshot-count: '5000'}}}";
    const SEALED: &str = "{apiVersion: v1alpha1, kind: UserVolumeConfig, name: a, provisioning: {diskSelector: {match: system_disk}, minSize: 1GiB}, encryption: {provider: luks2, keys: [{slot: 0, tpm: {}}]}}";
    const MOUNT: &str = "{apiVersion: v1alpha1, kind: ExtensionServiceConfig, name: nut, configFiles: [{content: a, mountPath: etc/a}]}";
    fn previous(files: &mut Files) { files.spec("prod")["talosVersion"] = json!("v1.14.9"); }
    fn newest(files: &mut Files) { files.spec("prod")["talosVersion"] = json!("v1.15.0"); }
    let etcd: Edit = |files| files.patch("a", ETCD)["target"] = json!({"role": "controlplane"});
    check(&[
        ("a removed guest", |files| { newest(files); files.patch("a", GUEST); }, |files| files.remove("a"), 1, &["- document VirtualMachineConfig web"]),
        ("etcd", newest, etcd, 1, &["no reboot", "etcd restarts with this change"]),
        ("two members", |files| { newest(files); files.remove("cp-3"); }, etcd, 1, &["needs a reboot", "etcd has two members"]),
        ("a TPM key", previous, |files| _ = files.patch("a", SEALED), 1, &["a volume gets a TPM key"]),
        ("both", previous, |files| { newest(files); files.patch("a", GUEST); }, 1, &["5 reboot\n", "arrive only after the upgrade to Talos v1.15"]),
        ("an obstacle", |files| { previous(files); files.patch("a", MOUNT); }, newest, 1, &["the upgrade waits until you correct"]),
    ]);
}

const FILE: &str = "machine: {files: [{op: create, path: /var/a, content: 'retries=1'}]}";
const MODULE: &str = "machine: {kernel: {modules: [{name: zfs}]}}";
const FLAG: &str = "cluster: {apiServer: {extraArgs: {feature-gates: ImageVolume=true}}}";
const PIN: &str = "cluster: {apiServer: {extraArgs: {service-account-issuer: 'https://10.5.0.9:6443', api-audiences: 'https://10.5.0.9:6443'}}}";
const LINK: &str = "machine: {network: {interfaces: [{interface: eth1, mtu: 9000}]}}";

/// Leaves one control plane, on which Ichor runs, and gives it the patch `a`.
fn lab(files: &mut Files, patch: &str) {
    files.0.truncate(2);
    files.spec("prod")["kubernetesAccess"] = json!("self");
    files.patch("a", patch);
}

fn plain_lab(files: &mut Files) {
    lab(files, "machine: {sysctls: {vm.a: '1'}}");
}

/// Edits the text of the patch `a`.
fn replace(files: &mut Files, from: &str, to: &str) {
    let patch = &mut files.spec("a")["patch"];
    *patch = json!(patch.as_str().expect("a text").replace(from, to));
}

#[test]
#[rustfmt::skip]
fn lists_and_disks_are_compared_by_meaning() {
    let rename: Edit = |files| files.object("a")["metadata"]["name"] = json!("z");
    check(&[
        ("a rename reorders modules", |files| { lab(files, MODULE); files.patch("b", &MODULE.replace("zfs", "nbd")); }, rename, 0, &["No machine changes"]),
        ("a duplicate module", |files| { lab(files, MODULE); files.patch("b", MODULE); }, |files| files.remove("b"), 1, &["1 reboots", "name (only a duplicate; another entry with this name stays): zfs"]),
        ("a rename with keys", |files| lab(files, "machine: {systemDiskEncryption: {state: {provider: luks2, keys: [{slot: 0, nodeID: {}}]}}}"), rename, 0, &["No machine changes"]),
        ("a file", |files| lab(files, FILE), |files| replace(files, "=1", "=2"), 1, &["~ machine.files[0].content (/var/a): (hidden) -> (hidden)   (patch a)"]),
        ("its white space", |files| lab(files, FILE), |files| replace(files, "=", " = "), 1, &["(/var/a, only white space differs)"]),
        ("a file from a Secret", |files| { plain_lab(files); files.secret(FILE); }, |files| files.object("password")["stringData"]["patch"] = json!(FILE.replace("=1", "=2")), 1, &["content: (hidden)"]),
        ("another name of the disk", plain_lab, |files| files.spec("cp-1")["install"] = json!({"diskSelector": {"model": "ACME"}}), 1, &["changes, some effects", "exactly the one that Talos runs from"]),
        ("a larger volume", |files| lab(files, "{apiVersion: v1alpha1, kind: VolumeConfig, name: EPHEMERAL, provisioning: {maxSize: 40GiB}}"), |files| replace(files, "40", "80"), 1, &["1 reboots\n", "only if free space follows"]),
        ("udev on 1.14", |files| { plain_lab(files); files.spec("prod")["talosVersion"] = json!("v1.14.1"); }, |files| _ = files.patch("b", "machine: {udev: {rules: [a]}}"), 1, &["cp-1: no reboot"]),
        ("a renamed volume", |files| { plain_lab(files); volume(files); }, |files| files.spec("data")["volumes"][0]["name"] = json!("media"), 1, &["! The old partition"]),
        ("sorted extensions", |files| { plain_lab(files); files.spec("prod")["schematic"] = json!(schematic("zfs, siderolabs/btrfs")); }, |files| files.spec("prod")["schematic"] = json!(schematic("btrfs, siderolabs/zfs")), 1, &["Only the order"]),
    ]);
}

#[test]
#[rustfmt::skip]
fn the_diff_names_the_restarts_that_a_change_causes_or_needs() {
    const FORWARD: &str = "machine: {features: {hostDNS: {forwardKubeDNSToHost: false}}}";
    const SCHEDULER: &str = "cluster: {scheduler: {extraArgs: {v: '3'}}}";
    let dns = &["! Running CoreDNS Pods", r#"- {setting: "hostDNS", value: "off"}"#, "kubectl rollout restart deployment/coredns"];
    check(&[
        ("no forwarding", plain_lab, |files| _ = files.patch("b", FORWARD), 1, dns),
        ("a deleted patch", |files| { lab(files, FORWARD); files.patch("b", &FORWARD.replace("false", "true")); }, |files| files.remove("b"), 1, dns),
        ("KubePrism", plain_lab, |files| _ = files.patch("b", NO_PRISM), 1, &["rollout restart daemonset/kube-proxy"]),
        ("the scheduler", plain_lab, |files| _ = files.patch("b", SCHEDULER), 1, &["! the only API server restarts"]),
    ]);
    let three = Files::prod();
    let mut new = three.clone();
    new.patch("b", SCHEDULER)["target"] = json!({"role": "controlplane"});
    let output = text(&compare(&three.sources(), &new.sources()).expect("a report"));
    assert!(output.contains("scheduler") && !output.contains("API server"), "{output}");
}

#[test]
#[rustfmt::skip]
fn what_cannot_be_tried_asks_one_question() {
    let one = &["1 acceptance is missing", "Make two commits", r#"- {setting: "withoutTry", value: ""#];
    let stored: Edit = |files| {
        files.patch("b", FILE);
        files.patch("c", "machine: {network: {kubespan: {mtu: 1400}}}");
        files.spec("prod")["accept"] = json!([{"setting": "machine.network.kubespan.mtu", "value": "1400"}]);
    };
    check(&[
        ("the network", plain_lab, |files| { files.patch("b", FILE); files.patch("c", LINK); }, 1, one),
        ("the API server", plain_lab, |files| { files.patch("b", FILE); files.patch("c", FLAG); }, 1, one),
        ("both", plain_lab, |files| { files.patch("b", FILE); files.patch("c", FLAG); files.patch("d", LINK); }, 1, one),
        ("the kubelet", plain_lab, |files| { files.patch("b", FILE); files.patch("c", "machine: {kubelet: {extraArgs: {max-pods: '200'}}}"); }, 1, &["1 reboots\n", "! Talos cannot try the kubelet's", "Make two commits"]),
        ("a secret value", plain_lab, |files| { files.patch("b", FILE); files.secret(LINK); }, 1, &["# withoutTry: after the merge"]),
        ("an entry for the setting", plain_lab, stored, 1, &["1 reboots\n"]),
    ]);
}

#[test]
#[rustfmt::skip]
fn the_diff_says_when_a_change_takes_effect() {
    let early = &["when: the settings arrive at once, before the upgrade", "make two commits"];
    let staged: Edit = |files| {
        plain_lab(files);
        files.object("cp-1")["status"] = json!({"conditions": [{"type": "NeedsReboot", "status": "True", "reason": "NeedsReboot", "message": "patch motd needs a reboot", "lastTransitionTime": "2026-12-01T10:00:00Z"}]});
    };
    let own_patch: Edit = |files| {
        let worker = &mut files.object("worker-2")["metadata"];
        worker["annotations"] = json!({"kustomize.toolkit.fluxcd.io/prune": "disabled"});
        let target = json!({"machines": [worker["name"]]});
        files.patch("a", MODULE)["target"] = target;
    };
    check(&[
        ("a flag with Kubernetes", plain_lab, |files| { files.patch("b", FLAG); files.spec("prod")["kubernetesVersion"] = json!("v1.36.1"); }, 1, early),
        ("a module with its extension", plain_lab, |files| { files.patch("b", MODULE); files.spec("prod")["schematic"] = json!(schematic("iscsi-tools, siderolabs/zfs")); }, 1, early),
        ("a document with Talos", plain_lab, |files| { files.patch("b", "{apiVersion: v1alpha1, kind: SysctlConfig, params: {vm.b: '1'}}"); files.spec("prod")["talosVersion"] = json!("v1.14.1"); }, 1, &["only after the upgrade to Talos v1.14"]),
        ("beside a reboot", plain_lab, |files| { files.patch("b", FILE); files.patch("c", MODULE); }, 1, &["machine.kernel waits for the reboot, too"]),
        ("in the section of the reboot", |files| lab(files, MODULE), |files| replace(files, "zfs", "nbd"), 1, &["nbd   (patch a)\n\n"]),
        ("behind a staged change", staged, |files| _ = files.patch("b", MODULE), 1, &["because patch motd needs a reboot"]),
        ("a kernel argument", plain_lab, |files| _ = files.patch("b", "machine: {install: {grubUseUKICmdline: false, extraKernelArgs: [quiet]}}"), 1, &["when: only the next upgrade"]),
        ("a taint", plain_lab, |files| _ = files.patch("b", "machine: {kubelet: {extraConfig: {registerWithTaints: [{key: a, effect: NoSchedule}]}}}"), 1, &["existing Nodes stay"]),
        ("a typo for the kubelet", plain_lab, |files| _ = files.patch("b", "machine: {kubelet: {extraConfig: {maxPod: 200}}}"), 1, &["\"maxPods\"?"]),
        ("no CoreDNS", plain_lab, |files| _ = files.patch("b", "cluster: {coreDNS: {disabled: true}}"), 1, &["existing objects stay"]),
        ("a machine leaves with its patch", own_patch, |files| { files.remove("worker-2"); files.remove("a"); }, 1, &["in a later commit, after ichor machine remove"]),
    ]);
}

fn without(files: &mut Files, field: &str) {
    files
        .spec("prod")
        .as_object_mut()
        .expect("a spec")
        .remove(field);
}

#[test]
#[rustfmt::skip]
fn machines_and_errors() {
    let protected: Edit = |files| files.object("worker-2")["metadata"]["annotations"] = json!({"kustomize.toolkit.fluxcd.io/prune": "disabled"});
    let typo: Edit = |files| _ = files.patch("a", "machine: {sysctl: {}}");
    check(&[
        ("a new machine", nothing, |files| _ = files.machine("worker-3"), 1, &["1 of 6 machines changes", "worker-3: new; Ichor wipes"]),
        ("a control plane without the VIP", vip, |files| _ = files.machine("cp-4"), 1, &[r#"{setting: "withoutVIP", value: "10.5.0.100"}"#]),
        ("the first contract", |files| without(files, "versionContract"), |files| files.spec("prod")["versionContract"] = json!("v1.12"), 1, &["prod: some effects", "v1.12 today"]),
        ("an encrypted object", |files| files.object("names")["sops"] = json!({}), |files| files.spec("names")["patch"] = json!("ENC"), 1, &["the effect of prod.yaml"]),
        ("a skipped object", |files| files.object("names")["metadata"]["annotations"] = json!({"kustomize.toolkit.fluxcd.io/ssa": "Ignore"}), |files| *files = Files::prod(), 1, &["what Flux applies"]),
        ("another namespace", nothing, |files| files.object("names")["metadata"]["namespace"] = json!("flux-system"), 2, &["Ichor reads only ichor-system"]),
        ("a static address", nothing, |files| files.spec("cp-1")["network"] = json!({"addressing": "static", "interface": "02:00:00:00:00:01", "addresses": ["10.5.0.99/24"]}), 1, &["address: 10.5.0.99/24"]),
        ("twins", nothing, |files| { files.machine("twin"); files.machine("twin"); }, 2, &["TalosMachine twin: spec.hostname"]),
        ("a protected machine", protected, |files| files.remove("worker-2"), 1, &["worker-2: removed from the files"]),
        ("a pruned machine", nothing, |files| files.remove("worker-2"), 2, &["cannot be deleted", "prune: disabled"]),
        ("another role", nothing, |files| files.spec("worker-2")["role"] = json!("controlplane"), 2, &["worker-2: spec.role"]),
        ("an edited machine", nothing, |files| files.spec("worker-2")["powerCycle"] = json!(true), 0, &[]),
        ("a skipped release", nothing, |files| files.spec("prod")["talosVersion"] = json!("v1.15.0"), 2, &["would be refused", "spec.talosVersion"]),
        ("a typo", nothing, typo, 2, &[r#"did you mean "sysctls"?"#]),
        ("a wrong cluster", nothing, |files| files.patch("a", NO_PRISM)["clusterRef"] = json!({"name": "prd"}), 2, &["no TalosCluster has this name"]),
        ("a copy", nothing, |files| _ = files.patch("a", "machine: {certSANs: [a.example.com]}"), 2, &["a and names are equal"]),
        ("a broken OLD", typo, nothing, 2, &["error: in the old objects, TalosConfigPatch a"]),
        ("an empty OLD", |files| files.0.clear(), |files| *files = Files::prod(), 2, &["the old objects have no TalosCluster"]),
    ]);
}

#[test]
fn a_comment_keeps_text_as_text_and_fits_the_limit() {
    let mut old = Files::prod();
    old.0.truncate(2);
    let mut new = old.clone();
    let value = format!("\n```\n@all <b>\u{1b}{}", "é".repeat(100));
    let sysctls: serde_json::Map<_, _> = (0..300)
        .map(|number| (format!("vm.a{number}"), json!(value)))
        .collect();
    new.patch("a", &json!({"machine": {"sysctls": sysctls}}).to_string());
    new.patch("b", NO_PRISM);
    let comment = markdown(&compare(&old.sources(), &new.sources()).expect("a report"));
    let fences: Vec<_> = comment
        .lines()
        .filter(|line| line.trim().starts_with("```"))
        .collect();
    assert_eq!(fences, ["```text", "```"]);
    assert!(comment.len() < 65_536 && !comment.contains('\u{1b}'));
    for part in ["@all", "This comment is cut", r#"{setting: "kubePrism""#] {
        assert!(comment.contains(part), "{part}: {comment:.2000}");
    }
}

#[test]
fn another_disk_is_a_reinstallation_for_programs() {
    let mut old = Files::prod();
    plain_lab(&mut old);
    let mut new = old.clone();
    new.spec("cp-1")["install"] = json!({"diskSelector": {"model": "ACME"}});
    let report = compare(&old.sources(), &new.sources()).expect("a report");
    let change = &json!(report)["clusters"][0]["groups"][0];
    assert!(
        change["reboot"] == "reinstall" && change["unknown"][0].is_string(),
        "{change}"
    );
    assert!(text(&report).contains("may change or reboot"));
}

#[test]
fn only_a_whole_folder_lacks_stored_objects() {
    let old = Files::prod();
    let mut new = old.clone();
    new.remove("names");
    for is_whole in [false, true] {
        let is_old = std::cell::Cell::new(true);
        let read = |sources: &[Source], schemas: &mut Schemas, namespace: &str| {
            let mut state = State::of_files(sources, schemas, namespace)?;
            state.is_stored = is_old.replace(false);
            state.is_whole_folder = is_whole;
            Ok(state)
        };
        let report = compare_with(read, &old.sources(), &new.sources()).expect("a report");
        assert_eq!(
            text(&report).contains("the files lack these objects"),
            is_whole
        );
    }
}

#[test]
fn the_end_of_warn_only_may_change_only_machines_that_are_not_in_sync() {
    let new = Files::prod();
    let mut old = new.clone();
    old.spec("prod")["driftPolicy"] = json!("warnOnly");
    for (reason, may_change) in [("Converged", false), ("NodeDrifted", true)] {
        let ready = json!({"type": "Ready", "status": if may_change { "False" } else { "True" }, "reason": reason, "message": "", "lastTransitionTime": "2026-12-01T00:00:00Z"});
        let is_old = std::cell::Cell::new(true);
        let read = |sources: &[Source], schemas: &mut Schemas, namespace: &str| {
            let mut state = State::of_files(sources, schemas, namespace)?;
            state.is_stored = is_old.replace(false);
            for object in state.objects.values_mut() {
                if state.is_stored && object["kind"] == "TalosMachine" {
                    object["status"] = json!({"conditions": [ready]});
                }
            }
            Ok(state)
        };
        let report = compare_with(read, &old.sources(), &new.sources()).expect("a report");
        assert_eq!(report.differs(), may_change, "{}", text(&report));
    }
    // Files do not say whether a machine has drifted.
    assert!(
        compare(&old.sources(), &new.sources())
            .expect("a report")
            .differs()
    );
}
