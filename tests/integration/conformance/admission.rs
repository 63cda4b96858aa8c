//! Tests the rules of admission with everything that the chart installs: CRDs, policies, webhook and roles.

use crate::admission::rules::users::{CAROL, EDITOR, accepted, refused};
use crate::admission::rules::{Attempt, attempt, fixtures, spec, table, try_all};
use crate::conformance::cluster::report_unchecked;
use crate::conformance::release::Release;
use anyhow::{Result, ensure};
use ichor_ground::control_plane::requester;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ControlPlane, eventually};
use serde_json::json;

const INVALID: &str = ": Invalid value: ";
const KIND: &str = "MachineReclaim";

/// Tries every row of docs/reference/admission.md with kubectl. If a CRD or a policy has the same rule, its message may come first.
pub async fn every_rule(ichor: &Release<'_>) -> Result<()> {
    for cluster in ["prod", "other"] {
        fixtures::add_cluster(ichor.kubectl(), cluster).await?;
    }
    fixtures::set_up(ichor.kubectl()).await?;
    let wrong = try_all(ichor.kubectl(), table::all(), |row, output| {
        if row.is_only_in_crd {
            return refused_first(output, row.message);
        }
        let webhook = refused(output, row.message);
        webhook.or_else(|error| refused_first(output, row.first.ok_or(error)?))
    })
    .await?;
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

/// Compares the field and Ichor's message. Between them, each release of Kubernetes shows the value, its type, or nothing.
fn refused_first(output: &CommandOutput, expected: &str) -> Result<()> {
    let Some((field, message)) = expected.split_once(INVALID) else {
        return refused(output, expected);
    };
    let start = format!("{field}{INVALID}");
    let mut errors = output
        .err
        .lines()
        .filter_map(|line| line.split_once(&start));
    ensure!(
        !output.ok && errors.any(|(_, rest)| rest.contains(message)),
        "expected a refusal of {field} with {message:?}, got {output:?}"
    );
    Ok(())
}

/// The audit log of the API server has annotations about every request, also about dry runs.
pub async fn audited(ichor: &Release<'_>) -> Result<()> {
    let Some(ground) = &ichor.cluster.ground else {
        report_unchecked("audit annotations", "its audit log cannot be read");
        return Ok(());
    };
    let attempts = |who, change| Attempt::As(who, Box::new(Attempt::Create(spec(change))));
    let forced = attempts(CAROL, json!({"address": "10.50.1.1", "force": true}));
    accepted(&attempt(ichor.kubectl(), KIND, &forced, &[]).await?)?;
    let nowhere = attempts(
        CAROL,
        json!({"address": "10.50.1.2", "clusterRef": {"name": "prd"}}),
    );
    refused(
        &attempt(ichor.kubectl(), KIND, &nowhere, &[]).await?,
        "Not found",
    )?;
    let unasked = attempts(EDITOR, json!({"address": "10.50.1.3"}));
    refused(
        &attempt(ichor.kubectl(), KIND, &unasked, &[]).await?,
        "Forbidden",
    )?;

    let plane = &ground.plane;
    for (address, key, want) in [
        ("10.50.1.1", "decision", "allowed"),
        ("10.50.1.1", "cluster", "prod"),
        ("10.50.1.1", "credential-source", "cluster"),
        ("10.50.1.1", "force", "true"),
        ("10.50.1.1", "force-ungraceful", "false"),
        ("10.50.1.2", "decision", "denied: Invalid"),
        ("10.50.1.2", "cluster", "prd"),
    ] {
        annotated(plane, "carol", &[("address", address), (key, want)]).await?;
    }
    // The policy refuses the request before the webhook and has its own annotation.
    eventually("the policy's refusal in the audit log", async || {
        let failure = "validation.policy.admission.k8s.io/validation_failure";
        let found = plane.audit_events()?.into_iter().any(|event| {
            let output = event["annotations"][failure].as_str();
            output.is_some_and(|output| output.contains("cannot reclaim the machine at 10.50.1.3"))
        });
        Ok(found.then_some(()))
    })
    .await
}

/// Waits for an audit event about a request of `user` with these annotations of the webhook.
pub async fn annotated(plane: &ControlPlane, user: &str, wanted: &[(&str, &str)]) -> Result<()> {
    let what = format!("an audit event of {user} with {wanted:?}");
    eventually(&what, async || {
        let found = plane.audit_events()?.into_iter().any(|event| {
            requester(&event) == Some(user)
                && wanted.iter().all(|(key, value)| {
                    event["annotations"][format!("machinereclaims.ichor.maesh.dev/{key}")] == *value
                })
        });
        Ok(found.then_some(()))
    })
    .await
}
