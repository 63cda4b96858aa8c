//! Tests the steps of a reboot, and what prevents them.

use super::upkeep::{ENV, joined, member, outcome, spec, update, upkeep};
use super::*;
use crate::cluster::disruption::Transition;
use crate::cluster::etcd;
use crate::node::calls::{Order, Power};
use ichor_crds::conditions::reclaim;
use ichor_crds::{EtcdMemberView, RebootPolicy, RebootRecord};

/// Returns a worker whose reboot was requested on this boot.
fn rebooting(runs: &str, wanted: &str, boot: &str) -> Facts {
    let mut facts = member(joined("worker"), runs, wanted);
    let status = facts.machine.status.get_or_insert_default();
    status.reboot = Some(Box::new(RebootRecord {
        drain_started_at: ago(Duration::from_mins(2)),
        recorded_at: ago(Duration::from_mins(1)),
        boot_id: Some(boot.to_owned()),
        cordoned: Some(true),
        ..RebootRecord::default()
    }));
    spec(&mut facts).reboot_policy = Some(RebootPolicy::Rolling);
    facts
}

/// [at-most-once]
#[test]
fn a_reboot_is_requested_once_for_each_boot() {
    let mut facts = member(joined("worker"), "", ENV);
    spec(&mut facts).reboot_policy = Some(RebootPolicy::Rolling);
    let rendered = || update(&joined("worker"), "", ENV).rendered;
    let decided = |facts: &Facts| match plan(facts) {
        Plan::Reboot(plan) => *plan,
        other => panic!("{other:?}"),
    };
    let order = || {
        Order::Power(
            (),
            Power::Reboot {
                cycle: false,
                forfeits: false,
            },
        )
    };
    let begins = decided(&facts).begin(&facts, &SETTINGS).expect("a drain");
    assert_eq!(ready(&begins.status).1, reason::DRAINING);
    facts.machine.status = Some(begins.status);
    assert_eq!(facts.machine.cluster(), None, "it still runs");
    assert!(decided(&facts).begin(&facts, &SETTINGS).is_none());

    let mut recorded = facts.machine.clone();
    recorded.status = decided(&facts).status(&recorded, &rendered());
    let recorded = read_again(&recorded);
    assert!(decided(&facts).recorded(&facts.machine, order()).is_none());
    assert!(decided(&facts).recorded(&recorded, order()).is_some());
    assert_eq!(recorded.cluster().as_deref(), Some("prod"));
    let again = decided(&facts).status(&recorded, &rendered());
    assert_eq!(again, None, "another process has recorded it");

    // The machine keeps running.
    facts.machine = recorded;
    assert_eq!(outcome(&facts), ("report", reason::REBOOTING.to_owned()));
    facts.reboot_for = SETTINGS.observe;
    let ended = match plan(&facts) {
        Plan::EndReboot(plan) => *plan,
        other => panic!("{other:?}"),
    };
    assert!(ended.uncordon);
    facts.machine.status = Some(ended.report.status);
    upkeep(&mut facts).staged = Some(rendered().hash().to_owned());
    let required = reason::REBOOT_REQUIRED.to_owned();
    assert_eq!(outcome(&facts), ("report", required));
}

/// Otherwise, the machine would still have its old configuration after the reboot. Talos 1.9 does not return the configuration for the next boot.
#[test]
fn a_person_must_reboot_a_machine_only_after_it_has_accepted_its_configuration() {
    let requested = |accepted_at| RebootRecord {
        recorded_at: ago(Duration::from_mins(5)),
        boot_id: Some("boot-2".to_owned()),
        accepted_at,
        ..RebootRecord::default()
    };
    let accepted = |boot: &str| RebootRecord {
        boot_id: Some(boot.to_owned()),
        ..RebootRecord::default()
    };
    for (what, record, want) in [
        ("it has accepted it", accepted("boot-2"), "report"),
        ("it has booted since then", accepted("boot-1"), "stage"),
        ("only recorded", RebootRecord::default(), "stage"),
        ("a reboot without an answer", requested(None), "stage"),
        (
            "a reboot that was not carried out",
            requested(ago(Duration::from_mins(5))),
            "report",
        ),
    ] {
        let mut facts = member(joined("worker"), "", ENV);
        let rendered = update(&facts.machine, "", ENV).rendered;
        facts.machine.status.get_or_insert_default().reboot = Some(Box::new(RebootRecord {
            config_hash: Some(rendered.hash().to_owned()),
            ..record
        }));
        let required = reason::REBOOT_REQUIRED.to_owned();
        assert_eq!(outcome(&facts), (want, required), "{what}");
    }
}

