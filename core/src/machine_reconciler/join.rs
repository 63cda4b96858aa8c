//! Sends a first configuration. etcd accepts one new member at a time, but two control planes may decide
//! at the same moment, each from a store that lacks the other's record. So only one at a time gets past
//! this point, and it reads the others from the API server [read-live-before-acting].

use super::memory::SharedMemory;
use super::process::cluster_of;
use super::writer::Writer;
use crate::machines::{ConfigurationPlan, Facts, is_joining};
use crate::{MachineExt as _, Next};
use kube::ResourceExt as _;

/// Sends the first configuration, unless the machine is a control plane, and another one has just got its own.
pub async fn configure<W: Writer>(
    process: &W,
    facts: &Facts,
    plan: ConfigurationPlan<W::Maintenance>,
) -> anyhow::Result<Next> {
    if !facts.machine.is_control_plane() {
        return process.configure(facts, plan).await;
    }
    let settings = process.settings();
    let cluster = cluster_of(&facts.machine);
    let Some(_turn) = JoinTurn::take(process.memory(), cluster) else {
        return Ok(Next::After(settings.watch));
    };
    for other in process.control_planes(cluster) {
        if other.metadata.name != facts.machine.metadata.name
            && let Some(live) = process.live_machine(&other.name_any()).await?
            && live.is_approved()
            && is_joining(&live, process.now(), settings.overdue)
        {
            return Ok(Next::After(settings.watch));
        }
    }
    process.configure(facts, plan).await
}

/// The right to configure a new control plane of a cluster. It ends when it is dropped.
struct JoinTurn<'a> {
    memory: &'a SharedMemory,
    cluster: &'a str,
}

impl<'a> JoinTurn<'a> {
    fn take(memory: &'a SharedMemory, cluster: &'a str) -> Option<Self> {
        let was_taken = memory.with_ledger(cluster, |ledger| {
            std::mem::replace(&mut ledger.configures_control_plane, true)
        });
        (!was_taken).then(|| Self { memory, cluster })
    }
}

impl Drop for JoinTurn<'_> {
    fn drop(&mut self) {
        self.memory.with_ledger(self.cluster, |ledger| {
            ledger.configures_control_plane = false;
        });
    }
}
