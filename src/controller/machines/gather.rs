//! Reads everything that the decision about a machine needs: related objects, the machine, and before a Bootstrap the other control planes.

use super::compare::add_upkeep;
use super::context::{Context, cluster_of, uid};
use super::memory::Timer;
use crate::access::{Factory, Machine, Maintenance, Managed, Probe, ReadError};
use crate::controller::commits::count_declared;
use crate::kit::{Key, Kind, live};
use crate::runtime::clock;
use futures::future::join_all;
use ichor_certs::CertificateAuthority;
use ichor_core::config::image;
use ichor_core::git::pruned::Count;
use ichor_core::machines::{
    Connection, ControllerLog, Evidence, Facts, Leader, NameServers, Reading, Running, Servers,
    Stored, Trace, Trial, Waiting, add_defects, is_new, is_same, is_trying, lacks_configuration,
    may_have_moved, needs_comparison, needs_controller_log, needs_evidence, needs_failed_patches,
    needs_links, needs_name_servers, needs_name_servers_first, needs_node, needs_render,
    needs_servers, reboot_since, tried_address, tries_api_server, tries_kubelet,
};
use ichor_core::node::calls::{Cause, ReadFailure};
use ichor_core::operations::acting::{awaits, has_powered_off, rebooted_on, replaces, request};
use ichor_core::operations::awaits_endpoint;
use ichor_core::operations::beside::operation_on;
use ichor_core::operations::reboot_policy::{self, RebootProgress};
use ichor_core::support::text::field;
use ichor_crds::{MachineRole, NodeAddress, TalosCluster, TalosMachine, node_name};
use ichor_webhook::{Cache, Selector};
use kube::ResourceExt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum duration of a visit to a machine. Healthy machines answer within seconds.
const VISIT: Duration = Duration::from_mins(1);
/// Maximum duration of the search for a machine that is not at its address.
const SEARCH: Duration = Duration::from_secs(30);

/// The connection on which a machine was read.
pub type ReadOn = Connection<Maintenance, Machine>;

/// Reads the facts about a machine. Nothing is dialled before it is approved.
pub async fn facts(context: &Context, machine: &TalosMachine) -> anyhow::Result<(Facts, ReadOn)> {
    let read_at = clock::monotonic();
    let mut facts = stored(context, machine);
    let cluster = machine.spec.cluster_ref.as_ref();
    let Some(cluster) = cluster.filter(|_| machine.is_approved()) else {
        return Ok((facts, Connection::Nothing));
    };
    let machines = &context.services.machines;
    let mut cluster = match machines.visited(&cluster.name).await {
        Ok(cluster) => cluster,
        Err(error) => {
            facts.cluster = Err(failure(error)?);
            return Ok((facts, Connection::Nothing));
        }
    };
    facts.cluster = Ok((**cluster.object).clone());
    if machines.runs_in(&cluster) {
        let services = &context.services;
        facts.leader = Leader {
            node: services.own_node.clone(),
            pod: services.own_pod.clone(),
            spares_repairs_for: context
                .repair_time
                .saturating_sub(services.leader.steady_for()),
        };
    }
    let sources = &context.sources;
    let count = |name: &str| count_declared(name, &sources.patches, &sources.storages);
    facts.declared = count(&cluster.name);
    facts.bootstrap_for = bootstrap_age(context, &cluster.object);
    // A change that moves the machine is confirmed only at the new address [try-network-changes].
    let tried = tried_address(machine);
    facts.moved_to = tried.filter(|_| is_trying(machine));
    let read = visit(context, &mut cluster, machine, facts.moved_to).await;
    let mut connection = Connection::Nothing;
    match read {
        Ok(read) => (facts.reading, connection) = read,
        Err(error) => facts.reading = Reading::Failed(failure(error)?),
    }
    if facts.moved_to.is_none()
        && may_have_moved(&facts)
        && let Some((address, read)) = read_elsewhere(context, &cluster, machine, tried).await
    {
        facts.moved_to = Some(address);
        (facts.reading, connection) = read;
    }
    if needs_node(&facts)
        && let (Reading::Running(seen), Connection::Running(read)) =
            (&mut facts.reading, &connection)
    {
        machines.add_node(&cluster, read, &mut seen.health).await;
    }
    if let Connection::Running(read) = &connection {
        Box::pin(read_defects(&mut facts, read)).await;
    }
    // Without the lease, no machine answers.
    let leads = machines.still_leads();
    leads.or_else(|error| failure(error).map(drop))?;
    context.observe(&mut facts);
    if lacks_configuration(machine, &facts.reading) {
        match context.sources.stored(&cluster).await {
            Ok(sources) => {
                facts.keys = Some(sources.keys());
                facts.configuration = Box::pin(sources.first(machine, &facts)).await;
            }
            Err(error) => facts.cluster = Err(failure(error)?),
        }
        if let Err(why) = Box::pin(register_schematic(context, &facts)).await {
            facts.configuration = Some(Err(why));
        }
    }
    if let Connection::Running(read) = &connection
        && needs_comparison(&facts, &context.settings)
    {
        let compared = Box::pin(add_upkeep(context, &mut facts, &cluster, read)).await;
        if let Err(error) = compared {
            facts.reading = Reading::Failed(failure(error)?);
        }
    }
    Box::pin(add_change(context, &mut facts, &cluster, &connection)).await;
    match &connection {
        Connection::Running(read) if needs_evidence(&facts, &context.settings) => {
            facts.evidence = Box::pin(evidence(context, &cluster, machine, read)).await?;
        }
        _ => context.stop(machine, Timer::Discovery),
    }
    // The folder may have been pruned before the render.
    facts.declared = count(&cluster.name);
    let edits_end_in = context.services.commits.wait(&cluster.name, read_at);
    // The comparison may have waited, and then has made no dry run.
    facts.edits_end_in = edits_end_in.or(facts.edits_end_in);
    facts.now = clock::now();
    Ok((facts, connection))
}

