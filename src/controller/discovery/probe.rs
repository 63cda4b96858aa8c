//! Probes addresses, many at the same time. Most addresses of a network are silent, so each first gets a connection that needs only a socket.
//! Fewer machines are read at the same time, because they need memory.

use super::round::Round;
use super::{Context, configured, machines};
use crate::access::Probe;
use futures::stream::{FuturesUnordered, StreamExt as _};
use ichor_core::setup::discovery::{CONFIGURED, Finding, is_due};
use ichor_talos::PORT;
use std::collections::HashSet;
use std::net::IpAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Time for a connection. Linux repeats the first packet after one second, and machines answer within milliseconds. So a machine is found even
/// if one packet is lost.
pub const CONNECT: Duration = Duration::from_millis(1200);
/// Time for everything that follows at an address that accepts connections, including requests to the API server.
const VISIT: Duration = Duration::from_mins(1);

/// Probes addresses. Failures concern single addresses; the first one is returned at the end.
pub async fn run(
    context: &Context,
    round: &Round<'_>,
    addresses: HashSet<IpAddr>,
) -> anyhow::Result<()> {
    let (shared, own): (Vec<_>, Vec<_>) = addresses
        .into_iter()
        .partition(|address| round.endpoint.contains(address));
    let ended = all(context, round, own).await;
    // The endpoint may lead to a machine that was just found at its own address. That one is registered.
    ended.and(all(context, round, shared).await)
}

async fn all(context: &Context, round: &Round<'_>, addresses: Vec<IpAddr>) -> anyhow::Result<()> {
    let mut waiting = addresses.into_iter();
    let mut visits = FuturesUnordered::new();
    let mut first = Ok(());
    loop {
        let next = waiting.by_ref().take(context.concurrency - visits.len());
        visits.extend(next.map(|address| visit(context, round, address)));
        match visits.next().await {
            Some(ended) => first = first.and(ended),
            None => return first,
        }
    }
}

async fn visit(context: &Context, round: &Round<'_>, address: IpAddr) -> anyhow::Result<()> {
    if round.known.runs_at(address) {
        context.history.clear(round.name, address);
        return Ok(());
    }
    let looked = if accepts(context, address).await {
        // The semaphores are never closed.
        let _permit = context.reading.acquire().await.ok();
        let looked = timeout(VISIT, Box::pin(look(context, round, address))).await;
        looked.unwrap_or_else(|late| Err(late.into()))
    } else {
        context.metrics.probed("silence");
        context.history.clear(round.name, address);
        Box::pin(machines::note_absence(context, address)).await
    };
    looked.map_err(|error| {
        context.history.fail(round.name, address);
        tracing::warn!(%address, error = %format!("{error:#}"), "the machine at an address could not be registered or reported");
        error.context(format!("address {address}"))
    })
}

/// Whether an address accepts connections on the port of the Talos API.
async fn accepts(context: &Context, address: IpAddr) -> bool {
    let _permit = context.connecting.acquire().await.ok();
    let connecting = TcpStream::connect((address, PORT));
    matches!(timeout(CONNECT, connecting).await, Ok(Ok(_)))
}

/// Finds out what answers at an address, and acts on it.
async fn look(context: &Context, round: &Round<'_>, address: IpAddr) -> anyhow::Result<()> {
    let machines = &context.services.machines;
    let mut probe = machines.probe(address).await;
    // The address has just accepted a connection, so the machine or this process may only have been busy.
    if matches!(probe, Probe::Silence) {
        probe = machines.probe(address).await;
    }
    let result = match &probe {
        Probe::Maintenance(_) => "maintenance",
        Probe::Configured => "configured",
        Probe::Silence => "silence",
        Probe::Unclear | Probe::Other => "other",
    };
    context.metrics.probed(result);
    if !matches!(probe, Probe::Maintenance(_) | Probe::Unclear) {
        Box::pin(machines::note_absence(context, address)).await?;
    }
    let last = context.history.last_event(round.name, address);
    let finding = match probe {
        Probe::Maintenance(machine) => {
            Box::pin(machines::settle(context, round, address, *machine)).await?
        }
        Probe::Unclear => anyhow::bail!("the machine could not be read"),
        Probe::Configured if !is_due(last, &CONFIGURED) => return Ok(()),
        Probe::Configured => configured::inspect(context, round, address).await?,
        Probe::Silence | Probe::Other => None,
    };
    report(context, round, address, finding).await
}

/// Writes an Event if one is due.
async fn report(
    context: &Context,
    round: &Round<'_>,
    address: IpAddr,
    finding: Option<Finding>,
) -> anyhow::Result<()> {
    let Some(finding) = finding else {
        context.history.clear(round.name, address);
        return Ok(());
    };
    let last = context.history.last_event(round.name, address);
    if is_due(last, &[finding.reason]) {
        let events = &context.events;
        events.publish(&round.cluster, address, &finding).await?;
        let (history, reason) = (&context.history, finding.reason);
        history.report(round.name, address, reason, round.begun);
    }
    Ok(())
}
