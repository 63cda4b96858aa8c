//! Keeps a digest of each object in a namespace, and assesses the state of each object from these
//! digests.

use super::cluster::{
    ClusterDigest, MachineLevel, ORPHANS, PRUNING_REASONS, Surroundings, assess_by_machines,
};
use super::machine::{CONTROL_PLANE_OFF, MachineDigest, UNREACHABLE};
use super::warnings::Warning;
use super::{Activities, Agenda, Assessment, Installation, Item, Level, Step};
use crate::common::text::listed;
use crate::operations::Class;
use ichor_crds::conditions::machine::{
    CHANGE_PENDING, CLUSTER_TRANSITIONING, IDENTITY_MISMATCH, OPERATION_IN_PROGRESS,
    REBOOT_REQUIRED,
};
use ichor_crds::conditions::{READY, UNMANAGED_NODES};
use k8s_openapi::jiff::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const CLUSTER: &str = "TalosCluster";
pub(super) const MACHINE: &str = "TalosMachine";
pub(super) const OPERATION: &str = "TalosOperation";
pub(super) const BACKUP: &str = "TalosEtcdBackup";
pub(super) const RECLAIM: &str = "MachineReclaim";
pub(super) const PATCH: &str = "TalosConfigPatch";
pub(super) const STORAGE: &str = "TalosStorage";
/// The kinds that get an item if the user may not read them. Patches get none: viewers are not
/// allowed to read patches, and the fault of a patch also shows on its machines.
const REQUIRED_KINDS: [&str; 4] = [CLUSTER, MACHINE, OPERATION, BACKUP];

/// The part of an object that the inventory keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Digest {
    /// A TalosCluster.
    Cluster(ClusterDigest),
    /// A TalosMachine.
    Machine(MachineDigest),
    /// A TalosOperation, with its next steps.
    Operation(Item, Activities, Vec<Step>),
    /// A TalosConfigPatch, with the step that reverts it, and its creation time.
    Patch(Item, Step, Option<Timestamp>),
    /// A TalosStorage, with its creation time. It is listed only at the level `Inactive`, because
    /// its faults and its progress show on its machines.
    Storage(Item, Option<Timestamp>),
    /// A MachineReclaim that has not ended, with its address.
    Reclaim(Item, String),
    /// An object whose state depends on no other.
    Other(Item),
}

