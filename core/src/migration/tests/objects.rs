//! Ichor's objects in files.

use super::{cluster_file, file, moved, options};
use crate::migration::Report;

const LABELS: &str = "machine:\n  nodeLabels:\n    rack: r7 # upstairs\n";
const MOUNTS: &str =
    "machine:\n  kubelet:\n    extraMounts:\n      - {source: /var/a, destination: /var/a}\n";

#[test]
fn only_the_contracts_and_the_moved_patches_change() {
    let other = "---\napiVersion: v1\nkind:    Secret\nstringData: {a: hunter2}\n";
    let before = cluster_file("v1.13", &[LABELS, "machine: {sysctls: {a: b}}"]) + other;
    let (files, report) = moved(&[file("all.yaml", &before)], &options(&[]));
    let counts = (report.converted, report.unchanged, report.machines);
    assert_eq!((counts, report.refusals.len()), ((1, 1, 2), 0));
    assert!(!report.diff.contains("hunter2"));
    let (added, rest) = files[0].text.split_once("\n---\n").expect("documents");
    assert!(added.contains("name: 00-demo-keep-v1.13"), "{added}");
    let want = before
        .replace("v1.13 # the format", "v1.14 # the format")
        .replacen("spec:\n", "spec:\n  contractPatches: 2\n", 1)
        .replace("p0\nspec:\n", "p0\nspec:\n  contract: v1.14\n")
        .replace(
            "    machine:\n      nodeLabels:\n        rack",
            "    apiVersion: v1alpha1\n    kind: KubeNodeConfig\n    labels:\n      rack",
        );
    assert_eq!(rest, want);
}

