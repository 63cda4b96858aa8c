//! Pauses, resumes, confirms and deletes operations with the rights of the user.

use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::object::{patch_params, siblings};
use crate::actions::text::rows::visible;
use ichor_core::backup::wiped::EtcdState;
use ichor_core::common::applied::is_applied;
use ichor_core::common::text::listed;
use ichor_core::git::repeats::Harm;
use ichor_core::git::tools::Tool;
use ichor_core::operations::preflight::{unaccepted, unconfirmed_claims};
use ichor_core::operations::{Kind, wipe};
use ichor_core::overview::operation::failure;
use ichor_core::talos::calls::Method;
use ichor_crds::MachineOperationPhase;
use ichor_crds::{PreflightFinding, RETRY, TalosOperation, YES};
use kube::api::{DeleteParams, Patch, Preconditions};
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};

/// What the deletion of an operation that is not completed does.
pub const CANCELLING: &str = "Deleting an operation cancels what it has not begun. A call that was sent cannot be recalled, and nothing is rolled back.";

/// Says what a resume destroys.
pub fn resume_warning(operation: &TalosOperation) -> Option<String> {
    Some(visible(&format!(
        "Ichor will {}.",
        wipe::effect_of_resume(operation)?
    )))
}

/// Says what the deletion of an operation leaves unfinished, or starts again.
pub fn deletion_warnings(operation: &TalosOperation) -> Vec<String> {
    let again = created_again(operation);
    again.into_iter().chain(unfinished(operation)).collect()
}

fn created_again(operation: &TalosOperation) -> Option<String> {
    const COPY: &str = "as a copy that starts nothing";
    const REPEAT: &str = "and Ichor would carry it out anew";
    let harm = Harm::of(operation.spec.kind);
    if let Some(tool) = Tool::of(&operation.metadata) {
        let effect = if harm.is_some() { COPY } else { REPEAT };
        return Some(format!(
            "{} would create this operation again, {effect}. Remove it from Git first.",
            tool.name
        ));
    }
    let effect = match harm? {
        Harm::Wipe => COPY,
        Harm::Outage => REPEAT,
    };
    is_applied(operation).then(|| {
        format!("The next apply of its file would create this operation again, {effect}. Remove that file first.")
    })
}

fn unfinished(operation: &TalosOperation) -> Option<String> {
    if operation.spec.ca_rotation.is_some() {
        return Some("The cluster may keep accepting the old CA until you run ichor cluster rotate-ca again.".to_owned());
    }
    if EtcdState::after(operation) == EtcdState::Wiped {
        return Some("This restore has wiped etcd. If you delete it, the cluster has no etcd until you restore again.".to_owned());
    }
    let entries = operation.status.iter().flat_map(|status| &status.machines);
    let has_left_etcd = entries.clone().any(|entry| {
        entry.phase == MachineOperationPhase::InProgress && entry.etcd_member_id.is_some()
    });
    if has_left_etcd && Kind::of(&operation.spec).wipes() {
        return Some(
            "The machine may have left etcd already. It can join again only after a reset."
                .to_owned(),
        );
    }
    let installed = entries.filter(|entry| {
        entry.phase == MachineOperationPhase::InProgress
            && entry.recorded_request.as_deref() == Some(Method::Install.name())
    });
    let names: Vec<_> = installed
        .map(|entry| visible(entry.hostname.as_ref().unwrap_or(&entry.name)))
        .collect();
    let version = &operation.spec.talos_upgrade.as_ref()?.version;
    (!names.is_empty()).then(|| {
        format!(
            "The installation of Talos {version} on {} cannot be recalled. Ichor does not reboot for it, but the next boot starts that version.",
            listed(&names)
        )
    })
}

/// Deletes the operation, but not another one with the same name. With `dry_run`, only admission checks that.
pub async fn delete(
    client: &Client,
    operation: &TalosOperation,
    dry_run: bool,
) -> Result<(), ActionError> {
    let params = DeleteParams {
        dry_run,
        preconditions: Some(Preconditions {
            uid: operation.uid(),
            ..Preconditions::default()
        }),
        ..DeleteParams::default()
    };
    let (operations, name) = (siblings(client, operation), operation.name_any());
    bounded("deleting the operation", operations.delete(&name, &params)).await?;
    Ok(())
}

/// Pauses an operation before its next request to a machine.
pub async fn pause(
    client: &Client,
    operation: &TalosOperation,
) -> Result<TalosOperation, ActionError> {
    let change = json!({"metadata": {"uid": operation.uid()}, "spec": {"paused": true}});
    patch(client, operation, "pausing the operation", change).await
}

