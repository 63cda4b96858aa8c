//! Between the last reading of a machine and its reset, there is exactly one write to the API server. If it takes too long, no reset is
//! sent, because the reading may be outdated, and the user may have deleted the request [read-live-before-acting].

use super::has_reason;
use crate::common::ichor;
use anyhow::{Context, Result, ensure};
use ichor_crds::ReclaimPhase;
use ichor_crds::conditions::reclaim as reason;
use ichor_ground::proxy::{Gate, Proxy, Seen, Verdict, When};
use ichor_ground::world::operator;
use ichor_ground::{ClusterSetup, Controller, GroundCluster, Request, World, ensure_eq};
use ichor_simulator::NodeHandle;
use serde_json::Value;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

/// Returns the `status.reset` that a request writes.
fn record(seen: &Seen) -> Option<Value> {
    let status = seen.path.contains("/machinereclaims/") && seen.path.contains("/status");
    let record = seen.json()["status"]["reset"].take();
    (status && record.is_object()).then_some(record)
}

/// Reclaims an orphan while the controller uses a proxy with this gate, and checks the result.
async fn reclaim_behind_proxy(
    name: &str,
    gate: Gate,
    orphan: impl FnOnce(NodeHandle),
) -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let proxy = Proxy::start(&plane, gate).await?;
    let options = ichor_ground::ControllerOptions {
        server: Some(proxy.url()),
        ..options
    };
    let _controller = Controller::start(&plane, &options).await?;
    let cluster = GroundCluster::start(&plane, &plane, &ClusterSetup::new(name)).await?;
    let node = cluster.node("orphan-1")?;
    orphan(node.clone());
    let alice = operator(&plane, "alice").await?;
    let request = Request::create(&alice, node.address(), name).await?;
    request.inspected().await?;
    request.confirm(node.uuid()).await?;
    let done = request.reaches(ReclaimPhase::Done).await?;
    ensure_eq!((node.in_maintenance(), cluster.resets()), (true, 1));
    let record = done.reset.context("a record")?;
    ensure!(record.accepted_at.is_some(), "{record:?}");
    Ok(())
}

/// The reset does not wait for Events, because they may be stored in another etcd that hangs. The response of the machine is stored,
/// although the API server rejects the first attempt.
#[tokio::test]
async fn the_reset_does_not_wait_for_events() -> Result<()> {
    let node: Arc<OnceLock<NodeHandle>> = Arc::default();
    let resets: Arc<Mutex<Vec<usize>>> = Arc::default();
    let refused = Arc::new(AtomicBool::new(false));
    let gate: Gate = {
        let (node, resets) = (Arc::clone(&node), Arc::clone(&resets));
        Arc::new(move |seen: Seen| {
            let is_event =
                seen.path.contains("/events") && seen.json()["reason"] == reason::RESETTING;
            if seen.when == When::Before && is_event {
                let sent = node.get().map_or(0, |node| node.calls_of("Reset").len());
                let mut resets = resets.lock().unwrap_or_else(PoisonError::into_inner);
                resets.push(sent);
            }
            let noted = record(&seen).is_some_and(|record| record["acceptedAt"].is_string());
            let busy = seen.when == When::Before && noted && !refused.swap(true, Ordering::SeqCst);
            let verdict = if busy {
                Verdict::Answer(503)
            } else {
                Verdict::Pass
            };
            Box::pin(async move { verdict })
        })
    };
    let orphan = |orphan| drop(node.set(orphan));
    reclaim_behind_proxy("untold", gate, orphan).await?;
    let resets = resets.lock().unwrap_or_else(PoisonError::into_inner);
    ensure_eq!(*resets, [1]);
    Ok(())
}

/// The record is stored, but the response of the API server arrives after the reading has expired.
#[tokio::test]
async fn no_reset_is_sent_after_an_outdated_reading() -> Result<()> {
    let node: Arc<OnceLock<NodeHandle>> = Arc::default();
    // Whether the first status that reports this still has the record, and the number of resets before it. The next attempt follows by itself.
    let removal: Arc<OnceLock<(bool, usize)>> = Arc::default();
    let late = Arc::new(AtomicBool::new(false));
    let gate: Gate = {
        let (node, removal) = (Arc::clone(&node), Arc::clone(&removal));
        Arc::new(move |seen: Seen| {
            let status = serde_json::from_value(seen.json()["status"].take());
            if status.is_ok_and(|it| has_reason(&it, reason::RESET_NOT_SENT))
                && let Some(node) = node.get()
            {
                removal.get_or_init(|| (record(&seen).is_some(), node.calls_of("Reset").len()));
            }
            let recorded = seen.when == When::After && record(&seen).is_some();
            let hold = recorded && !late.swap(true, Ordering::SeqCst);
            Box::pin(async move {
                if hold {
                    tokio::time::sleep(Duration::from_secs(11)).await;
                }
                Verdict::Pass
            })
        })
    };
    reclaim_behind_proxy("late", gate, |orphan| drop(node.set(orphan))).await?;
    ensure_eq!(removal.get(), Some(&(false, 0)));
    Ok(())
}