/// Reads what the last change of a machine may have broken, although Talos stays ready.
async fn read_defects(facts: &mut Facts, read: &Machine) {
    if needs_controller_log(facts) {
        facts.controller_log = read.controller_log().await;
    }
    if needs_name_servers(facts) {
        facts.name_servers = read.name_servers().await;
    }
    add_defects(facts);
}

/// Adds what the verdict on the last change of a machine, and its warnings, need.
async fn add_change(context: &Context, facts: &mut Facts, cluster: &Managed, connection: &ReadOn) {
    if needs_render(facts)
        && let Ok(sources) = context.sources.stored(cluster).await
    {
        // Without a render, the change does not count as corrected.
        facts.uncompared = Box::pin(sources.declared(&facts.machine)).await.ok();
    }
    if needs_failed_patches(facts, &context.settings)
        && let Ok(sources) = context.sources.stored(cluster).await
    {
        facts.failed_patches = Box::pin(sources.patches_of_last_change(&facts.machine)).await;
    }
    let Connection::Running(read) = connection else {
        return;
    };
    if facts.name_servers == NameServers::NotNeeded && needs_name_servers_first(facts) {
        facts.name_servers = Box::pin(read.name_servers()).await;
    }
    if needs_links(facts) {
        facts.links = Box::pin(read.links()).await.ok().flatten();
    }
    if needs_servers(facts) {
        facts.servers = Some(
            Box::pin(read.servers())
                .await
                .unwrap_or(Servers::NotChecked),
        );
    }
}

/// Returns the failure of a machine or of a cluster, which is part of the decision.
fn failure(error: ReadError) -> anyhow::Result<ReadFailure> {
    match error {
        ReadError::Machine(failure) => Ok(failure),
        ReadError::Transient(error) => Err(error),
    }
}

