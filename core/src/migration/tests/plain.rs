//! Plain Talos patches: their text, what is refused, and what is shown.

use super::{file, moved, options, text_after};
use crate::migration::{Options, Saved};

const BEFORE: &str = r#"# About this file.
machine:
    sysctls:   # stays
        vm.swappiness:   '${SWAP}'

    # For the big machines.
    kubelet: # since May
        extraConfig:
            maxPods: 250 # not more
        # The storage network.
        nodeIP:
            validSubnets:
            - ${SUBNET}
    network:
        nameservers: [${DNS}, "192.0.2.53"]
---
apiVersion: v1alpha1
kind:   ZswapConfig
"#;
const AFTER: &str = r#"# About this file.
machine:
    sysctls:   # stays
        vm.swappiness:   '${SWAP}'
---
apiVersion: v1alpha1
kind: KubeletConfig
# For the big machines.
# since May
config:
    maxPods: 250 # not more
---
apiVersion: v1alpha1
kind: KubeNodeConfig
# The storage network.
nodeIP:
    validSubnets:
    - ${SUBNET}
---
apiVersion: v1alpha1
kind: ResolverConfig
nameservers:
  - address: ${DNS}
  - address: "192.0.2.53"
---
apiVersion: v1alpha1
kind:   ZswapConfig
"#;

#[test]
fn comments_and_variables_move_with_their_settings() {
    assert_eq!(text_after(BEFORE, &[]), AFTER);
}

#[test]
fn a_patch_that_works_under_both_contracts_stays() {
    for text in [
        "machine: {sysctls: {a: b}, network: {}}",
        "machine:\n  time:\n    servers:\n    - a\n\n\n# end",
        "machine: {network: {hostname: a}}\n---\n{apiVersion: v1alpha1, kind: HostnameConfig, $patch: delete}\n",
    ] {
        assert_eq!(text_after(text, &[]), text);
    }
}

#[test]
fn files_are_written_as_utf8_and_keep_crlf() {
    let windows = |text: &str| text.replace('\n', "\r\n");
    let padded = |text: &str| format!("---\n# empty\n---\n{text}---\n");
    let marked = format!("\u{feff}{}", windows(BEFORE));
    let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let cases: [(Vec<u8>, String); 7] = [
        (windows(BEFORE).into(), windows(AFTER)),
        (marked.into(), windows(AFTER)),
        (utf16, windows(AFTER)),
        (BEFORE.replace('\n', "\r").into(), AFTER.into()),
        (BEFORE.replace("stays\n", "stays\r\n").into(), AFTER.into()),
        (BEFORE.trim_end().into(), AFTER.trim_end().into()),
        (padded(BEFORE).into(), padded(AFTER)),
    ];
    for (number, (bytes, want)) in cases.into_iter().enumerate() {
        let saved = Saved::read(&bytes).expect("a text");
        let written = saved.write(&text_after(&saved.text(), &[]));
        assert_eq!(written, want, "case {number}");
    }
    for bytes in [&b"# Z\xfcrich"[..], b"a\0:\0"] {
        assert!(Saved::read(bytes).is_none(), "{bytes:?}");
    }
}

#[test]
fn documents_for_control_planes_get_a_file_of_their_own() {
    let both = Options {
        role: None,
        ..options(&[])
    };
    let mixed = "machine: {nodeLabels: {a: b}}\ncluster: {proxy: {mode: ipvs}}\n";
    let files = [
        file("mixed.yaml", mixed),
        file("only.yaml", "cluster: {coreDNS: {disabled: true}}\n"),
    ];
    let (files, report) = moved(&files, &both);
    assert_eq!((report.refusals.len(), report.roles), (0, 2));
    let text = |path| {
        &files
            .iter()
            .find(|it| it.path.ends_with(path))
            .expect(path)
            .text
    };
    assert_eq!(
        text("mixed.yaml"),
        "apiVersion: v1alpha1\nkind: KubeNodeConfig\nlabels: {a: b}\n"
    );
    assert_eq!(
        text("mixed-controlplane.yaml"),
        "apiVersion: v1alpha1\nkind: KubeProxyConfig\nmode: ipvs\n"
    );
    assert!(text("only.yaml").ends_with("enabled: false\n"));
    assert!(text("00-keep-v1.13.yaml").contains("SecurityProfileConfig"));
    assert!(text("00-keep-v1.13-controlplane.yaml").contains("startupProbes: false"));
    let notes = report.notes.join("\n");
    assert!(
        notes.contains("only.yaml now has only documents"),
        "{notes}"
    );
    assert!(notes.contains("switches on: workloadIsolation"), "{notes}");
}

