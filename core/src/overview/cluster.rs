//! Assesses a cluster by its conditions and its machines, and finds what a person should do about
//! it.

use super::machine::{Etcd, MachineDigest};
use super::warnings::{self, Warning};
use super::{Assessment, Level, SCHEDULED};
use crate::backup::wiped::deleted_restore;
use crate::cluster::database::{is_nearly_full, percent_of_quota};
use crate::cluster::dead_members::{self, Advice};
use crate::cluster::defragment::CORRUPT;
use crate::cluster::roles::max_control_planes;
use crate::cluster::{declares_versions, runs_ichor};
use crate::common::text::listed;
use crate::git::pruned::lost_at;
use crate::git::tools::Tool;
use crate::talos::address::dns_name;
use crate::{HasConditions as _, cilium, setup::discovery};
use ichor_crds::conditions::{
    BOOTSTRAP_LOST, CILIUM, DEAD_ETCD_MEMBERS, MAINS_POWER, MANIFESTS_DIFFER, PAUSED, PRUNED,
    READY, UNMANAGED_NODES, UPS_WARNING, VERSIONS_DIFFER, cluster as reason,
};
use ichor_crds::{ADOPTED, EXTERNAL_BACKUP, EtcdAlarm, OperationKind, TalosCluster, YES};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt as _;

// Reasons that only the overview uses. No condition of a cluster has them.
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
const CA_EXPIRED: &str = "CertificateAuthorityExpired";
const ETCD_CORRUPT: &str = "EtcdCorrupt";
const NO_POD_NETWORK: &str = "NoPodNetwork";
const UPGRADE_NEEDS_MACHINES: &str = "UpgradeNeedsMachines";

/// How long before its expiry a CA is reported. The alert uses the same period.
const CA_WARNING_PERIOD: SignedDuration = SignedDuration::from_hours(90 * 24);
/// The kinds that upgrade Talos and Kubernetes, in the order of [`MachineDigest::versions`].
const UPGRADES: [OperationKind; 2] = [
    OperationKind::TalosUpgrade,
    OperationKind::KubernetesUpgrade,
];
/// The reasons with which a cluster reports that all its patches and storages were deleted.
pub(super) const PRUNING_REASONS: [&str; 3] =
    [reason::PRUNED, reason::FILES_DELETED, reason::ALL_DELETED];
/// The reasons of the condition `Cilium` that need a decision by a person.
const CILIUM_DECISIONS: [&str; 3] = [
    reason::CILIUM_DIFFERS,
    reason::HANDOVER_PLANNED,
    reason::HANDOVER_UNCONFIRMED,
];

/// The facts about a TalosCluster that determine its state and its next steps.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct ClusterDigest {
    /// The state of the cluster, if its own status determines it regardless of the machines.
    own: Option<Assessment>,
    pub(super) is_managed: bool,
    /// Whether the API server still has the status in an old format.
    pub(super) has_old_format: bool,
    /// The versions of Talos and Kubernetes in the spec, if Ichor configures or upgrades the
    /// cluster.
    pub(super) wanted_versions: Option<[String; 2]>,
    pub(super) has_external_backup: bool,
    /// The expiry time and the name of the CA that expires first.
    pub(super) first_ca_expiry: Option<(Timestamp, String)>,
    /// The findings that only an operation or an edit resolves, such as versions that differ from
    /// the spec, or an etcd that is nearly full.
    pub(super) differences: Vec<Assessment>,
    /// Present while etcd has dead members.
    pub(super) dead_members: Option<Assessment>,
    pub(super) dead_member_advice: Vec<Advice>,
    /// The names of the Nodes that have `DiskPressure`.
    pub(super) full_nodes: Vec<String>,
    /// The state of the cluster's UPS. `None` while the UPS is on mains power and has no warning.
    pub(super) power: Option<Assessment>,
    /// The kinds of the upgrades that the upgrade policy will start.
    pub(super) upcoming_upgrades: Vec<OperationKind>,
    pub(super) has_discovery: bool,
    pub(super) max_control_planes: usize,
    pub(super) runs_ichor: bool,
    pub(super) is_adopted: bool,
    /// When the controller noticed that all patches and storages of the cluster were deleted.
    pub(super) pruned_at: Option<Timestamp>,
    /// The name of the Secret with the secrets bundle.
    pub(super) bundle: String,
    pub(super) cilium_version: String,
    pub(super) running_cilium: Option<String>,
    /// The DNS name in the cluster's endpoint. `None` if the endpoint has an IP address.
    pub(super) endpoint_name: Option<String>,
    /// The flags of `rotate-ca` for the CAs whose rotation is not finished.
    pub(super) rotating: Vec<String>,
    /// The tool that applies the TalosCluster from Git.
    pub(super) tool: Option<&'static Tool>,
}