/// Collects what the stores know about a machine.
fn stored(context: &Context, machine: &TalosMachine) -> Facts {
    let name = machine.name_any();
    let is_other = |other: &Stored| other.is_approved() && other.name_any() != name;
    let others = |key: &Key| {
        let mut found = context.machines.find(key);
        found.retain(is_other);
        found
    };
    let cluster = machine.spec.cluster_ref.as_ref();
    let control_planes = cluster.map(|cluster| others(&Key::ControlPlane(cluster.name.clone())));
    let control_planes = control_planes.unwrap_or_default();
    let mut keys = machine.keys();
    keys.retain(|key| matches!(key, Key::Uuid(_) | Key::Address(_) | Key::Node(_)));
    let status = machine.status.as_ref();
    let registered = status.and_then(|status| status.node_name.clone());
    keys.extend(registered.map(Key::Node));
    // The keys of a machine contain its host name, and a Kubernetes Node may have another one.
    let named = machine.spec.hostname.as_deref().and_then(node_name);
    let namesakes = named.and_then(|name| {
        let by_node = Selector::Field("status.nodeName", name);
        Cache::find(&context.machines, &by_node)
    });
    let namesakes = namesakes.into_iter().flatten().filter(is_other);
    let reclaims = keys.iter().flat_map(|key| context.reclaims.find(key));
    let reclaims: Vec<_> = reclaims.collect();
    let operations = context.operations.all();
    let operations = || operations.iter().map(|one| &**one);
    let applied = status.and_then(|status| status.applied_at.as_ref());
    let age = |timer, at: Option<_>| at.map_or(Duration::ZERO, |_| context.age(machine, timer, at));
    let request = request(machine, reclaims.iter().map(|one| &**one), operations());
    Facts {
        now: clock::now(),
        applied_for: age(Timer::Applied, applied.map(|at| at.0)),
        rivals: keys.iter().flat_map(others).chain(namesakes).collect(),
        rebooted_on: (request.as_ref()).and_then(|it| rebooted_on(machine, it, operations())),
        is_awaited: request.iter().any(|request| awaits(request, operations())),
        request,
        policy_reboot: policy_reboot(context, machine),
        replaces: replaces(machine, operations()),
        restore_awaits_endpoint: operations().any(|it| awaits_endpoint(it) == Some(&name)),
        cluster: Err(ReadFailure::new(
            Cause::ClusterNotFound,
            "the machine has no cluster",
        )),
        bootstrap_for: Duration::ZERO,
        operation_beside: operation_on(&control_planes, operations().map(|operation| &**operation)),
        control_planes,
        configuration: None,
        reading: Reading::Nothing,
        trial: Trial::default(),
        stopped_for: Duration::ZERO,
        upkeep: None,
        reboot_for: age(Timer::Reboot, reboot_since(machine)),
        tried_for: context.tried_for(machine),
        unsettled: context.unsettled(machine),
        uncompared: None,
        failed_patches: None,
        servers: None,
        controller_log: ControllerLog::NotNeeded,
        name_servers: NameServers::NotNeeded,
        links: None,
        was_powered_off: has_powered_off(machine, operations().map(|operation| &**operation)),
        edits_end_in: None,
        declared: Count::default(),
        keys: None,
        moved_to: None,
        evidence: None,
        leader: Leader::default(),
        machine: machine.clone(),
    }
}

fn policy_reboot(context: &Context, machine: &TalosMachine) -> RebootProgress {
    let name = cluster_of(machine);
    let Some(cluster) = context.services.clusters.named(name) else {
        return RebootProgress::None;
    };
    let all = context.operations.all();
    let all = all.iter().map(|it| &***it);
    let own: Vec<_> = all.filter(|it| it.spec.cluster_ref.name == name).collect();
    reboot_policy::progress(&cluster, &machine.name_any(), &own)
}

/// Returns for how long this process has known the Bootstrap that is in progress.
fn bootstrap_age(context: &Context, cluster: &TalosCluster) -> Duration {
    let uid = cluster.uid().unwrap_or_default();
    let status = cluster.status.as_ref();
    let record = status.and_then(|status| status.bootstrap.as_ref());
    if let Some(record) = record.filter(|record| record.completed_at.is_none()) {
        let recorded_at = record.recorded_at.as_ref().map(|at| at.0);
        return context.bootstraps.age(&uid, recorded_at);
    }
    context.bootstraps.forget(&uid);
    Duration::ZERO
}

/// Returns the address of the machine's Talos API.
fn address(machine: &TalosMachine) -> Result<IpAddr, ReadError> {
    let invalid = |text: String| ReadError::Machine(ReadFailure::new(Cause::InvalidAddress, text));
    let text = machine.dial_endpoint();
    let text = text.ok_or_else(|| {
        invalid("the address of the machine is not known; set spec.endpoint".to_owned())
    })?;
    let address = text.parse::<NodeAddress>().map(NodeAddress::ip);
    address.map_err(|error| invalid(error.to_string()))
}

/// Reads a machine, `at` another address than its own if there is one. If it does not accept the secrets of its cluster, they may have changed, and are read again.
async fn visit(
    context: &Context,
    cluster: &mut Managed,
    machine: &TalosMachine,
    at: Option<NodeAddress>,
) -> Result<(Reading, ReadOn), ReadError> {
    let address = at.map_or_else(|| address(machine), |at| Ok(at.ip()))?;
    let seen = read_in_time(context, cluster, machine, address).await;
    let cause = match &seen {
        Err(ReadError::Machine(failure)) => Some(failure.cause),
        _ => None,
    };
    if matches!(cause, Some(Cause::WrongCa | Cause::Rejected))
        && let Some(latest) = context.services.machines.changed(cluster).await?
    {
        *cluster = latest;
        return read_in_time(context, cluster, machine, address).await;
    }
    seen
}

