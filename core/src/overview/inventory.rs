//! Keeps a digest of each object in a namespace, and answers how they are.

use super::cluster::{ClusterDigest, ORPHANS, Surroundings, assess_by_machines};
use super::machine::{MachineDigest, UNREACHABLE};
use super::warnings::Warning;
use super::{Activities, Agenda, Assessment, Installation, Item, Level, Step};
use crate::common::text::listed;
use crate::operations::Class;
use ichor_crds::conditions::machine::{CLUSTER_TRANSITIONING, OPERATION_IN_PROGRESS};
use ichor_crds::conditions::{READY, UNMANAGED_NODES};
use k8s_openapi::jiff::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const CLUSTER: &str = "TalosCluster";
pub(super) const MACHINE: &str = "TalosMachine";
pub(super) const OPERATION: &str = "TalosOperation";
const BACKUP: &str = "TalosEtcdBackup";
pub(super) const RECLAIM: &str = "MachineReclaim";
pub(super) const PATCH: &str = "TalosConfigPatch";

/// The reason of a control plane whose change waits for another one that is powered off.
pub(super) const CONTROL_PLANE_OFF: &str = "ControlPlaneOff";

/// What is kept of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Digest {
    /// A TalosCluster.
    Cluster(ClusterDigest),
    /// A TalosMachine.
    Machine(MachineDigest),
    /// A TalosOperation, with its next steps.
    Operation(Item, Activities, Vec<Step>),
    /// A TalosConfigPatch, with the step that reverts it.
    Patch(Item, Step),
    /// A MachineReclaim that has not ended, with its address.
    Reclaim(Item, String),
    /// An object whose state depends on no other.
    Other(Item),
}

