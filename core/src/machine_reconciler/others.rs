//! Collects the changes of other machines that the gate needs: those that have failed, and those
//! that are being tested [one-test-at-a-time].

use super::process::{Process, cluster_of};
use super::reader::Reader;
use super::turns::with_rollout;
use crate::last_change::trial_record;
use crate::machines::change::gate::{is_unsettled, needs_tests};
use crate::machines::testing::OpenTest;
use crate::machines::{Facts, Stored};
use crate::operations::boots::{open_tests, rebooting};
use crate::operations::is_over;
use ichor_crds::{TalosMachine, TalosOperation};
use kube::ResourceExt as _;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What was read from the API server, and so takes precedence over the stores.
#[derive(Default)]
pub struct Live {
    /// The unfinished operations of the cluster, if they were read.
    operations: Option<Vec<TalosOperation>>,
    /// The machines that operations are rebooting.
    machines: Vec<Stored>,
}

impl Live {
    /// Reads the machines that operations are rebooting, because the store may lack what they have
    /// staged. Without `operations`, those of the store are used.
    pub async fn read(
        process: &impl Reader,
        machine: &TalosMachine,
        operations: Option<Vec<TalosOperation>>,
    ) -> anyhow::Result<Self> {
        let mut live = Self {
            operations,
            machines: Vec::new(),
        };
        let names: Vec<String> = live.with_operations(process, machine, |operations| {
            rebooting(operations)
                .map(|entry| entry.name.clone())
                .collect()
        });
        for name in names {
            live.machines
                .extend(process.live_machine(&name).await?.map(Arc::new));
        }
        Ok(live)
    }

    /// Calls `action` with the operations of the machine's cluster.
    fn with_operations<T>(
        &self,
        process: &impl Process,
        machine: &TalosMachine,
        action: impl FnOnce(&[&TalosOperation]) -> T,
    ) -> T {
        let stored = process.operations();
        let operations: Vec<&TalosOperation> = stored
            .iter()
            .map(|operation| operation.object())
            .filter(|operation| operation.spec.cluster_ref.name == cluster_of(machine))
            .filter(|operation| self.operations.is_none() || is_over(operation))
            .chain(self.operations.iter().flatten())
            .collect();
        action(&operations)
    }
}

/// Sets `facts.others.unsettled` to what the store has now. If the machine is about to get a
/// configuration, this also sets `facts.others.tests`.
pub fn refresh(process: &impl Process, facts: &mut Facts, live: &Live) {
    let mut others = process.concerning_others(cluster_of(&facts.machine));
    others
        .retain(|other| other.is_approved() && other.metadata.name != facts.machine.metadata.name);
    if needs_tests(facts) {
        facts.others.tests = tests(process, &facts.machine, &others, live);
    }
    others.retain(|other| is_unsettled(other));
    facts.others.unsettled = others;
}

/// Returns what the `indexed` machines are testing, and those that operations reboot.
fn tests(
    process: &impl Process,
    machine: &TalosMachine,
    indexed: &[Stored],
    live: &Live,
) -> Vec<OpenTest> {
    live.with_operations(process, machine, |operations| {
        let rebooted = rebooting(operations).filter_map(|entry| process.machine(&entry.name));
        // A later entry replaces an earlier one of the same name.
        let mut others: BTreeMap<String, Stored> = indexed
            .iter()
            .cloned()
            .chain(rebooted)
            .chain(live.machines.iter().cloned())
            .map(|other| (other.name_any(), other))
            .collect();
        others.remove(&machine.name_any());
        let objects = others.values().map(|other| other.object());
        let limits = process.settings().test_limits();
        let age = process.memory().age(process.instant());
        open_tests(
            objects,
            operations,
            process.now(),
            limits.after_leading_for(age),
        )
    })
}

/// Whether another machine has its turn for a new change, and the store does not show that yet.
pub fn has_unrecorded_trial(process: &impl Process, machine: &TalosMachine) -> bool {
    let turns: Vec<(String, String)> = with_rollout(process, machine, |rollout| {
        rollout
            .turns_alone()
            .filter(|turn| turn.machine != machine.name_any())
            .map(|turn| (turn.machine.clone(), turn.change.clone()))
            .collect()
    });
    turns.iter().any(|(name, change)| {
        process.machine(name).is_some_and(|other| {
            trial_record(&other).and_then(|trial| trial.change.as_ref()) != Some(change)
        })
    })
}
