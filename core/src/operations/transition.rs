//! Determines in which cluster an operation is stopping or removing a machine.

use super::in_progress;
use super::kinds::{Request, all_steps};
use crate::cluster::disruption::Transition;
use crate::cluster::etcd::Etcd;
use crate::operations::steps::{Presence, Step, has_finished_reboot};
use crate::talos::calls::{Method, is_installing};
use ichor_crds::{MachineOperationStatus, OperationPhase, TalosMachine, TalosOperation, is_copied};
use serde_json::{Value, json};

impl Transition for TalosOperation {
    /// Returns the cluster from the record of a request until the machine has done what was requested, or until the operation pauses because it
    /// did not [dead-machines-do-not-block]. A shutdown has its own mark (record 0067, decision 3), and neither an upgrade of Kubernetes nor a rotation stops a machine.
    fn cluster(&self) -> Option<String> {
        let status = self.status.as_ref()?;
        let is_active = status.failure_reason.is_none() && !is_copied(self);
        let is_recorded =
            in_progress(status).any(|it| it.recorded_at.is_some() && it.failed.is_none());
        let is_exempt = matches!(
            Request::of(&self.spec),
            Request::Shutdown(_) | Request::KubernetesUpgrade(_) | Request::CaRotation(_)
        );
        let is_leaving = is_active && is_recorded && !is_exempt;
        is_leaving.then(|| self.spec.cluster_ref.name.clone())
    }

    fn may_be_in_transition(status: &Value) -> bool {
        let is_completed = status["phase"] == json!(OperationPhase::Completed);
        let is_over = is_completed || !status["failureReason"].is_null();
        let mut machines = status["machines"].as_array().into_iter().flatten();
        !is_over && machines.any(|machine| !machine["recordedAt"].is_null())
    }

    fn selector(cluster: &str) -> Option<String> {
        Some(format!("spec.clusterRef.name={cluster}"))
    }
}

/// Whether the operation keeps the disruption lock: it works, or one of its machines is away. "none held in ShutDown" (record 0067, decision 4).
pub fn needs_lock(operation: &TalosOperation) -> bool {
    let phase = operation.status.as_ref().map(|status| status.phase);
    phase == Some(OperationPhase::InProgress) || operation.cluster().is_some()
}

/// Returns the machines that may still be carrying out a request. The record of a request stays during later steps that have none.
pub fn outstanding_calls(operation: &TalosOperation) -> Vec<&MachineOperationStatus> {
    let steps = all_steps(&operation.spec);
    let follows_effect = |id: &str| steps.iter().any(|step| step.id() == id && !step.has_call());
    let status = operation.status.iter();
    status
        .filter(|_| operation.cluster().is_some())
        .flat_map(in_progress)
        .filter(|it| it.recorded_at.is_some() && !it.step.as_deref().is_some_and(follows_effect))
        .collect()
}

/// Whether an outstanding call has had its effect: the machine is back, or its member has left. `etcd` is what the other control planes list.
pub fn has_had_effect(
    operation: &TalosOperation,
    entry: &MachineOperationStatus,
    presence: &Presence,
    etcd: &Etcd,
) -> bool {
    let steps = all_steps(&operation.spec);
    match steps.iter().find(|step| step.was_requested(entry)) {
        Some(step) => step.has_had_effect(entry, presence, etcd),
        // A newer release has recorded the call, which may stop the machine.
        None => has_finished_reboot(entry, presence),
    }
}

/// Whether the outstanding call is an installation that has ended. It stops no machine, and a deleted operation requests no reboot after it.
pub fn has_installed(entry: &MachineOperationStatus, machine: &TalosMachine) -> bool {
    entry.recorded_request.as_deref() == Some(Method::Install.name())
        && !is_installing(machine, entry.boot_id.as_ref())
}

