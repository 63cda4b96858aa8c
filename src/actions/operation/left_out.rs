//! Names the machines and credentials that a rotation leaves behind, and the machines that would pause it.

use super::access::{PODS, as_administrator};
use crate::actions::api::error::bounded;
use crate::actions::text::rows::visible;
use crate::runtime::clock;
use ichor_core::common::text::listed;
use ichor_core::machines::node_of;
use ichor_crds::conditions::{READY, machine::CURRENT_CONFIG_UNAVAILABLE};
use ichor_crds::{CaRotation, TalosAccessRequest, TalosCluster, TalosMachine};
use kube::Api;
use kube::api::ListParams;
use kube::{Client, ResourceExt as _};

/// Returns the warnings for the plan of a rotation. An orphan is known by its Node.
pub(super) async fn warnings(
    client: &Client,
    cluster: &TalosCluster,
    machines: &[TalosMachine],
    block: &CaRotation,
) -> Vec<String> {
    let approved = || machines.iter().filter(|it| it.is_approved());
    let nodes = async { anyhow::Ok(as_administrator(client, cluster).await?.names().await?) };
    let lost = "keep the old CAs, drop out of the cluster, and can no longer be reclaimed with its secrets";
    let orphans = match tokio::time::timeout(PODS, nodes).await {
        Ok(Ok(mut nodes)) => {
            let known: Vec<_> = approved().filter_map(node_of).collect();
            nodes.retain(|it| !known.contains(it));
            (!nodes.is_empty()).then(|| {
                format!("these Nodes have no approved TalosMachine: {}. They {lost}. Adopt or reclaim them first", listed(&nodes))
            })
        }
        _ => Some(format!(
            "the Nodes of the cluster could not be read. Machines without an approved TalosMachine {lost}"
        )),
    };
    let is_away = |machine: &&TalosMachine| {
        let mut conditions = machine.status.iter().flat_map(|it| &it.conditions);
        conditions.any(|it| it.type_ == READY && it.reason == CURRENT_CONFIG_UNAVAILABLE)
    };
    let away = approved().filter(is_away).map(TalosMachine::label);
    let away: Vec<_> = away.collect();
    let away = (!away.is_empty()).then(|| {
        format!("Ichor could not read {} at the last check. A machine that accepts neither the old nor the new CAs pauses the rotation", listed(&away))
    });
    let ending = if block.talos == Some(true) {
        issued(client, cluster).await
    } else {
        None
    };
    let earlier = block.cas().filter_map(|ca| {
        let record = cluster.rotated_cas().get(ca)?;
        Some(match record.pass {
            Some(pass) if record.secret == block.secret_ref.name => format!("this continues the rotation of the {ca} at pass {pass:?}, and skips earlier passes"),
            Some(_) => format!("the rotation to the {ca} in Secret {} is not finished. Ichor refuses another one, unless the machines have it already", record.secret),
            None => format!("the {ca} was rotated before, to that in Secret {}", record.secret),
        })
    });
    earlier
        .chain(orphans)
        .chain(away)
        .chain(ending)
        .map(|it| visible(&it))
        .collect()
}

/// Names the access requests whose talosconfigs are still valid.
async fn issued(client: &Client, cluster: &TalosCluster) -> Option<String> {
    let all: Api<TalosAccessRequest> = Api::namespaced(client.clone(), &cluster.namespace()?);
    let all = bounded(
        "reading the access requests",
        all.list(&ListParams::default()),
    )
    .await
    .ok()?;
    let (name, now) = (cluster.name_any(), clock::now());
    let is_valid = |request: &&TalosAccessRequest| {
        let end = request
            .status
            .as_ref()
            .and_then(|it| it.expires_at.as_ref());
        request.spec.cluster_ref.name == name && end.is_some_and(|it| it.0 > now)
    };
    let valid: Vec<_> = all
        .iter()
        .filter(is_valid)
        .map(TalosAccessRequest::name_any)
        .collect();
    (!valid.is_empty()).then(|| {
        format!(
            "the talosconfigs of these access requests end early: {}",
            listed(&valid)
        )
    })
}
