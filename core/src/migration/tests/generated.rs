//! Patches that are put together from fields, in any layout.

use super::{cluster_file, file, moved, options};
use proptest::prelude::*;
use proptest::sample::subsequence;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use serde_json::{Value, json};

/// Fields that can be moved in any combination. Their values depend on a number.
#[rustfmt::skip]
fn fields(n: usize) -> Vec<(&'static str, Value)> {
    let arguments = json!({format!("a{}", n % 2): format!("v: {n} # text")});
    vec![
        ("machine.sysctls", arguments.clone()),
        ("machine.files", json!([{"path": format!("/var/{n}"), "op": "create", "content": "a\n# b\n"}])),
        ("machine.nodeLabels", json!({"rack": format!("r{n}")})),
        ("machine.nodeAnnotations", arguments.clone()),
        ("machine.kubelet.extraArgs", arguments.clone()),
        ("machine.kubelet.extraConfig", json!({"maxPods": 100 + n, "featureGates": {"A": n == 1}})),
        ("machine.kubelet.nodeIP.validSubnets", json!([format!("10.{n}.0.0/16")])),
        ("machine.kubelet.registerWithFQDN", json!(n == 1)),
        ("machine.network.nameservers", json!([format!("192.0.2.{n}"), "2001:db8::1"])),
        ("machine.features.kubePrism.port", json!(7000 + n)),
        ("machine.features.hostDNS.resolveMemberNames", json!(n == 0)),
        ("machine.install.wipe", json!(n == 1)),
        ("machine.install.disk", json!(format!("/dev/disk/by-id/{n}"))),
        ("cluster.allowSchedulingOnControlPlanes", json!(true)),
        ("cluster.apiServer.certSANs", json!([format!("n{n}.example.com")])),
        ("cluster.apiServer.extraArgs", arguments.clone()),
        ("cluster.apiServer.admissionControl", json!([{"name": "PodSecurity", "configuration": {"exemptions": {"namespaces": [format!("n{n}")]}}}])),
        ("cluster.scheduler.env", arguments),
        ("cluster.proxy.disabled", json!(n == 0)),
        ("cluster.coreDNS.disabled", json!(n == 1)),
        ("cluster.network.cni.name", json!("none")),
        ("cluster.discovery.enabled", json!(false)),
        ("cluster.etcd.advertisedSubnets", json!([format!("10.{n}.0.0/16")])),
    ]
}

/// How a patch is written.
#[derive(Debug)]
struct Layout {
    indent: usize,
    /// The depth from which values are in brackets.
    brackets: usize,
}

/// Writes a map, with a comment above each field. `comments` counts them.
fn write(value: &Value, depth: usize, layout: &Layout, comments: &mut usize) -> String {
    let margin = " ".repeat(depth * layout.indent);
    let mut lines = Vec::new();
    for (key, value) in value.as_object().expect("a map") {
        *comments += 1;
        let start = format!("{margin}# note {comments}.\n{margin}{key}:");
        lines.push(match value {
            _ if depth >= layout.brackets => format!("{start} {value}\n"),
            Value::Object(_) => format!("{start}\n{}", write(value, depth + 1, layout, comments)),
            Value::Array(items) => {
                let items = items.iter().map(|it| format!("{margin}- {it}\n"));
                format!("{start}\n{}", items.collect::<Vec<_>>().concat())
            }
            _ => format!("{start} {value}\n"),
        });
    }
    lines.concat()
}

#[test]
fn any_patches_are_moved_with_their_comments() {
    let count = fields(0).len();
    let chosen = subsequence((0..count).collect::<Vec<_>>(), 1..8);
    let patches = prop::collection::vec((chosen, 1..5_usize, 0..5_usize), 1..4);
    let parts = subsequence(vec!["kubelet", "api-server", "proxy", "scheduler"], 0..2);
    let mut config = Config::with_cases(64);
    config.failure_persistence = None;
    let mut runner =
        TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let result = runner.run(&(patches, parts), |(patches, parts)| {
        let (mut texts, mut comments) = (Vec::new(), 0);
        for (number, (chosen, indent, brackets)) in patches.into_iter().enumerate() {
            let (all, mut patch) = (fields(number), json!({}));
            for (path, value) in chosen.iter().map(|it| &all[*it]) {
                *path.split('.').fold(&mut patch, |it, key| &mut it[key]) = value.clone();
            }
            texts.push(write(
                &patch,
                0,
                &Layout { indent, brackets },
                &mut comments,
            ));
        }
        let texts: Vec<_> = texts.iter().map(String::as_str).collect();
        let before = cluster_file("v1.13", &texts);
        let (files, report) = moved(&[file("all.yaml", &before)], &options(&parts));
        prop_assert_eq!(&report.refusals, &[""; 0], "{}", files[0].text);
        prop_assert_eq!(report.machines, 2);
        for number in 1..=comments {
            let comment = format!("# note {number}.");
            prop_assert_eq!(
                files[0].text.matches(&comment).count(),
                1,
                "{}",
                files[0].text
            );
        }
        Ok(())
    });
    result.unwrap_or_else(|failure| panic!("{failure}"));
}