#[test]
fn the_configuration_is_sent_if_the_policy_changes_to_manual_during_a_drain() {
    let mut facts = member(joined("worker"), "", ENV);
    for (policy, want) in [
        (RebootPolicy::Rolling, "reboot"),
        (RebootPolicy::Manual, "end"),
        (RebootPolicy::Manual, "stage"),
        (RebootPolicy::Manual, "report"),
    ] {
        spec(&mut facts).reboot_policy = Some(policy);
        assert_eq!(outcome(&facts).0, want);
        let report = match plan(&facts) {
            Plan::Reboot(plan) => plan.begin(&facts, &SETTINGS).expect("a drain"),
            Plan::EndReboot(plan) => plan.report,
            Plan::Apply(plan) => plan.report,
            Plan::Report(report) => *report,
            other => panic!("{other:?}"),
        };
        facts.machine.status = Some(report.status);
    }
}

#[test]
fn a_reboot_ends_when_the_machine_runs_again() {
    let rows: [(&str, &str, Change, &str); 10] = [
        ("it runs", "boot-1", |_| (), "end"),
        (
            "a pause",
            "boot-1",
            |it| spec(it).paused = Some(true),
            "end",
        ),
        (
            "a pause and another change while it was down",
            "boot-1",
            |it| {
                let update = update(&it.machine, ENV, "");
                upkeep(it).comparison = Comparison::Update(Box::new(update));
                it.trial = Trial::Watched(SETTINGS.watch);
                it.machine.spec.paused = Some(true);
            },
            "report",
        ),
        (
            "it must remain ready",
            "boot-1",
            |it| it.trial = Trial::Watched(SETTINGS.watch),
            "report",
        ),
        (
            "it is not ready",
            "boot-1",
            |it| it.trial = Trial::Failed,
            "report",
        ),
        (
            "it is not ready in time",
            "boot-1",
            |it| {
                it.trial = Trial::Failed;
                it.reboot_for = SETTINGS.overdue;
            },
            "end",
        ),
        (
            "it boots",
            "boot-1",
            |it| running(it).stage = Some("booting".to_owned()),
            "report",
        ),
        (
            "the change was taken back while it was down",
            "boot-1",
            |it| {
                let update = update(&it.machine, ENV, "");
                upkeep(it).comparison = Comparison::Update(Box::new(update));
                running(it).stage = Some("booting".to_owned());
            },
            "reboot",
        ),
        (
            "the change was taken back during the drain",
            "boot-2",
            not_requested,
            "end",
        ),
        (
            "a pause during the drain",
            "boot-2",
            |it| {
                not_requested(it);
                let update = update(&it.machine, "", ENV);
                upkeep(it).comparison = Comparison::Update(Box::new(update));
                spec(it).paused = Some(true);
            },
            "reboot",
        ),
    ];
    for (what, boot, change, want) in rows {
        let mut facts = rebooting(ENV, ENV, boot);
        change(&mut facts);
        assert_eq!(outcome(&facts).0, want, "{what}");
    }
}

fn not_requested(facts: &mut Facts) {
    let status = facts.machine.status.get_or_insert_default();
    status.reboot.get_or_insert_default().recorded_at = None;
}

/// [dead-machines-do-not-block]
#[test]
fn a_machine_that_does_not_come_back_no_longer_delays_others() {
    let mut facts = rebooting(ENV, ENV, "boot-1");
    facts.reading = Reading::Failed(failure(Cause::Unreachable));
    for (waited, reason, is_away) in [
        (Duration::ZERO, reason::REBOOTING, true),
        (SETTINGS.overdue, reason::CURRENT_CONFIG_UNAVAILABLE, false),
    ] {
        facts.reboot_for = waited;
        let report = reported(&facts);
        assert_eq!(ready(&report.status).1, reason);
        let mut machine = facts.machine.clone();
        machine.status = Some(report.status);
        assert_eq!(machine.cluster().is_some(), is_away);
    }
}

