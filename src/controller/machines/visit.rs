//! Dials and reads a machine, and before a Bootstrap the other control planes.

use super::context::Context;
use crate::access::{Machine, Maintenance, Managed, Probe, ReadError};
use crate::kit::live;
use crate::runtime::clock;
use futures::future::join_all;
use ichor_certs::CertificateAuthority;
use ichor_core::common::text::field;
use ichor_core::config::image;
use ichor_core::last_change::is_trying;
use ichor_core::machine_reconciler::{Timer, age, uid};
use ichor_core::machines::{
    Connection, Evidence, Reading, Running, Stored, Trace, Waiting, is_new, is_same,
    tries_api_server, tries_kubelet,
};
use ichor_core::talos::calls::{Cause, ReadFailure};
use ichor_crds::{MachineRole, NodeAddress, TalosMachine};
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
pub async fn visit(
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
pub async fn read_elsewhere(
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
    let memory = &context.memory.machines;
    let uid = uid(machine);
    let known = memory.with_existing(uid, |it| it.configuration.clone());
    let configuration = read.configuration(known.flatten()).await?;
    if configuration.is_some() {
        memory.with_or_default(uid, |it| it.configuration.clone_from(&configuration));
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
pub async fn evidence(
    context: &Context,
    cluster: &Managed,
    machine: &TalosMachine,
    read: &Machine,
) -> anyhow::Result<Option<Evidence>> {
    let discovered = match read.discovered().await {
        Ok(discovered) => discovered,
        Err(ReadError::Machine(_)) => return Ok(None),
        Err(ReadError::Transient(error)) => return Err(error),
    };
    let discovering_for = age(context, machine, Timer::Discovery, None);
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
