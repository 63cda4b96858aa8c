//! Plans how machines in maintenance mode replace lost control planes during a restore.
//!
//! A new machine inherits the host name, the static addresses, the labels and the patches of the
//! control plane that it replaces.

use super::Saved;
use super::request::Request;
use crate::access::{Factory, Maintenance};
use crate::actions::cluster::init::{Candidate, check_installer, discovered_machine};
use crate::actions::config::ClusterObjects;
use crate::actions::files::git_folder::documents;
use crate::actions::machine::approval::{ApprovalRequest, Installation};
use anyhow::{Context as _, Result, bail};
use ichor_core::MachineExt as _;
use ichor_core::cluster::authorities::post_quantum_problem;
use ichor_core::common::version::too_old;
use ichor_core::config::image::{Source, schematic_to_register};
use ichor_core::machines::{addresses, is_same};
use ichor_core::setup::init::{install_image, moves_to};
use ichor_crds::{
    Hardware, MachineRole, MachineTarget, NodeAddress, TalosClusterSpec, TalosMachine,
    TalosMachineSpec, TalosMachineStatus,
};
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The replacement of a lost control plane by a machine in maintenance mode.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Succession {
    /// The name of the lost TalosMachine. It equals `new` if the machine has only lost its disk.
    pub old: String,
    /// The name of the new TalosMachine.
    pub new: String,
    /// The address of the new machine in maintenance mode.
    pub address: String,
    /// Whether the configuration may have been sent. This is stored before the call, so that the
    /// configuration is never sent twice [at-most-once].
    pub is_sent: bool,
}

/// Assigns a lost control plane from `old` to each machine in `new`, and removes it from `old`.
///
/// A machine replaces the control plane with the same identity. Failing that, it replaces the
/// control plane with the same address, or else the first that is left.
pub(super) fn plan(
    (objects, saved): (&ClusterObjects, &Saved),
    old: &mut Vec<TalosMachine>,
    new: &[(NodeAddress, Box<Maintenance>)],
    request: &Request,
) -> Result<Vec<(Succession, Candidate)>> {
    let mut predecessors: Vec<Option<TalosMachine>> = vec![None; new.len()];
    // Each rule is tried for all machines before the next, so that a weak match cannot take a
    // control plane that another machine matches better.
    let rules: [fn(&TalosMachine, NodeAddress, &Maintenance) -> bool; 3] = [
        |old, _, seen| is_same(old, &seen.identity),
        |old, address, _| addresses(old).any(|known| known == address),
        |_, _, _| true,
    ];
    for fits in rules {
        for (predecessor, (address, seen)) in predecessors.iter_mut().zip(new) {
            if predecessor.is_none() {
                *predecessor = old
                    .iter()
                    .position(|lost| fits(lost, *address, seen))
                    .map(|index| old.remove(index));
            }
        }
    }
    let planned = new.iter().zip(predecessors).map(|((address, seen), old)| {
        let old = old.with_context(|| {
            format!("no lost control plane is left for {address}. Add it after the restore, with ichor machine add")
        })?;
        plan_successor((objects, saved), &old, (*address, seen), request)
            .with_context(|| format!("machine {address}"))
    });
    planned.collect()
}

