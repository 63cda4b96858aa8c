//! Finds how many machines a rollout will have in the end, for [`super::tally`].

use super::OperationFacts;
use super::kinds::{Kind, is_member};
use super::machines_read::machines_to_read;
use super::reboot_policy::{is_policy_reboot, may_follow};
use super::tally::{counted, is_counted};
use ichor_crds::MachineOperationPhase::Pending;
use ichor_crds::MachineOperationStatus;
use kube::ResourceExt as _;
use std::collections::BTreeSet;

/// Returns `status.expectedMachines` of an operation that gets these entries.
pub(super) fn expected(facts: &OperationFacts, entries: &[MachineOperationStatus]) -> Option<i32> {
    let operation = &facts.operation;
    let status = operation.status.as_ref();
    // Each stage has its own machines.
    let has_stages = !super::stage_titles(&operation.spec).is_empty();
    if has_stages || !Kind::of(&operation.spec).is_rollout() {
        return None;
    }
    if machines_to_read(operation).is_some() {
        return status?.expected_machines;
    }
    let members: Vec<_> = facts
        .machines
        .iter()
        .filter(|machine| is_member(&operation.spec, machine))
        .collect();
    let member_names: BTreeSet<String> = members.iter().map(|machine| machine.name_any()).collect();
    let mut names: BTreeSet<String> = entries
        .iter()
        .filter(|entry| is_counted(entry))
        .filter(|entry| entry.phase != Pending || member_names.contains(&entry.name))
        .map(|entry| entry.name.clone())
        .collect();
    if is_policy_reboot(operation)
        && let Some(cluster) = &facts.cluster
    {
        let followers = members
            .iter()
            .filter(|machine| may_follow(cluster, machine));
        names.extend(followers.map(|machine| machine.name_any()));
    }
    if names.len() == counted(entries) {
        return None;
    }
    i32::try_from(names.len()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::tally::{Tally, has_left};
    use crate::operations::tests::{SETTINGS, machine, snapshot};
    use crate::operations::{Turn, next};
    use crate::{HasConditions as _, OperationExt as _};
    use ichor_crds::OperationKind;
    use ichor_crds::conditions::COMPLETE;
    use serde_json::json;

    #[test]
    fn a_machine_that_has_left_before_its_turn_is_never_counted() {
        let mut facts = snapshot(OperationKind::TalosUpgrade);
        facts.operation.spec.talos_upgrade =
            serde_json::from_value(json!({"version": "v1.14.3"})).expect("a block");
        facts.machines = vec![machine("a", "a", "worker")];
        let entries = json!([{"name": "a", "batch": 1}, {"name": "gone", "batch": 2}]);
        let status = json!({"phase": "Paused", "machines": entries});
        facts.operation.status = serde_json::from_value(status).expect("a status");
        assert_eq!(expected(&facts, facts.operation.entries()), Some(1));

        let status = facts.operation.status.get_or_insert_default();
        status.machines[0].phase = ichor_crds::MachineOperationPhase::Completed;
        let Turn::Report(report) = next(&facts, &SETTINGS) else {
            panic!("the operation goes on");
        };
        facts.operation.status = report.status;
        assert!(has_left(&facts.operation.entries()[1]));
        assert_eq!(Tally::of(&facts.operation), Tally { left: 0, total: 1 });
        let result = &facts
            .operation
            .condition(COMPLETE)
            .expect("a result")
            .message;
        assert!(result.starts_with("1 of 1 selected machines"), "{result}");
        assert!(!result.contains("Check"), "{result}");
    }
}
