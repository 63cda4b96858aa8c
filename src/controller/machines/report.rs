//! Writes the statuses of a machine and its cluster.

use super::context::Context;
use crate::kit::{Next, status};
use ichor_core::machines::{Facts, Report};
use ichor_crds::{RETRY, TalosCluster};
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use serde_json::json;

/// Writes the statuses of a machine and its cluster, and returns when the machine is reconciled again.
pub async fn report(context: &Context, facts: &Facts, report: Report) -> anyhow::Result<Next> {
    let (events, machine) = (&context.events, &facts.machine);
    // A machine that waits for a person is stalled, even if it is read again.
    let progress = if report.needs_person {
        Next::OnEvent
    } else {
        report.next
    };
    status::write(&context.statuses, events, machine, report.status, progress).await?;
    let Ok(cluster) = &facts.cluster else {
        return Ok(report.next);
    };
    let mut cluster = cluster.clone();
    if let Some(changed) = report.cluster {
        let written = status::put(&context.clusters, &cluster, changed).await?;
        status::publish(events, &cluster, &written).await;
        cluster = written;
    }
    if report.removes_retry {
        remove_retry(context, &cluster).await?;
    }
    Ok(report.next)
}

/// Removes the request for another Bootstrap, unless the cluster has changed.
pub async fn remove_retry(
    context: &Context,
    cluster: &TalosCluster,
) -> Result<TalosCluster, kube::Error> {
    let removed = json!({"metadata": {
        "resourceVersion": cluster.resource_version(), "annotations": {RETRY: null},
    }});
    let (parameters, patch) = (PatchParams::default(), Patch::Merge(removed));
    let name = cluster.name_any();
    context.clusters.patch(&name, &parameters, &patch).await
}
