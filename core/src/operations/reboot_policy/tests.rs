//! Plays the operation of the reboot policy with the real decisions. The tests change the machines as their reconciler would.

mod delivery;
mod worker_first;

use super::*;
use crate::cluster::drain::Drain;
use crate::operations::acting::reboot_request;
use crate::operations::steps::tests::{Fake, decided, succeeded};
use crate::operations::steps::{self, Action, Drained, Lock, Presence, Progress, Task};
use crate::operations::tally::Tally;
use crate::operations::tests::{SETTINGS, machine, snapshot};
use crate::operations::{
    Entry, OperationFacts, Plan, Turn, conclude, entry, is_over, needs_lock, next, waits_for,
};
use crate::talos::calls::Stage;
use ichor_crds::MachineOperationPhase::{self, Completed, Held, InProgress, Pending};
use ichor_crds::conditions::{READY, WAITING, machine as reason};
use ichor_crds::{
    Delivery, DeliveryOutcome, MaintenanceWindow, OperationKind, RebootPolicy, StagePurpose,
    StageState, StagedRecord, TalosOperationSpec, UnprovenChange, condition,
};
use std::collections::BTreeSet;

struct Site {
    snapshot: OperationFacts,
    /// The machines that were asked to reboot, in order.
    reboots: Vec<String>,
    cordoned: BTreeSet<String>,
    blocks_drains: bool,
    /// No machine can be read before a request.
    is_lost: bool,
    /// The machine that etcd cannot spare.
    needed: Option<&'static str>,
    /// What a machine does after its request.
    after_request: fn() -> Presence,
    /// How `a` responds to a request for its change. The other machines stage it.
    response: DeliveryOutcome,
}

fn on_boot(boot: &str) -> Presence {
    Presence::Running {
        boot_id: Some(boot.to_owned()),
        stage: Stage::Running,
        node_identity: None,
    }
}

impl Site {
    /// Publishes the change `first` on the workers `a`, `b` and `c`, and starts the operation.
    fn new() -> Self {
        let mut snapshot = snapshot(OperationKind::Reboot);
        snapshot.machines = ["a", "b", "c"]
            .map(|name| machine(name, name, "worker"))
            .into();
        let mut site = Self {
            snapshot,
            reboots: Vec::new(),
            cordoned: BTreeSet::new(),
            blocks_drains: false,
            is_lost: false,
            needed: None,
            after_request: || on_boot("new"),
            response: DeliveryOutcome::Staged,
        };
        site.cluster().spec.reboot_policy = Some(RebootPolicy::Rolling);
        site.publish(&["a", "b", "c"], "first");
        site.snapshot.operation = site.decide(false).expect("an operation");
        site
    }

    fn cluster(&mut self) -> &mut TalosCluster {
        self.snapshot.cluster.as_mut().expect("a cluster")
    }

    fn machine(&mut self, name: &str) -> &mut TalosMachine {
        let mut all = self.snapshot.machines.iter_mut();
        all.find(|it| it.name_any() == name).expect("a machine")
    }

    fn publish(&mut self, names: &[&str], change: &str) {
        for name in names {
            let status = self.machine(name).status.get_or_insert_default();
            let boot = status.boot_id.get_or_insert(format!("old-{name}")).clone();
            status.reboot = Some(Box::new(RebootRecord {
                boot_id: Some(boot),
                config_hash: Some(change.to_owned()),
                change: Some(change.to_owned()),
                automatic: Some(true),
                ..RebootRecord::default()
            }));
        }
    }

    fn unpublish(&mut self, names: &[&str]) {
        for name in names {
            self.machine(name).status.get_or_insert_default().reboot = None;
        }
    }

    /// Gives the pending change of a machine a lasting cause.
    fn block(&mut self, name: &str) {
        let status = self.machine(name).status.get_or_insert_default();
        let pending = status.reboot.get_or_insert_default();
        pending.blocked_by = Some("the cause".to_owned());
        pending.automatic = None;
    }

    fn set_ready(&mut self, name: &str, boot: &str) {
        let now = self.snapshot.now;
        let status = self.machine(name).status.get_or_insert_default();
        status.boot_id = Some(boot.to_owned());
        condition(
            &mut status.conditions,
            READY,
            true,
            reason::CONVERGED,
            "",
            None,
            now,
        );
    }

    /// Runs the policy, with or without the operation, and stores its record.
    fn decide(&mut self, has_operation: bool) -> Option<TalosOperation> {
        let OperationFacts {
            cluster,
            machines,
            operation,
            ..
        } = &self.snapshot;
        let machines: Vec<_> = machines.iter().collect();
        let operations: Vec<_> = has_operation.then_some(operation).into_iter().collect();
        let decision = decide(cluster.as_ref().expect("a cluster"), &machines, &operations);
        self.cluster()
            .status
            .get_or_insert_default()
            .automatic_reboot = decision.record;
        decision.start
    }

