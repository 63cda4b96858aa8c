//! Tests the response to an operation that asks for the pending change [send-with-reboot].

use super::claims::claim_on;
use super::staged::{fail_elsewhere, pending};
use super::undone::changed;
use super::upkeep::{
    ENV, SYSCTL, at_delivery, joined, member, outcome, reconciled, request_delivery, spec, stopped,
    upkeep,
};
use super::*;
use crate::last_change::{pending_blocker, pending_hash, staged_hash};
use crate::machines::change::claims::ClaimEnd;
use ichor_crds::DeliveryOutcome::{self, Staged, Waiting, Without};
use ichor_crds::StageState;

fn response(machine: &TalosMachine) -> Option<DeliveryOutcome> {
    Some(machine.status.as_ref()?.delivery.as_ref()?.outcome)
}

fn refuse(facts: &mut Facts) {
    upkeep(facts).dry_run = Some(DryRun::Failed("unknown key".to_owned()));
}

#[test]
#[rustfmt::skip]
fn an_operation_waits_only_for_what_ends_by_itself() {
    fn beside_lagging_status(facts: &mut Facts) {
        *facts = member(joined("controlplane"), "", ENV);
        facts.others.control_planes = vec![stopped(2)];
    }
    fn with_drift_under_new_leader(facts: &mut Facts) {
        *facts = member(joined("controlplane"), ENV, "");
        let hash = facts.rendered().map(|it| it.hash().to_owned());
        facts.machine.status.get_or_insert_default().applied_hash = hash;
        facts.leader.spares_repairs_for = Duration::from_mins(10);
    }
    // The responses to a new request, and to one that has waited for long.
    let rows: [(&str, Change, [DeliveryOutcome; 2]); 13] = [
        ("pending", |_| (), [Staged; 2]),
        ("reverted", |it| *it = member(pending(), "", ""), [Without; 2]),
        ("no reboot is needed", |it| *it = member(pending(), "", SYSCTL), [Without; 2]),
        ("tested elsewhere", |it| it.others.claims = vec![claim_on(ENV, ClaimEnd::Verdict)], [Waiting; 2]),
        ("that test is overdue", |it| it.others.claims = vec![claim_on(ENV, ClaimEnd::Person)], [Without; 2]),
        ("a pause", |it| spec(it).paused = Some(true), [Without; 2]),
        ("failed elsewhere", fail_elsewhere, [Without; 2]),
        ("only the next Talos knows it", refuse, [Without; 2]),
        ("a broken patch", |it| upkeep(it).comparison = Comparison::NotRendered("no".to_owned()), [Without; 2]),
        ("no response to the dry run", |it| upkeep(it).dry_run = Some(DryRun::Unanswered("timeout".to_owned())), [Waiting, Without]),
        ("half of a commit", |it| it.objects.edits_end_in = Some(SETTINGS.watch), [Waiting, Without]),
        ("the second control plane", beside_lagging_status, [Waiting, Without]),
        ("drift", with_drift_under_new_leader, [Waiting; 2]),
    ];
    for (what, change, want) in rows {
        let mut facts = member(pending(), "", ENV);
        change(&mut facts);
        request_delivery(&mut facts);
        let got = [Duration::ZERO, SETTINGS.overdue].map(|waited| {
            facts.now += waited;
            let machine = reconciled(&facts);
            assert_eq!(staged_hash(&machine).is_some(), response(&machine) == Some(Staged), "{what}");
            response(&machine)
        });
        assert_eq!(got, want.map(Some), "{what}");
    }
}

/// The operation has checked the boot of the running configuration, and may be rebooting.
#[test]
fn without_is_final_for_its_request_and_ends_with_it() {
    let mut refused = at_delivery(&member(pending(), "", ENV));
    let mut facts = refused.clone();
    refuse(&mut refused);
    facts.machine = reconciled(&refused);
    assert_eq!(outcome(&facts).0, "report");
    assert_eq!(response(&reconciled(&facts)), Some(Without));

    let request = facts.requests.reboot.delivery.as_mut().expect("a request");
    "request-2".clone_into(&mut request.id);
    assert_eq!(response(&reconciled(&facts)), Some(Staged));
    facts.requests = Requests::default();
    assert_eq!(response(&reconciled(&facts)), None);
}

#[test]
fn without_says_that_no_stage_is_left() {
    let mut facts = at_delivery(&member(changed(ENV), "", ENV));
    fail_elsewhere(&mut facts);
    let Plan::Withdraw(plan) = plan(&facts) else {
        panic!("the stage stays");
    };
    assert_eq!(plan.announced.delivery, None);
    let mut paused = facts.clone();
    paused.machine.status = Some(plan.announced);
    paused.machine.spec.paused = Some(true);
    assert_eq!(response(&reconciled(&paused)), Some(Waiting));
    facts.machine = reconciled(&facts);
    assert_eq!(response(&reconciled(&facts)), Some(Without));
}

/// Otherwise, the machine would still have its old configuration after the reboot. Talos 1.9 does not
/// return the configuration for the next boot.
#[test]
fn only_a_change_that_talos_has_saved_on_this_boot_is_not_sent_again() {
    for (state, boot, on_disk, want) in [
        (StageState::Saved, "boot-2", None, "report"),
        (StageState::Saved, "boot-1", None, "stage"),
        (StageState::Recorded, "boot-2", None, "stage"),
        (StageState::Withdrawing, "boot-2", None, "stage"),
        (StageState::Saved, "boot-2", Some("hash"), "stage"),
    ] {
        let mut facts = at_delivery(&member(changed(ENV), "", ENV));
        upkeep(&mut facts).staged = on_disk.map(str::to_owned);
        let status = facts.machine.status.get_or_insert_default();
        let staged = status.staged.get_or_insert_default();
        staged.state = state;
        staged.boot_id = Some(boot.to_owned());
        assert_eq!(outcome(&facts).0, want, "{state:?} {boot} {on_disk:?}");
    }
}

#[test]
fn a_pending_change_is_blocked_by_a_lasting_cause_but_not_by_a_pause() {
    let rows: [(&str, Change, bool); 4] = [
        ("nothing", |_| (), false),
        ("a pause", |it| spec(it).paused = Some(true), false),
        ("a failure", fail_elsewhere, true),
        ("a refusal", refuse, true),
    ];
    for (what, change, is_blocked) in rows {
        let mut facts = member(pending(), "", ENV);
        change(&mut facts);
        let machine = reconciled(&facts);
        assert!(crate::last_change::has_pending_change(&machine), "{what}");
        // Release 0.11.0 would take a change with a hash for accepted.
        assert_eq!(pending_hash(&machine).is_none(), is_blocked, "{what}");
        assert_eq!(pending_blocker(&machine).is_some(), is_blocked, "{what}");
        let freed = reconciled(&member(machine, "", ENV));
        assert_eq!(pending_blocker(&freed), None, "{what}");
    }
}
