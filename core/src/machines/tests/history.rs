//! Tests what a machine notes about its changes.

use super::upkeep::{ENV, SYSCTL, between, joined, member, objects, reconciled, spec, upkeep};
use super::*;
use crate::history::last_change;
use ichor_crds::{
    DriftPolicy, EDITED_AT, EDITED_BY, FailedChange, HISTORY_MAX, MachineHistory, TryRecord,
    Verdict,
};

const OTHER_SYSCTL: &str = "machine: {sysctls: {vm.x: \"2\"}}";

/// A worker whose only patch is edited. Each reconcile is a minute after the last one.
struct Worker {
    machine: TalosMachine,
    /// The patch in the configuration that the machine runs.
    runs: String,
    /// The patch in the objects.
    declared: String,
    generation: i64,
    minute: i64,
}

impl Worker {
    /// Returns a worker that was found to run what its objects declare.
    fn with(patch: &str) -> Self {
        let mut worker = Self {
            machine: joined("worker"),
            runs: patch.to_owned(),
            declared: patch.to_owned(),
            generation: 1,
            minute: 0,
        };
        worker.reconcile();
        worker
    }

    fn edit(&mut self, patch: &str) {
        patch.clone_into(&mut self.declared);
        self.generation += 1;
    }

    fn facts(&mut self) -> Facts {
        self.minute += 1;
        let old = objects(&self.machine, &self.runs);
        let mut new = objects(&self.machine, &self.declared);
        for patch in &mut new.patches {
            patch.metadata.generation = Some(self.generation);
        }
        let mut facts = member(self.machine.clone(), &self.runs, &self.declared);
        facts.now = now() + SignedDuration::from_mins(self.minute);
        upkeep(&mut facts).comparison = Comparison::Update(Box::new(between(&old, &new)));
        let configuration = running(&mut facts)
            .configuration
            .as_mut()
            .expect("it was read");
        configuration.hash = between(&old, &old).rendered.hash().to_owned();
        facts
    }

    fn reconcile(&mut self) {
        let facts = self.facts();
        self.store(&facts);
    }

    fn store(&mut self, facts: &Facts) {
        if matches!(plan(facts), Plan::Apply(plan) if !plan.staged) {
            self.runs.clone_from(&self.declared);
        }
        self.machine = read_again(&reconciled(facts));
    }

    /// Reconciles until a change that was just sent is proven.
    fn settle(&mut self) {
        for _ in 0..3 {
            self.reconcile();
        }
    }

    fn status(&mut self) -> &mut TalosMachineStatus {
        self.machine.status.as_mut().expect("a status")
    }

    fn history(&self) -> &MachineHistory {
        let status = self.machine.status.as_ref().expect("a status");
        status.history.as_ref().expect("a history")
    }

    /// Returns the minutes of the receipts. Those of failed changes are negative.
    fn receipts(&self) -> Vec<i64> {
        let receipts = self.history().receipts.iter();
        receipts
            .map(|got| got.at.0.duration_since(now()).as_mins() * if got.failed { -1 } else { 1 })
            .collect()
    }

    /// Returns the edits and the settings of the last change, and whether the machine has it.
    fn last(&self) -> Option<(String, String, bool)> {
        let change = last_change(&self.machine)?;
        let edits = change.content.edits.iter();
        let edits: Vec<_> = edits
            .map(|it| format!("{:?} {:?}", it.kind, it.action))
            .collect();
        let settings = change.content.settings.iter();
        let settings: Vec<_> = settings
            .map(|it| format!("{}={}", it.path, it.value.as_deref().unwrap_or_default()))
            .collect();
        Some((
            edits.join(", "),
            settings.join(", "),
            change.received_at.is_some(),
        ))
    }
}

#[allow(clippy::unnecessary_wraps, reason = "it is compared with an option")]
fn change(edits: &str, settings: &str, is_received: bool) -> Option<(String, String, bool)> {
    Some((edits.to_owned(), settings.to_owned(), is_received))
}

