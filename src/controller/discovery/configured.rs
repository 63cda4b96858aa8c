//! Finds out whether a configured machine is a member of a cluster.

use super::Context;
use super::round::Round;
use crate::access::{ClusterCheck, Machines, Managed};
use crate::kit::Key;
use ichor_core::setup::discovery::{Finding, KubernetesNode, Membership, report_configured};
use std::net::IpAddr;

/// Returns what is reported about a machine that requires a client certificate.
pub async fn inspect(
    context: &Context,
    round: &Round<'_>,
    address: IpAddr,
) -> anyhow::Result<Option<Finding>> {
    // The address of a TalosMachine is not an orphan's (record 0136, amendment).
    if round.known.has_address(address) {
        return Ok(None);
    }
    let membership = membership(context, round, address).await?;
    let place = round.place(address);
    Ok(report_configured(place, &membership, &round.known))
}

async fn membership(
    context: &Context,
    round: &Round<'_>,
    address: IpAddr,
) -> anyhow::Result<Membership> {
    let machines = &context.services.machines;
    let clusters = round.managed(context).await?;
    if !clusters.iter().any(|cluster| cluster.name == round.name) {
        // Its secrets cannot be read, so its members cannot be recognised.
        return Ok(Membership::Unclear);
    }
    // Most configured machines belong to the cluster in whose networks they are.
    let (own, others): (Vec<_>, Vec<_>) = clusters
        .iter()
        .partition(|cluster| cluster.name == round.name);
    for cluster in own.into_iter().chain(others) {
        match machines.check_cluster(cluster, address).await {
            ClusterCheck::OtherCa => {}
            ClusterCheck::Member {
                identity,
                node_name,
            } if cluster.name == round.name => {
                // It may have got its TalosMachine after the round began.
                let key = Key::uuid(&identity);
                if key.is_some_and(|key| !context.stored.find(&key).is_empty()) {
                    return Ok(Membership::Unclear);
                }
                return Ok(Membership::Own {
                    uuid: identity.system_uuid(),
                    node: node(machines, cluster, node_name.as_deref()).await,
                });
            }
            ClusterCheck::Member { .. } | ClusterCheck::Unclear => return Ok(Membership::Unclear),
        }
    }
    Ok(Membership::Foreign)
}

async fn node(machines: &Machines, cluster: &Managed, name: Option<&str>) -> KubernetesNode {
    let Some(name) = name else {
        return KubernetesNode::Missing;
    };
    match machines.node(cluster, name).await {
        Ok(Some(node)) => KubernetesNode::Found {
            system_uuid: node.system_uuid,
        },
        Ok(None) => KubernetesNode::Missing,
        Err(_) => KubernetesNode::Unclear,
    }
}
