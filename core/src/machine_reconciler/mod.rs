//! Reconciles one TalosMachine: gathers the facts, decides, and carries out the plan. This module
//! determines the order of all reads, writes and calls. The decisions are in [`crate::machines`].
//!
//! The controller and the simulation both run [`reconcile`]. Each supplies its own [`Process`],
//! [`Reader`] and [`Writer`].

mod apply;
mod compare;
mod execute;
mod gather;
mod join;
mod memory;
mod others;
mod process;
pub(crate) mod reader;
mod report;
mod servers;
mod stored;
mod timers;
mod turns;
mod withdraw;
mod writer;

pub use memory::{NodeReading, SharedMemory, Timer};
pub use process::{Process, cluster_of, uid};
pub use reader::{Compared, FirstConfiguration, Reader, Unread};
pub use timers::age;
pub use writer::{Response, Writer};

use crate::Next;
use crate::machines::decide;
use ichor_crds::TalosMachine;
use kube::ResourceExt as _;

/// Stands for the epoch of a reconcile that has not decided. Real epochs start at 1.
const UNDECIDED: u32 = 0;

/// Reconciles a machine, and returns when to reconcile it next.
pub async fn reconcile(process: &impl Writer, machine: &TalosMachine) -> anyhow::Result<Next> {
    others::release(process, machine).await;
    let epoch_at_start = process.memory().epoch();
    // An epoch is the time between two edits that may change any machine, such as edits of a patch.
    // Control planes wait until the workers have decided in the current epoch (see `turns`). If
    // this reconcile fails to read its facts, or still waits for more edits, it reports
    // `UNDECIDED`. Otherwise, a control plane could get a change before the workers.
    let mut decision_epoch = UNDECIDED;
    let mut wants_turn = false;
    let next = async {
        let (mut facts, connection) = Box::pin(gather::facts(process, machine)).await?;
        if facts
            .machine
            .status
            .iter()
            .any(|status| status.unproven_change.is_some())
        {
            process.memory().with_ledger(cluster_of(machine), |ledger| {
                ledger.proofs.note_reading(&facts, process.settings());
            });
        }
        let plan = decide(&facts, connection, process.settings());
        if facts.objects.edits_end_in.is_none() {
            decision_epoch = epoch_at_start;
        }
        wants_turn = plan.wants_turn(&facts);
        Box::pin(execute::carry_out(process, &mut facts, plan)).await
    }
    .await;
    turns::note_decision(process, machine, decision_epoch, wants_turn);
    next
}

/// Forgets a deleted machine, so that no other machine waits for it.
pub fn forget(process: &impl Process, machine: &TalosMachine) {
    process.memory().machines.forget(uid(machine));
    process.memory().with_ledger(cluster_of(machine), |ledger| {
        ledger.recorded.remove(&machine.name_any());
    });
    turns::with_rollout(process, machine, |rollout| {
        rollout.forget(&machine.name_any());
    });
}
