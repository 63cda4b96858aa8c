//! Decides when `spec.powerCut` shuts a cluster down [shutdown-fits-a-battery].
//!
//! The policy creates one shutdown for each outage, and another if that leaves machines running. It
//! acts only on what this process has read from the UPS, never on a stored status. After a boot,
//! the status may still say "on battery" while the server of the UPS is still starting.

mod warning;

use super::shutdown::{AGAIN_PREFIX, Deadline, Need, is_for_power_cut};
use super::{is_over, was_withdrawn};
use crate::OperationExt as _;
use crate::cluster::ups::{Supply, UpsError, UpsReading};
use crate::common::automatic::automatic_operation;
use crate::common::requester::POWER_CUT_PREFIX;
use crate::common::time::{format_duration, in_words, parse_duration};
use crate::talos::hosted;
use ichor_crds::TalosMachine;
use ichor_crds::conditions::{MAINS_POWER, UPS_WARNING, cluster as reason};
use ichor_crds::{
    ClusterShutdown, MachineOperationPhase, OperationKind, OperationPhase, PowerCut, TalosCluster,
    TalosClusterStatus, TalosOperation, TalosOperationSpec, UpsAddress, condition,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::time::{Duration, Instant};

/// Time that the battery must have left beyond the deadline, for the machines to finish stopping.
const MARGIN: Duration = Duration::from_mins(1);

/// Time on battery before a short runtime starts the shutdown. If a brief flicker started it, the
/// UPS would never cut its outlets, and nothing would power the machines on again.
const MIN_OUTAGE: Duration = Duration::from_secs(20);

/// Time after which NUT's forced shutdown does not count for a new outage. NUT would have cut the
/// outlets by then, so the flag is only left over.
const FORCED_SHUTDOWN_DURATION: Duration = Duration::from_mins(15);

/// The parsed `spec.powerCut` of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The address of the UPS.
    pub ups: UpsAddress,
    /// The time that a shutdown may take.
    within: Duration,
    /// The time that virtual machines and Talos containers may need after the last request.
    hosted_stop: Duration,
    /// Whether the policy only reports an emergency, and shuts nothing down.
    warns_only: bool,
}

/// What this process has read from a UPS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Watch {
    /// The last successful reading.
    last: Option<UpsReading>,
    /// If the last attempt has failed: its error, and the time since the UPS last responded.
    silence: Option<(UpsError, Duration)>,
    /// The times of the first and the last reading in the current outage.
    outage: Option<(Instant, Instant)>,
    /// When NUT's forced shutdown began. `None` if its flag is not set, or may be left over from
    /// an earlier outage.
    forced_at: Option<Instant>,
    /// Whether the UPS reported a runtime of 0 on mains. Such a UPS cannot estimate its runtime.
    lacks_runtime: bool,
    /// The name of the last shutdown for the current outage.
    shutdown: Option<String>,
    /// Whether the last reading may no longer start a shutdown, because it has started one or is
    /// too old. The mains may have returned since then.
    is_reading_used_up: bool,
}

/// The input of the policy, apart from the readings in [`Watch`].
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The cluster that the UPS supplies.
    pub cluster: &'a TalosCluster,
    /// The parsed `spec.powerCut` of the cluster.
    pub policy: &'a Policy,
    /// The operations of the cluster.
    pub operations: &'a [&'a TalosOperation],
    /// Time without a response after which a UPS on battery counts as empty.
    pub silence_limit: Duration,
    /// The current time.
    pub now: Timestamp,
}

impl Policy {
    /// Parses `spec.powerCut`. The error names the invalid field. Admission rejects such a spec.
    pub fn of(spec: &PowerCut) -> Result<Self, String> {
        let ups = spec.ups.parse();
        let within = parse_duration(&spec.within);
        Ok(Self {
            ups: ups.map_err(|error| format!("spec.powerCut.ups {error}"))?,
            within: within.map_err(|why| format!("spec.powerCut.within: {why}"))?,
            hosted_stop: Duration::ZERO,
            warns_only: spec.warn_only == Some(true),
        })
    }

