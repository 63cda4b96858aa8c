//! Summarizes a machine or a cluster by its health and its progress, as shown in lists,
//! `ichor status` and the web UI.

use super::inventory::{BACKUP, CLUSTER, MACHINE, OPERATION};
use super::machine::{AWAITS_APPROVAL, UNREACHABLE, UNREPORTED};
use super::{Assessment, Inventory, Item, Level, SCHEDULED, SpecMatch, spaced};
use ichor_crds::OperationKind;
use ichor_crds::conditions::cluster::{ON_BATTERY, POWER_CUT};
use ichor_crds::conditions::{
    LOCKED_OUT, VERSIONS_DIFFER, machine as reason,
    operation::{SHUT_DOWN, STEP_FAILED},
};
use k8s_openapi::jiff::Timestamp;
use std::fmt;

pub(super) const NOT_KNOWN: &str = "not known";
const DEGRADED: &str = "degraded";
const CHANGE_FAILED: &str = "change failed";
const CHANGE_IN_PROGRESS: &str = "change in progress";
const IN_PROGRESS: &str = "in progress";
const UPGRADE_SCHEDULED: &str = "upgrade scheduled";
const OPERATIONS_NOT_KNOWN: &str = "operations not known";
const OTHER_VERSIONS: &str = "versions differ from the spec";

/// The state of a machine or a cluster, in a few words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The health, such as `healthy` or `2 of 3 healthy`.
    pub health: String,
    /// The progress, such as `up to date` or `needs a reboot`.
    pub progress: String,
    /// The urgency of the state.
    pub level: Level,
}

impl Standing {
    fn not_known() -> Self {
        Self {
            health: NOT_KNOWN.to_owned(),
            progress: NOT_KNOWN.to_owned(),
            level: Level::NotKnown,
        }
    }
}

/// Formats the standing like `healthy, up to date`.
impl fmt::Display for Standing {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.health == self.progress {
            formatter.write_str(&self.health)
        } else {
            write!(formatter, "{}, {}", self.health, self.progress)
        }
    }
}

impl Inventory {
    /// Compares the versions and the image of a machine with the specs.
    pub(crate) fn spec_match(&self, name: &str) -> SpecMatch {
        let Some(machine) = self.machines.get(name) else {
            return SpecMatch::VersionsNotRead;
        };
        match self.clusters.get(&machine.cluster) {
            Some(cluster) => match cluster.compare(machine) {
                SpecMatch::OtherVersions | SpecMatch::OtherImage
                    if cluster
                        .will_upgrade(machine, &self.scheduled_upgrades(&machine.cluster)) =>
                {
                    SpecMatch::UpgradeScheduled
                }
                found => found,
            },
            None if machine.has_other_image => SpecMatch::OtherImage,
            None => SpecMatch::ClusterNotRead,
        }
    }

    /// Names the first version of a machine that differs from the spec: `Talos v1.13.9 instead of v1.14.0`.
    fn other_version(&self, name: &str) -> Option<String> {
        let machine = self.machines.get(name)?;
        let wanted = self
            .clusters
            .get(&machine.cluster)?
            .wanted_versions
            .as_ref()?;
        let mut products = ["Talos", "Kubernetes"]
            .into_iter()
            .zip(wanted)
            .zip(&machine.versions);
        products.find_map(|((product, wanted), runs)| {
            let runs = runs.as_ref().filter(|runs| *runs != wanted)?;
            Some(format!("{product} {runs} instead of {wanted}"))
        })
    }

    /// Returns the kind and the version of each upgrade of a cluster that waits for a maintenance
    /// window.
    fn scheduled_upgrades(&self, cluster: &str) -> Vec<&(OperationKind, String)> {
        self.others
            .values()
            .filter(|item| item.cluster == cluster)
            .filter_map(|item| self.scheduled_upgrade(item))
            .collect()
    }

    fn scheduled_upgrade(&self, item: &Item) -> Option<&(OperationKind, String)> {
        if item.kind != OPERATION || item.assessment.word != SCHEDULED {
            return None;
        }
        self.activities.get(item.names.first()?)?.upgrade.as_ref()
    }

