//! Tests the configuration with which a machine boots the next time.

use super::gate::{judged, sick, silent};
use super::undone::{changed, sent, undone};
use super::upkeep::{
    ENV, SYSCTL, at_delivery, joined, member, outcome, reconciled, request_delivery, spec, update,
    upkeep,
};
use super::*;
use crate::last_change::{ChangeState, Failure, pending_hash, staged_hash, staged_record};
use crate::machines::change::claims::ClaimEnd;
use ichor_crds::{Acceptance, DriftPolicy, StagePurpose, StageState};

/// A worker that has published `ENV` as pending.
pub(super) fn pending() -> TalosMachine {
    judged(member(joined("worker"), "", ENV))
}

fn accept_stage(facts: &mut Facts) {
    let change = update(&facts.machine, "", ENV).id();
    spec(facts).accept = vec![Acceptance::new(Acceptance::STAGE, change)];
}

/// A worker that has staged `ENV` because of the acceptance `stage`, while the objects have `wanted`.
pub(super) fn accepted_stage(wanted: &str) -> Facts {
    let mut facts = member(pending(), "", ENV);
    accept_stage(&mut facts);
    facts.machine = reconciled(&facts);
    facts.upkeep = member(pending(), "", wanted).upkeep;
    facts
}

/// A worker that `SYSCTL` has broken, and whose correction needs a reboot.
fn broken() -> Facts {
    sick(judged(sick(changed(SYSCTL), SYSCTL, SYSCTL)), SYSCTL, ENV)
}

pub(super) fn fail_elsewhere(facts: &mut Facts) {
    facts.others.unsettled = vec![stored(undone(ENV))];
}

fn show_clean_disk(facts: &mut Facts) {
    let configuration = running(facts).configuration.get_or_insert_default();
    upkeep(facts).staged = Some(configuration.hash.clone());
}

/// The record of the configuration for the next boot may have been lost, or another client may have sent it.
#[test]
fn a_reverted_change_does_not_wait_for_the_next_boot() {
    let rows: [(&str, Change, &str); 5] = [
        ("nothing", |it| upkeep(it).staged = None, "report"),
        ("a reverted change", |_| (), "apply"),
        ("a pause", |it| spec(it).paused = Some(true), "report"),
        (
            "driftPolicy warnOnly",
            |it| spec(it).drift_policy = Some(DriftPolicy::WarnOnly),
            "report",
        ),
        (
            "driftPolicy warnOnly, but Ichor has sent it",
            |it| {
                spec(it).drift_policy = Some(DriftPolicy::WarnOnly);
                let status = it.machine.status.get_or_insert_default();
                status.staged.get_or_insert_default().config_hash = "reverted".to_owned();
            },
            "withdraw",
        ),
    ];
    for (what, change, want) in rows {
        let mut facts = member(joined("worker"), "", "");
        assert!(needs_staged(&facts), "{what}");
        upkeep(&mut facts).staged = Some("reverted".to_owned());
        change(&mut facts);
        assert_eq!(outcome(&facts).0, want, "{what}");
        assert_eq!(converged(&facts).is_some(), what == "nothing", "{what}");
    }
}

/// A process may end before it can write what it has sent.
#[test]
fn the_configuration_for_the_next_boot_is_recorded_before_it_is_sent() {
    let plan = sent(&at_delivery(&member(pending(), "", ENV)));
    let announced = plan.announced.expect("a status");
    assert!(announced.unproven_change.is_some());
    assert_eq!(announced.delivery, None, "it is not accepted yet");
    for (status, state) in [
        (announced, StageState::Recorded),
        (plan.report.status, StageState::Saved),
    ] {
        let staged = status.staged.expect("a record");
        assert_eq!(staged.config_hash, plan.configuration.hash());
        assert_eq!(staged.state, state);
    }
}

/// [send-with-reboot]
#[test]
#[rustfmt::skip]
fn only_a_reboot_a_repair_and_an_acceptance_stage_a_change() {
    let rows: [(&str, Change, Option<StagePurpose>); 9] = [
        ("at rest", |_| (), None),
        ("a request", request_delivery, Some(StagePurpose::Reboot)),
        ("a drain", |it| { request_delivery(it); it.requests.reboot.delivery = None; }, None),
        ("a shutdown", |it| it.requests.actor = Some(Actor::Operation("shutdown".to_owned())), None),
        ("the acceptance", accept_stage, Some(StagePurpose::Accepted)),
        ("that of another change", |it| { accept_stage(it); spec(it).accept[0].value.push('0'); }, None),
        ("the acceptance of a failed change", |it| { accept_stage(it); fail_elsewhere(it); }, None),
        ("broken by a change", |it| *it = broken(), Some(StagePurpose::Repair)),
        ("sick after an outage", |it| { *it = sick(judged(sick(pending(), "", ENV)), "", ENV); it.ages.unhealthy = SETTINGS.overdue; }, None),
    ];
    for (what, change, want) in rows {
        let mut facts = member(pending(), "", ENV);
        change(&mut facts);
        assert_eq!(outcome(&facts).0 == "stage", want.is_some(), "{what}");
        facts.machine = reconciled(&facts);
        assert_eq!(staged_record(&facts.machine).and_then(|staged| staged.purpose), want, "{what}");
        assert_eq!(outcome(&facts).0, "report", "{what}: the next reconcile");
    }
}

