//! Finds the machines of a restore from the command line. Nothing is sent or stored.

use super::Saved;
use super::newcomer::{self, Succession, retargeted};
use super::newer_cas::{self, REMEDY};
use super::request::Request;
use crate::access::{Maintenance, Probe, add_to_restore, credential, machine_identity};
use crate::actions::cluster::init::{Candidate, patiently};
use crate::actions::config::ClusterObjects;
use crate::runtime::clock;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures::future::join_all;
use ichor_core::backup::{KEYS_NOT_RUNNING, RecordedKeys};
use ichor_core::cluster::vip;
use ichor_core::cluster::volumes::Wipe;
use ichor_core::common::text::host_of;
use ichor_core::config::encryption::{self, COMPLETE_BUNDLE, lacking};
use ichor_core::machines::{addresses, is_same, node_of};
use ichor_crds::{MachineIdentity, MachineRole, NodeAddress, TalosCluster, TalosMachine};
use ichor_machineconfig::{Config, network};
use ichor_talos::{Connection, Dialer, MachineType};
use kube::ResourceExt as _;
use serde_json::json;

/// The cluster as it is now.
pub(super) struct Survey {
    pub cluster: TalosCluster,
    /// The control planes of the restore, and the workers.
    pub machines: Vec<TalosMachine>,
    /// The new machines among them.
    pub newcomers: Vec<(Succession, Candidate)>,
    /// The control planes in the objects that are not part of the restore.
    pub gone: Vec<String>,
    /// What the restore wipes.
    pub wipe: Wipe,
    /// Warnings about machines whose CA could not be checked.
    pub unchecked: Vec<String>,
}

/// A machine that accepts the certificate of the cluster.
struct Member {
    connection: Connection,
    identity: MachineIdentity,
    role: MachineRole,
    hostname: Option<String>,
}

enum Found {
    Member(Member),
    New(Box<Maintenance>),
}

fn address_of(machine: &TalosMachine) -> Option<NodeAddress> {
    machine.dial_endpoint()?.parse().ok()
}

async fn member(dialer: &Dialer, saved: &Saved, address: NodeAddress) -> Result<Member> {
    let connection = dialer
        .connect(address.ip(), &credential(&saved.bundle)?)
        .await?;
    let (identity, kind, hostname) = tokio::try_join!(
        connection.identity(),
        connection.machine_type(),
        connection.hostname()
    )?;
    let role = if kind == MachineType::Worker {
        MachineRole::Worker
    } else {
        MachineRole::ControlPlane
    };
    Ok(Member {
        connection,
        identity: machine_identity(&identity),
        role,
        hostname,
    })
}

async fn find(dialer: &Dialer, saved: &Saved, address: NodeAddress) -> Result<Found> {
    match member(dialer, saved, address).await {
        Ok(member) if member.role == MachineRole::Worker => {
            bail!("{address} is a worker; list only control planes")
        }
        Ok(member) => Ok(Found::Member(member)),
        Err(error) => match patiently(dialer, address).await {
            Probe::Maintenance(seen) => Ok(Found::New(seen)),
            Probe::Configured => Err(error.context(format!(
                "{address} does not accept the secrets of this cluster. {REMEDY}"
            ))),
            _ => bail!(
                "control plane {address} does not respond. List the ones that remain, or new machines, in --control-planes"
            ),
        },
    }
}

