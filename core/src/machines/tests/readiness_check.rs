//! Tests the check of readiness between two readings [notice-faults-early].

use super::gate::lost;
use super::staged::pending;
use super::undone::changed;
use super::upkeep::{ENV, SYSCTL};
use super::*;
use crate::machines::readiness_check::{BadResponses, Response, select};
use crate::talos::health::Node;
use ichor_crds::conditions::{AWAITING_POD_NETWORK, HEALTHY};
use ichor_crds::{TrialRecord, TryRecord};

fn with_condition(mut machine: TalosMachine, kind: &str, status: &str) -> TalosMachine {
    let condition = json!({"type": kind, "status": status, "reason": "Any", "message": "", "lastTransitionTime": now()});
    let conditions = &mut machine.status.get_or_insert_default().conditions;
    conditions.retain(|known| known.type_ != kind);
    conditions.push(serde_json::from_value(condition).expect("a condition"));
    crate::earlier::tests::overwritten(&machine)
}

fn healthy(machine: TalosMachine) -> TalosMachine {
    with_condition(machine, HEALTHY, "True")
}

fn worker() -> TalosMachine {
    healthy(machine(1, "worker"))
}

#[test]
#[rustfmt::skip]
fn only_healthy_machines_at_rest_are_asked() {
    let with = |edit: fn(&mut TalosMachineStatus)| {
        let mut machine = worker();
        edit(machine.status.get_or_insert_default());
        machine
    };
    let mut rejected = worker();
    rejected.spec.approval = Approval::Rejected;
    let mut paused = worker();
    paused.spec.paused = Some(true);
    // Columns: the case, the machine, whether a request works on it, and whether it is asked.
    let cases = vec![
        ("at rest", worker(), false, true),
        ("paused", paused, false, true),
        ("operation", worker(), true, false),
        ("rejected", rejected, false, false),
        ("never read", machine(1, "worker"), false, false),
        ("unhealthy", with_condition(worker(), HEALTHY, "False"), false, false),
        ("applied", healthy(changed(SYSCTL)), false, false),
        ("staged", healthy(changed(ENV)), false, false),
        ("unanswered", healthy(lost(SYSCTL)), false, false),
        ("try", with(|status| status.network_try = Some(Box::<TryRecord>::default())), false, false),
        ("trial", with(|status| status.trial = Some(Box::<TrialRecord>::default())), false, false),
        ("pending", pending(), false, true),
        ("withdrawing", with(|status| status.staged = Some(Box::default())), false, false),
    ];
    for (case, machine, has_actor, want) in cases {
        let asked = select(vec![stored(machine)], |_| has_actor);
        assert_eq!(!asked.is_empty(), want, "{case}");
    }
}

#[test]
fn a_hundred_machines_are_asked_with_the_control_planes_first() {
    let named = |number: u8| {
        let role = if number < 120 {
            "worker"
        } else {
            "controlplane"
        };
        let mut machine = healthy(machine(1, role));
        machine.metadata.name = Some(format!("{number:03}"));
        stored(machine)
    };
    let all = (0..123).rev().map(named).collect();
    let asked = select(all, |machine| machine.name_any() == "000");
    let found: Vec<String> = asked.iter().map(|machine| machine.name_any()).collect();
    let want: Vec<String> = (120..123)
        .chain(1..98)
        .map(|number| format!("{number:03}"))
        .collect();
    assert_eq!(found, want);
}

#[test]
fn a_response_is_good_if_it_agrees_with_a_healthy_status() {
    let running = |node, unmet: &[&str]| {
        Response::Running(Box::new(Health {
            node,
            unmet: unmet.iter().map(ToString::to_string).collect(),
            ..Health::default()
        }))
    };
    let hung = ["services: kubelet not healthy"];
    let without_cni = with_condition(worker(), AWAITING_POD_NETWORK, "True");
    // Columns: the response, and whether it is good with and without a pod network.
    for (response, want) in [
        (running(Node::Ready, &[]), [true, true]),
        (running(Node::Ready, &hung), [false, false]),
        (running(Node::NotReady(None), &[]), [false, true]),
        (running(Node::NotReady(None), &hung), [false, false]),
        (running(Node::Unreported, &[]), [false, false]),
        (Response::NotRunning, [false, false]),
        (Response::Missing, [false, false]),
    ] {
        let got = [&worker(), &without_cni].map(|machine| response.is_good_for(machine));
        assert_eq!(got, want, "{response:?}");
    }
}

#[test]
fn two_bad_responses_in_a_row_wake_the_reconciler_once() {
    // Each character is a round: a good response (+), a bad one (-), or a machine that is not asked (.).
    for (rounds, want) in [
        ("+-+-+-", vec![]),
        ("+--", vec![2]),
        ("------", vec![1]),
        ("---+--", vec![1, 5]),
        ("-.-", vec![]),
        ("--.--", vec![1, 4]),
    ] {
        let name = worker().name_any();
        let mut bad = BadResponses::default();
        let mut woken = Vec::new();
        for (round, response) in rounds.chars().enumerate() {
            if response == '.' {
                bad.keep_only(&[]);
                continue;
            }
            bad.keep_only(&[stored(worker())]);
            bad.count("another", false);
            if bad.count(&name, response == '+') {
                woken.push(round);
            }
        }
        assert_eq!(woken, want, "{rounds}");
    }
}