#[test]
fn a_patch_is_found_however_it_is_written() {
    let start =
        "apiVersion: ichor.maesh.dev/v1alpha1\nkind: TalosConfigPatch\nmetadata: {name: a}\n";
    let patch = r#""machine: {nodeLabels: {a: b}}""#;
    let json = format!(
        r#"{{"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch", "metadata": {{"name": "a"}}, "spec": {{"clusterRef": {{"name": "demo"}}, "patch": {patch}}}}}"#
    );
    let block =
        |rest: &str| format!("{start}spec: # here\n    clusterRef: {{name: demo}}\n    {rest}");
    for text in [
        block(&format!("patch: {patch} # quoted\n    contract: 'v1.13'\n")),
        block(r#"patch: "machine:\r\n  nodeLabels:\r\n    a: b\r\n""#),
        block("patch: |- # stripped\n        machine: {nodeLabels: {a: b}}\n\n    priority: 3\n"),
        block("patch: >\n        machine: {nodeLabels: {a: b}}"),
        format!("apiVersion: v1\nkind: List\nitems:\n- {json}\n"),
        json,
    ] {
        let cluster = file("cluster.yaml", &cluster_file("v1.13", &[]));
        let (files, report) = moved(&[file("a.yaml", &text), cluster], &options(&[]));
        assert_eq!((report.converted, report.refusals), (1, vec![]), "{text}");
        let after = &files[0].text;
        assert!(after.contains("KubeNodeConfig") && after.contains("v1.14"));
        assert_eq!(after.matches('#').count(), text.matches('#').count());
    }
}

#[test]
fn a_part_in_the_old_format_keeps_what_the_specs_set() {
    let files = [file("all.yaml", &cluster_file("v1.13", &[MOUNTS]))];
    let (files, report) = moved(&files, &options(&["kubelet", "api-server"]));
    assert_eq!((report.kept, report.refusals), (1, vec![]));
    for part in [
        "kubelet:v1.35.2",
        "name: 00-demo-old-kubelet-1",
        "registerWithTaints",
        "- api.example.com",
    ] {
        assert!(files[0].text.contains(part), "{part}: {}", files[0].text);
    }
}

#[test]
fn an_older_contract_reports_what_it_changes_itself() {
    let patch = "machine: {network: {hostname: one}}\ncluster: {apiServer: {certSANs: [b]}}";
    let files = [file("all.yaml", &cluster_file("v1.10", &[patch]))];
    let (files, report) = moved(&files, &options(&[]));
    assert_eq!(report.refusals, [""; 0]);
    assert!(files[0].text.contains("kind: HostnameConfig"));
    assert!(report.has_exceptions);
}

#[test]
fn a_patch_without_machines_is_proved_too() {
    let text = cluster_file(
        "v1.13",
        &["machine: {network: {hostname: {$patch: delete}}}"],
    );
    let text = text.replace("  patch: |", "  target: {machines: [absent]}\n  patch: |");
    let (_, report) = moved(&[file("all.yaml", &text)], &options(&[]));
    assert!(
        report.refusals[0]
            .starts_with("all.yaml (TalosConfigPatch p0): these settings would change")
    );
}

#[test]
fn an_older_talos_allows_only_a_preview() {
    let text = cluster_file("v1.13", &[LABELS]).replace("v1.14.0", "v1.13.5");
    let (_, report) = moved(&[file("all.yaml", &text)], &options(&[]));
    assert_eq!((report.converted, report.refusals.len()), (1, 0));
    assert!(report.obstacles[0].contains("has Talos v1.13"));
}

#[test]
fn a_cluster_with_the_new_contract_gets_nothing_switched_off_unasked() {
    let files = [file("all.yaml", &cluster_file("v1.14", &[LABELS]))];
    for (from, is_kept) in [(None, false), (Some("v1.13".to_owned()), true)] {
        let mut options = options(&[]);
        options.from = from;
        let (after, report) = moved(&files, &options);
        assert_eq!((report.converted, report.refusals), (1, vec![]));
        assert_eq!(after[0].text.contains("keep-v1.13"), is_kept);
    }
}

#[test]
fn the_contract_of_a_cluster_is_not_guessed() {
    let text = cluster_file("v1.13", &[LABELS]).replace("versionContract", "# versionContract");
    let (_, report) = moved(&[file("all.yaml", &text)], &options(&[]));
    assert!(report.obstacles[0].contains("has no spec.versionContract"));
}

#[test]
fn a_part_that_has_moved_cannot_be_kept_afterwards() {
    let patch = "machine: {kubelet: {extraArgs: {a: b}}}";
    let (files, _) = moved(
        &[file("all.yaml", &cluster_file("v1.13", &[patch]))],
        &options(&[]),
    );
    let (_, report) = moved(&files, &options(&["kubelet"]));
    assert!(report.refusals[0].contains("--keep-old kubelet is too late"));
}

/// The targets of patches, with their texts.
type Targeted<'a> = &'a [(&'a str, &'a str)];

/// Returns the file after a move.
fn targeted(patches: Targeted<'_>) -> (String, Report) {
    let texts: Vec<_> = patches.iter().map(|(_, text)| *text).collect();
    let mut all = cluster_file("v1.13", &texts);
    for (number, (target, _)) in patches.iter().enumerate() {
        let start = format!("name: p{number}\nspec:\n");
        all = all.replace(&start, &format!("{start}  target: {{{target}}}\n"));
    }
    let (mut files, report) = moved(&[file("all.yaml", &all)], &options(&[]));
    (files.remove(0).text, report)
}

#[test]
#[rustfmt::skip]
fn a_patch_gets_only_the_lines_that_its_machines_need() {
    let (all, workers) = ("", "role: worker");
    let scheduling = |is_allowed: bool| format!("cluster: {{allowSchedulingOnControlPlanes: {is_allowed}}}");
    let access = |is_on: bool| format!("machine: {{features: {{kubernetesTalosAPIAccess: {{enabled: {is_on}}}}}}}");
    let no_cni = "cluster: {network: {cni: {name: none}}}";
    let default_cni = "cluster: {network: {cni: {$patch: delete}}}";
    let disk = "machine: {install: {disk: /dev/sdb}}";
    let cases: [(Targeted<'_>, &str, usize); 10] = [
        (&[(workers, &scheduling(true))], "control-plane:", 0),
        (&[(all, &scheduling(true))], "control-plane:", 1),
        (&[(all, &scheduling(false))], "control-plane:", 0),
        (&[(all, &scheduling(true)), (all, &scheduling(false))], "name: p1-v1.14-1", 1),
        (&[(all, &access(false))], "KubeTalosAPIAccessConfig", 0),
        (&[(all, &access(true)), (all, &access(false))], "KubeTalosAPIAccessConfig", 2),
        (&[(all, no_cni), (workers, default_cni)], "KubeFlannelCNIConfig", 1),
        (&[(all, no_cni), (all, default_cni)], "KubeFlannelCNIConfig", 2),
        (&[(all, "machine: {install: {diskSelector: {model: a}}}"), (all, disk)], "disk.dev_path", 0),
        (&[(workers, "machine: {install: {diskSelector: {model: a}}}"), (all, disk)], "machines:\n    - controlplane", 1),
    ];
    for (patches, part, count) in cases {
        let (text, report) = targeted(patches);
        assert_eq!((text.matches(part).count(), report.refusals), (count, vec![]), "{text}");
    }
}

#[test]
#[rustfmt::skip]
fn an_omitted_field_is_named_and_a_wanted_one_is_refused() {
    let no_registries = "cluster: {discovery: {registries: {$patch: delete}}}";
    let no_switch = "machine: {kubelet: {disableManifestsDirectory: {$patch: delete}}}";
    let no_image = "cluster: {proxy: {image: {$patch: delete}}}";
    let pod = "machine: {files: [{op: create, path: /etc/kubernetes/manifests/a.yaml}]}";
    let cases: [(&[&str], &str, &str); 10] = [
        (&[no_registries], "kubernetes.disabled becomes true", ""),
        (&[no_registries, "cluster: {discovery: {enabled: false}}"], "", ""),
        (&[no_registries, "cluster: {discovery: {registries: {service: {disabled: true}}}}"], "", "kubernetes.disabled is always true"),
        (&["cluster: {discovery: {enabled: false, registries: {kubernetes: {disabled: false}}}}"], "", ""),
        (&[no_switch], "disableManifestsDirectory becomes true", ""),
        (&[no_switch, pod], "", "--keep-old kubelet"),
        (&[no_image], "cluster.proxy.image gets the cluster's version", ""),
        (&[no_image, "cluster: {proxy: {disabled: true}}"], "", ""),
        (&["cluster: {apiServer: {image: {$patch: delete}}}"], "", "cluster.apiServer.image is deleted"),
        (&["machine: {install: {grubUseUKICmdline: {$patch: delete}}}"], "a machine that boots with GRUB", ""),
    ];
    for (patches, warning, refusal) in cases {
        let (_, report) = moved(&[file("all.yaml", &cluster_file("v1.13", patches))], &options(&[]));
        for (found, want) in [(report.warnings.concat(), warning), (report.refusals.concat(), refusal)] {
            assert!(found.contains(want) && found.is_empty() == want.is_empty(), "{patches:?}: {found}");
        }
    }
}

#[test]
fn the_report_says_what_restarts_and_what_to_run_afterwards() {
    for (keep, has_command) in [(&[][..], true), (&["proxy"], false)] {
        let (_, report) = moved(
            &[file("all.yaml", &cluster_file("v1.13", &[]))],
            &options(keep),
        );
        let notes = report.notes.concat();
        assert!(notes.contains("restarts the API server"), "{notes}");
        assert_eq!(
            notes.contains("ichor upgrade manifests --cluster demo"),
            has_command
        );
    }
}

#[test]
fn the_report_names_a_reboot_only_if_the_diff_has_one() {
    for (contract, talos, needs_reboot) in [
        ("v1.11", "v1.14.1", false),
        ("v1.11", "v1.14.0-beta.1", true),
        ("v1.13", "v1.14.0-beta.1", false),
    ] {
        let text = cluster_file(contract, &[])
            .replace("talosVersion: v1.14.0", &format!("talosVersion: {talos}"));
        let (_, report) = moved(&[file("all.yaml", &text)], &options(&[]));
        assert_eq!(
            report.notes.concat().contains("needs no reboot"),
            !needs_reboot,
            "{report:?}"
        );
        assert_eq!(
            report
                .warnings
                .concat()
                .contains("a reboot of each machine on which it changes machine.features"),
            needs_reboot
        );
    }
}

#[test]
fn an_annotation_may_have_no_value() {
    let text = cluster_file("v1.13", &[LABELS])
        .replace("p0\nspec:", "p0\n  annotations:\n    note:\nspec:");
    let (files, report) = moved(&[file("all.yaml", &text)], &options(&[]));
    assert_eq!((report.converted, report.refusals), (1, vec![]));
    assert!(files[0].text.contains("    note:\n"));
}

#[test]
fn the_advice_for_oidc_passes() {
    let oidc = cluster_file(
        "v1.13",
        &["cluster: {apiServer: {extraArgs: {oidc-client-id: a}}}"],
    );
    let (_, report) = moved(&[file("all.yaml", &oidc)], &options(&[]));
    assert!(
        report
            .refusals
            .concat()
            .contains("in a new patch, with spec.contract: v1.14")
    );
    let document = "{apiVersion: v1alpha1, kind: KubeAuthenticationConfig, configuration: {jwt: [{issuer: {url: 'https://id.example.com', audiences: [a]}}]}}";
    let advised =
        cluster_file("v1.13", &[document]).replace("p0\nspec:\n", "p0\nspec:\n  contract: v1.14\n");
    let (_, report) = moved(&[file("all.yaml", &advised)], &options(&[]));
    assert_eq!((report.refusals, report.obstacles), (vec![], vec![]));
}

#[test]
fn patches_that_admission_would_refuse_to_merge_are_not_migrated() {
    let [a, b] = ["a", "b"].map(|name| {
        format!(
            "machine: {{kubelet: {{credentialProviderConfig: {{providers: [{{name: {name}}}]}}}}}}"
        )
    });
    let files = [file("all.yaml", &cluster_file("v1.13", &[&a, &b]))];
    let (_, report) = moved(&files, &options(&[]));
    let refusal = report.refusals.concat();
    assert!(refusal.contains("into one patch"), "{refusal}");
}
