//! Lists the last operations on a machine, and who requested them.

use crate::actions::api::object::{self, of_cluster};
use crate::actions::operation::{about, word};
use crate::actions::text::requester;
use crate::actions::text::rows::{Row, Values, visible};
use ichor_core::overview::minute;
use ichor_crds::{MachineOperationPhase, TalosMachine, TalosOperation};
use kube::{Client, ResourceExt as _};

/// Number of operations that are shown.
const OPERATIONS_SHOWN_MAX: usize = 5;

/// Returns the row with the last operations on a machine. Returns `None` if there are none, or if
/// they cannot be listed.
pub async fn last_operations(client: &Client, machine: &TalosMachine) -> Option<Row> {
    let selector = of_cluster(&machine.spec.cluster_ref.as_ref()?.name);
    let stored = object::list::<TalosOperation>(client, &machine.namespace()?, &selector).await;
    let operations = stored
        .ok()?
        .into_iter()
        .filter_map(|object| object.try_parse().ok());
    history_row(&machine.name_any(), operations.collect())
}

fn history_row(machine: &str, mut operations: Vec<TalosOperation>) -> Option<Row> {
    operations.sort_by_key(|operation| std::cmp::Reverse(operation.creation_timestamp()));
    let entries: Vec<_> = operations
        .iter()
        .filter_map(|operation| describe(machine, operation))
        .take(OPERATIONS_SHOWN_MAX)
        .collect();
    (!entries.is_empty()).then_some(Row {
        label: "operations",
        values: Values::Described(entries),
    })
}

/// Returns an operation's name and a description of it. Returns `None` if the operation does not
/// involve the machine, or has skipped it.
fn describe(machine: &str, operation: &TalosOperation) -> Option<(String, String)> {
    let status = operation.status.clone().unwrap_or_default();
    let own_entry = status.machines.iter().find(|entry| entry.name == machine);
    let is_skipped = own_entry.is_some_and(|entry| entry.phase == MachineOperationPhase::Held);
    let is_involved = own_entry.is_some() || about(operation) == Some(machine);
    if is_skipped || !is_involved {
        return None;
    }
    let started = own_entry.and_then(|entry| entry.started_at.clone());
    let time = minute(started.or(operation.creation_timestamp())?.0);
    let user = requester(&operation.metadata).unwrap_or_else(|| "an unknown user".to_owned());
    let text = format!("{time}, by {user}, {}", word(operation));
    Some((operation.name_any(), visible(&text)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::REQUESTED_BY;
    use serde_json::json;

    #[test]
    fn the_operations_of_a_machine_are_listed_with_their_requesters() {
        let operations = [
            ("old", 1, "mine", "Completed"),
            ("other", 2, "other", "Completed"),
            ("held", 3, "mine", "Held"),
            ("newest", 4, "mine", "Completed"),
        ];
        let operations = operations.map(|(name, day, machine, phase)| {
            let operation = json!({
                "metadata": {"name": name, "creationTimestamp": format!("2026-12-0{day}T08:00:00Z"), "annotations": {REQUESTED_BY: "alice"}},
                "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "rollingReboot": {}},
                "status": {"phase": "Completed", "machines": [{"name": machine, "phase": phase}]},
            });
            serde_json::from_value(operation).expect("an operation")
        });
        let want = [
            "  operations  newest   2026-12-04 08:00 UTC, by alice, Completed",
            "              old      2026-12-01 08:00 UTC, by alice, Completed",
        ];
        assert_eq!(
            history_row("mine", operations.into())
                .expect("a row")
                .lines(),
            want
        );
    }
}
