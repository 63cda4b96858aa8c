//! Decides when `spec.powerCut` shuts a cluster down: once for each outage, and again if that leaves machines running [shutdown-fits-a-battery].
//!
//! The policy acts only on what this process has read from the UPS, never on a stored status. After a boot, the status may still say "on battery",
//! and the server of the UPS may still be starting.

mod warning;

use super::shutdown::{AGAIN_PREFIX, Deadline, Need, is_for_power_cut};
use super::{is_over, was_withdrawn};
use crate::cluster::ups::{Supply, UpsError, UpsReading};
use crate::cluster::ups_warning;
use crate::common::automatic::automatic;
use crate::common::requester::POWER_CUT_PREFIX;
use crate::common::time::{format_duration, in_words, parse_duration};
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

/// Time on battery before the runtime counts. After a flicker, the UPS never cuts its outlets, so nothing would power the machines on again.
const FLICKER: Duration = Duration::from_secs(20);

/// The settings of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The UPS.
    pub ups: UpsAddress,
    within: Duration,
    warns_only: bool,
}

/// What this process has read from a UPS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Watch {
    /// The last answer.
    last: Option<UpsReading>,
    /// The error of the last attempt, and the time since the last answer.
    silence: Option<(UpsError, Duration)>,
    /// The times of the first and the last answer in the present outage.
    outage: Option<(Instant, Instant)>,
    /// Whether the runtime was 0 on mains. Such a UPS has no figure.
    lacks_runtime: bool,
    /// The last shutdown for the present outage.
    shutdown: Option<String>,
    /// Whether the last answer may no longer start a shutdown. It has had its effect, or is too old, and the mains may be back.
    is_spent: bool,
}

/// What the policy knows.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The cluster.
    pub cluster: &'a TalosCluster,
    /// Its settings.
    pub policy: &'a Policy,
    /// Its operations.
    pub operations: &'a [&'a TalosOperation],
    /// Time without an answer after which a UPS on battery counts as empty.
    pub patience: Duration,
    /// The current time.
    pub now: Timestamp,
}

impl Policy {
    /// Reads the settings. The error names the field; admission refuses such a spec.
    pub fn of(spec: &PowerCut) -> Result<Self, String> {
        let ups = spec.ups.parse();
        let within = parse_duration(&spec.within);
        Ok(Self {
            ups: ups.map_err(|error| format!("spec.powerCut.ups {error}"))?,
            within: within.map_err(|why| format!("spec.powerCut.within: {why}"))?,
            warns_only: spec.warn_only == Some(true),
        })
    }

    /// Says when the shutdown starts.
    fn rule(&self, reading: UpsReading) -> String {
        let subject = if self.warns_only {
            "Without warnOnly, Ichor would shut"
        } else {
            "Ichor shuts"
        };
        let least = format_duration(self.within + MARGIN);
        let limit = match reading.runtime {
            Some(_) => format!(
                ", or has less than {least} left after {} in use",
                in_words(FLICKER)
            ),
            None => ". The UPS reports no runtime".to_owned(),
        };
        format!("{subject} the cluster down when the battery is in use and low{limit}")
    }
}

impl Watch {
    /// Begins to watch. Only the status says that the runtime is always 0 if this process starts in an outage.
    pub fn new(cluster: &TalosCluster) -> Self {
        let warning = cluster.status.as_ref().and_then(ups_warning);
        Self {
            lacks_runtime: warning.is_some_and(|warning| warning.reason == reason::RUNTIME_UNKNOWN),
            ..Self::default()
        }
    }

    /// Notes an answer. The mains end an outage.
    pub fn answered(&mut self, mut reading: UpsReading, at: Instant) {
        let is_zero = reading.runtime == Some(Duration::ZERO);
        if reading.supply == Supply::Mains {
            self.shutdown = None;
            self.outage = None;
            self.lacks_runtime = is_zero;
        } else {
            self.outage = Some((self.outage.map_or(at, |(first, _)| first), at));
            self.lacks_runtime &= is_zero;
        }
        reading.runtime = reading.runtime.filter(|_| !self.lacks_runtime);
        self.last = Some(reading);
        self.silence = None;
        self.is_spent = false;
    }

    /// Notes that the UPS could not be read. `silent_for` is the time since its last answer.
    pub fn failed(&mut self, error: UpsError, silent_for: Duration) {
        self.silence = Some((error, silent_for));
    }

    /// Notes that the shutdown with this name exists.
    pub fn started(&mut self, shutdown: String) {
        self.shutdown = Some(shutdown);
        self.is_spent = true;
    }

    /// Returns what the UPS calls for, under the present spec of its cluster.
    pub fn need(&self, cluster: Option<&TalosCluster>) -> Need {
        let spec = cluster.and_then(|cluster| cluster.spec.power_cut.as_ref());
        if spec.is_none_or(|spec| spec.warn_only == Some(true)) {
            return Need::Nothing;
        }
        match self.last.map(|reading| reading.supply) {
            None => Need::Unknown,
            Some(Supply::Mains) => Need::Nothing,
            Some(Supply::Battery | Supply::LowBattery) => Need::Shutdown,
        }
    }

