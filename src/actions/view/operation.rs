//! The view of a TalosOperation.

use super::{View, name_and_creator};
use crate::actions::operation::{
    State, failure, headline, message, stages, steps, unconfirmed_findings,
};
use crate::actions::text::rows::{Row, list, paragraph, row};
use ichor_core::overview::{minute, unreported};
use ichor_crds::{MachineOperationPhase, TalosOperation};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

/// Creates the view of an operation at this time. `planned` has its machines if it has not begun.
pub fn operation_view(operation: &TalosOperation, planned: &[String], now: Timestamp) -> View {
    let mut rows = vec![
        row("operation", name_and_creator(operation)),
        row("progress", headline(operation)),
    ];
    rows.extend(dates(operation));
    let stages = stages(operation);
    let is_past = State::of(operation) == State::Completed && !stages.is_empty();
    let stages = stages.into_iter().map(|stage| {
        let state = match stage.phase {
            MachineOperationPhase::Completed => "done",
            MachineOperationPhase::InProgress => "now",
            _ if is_past => "not run",
            _ => "later",
        };
        format!("{state:7}   {}", stage.title)
    });
    rows.push(Row {
        label: "stages",
        values: stages.collect(),
    });
    // Those of the last stage would look like all that it has done.
    if !is_past {
        let machines = steps(operation, now).into_iter().map(|step| step.line);
        rows.push(Row {
            label: "machines",
            values: machines.collect(),
        });
    }
    if !planned.is_empty() {
        rows.push(list("planned", planned.iter().cloned()));
    }
    rows.extend(failure(operation).map(|reason| paragraph("failed", reason)));
    // The stored message of a held operation also has the remedy for kubectl.
    let findings = unconfirmed_findings(operation);
    rows.extend(findings.iter().map(|finding| paragraph("held", finding)));
    rows.extend(
        message(operation)
            .filter(|_| findings.is_empty())
            .map(|message| paragraph("message", message)),
    );
    let next = match (State::of(operation), &operation.status) {
        (State::Working, None) => unreported().sentence(&operation.namespace().unwrap_or_default()),
        (state, _) => state.next(operation),
    };
    View { rows, next }
}

/// Says when an operation was created, and when it has started and ended.
fn dates(operation: &TalosOperation) -> Vec<Row> {
    let status = operation.status.as_ref();
    let times = [
        ("created", operation.metadata.creation_timestamp.as_ref()),
        (
            "started",
            status.and_then(|status| status.started_at.as_ref()),
        ),
        (
            "ended",
            status.and_then(|status| status.completed_at.as_ref()),
        ),
    ];
    let rows = times
        .into_iter()
        .filter_map(|(label, time)| Some(row(label, minute(time?.0))));
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn lines(status: &Value) -> Vec<String> {
        let operation = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"name": "reboot-x7k2p9wd", "namespace": "ichor-system",
                "annotations": {"ichor.maesh.dev/requested-by": "alice"}},
            "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot", "node": {"name": "worker-7"}},
            "status": status,
        });
        let operation = serde_json::from_value(operation).expect("an operation");
        let now = "2026-12-01T12:10:00Z".parse().expect("a time");
        operation_view(&operation, &[], now).lines()
    }

    #[test]
    fn a_failed_operation_is_described_with_its_reason_and_the_way_on() {
        let machine = json!({"name": "a", "hostname": "worker-7", "phase": "InProgress", "step": "rebooting",
            "startedAt": "2026-12-01T12:00:00Z"});
        let status = json!({
            "phase": "Paused", "failureReason": "worker-7 did not return within 10m", "machines": [machine],
        });
        let want = [
            "  operation   reboot-x7k2p9wd, created by alice",
            "  progress    reboot worker-7   cluster prod   Failed   0 of 1",
            "  machines    worker-7   rebooting   10:00",
            "  failed      worker-7 did not return within 10m",
            "",
            "  next        After fixing the cause: ichor operation resume reboot-x7k2p9wd",
            "              If the cause cannot be fixed: ichor operation cancel reboot-x7k2p9wd",
        ];
        assert_eq!(lines(&status), want);
    }

    #[test]
    fn an_operation_has_its_dates() {
        let status = json!({"phase": "Completed", "startedAt": "2026-11-30T23:58:00Z", "completedAt": "2026-12-01T00:03:00Z"});
        let want = [
            "  started     2026-11-30 23:58 UTC",
            "  ended       2026-12-01 00:03 UTC",
        ];
        assert_eq!(lines(&status)[2..4], want);
    }

    #[test]
    fn a_waiting_operation_is_described_with_what_it_waits_for() {
        let condition = json!({"type": "Waiting", "status": "True", "reason": "ClusterLockHeld",
            "message": "cluster prod is locked by talosoperation/upgrade-9xk4m", "lastTransitionTime": "2026-12-01T12:00:00Z"});
        let status = json!({"phase": "Paused", "conditions": [condition]});
        let want = [
            "  operation   reboot-x7k2p9wd, created by alice",
            "  progress    reboot worker-7   cluster prod   Delayed",
            "  message     cluster prod is locked by talosoperation/upgrade-9xk4m",
            "",
            "  next        To follow it: ichor operation follow reboot-x7k2p9wd",
        ];
        assert_eq!(lines(&status), want);
        let mut silent = status.clone();
        silent["conditions"][0]["reason"] = "Unreachable".into();
        assert!(lines(&silent).concat().contains("ichor operation cancel"));
        let new = lines(&json!(null)).join(" ");
        let words: Vec<_> = new.split_whitespace().collect();
        assert!(
            words.join(" ").contains("see whether the controller runs"),
            "{new}"
        );
    }
}
