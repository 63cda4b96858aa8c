//! Tests what the answers of API servers mean for the status and for changes [ask-the-api-server], and the VIP of a new control plane
//! [endpoint-survives].

use super::gate::{is_held, judged};
use super::upkeep::{SYSCTL, joined, member, objects, outcome, spec, stopped};
use super::*;
use crate::talos::readyz::{Answer as Readyz, Probe, Question, Server};
use ichor_crds::{Acceptance, EndpointVip};
use std::time::Instant;

fn refused() -> Readyz {
    Readyz::Missing("the connection was refused".to_owned())
}

/// Adds the answers of the machine's API server and of the endpoint.
fn ask(facts: &mut Facts, own: Readyz, endpoint: Readyz) {
    let (cluster, machine) = (facts.cluster.as_ref().expect("a cluster"), &facts.machine);
    let address = "10.5.0.7:6443".parse().expect("an address");
    let own = Probe {
        question: Question::machine(cluster, machine, address),
        answer: own,
    };
    let endpoint = Probe {
        question: Question::endpoint(cluster, [machine]),
        answer: endpoint,
    };
    let health = &mut running(facts).health;
    (health.readyz, health.endpoint) = (Some(own), Some(endpoint));
}

/// A control plane whose status says that both have answered.
fn answered() -> TalosMachine {
    let mut facts = member(joined("controlplane"), "", "");
    ask(&mut facts, Readyz::Ready, Readyz::Ready);
    let mut machine = facts.machine.clone();
    machine.status = Some(reported(&facts).status);
    read_again(&machine)
}

#[test]
#[rustfmt::skip]
fn a_control_plane_is_ready_only_while_what_has_answered_still_does() {
    let (up, starting) = (|| Readyz::Ready, || Readyz::NotReady(Vec::new()));
    let never = || joined("controlplane");
    for (machine, own, endpoint, want, words) in [
        (answered(), up(), up(), reason::CONVERGED, "runs the rendered configuration"),
        (answered(), starting(), up(), reason::NOT_RUNNING, "API server at 10.5.0.7:6443 is not ready"),
        (answered(), refused(), up(), reason::NOT_RUNNING, "10.5.0.7:6443 does not respond: the connection was refused"),
        (answered(), up(), refused(), reason::UNHEALTHY, "endpoint https://10.5.0.1:6443 does not respond"),
        (never(), starting(), refused(), reason::NOT_RUNNING, "is not ready"),
        (never(), up(), refused(), reason::CONVERGED, "no response there: the endpoint"),
        (never(), refused(), refused(), reason::CONVERGED, "no response there: the API server at 10.5.0.7:6443 and the endpoint"),
    ] {
        let mut facts = member(machine.clone(), "", "");
        ask(&mut facts, own.clone(), endpoint.clone());
        let status = reported(&facts).status;
        let (_, reason, message) = ready(&status);
        assert_eq!(reason, want, "{message}");
        assert!(message.contains(words), "{message}");

        facts.machine.status = Some(status.clone());
        ask(&mut facts, own.clone(), endpoint.clone());
        assert_eq!(reported(&facts).status, status, "the next check writes nothing");

        let mut facts = member(machine, SYSCTL, "");
        ask(&mut facts, own, endpoint);
        assert_eq!(outcome(&facts).0, "apply", "a correction gets through: {message}");
    }
}

#[test]
fn a_closed_port_can_be_accepted_when_a_restart_would_be_over() {
    let mut facts = member(answered(), "", "");
    ask(&mut facts, refused(), refused());
    assert_eq!(reported(&facts).status.awaiting_acceptance, []);

    facts.ages.unhealthy = SETTINGS.settle * 3;
    let status = reported(&facts).status;
    assert!(ready(&status).2.ends_with("ichor cluster accept prod"));
    let awaited = status.awaiting_acceptance.iter();
    let awaited: Vec<_> = awaited.map(ichor_crds::RiskyChange::acceptance).collect();
    let closed = ["6443", "https://10.5.0.1:6443"].map(|it| Acceptance::new("closedPort", it));
    assert_eq!(awaited, closed);

    spec(&mut facts).accept = awaited;
    ask(&mut facts, refused(), refused());
    facts.machine.status = Some(reported(&facts).status);
    // The machine has forgotten the answers, so the entries can be removed again.
    spec(&mut facts).accept.clear();
    ask(&mut facts, refused(), refused());
    assert_eq!(ready(&reported(&facts).status).1, reason::CONVERGED);
}

#[test]
fn what_answered_before_a_change_stops_its_rollout_in_another_process_too() {
    for (own, endpoint) in [(refused(), Readyz::Ready), (Readyz::Ready, refused())] {
        // Both answer for the first time in the visit that sends the change.
        let mut facts = member(joined("controlplane"), "", SYSCTL);
        ask(&mut facts, Readyz::Ready, Readyz::Ready);
        let Plan::Apply(plan) = plan(&facts) else {
            panic!("no change");
        };
        let (turn, start) = (plan.turn.expect("a turn"), Instant::now());
        let mut rollout = Rollout::default();
        assert!(rollout.begin(turn, start, SETTINGS.overdue).is_ok());
        let mut machine = facts.machine.clone();
        let status = machine.status.insert(plan.report.status);
        record_answers(status, &facts);
        rollout.record(&uuid(1), status, now());

        let mut rollout = Rollout::resumed([&machine], now(), start);
        let mut facts = member(machine, SYSCTL, SYSCTL);
        ask(&mut facts, own, endpoint);
        let later = start + SETTINGS.overdue * 2;
        facts.trial = rollout.observe(&facts, later, &SETTINGS);
        assert!(is_held(&judged(facts), "", SYSCTL));
    }
}