/// How a ready machine compares with the specs. The variants are ordered by importance, and a
/// cluster shows the first one that any of its machines has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpecMatch {
    /// The machine runs another version of Talos or Kubernetes.
    OtherVersions,
    /// The machine runs another image.
    OtherImage,
    /// The machine runs other versions or another image, until an upgrade that waits for a
    /// maintenance window.
    UpgradeScheduled,
    /// The machine's TalosCluster was not read.
    ClusterNotRead,
    /// Ichor does not configure the machine's cluster.
    OnlyWatched,
    /// Ichor has not yet confirmed that the machine runs its rendered configuration.
    BeingChecked,
    /// The machine's status lacks the version of Talos or Kubernetes.
    VersionsNotRead,
    /// The machine matches the specs.
    Same,
}

/// The facts about a cluster that come from other objects than its TalosCluster.
pub(super) struct Surroundings<'a> {
    /// The approved machines of the cluster.
    pub(super) machines: Vec<&'a MachineDigest>,
    /// The approved machines with a fault that no operation explains.
    pub(super) broken: Vec<&'a MachineDigest>,
    /// The warnings about the approved machines, each with the label of its machine.
    pub(super) warnings: Vec<(&'a str, Warning)>,
    /// Whether the cluster has an active TalosEtcdBackup. `None` if the backups cannot be read.
    pub(super) has_backup: Option<bool>,
    pub(super) has_unfinished_operation: bool,
    /// The name of an operation that continues on a paused machine of the cluster.
    pub(super) passes_pause: Option<&'a str>,
}

impl Surroundings<'_> {
    /// Returns the labels of the approved machines that `selects` is true for.
    fn labels(&self, selects: fn(&MachineDigest) -> bool) -> Vec<String> {
        self.machines
            .iter()
            .filter(|machine| selects(machine))
            .map(|machine| machine.label.clone())
            .collect()
    }

    /// Returns a reminder of the paused machines, if there are any.
    fn pause_advice(&self) -> Option<Assessment> {
        let paused = self.labels(|machine| machine.is_paused);
        if paused.is_empty() {
            return None;
        }
        let effect = match self.passes_pause {
            Some(operation) => {
                format!("but the pause does not stop operation {operation}, which has gone too far")
            }
            None => "so Ichor changes nothing there".to_owned(),
        };
        let verb = if paused.len() == 1 { "is" } else { "are" };
        let text = format!("{} {verb} paused, {effect}", listed(&paused));
        Some(Assessment::new(Level::Waiting, MACHINES_PAUSED, text))
    }
}

/// An approved machine with the level of its current state.
#[derive(Clone, Copy)]
pub(super) struct MachineLevel<'a> {
    pub(super) digest: &'a MachineDigest,
    pub(super) level: Level,
    /// Whether Ichor is rebooting, upgrading, wiping or powering off the machine.
    pub(super) is_in_outage: bool,
}

impl MachineLevel<'_> {
    /// Whether the machine is healthy. A machine that is powered off or in an outage never is, even
    /// if its status is still from before the request.
    pub(super) fn is_healthy(&self) -> bool {
        self.digest.is_healthy == Some(true)
            && self.level != Level::PoweredOff
            && !self.is_in_outage
    }
}