/// Returns the name of the machine if the only recorded request of the operation is its reboot.
pub fn only_reboot(operation: &TalosOperation) -> Option<&str> {
    let mut away = in_progress(operation.status.as_ref()?).filter(|it| it.recorded_at.is_some());
    let first = away.next().filter(|it| Step::Reboot.was_requested(it))?;
    away.next().is_none().then_some(&first.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::disruption::in_transition;
    use crate::operations::tests::{at, begun, machine, snapshot};
    use crate::talos::calls::Stage;
    use ichor_crds::{
        EtcdMemberView, MachineOperationPhase, OperationKind, RebootRecord, TalosMachine,
    };
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    #[test]
    fn an_operation_is_in_transition_while_a_request_is_recorded() {
        use MachineOperationPhase::{Completed, InProgress};
        use OperationKind::{Reboot, Shutdown};
        for (kind, phase, is_recorded, failure, want) in [
            (Reboot, InProgress, true, None, true),
            (Reboot, InProgress, false, None, false),
            (Reboot, InProgress, true, Some("no response"), false),
            (Reboot, Completed, true, None, false),
            (Shutdown, InProgress, true, None, false),
        ] {
            let mut operation = snapshot(kind).operation;
            let status = operation.status.get_or_insert_default();
            let mut entry = begun("rebooting");
            entry.recorded_at = is_recorded.then(|| Time(at(100)));
            entry.phase = phase;
            status.machines = vec![entry];
            status.failure_reason = failure.map(str::to_owned);
            let cluster = want.then(|| "prod".to_owned());
            assert_eq!(operation.cluster(), cluster, "{kind:?} {phase:?}");
        }
    }

    /// Returns an operation that has the step with this identifier, or else a reboot.
    fn with_step(id: &str) -> TalosOperation {
        let mut restore = snapshot(OperationKind::EtcdRestore).operation;
        let block = json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"});
        restore.spec.etcd_restore = serde_json::from_value(block).expect("a block");
        let has_step = |operation: &TalosOperation| {
            all_steps(&operation.spec)
                .iter()
                .any(|step| step.id() == id)
        };
        let others = [restore, snapshot(OperationKind::Reset).operation];
        others
            .into_iter()
            .find(has_step)
            .unwrap_or_else(|| snapshot(OperationKind::Reboot).operation)
    }

    #[test]
    fn a_call_is_outstanding_until_its_effect_was_seen() {
        for (step, is_recorded, want) in [
            ("draining", false, false),
            ("rebooting", true, true),
            ("uncordoning", true, false),
            ("restoring etcd", true, true),
            ("waiting for Kubernetes", true, false),
            ("a step of a newer version", true, true),
        ] {
            let mut operation = with_step(step);
            let mut entry = begun(step);
            entry.recorded_at = is_recorded.then(|| Time(at(100)));
            operation.status.get_or_insert_default().machines = vec![entry];
            assert_eq!(!outstanding_calls(&operation).is_empty(), want, "{step}");
        }
    }

    #[test]
    #[rustfmt::skip]
    fn a_call_has_had_its_effect_when_the_machine_is_back_or_its_member_is_gone() {
        let at = |boot: &str, stage| Presence::Running { boot_id: Some(boot.to_owned()), node_identity: None, stage };
        let (wipe, remove) = ("wiping etcd", "EtcdRemoveMemberByID");
        // The call was recorded on boot a, for the member m. The last text has the members that the others list.
        for (step, request, presence, members, want) in [
            ("rebooting", "Reboot", at("a", Stage::Running), "m x", false),
            ("rebooting", "Reboot", Presence::Silence, "x", false),
            ("rebooting", "Reboot", at("b", Stage::Booting), "m x", false),
            ("rebooting", "Reboot", at("b", Stage::Running), "m x", true),
            ("resetting", "Reset", at("a", Stage::Running), "x", false),
            ("resetting", "Reset", Presence::Silence, "m x", false),
            ("resetting", "Reset", Presence::Silence, "", false),
            ("resetting", "Reset", Presence::Silence, "x", true),
            ("resetting", "Reset", Presence::Maintenance { boot_id: None }, "", true),
            ("leaving etcd", remove, Presence::Silence, "m x", false),
            ("leaving etcd", remove, Presence::Silence, "", false),
            ("leaving etcd", remove, at("a", Stage::Running), "x", true),
            (wipe, "Reset", Presence::Silence, "x", false),
            (wipe, "Reset", at("b", Stage::Booting), "", true),
            ("restoring etcd", "Bootstrap", at("a", Stage::Booting), "", true),
            ("a newer step", "Newer", at("a", Stage::Running), "m x", false),
        ] {
            let mut entry = begun(step);
            entry.recorded_request = Some(request.to_owned());
            (entry.boot_id, entry.etcd_member_id) = (Some("a".to_owned()), Some("m".to_owned()));
            let member = |id: &str| EtcdMemberView { id: id.to_owned(), ..EtcdMemberView::default() };
            let own = members.contains('m').then(|| "m".to_owned());
            let etcd = Etcd { own, members: members.split_whitespace().map(member).collect(), ..Etcd::default() };
            assert_eq!(has_had_effect(&with_step(step), &entry, &presence, &etcd), want, "{step:?} {presence:?} {members}");
        }
    }

    #[test]
    fn a_deleted_upgrade_waits_only_for_its_installer() {
        for (request, record, want) in [
            (Method::Install, json!({"bootID": "a"}), false),
            (
                Method::Install,
                json!({"bootID": "a", "completedAt": at(100)}),
                true,
            ),
            (
                Method::Install,
                json!({"bootID": "a", "failed": true}),
                true,
            ),
            (Method::Install, json!({"bootID": "earlier"}), true),
            (
                Method::Reboot,
                json!({"bootID": "a", "completedAt": at(100)}),
                false,
            ),
        ] {
            let mut entry = begun("installing");
            entry.recorded_request = Some(request.name().to_owned());
            entry.boot_id = Some("a".to_owned());
            let mut stored = json!({"metadata": {}, "spec": {"approval": "Approved", "identity": {"uuid": "a"}}, "status": {"installation": record}});
            stored["status"]["installation"]["image"] = "installer:v1.14.3".into();
            let stored = serde_json::from_value(stored).expect("a machine");
            assert_eq!(has_installed(&entry, &stored), want, "{record}");
        }
    }

    /// Neither gets the lock of the cluster while the other one stops a machine [one-disruption-at-a-time].
    #[test]
    fn an_operation_and_a_rolling_reboot_wait_for_each_other() {
        for is_recorded in [false, true] {
            let recorded_at = is_recorded.then(|| Time(at(100)));
            let mut operation = snapshot(OperationKind::Reboot).operation;
            let mut entry = begun("rebooting");
            entry.recorded_at.clone_from(&recorded_at);
            operation.status.get_or_insert_default().machines = vec![entry];
            let mut machine = machine("cp-1", "cp-1", "controlplane");
            machine.status.get_or_insert_default().reboot = Some(Box::new(RebootRecord {
                drain_started_at: Some(Time(at(90))),
                recorded_at,
                ..RebootRecord::default()
            }));

            let object = |stored: Value| serde_json::from_value(stored).expect("an object");
            let operation = object(json!(operation));
            let by_operation = in_transition::<TalosOperation>(operation, "prod");
            let by_reboot = in_transition::<TalosMachine>(object(json!(machine)), "prod");
            let waits = (by_operation.is_some(), by_reboot.is_some());
            assert_eq!(waits, (is_recorded, is_recorded));
        }
    }

    #[test]
    fn an_undecodable_operation_counts_while_a_request_may_be_under_way() {
        let machines = json!([{"name": "a", "recordedAt": "2026-01-01T00:00:00Z"}]);
        for (status, want) in [
            (json!(null), false),
            (json!({"phase": "Thinking"}), false),
            (json!({"phase": "Thinking", "machines": machines}), true),
            (json!({"phase": "Paused", "machines": machines}), true),
            (
                json!({"phase": "Paused", "failureReason": "no", "machines": machines}),
                false,
            ),
            (json!({"phase": "Completed", "machines": machines}), false),
        ] {
            assert_eq!(
                TalosOperation::may_be_in_transition(&status),
                want,
                "{status}"
            );
        }
    }
}
