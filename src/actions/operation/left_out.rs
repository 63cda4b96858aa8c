//! Warns about the machines and credentials that a CA rotation would leave behind, and about the
//! machines that would pause the rotation.

use super::access::{API_TIMEOUT, as_administrator};
use crate::actions::api::error::bounded;
use crate::actions::text::rows::visible;
use crate::runtime::clock;
use ichor_core::common::text::listed;
use ichor_core::common::version::Feature;
use ichor_core::machines::node_of;
use ichor_core::{HasConditions as _, MachineExt as _};
use ichor_crds::conditions::{READY, machine::CURRENT_CONFIG_UNAVAILABLE};
use ichor_crds::{CaRotation, ClusterCa, TalosAccessRequest, TalosCluster, TalosMachine};
use ichor_machineconfig::contract_of;
use kube::Api;
use kube::api::ListParams;
use kube::{Client, ResourceExt as _};

/// Returns the warnings for the preview of a CA rotation.
pub(super) async fn warnings(
    client: &Client,
    cluster: &TalosCluster,
    machines: &[TalosMachine],
    rotation: &CaRotation,
) -> Vec<String> {
    let concerns_workers = rotation.cas().any(|ca| ca != ClusterCa::Etcd);
    let orphans = if concerns_workers {
        orphan_warning(client, cluster, machines).await
    } else {
        None
    };
    let concerned = machines
        .iter()
        .filter(|machine| concerns_workers || machine.is_control_plane());
    let unreachable = unreachable_warning(concerned);
    let contract = contract_of(&cluster.spec);
    let lacks_etcd_document =
        rotation.etcd == Some(true) && !Feature::EtcdDocuments.is_in_contract(contract);
    let old_contract = lacks_etcd_document.then(|| {
        format!(
            "contract {contract} has no EtcdCAConfig. Unless each control plane has that document, the rotation fails before it changes anything. ichor config migrate leads to v1.15"
        )
    });
    let talosconfigs = if rotation.talos == Some(true) {
        talosconfig_warning(client, cluster).await
    } else {
        None
    };
    ClusterCa::ALL
        .into_iter()
        .filter_map(|ca| earlier_rotation_warning(cluster, rotation, ca))
        .chain(old_contract)
        .chain(orphans)
        .chain(unreachable)
        .chain(talosconfigs)
        .map(|warning| visible(&warning))
        .collect()
}

/// Names the Nodes that have no approved TalosMachine. Their machines would not get the new CAs.
async fn orphan_warning(
    client: &Client,
    cluster: &TalosCluster,
    machines: &[TalosMachine],
) -> Option<String> {
    let consequence = "keep the old CAs, drop out of the cluster, and can no longer be reclaimed with its secrets";
    let read_node_names =
        async { anyhow::Ok(as_administrator(client, cluster).await?.names().await?) };
    let Ok(Ok(mut nodes)) = tokio::time::timeout(API_TIMEOUT, read_node_names).await else {
        return Some(format!(
            "the Nodes of the cluster could not be read. Machines without an approved TalosMachine {consequence}"
        ));
    };
    let managed_nodes: Vec<_> = machines
        .iter()
        .filter(|machine| machine.is_approved())
        .filter_map(node_of)
        .collect();
    nodes.retain(|node| !managed_nodes.contains(node));
    if nodes.is_empty() {
        return None;
    }
    Some(format!(
        "these Nodes have no approved TalosMachine: {}. They {consequence}. Adopt or reclaim them first",
        listed(&nodes)
    ))
}

/// Names the approved machines whose configuration Ichor could not read at the last check.
fn unreachable_warning<'a>(machines: impl Iterator<Item = &'a TalosMachine>) -> Option<String> {
    let is_unreachable = |machine: &TalosMachine| {
        machine.conditions().iter().any(|condition| {
            condition.type_ == READY && condition.reason == CURRENT_CONFIG_UNAVAILABLE
        })
    };
    let names: Vec<_> = machines
        .filter(|machine| machine.is_approved() && is_unreachable(machine))
        .map(TalosMachine::label)
        .collect();
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "Ichor could not read {} at the last check. A machine that accepts neither the old nor the new CAs pauses the rotation",
        listed(&names)
    ))
}

/// Says how `rotation` relates to the last rotation of a CA, if that CA was rotated before.
fn earlier_rotation_warning(
    cluster: &TalosCluster,
    rotation: &CaRotation,
    ca: ClusterCa,
) -> Option<String> {
    let last_rotation = cluster.rotated_cas().get(ca)?;
    let finish = format!(
        "ichor cluster rotate-ca {} --{}",
        cluster.name_any(),
        ca.field()
    );
    if !rotation.cas().any(|named| named == ca) {
        return last_rotation.pass.map(|_| {
            format!("the rotation of the {ca} is not finished, and the new secrets bundle fits only once it is: {finish}")
        });
    }
    Some(match last_rotation.pass {
        Some(pass) if last_rotation.secret == rotation.secret_ref.name => format!(
            "this continues the rotation of the {ca} at pass {pass:?}, and skips earlier passes"
        ),
        Some(_) => format!(
            "the rotation to the {ca} in Secret {} is not finished. Unless the machines already use your new CA, this operation will fail. First run {finish}",
            last_rotation.secret
        ),
        None => format!(
            "the {ca} was rotated before, and the current one is in Secret {}",
            last_rotation.secret
        ),
    })
}

/// Names the access requests whose talosconfigs are still valid. They stop working when the Talos
/// CA is rotated.
async fn talosconfig_warning(client: &Client, cluster: &TalosCluster) -> Option<String> {
    let api: Api<TalosAccessRequest> = Api::namespaced(client.clone(), &cluster.namespace()?);
    let requests = bounded(
        "reading the access requests",
        api.list(&ListParams::default()),
    )
    .await
    .ok()?;
    let name = cluster.name_any();
    let now = clock::now();
    let is_valid = |request: &&TalosAccessRequest| {
        let expires_at = request
            .status
            .as_ref()
            .and_then(|status| status.expires_at.as_ref());
        request.spec.cluster_ref.name == name && expires_at.is_some_and(|time| time.0 > now)
    };
    let valid: Vec<_> = requests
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
