//! Finds the machines that a failed patch has reached, which are those that its revert changes.

use crate::last_change::{ChangeState, LastChange, failed_patches};
use crate::talos::membership::ready;
use ichor_crds::conditions::machine::NETWORK_TRY_FAILED;
use ichor_crds::{Acceptance, TalosMachine};

/// Returns the machines that may have a patch with which no machine has ever worked. A machine is
/// left out only if the patch has failed, and Ichor holds it back from that machine.
pub fn reached_by_new_patch(patch: &str, machines: &[TalosMachine]) -> Vec<TalosMachine> {
    let has_failed = machines
        .iter()
        .flat_map(failed_patches)
        .any(|failed| failed == patch);
    machines
        .iter()
        .filter(|machine| !(has_failed && is_spared(machine)))
        .cloned()
        .collect()
}

/// Whether a machine waits because of a failed change, and has neither got nor staged a change.
fn is_spared(machine: &TalosMachine) -> bool {
    let offers_try_again = machine
        .status
        .iter()
        .flat_map(|status| &status.awaiting_acceptance)
        .any(|change| change.setting == Acceptance::TRY_AGAIN);
    let is_held =
        offers_try_again || ready(machine).is_some_and(|ready| ready.reason == NETWORK_TRY_FAILED);
    let last = LastChange::of(machine);
    is_held && last.state() == ChangeState::Settled && last.staged.is_none() && last.tried.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use kube::ResourceExt as _;
    use serde_json::{Value, json};

    fn machine(name: &str, status: &Value) -> TalosMachine {
        let object = json!({"metadata": {"name": name}, "spec": {"approval": "Approved", "identity": {"uuid": name}}, "status": status});
        serde_json::from_value(object).expect("a machine")
    }

    #[test]
    fn only_a_machine_that_is_known_to_lack_the_patch_is_left_out() {
        let held = json!([{"setting": "tryAgain", "value": "1"}]);
        let condition = |kind: &str, reason: &str| json!({"type": kind, "status": "True", "reason": reason, "message": "typo", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let failed = json!({
            "awaitingAcceptance": held, "unprovenChange": {"parts": ["kubelet"]},
            "conditions": [condition("ChangeFailed", "Unhealthy"), condition("FailedPatches", "ChangeFailed")],
        });
        let machines = [
            machine("failed", &failed),
            machine("held", &json!({"awaitingAcceptance": held})),
            machine(
                "staged",
                &json!({"awaitingAcceptance": held, "reboot": {"configHash": "a"}}),
            ),
            machine("unknown", &json!({})),
        ];
        for (patch, want) in [
            ("typo", "failed staged unknown"),
            ("other", "failed held staged unknown"),
        ] {
            let names: Vec<_> = reached_by_new_patch(patch, &machines)
                .iter()
                .map(TalosMachine::name_any)
                .collect();
            assert_eq!(names.join(" "), want, "{patch}");
        }
    }
}