/// Resumes an operation. If a step has failed, it runs again.
pub async fn resume(
    client: &Client,
    operation: &TalosOperation,
) -> Result<TalosOperation, ActionError> {
    let change = resumption(operation);
    patch(client, operation, "resuming the operation", change).await
}

/// Resumes a rollout, and lets it run outside the maintenance windows of its cluster.
pub async fn resume_now(
    client: &Client,
    operation: &TalosOperation,
) -> Result<TalosOperation, ActionError> {
    let mut change = resumption(operation);
    change["spec"]["ignoreMaintenanceWindows"] = json!(true);
    patch(client, operation, "resuming the operation", change).await
}

/// Confirms the findings in the status of this version of an operation, and resumes it if it has waited too long for that.
pub async fn confirm(
    client: &Client,
    operation: &TalosOperation,
) -> Result<TalosOperation, ActionError> {
    let mut spec = operation.spec.clone();
    spec.confirm_data_loss.extend(unconfirmed_claims(operation));
    let findings = unaccepted(operation).into_iter();
    spec.accept
        .extend(findings.map(PreflightFinding::acceptance));
    let spec = json!(spec);
    let mut change = json!({
        "metadata": {"uid": operation.uid()},
        "spec": {"confirmDataLoss": spec["confirmDataLoss"], "accept": spec["accept"]},
    });
    if failure(operation).is_some() {
        change["metadata"]["annotations"] = json!({RETRY: YES});
    }
    patch(
        client,
        operation,
        "confirming the failed preflight checks",
        change,
    )
    .await
}

/// Returns the merge patch that resumes an operation. "`resume` on an operation that is Paused with a `failureReason` also writes the retry
/// annotation …, in the same update; on any other operation it only lifts `spec.paused`" (record 0095, first amendment).
fn resumption(operation: &TalosOperation) -> Value {
    let mut change = json!({"metadata": {"uid": operation.uid()}, "spec": {"paused": false}});
    if failure(operation).is_some() {
        change["metadata"]["annotations"] = json!({RETRY: YES});
    }
    change
}

/// Changes the operation, but not another one with the same name.
async fn patch(
    client: &Client,
    operation: &TalosOperation,
    action: &'static str,
    change: Value,
) -> Result<TalosOperation, ActionError> {
    let (operations, params) = (siblings(client, operation), patch_params());
    let (name, change) = (operation.name_any(), Patch::Merge(change));
    bounded(action, operations.patch(&name, &params, &change)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cancellation_names_a_lost_member_and_a_tool_that_would_undo_it() {
        let flux = json!({"kustomize.toolkit.fluxcd.io/name": "lab"});
        for (labels, manager, member, want) in [
            (json!({}), "ichor-cli", None, ""),
            (json!({}), "ichor-cli", Some("a1"), "left etcd"),
            (flux, "other", None, "starts nothing. Remove it from Git"),
            (
                json!({}),
                "kubectl",
                None,
                "starts nothing. Remove that file",
            ),
        ] {
            let operation = json!({
                "metadata": {"name": "remove-1", "labels": labels, "managedFields": [{"manager": manager}]},
                "spec": {"clusterRef": {"name": "prod"}, "kind": "remove", "node": {"name": "cp-1"}},
                "status": {"machines": [{"name": "a", "phase": "InProgress", "etcdMemberID": member}]},
            });
            let said = deletion_warnings(&serde_json::from_value(operation).expect("an operation"))
                .concat();
            assert!(
                said.contains(want) && said.is_empty() == want.is_empty(),
                "{said}"
            );
        }
    }

    #[test]
    fn record_0095_resuming_a_failed_operation_requests_the_retry_in_the_same_update() {
        let resumed = json!({"metadata": {"uid": "u-1"}, "spec": {"paused": false}});
        let mut retried = resumed.clone();
        retried["metadata"]["annotations"] = json!({"ichor.maesh.dev/retry": "true"});
        for (phase, reason, want) in [
            ("Paused", Some("the node hangs"), &retried),
            ("Paused", None, &resumed),
            ("InProgress", None, &resumed),
            // The controller has just acted on another retry.
            ("InProgress", Some("the node hangs"), &resumed),
        ] {
            let operation = json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
                "metadata": {"name": "reboot-x7k2p9wd", "uid": "u-1"},
                "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "node": {"name": "worker-7"}},
                "status": {"phase": phase, "failureReason": reason},
            });
            let operation = serde_json::from_value(operation).expect("an operation");
            assert_eq!(resumption(&operation), *want, "{phase} {reason:?}");
        }
    }
}
