//! Counts the restarts of a machine and of its kubelet in series [remember-restarts].

use crate::common::time::{elapsed, in_words, truncate_to_seconds};
use ichor_crds::conditions::restart;
use ichor_crds::{RestartSeries, Restarts, TalosMachine};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Number of restarts from which a series is a fault. A power cut causes one boot, or two if the
/// mains fail again during that boot.
const FAULT_FROM: i32 = 3;

/// What restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// The machine boots, and no operation explains that.
    Boot,
    /// The kubelet exits, and Talos starts it again.
    Kubelet,
}

impl Restart {
    /// All kinds, the worst first.
    pub const ALL: [Self; 2] = [Self::Boot, Self::Kubelet];

    /// Returns the time without a restart that ends a series. A kernel may crash only under load,
    /// hours apart. The kubelet's time is short, because its machine is unhealthy meanwhile.
    pub fn quiet_time(self) -> Duration {
        match self {
            Self::Boot => Duration::from_hours(6),
            Self::Kubelet => Duration::from_mins(10),
        }
    }

    /// Returns the quiet time for a message.
    pub(crate) fn quiet_time_in_words(self) -> String {
        match self.quiet_time().as_secs() / 3600 {
            0 | 1 => in_words(self.quiet_time()),
            hours => format!("{hours} hours"),
        }
    }

    /// Returns the reason of the condition `KeepsRestarting`.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Boot => restart::UNEXPLAINED_BOOTS,
            Self::Kubelet => restart::KUBELET_EXITS,
        }
    }

    /// Returns the series of this kind, if it is long enough to be a fault.
    pub fn fault_in(self, restarts: &Restarts) -> Option<&RestartSeries> {
        let series = match self {
            Self::Boot => &restarts.boots,
            Self::Kubelet => &restarts.kubelet,
        };
        series.as_ref().filter(|series| is_fault(series))
    }

    /// Does the same with the status of a machine.
    pub fn fault_of(self, machine: &TalosMachine) -> Option<&RestartSeries> {
        self.fault_in(machine.status.as_ref()?.restarts.as_deref()?)
    }

    /// Whether the quiet time of a series has passed.
    pub(crate) fn has_ended(self, series: &RestartSeries, now: Timestamp) -> bool {
        elapsed(series.last_at.0, now) >= self.quiet_time()
    }

    /// Describes a series that is a fault.
    pub(crate) fn describe(self, series: &RestartSeries) -> String {
        let since = series.since.0.strftime("%F %H:%M UTC");
        match self {
            Self::Boot => format!(
                "the machine has booted {} times since {since}, and no operation explains that",
                series.count
            ),
            Self::Kubelet => format!("the kubelet has kept restarting since {since}"),
        }
    }
}

/// Whether a series is long enough to be reported.
pub(crate) fn is_fault(series: &RestartSeries) -> bool {
    series.count >= FAULT_FROM
}

/// Adds a restart to a series, or begins one.
pub(crate) fn extended(series: Option<RestartSeries>, at: Timestamp) -> RestartSeries {
    let at = Time(truncate_to_seconds(at));
    match series {
        Some(series) => RestartSeries {
            count: series.count.saturating_add(1),
            since: series.since,
            last_at: at,
        },
        None => RestartSeries {
            count: 1,
            since: at.clone(),
            last_at: at,
        },
    }
}

/// Returns what keeps restarting according to the status of a machine. If both do, returns the boots.
pub fn worst_fault(machine: &TalosMachine) -> Option<(Restart, &RestartSeries)> {
    Restart::ALL
        .into_iter()
        .find_map(|kind| Some((kind, kind.fault_of(machine)?)))
}