/// The objects of a namespace, and the state of the controller.
#[derive(Clone, Debug)]
pub struct Inventory {
    /// The state of the controller according to its Lease alone. [`Self::controller`] also
    /// considers the running operations.
    pub leader: Assessment,
    /// Present while the API server cannot reach the webhook. An outage does not affect the state
    /// of other objects.
    webhook_outage: Option<Assessment>,
    /// Whether the leader must have written each status in the current format by now.
    is_migration_due: bool,
    /// The upcoming work of each cluster.
    pub agenda: Agenda,
    /// The namespace of the objects, for messages.
    pub namespace: String,
    pub(super) clusters: BTreeMap<String, ClusterDigest>,
    pub(super) machines: BTreeMap<String, MachineDigest>,
    /// The names of the approved machines, by cluster.
    members: BTreeMap<String, BTreeSet<String>>,
    /// The names of the machines that are about to stage a change.
    about_to_need_reboot: BTreeSet<String>,
    /// What each operation does to machines, by the name of the operation.
    pub(super) activities: BTreeMap<String, Activities>,
    /// The items of all objects except clusters, machines and storages, by kind and name.
    pub(super) others: BTreeMap<(&'static str, String), Item>,
    /// The items of the storages, by name.
    storages: BTreeMap<String, Item>,
    /// The cluster and the creation time of each patch and storage, by kind and name.
    pub(super) created: BTreeMap<(&'static str, String), (String, Timestamp)>,
    /// The addresses of Nodes without a TalosMachine, by cluster (record 0136).
    orphans: BTreeMap<String, Vec<String>>,
    /// The next steps for each operation and patch, by kind and name. They depend on no other
    /// object.
    own_steps: BTreeMap<(&'static str, String), Vec<Step>>,
    /// The addresses of the reclaims that have not ended, by their names.
    reclaimed: BTreeMap<String, String>,
    /// The kinds that the user may not read.
    pub(super) forbidden: BTreeSet<&'static str>,
}

impl Inventory {
    /// Creates an inventory without objects.
    pub fn new(leader: Assessment) -> Self {
        Self {
            leader,
            webhook_outage: None,
            is_migration_due: false,
            agenda: Agenda::default(),
            namespace: String::new(),
            clusters: BTreeMap::new(),
            machines: BTreeMap::new(),
            members: BTreeMap::new(),
            about_to_need_reboot: BTreeSet::new(),
            activities: BTreeMap::new(),
            others: BTreeMap::new(),
            storages: BTreeMap::new(),
            created: BTreeMap::new(),
            orphans: BTreeMap::new(),
            own_steps: BTreeMap::new(),
            reclaimed: BTreeMap::new(),
            forbidden: BTreeSet::new(),
        }
    }

    /// Sets the state of the controller and the webhook.
    pub fn set_installation(&mut self, installation: Installation) {
        self.leader = installation.controller;
        self.webhook_outage = installation.webhook_outage;
        self.is_migration_due = installation.is_migration_due;
    }

    /// Adds or replaces an object.
    pub fn insert(&mut self, name: &str, digest: Digest) {
        let name = name.to_owned();
        match digest {
            Digest::Cluster(cluster) => {
                self.clusters.insert(name, cluster);
            }
            Digest::Machine(machine) => {
                self.remove(MACHINE, &name);
                if machine.is_approved {
                    self.members
                        .entry(machine.cluster.clone())
                        .or_default()
                        .insert(name.clone());
                }
                if machine.is_about_to_need_reboot {
                    self.about_to_need_reboot.insert(name.clone());
                }
                self.machines.insert(name, machine);
            }
            Digest::Storage(item, created) => {
                self.set_created(&item, &name, created);
                self.storages.insert(name, item);
            }
            Digest::Patch(item, revert, created) => {
                self.set_created(&item, &name, created);
                self.own_steps.insert((PATCH, name.clone()), vec![revert]);
                self.others.insert((item.kind, name), item);
            }
            Digest::Operation(item, activities, steps) => {
                self.own_steps.insert((OPERATION, name.clone()), steps);
                self.activities.remove(&name);
                if activities != Activities::default() {
                    self.activities.insert(name.clone(), activities);
                }
                self.others.insert((item.kind, name), item);
            }
            Digest::Reclaim(item, address) => {
                self.reclaimed.insert(name.clone(), address);
                self.others.insert((item.kind, name), item);
            }
            Digest::Other(item) => {
                self.remove(item.kind, &name);
                self.others.insert((item.kind, name), item);
            }
        }
    }

    fn set_created(&mut self, item: &Item, name: &str, created: Option<Timestamp>) {
        if let Some(created) = created {
            let key = (item.kind, name.to_owned());
            self.created.insert(key, (item.cluster.clone(), created));
        }
    }

    /// Removes an object.
    pub fn remove(&mut self, kind: &'static str, name: &str) {
        match kind {
            CLUSTER => {
                self.clusters.remove(name);
                self.orphans.remove(name);
            }
            MACHINE => {
                self.about_to_need_reboot.remove(name);
                if let Some(machine) = self.machines.remove(name)
                    && let Some(members) = self.members.get_mut(&machine.cluster)
                {
                    members.remove(name);
                }
            }
            OPERATION => {
                self.activities.remove(name);
            }
            RECLAIM => {
                self.reclaimed.remove(name);
            }
            STORAGE => {
                self.storages.remove(name);
            }
            _ => {}
        }
        self.created.remove(&(kind, name.to_owned()));
        self.own_steps.remove(&(kind, name.to_owned()));
        self.others.remove(&(kind, name.to_owned()));
    }

    /// Sets the addresses of the orphans of a cluster.
    pub fn set_orphans(&mut self, cluster: &str, addresses: Vec<String>) {
        self.orphans.insert(cluster.to_owned(), addresses);
    }

    /// Records whether the user is forbidden to read a kind. If so, the inventory does not take the
    /// lack of such objects to mean that none exist.
    pub fn set_forbidden(&mut self, kind: &'static str, is_forbidden: bool) {
        if is_forbidden {
            self.forbidden.insert(kind);
        } else {
            self.forbidden.remove(kind);
        }
    }

    /// Whether the user may read none of the kinds that a status needs, as in a namespace that is
    /// not Ichor's.
    pub(super) fn is_all_forbidden(&self) -> bool {
        REQUIRED_KINDS
            .iter()
            .all(|kind| self.forbidden.contains(kind))
    }

    /// Returns the name by which people and commands refer to a machine. A machine that is not
    /// approved goes by its UUID.
    pub fn label<'a>(&'a self, name: &'a str) -> &'a str {
        self.machines
            .get(name)
            .filter(|machine| machine.is_approved)
            .map_or(name, |machine| &machine.label)
    }

    /// Returns the subject of an object that is neither a cluster nor a machine, such as
    /// `Backup nightly`.
    pub fn subject(&self, kind: &'static str, name: &str) -> &str {
        self.others
            .get(&(kind, name.to_owned()))
            .map_or("", |item| &item.subject)
    }

    /// Returns the name of the Node of a machine.
    pub fn node(&self, name: &str) -> Option<&str> {
        self.machines.get(name)?.node.as_deref()
    }

    /// Returns the versions of Talos and of Kubernetes that a machine runs.
    pub fn machine_versions(&self, name: &str) -> [Option<&str>; 2] {
        // `MachineDigest::versions` has Talos at index 0, and Kubernetes at index 1.
        [0, 1].map(|product| self.machines.get(name)?.versions[product].as_deref())
    }

    /// Returns the state of the controller.
    ///
    /// While an operation restarts the only control plane of the cluster in which Ichor runs, the
    /// controller is expected to be down for some minutes. That is reported as progress, not as a
    /// fault.
    pub fn controller(&self) -> Assessment {
        if self.is_migration_due && self.clusters.values().any(|cluster| cluster.has_old_format) {
            return super::controller::status_refused(&self.namespace);
        }
        let stops_ichor = |item: &&Item| {
            let control_planes: Vec<_> = self
                .members(&item.cluster)
                .filter(|(_, member)| member.is_control_plane)
                .collect();
            let [(only, _)] = control_planes[..] else {
                return false;
            };
            // The item of an operation has exactly one name, so `names.concat()` is that name.
            let activities = self.activities.get(&item.names.concat());
            item.kind == OPERATION
                && item.assessment.word == Level::InProgress.word()
                && self
                    .clusters
                    .get(&item.cluster)
                    .is_some_and(|cluster| cluster.runs_ichor)
                && activities.is_some_and(|activities| activities.interrupts(only))
        };
        if self.leader.level == Level::Broken
            && self.leader.is_recent
            && let Some(operation) = self.others.values().find(stops_ichor)
        {
            let text = format!(
                "Ichor's controller is not running, which is normal for some minutes while operation {} works on the only control plane",
                operation.names.concat()
            );
            return Assessment::new(Level::InProgress, OPERATION_IN_PROGRESS, text);
        }
        self.leader.clone()
    }

    /// Returns the state of a machine.
    pub fn machine(&self, name: &str, now: Timestamp) -> Assessment {
        let Some(machine) = self.machines.get(name) else {
            return not_read(MACHINE);
        };
        let mut state = self.assess(name, machine, now);
        // A degraded machine keeps the level `Working`, so it gets no item of its own. The warning
        // is listed in an item of its cluster. `called` changes only the word that is displayed for
        // the state, here to the word of the level `Waiting`.
        if state.level == Level::Working
            && state.reason == READY
            && let Some(warning) = self.degradation(machine)
        {
            state = Assessment::new(Level::Working, warning.kind, state.message)
                .called(Level::Waiting.word())
                .because(warning.text);
        }
        // The state of a machine that is not approved comes from its spec, so it stays valid while
        // the controller is down.
        if machine.is_approved {
            self.unless_stale(state)
        } else {
            state
        }
    }

    /// Assesses a machine, taking the other control planes into account.
    ///
    /// A control plane that is off on purpose is not a fault, but it holds the changes of the other
    /// control planes. They are reported as waiting for manual action, because nothing else would
    /// show that a person must act.
    fn assess(&self, name: &str, machine: &MachineDigest, now: Timestamp) -> Assessment {
        let own = machine.assess(name, self.activities.values(), now);
        if own.reason == REBOOT_REQUIRED
            && let Some(wait) = self.awaited_changes(machine)
        {
            return wait;
        }
        if !machine.is_control_plane
            || own.level != Level::InProgress
            || own.reason != CLUSTER_TRANSITIONING
        {
            return own;
        }
        let Some((_, off)) = self.powered_off_control_plane(&machine.cluster, now) else {
            return own;
        };
        let text = format!(
            "its change waits for control plane {}, which is powered off",
            off.label
        );
        Assessment::new(Level::Waiting, CONTROL_PLANE_OFF, text)
    }

    /// Returns a control plane of a cluster that is off on purpose, with its name.
    pub(super) fn powered_off_control_plane<'a>(
        &'a self,
        cluster: &'a str,
        now: Timestamp,
    ) -> Option<(&'a String, &'a MachineDigest)> {
        self.members(cluster).find(|(name, machine)| {
            machine.is_control_plane
                && machine.assess(name, self.activities.values(), now).level == Level::PoweredOff
        })
    }

    /// Returns the state of a machine with a pending change while others are about to report one, too.
    /// A reboot would leave them out, so the only control plane might boot the change first
    /// [order-by-harm].
    fn awaited_changes(&self, machine: &MachineDigest) -> Option<Assessment> {
        let others: Vec<String> = self
            .about_to_need_reboot
            .iter()
            .filter_map(|name| self.machines.get(name))
            .filter(|other| other.cluster == machine.cluster)
            .map(|other| other.label.clone())
            .collect();
        if others.is_empty() || machine.is_healthy != Some(true) || machine.verdict.is_some() {
            return None;
        }
        let text = format!(
            "its change is pending. Wait with the reboot until these machines have reported their changes: {}",
            listed(&others)
        );
        Some(Assessment::new(Level::InProgress, CHANGE_PENDING, text))
    }

    /// Whether a failed operation needs a machine that is no longer approved.
    pub(super) fn has_lost_machine(&self, operation: &str) -> bool {
        let is_approved = |name: &String| {
            self.machines
                .get(name)
                .is_some_and(|machine| machine.is_approved)
        };
        !self.forbidden.contains(MACHINE)
            && self
                .activities
                .get(operation)
                .is_some_and(|activities| !activities.needed_for_resume.iter().all(is_approved))
    }

    /// Returns the name of an operation that continues on a paused machine of a cluster.
    fn operation_ignoring_pause(&self, cluster: &str) -> Option<&str> {
        let is_paused = |name: &String| {
            let machine = self.machines.get(name);
            machine.is_some_and(|machine| machine.is_paused && machine.cluster == cluster)
        };
        self.activities
            .iter()
            .find(|(_, activities)| activities.passes_pause.iter().any(is_paused))
            .map(|(operation, _)| operation.as_str())
    }

    /// Returns a warning if the Node of a machine has `DiskPressure`. The machine's own conditions
    /// do not show that.
    pub fn node_warning(&self, name: &str) -> Option<String> {
        Some(self.disk_pressure(self.machines.get(name)?)?.text)
    }

    fn disk_pressure(&self, machine: &MachineDigest) -> Option<Warning> {
        let cluster = self.clusters.get(&machine.cluster)?;
        cluster
            .full_nodes
            .contains(machine.node.as_ref()?)
            .then(Warning::disk_pressure)
    }

    pub(super) fn warnings(&self, machine: &MachineDigest) -> Vec<Warning> {
        let mut all = machine.warnings.clone();
        all.extend(self.disk_pressure(machine));
        all
    }

    /// Returns the first warning that makes lists show the machine as degraded instead of healthy.
    pub(super) fn degradation(&self, machine: &MachineDigest) -> Option<Warning> {
        self.warnings(machine)
            .into_iter()
            .find(|warning| warning.degraded_label().is_some())
    }

    /// Returns the warnings about the machines of a cluster, each with the label of its machine.
    pub(super) fn warnings_in<'a>(&'a self, cluster: &'a str) -> Vec<(&'a str, Warning)> {
        self.members(cluster)
            .flat_map(|(_, machine)| {
                self.warnings(machine)
                    .into_iter()
                    .map(|warning| (machine.label.as_str(), warning))
            })
            .collect()
    }

    /// Whether a machine is off or unreachable, or may be.
    pub fn may_be_down(&self, name: &str, now: Timestamp) -> bool {
        let state = self.machine(name, now);
        [UNREACHABLE, IDENTITY_MISMATCH].contains(&state.reason.as_str())
            || matches!(state.level, Level::PoweredOff | Level::NotKnown)
    }

    pub(super) fn own_steps(&self, kind: &'static str, name: &str) -> Vec<Step> {
        let steps = self.own_steps.get(&(kind, name.to_owned()));
        steps.cloned().unwrap_or_default()
    }

    /// Returns the name of an operation that must end before the cluster accepts a new operation of
    /// this class.
    pub(super) fn blocking_operation(&self, cluster: &str, class: Class) -> Option<&String> {
        let blocks = |(name, activities): &(&String, &Activities)| {
            let item = self.others.get(&(OPERATION, (*name).clone()));
            activities.holds_back.contains(&class)
                && item.is_some_and(|item| item.cluster == cluster)
        };
        self.activities.iter().find(blocks).map(|(name, _)| name)
    }

    /// Returns the addresses of the orphans of a cluster. Orphans with an unfinished MachineReclaim
    /// are left out, because nobody should adopt a machine that is about to be wiped.
    pub(super) fn orphans(&self, cluster: &str) -> Vec<String> {
        let mut orphans = self.orphans.get(cluster).cloned().unwrap_or_default();
        orphans.retain(|orphan| !self.reclaimed.values().any(|address| address == orphan));
        orphans
    }

    /// Returns the name of the operation that waits to wipe this machine, if the machine may be
    /// down.
    pub(super) fn waiting_wipe(&self, name: &str, now: Timestamp) -> Option<&str> {
        let operation = self.planned_wipe(name)?;
        self.may_be_down(name, now).then_some(operation)
    }

    /// Returns the operation that will wipe a machine, and has sent it nothing yet.
    pub(super) fn planned_wipe(&self, name: &str) -> Option<&str> {
        let (operation, _) = self
            .activities
            .iter()
            .find(|(_, activities)| activities.will_wipe(name))?;
        Some(operation)
    }

    /// Whether a machine is healthy. Returns `None` if the machine is not approved, was not read,
    /// or has a stale status.
    pub fn is_healthy(&self, name: &str, now: Timestamp) -> Option<bool> {
        let machine = self
            .machines
            .get(name)
            .filter(|machine| machine.is_approved)?;
        let level = self.machine(name, now).level;
        let machine = MachineLevel {
            digest: machine,
            level,
            is_in_outage: self.outage_step(name).is_some(),
        };
        (level != Level::NotKnown && machine.digest.is_healthy.is_some())
            .then(|| machine.is_healthy())
    }

    /// Returns the current step while Ichor reboots, upgrades, wipes or powers off a machine, from
    /// the recorded request until the machine has returned.
    pub fn outage_step(&self, name: &str) -> Option<&str> {
        let machine = self.machines.get(name)?;
        machine.outage_step(name, self.activities.values())
    }

    /// Returns the numbers of healthy and of approved machines in a cluster, such as `2/3`, or
    /// `Unknown`.
    pub fn healthy_machines(&self, cluster: &str, now: Timestamp) -> String {
        if self.cluster(cluster, now).level == Level::NotKnown {
            return "Unknown".to_owned();
        }
        let machines = self.machine_levels(cluster, now);
        let healthy = machines.iter().filter(|machine| machine.is_healthy());
        format!("{}/{}", healthy.count(), machines.len())
    }

    /// Returns the state of a cluster.
    pub fn cluster(&self, name: &str, now: Timestamp) -> Assessment {
        let Some(cluster) = self.clusters.get(name) else {
            return not_read(CLUSTER);
        };
        if self.forbidden.contains(MACHINE) {
            return not_read(MACHINE);
        }
        let machines = self.machine_levels(name, now);
        let whole = cluster.assess_whole(&machines, now);
        let mut state = whole.unwrap_or_else(|| assess_by_machines(&machines));
        let degraded: Vec<String> = machines
            .iter()
            .filter(|machine| self.degradation(machine.digest).is_some())
            .map(|machine| machine.digest.label.clone())
            .collect();
        if state.level == Level::Working && !degraded.is_empty() {
            state.message = format!("every machine is ready. Degraded: {}", listed(&degraded));
            state = state.called(Level::Waiting.word());
        }
        if state.level == Level::Working && cluster.dead_members.is_some() {
            state.message.push_str(". But etcd has a dead member");
            state = state.called(Level::Waiting.word());
        }
        self.unless_stale(state)
    }

    /// Returns the state of an object that is neither a cluster nor a machine.
    pub fn other(&self, kind: &'static str, name: &str) -> Assessment {
        let item = self.others.get(&(kind, name.to_owned()));
        item.map_or_else(|| not_read(kind), |item| item.assessment.clone())
    }

    /// Returns the versions of Talos and of Kubernetes that the members of a cluster run.
    pub fn versions(&self, cluster: &str) -> [Vec<String>; 2] {
        // `MachineDigest::versions` has Talos at index 0, and Kubernetes at index 1.
        [0, 1].map(|product| {
            let versions: BTreeSet<_> = self
                .members(cluster)
                .filter(|(_, machine)| machine.is_member)
                .filter_map(|(_, machine)| machine.versions[product].as_ref())
                .collect();
            versions.into_iter().cloned().collect()
        })
    }

    /// Returns the name and the state of each cluster.
    pub fn clusters(&self, now: Timestamp) -> Vec<(&str, Assessment)> {
        self.clusters
            .keys()
            .map(|name| (name.as_str(), self.cluster(name, now)))
            .collect()
    }

    /// Returns what a person should do about a cluster, even if it is working.
    pub fn advice(&self, name: &str, now: Timestamp) -> Vec<Assessment> {
        let Some(cluster) = self.clusters.get(name) else {
            return Vec::new();
        };
        let has_item = |kind: &str, has_level: fn(Level) -> bool| {
            self.others.values().any(|item| {
                item.kind == kind && item.cluster == name && has_level(item.assessment.level)
            })
        };
        let has_backup = has_item(BACKUP, |level| level != Level::Inactive);
        let surroundings = Surroundings {
            machines: self.members(name).map(|(_, machine)| machine).collect(),
            broken: self
                .machine_levels(name, now)
                .into_iter()
                .filter(|machine| machine.level == Level::Broken)
                .map(|machine| machine.digest)
                .collect(),
            warnings: self.warnings_in(name),
            has_backup: (!self.forbidden.contains(BACKUP)).then_some(has_backup),
            has_unfinished_operation: has_item(OPERATION, |level| level < Level::Working),
            passes_pause: self.operation_ignoring_pause(name),
        };
        let mut advice = cluster.advise(&surroundings, now);
        if let Some(awaited) = self.awaited_after_pruning(name) {
            for entry in &mut advice {
                if PRUNING_REASONS.contains(&entry.reason.as_str()) {
                    entry.message = format!(
                        "its patches and TalosStorages were deleted, and it has new ones. Ichor waits for {awaited}, to check that no settings are missing there"
                    );
                }
            }
        }
        let orphans = self.orphans(name);
        // An unfinished reclaim has its own item, and will delete the unmanaged Node.
        if orphans.is_empty() && has_item(RECLAIM, |level| level < Level::Working) {
            advice.retain(|entry| entry.reason != UNMANAGED_NODES);
        }
        if !orphans.is_empty() {
            let text = format!("Nodes run without a TalosMachine: {}", listed(&orphans));
            advice.push(Assessment::new(Level::Waiting, ORPHANS, text));
        }
        advice
    }

    /// Lists everything that needs attention or has work in progress, the most urgent first. The
    /// storages that have no effect come last.
    ///
    /// A stopped controller is reported as one item. The other items then show the last known
    /// state.
    pub fn items(&self, now: Timestamp) -> Vec<Item> {
        let about = |kind, subject: &str, assessment| Item {
            kind,
            names: Vec::new(),
            cluster: String::new(),
            subject: subject.to_owned(),
            assessment,
        };
        let mut items = vec![about("Controller", "Ichor", self.controller())];
        if let Some(outage) = &self.webhook_outage {
            items.push(about("Webhook", "Ichor's webhook", outage.clone()));
        }
        let unread = self
            .forbidden
            .iter()
            .filter(|kind| REQUIRED_KINDS.contains(kind));
        items.extend(unread.map(|kind| about(kind, kind, not_read(kind))));
        for (name, cluster) in &self.clusters {
            let whole = if self.forbidden.contains(MACHINE) {
                None
            } else {
                cluster.assess_whole(&self.machine_levels(name, now), now)
            };
            for assessment in whole.into_iter().chain(self.advice(name, now)) {
                items.push(Item {
                    names: vec![name.clone()],
                    cluster: name.clone(),
                    ..about(CLUSTER, &format!("Cluster {name}"), assessment)
                });
            }
        }
        let machines = self.machine_items(now);
        // A patch that waits for its machines is left out, because their items already report the
        // wait.
        let is_repeated = |item: &Item| {
            let waits = item.assessment.level == Level::InProgress;
            item.kind == PATCH
                && waits
                && machines
                    .iter()
                    .any(|machine| machine.cluster == item.cluster)
        };
        items.extend(
            self.others
                .values()
                .filter(|item| !is_repeated(item))
                .cloned(),
        );
        items.extend(machines);
        items.retain(|item| item.assessment.level < Level::Working);
        let inactive_storages = self
            .storages
            .values()
            .filter(|item| item.assessment.level == Level::Inactive);
        items.extend(inactive_storages.cloned());
        items.sort_by_key(|item| (item.assessment.level, item.assessment.word));
        items
    }

    /// Returns one item for each group of machines with the same cluster, level and reason.
    /// Machines on which a change has failed form separate groups, which come first within their
    /// cluster and level.
    fn machine_items(&self, now: Timestamp) -> Vec<Item> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, machine) in &self.machines {
            let assessment = self.assess(name, machine, now);
            if assessment.level < Level::Working {
                let key = (
                    &machine.cluster,
                    assessment.level,
                    !machine.has_failed_change,
                    assessment.reason.clone(),
                );
                let label = &machine.label;
                groups.entry(key).or_default().push(Member {
                    name,
                    label,
                    assessment,
                });
            }
        }
        groups
            .into_iter()
            .map(|((cluster, ..), members)| shared_item(cluster, members))
            .collect()
    }

    /// Returns the name and the digest of each approved machine of a cluster.
    pub(super) fn members<'a>(
        &'a self,
        cluster: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a MachineDigest)> {
        let names = self.members.get(cluster).into_iter().flatten();
        names.filter_map(|name| self.machines.get_key_value(name))
    }

    /// Returns the approved machines of a cluster, each with the level of its state.
    pub(super) fn machine_levels<'a>(
        &'a self,
        cluster: &'a str,
        now: Timestamp,
    ) -> Vec<MachineLevel<'a>> {
        self.members(cluster)
            .map(|(name, digest)| MachineLevel {
                digest,
                level: self.assess(name, digest, now).level,
                is_in_outage: self.outage_step(name).is_some(),
            })
            .collect()
    }

    /// Returns `last`, or the state `NotKnown` if the controller has stopped, because every status
    /// is then stale.
    fn unless_stale(&self, last: Assessment) -> Assessment {
        if self.controller().level != Level::Broken {
            return last;
        }
        let text = format!(
            "it was {} when Ichor's controller last ran",
            last.in_words()
        );
        Assessment::new(Level::NotKnown, "NotKnown", text)
    }
}

