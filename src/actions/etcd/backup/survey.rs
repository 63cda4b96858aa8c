//! Finds and checks the machines for a restore from the command line. No machine is changed, and
//! nothing is stored.

use super::Saved;
use super::newcomer::{self, Succession, with_new_targets};
use super::newer_cas::{self, ROTATED_CA_ADVICE};
use super::request::Request;
use crate::access::{Maintenance, Probe, add_to_restore, credential, machine_identity};
use crate::actions::cluster::init::{Candidate, probe_with_retries};
use crate::actions::config::ClusterObjects;
use crate::runtime::clock;
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures::future::join_all;
use ichor_core::MachineExt as _;
use ichor_core::backup::{KEYS_NOT_RUNNING, RecordedKeys};
use ichor_core::cluster::vip;
use ichor_core::cluster::volumes::Wipe;
use ichor_core::common::text::host_of;
use ichor_core::config::configuration::{ConfigurationError, First};
use ichor_core::config::encryption::{self, COMPLETE_BUNDLE, lacking};
use ichor_core::machines::{addresses, is_same, node_of};
use ichor_crds::{MachineIdentity, MachineRole, NodeAddress, TalosCluster, TalosMachine};
use ichor_machineconfig::{Config, network};
use ichor_talos::{Connection, Dialer, MachineType};
use kube::ResourceExt as _;
use serde_json::json;

/// The current state of the cluster that is to be restored.
pub(super) struct Survey {
    pub cluster: TalosCluster,
    /// The control planes of the restore, and the workers.
    pub machines: Vec<TalosMachine>,
    /// The machines in maintenance mode that replace lost control planes. They are also in
    /// `machines`.
    pub newcomers: Vec<(Succession, Candidate)>,
    /// The control planes in the objects that are not part of the restore.
    pub gone: Vec<String>,
    /// What the restore wipes.
    pub wipe: Wipe,
    /// Warnings about machines whose CA could not be checked.
    pub unchecked: Vec<String>,
    /// Warnings about harmful values that the new machines get.
    pub harms: Vec<String>,
}

/// A machine that accepts the certificate of the cluster.
struct Member {
    connection: Connection,
    identity: MachineIdentity,
    role: MachineRole,
    hostname: Option<String>,
}

/// What responds at the address of a control plane.
enum Found {
    Member(Member),
    /// A machine in maintenance mode.
    New(Box<Maintenance>),
}

fn address_of(machine: &TalosMachine) -> Option<NodeAddress> {
    machine.dial_endpoint()?.parse().ok()
}

