//! Finds the machines that an operation has just seen come back.
//!
//! The operation reads a machine every few seconds, but the machine's reconciler only every two
//! minutes. Unless that reconciler is woken, the status keeps the outage or the old version while
//! the operation already reboots the next machine.

use super::steps::Step;
use crate::OperationExt as _;
use ichor_crds::MachineOperationPhase::{Completed, InProgress};
use ichor_crds::{MachineOperationStatus, TalosOperation};

/// Returns the names of the machines that are back, in the newest batch that has any.
pub fn last_returned(operation: &TalosOperation) -> Vec<String> {
    let returned = || operation.entries().iter().filter(|entry| is_back(entry));
    let newest = returned().map(|entry| entry.batch).max();
    returned()
        .filter(|entry| Some(entry.batch) == newest)
        .map(|entry| entry.name.clone())
        .collect()
}

pub(super) fn is_back(entry: &MachineOperationStatus) -> bool {
    let is_uncordoning = entry.step.as_deref() == Some(Step::Uncordon.id());
    entry.phase == Completed || (entry.phase == InProgress && is_uncordoning)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_newest_batch_with_a_returned_machine_is_read_again() {
        let done = ("Completed", None);
        let rebooting = ("InProgress", Some("rebooting"));
        let uncordoning = ("InProgress", Some(Step::Uncordon.id()));
        let pending = ("Pending", None);
        for (states, want) in [
            ([rebooting, pending, pending], ""),
            ([uncordoning, pending, pending], "a"),
            ([done, rebooting, rebooting], "a"),
            ([done, rebooting, uncordoning], "c"),
            ([done, done, done], "b c"),
        ] {
            let machines: Vec<_> = [("a", 1), ("b", 2), ("c", 2)]
                .into_iter()
                .zip(states)
                .map(|((name, batch), (phase, step))| {
                    json!({"name": name, "batch": batch, "phase": phase, "step": step})
                })
                .collect();
            let operation = json!({
                "metadata": {}, "status": {"machines": machines},
                "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "rollingReboot": {}},
            });
            let operation = serde_json::from_value(operation).expect("an operation");
            assert_eq!(last_returned(&operation).join(" "), want, "{states:?}");
        }
    }
}
