//! Combines the items that one failed change causes into a single report for people.
//!
//! These are the items of the patch, of the machines on which it has failed, and of the machines
//! that now wait. Output for programs still has each item.

use super::inventory::{MACHINE, PATCH};
use super::machine::Awaits;
use super::{Dialog, Inventory, Item, Level, MachineDigest, Step};
use crate::common::text::{listed, without_repetition};
use ichor_crds::conditions::CHANGE_FAILED;
use k8s_openapi::jiff::Timestamp;
use std::collections::BTreeSet;

/// Maximum number of machines whose causes are listed.
const CAUSES_MAX: usize = 3;

/// What has failed in one cluster. The texts are not escaped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedChange {
    /// The name of the cluster.
    pub cluster: String,
    /// The most urgent level among the combined items.
    pub level: Level,
    /// The headline, such as `Patch tuning has failed on worker-1`.
    pub title: String,
    /// The causes, followed by the machines that wait or must not be rebooted.
    pub paragraphs: Vec<String>,
    /// What a person can do, the revert first.
    pub steps: Vec<Step>,
    /// The names of the machines on which the change has failed.
    pub machines: Vec<String>,
}

impl Inventory {
    /// Whether the report of a failed change replaces this item. A machine that waits because of
    /// the change, but also has a fault of its own, keeps its item.
    pub fn is_of_failed_change(&self, item: &Item) -> bool {
        let state = &item.assessment;
        let is_affected = |name: &String| {
            self.machines.get(name).is_some_and(|machine| {
                machine.has_failed_change
                    || (machine.awaits == Awaits::FailedChange && state.level == Level::Waiting)
            })
        };
        let is_caused = (item.kind == PATCH && state.reason == CHANGE_FAILED)
            || (item.kind == MACHINE
                && state.level <= Level::Waiting
                && item.names.iter().all(is_affected));
        is_caused
            && self
                .members(&item.cluster)
                .any(|(_, member)| member.has_failed_change)
    }

    /// Returns the reports of failed changes that replace some of these items, one for each
    /// cluster.
    pub fn failed_changes(&self, items: &[Item], now: Timestamp) -> Vec<FailedChange> {
        let mut parts: Vec<&Item> = items
            .iter()
            .filter(|item| self.is_of_failed_change(item))
            .collect();
        parts.sort_by_key(|item| (&item.cluster, item.assessment.level));
        parts
            .chunk_by(|left, right| left.cluster == right.cluster)
            .map(|cluster_parts| self.combine_items(cluster_parts, now))
            .collect()
    }

    /// Builds the report for one cluster. `parts` must have at least one item, and be sorted with
    /// the most urgent first.
    fn combine_items(&self, parts: &[&Item], now: Timestamp) -> FailedChange {
        let cluster = &parts[0].cluster;
        let (failed, others): (Vec<_>, Vec<_>) = self
            .members(cluster)
            .partition(|(_, member)| member.has_failed_change);
        let mut paragraphs: Vec<String> = failed
            .iter()
            .take(CAUSES_MAX)
            .flat_map(|(name, machine)| self.cause_paragraphs(name, machine, now))
            .collect();
        if let Some(names) = labels(&others, |other| other.awaits == Awaits::FailedChange) {
            paragraphs.push(format!("These machines wait: {names}"));
        }
        if let Some(names) = labels(&others, |other| other.is_unsafe_to_reboot) {
            paragraphs.push(format!(
                "Do not reboot these machines, which have staged it: {names}"
            ));
        }

        let mut steps: Vec<Step> = Vec::new();
        let reverts = failed
            .iter()
            .flat_map(|(_, machine)| self.failed_change_row(machine));
        for step in reverts.chain(parts.iter().flat_map(|item| self.steps(item, now))) {
            if !steps.contains(&step) {
                steps.push(step);
            }
        }
        // Sending the change again may repeat the harm, so that step comes last.
        steps.sort_by_key(|step| step.dialog == Some(Dialog::TryAgain));
        FailedChange {
            cluster: cluster.clone(),
            level: parts[0].assessment.level,
            title: title(&failed),
            paragraphs,
            steps,
            machines: failed.iter().map(|(name, _)| (*name).clone()).collect(),
        }
    }

    /// Returns the paragraphs about one machine: the verdict on the change, which names the
    /// settings, and the machine's current state.
    fn cause_paragraphs(&self, name: &str, machine: &MachineDigest, now: Timestamp) -> Vec<String> {
        let state = self.machine(name, now);
        let verdict = machine
            .verdict
            .iter()
            .map(|text| without_repetition(text, state.cause()).to_owned());
        verdict
            .chain([format!("On {}: {}", machine.label, state.cause())])
            .collect()
    }
}

fn title(failed: &[(&String, &MachineDigest)]) -> String {
    let patches: BTreeSet<String> = failed
        .iter()
        .flat_map(|(_, machine)| machine.failed_patches.clone())
        .collect();
    let machines = labels(failed, |_| true).unwrap_or_default();
    match Vec::from_iter(patches).as_slice() {
        [] => format!("A change has failed on {machines}"),
        [patch] => format!("Patch {patch} has failed on {machines}"),
        patches => format!("Patches {} have failed on {machines}", listed(patches)),
    }
}

/// Lists the labels of the selected machines in one string. Returns `None` if none is selected.
fn labels(
    machines: &[(&String, &MachineDigest)],
    selects: fn(&MachineDigest) -> bool,
) -> Option<String> {
    let mut labels: Vec<String> = machines
        .iter()
        .filter(|(_, machine)| selects(machine))
        .map(|(_, machine)| machine.label.clone())
        .collect();
    labels.sort_unstable();
    (!labels.is_empty()).then(|| listed(&labels))
}