    /// Allows for the time that the slowest of these machines needs to stop what it hosts [name-what-a-host-runs].
    #[must_use]
    pub fn for_machines<'a>(self, machines: impl IntoIterator<Item = &'a TalosMachine>) -> Self {
        let times = machines
            .into_iter()
            .filter_map(hosted::of)
            .map(hosted::time_to_stop);
        Self {
            hosted_stop: times.max().unwrap_or_default(),
            ..self
        }
    }

    /// Returns the runtime of the battery below which the shutdown starts.
    fn least_runtime(&self) -> Duration {
        self.within + self.hosted_stop + MARGIN
    }

    /// Describes when the shutdown starts, for the message of the condition `MainsPower`.
    fn describe_rule(&self, reading: UpsReading) -> String {
        let subject = if self.warns_only {
            "Without warnOnly, Ichor would shut"
        } else {
            "Ichor shuts"
        };
        let least = format_duration(self.least_runtime());
        let limit = match reading.runtime {
            Some(_) => format!(
                ", or has less than {least} left after {} in use",
                in_words(MIN_OUTAGE)
            ),
            None => ". The UPS reports no runtime".to_owned(),
        };
        format!("{subject} the cluster down when the battery is in use and low{limit}")
    }
}

impl Watch {
    /// Starts to watch the UPS of a cluster.
    ///
    /// A runtime that is always 0 can be recognized only on mains. This process may start during an
    /// outage, so it takes that one fact from the stored status.
    pub fn new(cluster: &TalosCluster) -> Self {
        Self {
            lacks_runtime: cluster
                .status
                .as_ref()
                .is_some_and(|status| status.ups_lacks_runtime),
            ..Self::default()
        }
    }

    /// Records a reading. A reading on mains ends the outage.
    pub fn answered(&mut self, mut reading: UpsReading, at: Instant) {
        self.forced_at = self.start_of_forced_shutdown(reading, at);
        let is_zero = reading.runtime == Some(Duration::ZERO);
        if reading.supply == Supply::Mains {
            self.shutdown = None;
            self.outage = None;
            self.lacks_runtime = is_zero;
        } else {
            let began_at = self.outage.map_or(at, |(first, _)| first);
            self.outage = Some((began_at, at));
            self.lacks_runtime &= is_zero;
        }
        if self.lacks_runtime {
            reading.runtime = None;
        }
        self.last = Some(reading);
        self.silence = None;
        self.is_reading_used_up = false;
    }

    /// Returns the value of `forced_at` after a new reading.
    fn start_of_forced_shutdown(&self, reading: UpsReading, at: Instant) -> Option<Instant> {
        if !reading.is_forced {
            return None;
        }
        let is_on_battery = reading.supply != Supply::Mains;
        // On mains, a first reading may follow the boot after NUT has cut the outlets.
        let is_new_flag = self.last.map_or(is_on_battery, |last| !last.is_forced);
        if is_new_flag {
            return Some(at);
        }
        let is_new_outage = is_on_battery && self.outage.is_none();
        self.forced_at
            .filter(|forced_at| !is_new_outage || at - *forced_at < FORCED_SHUTDOWN_DURATION)
    }

    /// Records that the UPS could not be read. `silent_for` is the time since it last responded.
    pub fn failed(&mut self, error: UpsError, silent_for: Duration) {
        self.silence = Some((error, silent_for));
    }

    /// Records the name of the shutdown for this outage, so that the same reading starts no other.
    pub fn started(&mut self, shutdown: String) {
        self.shutdown = Some(shutdown);
        self.is_reading_used_up = true;
    }

    /// Returns whether a shutdown is still needed, by the last reading and the current spec of the
    /// cluster.
    pub fn need(&self, cluster: Option<&TalosCluster>) -> Need {
        let spec = cluster.and_then(|cluster| cluster.spec.power_cut.as_ref());
        if spec.is_none_or(|spec| spec.warn_only == Some(true)) {
            return Need::Nothing;
        }
        match self.last.map(|reading| reading.supply) {
            None => Need::Unknown,
            // NUT never calls off a forced shutdown, and cuts the outlets even if the mains have
            // returned (`forceshutdown` in `upsmon.c`).
            Some(Supply::Mains) if self.forced_at.is_some() => Need::Shutdown,
            Some(Supply::Mains) => Need::Nothing,
            Some(Supply::Battery | Supply::LowBattery) => Need::Shutdown,
        }
    }