/// [unknown-is-unhealthy]
#[test]
fn a_control_plane_reboots_only_if_etcd_keeps_its_quorum() {
    let member = |id: &str, learner, healthy| EtcdMemberView {
        id: id.to_owned(),
        hostname: String::new(),
        learner,
        healthy,
    };
    let with = |other| vec![member("1", false, false), other];
    let mut three = with(member("2", false, true));
    three.push(member("3", false, true));
    // Whether a person may reboot it, and whether Ichor may do it without one.
    for (what, alone, members, may) in [
        ("nobody answers", false, vec![], [false, false]),
        ("there is no other one", true, vec![], [true, true]),
        (
            "one of two",
            false,
            with(member("2", false, true)),
            [true, false],
        ),
        ("one of three", false, three, [true, true]),
        (
            "not healthy",
            false,
            with(member("2", false, false)),
            [false, false],
        ),
        (
            "a learner",
            false,
            with(member("2", true, false)),
            [true, true],
        ),
        (
            "without a TalosMachine",
            true,
            with(member("2", false, false)),
            [false, false],
        ),
    ] {
        let etcd = etcd::Etcd {
            alone,
            own: Some("1".to_owned()),
            members,
            ..etcd::Etcd::default()
        };
        let why = [etcd.unhealthy_other(None), etcd.forbids_reboot(None)];
        assert_eq!(why.each_ref().map(Option::is_none), may, "{what}: {why:?}");
    }
}

/// The record of a reboot may have been lost, or an operation deleted.
#[test]
fn a_cordon_of_ichor_is_removed_if_nothing_explains_it() {
    let rows: [(&str, Change, bool); 5] = [
        ("nothing", |_| (), true),
        (
            "an operation",
            |it| it.request = Some("talosoperation/reboot".to_owned()),
            false,
        ),
        (
            "a reboot",
            |it| it.machine.status = rebooting("", "", "boot-2").machine.status,
            false,
        ),
        ("a pause", |it| spec(it).paused = Some(true), false),
        (
            "a cluster that Ichor did not create",
            |it| it.cluster = Ok(existing()),
            false,
        ),
    ];
    for (what, change, want) in rows {
        let mut facts = member(joined("worker"), "", "");
        change(&mut facts);
        assert_eq!(may_uncordon(&facts), want, "{what}");
    }
}

/// etcd loses its quorum if one of two members stops.
#[test]
fn a_person_must_reboot_one_of_two_control_planes() {
    for (others, want) in [(0, "reboot"), (1, "stage"), (2, "reboot")] {
        let mut facts = member(joined("controlplane"), "", ENV);
        spec(&mut facts).reboot_policy = Some(RebootPolicy::Rolling);
        let others = (2..).take(others).map(|number| {
            let mut other = joined("controlplane");
            other.metadata.name = Some(uuid(number));
            let ready = reported(&self::facts(other.clone(), runs(1, Etcd::Member)));
            other.status = Some(ready.status);
            stored(other)
        });
        facts.control_planes = others.collect();
        assert_eq!(outcome(&facts).0, want);
    }
}

#[test]
fn what_prevents_a_change_at_the_last_moment_is_reported() {
    let facts = member(joined("controlplane"), "", ENV);
    let lock = |cause| Obstacle::Lock(ReadFailure::new(cause, "it is held"));
    let text = || "pod default/web".to_owned();
    for (obstacle, want, needs_person, next) in [
        (
            Obstacle::Turn(Duration::ZERO),
            reason::CLUSTER_TRANSITIONING,
            false,
            RECHECK,
        ),
        (
            lock(Cause::ClusterShuttingDown),
            reason::CLUSTER_SHUTTING_DOWN,
            false,
            RECHECK,
        ),
        (
            lock(Cause::ClusterTransitioning),
            reason::CLUSTER_TRANSITIONING,
            false,
            RECHECK,
        ),
        (
            lock(Cause::ClusterLocked),
            reason::CLUSTER_LOCK_HELD,
            false,
            RECHECK,
        ),
        (Obstacle::Draining(text()), reason::DRAINING, false, WATCH),
        (
            Obstacle::DrainBlocked(text()),
            reason::DRAIN_BLOCKED,
            true,
            RECHECK,
        ),
        (
            Obstacle::Kubernetes(text()),
            reclaim::KUBERNETES_UNAVAILABLE,
            false,
            RECHECK,
        ),
        (
            Obstacle::Etcd(text()),
            reason::CLUSTER_TRANSITIONING,
            false,
            RECHECK,
        ),
        (
            Obstacle::Refused(text()),
            reason::APPLY_FAILED,
            false,
            RECHECK,
        ),
    ] {
        let report = report_obstacle(&facts, obstacle, &SETTINGS);
        assert_eq!(ready(&report.status).1, want);
        assert_eq!((report.needs_person, report.next), (needs_person, next));
        // Others may rely on the machine.
        let mut seen = facts.machine.clone();
        seen.status = Some(report.status);
        assert!(is_running(&seen), "{want}");
    }
}
