//! Keeps a digest of each object in a namespace, and answers how they are.

use super::cluster::{ClusterDigest, Surroundings, assess_by_machines};
use super::machine::{MachineDigest, UNREACHABLE};
use super::{Activities, Agenda, Assessment, Item, Level};
use crate::cluster::unmanaged::named_in;
use crate::support::text::listed;
use ichor_crds::conditions::UNMANAGED_NODES;
use k8s_openapi::jiff::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

const CLUSTER: &str = "TalosCluster";
const MACHINE: &str = "TalosMachine";
pub(super) const OPERATION: &str = "TalosOperation";
const BACKUP: &str = "TalosEtcdBackup";
const RECLAIM: &str = "MachineReclaim";
const PATCH: &str = "TalosConfigPatch";

/// What is kept of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Digest {
    /// A TalosCluster.
    Cluster(ClusterDigest),
    /// A TalosMachine.
    Machine(MachineDigest),
    /// A TalosOperation.
    Operation(Item, Activities),
    /// A MachineReclaim that has not ended, with its address and the name of its Node.
    Reclaim(Item, Vec<String>),
    /// An object whose state depends on no other.
    Other(Item),
}

/// The objects of a namespace, and the state of the controller.
#[derive(Clone, Debug)]
pub struct Inventory {
    /// How the controller is.
    pub controller: Assessment,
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
    /// The addresses and Nodes of the reclaims that have not ended, by their names.
    reclaimed: BTreeMap<String, Vec<String>>,
    /// The kinds that the user may not read.
    pub(super) forbidden: BTreeSet<&'static str>,
}

impl Inventory {
    /// Creates an inventory without objects.
    pub fn new(controller: Assessment) -> Self {
        Self {
            controller,
            agenda: Agenda::default(),
            clusters: BTreeMap::new(),
            machines: BTreeMap::new(),
            members: BTreeMap::new(),
            activities: BTreeMap::new(),
            others: BTreeMap::new(),
            orphans: BTreeMap::new(),
            reclaimed: BTreeMap::new(),
            forbidden: BTreeSet::new(),
        }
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
            Digest::Operation(item, activities) => {
                self.activities.remove(&name);
                if activities != Activities::default() {
                    self.activities.insert(name.clone(), activities);
                }
                self.others.insert((item.kind, name), item);
            }
            Digest::Reclaim(item, targets) => {
                self.reclaimed.insert(name.clone(), targets);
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

    /// Says how a machine is.
    pub fn machine(&self, name: &str, now: Timestamp) -> Assessment {
        let Some(machine) = self.machines.get(name) else {
            return not_read(MACHINE);
        };
        let last = machine.assess(name, self.activities.values(), now);
        // The approval is in the spec, so it does not get old.
        if machine.is_approved {
            self.unless_old(last)
        } else {
            last
        }
    }

    /// Whether a machine is off or unreachable, or may be.
    pub fn may_be_down(&self, name: &str, now: Timestamp) -> bool {
        let state = self.machine(name, now);
        state.reason == UNREACHABLE || matches!(state.level, Level::PoweredOff | Level::NotKnown)
    }

    /// Returns the operation that waits to wipe a machine that is down. A user must know that before they power the machine on.
    pub fn waiting_wipe(&self, name: &str, now: Timestamp) -> Option<&str> {
        let (operation, _) = self
            .activities
            .iter()
            .find(|(_, activities)| activities.will_wipe(name))?;
        self.may_be_down(name, now).then_some(operation)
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
        self.unless_old(whole.unwrap_or_else(|| assess_by_machines(&machines)))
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
            name,
            machines: self.members(name).map(|it| it.1).collect(),
            broken: self
                .levels(name, now)
                .into_iter()
                .filter_map(|(machine, level)| (level == Level::Broken).then_some(machine))
                .collect(),
            has_backup: (!self.forbidden.contains(BACKUP)).then_some(has_backup),
            has_unfinished_operation: has(OPERATION, |level| level < Level::Working),
        };
        let mut all = cluster.advise(&around, now);
        // Nobody should adopt a machine that is about to be wiped.
        let is_reclaimed = |orphan: &str| {
            self.reclaimed
                .values()
                .flatten()
                .any(|target| target == orphan)
        };
        all.retain(|advice| {
            advice.reason != UNMANAGED_NODES
                || !named_in(&advice.message).is_some_and(|mut nodes| nodes.all(is_reclaimed))
        });
        let mut orphans = self.orphans.get(name).cloned().unwrap_or_default();
        orphans.retain(|orphan| !is_reclaimed(orphan));
        if !orphans.is_empty() {
            let text = format!(
                "Nodes run without a TalosMachine: {}. Adopt or reclaim them. To wipe one: ichor machine reclaim {} --cluster {name}{}",
                listed(&orphans),
                orphans[0],
                cluster.flag
            );
            all.push(Assessment::new(Level::Waiting, "Orphans", text));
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
        let mut all = vec![about("Controller", "Ichor", self.controller.clone())];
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

    /// Returns one item for the machines of a cluster that have the same state and reason.
    fn machine_items(&self, now: Timestamp) -> Vec<Item> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (name, machine) in &self.machines {
            let assessment = machine.assess(name, self.activities.values(), now);
            if assessment.level < Level::Working {
                let key = (
                    &machine.cluster,
                    assessment.level,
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
            (
                machine,
                machine.assess(name, self.activities.values(), now).level,
            )
        };
        self.members(cluster).map(level).collect()
    }

    /// Without the controller, a status says only how something was.
    fn unless_old(&self, last: Assessment) -> Assessment {
        if self.controller.level != Level::Broken {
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