#[test]
fn an_outage_fails_no_change_that_was_never_sent() {
    let mut facts = silent(judged(silent(pending(), None)), None);
    facts.now += SETTINGS.overdue;
    let mut facts = member(judged(facts), "", ENV);
    running(&mut facts).boot_id = Some("boot-3".to_owned());
    assert_eq!(ChangeState::of(&facts.machine), ChangeState::Settled);
    assert_eq!(
        outcome(&facts),
        ("report", reason::REBOOT_REQUIRED.to_owned())
    );
}

/// Each dry run would cancel the rollback of a person's try.
#[test]
#[rustfmt::skip]
fn a_pending_change_repeats_its_dry_run_only_before_it_is_sent() {
    let rows: [(&str, Change, bool); 6] = [
        ("pending", |_| (), true),
        ("not published yet", |it| it.machine = joined("worker"), false),
        ("edited", |it| *it = member(pending(), "", &ENV.replace('b', "c")), false),
        ("another boot", |it| running(it).boot_id = Some("boot-3".to_owned()), false),
        ("about to be staged", request_delivery, false),
        ("staged", |it| { request_delivery(it); it.machine = changed(ENV); }, true),
    ];
    for (what, change, is_cached) in rows {
        let mut facts = member(pending(), "", ENV);
        change(&mut facts);
        assert_eq!(earlier_dry_run(&facts, &SETTINGS).is_some(), is_cached, "{what}");
    }
}

/// [send-with-reboot]
#[test]
#[rustfmt::skip]
fn a_stage_is_withdrawn_when_it_has_lost_its_reason() {
    fn try_by_hand(facts: &mut Facts) {
        facts.upkeep = member(changed(ENV), SYSCTL, ENV).upkeep;
        running(facts).configuration.get_or_insert_default().hash = "by hand".to_owned();
    }
    let rows: [(&str, Change, &str); 17] = [
        ("the request has ended", |_| (), "withdraw"),
        ("Talos shows the stage", |it| upkeep(it).staged = staged_hash(&it.machine).map(str::to_owned), "withdraw"),
        ("the request lasts", request_delivery, "report"),
        ("a revert before the call", |it| { *it = member(changed(ENV), "", ""); request_delivery(it); }, "withdraw"),
        ("a failure before the call", |it| { request_delivery(it); fail_elsewhere(it); }, "withdraw"),
        ("the reboot is recorded", |it| it.requests.reboot.recorded_on = Some("boot-2".to_owned()), "report"),
        ("a pause", |it| it.machine.spec.paused = Some(true), "report"),
        ("a try by hand", try_by_hand, "report"),
        ("no try lasts that long", |it| { try_by_hand(it); it.ages.foreign_try = SETTINGS.overdue; }, "withdraw"),
        ("a shutdown", |it| it.requests.actor = Some(Actor::Operation("shutdown".to_owned())), "withdraw"),
        ("the machine is stopping", |it| it.requests.was_told_to_stop = true, "report"),
        ("accepted", |it| *it = accepted_stage(ENV), "report"),
        ("no longer accepted", |it| { *it = accepted_stage(ENV); spec(it).accept.clear(); }, "withdraw"),
        ("accepted, and failed", |it| { *it = accepted_stage(ENV); fail_elsewhere(it); }, "withdraw"),
        ("accepted, and reverted", |it| *it = accepted_stage(""), "withdraw"),
        ("a repair", |it| *it = sick(reconciled(&broken()), SYSCTL, ENV), "report"),
        ("the stage of a person", |it| { it.machine = pending(); upkeep(it).staged = Some("by hand".to_owned()); }, "report"),
    ];
    for (what, change, want) in rows {
        let mut facts = member(changed(ENV), "", ENV);
        change(&mut facts);
        assert_eq!(outcome(&facts).0, want, "{what}");
    }
}

