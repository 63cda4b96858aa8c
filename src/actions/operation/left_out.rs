//! Names the machines that a rotation leaves behind, and those that would pause it.

use super::access::{PODS, as_administrator};
use crate::actions::rows::visible;
use ichor_core::machines::node_of;
use ichor_core::support::text::listed;
use ichor_crds::conditions::{READY, machine::CURRENT_CONFIG_UNAVAILABLE};
use ichor_crds::{TalosCluster, TalosMachine};
use kube::{Client, ResourceExt as _};

/// Returns the warnings for the plan of a rotation. An orphan is known by its Node.
pub(super) async fn warnings(
    client: &Client,
    cluster: &TalosCluster,
    machines: &[TalosMachine],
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
    let away = approved()
        .filter(is_away)
        .map(|it| it.spec.hostname.clone().unwrap_or_else(|| it.name_any()));
    let away: Vec<_> = away.collect();
    let away = (!away.is_empty()).then(|| {
        format!("Ichor could not read {} at the last check. A machine that accepts neither the old nor the new CAs pauses the rotation", listed(&away))
    });
    orphans
        .into_iter()
        .chain(away)
        .map(|it| visible(&it))
        .collect()
}
