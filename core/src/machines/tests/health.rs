//! Tests what the health check means for the status and for changes of a machine.

use super::upkeep::{ENV, SYSCTL, at_delivery, joined, member, outcome, spec, stopped};
use super::*;
use crate::talos::health::{ApiServer, Node};
use crate::talos::membership::is_running;
use ichor_crds::{Acceptance, RebootPolicy};

fn no_cni() -> Vec<Acceptance> {
    vec![Acceptance::new(Acceptance::CNI, "none")]
}

/// Returns the machine with the status that is reported for it.
fn after(facts: &Facts) -> TalosMachine {
    let mut machine = facts.machine.clone();
    machine.status = Some(reported(facts).status);
    machine
}

#[test]
fn a_machine_is_ready_only_if_it_is_healthy() {
    let cases: [(Change, &str, &str, bool); 5] = [
        (|_| {}, reason::CONVERGED, "", true),
        (
            |it| running(it).health.api_server = ApiServer::NotReady,
            reason::NOT_RUNNING,
            "API server",
            false,
        ),
        (
            |it| running(it).health.api_server = ApiServer::Outdated,
            reason::NOT_RUNNING,
            "new settings",
            false,
        ),
        (
            |it| running(it).health.node = Node::Unreported,
            reason::UNHEALTHY,
            "kubelet",
            true,
        ),
        (
            |it| running(it).health.unmet = vec!["time: not synced".to_owned()],
            reason::UNHEALTHY,
            "not synced",
            true,
        ),
    ];
    for (change, want, words, others_rely_on_it) in cases {
        let mut facts = member(joined("controlplane"), "", "");
        change(&mut facts);
        let machine = after(&facts);
        let (_, reason, message) = ready(machine.status.as_ref().expect("a status"));
        assert_eq!((reason, is_running(&machine)), (want, others_rely_on_it));
        assert!(message.contains(words), "{message}");

        // The change may be the repair.
        let mut facts = member(joined("controlplane"), SYSCTL, "");
        change(&mut facts);
        let want = if words.is_empty() {
            reason::APPLIED
        } else {
            want
        };
        assert_eq!(outcome(&facts), ("apply", want.to_owned()));
    }
}

#[test]
fn only_a_cluster_that_never_had_its_cni_is_ready_without_it() {
    let control_plane = |settings: Vec<Acceptance>, node: Node| {
        let mut facts = member(joined("controlplane"), "", "");
        let seen = running(&mut facts);
        let configuration = seen.configuration.get_or_insert_default();
        configuration
            .control_plane
            .get_or_insert_default()
            .cluster_settings = settings;
        seen.health.node = node;
        facts
    };
    let not_ready = || Node::NotReady(None);
    for (what, settings, its_node, own_node, want) in [
        ("no CNI yet", no_cni(), not_ready(), not_ready(), "True"),
        (
            "no kubelet",
            no_cni(),
            not_ready(),
            Node::Unreported,
            "False",
        ),
        (
            "the CNI fails here",
            no_cni(),
            Node::Ready,
            not_ready(),
            "False",
        ),
        (
            "Talos installs one",
            Vec::new(),
            not_ready(),
            not_ready(),
            "False",
        ),
    ] {
        let first = after(&control_plane(settings.clone(), its_node));
        let mut again = control_plane(settings, own_node.clone());
        again.machine = first.clone();
        let mut worker = member(joined("worker"), "", "");
        running(&mut worker).health.node = own_node;
        worker.others.control_planes = vec![stored(first)];
        for facts in [again, worker] {
            let status = reported(&facts).status;
            let (ready, _, message) = ready(&status);
            assert_eq!(ready, want, "{what}");
            assert_eq!(message == NO_POD_NETWORK, want == "True", "{what}");
        }
    }
}

