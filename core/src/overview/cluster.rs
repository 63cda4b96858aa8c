//! Assesses a cluster by its conditions and its machines, and finds what a person should do about it.

use super::machine::{Etcd, MachineDigest};
use super::warnings::{self, Warning};
use super::{Assessment, Level, SCHEDULED};
use crate::backup::wiped::deleted_restore;
use crate::cluster::database::{is_nearly_full, percent_of_quota};
use crate::cluster::defragment::CORRUPT;
use crate::cluster::{declares_versions, pressure, runs_ichor};
use crate::common::text::listed;
use crate::git::tools::Tool;
use crate::talos::address::dns_name;
use crate::{cilium, setup::discovery};
use ichor_crds::conditions::{
    BOOTSTRAP_LOST, CILIUM, MAINS_POWER, MANIFESTS_DIFFER, PAUSED, PRUNED, READY, UNMANAGED_NODES,
    UPS_WARNING, VERSIONS_DIFFER, cluster as reason,
};
use ichor_crds::{ADOPTED, EXTERNAL_BACKUP, EtcdAlarm, OperationKind, TalosCluster, YES};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;

// The reasons that no condition has.
pub(super) const CA_EXPIRES: &str = "CertificateAuthorityExpires";
pub(super) const ETCD_FULL: &str = "EtcdFull";
pub(super) const ETCD_NEARLY_FULL: &str = "EtcdNearlyFull";
pub(super) const IMAGES_DIFFER: &str = "ImagesDiffer";
pub(super) const MACHINES_PAUSED: &str = "MachinesPaused";
pub(super) const NO_BACKUP: &str = "NoBackup";
pub(super) const NO_CONTROL_PLANE: &str = "NoControlPlane";
pub(super) const NO_MACHINES: &str = "NoMachines";
pub(super) const ORPHANS: &str = "Orphans";
pub(super) const PARTLY_POWERED_OFF: &str = "PartlyPoweredOff";
pub(super) const QUORUM_LOST: &str = "QuorumLost";
pub(super) const ROTATION_UNFINISHED: &str = "RotationUnfinished";

/// A CA is reported this long before its end, as by the alert.
const CA_WARNING: SignedDuration = SignedDuration::from_hours(90 * 24);
/// The reasons of the condition `Cilium` that ask for a decision.
const CILIUM_DECISIONS: [&str; 3] = [
    reason::CILIUM_DIFFERS,
    reason::HANDOVER_PLANNED,
    reason::HANDOVER_UNCONFIRMED,
];

/// The little of a cluster that its state depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct ClusterDigest {
    /// The state, if it does not depend on the machines.
    own: Option<Assessment>,
    pub(super) is_managed: bool,
    /// The versions of Talos and Kubernetes in its spec, if Ichor configures or upgrades it.
    pub(super) wanted_versions: Option<[String; 2]>,
    has_external_backup: bool,
    /// The CA that ends first.
    first_end: Option<(Timestamp, String)>,
    /// Its conditions that only an operation or an edit ends, and an etcd that is nearly full.
    pub(super) differences: Vec<Assessment>,
    /// The names of its Nodes that have `DiskPressure`.
    pub(super) full_nodes: Vec<String>,
    /// The state of its UPS, unless that is on mains and has no warning.
    pub(super) power: Option<Assessment>,
    /// Whether its policy will start an upgrade.
    pub(super) has_upcoming_upgrade: bool,
    pub(super) has_discovery: bool,
    pub(super) runs_ichor: bool,
    pub(super) is_adopted: bool,
    /// Whether all its patches and storages are gone.
    pub(super) is_pruned: bool,
    /// The name of the Secret with its bundle.
    pub(super) bundle: String,
    pub(super) cilium_version: String,
    pub(super) running_cilium: Option<String>,
    /// The host of its endpoint, unless that is an IP address.
    pub(super) endpoint_name: Option<String>,
    /// The flags of `rotate-ca` for the CAs whose rotation is not finished.
    pub(super) rotating: Vec<String>,
    /// The tool that applies it from Git.
    pub(super) tool: Option<&'static Tool>,
}

/// How a ready machine compares with the specs. What says most comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpecMatch {
    /// It runs another version of Talos or Kubernetes.
    OtherVersions,
    /// It runs another image.
    OtherImage,
    /// Its TalosCluster was not read.
    ClusterNotRead,
    /// Ichor does not configure its cluster.
    OnlyWatched,
    /// Its configuration is not confirmed yet.
    BeingChecked,
    /// Its status lacks a version.
    VersionsNotRead,
    /// It runs what the specs have.
    Same,
}