/// Builds the TalosMachine for the machine at `address` that replaces the control plane `old`.
fn plan_successor(
    (objects, saved): (&ClusterObjects, &Saved),
    old: &TalosMachine,
    (address, seen): (NodeAddress, &Maintenance),
    request: &Request,
) -> Result<(Succession, Candidate)> {
    let cluster = &objects.cluster;
    if let Some((release, contract)) = too_old(&seen.talos_version, &cluster.spec) {
        bail!(
            "it runs Talos {release}, which is older than {contract} of its cluster. Boot a newer image"
        );
    }
    let is_post_quantum = saved.own_bundle()?.is_post_quantum();
    if let Some(why) = post_quantum_problem(&seen.talos_version).filter(|_| is_post_quantum) {
        bail!("{why}. Boot a newer image");
    }
    let value_for_machine = |values: &[(NodeAddress, String)]| {
        values
            .iter()
            .find(|(target, _)| *target == address)
            .map(|(_, value)| value.clone())
    };
    let network = old.spec.network.clone().unwrap_or_default();
    let mut machine = discovered_machine(&cluster.name_any(), address, seen)?;
    let wanted = ApprovalRequest {
        role: Some(MachineRole::ControlPlane),
        hostname: old.spec.hostname.clone(),
        disk: value_for_machine(&request.disks),
        link: value_for_machine(&request.links).or(network
            .interface
            .filter(|mac| seen.identity.macs.contains(mac))),
        addresses: network.addresses,
        ..ApprovalRequest::default()
    };
    let mut approval = wanted.plan(&machine)?;
    if let Some(new) = &mut approval.spec.network {
        new.routes = network.routes;
    }
    if !network.nameservers.is_empty() {
        approval.spec.network.get_or_insert_default().nameservers = network.nameservers;
    }
    if let Some(install) = &mut approval.spec.install {
        install.image = install_image(&seen.hardware, &seen.talos_version, &cluster.spec)
            .map_err(anyhow::Error::msg)?;
    }
    let TalosMachineSpec {
        identity,
        endpoint,
        maintenance_fingerprint,
        install,
        network,
        ..
    } = approval.spec.clone();
    machine.spec = TalosMachineSpec {
        identity,
        endpoint,
        maintenance_fingerprint,
        install,
        network,
        ..old.spec.clone()
    };
    machine.metadata.labels.clone_from(&old.metadata.labels);
    machine
        .metadata
        .namespace
        .clone_from(&cluster.metadata.namespace);
    // Start with the Kubernetes version of the lost machine, because no component may be older than
    // the objects in the snapshot.
    machine.status.get_or_insert_default().kubernetes_version =
        old.kubernetes_version().map(str::to_owned);

    let succession = Succession {
        old: old.name_any(),
        new: machine.name_any(),
        address: address.to_string(),
        is_sent: false,
    };
    let objects = with_new_targets(objects, std::slice::from_ref(&succession)).objects(&machine);
    let first = objects.render_first_despite_harm(&saved.secrets)?;
    check_installer(&machine, &first.rendered, is_post_quantum)?;
    if let Some(moved) = moves_to(address.ip(), &first.claims) {
        machine.spec.endpoint = Some(moved.to_string());
    }
    let installation = Installation::of(&objects, &approval.disk, Vec::new())?;
    Ok((
        succession,
        Candidate {
            address,
            machine,
            approval,
            installation,
        },
    ))
}

/// Returns a copy of the objects in which patches and TalosStorages target the new machines
/// instead of the lost ones.
pub(super) fn with_new_targets(
    objects: &ClusterObjects,
    successions: &[Succession],
) -> ClusterObjects {
    let mut objects = objects.clone();
    let patches = objects
        .patches
        .iter_mut()
        .map(|patch| &mut patch.spec.target);
    let targets = patches
        .chain(
            objects
                .storages
                .iter_mut()
                .map(|storage| &mut storage.spec.target),
        )
        .flatten();
    for name in targets.flat_map(|target: &mut MachineTarget| &mut target.machines) {
        if let Some(succession) = successions
            .iter()
            .find(|succession| succession.old == *name)
        {
            name.clone_from(&succession.new);
        }
    }
    objects
}

/// Returns the YAML that a user must apply to the restored cluster: the patches and TalosStorages
/// whose targets have changed, and the new machines.
pub(super) fn follow_up_manifests(
    objects: &ClusterObjects,
    successions: &[Succession],
    machines: &[TalosMachine],
) -> Result<String> {
    let new = with_new_targets(objects, successions);
    let mut changed = Vec::new();
    for (_, mut patch) in objects
        .patches
        .iter()
        .zip(new.patches)
        .filter(|(old, new)| *old != new)
    {
        // The text was read from a Secret, and must not be written to a file.
        if patch.spec.secret_ref.is_some() {
            patch.spec.patch.clear();
        }
        changed.push(serde_json::to_value(patch)?);
    }
    for (_, storage) in objects
        .storages
        .iter()
        .zip(new.storages)
        .filter(|(old, new)| *old != new)
    {
        changed.push(serde_json::to_value(storage)?);
    }
    for machine in machines.iter().filter(|machine| {
        successions
            .iter()
            .any(|succession| succession.new == machine.name_any())
    }) {
        changed.push(serde_json::to_value(TalosMachine {
            status: None::<TalosMachineStatus>,
            ..machine.clone()
        })?);
    }
    documents(changed.into_iter().map(|object| as_manifest(&object)))
}

/// Reduces an object to the fields that belong in a manifest.
fn as_manifest(object: &Value) -> Value {
    let metadata = &object["metadata"];
    let labels = metadata["labels"].as_object().cloned().unwrap_or_default();
    json!({
        "apiVersion": object["apiVersion"],
        "kind": object["kind"],
        "metadata": {
            "name": metadata["name"],
            "namespace": metadata["namespace"],
            "labels": labels,
        },
        "spec": object["spec"],
    })
}

/// Registers the cluster's schematic with its Image Factory, unless the new machine has booted an
/// image of that schematic.
pub(super) async fn register_schematic(
    cluster: &TalosClusterSpec,
    hardware: &Hardware,
) -> Result<()> {
    let source = Source::of_cluster(cluster).map_err(anyhow::Error::msg)?;
    if let Some(registration) = source.and_then(|source| schematic_to_register(source, hardware)) {
        Factory::prepare(&registration, &cluster.talos_version, true).await?;
    }
    Ok(())
}