    /// Reconciles the operation this often. Each time takes 20 seconds.
    fn run(&mut self, times: usize) {
        for _ in 0..times {
            self.snapshot.now += std::time::Duration::from_secs(20);
            if entry(&self.snapshot) != Entry::Continue {
                continue;
            }
            let status = match next(&self.snapshot, &SETTINGS) {
                Turn::Report(report) => report.status,
                Turn::Start(tasks) | Turn::Continue(tasks) => {
                    let progress = tasks.iter().map(|task| self.step(task)).collect();
                    match conclude(&self.snapshot, progress, &SETTINGS) {
                        Plan::Report(report) => report.status,
                        Plan::Request(plan) => {
                            self.reboots.push(tasks[0].entry.name.clone());
                            Some(plan.status().clone())
                        }
                    }
                }
            };
            self.snapshot.operation.status = Some(status.expect("a status"));
            self.snapshot.operation.metadata.resource_version = Some(self.snapshot.now.to_string());
            self.respond();
        }
    }

    /// Responds to the requests for pending changes. No stage outlasts its request or its reboot.
    fn respond(&mut self) {
        for machine in &mut self.snapshot.machines {
            let request = reboot_request(machine, [&self.snapshot.operation]);
            let is_first = machine.name_any() == "a";
            let outcome = if is_first {
                self.response
            } else {
                DeliveryOutcome::Staged
            };
            let status = machine.status.get_or_insert_default();
            if request.recorded_on.is_none() {
                status.delivery = None;
                status
                    .staged
                    .take_if(|it| it.purpose == Some(StagePurpose::Reboot));
            }
            let Some(request) = request.delivery else {
                continue;
            };
            let is_staged = outcome == DeliveryOutcome::Staged;
            status.delivery = Some(Box::new(Delivery {
                request: request.id,
                outcome,
                message: (!is_staged).then(|| "the cause".to_owned()),
            }));
            let Some(pending) = status.reboot.as_ref().filter(|_| is_staged) else {
                continue;
            };
            status.staged = Some(Box::new(StagedRecord {
                running_hash: None,
                config_hash: pending.config_hash.clone().expect("a hash"),
                change: pending.change.clone(),
                boot_id: status.boot_id.clone(),
                state: StageState::Saved,
                purpose: Some(StagePurpose::Reboot),
            }));
            if !pending.parts.is_empty() {
                status.unproven_change = Some(Box::new(UnprovenChange {
                    parts: pending.parts.clone(),
                    staged_on: status.boot_id.clone(),
                    ..UnprovenChange::default()
                }));
            }
        }
    }

    fn step(&mut self, task: &Task) -> Progress<()> {
        let name = task.entry.name.clone();
        if self.needed == Some(&name) && task.lock() == Lock::Required {
            return task.halted(steps::Halt::wait(
                reason::CLUSTER_TRANSITIONING,
                "etcd needs it",
            ));
        }
        if self.is_lost && task.lock() == Lock::Required {
            return task.halted(steps::Halt::wait(
                ichor_crds::conditions::reclaim::UNREACHABLE,
                "it is silent",
            ));
        }
        let boot = task
            .machine
            .status
            .as_ref()
            .and_then(|status| status.boot_id.as_deref());
        let fake = Fake {
            presence: (self.after_request)(),
            silent_for: task.waited,
            ..Fake::on_boot(boot.expect("a boot"), ())
        };
        match decided(task, &fake) {
            Action::Drain { then, .. } => {
                self.cordoned.insert(name);
                let drain = if self.blocks_drains {
                    Drain::Blocked("a pod".to_owned())
                } else {
                    Drain::Done
                };
                then(
                    task,
                    Ok(Drained {
                        cordoned: Some(true),
                        drain,
                    }),
                )
            }
            action => {
                if matches!(action, Action::Uncordon(_)) {
                    self.cordoned.remove(&name);
                }
                succeeded(task, action)
            }
        }
    }

    fn phases(&self) -> Vec<MachineOperationPhase> {
        self.snapshot
            .status()
            .machines
            .iter()
            .map(|it| it.phase)
            .collect()
    }

    fn has_failed(&self) -> bool {
        self.snapshot.status().failure_reason.is_some()
    }

    /// Returns a site whose first machine has not come back.
    fn with_lost_machine() -> Self {
        let mut site = Self::new();
        site.after_request = || Presence::Silence;
        site.run(60);
        site.unpublish(&["a"]);
        site.run(5);
        assert!(site.has_failed());
        assert_eq!(site.reboots, ["a"], "the first machine gates the others");
        site.after_request = || on_boot("new");
        site
    }
}

