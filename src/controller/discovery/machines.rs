//! Registers machines in maintenance mode, and updates what their TalosMachines show.

use super::Context;
use super::round::Round;
use crate::access::{Maintenance, Probe};
use crate::kit::{Key, Stored, status};
use crate::runtime::clock;
use ichor_core::Notice;
use ichor_core::cluster::roles::{Suggestion, max_control_planes};
use ichor_core::common::text::{field, namespace_flag};
use ichor_core::machines::first_status;
use ichor_core::setup::discovery::{
    Decision, Finding, Incumbent, Place, Sighting, decide, expected_at, missed,
};
use ichor_crds::{TalosCluster, TalosMachine};
use kube::api::PostParams;
use kube::{Resource, ResourceExt};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Maximum number of decisions about a machine while somebody else changes its TalosMachine.
const ATTEMPTS: usize = 5;
/// HTTP status if an object exists already, or was changed meanwhile.
const CONFLICT: u16 = 409;
/// Number of new machines in a round that get their own Event.
pub const EVENTS_MAX: usize = 20;

/// Acts on a machine in maintenance mode. Returns what has to be reported about it.
pub async fn settle(
    context: &Context,
    round: &Round<'_>,
    address: IpAddr,
    machine: Maintenance,
) -> anyhow::Result<Option<Finding>> {
    let (place, seen) = (round.place(address), sighting(machine));
    let key = Key::uuid(&seen.identity);
    let mut known = key.map_or_default(|key| context.stored.find(&key));
    for _ in 0..ATTEMPTS {
        if known.iter().any(|machine| !machine.is_complete()) {
            // This version cannot read its TalosMachine [isolate-undecodable-objects].
            return Ok(None);
        }
        let (name, written) = match decision(context, round, place, &seen, &known).await? {
            Decision::Nothing => return Ok(None),
            Decision::Report(finding) => return Ok(Some(finding)),
            Decision::Register(machine) => {
                // The semaphore is never closed.
                let _permit = context.creating.acquire().await.ok();
                anyhow::ensure!(
                    !is_registering_swapped(context, &machine),
                    "a machine with the same UUID in the other byte order is being registered"
                );
                (machine.name_any(), register(context, round, *machine).await)
            }
            Decision::Update(machine) => (
                machine.name_any(),
                status::store_strictly(&context.machines, &machine).await,
            ),
        };
        match written {
            Ok(_) => return Ok(None),
            // Another leader has registered the machine, or it was just found at another address, or this is a twin.
            Err(kube::Error::Api(status)) if status.code == CONFLICT => {}
            Err(error) => return Err(error.into()),
        }
        let live = context.machines_live.get_opt(&name).await?;
        known.retain(|machine| machine.name_any() != name);
        known.extend(live.map(Arc::new));
    }
    anyhow::bail!("its TalosMachine was changed {ATTEMPTS} times meanwhile")
}

/// Records that the pending machines at an address are no longer in maintenance mode there.
pub async fn note_absence(context: &Context, address: IpAddr) -> anyhow::Result<()> {
    let known = context.stored.find(&Key::Address(address.into()));
    for machine in known.iter().filter(|machine| machine.is_complete()) {
        let Some(missing) = missed(machine, address) else {
            continue;
        };
        match status::store_strictly(&context.machines, &missing).await {
            Err(kube::Error::Api(status)) if status.is_not_found() => {}
            written => drop(written?),
        }
    }
    Ok(())
}

/// Writes an Event about the cluster if some new machines of a round got none [events-for-people].
pub async fn summarize(context: &Context, round: &Round<'_>) {
    let (number, name) = (round.registered.load(Ordering::Relaxed), round.name);
    if number <= EVENTS_MAX {
        return;
    }
    let notice = Notice {
        warning: false,
        reason: "MachinesDiscovered".to_owned(),
        note: format!(
            "{number} new machines are waiting for approval: ichor machine list --cluster {name}{}",
            namespace_flag(round.cluster.metadata.namespace.as_deref())
        ),
    };
    let cluster: &TalosCluster = &round.cluster;
    context
        .notices
        .publish(&cluster.object_ref(&()), &notice)
        .await;
}

