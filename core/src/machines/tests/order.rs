//! Tests which machine gets a change first [order-by-harm].

use super::gate::{judged, sick};
use super::undone::sent;
use super::upkeep::{SYSCTL, joined, member, upkeep};
use super::*;
use crate::talos::health::Node;

/// Returns a machine that is described by these words, and its turn for a patch.
fn asking(words: &str) -> (TalosMachine, Turn) {
    let role = if words.contains("worker") {
        "worker"
    } else {
        "controlplane"
    };
    let mut facts = if words.contains("reverted") {
        let mut facts = member(joined(role), SYSCTL, "");
        facts.others.unsettled = vec![stored(gate::lost(SYSCTL))];
        facts
    } else {
        member(joined(role), "", SYSCTL)
    };
    upkeep(&mut facts).holds_endpoint = words.contains("holder");
    if words.contains("sick") {
        running(&mut facts).health.node = Node::NotReady(None);
    }
    if words.contains("crashing") {
        let series = json!({"count": 3, "since": now(), "lastAt": now()});
        facts.machine.status.get_or_insert_default().restarts =
            serde_json::from_value(json!({"boots": series})).expect("restarts");
    }
    if words.contains("flapping") {
        facts.checks.kubelet_exits = vec![now(); 3];
        add_restarting_kubelet(&mut facts);
    }
    if words.contains("restarting") {
        facts.trial = Trial::Watched(SETTINGS.watch);
    }
    let plan = sent(&facts);
    facts.machine.status = Some(plan.report.status);
    (facts.machine, plan.turn.expect("a turn"))
}

#[test]
fn a_healthy_worker_is_first_and_the_holder_of_the_endpoint_last() {
    for (own, other, if_waiting, if_unknown) in [
        ("control plane", "worker", true, true),
        ("sick worker", "worker", true, true),
        ("crashing worker", "worker", true, true),
        ("flapping worker", "worker", true, true),
        ("flapping control plane", "worker", true, true),
        ("crashing control plane", "control plane", true, true),
        ("flapping control plane", "control plane", true, true),
        ("control plane", "flapping worker", false, false),
        ("control plane", "crashing worker", false, true),
        ("holder", "worker", true, true),
        ("holder", "control plane", true, true),
        ("sick restarting holder", "worker", true, true),
        ("holder", "holder", false, true),
        ("control plane", "reverted worker", false, true),
        ("worker", "worker", false, false),
        ("control plane", "control plane", false, false),
        ("control plane", "sick worker", false, false),
        ("sick holder", "worker", false, false),
        ("reverted holder", "reverted worker", false, false),
    ] {
        let (_, turn) = asking(own);
        let (machine, others) = asking(other);
        let intents = [Intent::Waits(&others), Intent::Unknown, Intent::Nothing];
        let yields = intents.map(|intent| Rollout::default().yields(&turn, &machine, intent));
        assert_eq!(yields, [if_waiting, if_unknown, false], "{own} and {other}");
    }
}

#[test]
fn the_holder_has_the_endpoint_or_a_vip_now() {
    let mut facts = member(joined("controlplane"), "", SYSCTL);
    let settings = running(&mut facts)
        .configuration
        .get_or_insert_default()
        .control_plane
        .get_or_insert_default();
    settings.virtual_addresses = vec!["10.5.0.100".to_owned()];
    for (address, want) in [
        ("10.5.0.1", true),
        ("10.5.0.100", true),
        ("10.5.0.2", false),
    ] {
        assert_eq!(
            holds_endpoint(&facts, &[address.parse().expect("an address")]),
            want,
            "{address}"
        );
    }
}

#[test]
fn a_healthy_control_plane_whose_change_was_undone_lets_a_worker_go_first() {
    let label = "machine: {nodeLabels: {a: b}}";
    let mut changed = joined("controlplane");
    changed.status = Some(sent(&member(changed.clone(), "", SYSCTL)).report.status);
    let undone = judged(member(changed.clone(), "", SYSCTL));
    let released = judged(sick(undone.clone(), "", ""));
    let unhealthy = judged(sick(changed, SYSCTL, SYSCTL));
    let rank = |facts| sent(&facts).turn.expect("a turn").rank;
    assert_eq!(rank(member(undone.clone(), "", label)), Rank::Later);
    let edited = SYSCTL.replace('1', "2");
    assert_eq!(rank(member(undone.clone(), "", &edited)), Rank::Later);
    assert_eq!(rank(member(released, "", label)), Rank::Later);
    assert_eq!(rank(sick(undone, "", label)), Rank::First);
    assert_eq!(rank(member(unhealthy, SYSCTL, label)), Rank::First);
}