#[test]
fn each_machine_reboots_once_even_if_its_status_is_stale() {
    let mut site = Site::new();
    site.run(6);
    assert_eq!(
        site.phases(),
        [InProgress, Pending, Pending],
        "it must stay healthy first"
    );
    assert!(site.decide(true).is_none());
    site.run(40);
    assert_eq!(site.reboots, ["a", "b", "c"]);
    assert_eq!(site.phases(), [Completed; 3]);
    assert!(is_over(&site.snapshot.operation) && site.cordoned.is_empty());
    assert!(site.decide(true).is_none());
}

#[test]
fn the_total_includes_the_machines_that_may_not_reboot_yet() {
    let mut site = Site::new();
    let set_due = |site: &mut Site, is_due: bool| {
        let status = site.machine("c").status.get_or_insert_default();
        status.reboot.get_or_insert_default().automatic = is_due.then_some(true);
    };
    let mut counts = Vec::new();
    for reconcile in 0..60 {
        // Like a control plane, it is not due while another machine is away.
        let is_away = site.phases().contains(&InProgress);
        let is_due = reconcile > 1 && (!is_away || site.reboots.len() > 1);
        set_due(&mut site, is_due);
        site.run(1);
        let tally = Tally::of(&site.snapshot.operation);
        counts.push((tally.left, tally.total));
    }
    counts.dedup();
    assert_eq!(counts, [(3, 3), (2, 3), (1, 3), (0, 3)]);
    assert_eq!(site.reboots, ["a", "b", "c"]);
}

#[test]
fn machines_that_are_not_due_are_left_alone_until_they_are() {
    let mut site = Site::new();
    site.run(1);
    site.machine("a").spec.paused = Some(true);
    site.unpublish(&["b"]);
    site.run(40);
    assert_eq!(site.reboots, ["c"]);
    assert!(site.decide(true).is_none());
    site.machine("a").spec.paused = None;
    site.publish(&["b"], "first");
    let second = site.decide(true).expect("another operation");
    assert_ne!(second.name_any(), site.snapshot.operation.name_any());
    site.snapshot.operation = second;
    site.unpublish(&["c"]);
    site.run(40);
    assert_eq!(site.reboots, ["c", "a", "b"]);
}

#[test]
fn a_blocked_drain_is_tried_again_and_blocks_no_other_operation() {
    let mut site = Site::new();
    site.blocks_drains = true;
    // Longer than the consent of a person lasts.
    site.run(100);
    let status = site.snapshot.status();
    assert!(
        status
            .conditions
            .iter()
            .any(|it| it.type_ == WAITING && it.reason == reason::DRAIN_BLOCKED)
    );
    let upgrade = TalosOperationSpec::new("prod", OperationKind::TalosUpgrade);
    let operation = &site.snapshot.operation;
    assert!(!site.has_failed() && !needs_lock(operation) && !waits_for(&upgrade, operation));
    site.blocks_drains = false;
    site.run(40);
    assert_eq!(site.reboots, ["a", "b", "c"]);
}

#[test]
fn a_revert_the_manual_policy_and_a_closed_window_take_back_the_cordon() {
    type Edit = fn(&mut Site);
    let never: Edit = |it| {
        it.cluster().spec.maintenance_windows = vec![MaintenanceWindow {
            schedule: "0 0 1 6 *".to_owned(),
            duration: "1h".to_owned(),
            time_zone: None,
        }];
    };
    let paused_and_reverted: Edit = |it| {
        it.snapshot.operation.spec.paused = Some(true);
        it.unpublish(&["a", "b", "c"]);
    };
    let rows: [(Edit, usize, bool); 5] = [
        (paused_and_reverted, 3, true),
        (|it| it.unpublish(&["a", "b", "c"]), 3, true),
        (|it| it.cluster().spec.reboot_policy = None, 3, true),
        (|it| it.cluster().spec.paused = Some(true), 3, true),
        // The controller starts no machine outside a window.
        (never, 3, false),
    ];
    for (row, (edit, times, has_ended)) in rows.into_iter().enumerate() {
        let mut site = Site::new();
        site.blocks_drains = true;
        site.run(3);
        assert_eq!(site.cordoned.len(), 1);
        edit(&mut site);
        site.run(times);
        assert!(site.cordoned.is_empty() && site.reboots.is_empty(), "{row}");
        assert_eq!(is_over(&site.snapshot.operation), has_ended, "{row}");
        let conditions = site.snapshot.status().conditions;
        let names_policy = conditions
            .iter()
            .any(|it| it.message.contains("no longer rolling"));
        assert_eq!(names_policy, !super::is_rolling(site.cluster()), "{row}");
    }
}