fn sighting(machine: Maintenance) -> Sighting {
    Sighting {
        talos_version: field(&machine.talos_version, 64),
        identity: machine.identity,
        hardware: machine.hardware,
        fingerprint: machine.fingerprint,
    }
}

async fn decision(
    context: &Context,
    round: &Round<'_>,
    place: Place<'_>,
    seen: &Sighting,
    known: &[Stored<TalosMachine>],
) -> anyhow::Result<Decision> {
    let known: Vec<&TalosMachine> = known.iter().map(|machine| &***machine).collect();
    let incumbent = match expected_at(place, seen, &known) {
        Some(expected) => incumbent(context, expected).await?,
        None => Incumbent::Nothing,
    };
    let pending = round.pending.load(Ordering::Relaxed);
    Ok(decide(place, seen, &known, &incumbent, pending))
}

/// Finds out what answers where a machine was before.
async fn incumbent(context: &Context, address: IpAddr) -> anyhow::Result<Incumbent> {
    Ok(match context.services.machines.probe(address).await {
        Probe::Maintenance(machine) => Incumbent::Maintenance {
            identity: machine.identity,
            fingerprint: machine.fingerprint,
        },
        Probe::Configured => Incumbent::Configured,
        Probe::Silence | Probe::Other => Incumbent::Nothing,
        // If it was taken for silence, a twin could take the place of the machine.
        Probe::Unclear => anyhow::bail!("the machine at {address} could not be read"),
    })
}

/// Whether a machine with the other byte order of this UUID was just registered. The store may not have it yet, and the API server would accept
/// both, because their names differ [distrust-shared-uuids].
fn is_registering_swapped(context: &Context, machine: &TalosMachine) -> bool {
    let uuid = machine.spec.identity.system_uuid();
    let uuid = uuid.filter(|uuid| *uuid != uuid.swapped());
    let registrations = &context.services.registrations;
    uuid.is_some_and(|uuid| registrations.is_recent(&uuid.swapped().to_string()))
}

/// Registers a machine. The machine reconciler waits meanwhile.
async fn register(
    context: &Context,
    round: &Round<'_>,
    machine: TalosMachine,
) -> Result<TalosMachine, kube::Error> {
    let (name, registrations) = (machine.name_any(), &context.services.registrations);
    registrations.begin(name.clone());
    let created = Box::pin(create(context, round, machine)).await;
    created.inspect_err(|_| registrations.cancel(&name))
}

/// Creates a TalosMachine, and then writes its complete status.
async fn create(
    context: &Context,
    round: &Round<'_>,
    mut machine: TalosMachine,
) -> Result<TalosMachine, kube::Error> {
    // The API server ignores the status of a new object.
    let seen = machine.status.take();
    let parameters = PostParams::default();
    let mut created = context.machines.create(&parameters, &machine).await?;
    round.pending.fetch_add(1, Ordering::Relaxed);
    let earlier = round.registered.fetch_add(1, Ordering::Relaxed);
    let address = machine.spec.endpoint.as_deref();
    tracing::info!(
        machine = created.name_any(),
        address,
        "a machine was discovered"
    );
    let control_planes = context
        .stored
        .find(&Key::ControlPlane(round.name.to_owned()));
    let approved = control_planes.iter().filter(|other| other.is_approved());
    let suggestion = Suggestion::new(approved.count(), max_control_planes(&round.cluster));
    // The API server ignores managed fields in a status update, but would still decode them.
    created.metadata.managed_fields = None;
    created.status = seen;
    created.status = Some(first_status(&created, suggestion, clock::now()));
    let written = status::store_strictly(&context.machines, &created).await?;
    if earlier < EVENTS_MAX {
        status::publish(&context.notices, &machine, &written).await;
    }
    Ok(written)
}