#[test]
fn a_correction_does_not_wait_for_an_endpoint_that_was_down_before_it() {
    let (mut rollout, start) = (Rollout::default(), Instant::now());
    let mut facts = member(answered(), SYSCTL, SYSCTL);
    ask(&mut facts, Readyz::Ready, refused());
    for (change, endpoint_worked, want) in [
        ("mistake", true, Trial::Failed),
        ("mistake", false, Trial::Failed),
        ("correction", false, Trial::Passed),
    ] {
        let turn = Turn {
            machine: uuid(1),
            change: change.to_owned(),
            was_ready: true,
            endpoint_worked,
            ..Turn::default()
        };
        assert!(rollout.begin(turn, start, SETTINGS.overdue).is_ok());
        rollout.observe(&facts, start + SETTINGS.settle, &SETTINGS);
        let trial = rollout.observe(&facts, start + SETTINGS.settle * 2, &SETTINGS);
        assert_eq!(trial, want, "{change}");
    }
}

#[test]
fn an_operation_needs_the_endpoint_and_for_a_control_plane_the_other_api_servers() {
    let control_plane = |number, stage: &str| {
        let mut control_plane = machine(number, "controlplane");
        let status = control_plane
            .status
            .insert(answered().status.expect("a status"));
        status.stage = Some(stage.to_owned());
        control_plane
    };
    let known = [(1, "running"), (2, "booting"), (3, "maintenance")];
    let known = known.map(|(number, stage)| control_plane(number, stage));
    let (worker, unreached) = (machine(4, "worker"), [joined("controlplane")]);
    let endpoint = || Server::Endpoint(cluster().spec.endpoint);
    let second = Server::Machine("10.5.0.2:6443".parse().expect("an address"));
    for (next, control_planes, want) in [
        (&known[0], &known[..], vec![second, endpoint()]),
        (&worker, &known, vec![endpoint()]),
        (&known[1], &unreached, Vec::new()),
    ] {
        let control_planes: Vec<_> = control_planes.iter().collect();
        let questions = Question::before_disruption(&cluster(), next, &control_planes);
        let servers: Vec<_> = questions.into_iter().map(|it| it.server).collect();
        assert_eq!(servers, want);
    }
}

#[test]
fn a_new_control_plane_must_answer_like_the_others() {
    for (role, other, want) in [
        ("controlplane", answered(), Some(6443)),
        ("controlplane", joined("controlplane"), None),
        ("worker", answered(), None),
    ] {
        let mut facts = facts(machine(2, role), in_maintenance(2));
        facts.others.control_planes = vec![stored(other)];
        let mut status = TalosMachineStatus::default();
        record_answers(&mut status, &facts);
        assert_eq!(status.api_server_port, want, "{role}");
    }
}

#[test]
fn a_new_control_plane_waits_for_the_vip_of_the_endpoint() {
    let vip = "{apiVersion: v1alpha1, kind: Layer2VIPConfig, name: 10.5.0.1, link: eth0}";
    for (role, patch, is_accepted, waits) in [
        ("controlplane", "", false, true),
        ("controlplane", "", true, false),
        ("controlplane", vip, false, false),
        ("worker", "", false, false),
    ] {
        let new = machine(2, role);
        let rendered = objects(&new, patch).render_first(&secrets());
        let mut facts = facts(new, in_maintenance(2));
        facts.objects.first = FirstRender::Rendered(rendered.expect("rendered"));
        let cluster = facts.cluster.as_mut().expect("a cluster");
        cluster.status.get_or_insert_default().endpoint_vip = Some(EndpointVip {
            address: "10.5.0.1".to_owned(),
            control_planes: Vec::new(),
        });
        let waiver = Acceptance::new("withoutVIP", "10.5.0.1");
        cluster.spec.accept.extend(is_accepted.then_some(waiver));
        let hold = rules::hold(&facts, &SETTINGS).map(|it| it.reason);
        let is_held = hold == Some(reason::AWAITING_ACCEPTANCE);
        assert_eq!(is_held, waits, "{role} {patch}: {hold:?}");
    }
}

#[test]
fn a_restore_that_waits_for_the_endpoint_lets_its_repair_through() {
    for (restore_waits, want) in [(false, "report"), (true, "apply")] {
        let mut facts = member(answered(), "", SYSCTL);
        ask(&mut facts, Readyz::Ready, refused());
        facts.others.control_planes = vec![stopped(2), stopped(3)];
        facts.requests.restore_awaits_endpoint = restore_waits;
        assert_eq!(outcome(&facts).0, want);
    }
}

#[test]
fn a_control_plane_waits_for_a_silent_one_or_for_the_operation_on_it() {
    for (operation, want) in [
        (None, "must be running first"),
        (
            Some("x"),
            "operation x has another control plane in progress",
        ),
    ] {
        let mut facts = member(joined("controlplane"), "", SYSCTL);
        facts.requests.operation_beside = operation.map(str::to_owned);
        let silent = |number| {
            let mut other = TalosMachine::clone(&stopped(number));
            let mut status = other.status.take().expect("a status");
            let why = reason::CURRENT_CONFIG_UNAVAILABLE;
            crate::machines::hold::set_ready(&mut status, &other, false, why, "", now());
            other.status = Some(status);
            stored(other)
        };
        facts.others.control_planes = vec![silent(2), silent(3)];
        let status = reported(&facts).status;
        assert!(ready(&status).2.ends_with(want), "{status:?}");
    }
}
