//! Determines whether an approved machine has joined its cluster, or needs help to do so.

use ichor_core::HasConditions as _;
use ichor_core::machines::needs_edit;
use ichor_crds::TalosMachine;
use ichor_crds::conditions::{READY, STALLED};

/// The state of an approved machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Joining {
    /// Ichor continues by itself.
    InProgress,
    /// A person has to act.
    NeedsPerson,
    /// The machine is a member of its cluster.
    Joined,
}

/// Returns the state of a machine, and the message of its `Ready` condition. Returns `None` if the
/// controller has not processed the current spec yet.
pub fn joining(machine: &TalosMachine) -> Option<(Joining, &str)> {
    let ready = machine.condition(READY)?;
    if ready.observed_generation < machine.metadata.generation {
        return None;
    }
    let state = if ready.status == "True" {
        Joining::Joined
    } else if machine.condition(STALLED).is_some() || needs_edit(&ready.reason) {
        Joining::NeedsPerson
    } else {
        Joining::InProgress
    };
    Some((state, &ready.message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_machine_is_followed_until_it_is_ready_or_needs_a_person() {
        let retried = &["Ready", "Reconciling"][..];
        let stalled = &["Ready", "Stalled"][..];
        let waits = || Some(Joining::NeedsPerson);
        // Columns: the condition types, the status of `Ready`, the reason, the observed generation,
        // and the expected state.
        for (kinds, ready, reason, generation, want) in [
            (retried, "False", "Installing", 2, Some(Joining::InProgress)),
            (retried, "False", "ControlPlaneOverCap", 2, waits()),
            (retried, "False", "RenderFailed", 2, waits()),
            (retried, "False", "InstallDiskRefused", 2, waits()),
            (stalled, "False", "Conflict", 2, waits()),
            (
                &["Ready"][..],
                "True",
                "Converged",
                2,
                Some(Joining::Joined),
            ),
            (stalled, "False", "AwaitingApproval", 1, None),
            (&[][..], "", "", 2, None),
        ] {
            let conditions = kinds.iter().map(|kind| {
                let status = if *kind == "Ready" { ready } else { "True" };
                json!({
                    "type": kind, "status": status, "reason": reason, "message": "x",
                    "observedGeneration": generation, "lastTransitionTime": "2026-12-01T00:00:00Z",
                })
            });
            let conditions: Vec<_> = conditions.collect();
            let machine = json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine", "metadata": {"name": "a", "generation": 2},
                "spec": {"approval": "Approved", "identity": {"uuid": "a"}}, "status": {"conditions": conditions},
            });
            let machine: TalosMachine = serde_json::from_value(machine).expect("a machine");
            let found = joining(&machine).map(|(state, _)| state);
            assert_eq!(found, want, "{kinds:?} {reason}");
        }
    }
}