async fn read_in_time(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
    address: IpAddr,
) -> Result<(Reading, ReadOn), ReadError> {
    let read = timeout(VISIT, Box::pin(read(context, cluster, machine, address)));
    read.await.unwrap_or_else(|_| {
        let text = "the machine responds too slowly";
        Err(ReadError::Machine(ReadFailure::new(Cause::NotReady, text)))
    })
}

/// Reads a machine, whether it runs or is in maintenance mode.
async fn read(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
    address: IpAddr,
) -> Result<(Reading, ReadOn), ReadError> {
    let machines = &context.services.machines;
    let access = machines.minted(cluster, address)?;
    let seen = match machine.spec.role {
        Some(MachineRole::Worker) => Box::pin(machines.read_worker(address, access)).await,
        _ => Box::pin(machines.read(address, access, None)).await,
    };
    match seen {
        Ok(seen) => running(context, cluster, machine, address, seen).await,
        Err(ReadError::Machine(failure)) if failure.cause == Cause::Maintenance => {
            waiting(context, machine, address).await
        }
        Err(error) => Err(error),
    }
}

/// Reads a machine at another address than its own, if it has moved there. It may have kept the address that it has `tried`.
async fn read_elsewhere(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
    tried: Option<NodeAddress>,
) -> Option<(NodeAddress, (Reading, ReadOn))> {
    let read = async {
        if let Some(address) = tried
            && let Ok(seen) = Box::pin(read(context, cluster, machine, address.ip())).await
            && matches!(&seen.0, Reading::Running(it) if is_same(machine, &it.identity))
        {
            return Some((address, seen));
        }
        let found = context.services.machines.find(cluster, machine).await;
        let (address, seen) = found?;
        let read = running(context, cluster, machine, address.ip(), seen).await;
        Some((address, read.ok()?))
    };
    timeout(SEARCH, Box::pin(read)).await.ok().flatten()
}

async fn running(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
    address: IpAddr,
    read: Machine,
) -> Result<(Reading, ReadOn), ReadError> {
    let seen = &read.description;
    let (memory, uid) = (&context.memory, uid(machine));
    let known = memory.known(uid, |it| it.configuration.clone());
    let configuration = read.configuration(known.flatten()).await?;
    if configuration.is_some() {
        memory.note(uid, |it| it.configuration.clone_from(&configuration));
    }
    let is_control_plane = [machine.spec.role, seen.role] == [Some(MachineRole::ControlPlane); 2];
    let on_this_boot = machine
        .status
        .as_ref()
        // A release that kept no record of images did not read the text of the schematic either.
        .filter(|it| it.boot_id == seen.boot_id && it.image_record.is_some());
    let stage = seen.stage.as_deref();
    // An image that was read at stage booting is read again at running.
    let known_image = on_this_boot
        .filter(|status| status.stage.as_deref() != Some("booting") || stage != Some("running"));
    let image = match known_image.and_then(|status| status.running_image.clone()) {
        None if matches!(stage, Some("booting" | "running")) => {
            let read = Box::pin(read.image()).await.ok();
            read.filter(|read| image::is_complete(read, stage))
                .map(Box::new)
        }
        known => known,
    };
    let kubelet_healthy_since = if tries_kubelet(machine) {
        Box::pin(read.kubelet_healthy_since()).await?
    } else {
        None
    };
    let has_etcd_partition = match on_this_boot.and_then(|it| it.has_etcd_partition) {
        None if is_control_plane && seen.stage.as_deref() == Some("running") => {
            let labels = read.separate_partitions().await.ok();
            labels.map(|all| all.iter().any(|it| it == "ETCD"))
        }
        known => known,
    };
    let mut health = read.health(is_control_plane).await?;
    if is_new(machine) {
        health.installation_error = Box::pin(read.installation_error()).await?;
    }
    let control_plane = configuration
        .as_ref()
        .and_then(|it| it.control_plane.as_ref());
    // A port that a try of the network has closed would delay its confirmation. The trial that follows asks the API server.
    if let Some(settings) =
        control_plane.filter(|_| !is_trying(machine) || tries_api_server(machine))
    {
        let machines = &context.services.machines;
        let address = SocketAddr::new(address, settings.api_server_port);
        Box::pin(machines.add_readyz(cluster, machine, address, &mut health)).await;
    }
    let reading = Running {
        kubelet_healthy_since,
        image,
        has_etcd_partition,
        identity: seen.identity.clone(),
        stage: seen.stage.clone(),
        boot_id: seen.boot_id.clone(),
        talos_version: field(&seen.version, 64),
        node_name: seen.node_name.as_ref().and_then(|name| field(name, 253)),
        configuration,
        health,
    };
    Ok((
        Reading::Running(Box::new(reading)),
        Connection::Running(read),
    ))
}

