//! Waits until the controller has seen that adopted machines run their objects. Before that, it cannot tell a new patch from objects that a
//! restore has not brought back yet, and would ask for an acceptance.

use crate::actions::api::object;
use ichor_core::setup::adopt::{Adopted, Plan};
use kube::Client;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Time limit for the next machine.
const PATIENCE: Duration = Duration::from_secs(30);
const INTERVAL: Duration = Duration::from_millis(250);

/// Returns the first machine that the controller has not compared in time. It compares no paused one.
pub async fn unmatched<'a>(client: &Client, plan: &'a Plan) -> Option<&'a Adopted> {
    let is_paused = |machine: &&Adopted| {
        [plan.cluster.spec.paused, machine.object.spec.paused].contains(&Some(true))
    };
    for machine in plan.machines.iter().filter(|machine| !is_paused(machine)) {
        if timeout(PATIENCE, matched(client, machine)).await.is_err() {
            return Some(machine);
        }
    }
    plan.machines.iter().find(is_paused)
}

async fn matched(client: &Client, machine: &Adopted) {
    loop {
        if let Ok(Some(stored)) = object::find(client, &machine.object).await
            && stored
                .status
                .is_some_and(|status| status.matched_at.is_some() || status.applied_at.is_some())
        {
            return;
        }
        sleep(INTERVAL).await;
    }
}