#[test]
fn kubernetes_is_asked_until_the_machine_is_healthy_on_this_boot() {
    let mut facts = member(joined("worker"), "", "");
    assert!(needs_node(&facts));
    facts.machine = after(&facts);
    assert!(!needs_node(&facts));
    running(&mut facts).boot_id = Some("boot-3".to_owned());
    assert!(needs_node(&facts));
    running(&mut facts).health.node = Node::Unreported;
    facts.machine = after(&facts);
    assert!(needs_node(&facts));
}

#[test]
fn a_machine_that_is_stuck_in_its_first_boot_gets_a_correction() {
    for (patch, stopped_for, want) in [
        (SYSCTL, Duration::ZERO, "report"),
        (SYSCTL, SETTINGS.settle, "apply"),
        (ENV, SETTINGS.settle, "stage"),
    ] {
        let mut machine = machine(1, "worker");
        machine.status = configured(Duration::from_mins(5), None);
        let mut facts = member(machine, patch, "");
        spec(&mut facts).reboot_policy = Some(RebootPolicy::Rolling);
        running(&mut facts).stage = Some("booting".to_owned());
        facts.ages.unhealthy = stopped_for;
        assert_eq!(
            outcome(&at_delivery(&facts)),
            (want, reason::NOT_RUNNING.to_owned())
        );
    }
}

#[test]
fn another_bootstrap_is_suggested_only_if_etcd_cannot_be_expected() {
    let other = stored(after(&member(joined("controlplane"), "", "")));
    for (what, node, others, stopped_for, want) in [
        ("it joins", None, vec![other], SETTINGS.overdue, false),
        ("all were wiped", None, vec![], Duration::ZERO, true),
        (
            "it has rebooted",
            Some("node-1"),
            vec![],
            Duration::ZERO,
            false,
        ),
        (
            "etcd stays away",
            Some("node-1"),
            vec![],
            SETTINGS.settle,
            true,
        ),
    ] {
        let mut facts = without_etcd();
        facts.machine.status = configured(Duration::from_mins(5), node);
        facts.cluster = Ok(recorded(2, "boot-1", true));
        (facts.others.control_planes, facts.ages.unhealthy) = (others, stopped_for);
        let status = reported(&facts).status;
        assert_eq!(ready(&status).2.contains(RETRY), want, "{what}");
    }
}

#[test]
fn a_reboot_that_only_waits_for_health_lets_the_repair_through() {
    for (rebooted_on, patch, want) in [
        ("boot-3", SYSCTL, "report"),
        ("boot-3", ENV, "report"),
        ("boot-2", SYSCTL, "apply"),
        ("boot-2", ENV, "stage"),
    ] {
        // The machine has got the patch on `boot-2`, and is sick on `boot-3`.
        let mut facts = member(super::undone::changed(patch), patch, patch);
        spec(&mut facts).reboot_policy = Some(RebootPolicy::Rolling);
        running(&mut facts).boot_id = Some("boot-3".to_owned());
        running(&mut facts).health.node = Node::Unreported;
        facts.requests.actor = Some(Actor::Operation("reboot".to_owned()));
        facts.requests.is_reboot = true;
        facts.requests.is_awaited = true;
        facts.requests.rebooted_on = Some(rebooted_on.to_owned());
        facts.requests.reboot.recorded_on = Some(rebooted_on.to_owned());
        facts.machine.status = Some(reported(&facts).status);
        facts.upkeep = member(facts.machine.clone(), patch, "").upkeep;
        assert_eq!(outcome(&facts).0, want, "{rebooted_on} {patch}");
    }
}

#[test]
fn a_reboot_keeps_a_new_change_from_a_sick_machine_until_it_has_rebooted() {
    for (rebooted_on, want) in [
        (None, "report"),
        (Some("boot-2"), "report"),
        (Some("boot-1"), "apply"),
    ] {
        let mut facts = member(joined("worker"), SYSCTL, "");
        running(&mut facts).health.node = Node::Unreported;
        facts.requests.actor = Some(Actor::Operation("reboot".to_owned()));
        facts.requests.is_reboot = true;
        facts.requests.rebooted_on = rebooted_on.map(str::to_owned);
        assert_eq!(outcome(&facts).0, want, "{rebooted_on:?}");
    }
}

