//! When discovery probes, and whether it probes all addresses.

use super::finding::REPEAT;
use ichor_crds::conditions::{READY, cluster as reason};
use ichor_crds::{Discovery, TalosCluster};
use std::time::Duration;

/// Returns the settings of a cluster that looks for machines. A cluster that uses the secrets of another one does nothing
/// [one-bundle-per-cluster].
pub fn settings(cluster: &TalosCluster) -> Option<&Discovery> {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let is_in_conflict = conditions.any(|it| it.type_ == READY && it.reason == reason::CONFLICT);
    let settings = cluster.spec.discovery.as_ref();
    let settings = settings.filter(|it| !it.addresses.is_empty() || !it.cidrs.is_empty());
    settings.filter(|_| !is_in_conflict && cluster.metadata.deletion_timestamp.is_none())
}

/// The last round that covered all addresses.
#[derive(Clone, Debug)]
pub struct LastRound {
    /// The settings of the cluster at that time.
    pub settings: Discovery,
    /// Time since its start.
    pub age: Duration,
}

/// Whether a round must cover all addresses of a cluster. Other rounds cover only addresses that failed or have Events. With a long interval, Events
/// must be repeated between full rounds.
pub fn covers_all(
    last: Option<&LastRound>,
    settings: &Discovery,
    interval: Duration,
    requested: bool,
) -> bool {
    requested || last.is_none_or(|last| last.settings != *settings || last.age >= interval)
}

/// Returns the time until the next round. `reported` is the age of the oldest Event whose cause persists.
pub fn next_round(interval: Duration, age: Duration, reported: Option<Duration>) -> Duration {
    let next = interval.saturating_sub(age);
    reported.map_or(next, |reported| next.min(REPEAT.saturating_sub(reported)))
}