    /// Returns why the shutdown is due, if it is.
    fn emergency(&self, facts: &Facts<'_>) -> Option<&'static str> {
        let reading = self.last?;
        let least = facts.policy.least_runtime();
        let is_lost = self
            .silence
            .is_some_and(|(_, time)| time >= facts.silence_limit);
        let has_lasted = self
            .outage
            .is_some_and(|(first, last)| last - first >= MIN_OUTAGE);
        match reading.supply {
            Supply::Battery | Supply::LowBattery if is_lost => {
                Some("was on battery, and no longer responds")
            }
            Supply::LowBattery => Some("is on battery, and is low or in NUT's forced shutdown"),
            Supply::Battery if has_lasted && reading.runtime.is_some_and(|left| left < least) => {
                Some("is on battery, and has little time left")
            }
            Supply::Battery | Supply::Mains => None,
        }
    }

    /// Returns the name of the shutdown that handles the current outage; `None` if a new shutdown
    /// is needed. An earlier leader may have created it.
    fn current_shutdown(&self, facts: &Facts<'_>) -> Option<String> {
        let own = self
            .shutdown
            .clone()
            .filter(|name| !needs_another_shutdown(name, facts));
        let running = facts
            .operations
            .iter()
            .find(|operation| handles_outage(operation, facts.now));
        own.or(running.map(|operation| operation.name_any()))
    }
}

/// Returns the shutdown to create, if one is due. Marks the last reading in `watch` as used up if
/// it may not start a shutdown.
pub fn decide(facts: &Facts<'_>, watch: &mut Watch) -> Option<TalosOperation> {
    // Without an emergency, no shutdown is due.
    watch.emergency(facts)?;
    let reading_age_max = facts.silence_limit + facts.policy.within;
    let is_old = watch
        .silence
        .is_some_and(|(_, time)| time >= reading_age_max);
    watch.is_reading_used_up |= is_old || facts.policy.warns_only;
    if let Some(name) = watch.current_shutdown(facts) {
        watch.started(name);
    }
    let is_repeat = facts
        .operations
        .iter()
        .any(|earlier| earlier.metadata.name == watch.shutdown && !was_withdrawn(earlier));
    let prefix = if is_repeat {
        AGAIN_PREFIX
    } else {
        POWER_CUT_PREFIX
    };
    (!watch.is_reading_used_up).then(|| new_operation(facts, prefix))
}

/// Returns the status of the cluster with the conditions `MainsPower` and `UPSWarning`. `refusal`
/// says why the shutdown could not be created.
pub fn report(facts: &Facts<'_>, watch: &Watch, refusal: Option<&str>) -> TalosClusterStatus {
    let policy = facts.policy;
    let (reason, text) = match (watch.emergency(facts), watch.silence, watch.last) {
        (Some(why), ..) => {
            let action = match (policy.warns_only, watch.current_shutdown(facts)) {
                (true, _) => "Without warnOnly, Ichor would have shut the cluster down".to_owned(),
                (false, Some(name)) => format!("The shutdown for this outage is operation {name}"),
                (false, None) if watch.is_reading_used_up => {
                    "Ichor starts no shutdown until the UPS responds again".to_owned()
                }
                (false, None) => format!(
                    "The shutdown cannot be created, and Ichor tries again: {}",
                    refusal.unwrap_or("no response")
                ),
            };
            (reason::POWER_CUT, format!("{why}. {action}"))
        }
        (None, Some((error, _)), last) => {
            let risk = match last.map(|reading| reading.supply) {
                Some(Supply::Battery | Supply::LowBattery) => format!(
                    "It was on battery, so it counts as empty after {}",
                    in_words(facts.silence_limit)
                ),
                Some(Supply::Mains) | None => "Ichor would not notice a power cut".to_owned(),
            };
            (
                reason::UPS_SILENT,
                format!("cannot be read: {error}. {risk}"),
            )
        }
        (None, None, Some(reading)) if reading.supply == Supply::Mains => (
            reason::ON_MAINS,
            format!("is on mains. {}", policy.describe_rule(reading)),
        ),
        (None, None, Some(reading)) => {
            let left = reading
                .runtime
                .map(|time| format!(", with about {} left", in_words(time)));
            let text = format!("is on battery{}", left.unwrap_or_default());
            (
                reason::ON_BATTERY,
                format!("{text}. {}", policy.describe_rule(reading)),
            )
        }
        (None, None, None) => (reason::UPS_SILENT, "was not read yet".to_owned()),
    };
    let message = format!("UPS {} {text}", policy.ups);
    let mut status = with_mains_power(facts.cluster, reason, &message, facts.now);
    warning::report(&mut status, facts, watch);
    status
}

/// Returns the status of a cluster whose UPS is not watched. `defect` says why `spec.powerCut` is
/// invalid. Without a defect the field is absent, and the conditions about the UPS are removed.
pub fn report_unwatched(
    cluster: &TalosCluster,
    defect: Option<&str>,
    now: Timestamp,
) -> TalosClusterStatus {
    if let Some(defect) = defect {
        let message = format!("{defect}. Ichor would not notice a power cut");
        return with_mains_power(cluster, reason::UPS_SILENT, &message, now);
    }
    let mut status = cluster.status.clone().unwrap_or_default();
    status.ups_lacks_runtime = false;
    status
        .conditions
        .retain(|condition| condition.type_ != MAINS_POWER && condition.type_ != UPS_WARNING);
    status
}

/// Returns the status of the cluster with the condition `MainsPower`, which is true only on mains.
fn with_mains_power(
    cluster: &TalosCluster,
    reason: &str,
    message: &str,
    now: Timestamp,
) -> TalosClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    condition(
        &mut status.conditions,
        MAINS_POWER,
        reason == reason::ON_MAINS,
        reason,
        message,
        cluster.metadata.generation,
        now,
    );
    status
}

