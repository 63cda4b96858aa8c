//! Words the edits of a cluster, and how far each change has come. Both are read from the histories
//! in the statuses, which decide nothing here either: the machines say when a watch ends.

use super::estimate::Spread;
use super::tone::Tone;
use crate::MachineExt as _;
use crate::common::text::{capitalized, listed};
use crate::config::sources;
use crate::history::{self, Arrival};
use crate::overview::Inventory;
use crate::overview::inventory::PATCH;
use crate::talos::membership::ready;
use ichor_crds::conditions::{READY, machine as reason};
use ichor_crds::{
    ChangeOutcome, ClusterChange, Edit, EditAction, SourceKind, TalosCluster, TalosConfigPatch,
    TalosMachine,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::collections::{BTreeMap, BTreeSet};

/// The reasons of `Ready` with which a machine is compared with its objects soon after each edit.
const COMPARED_REASONS: [&str; 4] = [
    reason::CHANGE_PENDING,
    reason::CONVERGED,
    reason::NOT_RUNNING,
    reason::UNHEALTHY,
];

/// The changes of one cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    stored: Vec<ClusterChange>,
    /// What the machines say about each change, by its number. The cluster reports that later.
    spreads: BTreeMap<i64, Spread>,
    /// The numbers of the changes with which a machine has yet to stay healthy.
    unproven: BTreeSet<i64>,
    /// Whether a machine waits for the end of a commit that is no change yet.
    pub(super) awaits_commit: bool,
    /// The revisions from which the machines were last rendered, by the name of the patch.
    rendered: BTreeMap<String, BTreeSet<i64>>,
    /// The patches that exist, by name.
    patches: BTreeMap<String, Patch>,
}

#[derive(Clone, Copy, Debug)]
struct Patch {
    revision: i64,
    is_ready: bool,
}

/// The state of one change in words.
pub(super) struct Report {
    pub(super) number: i64,
    pub(super) tone: Tone,
    pub(super) state: String,
    pub(super) detail: String,
    /// Whether machines get the change with a reboot.
    pub(super) needs_reboot: bool,
}

impl Changes {
    pub(super) fn of(cluster: &TalosCluster) -> Self {
        Self {
            stored: history::of_cluster(cluster).map_or_default(|it| it.changes.clone()),
            ..Self::default()
        }
    }

    /// Adds an approved machine. If `is_unproven`, it has yet to stay healthy with its last change.
    pub(super) fn add_machine(&mut self, machine: &TalosMachine, is_unproven: bool) {
        let last = history::last_change(machine);
        let ready = ready(machine);
        let why = ready.map_or("", |ready| ready.reason.as_str());
        if COMPARED_REASONS.contains(&why) {
            self.add_sources(machine);
        }
        let is_pending = |change: &ClusterChange| change.outcome == ChangeOutcome::Pending;
        let first_open = self.stored.iter().position(is_pending);
        let first = first_open.unwrap_or(self.stored.len().saturating_sub(1));
        let mut arrivals = history::arrivals(&self.stored[first..], machine);

        // The machines note a change one after the other. One that has waited since before the newest
        // change began waits for that change.
        let has_open_change = last.is_some_and(|change| change.received_at.is_none());
        if why == reason::CHANGE_PENDING && !has_open_change {
            let since = ready.map(|ready| &ready.last_transition_time);
            match self.stored.last() {
                Some(newest)
                    if since <= Some(&newest.seen_at) && !arrivals.contains_key(&newest.number) =>
                {
                    arrivals.insert(newest.number, Arrival::Pending);
                }
                Some(_) | None => self.awaits_commit = true,
            }
        }

        let last_received = last.and_then(|change| Some(change.received_at.as_ref()?.0));
        for (number, arrival) in arrivals {
            let spread = self.spreads.entry(number).or_default();
            match arrival {
                Arrival::Pending if machine.is_control_plane() => {
                    spread.waiting_control_planes += 1;
                }
                Arrival::Pending => spread.waiting_workers += 1,
                Arrival::Received(at) | Arrival::Failed(at) => {
                    spread.received.push(at);
                    if is_unproven && Some(at) == last_received {
                        self.unproven.insert(number);
                    }
                }
            }
        }
    }

    fn add_sources(&mut self, machine: &TalosMachine) {
        let sources = history::rendered_from(machine).iter();
        for source in sources.filter(|it| it.kind == SourceKind::Patch) {
            let revisions = self.rendered.entry(source.name.clone()).or_default();
            revisions.insert(source.revision);
        }
    }

