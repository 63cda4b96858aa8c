//! Tests the roles that the chart installs.

use crate::admission::rules::users::{CAROL, DAVE, RECORDER};
use crate::conformance::cluster::report_unchecked;
use crate::conformance::release::Release;
use anyhow::{Result, ensure};
use ichor_ground::controller::NAMESPACE;
use serde_json::Value;

const ACCOUNT: &str = "system:serviceaccount:ichor-system:ichor-controller";

/// Impersonates the controller, an operator and an approver.
pub async fn check(ichor: &Release<'_>) -> Result<()> {
    let controller = &RECORDER[..1];
    for (who, verb, resource, namespace, want) in [
        (controller, "get", "secrets", NAMESPACE, "yes"),
        (controller, "get", "secrets", "kube-system", "no"),
        (controller, "watch", "talosmachines", NAMESPACE, "yes"),
        (controller, "create", "pods", NAMESPACE, "no"),
        (controller, "create", "rolebindings", NAMESPACE, "no"),
        (CAROL, "reclaim", "machinereclaims", NAMESPACE, "yes"),
        (CAROL, "get", "secrets", NAMESPACE, "no"),
        (DAVE, "approve", "talosmachines", NAMESPACE, "yes"),
        (DAVE, "reclaim", "machinereclaims", NAMESPACE, "no"),
    ] {
        let question = [&["auth", "can-i", verb, resource, "-n", namespace], who].concat();
        let answer = ichor.kubectl().try_run(&question).await?;
        ensure!(answer.out.starts_with(want), "{question:?}: {answer:?}");
    }
    check_audit_log(ichor)
}

/// Checks that no request of the controller was forbidden, so the roles of the chart are sufficient.
fn check_audit_log(ichor: &Release<'_>) -> Result<()> {
    let Some(ground) = &ichor.cluster.ground else {
        report_unchecked(
            "whether any request of the controller was forbidden",
            "its audit log cannot be read",
        );
        return Ok(());
    };
    let events = ground.plane.audit_events()?;
    let own: Vec<&Value> = events
        .iter()
        .skip(ichor.earlier_events)
        .filter(|event| event["user"]["username"] == ACCOUNT)
        .collect();
    ensure!(own.len() > 50, "only {} requests of {ACCOUNT}", own.len());
    let forbidden: Vec<_> = own
        .iter()
        .filter(|event| event["annotations"]["authorization.k8s.io/decision"] == "forbid")
        .map(|event| format!("{} {}", event["verb"], event["requestURI"]))
        .collect();
    ensure!(forbidden.is_empty(), "forbidden: {forbidden:?}");
    Ok(())
}
