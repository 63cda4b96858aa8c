//! Replaces the advice of a failed upgrade of Talos when its machine comes back late.
//!
//! The failure tells a person how to roll back a Talos that hangs. If a power cycle has started the
//! new version instead, that advice would undo an upgrade that works.

use super::OperationFacts;
use super::conclude::message_with_name;
use super::kinds::Request;
use super::status::Draft;
use crate::cluster::skew::Running;
use crate::common::text::listed;
use crate::operations::steps::Step;
use crate::talos::membership::{health, is_healthy};
use crate::{MachineExt as _, OperationExt as _};
use ichor_crds::{MachineOperationStatus, TalosMachine, TalosOperation};
use kube::ResourceExt as _;

const RETURNED: &str =
    "the machine has come back late, and is healthy with the new version. Resume the operation";

/// Whether the boot ID or the health of a machine has changed, which may mean that it is back.
pub fn may_have_returned(before: &TalosMachine, now: &TalosMachine) -> bool {
    let boot_and_health = |machine: &TalosMachine| {
        let boot = machine.status.as_ref()?.boot_id.clone();
        Some((boot, health(machine)?.is_healthy()))
    };
    boot_and_health(before) != boot_and_health(now)
}

/// Whether an upgrade has failed while this machine was rebooting, and the machine is now healthy
/// with the new version.
pub fn has_returned_late(operation: &TalosOperation, machine: &TalosMachine) -> bool {
    operation
        .entries()
        .iter()
        .any(|entry| is_back_after_failure(operation, entry, machine))
}

/// Returns the status with the new advice, or `None` if no machine has returned. The operation
/// still waits for a resume (record 0095).
pub(super) fn with_new_advice(facts: &OperationFacts) -> Option<Draft> {
    let mut draft = facts.draft();
    let mut has_changed = false;
    for entry in draft.machines() {
        if facts
            .machines
            .iter()
            .any(|machine| is_back_after_failure(&facts.operation, entry, machine))
        {
            entry.message = Some(RETURNED.to_owned());
            has_changed = true;
        }
    }
    if !has_changed {
        return None;
    }
    let failures: Vec<String> = draft
        .machines()
        .iter()
        .filter(|entry| entry.failed == Some(true))
        .map(message_with_name)
        .collect();
    Some(draft.failed(&listed(&failures)))
}

fn is_back_after_failure(
    operation: &TalosOperation,
    entry: &MachineOperationStatus,
    machine: &TalosMachine,
) -> bool {
    let Request::TalosUpgrade(upgrade) = Request::of(&operation.spec) else {
        return false;
    };
    let has_rebooted = entry
        .boot_id
        .as_deref()
        .zip(machine.boot_id())
        .is_some_and(|(before, now)| before != now);
    entry.failed == Some(true)
        && entry.name == machine.name_any()
        && entry.step.as_deref() == Some(Step::Reboot.id())
        && has_rebooted
        && Running::of(machine).talos == Some(upgrade.version.as_str())
        && is_healthy(machine)
}

#[cfg(test)]
mod tests {
    use crate::operations::tests::{begun, snapshot};
    use crate::operations::{Entry, entry};
    use ichor_crds::OperationKind;
    use serde_json::{from_value, json};

    #[test]
    fn only_a_healthy_machine_with_the_new_version_needs_just_a_resume() {
        // Columns: the boot ID, version and health of the machine, and the end of the advice.
        for (boot, version, state, want) in [
            ("boot-2", "v1.14.3", "Healthy", "Resume the operation"),
            ("boot-2", "v1.14.3", "Unhealthy", "talosctl rollback"),
            ("boot-2", "v1.13.9", "Healthy", "talosctl rollback"),
            ("boot-1", "v1.14.3", "Healthy", "talosctl rollback"),
        ] {
            let mut facts = snapshot(OperationKind::TalosUpgrade);
            facts.operation.spec.talos_upgrade =
                from_value(json!({"version": "v1.14.3"})).expect("a block");
            let mut lost = begun("rebooting");
            lost.boot_id = Some("boot-1".to_owned());
            lost.failed = Some(true);
            let status = json!({"phase": "Paused", "failureReason": "talosctl rollback", "machines": [lost]});
            facts.operation.status = from_value(status).expect("a status");
            let health = json!({"state": state, "since": "2026-12-01T00:00:00Z"});
            let status = json!({"bootID": boot, "talosVersion": version, "health": health});
            facts.machines[0].status = from_value(status).expect("a status");
            let Entry::Stop(report) = entry(&facts) else {
                panic!("the operation goes on without a resume");
            };
            let status = report.status.unwrap_or(facts.status());
            let why = status.failure_reason.expect("a failure");
            assert!(why.ends_with(want), "{boot} {version} {state}: {why}");
        }
    }
}