#[test]
fn what_cannot_be_moved_is_refused_with_a_remedy() {
    #[rustfmt::skip]
    let cases: [(&[&str], &str); 14] = [
        (&["machine: {kubelet: {extraMounts: [{source: /var/a}]}}"], "user volume, which the kubelet sees below /var/mnt, and remove the field. Or keep the old format with --keep-old kubelet"),
        (&["cluster: {apiServer: {extraArgs: {oidc-client-id: a}}}"], "may not have oidc-* in contract v1.14"),
        (&["cluster: {proxy: {extraArgs: {v: 2}}}"], "--keep-old proxy"),
        (&["cluster: {discovery: {registries: {kubernetes: {disabled: false}}}}"], "use the discovery service"),
        (&["machine: {install: {extraKernelArgs: [quiet]}}"], "spec.schematic"),
        (&["machine:\n  install:\n    disk: ${DISK}\n"], "use spec.install"),
        (&["cluster:\n  proxy:\n    disabled: ${OFF}\n"], "write its value"),
        (&["cluster: {secretboxEncryptionSecret: a}"], "belongs to the secrets"),
        (&["cluster: {controlPlane: {endpoint: 'https://other:6443'}}"], "the issuer of service account tokens would change"),
        (&["cluster: {scheduler: {$patch: delete}}"], "name the image that runs"),
        (&["machine: {kubelett: {}}"], "not a valid patch: line 1"),
        (&["machine:\n  sysctls: &a {b: c}\n  nodeLabels: *a\n"], "write out anchors and aliases"),
        // Each of these is moved without a complaint, so only the proof finds them.
        (&["machine: {nodeLabels: {a: b}}", "machine: {nodeLabels: {$patch: delete}}"], "would change: KubeNodeConfig: labels.a"),
        (&["machine: {features: {kubePrism: {enabled: false}}}", "machine: {features: {kubePrism: {port: 1}}}"], "1.yaml: these settings would change"),
    ];
    for (texts, want) in cases {
        let files = texts.iter().enumerate();
        let files: Vec<_> = files
            .map(|(n, text)| file(&format!("{n}.yaml"), text))
            .collect();
        let (_, report) = moved(&files, &options(&[]));
        let refusals = report.refusals.join("\n");
        assert!(refusals.contains(want), "{texts:?}: {refusals}");
        assert_eq!(report.refused, 1, "{texts:?}");
    }
}

#[test]
fn a_part_in_the_old_format_needs_the_version_of_its_image() {
    let text = "machine: {kubelet: {extraMounts: [{source: /var/a}]}}";
    assert_eq!(text_after(text, &["kubelet"]), text);
    let unknown = Options {
        kubernetes_version: None,
        ..options(&["kubelet"])
    };
    let (_, report) = moved(&[file("a.yaml", text)], &unknown);
    assert_eq!(report.kept, 1);
    assert!(report.obstacles[0].contains("--kubernetes-version"));
}

/// [never-show-secrets]
#[test]
fn the_report_has_no_secrets() {
    for text in [
        "machine:\n  # docker login -u bob -p hunter2\n  kubelet:\n    extraArgs: {image: hunter2, b: [\"hunter2\"]} # c: hunter2\n  env: {A: 'hunter2 # x'}\n",
        "machine:\n  nodeLabels: {a: b}\n  files:\n    - content: |\n        hunter2: hunter2\n        # hunter2\n",
        "machine:\n  kubelet: {extraArgs: {token: a,hunter2}}\n",
        "machine:\n  kubelet:\n    token:hunter2: a\n",
        "cluster:\n  apiServer:\n    env:\n      A: one\n        hunter2\n",
    ] {
        let (_, report) = moved(&[file("a.yaml", text)], &options(&[]));
        assert_eq!(report.converted + report.refused, 1);
        assert!(!format!("{report:?}").contains("hunter2"), "{report:?}");
    }
    let (_, report) = moved(&[file("a.yaml", BEFORE)], &options(&[]));
    for line in ["+kind: KubeletConfig", "+    maxPods: (hidden) # (hidden)"] {
        assert!(report.diff.contains(line), "{}", report.diff);
    }
}

#[test]
fn a_second_run_accepts_the_settings_of_host_dns() {
    let patch = "machine: {features: {hostDNS: {forwardKubeDNSToHost: false}}}\n";
    assert!(text_after(patch, &[]).contains("kind: ResolverConfig"));
}

#[test]
fn a_pod_network_that_needs_a_new_field_is_moved_by_hand() {
    let networks = "podSubnets: ['fd00:1::/96'], serviceSubnets: ['fd00:2::/108']";
    let manager =
        "cluster:\n  controllerManager:\n    extraArgs:\n      node-cidr-mask-size-ipv6: '112'\n";
    let (_, report) = moved(
        &[file(
            "a.yaml",
            &format!("{manager}  network: {{{networks}}}\n"),
        )],
        &options(&[]),
    );
    assert!(
        report.refusals[0].contains("nodeCIDRMaskSizeIPv6. To set a field"),
        "{:?}",
        report.refusals
    );
    let by_hand = format!(
        "apiVersion: v1alpha1\nkind: KubeNetworkConfig\n{}\nnodeCIDRMaskSizeIPv6: 112\n",
        networks.replace(", ", "\n")
    );
    let (files, report) = moved(
        &[file("a.yaml", manager), file("b.yaml", &by_hand)],
        &options(&[]),
    );
    assert_eq!(report.refusals, [""; 0]);
    assert_eq!(files[1].text, by_hand);
}

#[test]
fn a_moved_field_comes_before_the_same_document_of_its_patch() {
    let own = "apiVersion: v1alpha1\nkind: ResolverConfig\nhostDNS: {enabled: true}\n";
    let old = "---\nmachine: {features: {hostDNS: {$patch: delete}}}\n";
    let new = "apiVersion: v1alpha1\nkind: ResolverConfig\nhostDNS: {$patch: delete}\n---\n";
    for start in ["", "---\n"] {
        let text = text_after(&format!("{start}{own}{old}"), &[]);
        assert_eq!(text, format!("{start}{new}{own}---\n"));
    }
}
