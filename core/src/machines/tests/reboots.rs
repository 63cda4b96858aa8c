//! Tests when a machine is due for the reboot policy, and what it reports about its reboot.

use super::upkeep::{
    ENV, SYSCTL, at_delivery, is_due, joined, member, outcome, reconciled, spec, update, upkeep,
};
use super::*;
use crate::cluster::disruption::Transition;
use crate::cluster::etcd;
use crate::talos::halt::Wait;
use ichor_crds::{Acceptance, EtcdMemberView, MachineOperationStatus, RebootPolicy, RebootRecord};

/// Returns a worker whose reboot an earlier release has requested on this boot.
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

/// Returns a worker whose change is pending on `boot-2`, and that is due.
fn due() -> Facts {
    let mut facts = member(joined("worker"), "", ENV);
    spec(&mut facts).reboot_policy = Some(RebootPolicy::Rolling);
    let report = reported(&facts);
    assert!(is_due(&report));
    facts.machine.status = Some(report.status);
    facts
}

/// Lets the operation of the policy work on the machine.
fn begin(facts: &mut Facts, entry: MachineOperationStatus, wait: Option<Wait>) {
    facts.requests.actor = Some(Actor::Operation("policy".to_owned()));
    facts.requests.is_reboot = true;
    facts.requests.policy_reboot = RebootProgress::Current {
        operation: "policy".to_owned(),
        entry: Box::new(entry),
        wait,
    };
}

fn drain(facts: &mut Facts) {
    begin(facts, MachineOperationStatus::default(), None);
}

#[test]
fn a_pending_change_is_due_while_nothing_speaks_against_its_reboot() {
    let rows: [(&str, Change, bool, &str); 11] = [
        (
            "no operation yet",
            |_| (),
            true,
            reason::CLUSTER_TRANSITIONING,
        ),
        ("its drain", drain, true, reason::DRAINING),
        (
            "a blocked drain",
            |it| {
                begin(
                    it,
                    MachineOperationStatus::default(),
                    Some(Wait::new(reason::DRAIN_BLOCKED, "a pod")),
                );
            },
            true,
            reason::DRAIN_BLOCKED,
        ),
        (
            "a closed window",
            |it| {
                it.requests.policy_reboot =
                    RebootProgress::Queued(Wait::new(reason::OUTSIDE_WINDOW, "closed"));
            },
            true,
            reason::OUTSIDE_WINDOW,
        ),
        (
            "its operation was deleted",
            |it| {
                it.requests.policy_reboot =
                    RebootProgress::Deleted(vec![update(&it.machine, "", ENV).id()]);
            },
            true,
            reason::REBOOT_REQUIRED,
        ),
        (
            "the manual policy",
            |it| spec(it).reboot_policy = None,
            false,
            reason::REBOOT_REQUIRED,
        ),
        (
            "a pause",
            |it| it.machine.spec.paused = Some(true),
            false,
            reason::PAUSED,
        ),
        (
            "another operation",
            |it| it.requests.actor = Some(Actor::Operation("upgrade".to_owned())),
            false,
            reason::OPERATION_IN_PROGRESS,
        ),
        (
            "it does not answer",
            |it| it.reading = Reading::Failed(failure(Cause::Unreachable)),
            false,
            reason::CURRENT_CONFIG_UNAVAILABLE,
        ),
        (
            "a revert during its drain",
            |it| {
                drain(it);
                upkeep(it).comparison = Comparison::Update(Box::new(update(&it.machine, "", "")));
            },
            false,
            reason::CONVERGED,
        ),
        (
            "another change during its drain",
            |it| {
                drain(it);
                upkeep(it).comparison =
                    Comparison::Update(Box::new(update(&it.machine, "", SYSCTL)));
            },
            false,
            reason::OPERATION_IN_PROGRESS,
        ),
    ];
    for (what, change, want, why) in rows {
        let mut facts = due();
        change(&mut facts);
        let report = reported(&facts);
        assert_eq!(
            (is_due(&report), ready(&report.status).1),
            (want, why),
            "{what}"
        );
        let record = report.status.reboot.expect("a record");
        let is_replaced = what.ends_with("during its drain");
        assert_eq!(record.config_hash.is_none(), is_replaced, "{what}");
    }
}

