//! Finds the machines that operations reboot into a staged change [one-test-at-a-time].
//!
//! The status of a machine shows a reboot only after the next reading, which may be minutes later.
//! The status of the operation shows it from the first step.

use super::beside::blocking_entries;
use super::kinds::{NodeAction, Request};
use super::reboot_policy::is_uncordoning;
use super::steps::Step;
use crate::OperationExt as _;
use crate::last_change::{ChangeState, LastChange};
use crate::machines::testing::{OpenTest, Reboot, TestLimits};
use ichor_crds::{MachineOperationPhase, MachineOperationStatus, TalosMachine, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use std::collections::HashMap;

/// Returns what these machines test now. `operations` are those of their cluster.
pub fn open_tests<'a>(
    machines: impl IntoIterator<Item = &'a TalosMachine>,
    operations: &[&TalosOperation],
    now: Timestamp,
    limits: TestLimits,
) -> Vec<OpenTest> {
    let machines: Vec<_> = machines
        .into_iter()
        .filter(|machine| machine.is_approved())
        .collect();
    if machines.is_empty() {
        return Vec::new();
    }
    // An operation may have thousands of entries, so they are searched only once.
    let mut entries: HashMap<&str, Vec<&MachineOperationStatus>> = machines
        .iter()
        .filter_map(|machine| Some((machine.metadata.name.as_deref()?, Vec::new())))
        .collect();
    let completed = operations
        .iter()
        .filter(|operation| reboots_machines(operation))
        .flat_map(|operation| operation.entries())
        .filter(|entry| entry.phase == MachineOperationPhase::Completed);
    for entry in rebooting(operations).chain(completed) {
        if let Some(own) = entries.get_mut(entry.name.as_str()) {
            own.push(entry);
        }
    }
    machines
        .iter()
        .filter_map(|machine| {
            let own = entries.get(machine.metadata.name.as_deref()?)?;
            let reboot = own.iter().find_map(|entry| reboot_of(machine, entry));
            OpenTest::of(machine, reboot, now, limits)
        })
        .collect()
}

/// Returns the entries of the machines that these operations reboot now, or are about to.
pub(crate) fn rebooting<'a>(
    operations: &[&'a TalosOperation],
) -> impl Iterator<Item = &'a MachineOperationStatus> {
    operations
        .iter()
        .filter(|operation| reboots_machines(operation))
        .flat_map(|operation| blocking_entries(operation))
        .filter(|entry| !is_uncordoning(entry))
}

/// Returns what an entry says about the reboot of its machine into the recorded change.
fn reboot_of(machine: &TalosMachine, entry: &MachineOperationStatus) -> Option<Reboot> {
    let last = LastChange::of(machine);
    let staged_on = last.unproven()?.staged_on.as_ref()?;
    // An entry has the ID of the boot that its call has ended.
    let ends_staging_boot = entry.boot_id.as_ref() == Some(staged_on);
    let is_staged = last.state() == ChangeState::Staged;
    if entry.phase == MachineOperationPhase::Completed {
        let healthy_at = if entry.returned_unhealthy {
            None
        } else {
            entry.completed_at.as_ref().map(|time| time.0)
        };
        return ends_staging_boot.then_some(Reboot::Passed { healthy_at });
    }
    match &entry.recorded_at {
        Some(time) if Step::Reboot.was_requested(entry) => {
            let has_staged_another = is_staged && !ends_staging_boot;
            (!has_staged_another).then_some(Reboot::Requested(time.0))
        }
        Some(_) | None => is_staged.then_some(Reboot::Begun(entry.started_at.as_ref()?.0)),
    }
}

/// Whether an operation reboots machines that must come back. A shutdown and a restore do not count.
fn reboots_machines(operation: &TalosOperation) -> bool {
    matches!(
        Request::of(&operation.spec),
        Request::Node(NodeAction::Reboot, _) | Request::RollingReboot(_) | Request::TalosUpgrade(_)
    )
}
