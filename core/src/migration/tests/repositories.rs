//! Folders of patches, as people keep them for talhelper and topf.

use super::{cluster_file, file, moved, options, text_after};
use crate::migration::{Options, lost_arguments};
use serde_json::json;

fn for_both_roles() -> Options {
    Options {
        role: None,
        ..options(&[])
    }
}

#[test]
fn a_deleted_field_keeps_the_default_of_talos() {
    for (patch, want) in [
        (
            "cluster: {apiServer: {auditPolicy: {$patch: delete}}}",
            "rules: [{level: Metadata}]",
        ),
        (
            "cluster: {network: {podSubnets: {$patch: delete}}}",
            "podSubnets: [10.244.0.0/16]",
        ),
        (
            "cluster: {network: {serviceSubnets: {$patch: delete}}}",
            "serviceSubnets: [10.96.0.0/12]",
        ),
        (
            "cluster: {network: {dnsDomain: {$patch: delete}}}",
            "dnsDomain: cluster.local",
        ),
        (
            "cluster: {proxy: {disabled: {$patch: delete}}}",
            "enabled: true",
        ),
        (
            "machine: {features: {kubePrism: {port: {$patch: delete}}}}",
            "port: 7445",
        ),
        (
            "machine: {nodeLabels: {$patch: delete}}",
            "exclude-from-external-load-balancers:\n    $patch: delete",
        ),
        (
            "machine: {nodeTaints: {$patch: delete}}",
            "# was machine.nodeTaints",
        ),
    ] {
        let text = text_after(patch, &[]);
        assert!(text.contains(want), "{text}");
    }
}

#[test]
fn what_talos_would_reject_or_read_otherwise_is_refused() {
    let network = |pods: &str, services: &str| {
        format!("cluster: {{network: {{podSubnets: [{pods}], serviceSubnets: [{services}]}}}}")
    };
    for (patch, want) in [
        (network("'fd00:0:0:1::/48'", "'fd00:1::/108'"), "it has host bits; write fd00::/48"),
        (network("'fd00::/56'", "'fd00:1::/64'"), "use /108 or a longer prefix"),
        (network("10.244.0.0/16, 'fd00::/56'", "10.96.0.0/12"), "2 pod and 1 service networks"),
        (network("'fd00::/32'", "'fd00:1::/108'"), "use a prefix from /48 to /64"),
        ("machine: {kubelet: {image: {$patch: delete}}}".to_owned(), "name the image"),
        (
            "cluster: {apiServer: {auditPolicy: {apiVersion: {$patch: delete}, kind: {$patch: delete}, rules: {$patch: delete}}}}".to_owned(),
            "would change: KubeAuditPolicyConfig",
        ),
    ] {
        let (_, report) = moved(&[file("a.yaml", &patch)], &options(&[]));
        assert!(report.refusals.concat().contains(want), "{patch}: {:?}", report.refusals);
    }
}

#[test]
fn the_taint_of_control_planes_is_deleted_once() {
    let patch = "cluster: {allowSchedulingOnControlPlanes: true}\n";
    for options in [options(&[]), for_both_roles()] {
        let (files, report) = moved(&[file("a.yaml", patch), file("b.yaml", patch)], &options);
        assert_eq!(report.refusals, [""; 0]);
        let deleting = files.iter().filter(|it| it.text.contains("taints:"));
        assert_eq!(
            deleting.map(|it| it.path.to_str()).collect::<Vec<_>>(),
            [Some("a.yaml")]
        );
        assert!(
            report
                .notes
                .concat()
                .contains("each control plane that gets b.yaml must get a.yaml")
        );
    }
}

#[test]
fn a_deletion_of_an_earlier_run_is_not_written_again() {
    let patch = "cluster: {allowSchedulingOnControlPlanes: true}\n";
    let (first, _) = moved(&[file("a.yaml", patch)], &options(&[]));
    let files = [first[0].clone(), file("b.yaml", patch)];
    let (files, report) = moved(&files, &options(&[]));
    assert_eq!(report.refusals, [""; 0]);
    let deleting = files.iter().filter(|it| it.text.contains("taints:"));
    assert_eq!(deleting.count(), 1);
}