/// [at-most-once]
#[test]
fn the_record_repeats_the_operation_and_allows_one_request_for_each_boot() {
    let mut facts = due();
    facts.machine = reconciled(&at_delivery(&facts));
    let entry = MachineOperationStatus {
        boot_id: Some("boot-2".to_owned()),
        recorded_at: ago(Duration::from_secs(2)),
        accepted_at: ago(Duration::from_secs(1)),
        cordoned: Some(true),
        ..MachineOperationStatus::default()
    };
    facts.requests.rebooted_on.clone_from(&entry.boot_id);
    facts.requests.reboot.recorded_on.clone_from(&entry.boot_id);
    begin(&mut facts, entry.clone(), None);
    let report = reported(&facts);
    assert_eq!(ready(&report.status).1, reason::REBOOTING);
    let record = report.status.reboot.clone().expect("a record");
    assert_eq!(
        (record.recorded_at, record.accepted_at, record.cordoned),
        (entry.recorded_at, entry.accepted_at, entry.cordoned)
    );
    assert!(record.drain_started_at.is_some());
    facts.machine.status = Some(report.status);
    assert_eq!(
        facts.machine.cluster(),
        None,
        "its own operation must get the lock"
    );

    // The machine keeps running, and the operation goes on without it.
    facts.requests = Requests::default();
    let still_staged = facts.machine.clone();
    assert_eq!(outcome(&facts).0, "withdraw");
    facts.machine = reconciled(&facts);
    let report = reported(&facts);
    assert_eq!(
        (is_due(&report), ready(&report.status).1),
        (false, reason::REBOOT_REQUIRED)
    );

    running(&mut facts).boot_id = Some("boot-3".to_owned());
    facts.machine = reconciled(&facts);
    assert!(is_due(&reported(&facts)), "another boot");
    facts.machine = still_staged;
    assert_eq!(
        outcome(&facts).1,
        reason::CHANGE_UNDONE,
        "it has booted without the staged change"
    );
}

