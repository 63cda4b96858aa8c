//! Tests which values the gate holds because of their place [one-gate].

use super::gate::{judged, render, silent};
use super::undone::sent;
use super::upkeep::{at_delivery, between, joined, member, objects, outcome};
use super::*;
use crate::config::places::is_name_or_address;
use crate::machines::change::places::machines_to_render;

fn kubelet(field: &str, value: &str) -> String {
    format!("machine: {{kubelet: {{extraConfig: {{{field}: {value}}}}}}}")
}

fn sysctl(name: &str, value: &str) -> String {
    format!("machine: {{sysctls: {{{name}: '{value}'}}}}")
}

fn names(items: &str) -> String {
    format!("machine: {{certSANs: [{items}]}}")
}

fn file(name: &str) -> String {
    format!("{{apiVersion: v1alpha1, kind: EtcFileConfig, name: {name}, contents: {name}}}")
}

fn address(address: &str) -> String {
    format!(
        "{{apiVersion: v1alpha1, kind: LinkConfig, name: eth9, addresses: [{{address: {address}/24}}]}}"
    )
}

/// Returns the worker 2, which has not responded since it went from one patch to another.
fn failed(before: &str, after: &str) -> TalosMachine {
    let mut facts = at_delivery(&member(joined("worker"), before, after));
    spec_accepts_all(&mut facts);
    facts.machine.status = Some(sent(&facts).report.status);
    let mut machine = judged(silent(facts.machine, None));
    machine.metadata.name = Some(uuid(2));
    machine
}

fn spec_accepts_all(facts: &mut Facts) {
    if let Plan::Report(report) = plan(facts) {
        let awaited = report.status.awaiting_acceptance.iter();
        super::upkeep::spec(facts).accept =
            awaited.map(ichor_crds::RiskyChange::acceptance).collect();
    }
}

/// Lets the gate know a failed machine, whose objects now have the patch `declared`.
fn beside(mut facts: Facts, failed: TalosMachine, declared: &str) -> Facts {
    facts.others.unsettled = vec![stored(failed)];
    for name in machines_to_render(&facts) {
        facts.others.renders.insert(name, render(declared));
    }
    facts
}

fn is_held(facts: &Facts) -> bool {
    outcome(&at_delivery(facts)).1 == reason::CLUSTER_TRANSITIONING
}

#[test]
#[rustfmt::skip]
fn a_failed_part_holds_its_place_while_it_is_declared() {
    let none = String::new;
    // The patches of the failed machine before its change, in it and now, and those that another machine runs and wants.
    let rows = [
        ("its own value", [none(), kubelet("a", "one"), kubelet("a", "one")], [none(), kubelet("a", "two")], true),
        ("an edit of its own value", [sysctl("a", "1"), sysctl("a", "2"), sysctl("a", "2")], [sysctl("a", "3"), sysctl("a", "4")], true),
        ("another setting", [none(), kubelet("a", "one"), kubelet("a", "one")], [none(), kubelet("b", "two")], false),
        ("a list in the same map", [none(), kubelet("a", "one"), kubelet("a", "one")], [none(), kubelet("b", "[two]")], false),
        ("a renamed setting", [kubelet("a", "one"), kubelet("b", "one"), kubelet("b", "one")], [kubelet("a", "two"), kubelet("b", "two")], true),
        ("another sysctl", [none(), sysctl("a", "1"), sysctl("a", "1")], [none(), sysctl("b", "1")], false),
        ("a correction", [none(), sysctl("a", "1"), sysctl("a", "2")], [none(), sysctl("a", "3")], false),
        ("a deleted patch", [none(), sysctl("a", "1"), none()], [none(), sysctl("a", "3")], false),
        ("a removal", [none(), sysctl("a", "1"), sysctl("a", "1")], [sysctl("a", "2"), none()], false),
        ("the value that has worked", [sysctl("a", "1"), sysctl("a", "2"), sysctl("a", "2")], [sysctl("a", "3"), sysctl("a", "1")], false),
        ("its own item", [none(), names("one"), names("one")], [none(), names("two")], true),
        ("an item in a free-form list", [none(), kubelet("a", "[one]"), kubelet("a", "[one]")], [none(), kubelet("a", "[two]")], true),
        ("an edit of its own item", [names("a"), names("b"), names("b")], [names("c"), names("d")], true),
        ("the correction of an edited item", [names("a"), names("b"), names("e")], [names("c"), names("d")], false),
        ("an item that goes", [none(), names("one"), names("one")], [names("two"), none()], false),
        ("an item that goes beside an edit", [names("a"), names("b"), names("b")], [names("c"), none()], false),
        ("the removal of its own item", [names("one"), none(), none()], [names("two"), none()], true),
        ("its own document", [none(), file("one"), file("one")], [none(), file("two")], true),
    ];
    for (what, [before, after, declared], [runs, wanted], want) in rows {
        let facts = beside(member(joined("worker"), &runs, &wanted), failed(&before, &after), &declared);
        assert_eq!(is_held(&facts), want, "{what}");
    }
}