/// Creates the item for machines of a cluster that have the same level and reason. The item has the
/// message of the machine whose label sorts first. `members` must not be empty.
fn shared_item(cluster: &str, mut members: Vec<Member<'_>>) -> Item {
    members.sort_by_key(|member| member.label);
    let labels: Vec<_> = members
        .iter()
        .map(|member| member.label.to_owned())
        .collect();
    let mut subject = labels[0].clone();
    let mut assessment = members[0].assessment.clone();
    if members.len() > 1 {
        let cause = assessment.cause();
        let is_shared = members
            .iter()
            .all(|member| member.assessment.cause() == cause);
        assessment.cause = Some(if is_shared {
            cause.to_owned()
        } else {
            format!("for {subject}: {cause}")
        });
        assessment.message = format!("{}. For {subject}: {}", listed(&labels), assessment.message);
        subject = format!("{} machines", members.len());
    }
    Item {
        kind: MACHINE,
        names: members
            .iter()
            .map(|member| member.name.to_owned())
            .collect(),
        cluster: cluster.to_owned(),
        subject,
        assessment,
    }
}

/// A machine of a shared item.
struct Member<'a> {
    name: &'a str,
    label: &'a str,
    assessment: Assessment,
}

fn not_read(kind: &str) -> Assessment {
    let text = format!("the {kind} objects cannot be read; the role ichor-viewer allows that");
    Assessment::new(Level::NotKnown, "NotKnown", text)
}