#[test]
fn an_inherited_reboot_keeps_others_waiting_until_the_machine_runs_again() {
    let rows: [(&str, &str, Change, bool); 8] = [
        ("it runs", "boot-1", |_| (), false),
        (
            "a pause",
            "boot-1",
            |it| spec(it).paused = Some(true),
            false,
        ),
        (
            "it must remain ready",
            "boot-1",
            |it| it.trial = Trial::Watched(SETTINGS.watch),
            true,
        ),
        (
            "it is not ready",
            "boot-1",
            |it| it.trial = Trial::Failed,
            true,
        ),
        (
            "it is not ready in time",
            "boot-1",
            |it| {
                it.trial = Trial::Failed;
                it.ages.reboot = SETTINGS.overdue;
            },
            false,
        ),
        ("it has yet to stop", "boot-2", |_| (), true),
        (
            "it keeps running",
            "boot-2",
            |it| it.ages.reboot = SETTINGS.observe,
            false,
        ),
        ("it was only drained", "boot-2", not_requested, false),
    ];
    for (what, boot, change, is_away) in rows {
        let mut facts = rebooting(ENV, ENV, boot);
        change(&mut facts);
        let report = reported(&facts);
        assert_eq!(
            report.is_settled,
            !is_away && facts.trial != Trial::Failed,
            "{what}: only then it is uncordoned"
        );
        facts.machine.status = Some(report.status);
        assert_eq!(facts.machine.cluster().is_some(), is_away, "{what}");
        assert_eq!(reboot_since(&facts.machine).is_some(), is_away, "{what}");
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
        facts.ages.reboot = waited;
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
    let rows: [(&str, Change, bool); 4] = [
        ("nothing", |_| (), true),
        (
            "an operation",
            |it| it.requests.actor = Some(Actor::Operation("reboot".to_owned())),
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
    for (others, want) in [(0, true), (1, false), (2, true)] {
        let mut facts = member(joined("controlplane"), "", ENV);
        spec(&mut facts).reboot_policy = Some(RebootPolicy::Rolling);
        let others = (2..).take(others).map(|number| {
            let mut other = joined("controlplane");
            other.metadata.name = Some(uuid(number));
            let ready = reported(&self::facts(other.clone(), runs(1, Etcd::Member)));
            other.status = Some(ready.status);
            stored(other)
        });
        facts.others.control_planes = others.collect();
        assert_eq!(is_due(&reported(&facts)), want);
    }
}

#[test]
fn what_prevents_a_change_at_the_last_moment_is_reported() {
    let facts = member(joined("controlplane"), "", ENV);
    for (report, want) in [
        (
            report_turn(&facts, Duration::ZERO, &SETTINGS),
            reason::CLUSTER_TRANSITIONING,
        ),
        (
            report_refusal(&facts, "it is busy", &SETTINGS),
            reason::APPLY_FAILED,
        ),
    ] {
        assert_eq!(ready(&report.status).1, want);
        assert_eq!((report.needs_person, report.next), (false, RECHECK));
        // Others may rely on the machine.
        let mut seen = facts.machine.clone();
        seen.status = Some(report.status);
        assert!(is_running(&seen), "{want}");
    }
}

#[test]
fn the_policy_starts_no_reboot_only_because_another_machine_has_restarted() {
    use super::upkeep::SYSCTL;
    for (patch, is_due) in [(SYSCTL, false), (ENV, true)] {
        let mut facts = member(joined("worker"), "", patch);
        spec(&mut facts).reboot_policy = Some(ichor_crds::RebootPolicy::Rolling);
        upkeep(&mut facts).outcome = Some(Outcome::Rebooted);
        let report = reported(&facts);
        assert_eq!(
            ready(&report.status)
                .2
                .contains("another machine restarted"),
            !is_due
        );
        assert_eq!(
            report.status.reboot.and_then(|record| record.automatic),
            is_due.then_some(true)
        );
    }
}

#[test]
fn the_advice_to_reboot_uses_the_host_name_if_it_is_unique() {
    let mut namesake = machine(2, "worker");
    namesake.spec.hostname = Some("node-1".to_owned());
    namesake.spec.cluster_ref.as_mut().expect("a cluster").name = "lab".to_owned();
    for (rivals, name) in [
        (vec![], "node-1".to_owned()),
        (vec![stored(namesake)], uuid(1)),
    ] {
        let mut facts = member(joined("worker"), "", super::upkeep::SYSCTL);
        upkeep(&mut facts).outcome = Some(Outcome::Rebooted);
        facts.others.rivals = rivals;
        let status = reported(&facts).status;
        let message = ready(&status).2;
        assert!(
            message.contains(&format!("ichor machine reboot {name} ")),
            "{message}"
        );
    }
}

/// Otherwise, no repair that needs a reboot would reach a cluster with two broken control planes.
#[test]
fn the_status_offers_to_stage_a_change_if_etcd_forbids_its_reboot() {
    let mut facts = member(joined("controlplane"), "", ENV);
    spec(&mut facts).reboot_policy = Some(RebootPolicy::Rolling);
    assert_eq!(reported(&facts).status.awaiting_acceptance, []);

    facts.others.control_planes = vec![super::upkeep::stopped(2), super::upkeep::stopped(3)];
    facts.ages.unhealthy = SETTINGS.settle;
    running(&mut facts).health.etcd = Etcd::Unhealthy;
    let report = reported(&facts);
    assert!(report.needs_person && !is_due(&report));
    let offered = report.status.awaiting_acceptance[0].acceptance();
    let change = report.status.reboot.and_then(|record| record.change);
    assert_eq!(offered, Acceptance::new("stage", change.expect("an ID")));

    spec(&mut facts).accept = vec![offered];
    let plan = super::undone::sent(&facts);
    assert!(plan.staged && ready(&plan.report.status).2.contains("power button"));
}

#[test]
fn a_restore_names_the_pending_patch_behind_which_its_repair_waits() {
    let mut facts = member(joined("controlplane"), "", &format!("{ENV}\n---\n{SYSCTL}"));
    facts.requests.restore_awaits_endpoint = true;
    facts.others.control_planes = vec![super::upkeep::stopped(2)];
    let report = reported(&facts);
    let message = ready(&report.status).2;
    assert!(report.needs_person && message.contains("revert it"));
    assert!(message.contains("patch p needs a reboot"), "{message}");
}