    pub(super) fn add_patch(&mut self, patch: &TalosConfigPatch) {
        let mut conditions = patch.status.iter().flat_map(|status| &status.conditions);
        let state = Patch {
            revision: sources::of_patch(patch).revision,
            is_ready: conditions.any(|it| it.type_ == READY && it.status == "True"),
        };
        self.patches.insert(patch.name_any(), state);
    }

    /// Returns the names of the new and edited patches of the commit that machines wait for.
    pub(super) fn committed_patches(&self) -> Vec<&String> {
        if !self.awaits_commit {
            return Vec::new();
        }
        self.patches
            .iter()
            .filter(|(name, patch)| match self.rendered.get(*name) {
                Some(revisions) => revisions.iter().any(|it| *it != patch.revision),
                // A patch that is ready without a machine selects none.
                None => !patch.is_ready,
            })
            .map(|(name, _)| name)
            .collect()
    }

    /// Returns the names of the deleted patches from which a machine was last rendered.
    pub(super) fn deleted_patches(&self, inventory: &Inventory) -> Vec<&String> {
        if inventory.forbidden.contains(PATCH) {
            return Vec::new();
        }
        let names = self.rendered.keys();
        names
            .filter(|name| !self.patches.contains_key(*name))
            .collect()
    }

    /// Describes each change in the history.
    pub(super) fn reports(&self, inventory: &Inventory, now: Timestamp) -> Vec<Report> {
        let changes = self.stored.iter();
        changes
            .map(|change| self.report(change, inventory, now))
            .collect()
    }

    fn report(&self, change: &ClusterChange, inventory: &Inventory, now: Timestamp) -> Report {
        let spread = self
            .spreads
            .get(&change.number)
            .cloned()
            .unwrap_or_default();
        let count = |stored: i32| usize::try_from(stored).unwrap_or_default();
        let done = count(change.changed_machines).max(spread.received.len());
        let waiting = spread.waiting_control_planes + spread.waiting_workers;
        let total = count(change.machines).max(done + waiting);
        let machines = if total == 1 { "machine" } else { "machines" };
        let progress = format!("on {done} of {total} {machines}");

        let mut detail = String::new();
        let is_spreading = waiting > 0 || self.unproven.contains(&change.number);
        let (tone, state) = match change.outcome {
            ChangeOutcome::Applied if !is_spreading => (Tone::Done, format!("applied {progress}")),
            ChangeOutcome::Applied | ChangeOutcome::Pending => {
                // The operation that reboots the machines has its own estimate.
                if change.reboot_ids.is_empty()
                    && let Some(left) = spread.time_left(now)
                {
                    detail = format!(", {left}");
                }
                (Tone::Working, format!("{progress} so far"))
            }
            // The status at the end of the watch has the cause.
            ChangeOutcome::Failed => (Tone::Fault, "failed".to_owned()),
            ChangeOutcome::Superseded => (
                Tone::Later,
                "edited again before any machine got it".to_owned(),
            ),
            ChangeOutcome::Incomplete => (Tone::Later, format!("has ended {progress}")),
        };
        Report {
            number: change.number,
            tone,
            state: format!("{}: {state}", title(change, inventory)),
            detail,
            needs_reboot: !change.reboot_ids.is_empty(),
        }
    }
}

/// Names a change by its edits, such as `Patch sysctls` or `Removal of patch ntp`.
fn title(change: &ClusterChange, inventory: &Inventory) -> String {
    let describe = |edit: &Edit| {
        let name = &edit.name;
        match (edit.kind, edit.action == EditAction::Removed) {
            (SourceKind::Patch, false) => format!("patch {name}"),
            (SourceKind::Patch, true) => format!("removal of patch {name}"),
            (SourceKind::Storage, false) => format!("storage {name}"),
            (SourceKind::Storage, true) => format!("removal of storage {name}"),
            (SourceKind::Cluster, _) => format!("edit of cluster {name}"),
            (SourceKind::Machine, _) => format!("edit of machine {}", inventory.label(name)),
            (SourceKind::Labels, _) => format!("labels of machine {}", inventory.label(name)),
            (SourceKind::Other, _) => "change of the configuration".to_owned(),
        }
    };
    let edits: Vec<String> = change.content.edits.iter().map(describe).collect();
    capitalized(listed(&edits))
}