    /// Returns the standing of a machine.
    pub fn machine_standing(&self, name: &str, now: Timestamp) -> Standing {
        let state = self.machine(name, now);
        let machine = self.machines.get(name);
        let degradation = machine.and_then(|machine| self.degradation(machine)?.degraded_label());
        let outage_step = self.outage_step(name);
        if let Some(step) = outage_step
            && state.level == Level::InProgress
        {
            return Standing {
                health: IN_PROGRESS.to_owned(),
                progress: step.to_owned(),
                level: state.level,
            };
        }
        let health = match self.is_healthy(name, now) {
            _ if state.reason == UNREACHABLE => "unreachable",
            _ if state.level == Level::PoweredOff => "powered off",
            _ if [AWAITS_APPROVAL, reason::CONFIGURATION_LOST].contains(&state.reason.as_str()) => {
                "unconfigured"
            }
            Some(_) if let Some(step) = outage_step => step,
            Some(true) if degradation.is_some() => DEGRADED,
            Some(true) => "healthy",
            Some(false) => "not healthy",
            None => NOT_KNOWN,
        };
        let (progress, level) = if state.reason == STEP_FAILED {
            (progress(&state), Level::Waiting)
        } else if state.level == Level::Working {
            degradation.map_or_else(
                || match self.spec_match(name) {
                    SpecMatch::OtherVersions if let Some(words) = self.other_version(name) => {
                        (words, Level::Waiting)
                    }
                    other => progress_of_spec_match(other),
                },
                |words| (words.to_owned(), Level::Waiting),
            )
        } else if state.level == Level::Broken
            && machine.is_some_and(|machine| machine.has_failed_change)
        {
            (CHANGE_FAILED.to_owned(), state.level)
        } else if state.reason == UNREACHABLE
            && state.level == Level::Broken
            && self.forbidden.contains(OPERATION)
        {
            // The user cannot read operations, and one of them may have powered off the machine.
            (OPERATIONS_NOT_KNOWN.to_owned(), state.level)
        } else {
            (progress(&state), state.level)
        };
        Standing {
            health: health.to_owned(),
            progress,
            level,
        }
    }

    /// Returns the standing of a cluster.
    pub fn cluster_standing(&self, name: &str, now: Timestamp) -> Standing {
        let Some(cluster) = self.clusters.get(name) else {
            return Standing::not_known();
        };
        if self.cluster(name, now).level == Level::NotKnown {
            return Standing::not_known();
        }
        let machines = self.machine_levels(name, now);
        let healthy = machines
            .iter()
            .filter(|machine| machine.is_healthy())
            .count();
        let whole = cluster.assess_whole(&machines, now);
        let degradation = machines
            .iter()
            .find_map(|machine| self.degradation(machine.digest)?.degraded_label())
            .or(cluster
                .dead_members
                .is_some()
                .then_some("dead member of etcd"));
        let is_broken_by_change = whole.is_none()
            && machines
                .iter()
                .any(|machine| machine.digest.has_failed_change && machine.level == Level::Broken);
        let is_unread = machines
            .iter()
            .all(|machine| machine.digest.is_healthy.is_none() && machine.level != Level::Broken);
        let is_whole_broken = whole
            .as_ref()
            .is_some_and(|whole| whole.level == Level::Broken);
        let health = match machines.len() {
            0 => "empty".to_owned(),
            _ if is_unread => NOT_KNOWN.to_owned(),
            all if healthy < all => format!("{healthy} of {all} healthy"),
            _ if is_whole_broken => "not healthy".to_owned(),
            _ if degradation.is_some() => DEGRADED.to_owned(),
            _ => "healthy".to_owned(),
        };
        let power = cluster
            .power
            .clone()
            .filter(|power| [ON_BATTERY, POWER_CUT].contains(&power.reason.as_str()));
        let operations = self
            .others
            .values()
            .filter(|item| item.kind == OPERATION && item.cluster == name)
            .map(|item| (item.assessment.clone(), Some(item)));
        let members = self
            .members(name)
            .map(|(member, _)| (self.machine(member, now), None));
        // Each cause is paired with the item of its operation, or with `None` if the cause is not
        // an operation. Among causes of the same level, the first one is shown, so the most
        // informative causes come first.
        let most_urgent = whole
            .into_iter()
            .chain(power)
            .map(|state| (state, None))
            .chain(operations)
            .chain(members)
            .filter(|(state, _)| state.level < Level::Working)
            .min_by_key(|(state, _)| (state.level, state.word == SCHEDULED));
        let (progress, level) = match most_urgent {
            Some((_, Some(operation))) if self.scheduled_upgrade(operation).is_some() => {
                progress_of_spec_match(SpecMatch::UpgradeScheduled)
            }
            Some((state, Some(operation))) => (operation_progress(operation), state.level),
            Some((state, None)) if is_broken_by_change && state.reason != POWER_CUT => {
                (CHANGE_FAILED.to_owned(), state.level)
            }
            Some((state, None)) if is_step_of_rollout(&state) => {
                (CHANGE_IN_PROGRESS.to_owned(), state.level)
            }
            Some((state, None)) => (progress(&state), state.level),
            None if let Some(words) = degradation => (words.to_owned(), Level::Waiting),
            None => self.progress_at_rest(name, &cluster.differences),
        };
        Standing {
            health,
            progress,
            level,
        }
    }

    /// Returns a line with the age of a cluster's last snapshot, and the day on which its first CA
    /// expires.
    pub fn snapshot_and_expiry(&self, name: &str, now: Timestamp) -> Option<String> {
        let cluster = self.clusters.get(name)?;
        let snapshot = match self.agenda.last_snapshot(name) {
            Some(time) => format!("Last snapshot {} ago", age(time, now)),
            None if self.forbidden.contains(BACKUP) => "Last snapshot not known".to_owned(),
            None if cluster.has_external_backup => "Snapshots by another tool".to_owned(),
            None => "No snapshot".to_owned(),
        };
        let expiry = match &cluster.first_ca_expiry {
            Some((end, _)) if *end <= now => format!("first CA expired on {}", end.strftime("%F")),
            Some((end, _)) => format!("CAs valid until {}", end.strftime("%F")),
            None => "expiry of the CAs not known".to_owned(),
        };
        Some(format!("{snapshot}, {expiry}"))
    }

