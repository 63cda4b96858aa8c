//! Tests when a machine claims the parts of its change, and what waits for that [one-test-at-a-time].

use super::staged::pending;
use super::undone::{changed, sent};
use super::upkeep::{
    ENV, SYSCTL, at_delivery, joined, member, outcome, reconciled, request_delivery, spec, stopped,
    update,
};
use super::*;
use crate::common::status::same;
use crate::last_change::{pending_blocker, unproven_content};
use crate::machines::change::claims::ClaimEnd::{Person, Reboot, Trial as OnTrial, Verdict};
use crate::machines::change::claims::{ClaimEnd, PartClaim, claims};
use crate::machines::change::gate::{concerns_others, is_unsettled};
use ichor_crds::{Acceptance, StagePurpose, StageState, TrialRecord};

/// A worker whose change is recorded. Each method alters its status.
struct Worker(TalosMachine);

impl Worker {
    fn with(patch: &str, minutes_ago: u64) -> Self {
        let mut worker = Self(changed(patch));
        let record = worker.status().unproven_change.get_or_insert_default();
        record.recorded_at = ago(Duration::from_mins(minutes_ago));
        worker.status().applied_at = ago(Duration::from_mins(minutes_ago));
        worker.health("Healthy", 10_000)
    }

    fn status(&mut self) -> &mut TalosMachineStatus {
        self.0.status.get_or_insert_default()
    }

    fn condition(mut self, kind: &str, status: &str, why: &str, minutes_ago: u64) -> Self {
        let since = ago(Duration::from_mins(minutes_ago));
        let condition = json!({"type": kind, "status": status, "reason": why, "message": "", "lastTransitionTime": since});
        let conditions = &mut self.status().conditions;
        conditions.retain(|other| other.type_ != kind);
        conditions.push(serde_json::from_value(condition).expect("a condition"));
        self
    }

    fn health(mut self, state: &str, minutes_ago: u64) -> Self {
        let health = json!({"state": state, "since": ago(Duration::from_mins(minutes_ago))});
        self.status().health = serde_json::from_value(health).expect("a health");
        self
    }

    fn verdict(mut self, verdict: &str) -> Self {
        self.status().failed_change =
            serde_json::from_value(json!({"verdict": verdict})).expect("a verdict");
        self
    }

    fn powered_off(self) -> Self {
        self.condition("PoweredOff", "True", "PoweredOff", 0)
    }

    fn on_trial(mut self, is_alone: bool) -> Self {
        self.status().trial = Some(Box::new(TrialRecord {
            alone: is_alone.then_some(true),
            ..TrialRecord::default()
        }));
        self
    }

    fn unanswered(mut self) -> Self {
        self.status()
            .unproven_change
            .get_or_insert_default()
            .replaces = Some("boot-2/1".to_owned());
        self
    }

    fn trying(mut self) -> Self {
        self.status().network_try = Some(Box::default());
        self
    }

    fn edited(mut self) -> Self {
        self.status().applied_at = ago(Duration::ZERO);
        self
    }

    fn booted(mut self) -> Self {
        self.status().boot_id = Some("boot-3".to_owned());
        self
    }

    fn boot_seen(mut self, minutes_ago: u64) -> Self {
        let record = self.status().unproven_change.get_or_insert_default();
        record.booted_at = ago(Duration::from_mins(minutes_ago));
        self
    }

    fn state(mut self, state: StageState) -> Self {
        self.status().staged.get_or_insert_default().state = state;
        self
    }

    fn purpose(mut self, purpose: StagePurpose) -> Self {
        self.status().staged.get_or_insert_default().purpose = Some(purpose);
        self
    }

    fn without_request(mut self) -> Self {
        self.status().delivery = None;
        self
    }

    fn rejected(mut self) -> Self {
        self.0.spec.approval = Approval::Rejected;
        self
    }

    fn claims(&self, cluster: &TalosCluster) -> Vec<PartClaim> {
        claims([&self.0], cluster, now(), SETTINGS.claim_limits())
    }
}