/// Reads the control planes, and plans the configuration of those in maintenance mode.
pub(super) async fn survey(
    dialer: &Dialer,
    saved: &Saved,
    request: &Request,
    keys: Option<&RecordedKeys>,
) -> Result<Survey> {
    let known = saved.objects.iter().flat_map(|it| &it.machines).cloned();
    let (mut old, mut workers): (Vec<_>, Vec<_>) =
        known.partition(|it| it.spec.role == Some(MachineRole::ControlPlane));
    old.sort_by_key(|it| it.spec.hostname.clone());
    let mut listed = request.control_planes.clone();
    if listed.is_empty() {
        listed.extend(old.iter().filter_map(address_of));
    }
    ensure!(
        !listed.is_empty(),
        "no objects say where the control planes are; add --control-planes ADDRESS,..."
    );
    let (mut members, mut new, others) = (
        Vec::new(),
        Vec::new(),
        old.iter().filter_map(address_of).collect::<Vec<_>>(),
    );
    for (address, found) in listed
        .iter()
        .zip(join_all(listed.iter().map(|it| Box::pin(find(dialer, saved, *it)))).await)
    {
        match found? {
            Found::Member(member) => members.push((*address, member)),
            Found::New(seen) => new.push((*address, seen)),
        }
    }
    check_none_left_out(dialer, saved, (&listed, &members), others).await?;
    let witnesses = workers
        .iter()
        .filter_map(address_of)
        .chain(request.workers.iter().copied());
    let unchecked = check_cas(dialer, saved, &members, witnesses.collect()).await?;

    let cluster = match (&saved.objects, members.first()) {
        (Some(objects), _) => objects.cluster.clone(),
        (None, Some((_, member))) if new.is_empty() => described(&member.connection).await?,
        (None, _) => bail!(
            "a machine in maintenance mode needs a configuration. Add --objects FILE, or use talosctl apply-config first"
        ),
    };
    let mut machines = Vec::new();
    let mut wipe = Wipe::of_restore([]);
    for (address, member) in &members {
        let known = old
            .iter()
            .position(|it| is_same(it, &member.identity))
            .map(|at| old.remove(at));
        let mut machine = at(known, &cluster, *address, member)?;
        note_settings(
            &mut machine,
            member.connection.configuration().await?.as_deref(),
        );
        if let Some(node) = node_of(&machine) {
            let added = add_to_restore(&mut wipe, node, &member.connection).await;
            added.map_err(|it| anyhow!("{address}: {}", it.message()))?;
        }
        machines.push(machine);
    }
    ensure!(
        !keys.is_some_and(|keys| keys.are_missing_on(machines.iter())),
        KEYS_NOT_RUNNING
    );
    let newcomers = match &saved.objects {
        Some(objects) => newcomer::plan((objects, &saved.secrets), &mut old, &new, request)?,
        None => Vec::new(),
    };
    machines.extend(newcomers.iter().map(|it| it.1.machine.clone()));
    if let Some(objects) = &saved.objects {
        let successions: Vec<_> = newcomers.iter().map(|it| it.0.clone()).collect();
        let planned = retargeted(objects, &successions);
        let (remaining, added) = machines.split_at_mut(members.len());
        for machine in added {
            let (rendered, _) = planned.objects(machine).first(&saved.secrets)?;
            check_keys(&Config::parse(rendered.text())?, remaining, keys)?;
            note_settings(machine, Some(rendered.text()));
        }
        check_endpoint(objects, &machines)?;
    }
    for address in &request.workers {
        let member = member(dialer, saved, *address)
            .await
            .with_context(|| format!("worker {address}"))?;
        ensure!(
            member.role == MachineRole::Worker,
            "{address} is a control plane; list it in --control-planes"
        );
        workers.retain(|it| !is_same(it, &member.identity));
        workers.push(at(None, &cluster, *address, &member)?);
    }
    machines.append(&mut workers);
    for (index, machine) in machines.iter().enumerate() {
        let name = machine.name_any();
        ensure!(
            machines[..index].iter().all(|it| it.name_any() != name),
            "machine {name} is listed twice"
        );
    }
    Ok(Survey {
        cluster,
        machines,
        newcomers,
        wipe,
        unchecked,
        gone: old.iter().map(TalosMachine::name_any).collect(),
    })
}

/// Fails if the cluster has other CAs than the restore. If no control plane is left, the workers show that. Returns a warning for
/// each machine whose CA cannot be read.
async fn check_cas(
    dialer: &Dialer,
    saved: &Saved,
    members: &[(NodeAddress, Member)],
    workers: Vec<NodeAddress>,
) -> Result<Vec<String>> {
    let mut unchecked = Vec::new();
    for (address, member) in members {
        unchecked.extend(check_ca(saved, *address, member).await?);
    }
    if !members.is_empty() {
        return Ok(unchecked);
    }
    let read = join_all(
        workers
            .iter()
            .map(|it| Box::pin(member(dialer, saved, *it))),
    )
    .await;
    let mut read = workers.iter().zip(read);
    if let Some((address, worker)) = read.find_map(|(address, it)| Some((address, it.ok()?))) {
        return check_ca(saved, *address, &worker).await.map(Vec::from_iter);
    }
    let probes = join_all(workers.iter().map(|it| Box::pin(patiently(dialer, *it)))).await;
    match workers
        .iter()
        .zip(probes)
        .find(|it| matches!(it.1, Probe::Configured))
    {
        Some((address, _)) => bail!(
            "worker {address} does not accept the secrets of this cluster. {REMEDY}. If it has left the cluster, switch it off"
        ),
        None => Ok(unchecked),
    }
}

async fn check_ca(saved: &Saved, address: NodeAddress, member: &Member) -> Result<Option<String>> {
    let config = member.connection.configuration().await?;
    newer_cas::check(&saved.bundle, address, config.as_deref(), clock::now())
}