/// The objects of a namespace, and the state of the controller.
#[derive(Clone, Debug)]
pub struct Inventory {
    /// How the controller is, by its Lease alone.
    pub leader: Assessment,
    /// Present while the API server cannot reach the webhook. It changes no other state.
    webhook_outage: Option<Assessment>,
    /// The coming work.
    pub agenda: Agenda,
    pub(super) clusters: BTreeMap<String, ClusterDigest>,
    pub(super) machines: BTreeMap<String, MachineDigest>,
    /// The names of the approved machines, by cluster.
    members: BTreeMap<String, BTreeSet<String>>,
    /// By the name of the operation.
    activities: BTreeMap<String, Activities>,
    /// By kind and name.
    pub(super) others: BTreeMap<(&'static str, String), Item>,
    /// The addresses of Nodes without a TalosMachine, by cluster (record 0136).
    orphans: BTreeMap<String, Vec<String>>,
    /// The steps that follow from one object, by kind and name.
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
            agenda: Agenda::default(),
            clusters: BTreeMap::new(),
            machines: BTreeMap::new(),
            members: BTreeMap::new(),
            activities: BTreeMap::new(),
            others: BTreeMap::new(),
            orphans: BTreeMap::new(),
            own_steps: BTreeMap::new(),
            reclaimed: BTreeMap::new(),
            forbidden: BTreeSet::new(),
        }
    }

    /// Sets how the controller and the webhook are.
    pub fn set_installation(&mut self, installation: Installation) {
        self.leader = installation.controller;
        self.webhook_outage = installation.webhook_outage;
    }

    /// Adds or replaces an object.
    pub fn insert(&mut self, name: &str, digest: Digest) {
        let name = name.to_owned();
        match digest {
            Digest::Cluster(cluster) => drop(self.clusters.insert(name, cluster)),
            Digest::Machine(machine) => {
                self.remove(MACHINE, &name);
                if machine.is_approved {
                    self.members
                        .entry(machine.cluster.clone())
                        .or_default()
                        .insert(name.clone());
                }
                self.machines.insert(name, machine);
            }
            Digest::Patch(item, revert) => {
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

    /// Removes an object.
    pub fn remove(&mut self, kind: &'static str, name: &str) {
        match kind {
            CLUSTER => {
                self.clusters.remove(name);
                self.orphans.remove(name);
            }
            MACHINE => {
                let machine = self.machines.remove(name);
                if let Some(members) = machine.and_then(|it| self.members.get_mut(&it.cluster)) {
                    members.remove(name);
                }
            }
            OPERATION => drop(self.activities.remove(name)),
            RECLAIM => drop(self.reclaimed.remove(name)),
            _ => {}
        }
        self.own_steps.remove(&(kind, name.to_owned()));
        self.others.remove(&(kind, name.to_owned()));
    }

    /// Sets the addresses of the orphans of a cluster.
    pub fn set_orphans(&mut self, cluster: &str, addresses: Vec<String>) {
        self.orphans.insert(cluster.to_owned(), addresses);
    }

    /// Notes whether the user may not read a kind. Then it is not known that there are no such objects.
    pub fn set_forbidden(&mut self, kind: &'static str, is_forbidden: bool) {
        if is_forbidden {
            self.forbidden.insert(kind);
        } else {
            self.forbidden.remove(kind);
        }
    }

    /// Returns the name by which people and commands know a machine. Before its approval, that is its UUID.
    pub fn label<'a>(&'a self, name: &'a str) -> &'a str {
        self.machines
            .get(name)
            .filter(|machine| machine.is_approved)
            .map_or(name, |machine| &machine.label)
    }

    /// Returns what an object of another kind is about.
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
        [0, 1].map(|product| self.machines.get(name)?.versions[product].as_deref())
    }

    /// Says how the controller is. While an operation restarts the only control plane of Ichor's own cluster, it is away for a while.
    pub fn controller(&self) -> Assessment {
        let stops_ichor = |item: &&Item| {
            let control_planes: Vec<_> = self
                .members(&item.cluster)
                .filter(|(_, member)| member.is_control_plane)
                .collect();
            let [(only, _)] = control_planes[..] else {
                return false;
            };
            let activities = self.activities.get(&item.names.concat());
            item.kind == OPERATION
                && item.assessment.word == Level::InProgress.word()
                && self
                    .clusters
                    .get(&item.cluster)
                    .is_some_and(|cluster| cluster.runs_ichor)
                && activities.is_some_and(|activities| activities.interrupts(only))
        };
        if self.leader.is_recent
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

    /// Says how a machine is.
    pub fn machine(&self, name: &str, now: Timestamp) -> Assessment {
        let Some(machine) = self.machines.get(name) else {
            return not_read(MACHINE);
        };
        let mut last = self.assess(name, machine, now);
        // It stays ready, and its cluster has the item.
        if last.level == Level::Working
            && last.reason == READY
            && let Some(warning) = self.degradation(machine)
        {
            last = Assessment::new(Level::Working, warning.kind, last.message)
                .called(Level::Waiting.word())
                .because(warning.text);
        }
        // The approval is in the spec, so it does not get old.
        if machine.is_approved {
            self.unless_old(last)
        } else {
            last
        }
    }

    /// Assesses a machine among the others. A control plane that is off on purpose is no fault, so
    /// nothing else would say that the changes of the other control planes need a person.
    fn assess(&self, name: &str, machine: &MachineDigest, now: Timestamp) -> Assessment {
        let own = machine.assess(name, self.activities.values(), now);
        if !machine.is_control_plane
            || own.level != Level::InProgress
            || own.reason != CLUSTER_TRANSITIONING
        {
            return own;
        }
        let off = self.members(&machine.cluster).find(|(name, other)| {
            other.is_control_plane
                && other.assess(name, self.activities.values(), now).level == Level::PoweredOff
        });
        let Some((_, off)) = off else {
            return own;
        };
        let text = format!(
            "its change waits for control plane {}, which is powered off",
            off.label
        );
        Assessment::new(Level::Waiting, CONTROL_PLANE_OFF, text)
    }

    /// Returns an operation that goes on with a paused machine of a cluster.
    fn passes_pause(&self, cluster: &str) -> Option<&str> {
        let is_paused = |name: &String| {
            let machine = self.machines.get(name);
            machine.is_some_and(|machine| machine.is_paused && machine.cluster == cluster)
        };
        self.activities
            .iter()
            .find(|(_, activities)| activities.passes_pause.iter().any(is_paused))
            .map(|(operation, _)| operation.as_str())
    }

    /// Returns the warning about a machine that is not in its own conditions.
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

    /// Returns the first warning because of which no list calls a machine healthy.
    pub(super) fn degradation(&self, machine: &MachineDigest) -> Option<Warning> {
        self.warnings(machine)
            .into_iter()
            .find(|warning| warning.in_lists().is_some())
    }

    /// Returns the warnings about the machines of a cluster, each with the label of its machine.
    pub(super) fn warnings_in<'a>(&'a self, cluster: &'a str) -> Vec<(&'a str, Warning)> {
        let labelled = self.members(cluster).flat_map(|(_, machine)| {
            self.warnings(machine)
                .into_iter()
                .map(|warning| (machine.label.as_str(), warning))
        });
        labelled.collect()
    }

    /// Whether a machine is off or unreachable, or may be.
    pub fn may_be_down(&self, name: &str, now: Timestamp) -> bool {
        let state = self.machine(name, now);
        state.reason == UNREACHABLE || matches!(state.level, Level::PoweredOff | Level::NotKnown)
    }

    pub(super) fn own_steps(&self, kind: &'static str, name: &str) -> Vec<Step> {
        let steps = self.own_steps.get(&(kind, name.to_owned()));
        steps.cloned().unwrap_or_default()
    }

    /// Returns the operation that must end before the cluster can get one of this class.
    pub(super) fn blocker(&self, cluster: &str, class: Class) -> Option<&String> {
        let blocks = |(name, activities): &(&String, &Activities)| {
            let item = self.others.get(&(OPERATION, (*name).clone()));
            activities.holds_back.contains(&class)
                && item.is_some_and(|item| item.cluster == cluster)
        };
        self.activities.iter().find(blocks).map(|(name, _)| name)
    }

    /// Returns the addresses of the orphans of a cluster. Nobody should adopt one that is about to be wiped.
    pub(super) fn orphans(&self, cluster: &str) -> Vec<String> {
        let mut orphans = self.orphans.get(cluster).cloned().unwrap_or_default();
        orphans.retain(|orphan| !self.reclaimed.values().any(|address| address == orphan));
        orphans
    }

    /// Returns the operation that waits to wipe a machine that is down.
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

    /// Whether a machine is healthy; `None` if it is not approved, was not read, or its status is old.
    pub fn is_healthy(&self, name: &str, now: Timestamp) -> Option<bool> {
        let machine = self.machines.get(name).filter(|it| it.is_approved)?;
        let level = self.machine(name, now).level;
        (level != Level::NotKnown && machine.is_healthy.is_some())
            .then(|| machine.is_healthy_at(level))
    }

    /// Returns the numbers of healthy and of approved machines in a cluster, such as `2/3`, or `Unknown`.
    pub fn healthy_machines(&self, cluster: &str, now: Timestamp) -> String {
        if self.cluster(cluster, now).level == Level::NotKnown {
            return "Unknown".to_owned();
        }
        let machines = self.levels(cluster, now);
        let healthy = machines
            .iter()
            .filter(|(it, level)| it.is_healthy_at(*level));
        format!("{}/{}", healthy.count(), machines.len())
    }

    /// Says how a cluster is.
    pub fn cluster(&self, name: &str, now: Timestamp) -> Assessment {
        let Some(cluster) = self.clusters.get(name) else {
            return not_read(CLUSTER);
        };
        if self.forbidden.contains(MACHINE) {
            return not_read(MACHINE);
        }
        let machines = self.levels(name, now);
        let whole = cluster.assess_whole(&machines, now);
        let mut state = whole.unwrap_or_else(|| assess_by_machines(&machines));
        let degraded = machines
            .iter()
            .filter(|(machine, _)| self.degradation(machine).is_some());
        let degraded: Vec<String> = degraded.map(|(machine, _)| machine.label.clone()).collect();
        if state.level == Level::Working && !degraded.is_empty() {
            state.message = format!("every machine is ready. Degraded: {}", listed(&degraded));
            state = state.called(Level::Waiting.word());
        }
        self.unless_old(state)
    }

    /// Says how an object of another kind is.
    pub fn other(&self, kind: &'static str, name: &str) -> Assessment {
        let item = self.others.get(&(kind, name.to_owned()));
        item.map_or_else(|| not_read(kind), |it| it.assessment.clone())
    }

    /// Returns the versions of Talos and of Kubernetes that the members of a cluster run.
    pub fn versions(&self, cluster: &str) -> [Vec<String>; 2] {
        [0, 1].map(|product| {
            let all = self
                .members(cluster)
                .filter(|it| it.1.is_member)
                .filter_map(|it| it.1.versions[product].as_ref());
            all.collect::<BTreeSet<_>>().into_iter().cloned().collect()
        })
    }

    /// Says how each cluster is.
    pub fn clusters(&self, now: Timestamp) -> Vec<(&str, Assessment)> {
        let names = self.clusters.keys();
        names
            .map(|name| (name.as_str(), self.cluster(name, now)))
            .collect()
    }

    /// Returns what a person should do about a cluster, even if it is working.
    pub fn advice(&self, name: &str, now: Timestamp) -> Vec<Assessment> {
        let Some(cluster) = self.clusters.get(name) else {
            return Vec::new();
        };
        let has = |kind: &str, counts: fn(Level) -> bool| {
            let mut items = self.others.values();
            items.any(|it| it.kind == kind && it.cluster == name && counts(it.assessment.level))
        };
        let has_backup = has(BACKUP, |level| level != Level::Inactive);
        let around = Surroundings {
            machines: self.members(name).map(|it| it.1).collect(),
            broken: self
                .levels(name, now)
                .into_iter()
                .filter_map(|(machine, level)| (level == Level::Broken).then_some(machine))
                .collect(),
            warnings: self.warnings_in(name),
            has_backup: (!self.forbidden.contains(BACKUP)).then_some(has_backup),
            has_unfinished_operation: has(OPERATION, |level| level < Level::Working),
            passes_pause: self.passes_pause(name),
        };
        let mut all = cluster.advise(&around, now);
        let orphans = self.orphans(name);
        // A reclaim is listed by itself, and deletes such a Node.
        if orphans.is_empty() && has(RECLAIM, |level| level < Level::Working) {
            all.retain(|advice| advice.reason != UNMANAGED_NODES);
        }
        if !orphans.is_empty() {
            let text = format!("Nodes run without a TalosMachine: {}", listed(&orphans));
            all.push(Assessment::new(Level::Waiting, ORPHANS, text));
        }
        all
    }

    /// Lists everything that is not simply working, the most urgent first. A stopped controller is one item; the others are then the last state.
    pub fn items(&self, now: Timestamp) -> Vec<Item> {
        let about = |kind, subject: &str, assessment| Item {
            kind,
            names: Vec::new(),
            cluster: String::new(),
            subject: subject.to_owned(),
            assessment,
        };
        let mut all = vec![about("Controller", "Ichor", self.controller())];
        if let Some(outage) = &self.webhook_outage {
            all.push(about("Webhook", "Ichor's webhook", outage.clone()));
        }
        // Viewers may not read patches, and the machines show their faults.
        let unread = self
            .forbidden
            .iter()
            .filter(|it| [CLUSTER, MACHINE, OPERATION, BACKUP].contains(it));
        all.extend(unread.map(|kind| about(kind, kind, not_read(kind))));
        for (name, cluster) in &self.clusters {
            let whole = cluster.assess_whole(&self.levels(name, now), now);
            let whole = whole.filter(|_| !self.forbidden.contains(MACHINE));
            all.extend(
                whole
                    .into_iter()
                    .chain(self.advice(name, now))
                    .map(|assessment| Item {
                        names: vec![name.clone()],
                        cluster: name.clone(),
                        ..about(CLUSTER, &format!("Cluster {name}"), assessment)
                    }),
            );
        }
        let machines = self.machine_items(now);
        // A patch that waits for its machines repeats what they say.
        let is_repeated = |item: &Item| {
            let waits = item.assessment.level == Level::InProgress;
            item.kind == PATCH && waits && machines.iter().any(|it| it.cluster == item.cluster)
        };
        all.extend(self.others.values().filter(|it| !is_repeated(it)).cloned());
        all.extend(machines);
        all.retain(|it| it.assessment.level < Level::Working);
        all.sort_by_key(|it| (it.assessment.level, it.assessment.word));
        all
    }

    /// Returns one item for the machines of a cluster that have the same state and reason. Those on which a change has failed are apart, and first.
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
        let groups = groups.into_iter();
        groups
            .map(|(key, members)| shared_item(key.0, members))
            .collect()
    }

    pub(super) fn members<'a>(
        &'a self,
        cluster: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a MachineDigest)> {
        let names = self.members.get(cluster).into_iter().flatten();
        names.filter_map(|name| self.machines.get_key_value(name))
    }

    pub(super) fn levels<'a>(
        &'a self,
        cluster: &'a str,
        now: Timestamp,
    ) -> Vec<(&'a MachineDigest, Level)> {
        let level = |(name, machine): (&String, &'a MachineDigest)| {
            (machine, self.assess(name, machine, now).level)
        };
        self.members(cluster).map(level).collect()
    }

    /// Without the controller, a status says only how something was.
    fn unless_old(&self, last: Assessment) -> Assessment {
        if self.leader.level != Level::Broken || self.controller().level != Level::Broken {
            return last;
        }
        let text = format!(
            "it was {} when Ichor's controller last ran",
            last.in_words()
        );
        Assessment::new(Level::NotKnown, "NotKnown", text)
    }
}

/// Creates the item for machines of a cluster that have the same state and reason. It has the message of the first.
fn shared_item(cluster: &str, mut members: Vec<Member<'_>>) -> Item {
    members.sort_by_key(|it| it.label);
    let labels: Vec<_> = members.iter().map(|it| it.label.to_owned()).collect();
    let (mut subject, mut assessment) = (labels[0].clone(), members[0].assessment.clone());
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
        names: members.iter().map(|it| it.name.to_owned()).collect(),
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
