//! Names the meanings of `status.machines[].warned`, the one flag that an operation stores for a
//! machine. No other module reads or writes that field.
//!
//! The kind of the operation decides what the flag means, and the flag outlasts a step and a
//! resume. So a kind can use only one meaning: a second use in a wipe, for example, would make it
//! abandon the replicas. Ichor stores only `true`, or nothing.

use ichor_crds::MachineOperationStatus;

/// Whether a wipe goes on without moving Longhorn's replicas, which may destroy their data.
pub(super) fn abandons_replicas(entry: &MachineOperationStatus) -> bool {
    is_set(entry)
}

/// Notes that the replicas could not be moved in time, so that a resume wipes without them.
pub(super) fn abandon_replicas(entry: &mut MachineOperationStatus) {
    set(entry);
}

/// Whether an upgrade of Kubernetes has already failed because of removed APIs.
pub(super) fn has_reported_removed_apis(entry: &MachineOperationStatus) -> bool {
    is_set(entry)
}

/// Notes that removed APIs are in use, so that a resume does not check them again.
pub(super) fn note_removed_apis(entry: &mut MachineOperationStatus) {
    set(entry);
}

/// Whether an earlier installation in this upgrade has left out kernel arguments.
pub(super) fn has_lacked_kernel_arguments(entry: &MachineOperationStatus) -> bool {
    is_set(entry)
}

/// Notes that an installation has left out kernel arguments.
pub(super) fn note_missing_kernel_arguments(entry: &mut MachineOperationStatus) {
    set(entry);
}

/// Whether a CA rotation restarts all workloads at once, and waits for none.
pub(super) fn skips_wait_for_pods(entry: &MachineOperationStatus) -> bool {
    is_set(entry)
}

/// Notes that Pods have not restarted in time, so that a resume does not wait for them.
pub(super) fn skip_wait_for_pods(entry: &mut MachineOperationStatus) {
    set(entry);
}

/// Whether a shutdown goes on without the machine if it still cannot be asked.
pub(super) fn may_shutdown_skip(entry: &MachineOperationStatus) -> bool {
    is_set(entry)
}

/// Notes that the machine could not be asked to shut down, so that a resume may leave it running.
pub(super) fn let_shutdown_skip(entry: &mut MachineOperationStatus) {
    set(entry);
}

/// Ends the permission to skip the machine, once the shutdown has asked or skipped it.
pub(super) fn end_shutdown_skip(entry: &mut MachineOperationStatus) {
    entry.warned = None;
}

/// Whether a power-off lets rollouts skip its machine [off-on-purpose].
pub(super) fn may_rollouts_skip(entry: &MachineOperationStatus) -> bool {
    is_set(entry)
}

/// Notes that the machine is off on purpose.
pub(super) fn let_rollouts_skip(entry: &mut MachineOperationStatus) {
    set(entry);
}

/// Whether the reboot policy has moved this control plane to the end, because etcd needed it.
pub(super) fn has_waited_for_etcd(entry: &MachineOperationStatus) -> bool {
    is_set(entry)
}

/// Notes that the control plane has waited for etcd, so that it stays at the end.
pub(super) fn note_wait_for_etcd(entry: &mut MachineOperationStatus) {
    set(entry);
}

fn is_set(entry: &MachineOperationStatus) -> bool {
    entry.warned == Some(true)
}

fn set(entry: &mut MachineOperationStatus) {
    entry.warned = Some(true);
}