/// Fails if a control plane runs that is not `listed`. It may be one of the `others`, or one that the `members` have discovered.
async fn check_none_left_out(
    dialer: &Dialer,
    saved: &Saved,
    (listed, members): (&[NodeAddress], &[(NodeAddress, Member)]),
    mut others: Vec<NodeAddress>,
) -> Result<()> {
    for (_, member) in members {
        let discovered = member
            .connection
            .cluster_members()
            .await
            .unwrap_or_default()
            .into_iter();
        others.extend(
            discovered
                .filter(|it| it.control_plane)
                .flat_map(|it| it.addresses)
                .map(NodeAddress::from),
        );
    }
    others.retain(|it| !listed.contains(it));
    others.sort_unstable();
    others.dedup();
    for (address, other) in others
        .iter()
        .zip(join_all(others.iter().map(|it| Box::pin(member(dialer, saved, *it)))).await)
    {
        let is_left_out = |it: Member| {
            it.role == MachineRole::ControlPlane
                && members
                    .iter()
                    .all(|listed| listed.1.identity != it.identity)
        };
        ensure!(
            !other.is_ok_and(is_left_out),
            "control plane {address} still runs, and would keep the old etcd. Add it to --control-planes, or switch it off"
        );
    }
    Ok(())
}

/// Fails if none of the control planes of the restore can answer at the endpoint [endpoint-survives].
fn check_endpoint(objects: &ClusterObjects, control_planes: &[TalosMachine]) -> Result<()> {
    let cluster = &objects.cluster;
    if let Some(why) = vip::missing_in_restore(cluster, &objects.patches, control_planes) {
        bail!(why);
    }
    let host = host_of(&cluster.spec.endpoint);
    let has_host = |it: &TalosMachine| addresses(it).any(|it| it.to_string() == host);
    ensure!(
        !objects.machines.iter().any(has_host) || control_planes.iter().any(has_host),
        "the endpoint of the cluster is {host}, so one of the control planes must have this address"
    );
    Ok(())
}

/// Fails if a new control plane would lack encryption keys or issuers of those that remain [keys-never-change].
fn check_keys(new: &Config, remaining: &[TalosMachine], keys: Option<&RecordedKeys>) -> Result<()> {
    ensure!(
        !keys.is_some_and(|keys| keys.loses_issuers(new)),
        "the secrets bundle lacks the token issuers of this snapshot. Add --bundle with a complete one ({COMPLETE_BUNDLE})"
    );
    for machine in remaining {
        if let Some(lacks) = machine
            .status
            .as_ref()
            .and_then(|status| lacking(new, &status.cluster_settings))
        {
            bail!(
                "the secrets bundle lacks what {} runs: {lacks}. Add --bundle with a complete one ({COMPLETE_BUNDLE})",
                machine.label()
            );
        }
    }
    Ok(())
}

/// Writes the virtual addresses and the encryption of a configuration into the status, as the controller does [endpoint-survives].
fn note_settings(machine: &mut TalosMachine, configuration: Option<&str>) {
    let config = configuration.and_then(|it| Config::parse(it).ok());
    let addresses = config.iter().flat_map(network::virtual_addresses);
    let status = machine.status.get_or_insert_default();
    status.virtual_addresses = addresses.map(|it| it.to_string()).collect();
    status.cluster_settings = config.iter().flat_map(encryption::report).collect();
    // Only the snapshot says whether there are unencrypted objects after the restore.
    status
        .cluster_settings
        .retain(|entry| entry.setting != encryption::IDENTITY);
}

/// Returns the object of a machine at its current address.
fn at(
    known: Option<TalosMachine>,
    cluster: &TalosCluster,
    address: NodeAddress,
    member: &Member,
) -> Result<TalosMachine> {
    let new = || {
        serde_json::from_value(json!({
            "metadata": {"name": member.identity.uuid.to_lowercase()},
            "spec": {
                "identity": member.identity, "approval": "Approved", "role": member.role, "hostname": member.hostname,
                "clusterRef": {"name": cluster.name_any()},
            },
        }))
    };
    let mut machine = known.map_or_else(new, Ok)?;
    (machine.spec.endpoint, machine.status) = (Some(address.to_string()), None);
    Ok(machine)
}

/// Returns the cluster of a control plane, as far as a restore needs it.
async fn described(connection: &Connection) -> Result<TalosCluster> {
    let (info, text) = tokio::try_join!(connection.cluster_info(), connection.configuration())?;
    let config = text.and_then(|it| Config::parse(&it).ok());
    let endpoint = config.as_ref().and_then(network::endpoint);
    let (info, endpoint) = info.zip(endpoint).context(
        "the configuration of the first control plane has no name or endpoint of its cluster",
    )?;
    Ok(serde_json::from_value(json!({
        "metadata": {"name": info.name},
        "spec": {"endpoint": endpoint, "talosVersion": "", "kubernetesVersion": "", "secretsBundleRef": {"name": ""}, "kubernetesAccess": "bundle"},
    }))?)
}