impl ClusterDigest {
    /// Creates the digest of a cluster.
    pub fn of(cluster: &TalosCluster) -> Self {
        let ca_expiries = cluster.status.iter().flat_map(|status| &status.ca_expiry);
        let external_backup = cluster.annotations().get(EXTERNAL_BACKUP);
        let rotating: Vec<_> = cluster
            .rotated_cas()
            .all()
            .filter(|(_, rotated)| rotated.pass.is_some())
            .map(|(ca, _)| format!("--{}", ca.field()))
            .collect();
        let mut differences = waiting_conditions(cluster);
        differences.extend(etcd_nearly_full(cluster));
        if !rotating.is_empty() {
            let text = "a rotation is not finished, so the old CA may still be accepted";
            differences.push(Assessment::new(Level::Waiting, ROTATION_UNFINISHED, text));
        }
        let upcoming = cluster.status.iter().flat_map(|status| &status.upcoming);
        let dead = dead_members::of(cluster);
        Self {
            dead_members: dead.map(|dead| {
                Assessment::new(
                    Level::Waiting,
                    DEAD_ETCD_MEMBERS,
                    dead_members::describe(dead),
                )
            }),
            dead_member_advice: dead.map_or_default(|dead| dead_members::advice(dead, cluster)),
            own: assess_by_conditions(cluster).or_else(|| etcd_alarm(cluster)),
            has_old_format: cluster
                .status
                .iter()
                .any(|status| status.format == ichor_crds::StatusFormat::Migrated),
            is_managed: cluster.is_managed(),
            is_adopted: cluster.labels().contains_key(ADOPTED),
            pruned_at: lost_at(cluster),
            wanted_versions: declares_versions(cluster).then(|| {
                [
                    cluster.spec.talos_version.clone(),
                    cluster.spec.kubernetes_version.clone(),
                ]
            }),
            has_external_backup: external_backup.is_some_and(|value| value == YES),
            first_ca_expiry: ca_expiries
                .map(|(name, expiry)| (expiry.0, name.clone()))
                .min(),
            differences,
            power: assess_power(cluster),
            upcoming_upgrades: upcoming
                .map(|next| next.kind)
                .filter(|kind| UPGRADES.contains(kind))
                .collect(),
            has_discovery: discovery::settings(cluster).is_some(),
            max_control_planes: max_control_planes(cluster),
            runs_ichor: runs_ichor(cluster),
            bundle: cluster.spec.secrets_bundle_ref.name.clone(),
            cilium_version: cilium::settings(cluster)
                .and_then(|settings| settings.version.clone())
                .unwrap_or_default(),
            running_cilium: cluster
                .status
                .as_ref()
                .and_then(|status| status.cilium_version.clone()),
            endpoint_name: dns_name(&cluster.spec.endpoint),
            rotating,
            full_nodes: cluster
                .status
                .as_ref()
                .map_or_default(|status| status.disk_pressure_nodes.clone()),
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

    /// Whether the `scheduled` upgrades, and those that the upgrade policy will start after them,
    /// end every difference between a machine and the specs.
    pub(super) fn will_upgrade(
        &self,
        machine: &MachineDigest,
        scheduled: &[&(OperationKind, String)],
    ) -> bool {
        let Some(wanted) = &self.wanted_versions else {
            return false;
        };
        if scheduled.is_empty() || machine.has_upgrade_hold {
            return false;
        }
        let mut products = UPGRADES.into_iter().zip(wanted).zip(&machine.versions);
        products.all(|((kind, wanted), runs)| {
            let differs = runs.as_ref().is_some_and(|runs| runs != wanted)
                || (kind == OperationKind::TalosUpgrade && machine.has_other_image);
            !differs
                || self.upcoming_upgrades.contains(&kind)
                || scheduled.contains(&&(kind, wanted.clone()))
        })
    }

    /// Whether a machine that has joined the cluster runs other versions or another image than the
    /// specs have.
    fn differs_from(&self, machine: &MachineDigest) -> bool {
        machine.is_member
            && matches!(
                self.compare(machine),
                SpecMatch::OtherVersions | SpecMatch::OtherImage
            )
    }

    /// Returns the state of the cluster if the cause is not a single machine, such as an expired CA
    /// or a lost quorum.
    pub(super) fn assess_whole(
        &self,
        machines: &[MachineLevel<'_>],
        now: Timestamp,
    ) -> Option<Assessment> {
        if self.own.is_some() {
            return self.own.clone();
        }
        if let Some((end, name)) = &self.first_ca_expiry
            && *end <= now
        {
            let text = format!("its {name} CA expired on {}", end.strftime("%F"));
            return Some(Assessment::new(Level::Broken, CA_EXPIRED, text));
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
        if self.is_managed
            && machines
                .iter()
                .all(|machine| !machine.digest.is_control_plane)
        {
            return Some(Assessment::new(
                Level::Waiting,
                NO_CONTROL_PLANE,
                "it has no approved control plane yet",
            ));
        }
        // Only a broken machine indicates a lost quorum, because a restore and a shutdown stop etcd
        // on purpose.
        let lacks_leader = machines.iter().any(|machine| {
            machine.digest.etcd == Etcd::HasNoLeader && machine.level == Level::Broken
        });
        let has_leader = machines
            .iter()
            .any(|machine| machine.digest.etcd == Etcd::HasLeader);
        if has_leader || !lacks_leader {
            return None;
        }
        let names = listed(&labels_of_unready(machines));
        let text = format!("etcd has lost its quorum. Not ready: {names}");
        Some(Assessment::new(Level::Broken, QUORUM_LOST, text))
    }

    /// Returns what a person should do, even if every machine is ready.
    pub(super) fn advise(
        &self,
        surroundings: &Surroundings<'_>,
        now: Timestamp,
    ) -> Vec<Assessment> {
        let waiting = |reason, text| Assessment::new(Level::Waiting, reason, text);
        let mut advice = Vec::from_iter(self.power.clone());
        advice.extend(self.dead_members.clone());
        if let Some((end, authority)) = &self.first_ca_expiry
            && now < *end
            && now.duration_until(*end) < CA_WARNING_PERIOD
        {
            let text = format!(
                "its {authority} CA expires on {}, and the cluster then stops working",
                end.strftime("%F")
            );
            advice.push(waiting(CA_EXPIRES, text));
        }
        let needs_backup = !surroundings.machines.is_empty() && !self.has_external_backup;
        if needs_backup && surroundings.has_backup == Some(false) {
            let text = format!(
                "etcd has no backup. If another tool takes one, annotate the cluster with {EXTERNAL_BACKUP}=true"
            );
            advice.push(waiting(NO_BACKUP, text));
        }
        advice.extend(surroundings.pause_advice());
        advice.extend(warnings::advice(&surroundings.warnings));
        let differing_machines = || {
            surroundings
                .machines
                .iter()
                .filter(|machine| self.differs_from(machine))
        };
        let silent: Vec<String> = surroundings
            .broken
            .iter()
            .filter(|machine| machine.stops_upgrades && self.differs_from(machine))
            .map(|machine| machine.label.clone())
            .collect();
        if !silent.is_empty() {
            let text = format!(
                "an upgrade stops at unreachable machines: {}. To skip one, set spec.upgradeHold of its TalosMachine",
                listed(&silent)
            );
            advice.push(waiting(UPGRADE_NEEDS_MACHINES, text));
        }
        // An unfinished operation has its own item, and may resolve most differences. So those are
        // not reported until the operation ends.
        let remains = |difference: &&Assessment| {
            !surroundings.has_unfinished_operation
                || difference.reason == reason::PAUSED
                || PRUNING_REASONS.contains(&difference.reason.as_str())
        };
        advice.extend(self.differences.iter().filter(remains).cloned());
        // The versions need no action if the only outdated machines are off on purpose.
        if differing_machines().next().is_some()
            && differing_machines().all(|machine| machine.is_left_off)
        {
            advice.retain(|entry| entry.reason != reason::VERSIONS_DIFFER);
        }
        if surroundings.has_unfinished_operation {
            return advice;
        }
        if surroundings
            .machines
            .iter()
            .any(|machine| machine.lacks_pod_network)
        {
            advice.push(waiting(
                NO_POD_NETWORK,
                "its Nodes are not ready until you install a CNI".to_owned(),
            ));
        }
        let outdated =
            surroundings.labels(|machine| machine.has_other_image && !machine.is_left_off);
        if !outdated.is_empty()
            && advice
                .iter()
                .all(|entry| entry.reason != reason::VERSIONS_DIFFER)
        {
            let text = format!("the specs have another image for {}", listed(&outdated));
            advice.push(waiting(IMAGES_DIFFER, text));
        }
        advice
    }
}

/// Returns the state of a cluster that is not ready, or whose etcd is lost. Otherwise `None`.
fn assess_by_conditions(cluster: &TalosCluster) -> Option<Assessment> {
    let Some(ready) = cluster.condition(READY) else {
        return Some(Assessment::unreported());
    };
    let restore_deleted = cluster.status.as_ref().and_then(deleted_restore);
    let bootstrap_lost = cluster
        .condition(BOOTSTRAP_LOST)
        .filter(|lost| lost.status == "True");
    let unready = (ready.status != "True").then_some(ready);
    let fault = restore_deleted.or(bootstrap_lost).or(unready)?;
    Some(Assessment::new(
        Level::Broken,
        &fault.reason,
        &fault.message,
    ))
}

/// Returns an assessment for each condition that only an operation or an edit resolves.
fn waiting_conditions(cluster: &TalosCluster) -> Vec<Assessment> {
    cluster
        .conditions()
        .iter()
        .filter(|condition| match condition.type_.as_str() {
            PAUSED | PRUNED | VERSIONS_DIFFER | MANIFESTS_DIFFER | UNMANAGED_NODES => {
                condition.status == "True"
            }
            CILIUM => CILIUM_DECISIONS.contains(&condition.reason.as_str()),
            _ => false,
        })
        .map(|condition| Assessment::new(Level::Waiting, &condition.reason, &condition.message))
        .collect()
}

/// Returns the state of the cluster's UPS, unless it is on mains power and has no warning.
fn assess_power(cluster: &TalosCluster) -> Option<Assessment> {
    let power = cluster
        .condition(MAINS_POWER)
        .filter(|mains| mains.status != "True")
        .or(cluster.condition(UPS_WARNING))?;
    let level = if power.reason == reason::POWER_CUT {
        Level::Broken
    } else {
        Level::Waiting
    };
    Some(Assessment::new(level, &power.reason, &power.message))
}

fn etcd_alarm(cluster: &TalosCluster) -> Option<Assessment> {
    let database = cluster.status.as_ref()?.etcd.as_ref()?;
    Some(match database.alarms.iter().min()? {
        EtcdAlarm::Corrupt => Assessment::new(Level::Broken, ETCD_CORRUPT, CORRUPT),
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
pub(super) fn assess_by_machines(machines: &[MachineLevel<'_>]) -> Assessment {
    let levels = machines.iter().map(|machine| machine.level);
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
    let (healthy, others): (Vec<_>, Vec<_>) =
        machines.iter().copied().partition(MachineLevel::is_healthy);
    let (scheduled, healthy_others): (Vec<_>, Vec<_>) = healthy
        .iter()
        .copied()
        .partition(|machine| machine.digest.is_scheduled());
    let (in_progress, others): (Vec<_>, Vec<_>) = others
        .into_iter()
        .partition(|machine| machine.is_in_outage && machine.level == Level::InProgress);
    // A broken or powered-off machine is listed as not healthy even if its status lacks
    // the health.
    let (unread, sick): (Vec<_>, Vec<_>) = others.into_iter().partition(|machine| {
        machine.digest.is_healthy.is_none()
            && !matches!(machine.level, Level::Broken | Level::PoweredOff)
    });
    let groups = [
        ("Not healthy", labels(sick.iter())),
        ("Health not known", labels(unread.iter())),
        ("In progress", labels(in_progress.iter())),
        ("Not up to date", labels_of_unready(&healthy_others)),
        (
            "Waiting for the maintenance window",
            labels_of_unready(&scheduled),
        ),
    ];
    let mut sentences = vec![format!(
        "{} of {} machines healthy",
        healthy.len(),
        machines.len()
    )];
    let named = groups.iter().filter(|(_, names)| !names.is_empty());
    sentences.extend(named.map(|(title, names)| format!("{title}: {}", listed(names))));
    let assessment = Assessment::new(level, reason, sentences.join(". "));
    let mut unready = machines
        .iter()
        .filter(|machine| machine.level != Level::Working);
    if unready.all(|machine| machine.digest.is_scheduled() && machine.level == Level::InProgress) {
        return assessment.called(SCHEDULED);
    }
    assessment
}

fn labels_of_unready(machines: &[MachineLevel<'_>]) -> Vec<String> {
    labels(
        machines
            .iter()
            .filter(|machine| machine.level != Level::Working),
    )
}

/// Returns the labels of machines, the most urgent first.
fn labels<'a>(machines: impl Iterator<Item = &'a MachineLevel<'a>>) -> Vec<String> {
    let mut sorted: Vec<_> = machines.collect();
    sorted.sort_by_key(|machine| (machine.level, &machine.digest.label));
    sorted
        .iter()
        .map(|machine| machine.digest.label.clone())
        .collect()
}