/// [dead-machines-do-not-block]
#[test]
fn a_machine_that_does_not_come_back_stops_only_its_own_change() {
    let mut repaired = Site::with_lost_machine();
    repaired.set_ready("a", "new");
    repaired.run(40);
    assert_eq!(repaired.phases(), [Completed; 3]);

    let mut corrected = Site::with_lost_machine();
    corrected.publish(&["b"], "second");
    corrected.run(5);
    assert_eq!(corrected.reboots, ["a"], "c still has the same change");
    corrected.publish(&["c"], "second");
    corrected.run(40);
    assert_eq!(corrected.phases(), [Held, Completed, Completed]);

    let mut reverted = Site::with_lost_machine();
    reverted.unpublish(&["b", "c"]);
    reverted.run(5);
    assert!(is_over(&reverted.snapshot.operation));
    assert_eq!(reverted.reboots, ["a"]);

    let mut removed = Site::with_lost_machine();
    removed.snapshot.machines.remove(0);
    removed.run(40);
    assert_eq!(removed.reboots, ["a", "b", "c"]);
}

#[test]
fn only_a_change_of_the_followers_lets_them_pass_a_lost_machine() {
    let mut site = Site::new();
    site.publish(&["a"], "its own");
    site.after_request = || Presence::Silence;
    site.run(60);
    site.unpublish(&["a"]);
    site.run(5);
    assert_eq!(site.reboots, ["a"]);
    site.after_request = || on_boot("new");
    site.machine("c").spec.paused = Some(true);
    site.publish(&["b"], "second");
    site.run(40);
    assert_eq!(site.reboots, ["a", "b"], "c cannot get the correction");
}

#[test]
fn a_resume_does_not_make_a_lost_machine_block_for_ever() {
    let mut site = Site::with_lost_machine();
    site.snapshot.operation.status = Some(site.snapshot.draft().retried().finish());
    site.is_lost = true;
    site.cluster().spec.reboot_policy = None;
    site.run(60);
    assert!(is_over(&site.snapshot.operation));
}

#[test]
fn workers_pass_a_control_plane_that_etcd_cannot_spare() {
    for turns_before in [0, 2] {
        let mut site = Site::new();
        site.machine("a").spec.role = Some(ichor_crds::MachineRole::ControlPlane);
        site.blocks_drains = true;
        site.run(turns_before);
        (site.blocks_drains, site.needed) = (false, Some("a"));
        site.run(40);
        assert_eq!(site.reboots, ["b", "c"]);
        let waiting = site.snapshot.status();
        for _ in 0..3 {
            site.run(1);
            assert_eq!(site.snapshot.status(), waiting, "a wait writes nothing");
        }
        assert!(site.cordoned.is_empty());
        site.needed = None;
        site.run(40);
        assert_eq!(site.reboots, ["b", "c", "a"]);
    }
}

#[test]
fn a_machine_that_a_change_has_broken_gets_the_correction_first() {
    let mut site = Site::with_lost_machine();
    site.machine("a").status.get_or_insert_default().boot_id = Some("broken".to_owned());
    let status = site.snapshot.operation.status.as_mut().expect("a status");
    status.machines[0].was_healthy = Some(true);
    site.publish(&["a", "b", "c"], "second");
    let corrected = super::revise::revised_entries(&site.snapshot).expect("new entries");
    assert_eq!(corrected[0].was_healthy, Some(true));
    site.run(60);
    assert_eq!(site.reboots, ["a", "a", "b", "c"]);
    assert!(site.cordoned.is_empty());
}

/// [at-most-once]
#[test]
fn a_machine_that_ignores_its_request_is_uncordoned_and_not_asked_again() {
    let mut site = Site::new();
    site.after_request = || on_boot("old-a");
    site.set_ready("a", "old-a");
    site.run(60);
    assert_eq!(site.reboots, ["a", "b", "c"]);
    assert_eq!(site.phases(), [Held, Completed, Completed]);
    assert!(site.cordoned.is_empty() && site.decide(true).is_none());
}

#[test]
fn a_deleted_operation_returns_only_for_a_new_change() {
    let mut site = Site::new();
    assert!(site.decide(false).is_none());
    let cluster = site.cluster().clone();
    assert_eq!(
        progress(&cluster, "a", &[]),
        RebootProgress::Deleted(vec!["first".to_owned()])
    );
    site.unpublish(&["a"]);
    assert!(
        site.decide(false).is_none(),
        "a person has rebooted one machine"
    );
    site.publish(&["a"], "second");
    assert!(site.decide(false).is_some());
}