#[test]
fn members_of_etcd_without_api_servers_are_repaired_one_at_a_time() {
    let mut facts = member(joined("controlplane"), SYSCTL, "");
    running(&mut facts).health.api_server = ApiServer::NotReady;
    (facts.others.control_planes, facts.ages.unhealthy) = (vec![stopped(2)], SETTINGS.settle);
    let Plan::Apply(plan) = plan(&facts) else {
        panic!("nothing is sent");
    };
    assert!(plan.turn.is_some_and(|turn| turn.alone && !turn.repairs));
}

#[test]
fn the_time_of_a_wait_does_not_include_a_closed_window() {
    use crate::common::status::set_progress;
    let week = Duration::from_hours(7 * 24);
    let long_ago = ago(week).expect("a time");
    for (before, since) in [
        (reason::OUTSIDE_WINDOW, now()),
        (reason::CLUSTER_LOCK_HELD, long_ago.0),
    ] {
        let mut facts = super::upkeep::member(super::upkeep::joined("worker"), "", "");
        let conditions = &mut facts.machine.status.get_or_insert_default().conditions;
        conditions.clear();
        ichor_crds::condition(conditions, READY, false, before, "", None, long_ago.0);
        set_progress(conditions, false, long_ago.0);
        let mut report = report_turn(&facts, week, &SETTINGS);
        set_progress(&mut report.status.conditions, false, now());
        let mut all = report.status.conditions.iter();
        let progress = all.find(|it| it.type_ == "Reconciling").expect("progress");
        assert_eq!(progress.last_transition_time.0, since, "{before}");
    }
}

#[test]
fn servers_are_checked_after_their_change_and_while_their_warning_lasts() {
    use super::undone::changed;
    for (patch, is_checked) in [
        ("machine: {time: {servers: [ntp.invalid]}}", true),
        ("machine: {network: {nameservers: [192.0.2.53]}}", true),
        ("machine: {sysctls: {a: b}}", false),
    ] {
        let mut facts = member(changed(patch), patch, patch);
        assert_eq!(needs_servers(&facts), is_checked, "{patch}");
        if !is_checked {
            continue;
        }
        for (servers, warns) in [
            (Servers::Silent, true),
            (Servers::NotNeeded, true),
            (Servers::Unreadable, true),
            (Servers::Responding, false),
        ] {
            facts.checks.name_servers = Servers::Responding;
            facts.checks.time_servers = servers;
            let status = reported(&facts).status;
            assert_eq!(ready(&status).0, "True");
            facts.machine.status = Some(status);
            assert_eq!(needs_servers(&facts), warns);
        }
    }
}

#[test]
fn a_former_member_without_etcd_is_not_joining_and_is_wiped_only_beside_a_quorum() {
    for (running_others, stopped_for, has_log, has_reset) in [
        (2, Duration::ZERO, false, false),
        (2, SETTINGS.settle, true, true),
        (1, SETTINGS.settle, true, false),
    ] {
        let mut facts = super::upkeep::member(super::upkeep::joined("controlplane"), "", "");
        let healthy = reported(&facts).status;
        for number in 0..2 {
            let mut other = TalosMachine::clone(&super::upkeep::stopped(number + 2));
            if number < running_others {
                other.status = Some(healthy.clone());
            }
            facts.others.control_planes.push(stored(other));
        }
        let spec = super::upkeep::spec(&mut facts);
        spec.bootstrap = false;
        spec.manage = true;
        running(&mut facts).health.etcd = Etcd::Absent;
        facts.ages.unhealthy = stopped_for;
        let status = reported(&facts).status;
        let (_, why, text) = ready(&status);
        assert_eq!(
            (
                why,
                text.contains("machine logs"),
                text.contains("reset the machine")
            ),
            (reason::NOT_RUNNING, has_log, has_reset),
            "{text}"
        );
    }
}