/// Whether an operation is a shutdown of this policy that is stopping the machines, or has stopped
/// them all and none is back.
///
/// After its deadline, a shutdown no longer counts if a machine still runs, because the request to
/// that machine may have been lost.
fn handles_outage(operation: &TalosOperation, now: Timestamp) -> bool {
    let Some(deadline) = Deadline::of(operation) else {
        return false;
    };
    let is_any_back = operation
        .entries()
        .iter()
        .any(|entry| entry.phase == MachineOperationPhase::Completed);

    is_for_power_cut(operation)
        && !is_over(operation)
        && !is_any_back
        && (are_all_off(operation) || !deadline.has_passed(now))
}

/// Whether the shutdown with this name has ended or passed its deadline while machines may still
/// run, so that another shutdown must follow.
///
/// None follows if a person has paused or deleted the shutdown. A shutdown that is not among the
/// operations was either deleted, or is too new for the cache, so none follows then either.
fn needs_another_shutdown(name: &str, facts: &Facts<'_>) -> bool {
    let Some(shutdown) = facts
        .operations
        .iter()
        .copied()
        .find(|operation| operation.name_any() == name)
    else {
        return false;
    };
    let is_cancelled =
        shutdown.spec.paused == Some(true) || shutdown.metadata.deletion_timestamp.is_some();
    let is_late = Deadline::of(shutdown).is_some_and(|deadline| deadline.has_passed(facts.now));
    (is_over(shutdown) || is_late)
        && !is_cancelled
        && !facts.operations.iter().copied().any(are_all_off)
}

/// Whether a shutdown has asked every machine, and all of them have stopped.
fn are_all_off(operation: &TalosOperation) -> bool {
    operation.phase() == Some(OperationPhase::ShutDown)
        && operation
            .entries()
            .iter()
            .all(|entry| entry.phase == MachineOperationPhase::Stopped)
}

/// Builds the shutdown operation.
///
/// Both webhooks skip its creation, because it has a deadline and the automatic label. It must not
/// have any of the annotations that admission adds: the admission policy `ichor-copies` would take
/// it for a copy from a backup, and a copy starts nothing.
fn new_operation(facts: &Facts<'_>, prefix: &str) -> TalosOperation {
    let cluster = facts.cluster;
    let mut spec = TalosOperationSpec::new(&cluster.name_any(), OperationKind::Shutdown);
    spec.shutdown = Some(ClusterShutdown {
        within: format_duration(facts.policy.within),
    });
    automatic_operation(
        prefix,
        &format!("{:?} {}", cluster.metadata.uid, facts.now),
        spec,
    )
}

#[cfg(test)]
mod tests;
