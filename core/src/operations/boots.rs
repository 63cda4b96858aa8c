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
use crate::machines::change::testing::{OpenTest, Reboot, TestLimits};
use ichor_crds::{MachineOperationPhase, MachineOperationStatus, TalosMachine, TalosOperation};
use k8s_openapi::jiff::Timestamp;

/// Returns what these machines test now. `operations` are those of their cluster.
pub fn open_tests<'a>(
    machines: impl IntoIterator<Item = &'a TalosMachine>,
    operations: &[&TalosOperation],
    now: Timestamp,
    limits: TestLimits,
) -> Vec<OpenTest> {
    machines
        .into_iter()
        .filter(|machine| machine.is_approved())
        .filter_map(|machine| OpenTest::of(machine, reboot_of(machine, operations), now, limits))
        .collect()
}

/// Returns the entries of the machines that these operations reboot now, or are about to.
pub fn rebooting<'a>(
    operations: &[&'a TalosOperation],
) -> impl Iterator<Item = &'a MachineOperationStatus> {
    operations
        .iter()
        .filter(|operation| reboots_machines(operation))
        .flat_map(|operation| blocking_entries(operation))
        .filter(|entry| !is_uncordoning(entry))
}

/// Returns how far an operation has got with the reboot of a machine into its recorded change.
fn reboot_of(machine: &TalosMachine, operations: &[&TalosOperation]) -> Option<Reboot> {
    let last = LastChange::of(machine);
    let staged_on = last.unproven()?.staged_on.as_ref()?;
    let is_own =
        |entry: &&MachineOperationStatus| machine.metadata.name.as_ref() == Some(&entry.name);
    // An entry has the ID of the boot that its call has ended.
    let ends_staging_boot =
        |entry: &MachineOperationStatus| entry.boot_id.as_ref() == Some(staged_on);
    if let Some(entry) = rebooting(operations).find(is_own) {
        let is_staged = last.state() == ChangeState::Staged;
        let requested_at = entry
            .recorded_at
            .as_ref()
            .filter(|_| Step::Reboot.was_requested(entry));
        match requested_at {
            // The machine is back, and has staged another change.
            Some(_) if is_staged && !ends_staging_boot(entry) => return None,
            Some(time) => return Some(Reboot::Requested(time.0)),
            None if is_staged => return Some(Reboot::Begun(entry.started_at.as_ref()?.0)),
            None => {}
        }
    }
    operations
        .iter()
        .filter(|operation| reboots_machines(operation))
        .flat_map(|operation| operation.entries())
        .filter(is_own)
        .any(|entry| entry.phase == MachineOperationPhase::Completed && ends_staging_boot(entry))
        .then_some(Reboot::Passed)
}

/// Whether an operation reboots machines that must come back. A shutdown and a restore do not count.
fn reboots_machines(operation: &TalosOperation) -> bool {
    matches!(
        Request::of(&operation.spec),
        Request::Node(NodeAction::Reboot, _) | Request::RollingReboot(_) | Request::TalosUpgrade(_)
    )
}