/// Connects to a machine with the cluster's credentials, and reads its identity and role.
async fn read_member(dialer: &Dialer, saved: &Saved, address: NodeAddress) -> Result<Member> {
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

/// Finds out what runs at the address of a control plane. Fails unless it is a control plane of
/// this cluster or a machine in maintenance mode.
async fn identify_control_plane(
    dialer: &Dialer,
    saved: &Saved,
    address: NodeAddress,
) -> Result<Found> {
    match read_member(dialer, saved, address).await {
        Ok(member) if member.role == MachineRole::Worker => {
            bail!("{address} is a worker; list only control planes")
        }
        Ok(member) => Ok(Found::Member(member)),
        Err(error) => match probe_with_retries(dialer, address).await {
            Probe::Maintenance(seen) => Ok(Found::New(seen)),
            Probe::Configured => Err(error.context(format!(
                "{address} does not accept the secrets of this cluster. {ROTATED_CA_ADVICE}"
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
    snapshot_keys: Option<&RecordedKeys>,
) -> Result<Survey> {
    let known = saved
        .objects
        .iter()
        .flat_map(|objects| &objects.machines)
        .cloned();
    // A saved control plane leaves this list once it is found running or gets a successor.
    let (mut unmatched_control_planes, mut workers): (Vec<_>, Vec<_>) =
        known.partition(TalosMachine::is_control_plane);
    unmatched_control_planes.sort_by_key(|machine| machine.spec.hostname.clone());
    let mut listed = request.control_planes.clone();
    if listed.is_empty() {
        listed.extend(unmatched_control_planes.iter().filter_map(address_of));
    }
    ensure!(
        !listed.is_empty(),
        "no objects say where the control planes are; add --control-planes ADDRESS,..."
    );
    let other_addresses: Vec<_> = unmatched_control_planes
        .iter()
        .filter_map(address_of)
        .collect();
    let mut members = Vec::new();
    let mut new = Vec::new();
    let reads = listed
        .iter()
        .map(|address| Box::pin(identify_control_plane(dialer, saved, *address)));
    for (address, found) in listed.iter().zip(join_all(reads).await) {
        match found? {
            Found::Member(member) => members.push((*address, member)),
            Found::New(seen) => new.push((*address, seen)),
        }
    }
    check_none_left_out(dialer, saved, (&listed, &members), other_addresses).await?;
    let worker_addresses = workers
        .iter()
        .filter_map(address_of)
        .chain(request.workers.iter().copied());
    let unchecked = check_cas(dialer, saved, &members, worker_addresses.collect()).await?;

    let cluster = match (&saved.objects, members.first()) {
        (Some(objects), _) => objects.cluster.clone(),
        (None, Some((_, member))) if new.is_empty() => read_cluster(&member.connection).await?,
        (None, _) => bail!(
            "a machine in maintenance mode needs a configuration. Add --objects FILE, or use talosctl apply-config first"
        ),
    };
    let mut machines = Vec::new();
    let mut wipe = Wipe::of_restore([]);
    for (address, member) in &members {
        let known = unmatched_control_planes
            .iter()
            .position(|machine| is_same(machine, &member.identity))
            .map(|index| unmatched_control_planes.remove(index));
        let mut machine = machine_at(known, &cluster, *address, member)?;
        set_status_from_configuration(
            &mut machine,
            member.connection.configuration().await?.as_deref(),
        );
        if let Some(node) = node_of(&machine) {
            let added = add_to_restore(&mut wipe, node, &member.connection).await;
            added.map_err(|error| anyhow!("{address}: {}", error.message()))?;
        }
        machines.push(machine);
    }
    ensure!(
        !snapshot_keys.is_some_and(|snapshot_keys| snapshot_keys.are_missing_on(machines.iter())),
        KEYS_NOT_RUNNING
    );
    let newcomers = match &saved.objects {
        Some(objects) => newcomer::plan(
            (objects, saved),
            &mut unmatched_control_planes,
            &new,
            request,
        )?,
        None => Vec::new(),
    };
    machines.extend(
        newcomers
            .iter()
            .map(|(_, candidate)| candidate.machine.clone()),
    );
    let mut harms = Vec::new();
    if let Some(objects) = &saved.objects {
        let successions: Vec<_> = newcomers
            .iter()
            .map(|(succession, _)| succession.clone())
            .collect();
        let planned = with_new_targets(objects, &successions);
        let (remaining, added) = machines.split_at_mut(members.len());
        for machine in added {
            let First { rendered, harm, .. } = planned
                .objects(machine)
                .render_first_despite_harm(&saved.secrets)?;
            harms.extend(harm.map(|harm| harm_warning(machine, harm)));
            check_keys(&Config::parse(rendered.text())?, remaining, snapshot_keys)?;
            set_status_from_configuration(machine, Some(rendered.text()));
        }
        check_endpoint(objects, &machines)?;
    }
    add_requested_workers(dialer, saved, request, &cluster, &mut workers).await?;
    machines.append(&mut workers);
    check_unique_names(&machines)?;
    Ok(Survey {
        cluster,
        machines,
        newcomers,
        wipe,
        unchecked,
        harms,
        gone: unmatched_control_planes
            .iter()
            .map(TalosMachine::name_any)
            .collect(),
    })
}

/// Describes a harmful value that a new machine gets. A restore must not depend on an edit of a
/// patch, because the patches are in the snapshot.
fn harm_warning(machine: &TalosMachine, harm: ConfigurationError) -> String {
    let problem = match harm {
        ConfigurationError::Patch { name, reason } => format!("TalosConfigPatch {name}: {reason}"),
        other => other.to_string(),
    };
    format!(
        "{} gets a harmful value from the snapshot. Correct it after the restore. {problem}",
        machine.label()
    )
}

/// Reads the workers whose addresses the user has given, and adds them to `workers`. Each replaces
/// the saved object of the same machine.
async fn add_requested_workers(
    dialer: &Dialer,
    saved: &Saved,
    request: &Request,
    cluster: &TalosCluster,
    workers: &mut Vec<TalosMachine>,
) -> Result<()> {
    for address in &request.workers {
        let member = read_member(dialer, saved, *address)
            .await
            .with_context(|| format!("worker {address}"))?;
        ensure!(
            member.role == MachineRole::Worker,
            "{address} is a control plane; list it in --control-planes"
        );
        workers.retain(|worker| !is_same(worker, &member.identity));
        workers.push(machine_at(None, cluster, *address, &member)?);
    }
    Ok(())
}

/// Fails if two machines have the same name.
fn check_unique_names(machines: &[TalosMachine]) -> Result<()> {
    for (index, machine) in machines.iter().enumerate() {
        let name = machine.name_any();
        ensure!(
            machines[..index]
                .iter()
                .all(|earlier| earlier.name_any() != name),
            "machine {name} is listed twice"
        );
    }
    Ok(())
}

/// Fails if the control planes have other CAs than the restore. If no control plane is left, a
/// worker is checked instead. Returns a warning for each machine whose CA cannot be read.
async fn check_cas(
    dialer: &Dialer,
    saved: &Saved,
    members: &[(NodeAddress, Member)],
    workers: Vec<NodeAddress>,
) -> Result<Vec<String>> {
    let mut unchecked = Vec::new();
    for (address, member) in members {
        unchecked.extend(check_member_ca(saved, *address, member).await?);
    }
    if !members.is_empty() {
        return Ok(unchecked);
    }
    let read = join_all(
        workers
            .iter()
            .map(|address| Box::pin(read_member(dialer, saved, *address))),
    )
    .await;
    let mut read = workers.iter().zip(read);
    if let Some((address, worker)) =
        read.find_map(|(address, result)| Some((address, result.ok()?)))
    {
        return check_member_ca(saved, *address, &worker)
            .await
            .map(Vec::from_iter);
    }
    // No worker accepts the credential. If one is configured nevertheless, it has other CAs.
    let probes = join_all(
        workers
            .iter()
            .map(|address| Box::pin(probe_with_retries(dialer, *address))),
    )
    .await;
    match workers
        .iter()
        .zip(probes)
        .find(|(_, probe)| matches!(probe, Probe::Configured))
    {
        Some((address, _)) => bail!(
            "worker {address} does not accept the secrets of this cluster. {ROTATED_CA_ADVICE}. If it has left the cluster, switch it off"
        ),
        None => Ok(unchecked),
    }
}

async fn check_member_ca(
    saved: &Saved,
    address: NodeAddress,
    member: &Member,
) -> Result<Option<String>> {
    let config = member.connection.configuration().await?;
    newer_cas::check_etcd_ca(saved, address, config.as_deref())?;
    newer_cas::check_kubernetes_ca(&saved.bundle, address, config.as_deref(), clock::now())
}

/// Fails if a control plane of the cluster still runs but is not `listed`, because it would keep
/// the old etcd. The check tries `other_addresses`, and the control planes that the `members` have
/// discovered.
async fn check_none_left_out(
    dialer: &Dialer,
    saved: &Saved,
    (listed, members): (&[NodeAddress], &[(NodeAddress, Member)]),
    mut other_addresses: Vec<NodeAddress>,
) -> Result<()> {
    for (_, member) in members {
        let discovered = member
            .connection
            .cluster_members()
            .await
            .unwrap_or_default()
            .into_iter();
        other_addresses.extend(
            discovered
                .filter(|peer| peer.control_plane)
                .flat_map(|peer| peer.addresses)
                .map(NodeAddress::from),
        );
    }
    other_addresses.retain(|address| !listed.contains(address));
    other_addresses.sort_unstable();
    other_addresses.dedup();
    let reads = other_addresses
        .iter()
        .map(|address| Box::pin(read_member(dialer, saved, *address)));
    for (address, other) in other_addresses.iter().zip(join_all(reads).await) {
        let is_left_out = |found: Member| {
            found.role == MachineRole::ControlPlane
                && members
                    .iter()
                    .all(|(_, included)| included.identity != found.identity)
        };
        ensure!(
            !other.is_ok_and(is_left_out),
            "control plane {address} still runs, and would keep the old etcd. Add it to --control-planes, or switch it off"
        );
    }
    Ok(())
}

/// Fails if no control plane of the restore would respond at the cluster's endpoint
/// [endpoint-survives].
fn check_endpoint(objects: &ClusterObjects, control_planes: &[TalosMachine]) -> Result<()> {
    let cluster = &objects.cluster;
    if let Some(why) = vip::missing_in_restore(cluster, &objects.patches, control_planes) {
        bail!(why);
    }
    let host = host_of(&cluster.spec.endpoint).unwrap_or_default();
    let has_host =
        |machine: &TalosMachine| addresses(machine).any(|address| address.to_string() == host);
    ensure!(
        !objects.machines.iter().any(has_host) || control_planes.iter().any(has_host),
        "the endpoint of the cluster is {host}, so one of the control planes must have this address"
    );
    Ok(())
}

/// Fails if the configuration of a new control plane lacks the snapshot's token issuers, or the
/// encryption keys or issuers of the `remaining` control planes [keys-never-change].
fn check_keys(
    new: &Config,
    remaining: &[TalosMachine],
    snapshot_keys: Option<&RecordedKeys>,
) -> Result<()> {
    ensure!(
        !snapshot_keys.is_some_and(|snapshot_keys| snapshot_keys.loses_issuers(new)),
        "the secrets bundle lacks the token issuers of this snapshot. Add --bundle with a complete one ({COMPLETE_BUNDLE})"
    );
    for machine in remaining {
        if let Some(lacks) = encryption::reported(machine).and_then(|record| lacking(new, record)) {
            bail!(
                "the secrets bundle lacks what {} runs: {lacks}. Add --bundle with a complete one ({COMPLETE_BUNDLE})",
                machine.label()
            );
        }
    }
    Ok(())
}

/// Writes the virtual addresses and the encryption settings of a configuration into the machine's
/// status, as the controller does [endpoint-survives].
fn set_status_from_configuration(machine: &mut TalosMachine, configuration: Option<&str>) {
    let config = configuration.and_then(|text| Config::parse(text).ok());
    let addresses = config.iter().flat_map(network::virtual_addresses);
    let status = machine.status.get_or_insert_default();
    status.virtual_addresses = addresses.map(|address| address.to_string()).collect();
    status.cluster_settings.clear();
    status.encryption = config.as_ref().and_then(encryption::report);
    // Leave out whether the machine has the provider `identity`. Whether unencrypted objects exist
    // after the restore depends only on the snapshot.
    if let Some(record) = &mut status.encryption {
        record.identity = None;
    }
}

/// Returns the TalosMachine of a member, with `address` as its endpoint and without a status. The
/// object is `known` if the saved objects have it, and is built from the member otherwise.
fn machine_at(
    known: Option<TalosMachine>,
    cluster: &TalosCluster,
    address: NodeAddress,
    member: &Member,
) -> Result<TalosMachine> {
    let new = || {
        serde_json::from_value(json!({
            "metadata": {"name": member.identity.uuid.to_lowercase()},
            "spec": {
                "identity": member.identity,
                "approval": "Approved",
                "role": member.role,
                "hostname": member.hostname,
                "clusterRef": {"name": cluster.name_any()},
            },
        }))
    };
    let mut machine = known.map_or_else(new, Ok)?;
    machine.spec.endpoint = Some(address.to_string());
    machine.status = None;
    Ok(machine)
}

/// Builds a TalosCluster from the configuration of a control plane. Only the fields that a restore
/// needs have values.
async fn read_cluster(connection: &Connection) -> Result<TalosCluster> {
    let (info, text) = tokio::try_join!(connection.cluster_info(), connection.configuration())?;
    let config = text.and_then(|text| Config::parse(&text).ok());
    let endpoint = config.as_ref().and_then(network::endpoint);
    let (info, endpoint) = info.zip(endpoint).context(
        "the configuration of the first control plane has no name or endpoint of its cluster",
    )?;
    Ok(serde_json::from_value(json!({
        "metadata": {"name": info.name},
        "spec": {
            "endpoint": endpoint,
            "talosVersion": "",
            "kubernetesVersion": "",
            "secretsBundleRef": {"name": ""},
            "kubernetesAccess": "bundle",
        },
    }))?)
}
