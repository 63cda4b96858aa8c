//! Notices that the demo is stuck. A step has no time limit of its own, because a busy machine may need many times longer than an idle one.

use anyhow::{Result, anyhow};
use ichor_crds::{MachineReclaim, TalosCluster, TalosMachine, TalosOperation};
use ichor_ground::ControlPlane;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, ResourceExt as _};
use serde_json::Value;
use std::collections::HashSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);
/// Number of checks without progress after which the demo fails. They are counted instead of the time, so that a laptop may sleep.
const IDLE_CHECKS: u32 = 30;

/// Number of lines that the demo has printed.
static PRINTED: AtomicUsize = AtomicUsize::new(0);

/// Notes that the story has gone on.
pub(crate) fn note_output(text: &str) {
    PRINTED.fetch_add(text.split('\n').count(), Ordering::Relaxed);
}

/// Returns the length of the story so far.
pub(crate) fn printed_lines() -> usize {
    PRINTED.load(Ordering::Relaxed)
}

/// Returns when the demo has printed nothing for a long time, and no object has reached a new state.
pub(crate) async fn wait_until_stuck(plane: &ControlPlane) -> anyhow::Error {
    let mut progress = Progress::default();
    while !progress.is_stuck() {
        tokio::time::sleep(INTERVAL).await;
        // An API server that does not answer shows no progress.
        let read = tokio::time::timeout(INTERVAL, read_states(plane)).await;
        let mut states = read.ok().and_then(Result::ok).unwrap_or_default();
        states.push(printed_lines().to_string());
        progress.check(states);
    }
    let minutes = (INTERVAL * IDLE_CHECKS).as_secs() / 60;
    anyhow!("nothing has progressed for {minutes} minutes after the last line above")
}

#[derive(Default)]
struct Progress {
    seen: HashSet<String>,
    idle_checks: u32,
}

impl Progress {
    /// Only a new state is progress, and not a change back to an earlier one.
    fn check(&mut self, states: Vec<String>) {
        let known = self.seen.len();
        self.seen.extend(states);
        if self.seen.len() > known {
            self.idle_checks = 0;
        } else {
            self.idle_checks += 1;
        }
    }

    fn is_stuck(&self) -> bool {
        self.idle_checks >= IDLE_CHECKS
    }
}

async fn read_states(plane: &ControlPlane) -> Result<Vec<String>> {
    let client = plane.client().await?;
    let mut states = Vec::new();
    for kind in [
        ApiResource::erase::<TalosCluster>(&()),
        ApiResource::erase::<TalosMachine>(&()),
        ApiResource::erase::<TalosOperation>(&()),
        ApiResource::erase::<MachineReclaim>(&()),
    ] {
        let objects: Api<DynamicObject> = Api::all_with(client.clone(), &kind);
        for object in objects.list(&ListParams::default()).await? {
            states.push(state(&object.name_any(), &object.data["status"]));
        }
    }
    Ok(states)
}

/// Describes an object without the digits of its status, because times and counters also change while it is stuck.
fn state(name: &str, status: &Value) -> String {
    let words = status
        .to_string()
        .replace(|sign: char| sign.is_ascii_digit(), "");
    format!("{name} {words}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns the number of the check at which a series of statuses is stuck, if it is within a thousand.
    fn stuck_at(status: impl Fn(usize) -> Value) -> Option<usize> {
        let mut progress = Progress::default();
        (0..1000).find(|&check| {
            progress.check(vec![state("upgrade", &status(check))]);
            progress.is_stuck()
        })
    }

    #[test]
    fn slow_work_goes_on_and_a_retry_loop_is_stuck() {
        let slow = |check| json!({"step": "x".repeat(check / 29)});
        assert_eq!(stuck_at(slow), None);
        let retrying = |check| json!({"step": "draining", "attempt": check});
        assert_eq!(stuck_at(retrying), Some(30));
        let flapping = |check| json!({"ready": check % 2 == 0});
        assert_eq!(stuck_at(flapping), Some(31));
    }
}