/// Sends the schematic of a new machine to its Image Factory. The machine could not pull its installer otherwise.
async fn register_schematic(context: &Context, facts: &Facts) -> Result<(), String> {
    let Some((registration, version)) = facts.schematic_to_register() else {
        return Ok(());
    };
    // A machine may wait for its turn for a long time.
    let (memory, uid) = (&context.memory, uid(&facts.machine));
    let key = format!(
        "{} {} {version}",
        registration.factory,
        registration.schematic.id()
    );
    if memory.known(uid, |it| it.registered.as_ref() == Some(&key)) != Some(true) {
        let allow_local = context.services.allow_local_addresses;
        let prepared = Factory::prepare(&registration, &version, allow_local).await;
        prepared.map_err(|error| error.to_string())?;
        memory.note(uid, |it| it.registered = Some(key));
    }
    Ok(())
}

/// Reads a machine in maintenance mode. Only a connection to the approved certificate may carry the configuration
/// [pin-maintenance-certificate].
async fn waiting(
    context: &Context,
    machine: &TalosMachine,
    address: IpAddr,
) -> Result<(Reading, ReadOn), ReadError> {
    let machines = &context.services.machines;
    let approved = machine.spec.maintenance_fingerprint.as_deref();
    let pinned = machines.pinned(address, approved.unwrap_or_default());
    let failure = match Box::pin(pinned).await {
        Ok(seen) => return Ok((in_maintenance(&seen), Connection::Maintenance(seen))),
        Err(failure) => failure,
    };
    if failure.cause == Cause::WrongCa
        && let Probe::Maintenance(seen) = Box::pin(machines.probe(address)).await
    {
        return Ok((in_maintenance(&seen), Connection::Nothing));
    }
    Err(ReadError::Machine(failure))
}

fn in_maintenance(seen: &Maintenance) -> Reading {
    Reading::Maintenance(Box::new(Waiting {
        identity: seen.identity.clone(),
        fingerprint: seen.fingerprint.clone(),
        boot_id: seen.boot_id.clone(),
        talos_version: seen.talos_version.clone(),
        hardware: seen.hardware.clone(),
        disks: seen.disks.clone(),
    }))
}

/// Reads what shows whether the cluster has etcd. The other control planes are listed by the API server, because the store may not have all
/// of them yet [read-live-before-acting], and by the machine. `None` if it does not answer.
async fn evidence(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
    read: &Machine,
) -> anyhow::Result<Option<Evidence>> {
    let discovered = match read.discovered().await {
        Ok(discovered) => discovered,
        Err(error) => return failure(error).map(|_| None),
    };
    let discovering_for = context.age(machine, Timer::Discovery, None);
    let selector = format!("spec.clusterRef.name={}", cluster.name);
    let name = machine.name_any();
    let listed = live::list(&context.machines_live, Some(&selector), |other| {
        let may_have_etcd =
            other.spec.role == Some(MachineRole::ControlPlane) || !other.is_complete();
        let is_witness = other.is_approved() && may_have_etcd && other.name_any() != name;
        is_witness.then(|| Arc::new(other))
    });
    let others: Vec<Stored> = listed.await?;
    let machines = &context.services.machines;
    let asked = others.into_iter().map(|other| async move {
        let trace = timeout(VISIT, Box::pin(machines.trace(cluster, &other))).await;
        (other, trace.unwrap_or(Trace::Unknown))
    });
    let ca = cluster.bundle.os_ca(clock::now()).ok();
    let secrets_since = ca.map(CertificateAuthority::not_before);
    Ok(Some(Evidence {
        discovered,
        discovering_for,
        may_have_data: read.may_have_etcd_data().await,
        control_planes: join_all(asked).await,
        kubernetes_answers: machines.kubernetes_answers(cluster).await,
        secrets_since,
    }))
}