#[test]
fn an_edit_is_noted_with_its_settings_and_without_secret_values() {
    #[rustfmt::skip]
    let cases = [
        ("", SYSCTL, change("Patch Added", "machine.sysctls.vm.x=1", true)),
        (SYSCTL, OTHER_SYSCTL, change("Patch Edited", "machine.sysctls.vm.x=2", true)),
        (SYSCTL, "", change("Patch Removed", "machine.sysctls.vm.x=", true)),
        ("", ENV, change("Patch Added", "machine.env.A=", false)),
        (SYSCTL, "# A comment.\nmachine: {sysctls: {vm.x: \"1\"}}", None),
    ];
    for (before, after, want) in cases {
        let mut worker = Worker::with(before);
        assert_eq!(worker.last(), None);
        worker.edit(after);
        worker.reconcile();
        assert_eq!(worker.last(), want, "{before} to {after}");

        let history = worker.history().clone();
        worker.settle();
        assert_eq!(*worker.history(), history, "{before} to {after}: at rest");
    }
}

#[test]
fn a_machine_that_waits_for_its_turn_notes_the_change() {
    let mut worker = Worker::with("");
    worker.edit(SYSCTL);
    let report = report_turn(&worker.facts(), Duration::ZERO, &SETTINGS);
    worker.machine.status = Some(report.status);
    assert_eq!(
        worker.last(),
        change("Patch Added", "machine.sysctls.vm.x=1", false)
    );
}

#[test]
fn half_of_a_commit_is_no_change() {
    let mut worker = Worker::with("");
    worker.edit(SYSCTL);
    let mut facts = worker.facts();
    facts.objects.edits_end_in = Some(SETTINGS.watch);
    worker.store(&facts);
    assert_eq!(worker.last(), None);
    worker.reconcile();
    assert_eq!(worker.receipts(), [3]);
}

#[test]
fn a_change_that_is_reverted_before_it_arrives_has_no_receipt() {
    let mut worker = Worker::with("");
    for patch in [ENV, ""] {
        worker.edit(patch);
        worker.reconcile();
    }
    assert_eq!((worker.last(), worker.receipts()), (None, vec![]));
}

#[test]
fn a_change_that_came_with_a_boot_has_the_time_of_that_boot() {
    let mut worker = Worker::with("");
    worker.edit(ENV);
    worker.reconcile();
    ENV.clone_into(&mut worker.runs);
    worker.settle();
    assert_eq!(worker.receipts(), [3]);
}

#[test]
fn a_change_is_noted_even_if_the_status_after_its_call_is_lost() {
    for is_announced in [true, false] {
        let mut worker = Worker::with("");
        worker.edit(SYSCTL);
        let Plan::Apply(plan) = plan(&worker.facts()) else {
            panic!("no call")
        };
        if is_announced {
            worker.machine.status = plan.announced;
            assert!(worker.receipts().is_empty());
        }
        SYSCTL.clone_into(&mut worker.runs);
        worker.reconcile();
        assert_eq!(worker.receipts(), [3], "{is_announced}");
    }
}

#[test]
fn only_a_correction_by_ichor_is_noted_as_drift() {
    for (policy, want) in [
        (
            DriftPolicy::Correct,
            change("", "machine.sysctls.vm.x=1", true),
        ),
        (DriftPolicy::WarnOnly, None),
    ] {
        let mut worker = Worker::with(SYSCTL);
        OTHER_SYSCTL.clone_into(&mut worker.runs);
        let mut facts = worker.facts();
        spec(&mut facts).drift_policy = Some(policy);
        worker.store(&facts);
        SYSCTL.clone_into(&mut worker.runs);
        worker.reconcile();
        assert_eq!(
            (worker.last(), worker.receipts()),
            (want, vec![]),
            "{policy:?}"
        );
    }
}

#[test]
fn drift_right_after_another_change_is_noted() {
    let mut worker = Worker::with("machine: {nodeLabels: {a: b}}");
    worker.edit("machine: {nodeLabels: {a: b}, sysctls: {vm.x: \"1\"}}");
    worker.reconcile();
    SYSCTL.clone_into(&mut worker.runs);
    worker.reconcile();
    let drift = last_change(&worker.machine).expect("the drift");
    assert!(drift.is_drift() && drift.received_at.is_some(), "{drift:?}");
    assert_eq!(worker.receipts(), [2]);
}

#[test]
fn a_failure_stays_with_its_change_after_the_revert() {
    let mut worker = Worker::with(SYSCTL);
    worker.edit(OTHER_SYSCTL);
    worker.reconcile();
    // Talos or a person takes the change back.
    SYSCTL.clone_into(&mut worker.runs);
    worker.reconcile();
    let verdict = worker
        .status()
        .failed_change
        .as_deref()
        .map(|it| it.verdict);
    assert_eq!(verdict, Some(Verdict::Undone));
    assert_eq!(worker.receipts(), [-2]);

    worker.edit(SYSCTL);
    worker.settle();
    assert_eq!(worker.receipts(), [-2, 4]);
}