#[test]
fn the_message_names_the_failed_machine_and_its_patch() {
    let mut first = failed("", &sysctl("a", "1"));
    let status = first.status.get_or_insert_default();
    status.failed_change.as_mut().expect("a verdict").patches = vec!["own".to_owned()];
    let facts = member(joined("worker"), "", &sysctl("a", "2"));
    let status = reported(&beside(facts, first, &sysctl("a", "1"))).status;
    let want = "a change of machine.sysctls in patch own has failed on machine node-1";
    assert!(ready(&status).2.starts_with(want), "{status:?}");
    assert_eq!(status.awaiting_acceptance[0].setting, "tryAgain");
}

#[test]
fn an_unknown_render_and_a_record_without_marked_items_hold_too() {
    let unmarked = |mut machine: TalosMachine| {
        let status = machine.status.get_or_insert_default();
        for part in &mut status.unproven_change.as_mut().expect("a record").parts {
            assert!(part.contains(" +"), "{part}");
            *part = part.replace(" +", " ");
        }
        machine
    };
    let mut facts = member(joined("worker"), "", &names("two"));
    facts.others.unsettled = vec![stored(unmarked(failed("", &names("one"))))];
    assert!(is_held(&facts));

    for (declared, want) in [("b", true), ("e", false)] {
        let facts = member(joined("worker"), &names("c"), &names("d"));
        let edited = unmarked(failed(&names("a"), &names("b")));
        assert_eq!(is_held(&beside(facts, edited, &names(declared))), want);
    }
}

#[test]
fn a_revert_and_a_repair_for_other_control_planes_get_through() {
    let (old, bad, own) = (sysctl("a", "0"), sysctl("a", "1"), sysctl("a", "2"));
    let held = || beside(member(joined("worker"), &own, &old), failed("", &bad), &bad);
    assert!(is_held(&held()));

    let mut unproven = held();
    unproven.machine.status = Some(sent(&member(joined("worker"), &old, &own)).report.status);
    assert!(!is_held(&unproven), "the revert of its unproven change");

    let mut proven = held();
    proven.others.reverted_places = vec![proven.update().expect("an update").parts[0].place];
    assert!(!is_held(&proven), "the revert of its proven change");

    let mut drifted = held();
    let hash = drifted
        .update()
        .expect("an update")
        .rendered
        .hash()
        .to_owned();
    drifted.machine.status.get_or_insert_default().applied_hash = Some(hash);
    assert!(is_held(&drifted), "drift, which may be a repair by hand");

    let mut opening = held();
    if let Comparison::Update(update) = &mut super::upkeep::upkeep(&mut opening).comparison {
        update.risks.opens_to_pods = true;
    }
    assert!(is_held(&opening), "beside an opening of the firewall");

    let mut repair = held();
    repair.requests.restore_awaits_endpoint = true;
    assert!(!is_held(&repair), "a repair");
}

#[test]
#[rustfmt::skip]
fn a_new_machine_is_held_only_by_a_place_that_the_failed_change_has_added() {
    let none = String::new;
    for (what, before, after, first, want) in [
        ("a new setting", none(), kubelet("a", "one"), kubelet("a", "two"), true),
        ("another setting", none(), kubelet("a", "one"), kubelet("b", "two"), false),
        ("an edited setting", sysctl("a", "1"), sysctl("a", "2"), sysctl("a", "3"), false),
        ("a new item", none(), names("one"), names("two"), true),
        ("an item that all machines have", names("all"), names("all, one"), names("all"), false),
        ("an edited item", names("a"), names("b"), names("c"), false),
        ("an address", none(), address("10.9.0.1"), address("10.9.0.2"), false),
        ("an edited address", address("10.9.0.3"), address("10.9.0.1"), address("10.9.0.2"), false),
    ] {
        let mut new = facts(machine(1, "worker"), in_maintenance(1));
        new.others.control_planes = vec![stored(judged(member(joined("controlplane"), "", "")))];
        new.objects.first = FirstRender::Rendered(render(&first));
        let mut other = failed(&before, &after);
        if let Some(tried) = &mut other.status.get_or_insert_default().network_try {
            tried.failed = Some(true);
        }
        let new = beside(new, other, &after);
        assert_eq!(!matches!(plan(&new), Plan::Configure(_)), want, "{what}");
    }
}

#[test]
fn a_host_name_holds_no_new_machine() {
    let runs = objects(&joined("worker"), "");
    let mut wanted = objects(&joined("worker"), "");
    wanted.machine.spec.hostname = Some("other".to_owned());
    let parts = between(&runs, &wanted).parts;
    assert!(!parts.is_empty() && parts.iter().all(is_name_or_address));
}

#[test]
fn a_new_machine_is_held_by_the_removal_of_a_shared_item() {
    let mut new = facts(machine(1, "worker"), in_maintenance(1));
    new.others.control_planes = vec![stored(judged(member(joined("controlplane"), "", "")))];
    new.objects.first = FirstRender::Rendered(render(&names("all")));
    let other = failed(&names("all, needed"), &names("all, added"));
    let new = beside(new, other, &names("all"));
    assert!(!matches!(plan(&new), Plan::Configure(_)));
}