    /// Says whether a cluster is up to date, when no machine and no known operation has work left.
    fn progress_at_rest(&self, name: &str, differences: &[Assessment]) -> (String, Level) {
        let worst = self
            .members(name)
            .map(|(member, _)| self.spec_match(member))
            .min();
        let (words, level) = match (worst, differences.first()) {
            (Some(SpecMatch::OtherVersions | SpecMatch::OtherImage), _) => {
                (OTHER_VERSIONS, Level::Waiting)
            }
            (_, Some(difference)) => return (progress(difference), difference.level),
            _ if self.forbidden.contains(OPERATION) => (OPERATIONS_NOT_KNOWN, Level::NotKnown),
            (Some(SpecMatch::BeingChecked), None)
                if self.members(name).any(|(_, machine)| machine.is_on_trial) =>
            {
                (CHANGE_IN_PROGRESS, Level::InProgress)
            }
            (Some(worst), None) => return progress_of_spec_match(worst),
            (None, None) => (NOT_KNOWN, Level::NotKnown),
        };
        (words.to_owned(), level)
    }
}

impl Item {
    /// Says in a few words what needs manual action, such as `no backup` or `Backup nightly`.
    pub fn need(&self) -> String {
        if [CLUSTER, MACHINE].contains(&self.kind) {
            progress(&self.assessment)
        } else {
            self.subject.clone()
        }
    }
}

/// Returns the time since `time` in one unit, such as `9h`.
fn age(time: Timestamp, now: Timestamp) -> String {
    let age = time.duration_until(now);
    match age.as_hours() {
        ..2 => format!("{}m", age.as_mins().max(0)),
        hours @ 2..48 => format!("{hours}h"),
        hours => format!("{}d", hours / 24),
    }
}

/// Returns the progress and the level of a machine that has no work left.
fn progress_of_spec_match(spec_match: SpecMatch) -> (String, Level) {
    let (words, level) = match spec_match {
        SpecMatch::OtherVersions => (OTHER_VERSIONS, Level::Waiting),
        SpecMatch::OtherImage => ("image differs from the spec", Level::Waiting),
        SpecMatch::UpgradeScheduled => (UPGRADE_SCHEDULED, Level::Inactive),
        SpecMatch::ClusterNotRead => ("spec not known", Level::NotKnown),
        SpecMatch::OnlyWatched => ("only watched", Level::Working),
        SpecMatch::BeingChecked => ("being checked", Level::InProgress),
        SpecMatch::VersionsNotRead => ("versions not known", Level::NotKnown),
        SpecMatch::Same => ("up to date", Level::Working),
    };
    (words.to_owned(), level)
}

/// Whether a machine in this state is about to get a changed configuration, or tries one. Its
/// cluster has one word for these states, which alternate with each machine.
fn is_step_of_rollout(state: &Assessment) -> bool {
    let steps = [
        reason::CHANGE_PENDING,
        reason::TRYING_API_SERVER,
        reason::TRYING_KUBELET,
        reason::TRYING_NETWORK,
    ];
    state.level == Level::InProgress && steps.contains(&state.reason.as_str())
}

fn operation_progress(item: &Item) -> String {
    if item.assessment.word == SHUT_DOWN {
        return "shutdown waits for its machines".to_owned();
    }
    let subject = if item.subject == "Reboot" {
        "reboot"
    } else {
        &item.subject
    };
    format!("{subject} {}", item.assessment.in_words())
}

/// Says in a few words what an object in this state needs or waits for.
fn progress(state: &Assessment) -> String {
    let words = match state.reason.as_str() {
        STEP_FAILED => "cordoned",
        _ if state.level == Level::PoweredOff => "waits for power",
        _ if state.word == SCHEDULED => "reboot scheduled",
        AWAITS_APPROVAL => "needs approval",
        UNREACHABLE
        | LOCKED_OUT
        | reason::CONFIGURATION_LOST
        | reason::UNHEALTHY
        | reason::NOT_RUNNING => "needs repair",
        reason::REBOOT_REQUIRED => "needs a reboot",
        reason::CLUSTER_TRANSITIONING | reason::NETWORK_TRY_FAILED
            if state.level == Level::Waiting =>
        {
            "held by a failed change"
        }
        reason::AWAITING_ACCEPTANCE => "needs acceptance",
        reason::CHANGE_PENDING | reason::CLUSTER_LOCK_HELD | reason::CLUSTER_TRANSITIONING => {
            "waits for its turn"
        }
        UNREPORTED => "not checked yet",
        reason::NODE_DRIFTED => "drifted",
        VERSIONS_DIFFER => OTHER_VERSIONS,
        other => return spaced(other),
    };
    words.to_owned()
}