#[test]
#[rustfmt::skip]
fn a_machine_claims_its_change_until_the_verdict_and_time_never_ends_that() {
    let applied = |minutes| Worker::with(SYSCTL, minutes);
    let staged = |minutes| Worker::with(ENV, minutes);
    let repair = |minutes| staged(minutes).purpose(StagePurpose::Repair).verdict("Retrying").health("Unhealthy", 9000);
    for (what, worker, want) in vec![
        ("alone on trial", applied(0).on_trial(true), Some(OnTrial)),
        ("its verdict is late", applied(29).on_trial(true), Some(OnTrial)),
        ("overdue", applied(30).on_trial(true), Some(Person)),
        ("with a late edit", applied(40).on_trial(true).edited(), Some(OnTrial)),
        ("sick before", applied(2).on_trial(true).health("Unhealthy", 9), None),
        ("sick before its correction", applied(2).on_trial(true).health("Unhealthy", 9).verdict("Retrying"), Some(OnTrial)),
        ("healthy in a batch", applied(0).on_trial(false), None),
        ("sick in a batch", applied(1).on_trial(false).health("Unhealthy", 0), Some(OnTrial)),
        ("silent after its trial", applied(2).health("Unreachable", 0), Some(Verdict)),
        ("failed", applied(2).on_trial(true).verdict("Unhealthy"), None),
        ("accepted", applied(2).health("Unhealthy", 1).verdict("Accepted"), None),
        ("a correction whose call was lost", applied(9).unanswered().verdict("Retrying"), Some(Verdict)),
        ("a try whose call was lost", applied(1).trying(), Some(Verdict)),
        ("pending", Worker(pending()), None),
        ("about to be staged", staged(0).state(StageState::Recorded), Some(Verdict)),
        ("staged", staged(0), Some(Verdict)),
        ("its request has ended", staged(0).without_request(), Some(Verdict)),
        ("staged, and sick before", staged(1).health("Unhealthy", 2), None),
        ("silent while its operation gives up", staged(30).health("Unreachable", 29), Some(Verdict)),
        ("silent for days", staged(5000).health("Unreachable", 4999), Some(Person)),
        ("powered off", staged(1).health("Unreachable", 0).powered_off(), Some(Person)),
        ("rejected", staged(0).rejected(), None),
        ("staged by an acceptance", staged(0).purpose(StagePurpose::Accepted), None),
        ("a repair", repair(5000).without_request(), Some(Reboot)),
        ("a repair before its reboot", repair(0), Some(Verdict)),
        ("booted", staged(1).booted(), Some(Verdict)),
        ("booted after days", staged(5000).booted().boot_seen(1), Some(Verdict)),
        ("booted and sick", staged(2).booted().health("Unhealthy", 1), Some(Verdict)),
        ("booted, and sick before", staged(1).booted().health("Unhealthy", 2), None),
        ("booted a correction", staged(1).booted().health("Unhealthy", 2).verdict("Retrying"), Some(Verdict)),
    ] {
        assert_eq!(worker.claims(&cluster()).pop().map(|claim| claim.end), want, "{what}");
        assert!(want.is_none() || concerns_others(&worker.0), "{what}");
    }
}

#[test]
fn the_index_lacks_healthy_workers_of_a_batch_and_a_trial_changes_no_order() {
    assert!(!concerns_others(&Worker::with(SYSCTL, 0).on_trial(false).0));
    assert!(!concerns_others(&pending()));
    assert!(!is_unsettled(&Worker::with(SYSCTL, 0).on_trial(true).0));
}

#[test]
fn try_again_ends_a_claim_without_a_verdict() {
    let overdue = Worker::with(ENV, 5000).health("Unreachable", 4999);
    let mut held = member(pending(), "", ENV);
    held.others.claims = overdue.claims(&cluster());
    let report = reported(&held);
    assert!(report.needs_person);
    let mut cluster = cluster();
    cluster.spec.accept = vec![report.status.awaiting_acceptance[0].acceptance()];
    assert_eq!(cluster.spec.accept[0].setting, "tryAgain");
    assert_eq!(overdue.claims(&cluster), []);
    assert_eq!(
        Worker::with(ENV, 0).claims(&cluster).len(),
        1,
        "the next attempt"
    );
}

/// Returns the claim of the worker `node-2` on a patch.
pub(super) fn claim_on(patch: &str, end: ClaimEnd) -> PartClaim {
    let content = unproven_content(&changed(patch)).expect("a record");
    PartClaim {
        machine: uuid(2),
        label: "node-2".to_owned(),
        role: Some(MachineRole::Worker),
        places: content.places(),
        content,
        end,
        consent: None,
    }
}

/// Whether a machine waits for the claim, with a message that names the claiming machine.
fn waits(mut facts: Facts, claim: PartClaim) -> bool {
    facts.others.claims = vec![claim];
    match plan(&facts) {
        Plan::Report(report) => ready(&report.status).2.contains("machine node-2"),
        Plan::Apply(_) | Plan::Configure(_) => false,
        other => panic!("{other:?}"),
    }
}

fn new_worker(patch: &str) -> Facts {
    let mut new = facts(machine(1, "worker"), in_maintenance(1));
    let control_plane = gate::judged(member(joined("controlplane"), "", ""));
    new.others.control_planes = vec![stored(control_plane)];
    let objects = upkeep::objects(&new.machine, patch);
    new.objects.first = FirstRender::Rendered(objects.render_first(&secrets()).expect("a render"));
    new
}