/// What other objects say about a cluster.
pub(super) struct Surroundings<'a> {
    /// Its approved machines.
    pub(super) machines: Vec<&'a MachineDigest>,
    /// Those of them with a fault that no operation explains.
    pub(super) broken: Vec<&'a MachineDigest>,
    /// The warnings about them, each with the label of its machine.
    pub(super) warnings: Vec<(&'a str, Warning)>,
    /// `None` if the backups cannot be read.
    pub(super) has_backup: Option<bool>,
    pub(super) has_unfinished_operation: bool,
    /// An operation that goes on with one of its paused machines.
    pub(super) passes_pause: Option<&'a str>,
}

impl ClusterDigest {
    /// Reads a cluster.
    pub fn of(cluster: &TalosCluster) -> Self {
        let conditions = cluster.status.iter().flat_map(|it| &it.conditions);
        let find = |kind: &str| conditions.clone().find(|it| it.type_ == kind);
        let lost = find(BOOTSTRAP_LOST).filter(|it| it.status == "True");
        let lost = cluster.status.as_ref().and_then(deleted_restore).or(lost);
        let own = match find(READY) {
            None => Some(Assessment::unreported()),
            Some(ready) => {
                let fault = lost.or(Some(ready).filter(|it| it.status != "True"));
                fault.map(|it| Assessment::new(Level::Broken, &it.reason, &it.message))
            }
        };
        let differences = conditions.clone().filter(|it| match it.type_.as_str() {
            PAUSED | VERSIONS_DIFFER | MANIFESTS_DIFFER | UNMANAGED_NODES => it.status == "True",
            CILIUM => CILIUM_DECISIONS.contains(&it.reason.as_str()),
            _ => false,
        });
        let ends = cluster.status.iter().flat_map(|it| &it.ca_expiry);
        let external = cluster.annotations().get(EXTERNAL_BACKUP);
        let unfinished = cluster
            .rotated_cas()
            .all()
            .filter(|(_, rotated)| rotated.pass.is_some());
        let rotating: Vec<_> = unfinished
            .map(|(ca, _)| format!("--{}", ca.field()))
            .collect();
        let mut upcoming = cluster.status.iter().flat_map(|status| &status.upcoming);
        Self {
            own: own.or_else(|| etcd_alarm(cluster)),
            is_managed: cluster.is_managed(),
            is_adopted: cluster.labels().contains_key(ADOPTED),
            is_pruned: find(PRUNED).is_some_and(|record| record.status == "True"),
            wanted_versions: declares_versions(cluster).then(|| {
                [
                    cluster.spec.talos_version.clone(),
                    cluster.spec.kubernetes_version.clone(),
                ]
            }),
            has_external_backup: external.is_some_and(|it| it == YES),
            first_end: ends.map(|(name, end)| (end.0, name.clone())).min(),
            differences: differences
                .map(|it| Assessment::new(Level::Waiting, &it.reason, &it.message))
                .chain(etcd_nearly_full(cluster))
                .chain((!rotating.is_empty()).then(|| {
                    let text = "a rotation is not finished, so the old CA may still be accepted";
                    Assessment::new(Level::Waiting, ROTATION_UNFINISHED, text)
                }))
                .collect(),
            power: find(MAINS_POWER)
                .filter(|power| power.status != "True")
                .or(find(UPS_WARNING))
                .map(|power| {
                    let is_cut = power.reason == reason::POWER_CUT;
                    let level = if is_cut {
                        Level::Broken
                    } else {
                        Level::Waiting
                    };
                    Assessment::new(level, &power.reason, &power.message)
                }),
            has_upcoming_upgrade: upcoming.any(|next| {
                [
                    OperationKind::TalosUpgrade,
                    OperationKind::KubernetesUpgrade,
                ]
                .contains(&next.kind)
            }),
            has_discovery: discovery::settings(cluster).is_some(),
            runs_ichor: runs_ichor(cluster),
            bundle: cluster.spec.secrets_bundle_ref.name.clone(),
            cilium_version: cilium::settings(cluster)
                .and_then(|settings| settings.version.clone())
                .unwrap_or_default(),
            running_cilium: cluster
                .status
                .as_ref()
                .and_then(|status| status.cilium_version.clone()),
            endpoint_name: dns_name(&cluster.spec.endpoint).map(str::to_owned),
            rotating,
            full_nodes: pressure::nodes(cluster),
            tool: Tool::of(&cluster.metadata),
        }
    }

    /// Compares the versions and the image of a machine with the specs.
    pub(super) fn compare(&self, machine: &MachineDigest) -> SpecMatch {
        let mut versions = self.wanted_versions.iter().flatten().zip(&machine.versions);
        if versions.any(|(wanted, runs)| runs.as_ref().is_some_and(|runs| runs != wanted)) {
            SpecMatch::OtherVersions
        } else if machine.has_other_image {
            SpecMatch::OtherImage
        } else if !self.is_managed {
            SpecMatch::OnlyWatched
        } else if machine.is_unchecked {
            SpecMatch::BeingChecked
        } else if machine.versions.contains(&None) {
            SpecMatch::VersionsNotRead
        } else {
            SpecMatch::Same
        }
    }