#[test]
fn a_try_that_is_reverted_before_the_next_reading_has_still_failed() {
    let mut worker = Worker::with(SYSCTL);
    worker.edit(OTHER_SYSCTL);
    let Plan::Apply(plan) = plan(&worker.facts()) else {
        panic!("no call")
    };
    worker.machine.status = plan.announced;
    worker.status().network_try = Some(Box::new(TryRecord {
        failed: Some(true),
        ..TryRecord::default()
    }));
    worker.edit(SYSCTL);
    worker.reconcile();
    assert_eq!(worker.receipts(), [-2, 3]);
}

#[test]
fn a_change_that_is_sent_again_has_the_time_of_that_call() {
    let mut worker = Worker::with(SYSCTL);
    worker.edit(OTHER_SYSCTL);
    worker.reconcile();
    SYSCTL.clone_into(&mut worker.runs);
    worker.reconcile();
    let mut facts = worker.facts();
    let awaited = worker.status().awaiting_acceptance.iter();
    spec(&mut facts).accept = awaited.map(ichor_crds::RiskyChange::acceptance).collect();
    worker.store(&facts);
    assert_eq!(worker.receipts(), [4]);
}

#[test]
fn a_correction_that_is_undone_has_failed() {
    let mut worker = Worker::with(SYSCTL);
    for has_failed in [false, true] {
        OTHER_SYSCTL.clone_into(&mut worker.runs);
        worker.reconcile();
        let drift = last_change(&worker.machine).expect("the drift");
        assert_eq!(drift.correction_failed, has_failed);
    }
}

#[test]
fn the_editor_of_a_machine_is_named_only_if_no_other_edit_has_followed() {
    for (generation, want) in [(2, Some("bob")), (3, None)] {
        let mut worker = Worker::with("");
        worker
            .status()
            .history
            .as_mut()
            .expect("a history")
            .generation = Some(1);
        let old = objects(&worker.machine, "");
        worker.machine.spec.labels = [("zone".to_owned(), "a".to_owned())].into();
        worker.machine.metadata.generation = Some(generation);
        let stamp = json!({EDITED_BY: "bob", EDITED_AT: now()});
        worker.machine.metadata.annotations = serde_json::from_value(stamp).expect("a stamp");
        let mut facts = worker.facts();
        let update = between(&old, &objects(&worker.machine, ""));
        upkeep(&mut facts).comparison = Comparison::Update(Box::new(update));
        worker.store(&facts);
        let edits = &last_change(&worker.machine)
            .expect("a change")
            .content
            .edits;
        assert_eq!(edits[0].by.as_deref(), want);
    }
}

#[test]
fn a_change_that_works_after_all_has_not_failed() {
    let mut worker = Worker::with("");
    worker.edit(SYSCTL);
    worker.reconcile();
    worker.status().failed_change = Some(Box::new(FailedChange::from(Verdict::Unhealthy)));
    let mut facts = worker.facts();
    facts.trial = Trial::Failed;
    worker.store(&facts);
    assert_eq!(worker.receipts(), [-2]);
    worker.settle();
    assert_eq!(worker.receipts(), [2]);
}

#[test]
fn a_machine_keeps_its_last_receipts() {
    let mut worker = Worker::with("");
    worker.edit(SYSCTL);
    worker.settle();
    let history = worker.status().history.as_mut().expect("a history");
    history.receipts = vec![history.receipts[0].clone(); HISTORY_MAX].into();
    worker.edit(OTHER_SYSCTL);
    worker.reconcile();
    let receipts = worker.receipts();
    assert_eq!((receipts.len(), receipts.last()), (HISTORY_MAX, Some(&5)));
}

#[test]
fn a_new_version_is_noted_once() {
    let mut worker = Worker::with("");
    for _ in 0..2 {
        let mut facts = worker.facts();
        running(&mut facts).talos_version = Some("v1.13.9".to_owned());
        worker.store(&facts);
    }
    let versions = worker.history().versions.iter();
    let versions: Vec<_> = versions
        .map(|it| (it.from.as_str(), it.to.as_str()))
        .collect();
    assert_eq!(versions, [("v1.13.2", "v1.13.9")]);
}