#[test]
#[rustfmt::skip]
fn a_claimed_part_is_sent_to_no_other_machine() {
    let with_reboot = format!("{SYSCTL}\n---\n{ENV}");
    let staging = member(joined("worker"), "", &with_reboot);
    let sick = gate::judged(gate::sick(joined("worker"), "", ""));
    let mut accepted = staging.clone();
    let change = update(&sick, "", &with_reboot).id();
    spec(&mut accepted).accept = vec![Acceptance::new(Acceptance::STAGE, change)];
    // One column for each of the `ends`. The rollout orders updates that take effect at once.
    let ways = vec![
        ("at once", member(joined("worker"), "", SYSCTL), [false, true, true, true]),
        ("at once, sick", gate::sick(sick.clone(), "", SYSCTL), [false, true, true, true]),
        ("staging", at_delivery(&staging), [true; 4]),
        ("staging, sick", at_delivery(&gate::sick(sick, "", &with_reboot)), [true; 4]),
        ("an installation", new_worker(SYSCTL), [true; 4]),
        ("the acceptance stage", accepted, [false; 4]),
    ];
    let ends = [OnTrial, Verdict, Reboot, Person];
    let unrelated = claim_on("machine: {nodeLabels: {a: b}}", Person);
    for (what, facts, want) in ways {
        let got = ends.map(|end| waits(facts.clone(), claim_on(SYSCTL, end)));
        assert_eq!(got, want, "{what}");
        assert!(!waits(facts, unrelated.clone()), "{what}");
    }
}

/// If each test showed in all statuses, the writes of a rollout would grow with the square of its machines.
#[test]
fn a_pending_change_names_only_a_lasting_claim() {
    let mut facts = member(pending(), "", ENV);
    let before = reported(&facts).status;
    for (end, lasts) in [
        (OnTrial, false),
        (Verdict, false),
        (Reboot, true),
        (Person, true),
    ] {
        facts.others.claims = vec![claim_on(ENV, end)];
        assert_eq!(!same(&before, &reported(&facts).status), lasts, "{end:?}");
        assert_eq!(
            pending_blocker(&reconciled(&facts)).is_some(),
            lasts,
            "{end:?}"
        );
    }
}

/// The new machine may be what unblocks the drain.
#[test]
fn a_drain_holds_no_new_machine() {
    let mut draining = member(pending(), "", ENV);
    request_delivery(&mut draining);
    let staging = draining.clone();
    draining.requests.reboot.delivery = None;
    for (other, is_held) in [(draining, false), (staging, true)] {
        let mut new = new_worker(ENV);
        new.others.claims = Worker(reconciled(&other)).claims(&cluster());
        assert_eq!(matches!(plan(&new), Plan::Report(_)), is_held);
    }
}

#[test]
fn a_revert_a_repair_and_a_staged_change_do_not_wait_for_a_claim() {
    let removal = || {
        let mut facts = member(joined("worker"), SYSCTL, "");
        facts.machine.status = Some(sent(&facts).report.status);
        PartClaim {
            content: unproven_content(&facts.machine).expect("a record"),
            ..claim_on(SYSCTL, Verdict)
        }
    };
    assert!(waits(member(joined("worker"), SYSCTL, ""), removal()));
    assert!(!waits(member(changed(SYSCTL), SYSCTL, ""), removal()));

    let label = "machine: {nodeLabels: {a: b}}";
    let broken = gate::judged(gate::sick(changed(label), label, label));
    let edit = gate::sick(broken, label, &format!("{label}\n---\n{SYSCTL}"));
    assert!(!waits(edit, claim_on(SYSCTL, Verdict)));

    let mut restored = member(joined("controlplane"), "", SYSCTL);
    assert!(waits(restored.clone(), claim_on(SYSCTL, Verdict)));
    let mut without_quorum = restored.clone();
    restored.requests.restore_awaits_endpoint = true;
    assert!(!waits(restored, claim_on(SYSCTL, Verdict)));
    without_quorum.others.control_planes = vec![stopped(2), stopped(3)];
    without_quorum.ages.unhealthy = SETTINGS.settle;
    running(&mut without_quorum).health.etcd = Etcd::Unhealthy;
    assert!(!waits(without_quorum, claim_on(SYSCTL, Verdict)));

    let mut staged = member(changed(ENV), "", ENV);
    staged.requests.reboot.recorded_on = Some("boot-2".to_owned());
    staged.others.claims = vec![claim_on(ENV, Verdict)];
    assert_eq!(
        outcome(&staged),
        ("report", reason::REBOOT_REQUIRED.to_owned())
    );
}