    fn differs_from(&self, machine: &MachineDigest) -> bool {
        machine.is_member
            && matches!(
                self.compare(machine),
                SpecMatch::OtherVersions | SpecMatch::OtherImage
            )
    }

    /// Returns the state of the cluster if it has a cause that no single machine shows.
    pub(super) fn assess_whole(
        &self,
        machines: &[(&MachineDigest, Level)],
        now: Timestamp,
    ) -> Option<Assessment> {
        if self.own.is_some() {
            return self.own.clone();
        }
        if let Some((end, name)) = self.first_end.as_ref().filter(|it| it.0 <= now) {
            let text = format!("its {name} CA expired on {}", end.strftime("%F"));
            return Some(Assessment::new(
                Level::Broken,
                "CertificateAuthorityExpired",
                text,
            ));
        }
        if machines.is_empty() {
            let level = if self.is_managed {
                Level::Waiting
            } else {
                Level::Inactive
            };
            return Some(Assessment::new(
                level,
                NO_MACHINES,
                "it has no approved machine yet",
            ));
        }
        if self.is_managed && machines.iter().all(|it| !it.0.is_control_plane) {
            return Some(Assessment::new(
                Level::Waiting,
                NO_CONTROL_PLANE,
                "it has no approved control plane yet",
            ));
        }
        // A restore and a shutdown stop etcd on purpose.
        let lacks_leader =
            |it: &(&MachineDigest, Level)| it.0.etcd == Etcd::HasNoLeader && it.1 == Level::Broken;
        let has_leader = machines.iter().any(|it| it.0.etcd == Etcd::HasLeader);
        (machines.iter().any(lacks_leader) && !has_leader).then(|| {
            let names = listed(&not_ready(machines));
            let text = format!("etcd has lost its quorum. Not ready: {names}");
            Assessment::new(Level::Broken, QUORUM_LOST, text)
        })
    }

    /// Returns what a person should do, even if every machine is ready.
    pub(super) fn advise(&self, around: &Surroundings<'_>, now: Timestamp) -> Vec<Assessment> {
        let waiting = |reason, text| Assessment::new(Level::Waiting, reason, text);
        let mut all = Vec::from_iter(self.power.clone());
        if let Some((end, authority)) = &self.first_end
            && now < *end
            && now.duration_until(*end) < CA_WARNING
        {
            let text = format!(
                "its {authority} CA expires on {}, and the cluster then stops working",
                end.strftime("%F")
            );
            all.push(waiting(CA_EXPIRES, text));
        }
        let needs_backup = !around.machines.is_empty() && !self.has_external_backup;
        if needs_backup && around.has_backup == Some(false) {
            let text = format!(
                "etcd has no backup. If another tool takes one, annotate the cluster with {EXTERNAL_BACKUP}=true"
            );
            all.push(waiting(NO_BACKUP, text));
        }
        let labels = |applies: fn(&MachineDigest) -> bool| -> Vec<String> {
            let machines = around.machines.iter().filter(|it| applies(it));
            machines.map(|it| it.label.clone()).collect()
        };
        let paused = labels(|it| it.is_paused);
        if !paused.is_empty() {
            let effect = match around.passes_pause {
                Some(operation) => format!(
                    "but the pause does not stop operation {operation}, which has gone too far"
                ),
                None => "so Ichor changes nothing there".to_owned(),
            };
            all.push(waiting(
                MACHINES_PAUSED,
                format!(
                    "{} {} paused, {effect}",
                    listed(&paused),
                    if paused.len() == 1 { "is" } else { "are" }
                ),
            ));
        }
        all.extend(warnings::advice(&around.warnings));
        let behind = || {
            around
                .machines
                .iter()
                .filter(|machine| self.differs_from(machine))
        };
        let silent = around
            .broken
            .iter()
            .filter(|machine| machine.stops_upgrades && self.differs_from(machine));
        let silent: Vec<String> = silent.map(|machine| machine.label.clone()).collect();
        if !silent.is_empty() {
            let text = format!(
                "an upgrade stops at unreachable machines: {}. To skip one, set spec.upgradeHold of its TalosMachine",
                listed(&silent)
            );
            all.push(waiting("UpgradeNeedsMachines", text));
        }
        // An operation is listed by itself, and may end everything but a pause.
        let remains =
            |it: &&Assessment| !around.has_unfinished_operation || it.reason == reason::PAUSED;
        all.extend(self.differences.iter().filter(remains).cloned());
        if behind().next().is_some() && behind().all(|machine| machine.is_left_off) {
            all.retain(|advice| advice.reason != reason::VERSIONS_DIFFER);
        }
        if around.has_unfinished_operation {
            return all;
        }
        if around.machines.iter().any(|it| it.lacks_pod_network) {
            all.push(waiting(
                "NoPodNetwork",
                "its Nodes are not ready until you install a CNI".to_owned(),
            ));
        }
        let outdated = labels(|machine| machine.has_other_image && !machine.is_left_off);
        if !outdated.is_empty() && all.iter().all(|it| it.reason != reason::VERSIONS_DIFFER) {
            let text = format!("the specs have another image for {}", listed(&outdated));
            all.push(waiting(IMAGES_DIFFER, text));
        }
        all
    }
}

