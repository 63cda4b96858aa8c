//! Access to the Kubernetes Node of a machine that runs.

use super::context::Context;
use crate::access::{AccessRefused, Nodes, OwnNode, node_of};
use crate::kit::digest::digest;
use crate::runtime::clock;
use ichor_core::last_change::reboot_record;
use ichor_core::machine_reconciler::{NodeReading, cluster_of, uid};
use ichor_core::machines::{
    Facts, Reading, Report, may_uncordon, node_settings, report_node_failure,
};
use ichor_core::talos::settings::NodeSettings;
use ichor_crds::{MachineRole, TalosMachine};
use kube::ResourceExt;

/// Sets the labels and taints of the Node of a machine that runs. Returns what to write.
pub async fn settle(context: &Context, facts: &Facts, plan: Report) -> Report {
    match set_node(context, facts).await {
        Ok(()) => plan,
        Err(refused) => report_node_failure(facts, plan, refused.to_string(), &context.settings),
    }
}

/// Reads the Node after a change of the machine, and otherwise rarely.
async fn set_node(context: &Context, facts: &Facts) -> Result<(), AccessRefused> {
    let (wanted, now) = (node_settings(facts), clock::monotonic());
    if wanted.is_none() && !may_uncordon(facts) {
        return Ok(());
    }
    let uid = uid(&facts.machine);
    let boot = match &facts.reading {
        Reading::Running(seen) => seen.boot_id.as_deref(),
        _ => None,
    };
    let state = digest((facts.machine.metadata.generation, boot));
    let last = context
        .memory
        .machines
        .with_existing(uid, |it| it.node)
        .flatten();
    if last.is_some_and(|last| !last.is_due(state, wanted.is_some(), now)) {
        return Ok(());
    }
    let is_clean = match own_node(context, facts).await {
        Err(refused) if wanted.is_some() => return Err(refused),
        Err(_) => false,
        Ok((nodes, node)) => {
            // The last label or taint may have been removed while the machine was paused or did not answer.
            let is_worker = facts.machine.spec.role == Some(MachineRole::Worker);
            if let Some(wanted) = wanted.or_else(|| is_worker.then(NodeSettings::default)) {
                nodes.set(&node, &wanted).await?;
            }
            // Its operation may have failed, or have been deleted.
            let is_clean = may_uncordon(facts);
            if is_clean {
                nodes.uncordon(&node).await?;
            }
            is_clean
        }
    };
    let look = NodeReading {
        state,
        at: now,
        is_clean,
    };
    context
        .memory
        .machines
        .with_or_default(uid, |it| it.node = Some(look));
    Ok(())
}

/// Finds the Node of a machine by the name that the machine has just reported.
async fn own_node(context: &Context, facts: &Facts) -> Result<(Nodes, OwnNode), AccessRefused> {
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
    if reboot_record(machine).is_none_or(|reboot| reboot.cordoned != Some(true)) {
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
