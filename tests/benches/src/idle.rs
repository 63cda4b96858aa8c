//! Measures what an idle controller does.

use crate::audit::{DRY_RUN, NewEvents, Requests};
use crate::process::{Memory, cpu, memory};
use anyhow::Result;
use ichor_ground::World;
use std::time::Duration;

/// What a controller does in a time without requests.
pub struct Idle {
    /// Writes of the controller by verb and resource, without dry runs and those to the leader's lease.
    pub writes: Requests,
    /// Renewals of the leader's lease.
    pub renewals: usize,
    /// Memory of the controller before and after.
    pub memory: (Memory, Memory),
    /// Its CPU time.
    pub cpu: Duration,
}

/// Waits for this time, and measures the controller meanwhile.
pub async fn measure(world: &World, time: Duration) -> Result<Idle> {
    let controller = u32::try_from(world.controller.pid()?)?;
    let (before, used) = (memory(controller)?, cpu(controller)?);
    let events = NewEvents::of(world.plane.audit_log())?;
    tokio::time::sleep(time).await;
    let used = cpu(controller)?.saturating_sub(used);
    let mut writes = events.count()?;
    writes.retain(|what, _| is_write(what));
    Ok(Idle {
        renewals: writes.remove("update leases").unwrap_or_default()
            + writes.remove("patch leases").unwrap_or_default(),
        writes,
        memory: (before, memory(controller)?),
        cpu: used,
    })
}

/// Whether a key of [`Requests`] names a request that stores something.
pub fn is_write(what: &str) -> bool {
    let verb = what.split(' ').next().unwrap_or_default();
    !["get", "list", "watch"].contains(&verb) && !what.ends_with(DRY_RUN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_and_dry_runs_are_no_writes() {
        for (what, want) in [
            ("list machinereclaims", false),
            ("create talosmachines (dry run)", false),
            ("patch machinereclaims/status", true),
        ] {
            assert_eq!(is_write(what), want, "{what}");
        }
    }
}
