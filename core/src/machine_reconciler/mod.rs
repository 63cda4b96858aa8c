//! The order of the reads, turns, writes and calls in the reconcile of a TalosMachine. The decisions are in [`crate::machines`].
//!
//! The controller and the simulation both run [`reconcile`]. Each supplies a [`Process`], a [`Reader`] and a [`Writer`].

mod apply;
mod compare;
mod execute;
mod gather;
mod memory;
mod process;
mod reader;
mod report;
mod stored;
mod timers;
mod turns;
mod writer;

pub use memory::{Look, Remembered, SharedMemory, Timer};
pub use process::{Process, cluster_of, uid};
pub use reader::{Compared, FirstConfiguration, ReadOn, Reader, Unread};
pub use timers::age;
pub use writer::{Response, Writer};

use crate::Next;
use crate::machines::decide;
use ichor_crds::TalosMachine;
use kube::ResourceExt as _;

/// Reconciles a machine from the store. Returns when it is reconciled again.
pub async fn reconcile(process: &impl Writer, machine: &TalosMachine) -> anyhow::Result<Next> {
    let began = process.memory().epoch();
    // A worker whose facts were not read, or that still waits for edits, has not decided. Otherwise, a control plane would pass it.
    let mut epoch = 0;
    let mut wants_turn = false;
    let next = async {
        let (mut facts, connection) = Box::pin(gather::facts(process, machine)).await?;
        let plan = decide(&facts, connection, process.settings());
        if facts.objects.edits_end_in.is_none() {
            epoch = began;
        }
        wants_turn = plan.wants_turn(&facts);
        Box::pin(execute::carry_out(process, &mut facts, plan)).await
    }
    .await;
    turns::finish(process, machine, epoch, wants_turn);
    next
}

/// Forgets a machine that was deleted, so that no other waits for it.
pub fn forget(process: &impl Process, machine: &TalosMachine) {
    process.memory().machines.forget(uid(machine));
    turns::with_rollout(process, machine, |rollout| {
        rollout.forget(&machine.name_any());
    });
}