#[test]
#[rustfmt::skip]
fn a_pause_keeps_only_a_good_stage_and_what_a_person_has_made() {
    fn try_by_hand(facts: &mut Facts) {
        running(facts).configuration.get_or_insert_default().hash = "by hand".to_owned();
    }
    fn forget_running_hash(facts: &mut Facts) {
        facts.machine.status.get_or_insert_default().staged.as_mut().expect("a stage").running_hash = None;
    }
    let beside = format!("{ENV}\n---\n{SYSCTL}");
    let edited = "machine: {env: {OTHER: value}}";
    let rows: [(&str, &str, Change, &str); 13] = [
        ("a good stage", ENV, |_| (), "report"),
        ("no longer accepted", ENV, |it| spec(it).accept.clear(), "report"),
        ("another edit waits", &beside, |_| (), "report"),
        ("failed", ENV, fail_elsewhere, "withdraw"),
        ("failed beside another edit", &beside, fail_elsewhere, "withdraw"),
        ("deleted", "", |_| (), "withdraw"),
        ("edited", edited, |_| (), "withdraw"),
        ("half of a commit", "", |it| it.objects.edits_end_in = Some(SETTINGS.watch), "report"),
        ("a try by hand", "", try_by_hand, "report"),
        ("no pause ends a try", ENV, |it| { fail_elsewhere(it); try_by_hand(it); it.ages.foreign_try = SETTINGS.overdue; }, "report"),
        ("the stage of a person", "", |it| upkeep(it).staged = Some("by hand".to_owned()), "report"),
        ("an old record", ENV, |it| { fail_elsewhere(it); forget_running_hash(it); }, "withdraw"),
        ("a repair", "", |it| *it = sick(reconciled(&broken()), SYSCTL, ""), "report"),
    ];
    for (what, wanted, change, want) in rows {
        for pause in [|it: &mut Facts| spec(it).paused = Some(true), |it: &mut Facts| it.machine.spec.paused = Some(true)] {
            let mut facts = accepted_stage(wanted);
            change(&mut facts);
            pause(&mut facts);
            assert_eq!(outcome(&facts).0, want, "{what}");
        }
    }
}

#[test]
#[rustfmt::skip]
fn a_stage_is_claimed_until_its_withdrawal_is_confirmed_and_its_change_is_not_undone() {
    let mut facts = member(changed(ENV), "", ENV);
    let Plan::Withdraw(plan) = plan(&facts) else {
        panic!("the stage stays");
    };
    assert_eq!(plan.hash, "hash", "the running configuration");
    assert_eq!(plan.announced.delivery, None, "no operation may reboot now");
    let confirmed = reconciled(&facts);
    facts.machine.status = Some(plan.announced);
    assert_eq!(ClaimEnd::of(&facts.machine), Some(ClaimEnd::Verdict));
    assert_eq!(ClaimEnd::of(&confirmed), None);
    assert!(pending_hash(&confirmed).is_some());

    let reboot: Change = |it| running(it).boot_id = Some("boot-3".to_owned());
    let rows: [(&str, &TalosMachine, Change, &str, ChangeState); 4] = [
        ("confirmed, and rebooted", &confirmed, reboot, "report", ChangeState::Settled),
        ("the response was lost", &facts.machine, show_clean_disk, "report", ChangeState::Settled),
        ("Talos 1.9 does not show its disk", &facts.machine, |_| (), "withdraw", ChangeState::Settled),
        ("not confirmed, and rebooted", &facts.machine, reboot, "report", ChangeState::Failed(Failure::Undone)),
    ];
    for (what, machine, change, want, state) in rows {
        let mut facts = member(machine.clone(), "", ENV);
        change(&mut facts);
        assert_eq!(outcome(&facts).0, want, "{what}");
        facts.machine = reconciled(&facts);
        let machine = reconciled(&facts);
        assert_eq!((ChangeState::of(&machine), staged_hash(&machine)), (state, None), "{what}");
    }
}

#[test]
fn a_reboot_names_its_patch_and_what_waits_behind_it() {
    use super::upkeep::{between, objects};
    let with = |patches: &[(&str, &str)]| {
        let mut all = objects(&joined("worker"), "");
        for (name, text) in patches {
            let mut patch = objects(&all.machine, text).patches.remove(0);
            patch.metadata.name = Some((*name).to_owned());
            all.patches.push(patch);
        }
        all
    };
    let old = ("old", "machine: {env: {OLD: b}}");
    for (patches, want) in [
        (&[old, ("tune", SYSCTL)][..], None),
        (
            &[old, ("proxy", ENV)],
            Some("patch proxy needs a reboot for machine.env"),
        ),
        (
            &[old, ("proxy", ENV), ("tune", SYSCTL)],
            Some(
                "patch proxy needs a reboot for machine.env, and the change of machine.sysctls waits behind it",
            ),
        ),
        (&[], Some("a change needs a reboot for machine.env")),
    ] {
        assert_eq!(
            between(&with(&[old]), &with(patches))
                .reboot_cause
                .as_deref(),
            want
        );
    }
}