    /// Returns why the shutdown is due, if it is.
    fn emergency(&self, facts: &Facts<'_>) -> Option<&'static str> {
        let reading = self.last?;
        let least = facts.policy.within + MARGIN;
        let is_lost = self.silence.is_some_and(|(_, time)| time >= facts.patience);
        let has_lasted = self
            .outage
            .is_some_and(|(first, last)| last - first >= FLICKER);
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

    /// Returns the name of the shutdown for the present outage, unless another must follow. An earlier leader may have created it.
    fn shutdown(&self, facts: &Facts<'_>) -> Option<String> {
        let own = self
            .shutdown
            .clone()
            .filter(|name| !has_fallen_short(name, facts));
        let mut operations = facts.operations.iter();
        let running = operations.find(|operation| takes_care(operation, facts.now));
        own.or(running.map(|operation| operation.name_any()))
    }
}

/// Returns the shutdown to create, and notes when the last answer is spent.
pub fn decide(facts: &Facts<'_>, watch: &mut Watch) -> Option<TalosOperation> {
    watch.emergency(facts)?;
    let longest = facts.patience + facts.policy.within;
    let is_old = watch.silence.is_some_and(|(_, time)| time >= longest);
    watch.is_spent |= is_old || facts.policy.warns_only;
    if let Some(name) = watch.shutdown(facts) {
        watch.started(name);
    }
    let is_again = facts
        .operations
        .iter()
        .any(|earlier| earlier.metadata.name == watch.shutdown && !was_withdrawn(earlier));
    let prefix = if is_again {
        AGAIN_PREFIX
    } else {
        POWER_CUT_PREFIX
    };
    (!watch.is_spent).then(|| operation(facts, prefix))
}

/// Returns the status of the cluster with the state of its UPS. `refusal` says why the shutdown could not be created.
pub fn report(facts: &Facts<'_>, watch: &Watch, refusal: Option<&str>) -> TalosClusterStatus {
    let policy = facts.policy;
    let (reason, text) = match (watch.emergency(facts), watch.silence, watch.last) {
        (Some(why), ..) => {
            let action = match (policy.warns_only, watch.shutdown(facts)) {
                (true, _) => "Without warnOnly, Ichor would have shut the cluster down".to_owned(),
                (false, Some(name)) => format!("The shutdown for this outage is operation {name}"),
                (false, None) if watch.is_spent => {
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
                    in_words(facts.patience)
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
            format!("is on mains. {}", policy.rule(reading)),
        ),
        (None, None, Some(reading)) => {
            let left = reading.runtime.map(in_words);
            let left = left.map(|time| format!(", with about {time} left"));
            let text = format!("is on battery{}", left.unwrap_or_default());
            (
                reason::ON_BATTERY,
                format!("{text}. {}", policy.rule(reading)),
            )
        }
        (None, None, None) => (reason::UPS_SILENT, "was not read yet".to_owned()),
    };
    let message = format!("UPS {} {text}", policy.ups);
    let mut status = with_condition(facts.cluster, reason, &message, facts.now);
    warning::report(&mut status, facts, watch);
    status
}

/// Returns the status of a cluster whose settings are absent, or cannot be read for this reason.
pub fn report_unwatched(
    cluster: &TalosCluster,
    defect: Option<&str>,
    now: Timestamp,
) -> TalosClusterStatus {
    if let Some(defect) = defect {
        let message = format!("{defect}. Ichor would not notice a power cut");
        return with_condition(cluster, reason::UPS_SILENT, &message, now);
    }
    let mut status = cluster.status.clone().unwrap_or_default();
    status
        .conditions
        .retain(|one| one.type_ != MAINS_POWER && one.type_ != UPS_WARNING);
    status
}

fn with_condition(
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

/// Whether a shutdown of the policy is stopping the machines, or has stopped them all, and none is back. One whose machine still runs takes care
/// of nothing after its deadline: its request may be lost.
fn takes_care(operation: &TalosOperation, now: Timestamp) -> bool {
    let Some(deadline) = Deadline::of(operation) else {
        return false;
    };
    let status = operation.status.clone().unwrap_or_default();
    let mut phases = status.machines.iter().map(|entry| entry.phase);
    let is_any_back = phases.any(|phase| phase == MachineOperationPhase::Completed);

    is_for_power_cut(operation)
        && !is_over(operation)
        && !is_any_back
        && (are_all_off(operation) || !deadline.has_passed(now))
}

/// Whether a shutdown of this outage has ended or passed its deadline, and machines may still run.
///
/// If it is missing, a person has cancelled it, or the watch has not delivered it yet. No other may follow in either case, nor after a pause.
fn has_fallen_short(name: &str, facts: &Facts<'_>) -> bool {
    let mut operations = facts.operations.iter().copied();
    let Some(own) = operations
        .clone()
        .find(|operation| operation.name_any() == name)
    else {
        return false;
    };
    let is_cancelled = own.spec.paused == Some(true) || own.metadata.deletion_timestamp.is_some();
    let is_late = Deadline::of(own).is_some_and(|deadline| deadline.has_passed(facts.now));
    (is_over(own) || is_late) && !is_cancelled && !operations.any(are_all_off)
}

fn are_all_off(operation: &TalosOperation) -> bool {
    operation.status.as_ref().is_some_and(|status| {
        let mut entries = status.machines.iter();
        status.phase == OperationPhase::ShutDown
            && entries.all(|entry| entry.phase == MachineOperationPhase::Stopped)
    })
}

/// Returns the shutdown. Both webhooks skip its creation, because it has a deadline and the
/// automatic label. It must get none of admission's annotations: the policy `ichor-copies` would
/// take it for a copy from a backup, which starts nothing.
fn operation(facts: &Facts<'_>, prefix: &str) -> TalosOperation {
    let cluster = facts.cluster;
    let mut spec = TalosOperationSpec::new(&cluster.name_any(), OperationKind::Shutdown);
    spec.shutdown = Some(ClusterShutdown {
        within: format_duration(facts.policy.within),
    });
    automatic(
        prefix,
        &format!("{:?} {}", cluster.metadata.uid, facts.now),
        spec,
    )
}

#[cfg(test)]
mod tests;
