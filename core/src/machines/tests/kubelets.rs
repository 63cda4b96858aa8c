//! Tests try mode for the kubelet of the only control plane [try-the-only-api-server].

use super::undone::{only, sent};
use super::upkeep::{ENV, at_delivery, joined, member, outcome, spec};
use super::*;
use crate::talos::health::Node;

const FLAG: &str = "machine: {kubelet: {extraArgs: {max-podz: '200'}}}";

fn break_kubelet(facts: &mut Facts, seconds: u64) {
    running(facts).health.node = Node::NotReady(None);
    facts.ages.unhealthy = Duration::from_secs(seconds);
}

fn trying() -> Facts {
    let mut facts = only(joined("controlplane"), FLAG);
    let plan = sent(&facts);
    facts.machine.status = plan.announced;
    facts.upkeep = None;
    facts.ages.tried = SETTINGS.try_delay;
    if let Some(record) = facts
        .machine
        .status
        .get_or_insert_default()
        .network_try
        .as_mut()
    {
        record.recorded_at = ago(SETTINGS.settle);
    }
    plan.configuration.hash().clone_into(
        &mut running(&mut facts)
            .configuration
            .get_or_insert_default()
            .hash,
    );
    facts
}

#[test]
fn kubelet_settings_are_tried_for_less_than_five_minutes() {
    let cases: [(&str, &str, Change, bool); 6] = [
        ("a flag", "", |_| {}, true),
        (
            "with the API server",
            "cluster: {apiServer: {extraArgs: {v: '2'}}}",
            |_| {},
            true,
        ),
        ("with a reboot", ENV, |_| {}, false),
        (
            "Ichor is outside",
            "",
            |facts| spec(facts).kubernetes_access = AccessMode::Bundle,
            false,
        ),
        (
            "just after a boot",
            "",
            |facts| break_kubelet(facts, 5),
            true,
        ),
        ("a repair", "", |facts| break_kubelet(facts, 600), false),
    ];
    for (what, other, change, is_tried) in cases {
        let mut facts = only(joined("controlplane"), &format!("{FLAG}\n---\n{other}"));
        change(&mut facts);
        assert_eq!(
            sent(&at_delivery(&facts)).timeout,
            is_tried.then_some(Duration::from_secs(270)),
            "{what}"
        );
    }
}

#[test]
fn what_restarts_the_kubelet_or_containerd_is_tried_too() {
    let file = |path: &str| {
        format!("machine: {{files: [{{op: create, path: {path}, content: 'a = 1'}}]}}")
    };
    let document = |fields: &str| format!("{{apiVersion: v1alpha1, kind: {fields}}}");
    for (patch, want) in [
        (file("/etc/cri/conf.d/20-customization.part"), true),
        (
            document("CRICustomizationConfig, name: a, content: 'a = 1'"),
            true,
        ),
        (document("KubeNodeConfig, taints: {a: NoSchedule}"), true),
        (document("KubeNodeConfig, labels: {a: b}"), false),
        (file("/var/a"), false),
    ] {
        let mut machine = joined("controlplane");
        machine.status.get_or_insert_default().talos_version = Some("v1.14.1".to_owned());
        let [runs, wanted] = ["", &patch].map(|text| {
            let mut objects = super::upkeep::objects(&machine, text);
            objects.cluster.spec.version_contract = Some("v1.14".to_owned());
            objects
        });
        let update = super::upkeep::between(&runs, &wanted);
        assert_eq!(
            risks_only_kubelet(&only(machine, ""), &update),
            want,
            "{patch}"
        );
    }
}

#[test]
fn they_are_confirmed_when_the_kubelet_has_stayed_healthy() {
    for (seconds, node, want) in [
        (Some(60), Node::Ready, true),
        (Some(5), Node::Ready, false),
        (None, Node::Ready, false),
        (Some(60), Node::NotReady(None), false),
    ] {
        let mut facts = trying();
        running(&mut facts).kubelet_healthy_since =
            seconds.map(|seconds| now() - SignedDuration::from_secs(seconds));
        running(&mut facts).health.node = node;
        match plan(&facts) {
            Plan::Confirm(plan) if want => {
                facts.machine.status = Some(plan.report.status);
                let revert = Facts {
                    cluster: facts.cluster,
                    ..member(facts.machine, FLAG, "")
                };
                assert_eq!(sent(&revert).timeout, None);
            }
            Plan::Report(report) if !want => {
                assert_eq!(ready(&report.status).1, reason::TRYING_KUBELET);
                let is_healthy = report
                    .status
                    .conditions
                    .iter()
                    .any(|one| one.reason == "Healthy");
                assert_eq!(is_healthy, running(&mut facts).health.node == Node::Ready);
            }
            other => panic!("{seconds:?}: {other:?}"),
        }
    }
}

#[test]
fn after_a_rollback_they_need_consent_and_a_correction_is_tried_again() {
    let mut facts = trying();
    facts.reading = runs(1, Etcd::Member);
    facts.now += SignedDuration::from_mins(5);
    facts.machine.status = Some(reported(&facts).status);
    assert_eq!(
        outcome(&only(facts.machine.clone(), FLAG)).1,
        reason::CHANGE_UNDONE
    );
    let mut corrected = only(facts.machine, &FLAG.replace('z', "x"));
    break_kubelet(&mut corrected, 280);
    assert!(sent(&corrected).timeout.is_some());
}

#[test]
fn the_edit_of_a_label_does_not_repeat_an_undone_try() {
    let commit =
        |flag: &str, zone: &str| format!("{flag}\n---\nmachine: {{nodeLabels: {{zone: {zone}}}}}");
    let mut facts = only(joined("controlplane"), &commit(FLAG, "a"));
    facts.machine.status = sent(&facts).announced;
    facts.now += SignedDuration::from_mins(5);
    facts.machine.status = Some(reported(&facts).status);
    for (wanted, is_held) in [(commit(FLAG, "b"), true), (commit("", "a"), false)] {
        assert_eq!(
            outcome(&only(facts.machine.clone(), &wanted)).1 == reason::CHANGE_UNDONE,
            is_held
        );
    }
}
