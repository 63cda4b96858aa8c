//! Measures the time from the confirmed UUID to the reset at the node.

use crate::figures::quantile;
use anyhow::{Context, Result};
use ichor_crds::{MachineReclaim, ReclaimPhase};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{GroundCluster, Request, World, eventually};
use jiff::Timestamp;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use std::time::Duration;

/// Number of orphans that are wiped.
pub const ORPHANS: u8 = 20;

/// The measured times.
pub struct Confirmed {
    /// The median.
    pub p50: Duration,
    /// The maximum, which is also the 99th percentile of so few values.
    pub worst: Duration,
}

/// Confirms every orphan of `cluster`, one after the other, and waits until all are wiped.
pub async fn measure(world: &World, cluster: &GroundCluster) -> Result<Confirmed> {
    let api: Api<MachineReclaim> = Api::namespaced(world.plane.client().await?, NAMESPACE);
    let admin = world.plane.kubectl();
    let mut requests = Vec::new();
    for number in 1..=ORPHANS {
        let node = cluster.node(&format!("orphan-{number}"))?;
        let request = Request::create(&admin, node.address(), &cluster.name).await?;
        requests.push((node, request));
    }
    let mut took = Vec::new();
    for (node, request) in &requests {
        request.inspected().await?;
        let patch = Patch::Merge(json!({"spec": {"confirmUUID": node.uuid()}}));
        let typed = now();
        api.patch(&request.name, &PatchParams::default(), &patch)
            .await?;
        let reset = eventually("the reset to arrive", async || {
            Ok(node.calls_of("Reset").first().map(|call| call.time))
        })
        .await?;
        let span = typed.duration_until(reset);
        took.push(Duration::try_from(span).context("the reset came before the UUID")?);
    }
    for (_, request) in &requests {
        request.reaches(ReclaimPhase::Done).await?;
    }
    took.sort_unstable();
    Ok(Confirmed {
        p50: quantile(&took, 500),
        worst: quantile(&took, 990),
    })
}

/// Returns the time of the system clock, with which the simulator records calls.
#[allow(
    clippy::disallowed_methods,
    reason = "the simulator records calls with the system clock"
)]
pub fn now() -> Timestamp {
    Timestamp::now()
}
