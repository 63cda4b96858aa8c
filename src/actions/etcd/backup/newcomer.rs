//! A machine in maintenance mode takes the place of a lost control plane: it gets its host name, static addresses, labels and patches.

use super::request::Request;
use crate::access::{Factory, Maintenance};
use crate::actions::cluster::init::{Candidate, check_installer, sighted};
use crate::actions::config::ClusterObjects;
use crate::actions::files::git_folder::documents;
use crate::actions::machine::approval::{ApprovalRequest, Installation};
use anyhow::{Context as _, Result, bail};
use ichor_core::common::version::too_old;
use ichor_core::config::image::{Source, schematic_to_register};
use ichor_core::machines::{addresses, is_same};
use ichor_core::setup::init::{install_image, moves_to};
use ichor_crds::{
    Hardware, MachineRole, MachineTarget, NodeAddress, TalosClusterSpec, TalosMachine,
    TalosMachineSpec, TalosMachineStatus,
};
use ichor_machineconfig::Secrets;
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// A machine that a person has confirmed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Succession {
    /// Name of the lost TalosMachine. It is that of the new one if only a disk was lost.
    pub old: String,
    /// Name of the new one.
    pub new: String,
    /// Its address in maintenance mode.
    pub address: String,
    /// Whether its configuration is recorded [at-most-once].
    pub is_sent: bool,
}

/// Gives each machine the place of one in `old`: its own, that with its address, or else the first.
pub(super) fn plan(
    (objects, secrets): (&ClusterObjects, &Secrets),
    old: &mut Vec<TalosMachine>,
    new: &[(NodeAddress, Box<Maintenance>)],
    request: &Request,
) -> Result<Vec<(Succession, Candidate)>> {
    let mut places: Vec<Option<TalosMachine>> = vec![None; new.len()];
    let rules: [fn(&TalosMachine, NodeAddress, &Maintenance) -> bool; 3] = [
        |old, _, seen| is_same(old, &seen.identity),
        |old, address, _| addresses(old).any(|it| it == address),
        |_, _, _| true,
    ];
    for fits in rules {
        for (place, (address, seen)) in places.iter_mut().zip(new).filter(|it| it.0.is_none()) {
            *place = old
                .iter()
                .position(|it| fits(it, *address, seen))
                .map(|at| old.remove(at));
        }
    }
    let planned = new.iter().zip(places).map(|((address, seen), old)| {
        let old = old.with_context(|| format!("no lost control plane is left for {address}. Add it after the restore, with ichor machine add"))?;
        successor((objects, secrets), &old, (*address, seen), request).with_context(|| format!("machine {address}"))
    });
    planned.collect()
}

fn successor(
    (objects, secrets): (&ClusterObjects, &Secrets),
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
    let given = |values: &[(NodeAddress, String)]| {
        values
            .iter()
            .find(|it| it.0 == address)
            .map(|it| it.1.clone())
    };
    let network = old.spec.network.clone().unwrap_or_default();
    let mut machine = sighted(&cluster.name_any(), address, seen)?;
    let wanted = ApprovalRequest {
        role: Some(MachineRole::ControlPlane),
        hostname: old.spec.hostname.clone(),
        disk: given(&request.disks),
        link: given(&request.links).or(network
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
    // No component may be older than the objects in the snapshot.
    machine.status.get_or_insert_default().kubernetes_version = old
        .status
        .as_ref()
        .and_then(|it| it.kubernetes_version.clone());

    let succession = Succession {
        old: old.name_any(),
        new: machine.name_any(),
        address: address.to_string(),
        is_sent: false,
    };
    let objects = retargeted(objects, std::slice::from_ref(&succession)).objects(&machine);
    let (rendered, claims) = objects.first(secrets)?;
    check_installer(&machine, &rendered)?;
    if let Some(moved) = moves_to(address.ip(), &claims) {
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

/// Returns the objects with the new machines in the targets of patches and storages.
pub(super) fn retargeted(objects: &ClusterObjects, successions: &[Succession]) -> ClusterObjects {
    let mut objects = objects.clone();
    let patches = objects.patches.iter_mut().map(|it| &mut it.spec.target);
    let targets = patches
        .chain(objects.storages.iter_mut().map(|it| &mut it.spec.target))
        .flatten();
    for name in targets.flat_map(|it: &mut MachineTarget| &mut it.machines) {
        if let Some(succession) = successions.iter().find(|it| it.old == *name) {
            name.clone_from(&succession.new);
        }
    }
    objects
}

/// Returns the objects that the restored cluster lacks, as YAML: the patches and storages with new targets, and the new machines.
pub(super) fn changes(
    objects: &ClusterObjects,
    successions: &[Succession],
    machines: &[TalosMachine],
) -> Result<String> {
    let (new, mut changed) = (retargeted(objects, successions), Vec::new());
    for (_, mut patch) in objects
        .patches
        .iter()
        .zip(new.patches)
        .filter(|(old, new)| *old != new)
    {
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
    for machine in machines
        .iter()
        .filter(|it| successions.iter().any(|one| one.new == it.name_any()))
    {
        changed.push(serde_json::to_value(TalosMachine {
            status: None::<TalosMachineStatus>,
            ..machine.clone()
        })?);
    }
    documents(changed.into_iter().map(|it| {
        let metadata = &it["metadata"];
        let metadata = json!({"name": metadata["name"], "namespace": metadata["namespace"], "labels": metadata["labels"].as_object().cloned().unwrap_or_default()});
        json!({"apiVersion": it["apiVersion"], "kind": it["kind"], "metadata": metadata, "spec": it["spec"]})
    }))
}

/// Sends the schematic of a cluster to its Image Factory, unless a new machine has booted it.
pub(super) async fn register_schematic(
    cluster: &TalosClusterSpec,
    hardware: &Hardware,
) -> Result<()> {
    let source = Source::of_cluster(cluster).map_err(anyhow::Error::msg)?;
    if let Some(registration) = source.and_then(|it| schematic_to_register(it, hardware)) {
        Factory::prepare(&registration, &cluster.talos_version, true).await?;
    }
    Ok(())
}
