//! Waits until the controller has confirmed that each adopted machine runs the configuration that
//! its objects describe.
//!
//! Until then, the controller cannot tell whether a difference comes from a new patch, or from
//! objects that a restore has not brought back yet. A patch that the user adds too early would
//! therefore not be applied until the user accepts it in the cluster's `spec.accept`.

use crate::actions::api::object;
use ichor_core::setup::adopt::{Adopted, Plan};
use kube::Client;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long to wait for each machine.
const MACHINE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits for each machine of the plan, and returns the first machine that the controller has not
/// confirmed in time. If all others are confirmed, returns the first paused machine, because the
/// controller never compares a paused machine with its objects.
pub async fn wait_for_first_unconfirmed<'a>(
    client: &Client,
    plan: &'a Plan,
) -> Option<&'a Adopted> {
    let is_paused = |machine: &&Adopted| {
        [plan.cluster.spec.paused, machine.object.spec.paused].contains(&Some(true))
    };
    for machine in plan.machines.iter().filter(|machine| !is_paused(machine)) {
        let waited = timeout(MACHINE_TIMEOUT, wait_until_matched(client, machine)).await;
        if waited.is_err() {
            return Some(machine);
        }
    }
    plan.machines.iter().find(is_paused)
}

/// Polls a TalosMachine until its status has `matchedAt` or `appliedAt`. Failed reads are retried.
async fn wait_until_matched(client: &Client, machine: &Adopted) {
    loop {
        if let Ok(Some(stored)) = object::find(client, &machine.object).await
            && stored
                .status
                .is_some_and(|status| status.matched_at.is_some() || status.applied_at.is_some())
        {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}
