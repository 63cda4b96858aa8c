//! Access to the Kubernetes Node of a machine that runs.

use super::context::{Context, cluster_of};
use crate::access::{AccessRefused, Nodes, OwnNode, node_of};
use ichor_core::machines::{Facts, Reading};
use ichor_crds::TalosMachine;
use kube::ResourceExt;

/// Finds the Node of a machine by the name that the machine has just reported.
pub async fn own_node(context: &Context, facts: &Facts) -> Result<(Nodes, OwnNode), AccessRefused> {
    let (name, boot) = match &facts.reading {
        Reading::Running(seen) => (seen.node_name.as_deref(), seen.boot_id.as_deref()),
        _ => (None, None),
    };
    let (machine, machines) = (&facts.machine, &context.services.machines);
    let uuid = machine.spec.identity.system_uuid();
    let cluster = cluster_of(machine);
    let (nodes, node) = machines.own_node(cluster, name, uuid, None).await?;
    Ok((nodes, node.on_boot(boot)))
}

/// Removes the cordon of a machine that was deleted during a reboot. Nobody would do it later.
pub async fn uncordon_deleted(context: &Context, machine: &TalosMachine) {
    let status = machine.status.as_ref();
    let reboot = status.and_then(|status| status.reboot.as_ref());
    if reboot.is_none_or(|reboot| reboot.cordoned != Some(true)) {
        return;
    }
    let (name, uuid) = (node_of(machine), machine.spec.identity.system_uuid());
    let machines = &context.services.machines;
    let uncordoned = async {
        let found = machines.own_node(cluster_of(machine), name.as_deref(), uuid, None);
        let (nodes, node) = found.await?;
        nodes.uncordon(&node).await
    };
    match uncordoned.await {
        Ok(()) | Err(AccessRefused::NoNode { .. }) => {}
        Err(error) => {
            let machine = machine.name_any();
            tracing::warn!(machine, %error, "the Node of a deleted machine may still be cordoned");
        }
    }
}