fn etcd_alarm(cluster: &TalosCluster) -> Option<Assessment> {
    let database = cluster.status.as_ref()?.etcd.as_ref()?;
    Some(match database.alarms.iter().min()? {
        EtcdAlarm::Corrupt => Assessment::new(Level::Broken, "EtcdCorrupt", CORRUPT),
        EtcdAlarm::NoSpace => {
            let text = "etcd has the alarm NOSPACE, so Kubernetes stores no changes";
            Assessment::new(Level::Broken, ETCD_FULL, text)
        }
    })
}

fn etcd_nearly_full(cluster: &TalosCluster) -> Option<Assessment> {
    let database = cluster.status.as_ref()?.etcd.as_ref()?;
    (is_nearly_full(database) && database.alarms.is_empty()).then(|| {
        let text = format!(
            "etcd has reached {}% of its quota, at which it refuses writes",
            percent_of_quota(database)
        );
        Assessment::new(Level::Waiting, ETCD_NEARLY_FULL, text)
    })
}

/// Gives a cluster the most urgent state of its machines.
pub(super) fn assess_by_machines(machines: &[(&MachineDigest, Level)]) -> Assessment {
    let levels = machines.iter().map(|it| it.1);
    let level = levels.clone().min().unwrap_or(Level::Working);
    let reason = match level {
        Level::Working | Level::Inactive => {
            return Assessment::new(Level::Working, READY, "every machine is healthy");
        }
        Level::PoweredOff if levels.max() == Some(level) => {
            return Assessment::new(
                level,
                "PoweredOff",
                "every machine is powered off or unreachable",
            );
        }
        Level::PoweredOff => PARTLY_POWERED_OFF,
        Level::Broken => "Degraded",
        Level::NotKnown => "NotKnown",
        Level::Waiting => "AwaitsDecision",
        Level::InProgress => "InProgress",
    };
    let is_healthy = |it: &(&MachineDigest, Level)| it.0.is_healthy_at(it.1);
    let (healthy, others): (Vec<_>, Vec<_>) = machines.iter().copied().partition(is_healthy);
    let (scheduled, healthy_others): (Vec<_>, Vec<_>) =
        healthy.iter().copied().partition(|it| it.0.is_scheduled());
    // A machine that is broken has said enough, also to an earlier release.
    let (unread, sick): (Vec<_>, Vec<_>) = (others.into_iter()).partition(|it| {
        it.0.is_healthy.is_none() && !matches!(it.1, Level::Broken | Level::PoweredOff)
    });
    let groups = [
        ("Not healthy", labels(sick.iter())),
        ("Health not known", labels(unread.iter())),
        ("Not up to date", not_ready(&healthy_others)),
        ("Waiting for the maintenance window", not_ready(&scheduled)),
    ];
    let mut sentences = vec![format!(
        "{} of {} machines healthy",
        healthy.len(),
        machines.len()
    )];
    let named = groups.iter().filter(|(_, names)| !names.is_empty());
    sentences.extend(named.map(|(title, names)| format!("{title}: {}", listed(names))));
    let assessment = Assessment::new(level, reason, sentences.join(". "));
    let mut unready = machines.iter().filter(|it| it.1 != Level::Working);
    if unready.all(|it| it.0.is_scheduled() && it.1 == Level::InProgress) {
        return assessment.called(SCHEDULED);
    }
    assessment
}

fn not_ready(machines: &[(&MachineDigest, Level)]) -> Vec<String> {
    labels(machines.iter().filter(|it| it.1 != Level::Working))
}

/// Returns the labels of machines, the most urgent first.
fn labels<'a>(machines: impl Iterator<Item = &'a (&'a MachineDigest, Level)>) -> Vec<String> {
    let mut sorted: Vec<_> = machines.collect();
    sorted.sort_by_key(|(machine, level)| (*level, &machine.label));
    sorted.iter().map(|it| it.0.label.clone()).collect()
}