#[test]
fn labels_beside_a_second_deletion_stay() {
    let patch = "machine:\n  nodeLabels:\n    node.kubernetes.io/exclude-from-external-load-balancers:\n      $patch: delete\n    zone: z1\n";
    let (files, report) = moved(
        &[file("a.yaml", patch), file("b.yaml", patch)],
        &options(&[]),
    );
    assert_eq!(report.refusals, [""; 0]);
    let want = "labels:\n  # a.yaml has this deletion.\n  zone: z1\n";
    assert!(files[1].text.contains(want), "{}", files[1].text);
}

#[test]
fn a_file_that_may_be_a_patch_with_a_typo_is_not_proved() {
    let files = [
        file("a.yaml", "machine: {nodeLabels: {a: b}}"),
        file("b.yaml", "cluster:\n  apiserver:\n    certSANs: [a]\n"),
    ];
    let (_, report) = moved(&files, &options(&[]));
    assert!(report.unread.concat().starts_with("b.yaml"), "{report:?}");
}

#[test]
fn deletions_for_envsubst_are_written_in_the_same_way() {
    let files = [
        file(
            "a.yaml",
            "cluster:\n  apiServer:\n    admissionControl:\n      $$patch: delete\n",
        ),
        file("b.yaml", "cluster: {network: {cni: {name: none}}}\n"),
    ];
    let (files, report) = moved(&files, &options(&[]));
    assert_eq!((report.converted, report.refusals), (2, vec![]));
    assert_eq!(files.len(), 3);
    for text in files.iter().map(|it| &it.text).chain([&report.diff]) {
        assert!(text.contains("$$patch"), "{text}");
        assert_eq!(
            text.matches("$$patch").count(),
            text.matches("$patch").count()
        );
    }
}

#[test]
fn values_of_helm_are_named_and_skipped() {
    for (text, is_skipped) in [
        ("cluster:\n  name: home\n  id: 1\nipam: {}\n", true),
        ("cluster: {network: a}\nipam: {mode: kubernetes}\n", true),
        ("cluster: {proxy: {}, apiServr: {}}\n", false),
        ("machine: {}\nclustr: {}\n", false),
    ] {
        let files = [
            file("a.yaml", "machine: {nodeLabels: {a: b}}"),
            file("values.yaml", text),
        ];
        let (_, report) = moved(&files, &options(&[]));
        assert_eq!(report.refusals.is_empty(), is_skipped, "{text}");
        assert_eq!(
            report.notes.concat().contains("skipped: values.yaml"),
            is_skipped
        );
    }
}

#[test]
fn the_output_says_where_topf_needs_the_files_for_control_planes() {
    let files = [
        file(
            "all/a.yaml",
            "machine: {nodeLabels: {a: b}}\ncluster: {proxy: {mode: ipvs}}\n",
        ),
        file("all/b.yaml", "cluster: {coreDNS: {disabled: true}}\n"),
        file(
            "control-plane/c.yaml",
            "cluster: {scheduler: {env: {A: b}}}\n",
        ),
    ];
    let (_, report) = moved(&files, &for_both_roles());
    let warnings = report.warnings.concat();
    let want = "to control-plane/: all/00-keep-v1.13-controlplane.yaml, all/a-controlplane.yaml, all/b.yaml";
    assert!(warnings.ends_with(want), "{warnings}");
}

#[test]
fn a_command_line_for_grub_gets_a_warning_and_is_compared() {
    for (from, is_warned) in [("v1.11", true), ("v1.13", false)] {
        let (_, report) = moved(&[file("all.yaml", &cluster_file(from, &[]))], &options(&[]));
        assert_eq!(
            report.warnings.concat().contains("eth0 gets another name"),
            is_warned
        );
        assert_eq!(report.changes_command_line, is_warned);
    }
    let machine = crate::operations::tests::machine("a", "a", "worker");
    let spec = json!({
        "endpoint": "https://192.0.2.1:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.35.2",
        "secretsBundleRef": {"name": "demo"}, "kubernetesAccess": "bundle",
    });
    let line = "BOOT_IMAGE=/A/vmlinuz talos.platform=metal console=ttyS0 console=tty0 pti=on net.ifnames=0 siderolink.api=a?token=b";
    let lost = lost_arguments(
        line,
        &machine,
        &serde_json::from_value(spec).expect("a spec"),
    );
    assert_eq!(lost, ["console", "net.ifnames", "siderolink.api"]);
}
