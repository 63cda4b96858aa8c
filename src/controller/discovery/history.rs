//! Remembers the last round of each cluster, and the last Event about each address. Another leader does not have this, and starts with a
//! round of all addresses.

use crate::runtime::clock;
use ichor_core::setup::discovery::{LastRound, Reason, targets};
use ichor_crds::Discovery;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The last round and the Events of each cluster, by name.
#[derive(Debug, Default)]
pub struct History(Mutex<HashMap<String, Entry>>);

#[derive(Debug)]
struct Entry {
    settings: Discovery,
    begun: Instant,
    /// Addresses whose state was reported and lasts, with the start of the round in which this happened.
    reported: HashMap<IpAddr, (Reason, Instant)>,
    /// Addresses where something failed since the last retry.
    failed: HashSet<IpAddr>,
}

impl History {
    /// Notes the start of a round of all addresses. Events about other addresses are forgotten.
    pub fn begin(&self, cluster: &str, settings: &Discovery, addresses: &HashSet<IpAddr>) {
        let mut all = self.lock();
        let before = all.remove(cluster);
        let mut reported = before.map_or_default(|entry| entry.reported);
        reported.retain(|address, _| addresses.contains(address));
        let entry = Entry {
            settings: settings.clone(),
            begun: clock::monotonic(),
            reported,
            failed: HashSet::new(),
        };
        all.insert(cluster.to_owned(), entry);
    }

    /// Returns the last round of all addresses.
    pub fn last_round(&self, cluster: &str) -> Option<LastRound> {
        let all = self.lock();
        let entry = all.get(cluster)?;
        Some(LastRound {
            settings: entry.settings.clone(),
            age: age(entry.begun),
        })
    }

    /// Returns the addresses that have to be probed between two rounds of all addresses: those whose state was reported and lasts, and those
    /// where something failed. The failures are forgotten.
    pub fn take_due(&self, cluster: &str) -> HashSet<IpAddr> {
        let mut all = self.lock();
        let Some(entry) = all.get_mut(cluster) else {
            return HashSet::new();
        };
        let mut due = std::mem::take(&mut entry.failed);
        due.extend(entry.reported.keys());
        due
    }

    /// Returns the last Event about an address, and its age.
    pub fn last_event(&self, cluster: &str, address: IpAddr) -> Option<(Reason, Duration)> {
        let all = self.lock();
        let (reason, at) = all.get(cluster)?.reported.get(&address)?;
        Some((*reason, age(*at)))
    }

    /// Returns the age of the oldest Event whose cause lasts.
    pub fn oldest_event(&self, cluster: &str) -> Option<Duration> {
        let all = self.lock();
        let reported = &all.get(cluster)?.reported;
        reported.values().map(|(_, at)| age(*at)).max()
    }

    /// Notes an Event that was written in a round that began at `at`.
    pub fn report(&self, cluster: &str, address: IpAddr, reason: Reason, at: Instant) {
        if let Some(entry) = self.lock().get_mut(cluster) {
            entry.reported.insert(address, (reason, at));
        }
    }

    /// Notes that there is nothing to report about an address.
    pub fn clear(&self, cluster: &str, address: IpAddr) {
        if let Some(entry) = self.lock().get_mut(cluster) {
            entry.reported.remove(&address);
        }
    }

    /// Notes that something failed at an address. The next round probes it again.
    pub fn fail(&self, cluster: &str, address: IpAddr) {
        if let Some(entry) = self.lock().get_mut(cluster) {
            entry.failed.insert(address);
        }
    }

    /// Lets the next round probe an address, if the cluster looks for machines there.
    pub fn revisit(&self, cluster: &str, address: IpAddr, allow_local: bool) {
        let last = self.last_round(cluster);
        if last.is_some_and(|it| targets(&it.settings, allow_local).contains(&address)) {
            self.fail(cluster, address);
        }
    }

    /// Forgets a cluster that was deleted or does not look for machines.
    pub fn forget(&self, cluster: &str) {
        self.lock().remove(cluster);
    }

    /// Returns the number of addresses of all clusters with this reason.
    pub fn count(&self, reason: Reason) -> usize {
        let all = self.lock();
        let reported = all.values().flat_map(|entry| entry.reported.values());
        reported.filter(|(known, _)| *known == reason).count()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Entry>> {
        // Nothing panics while the map is locked.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn age(since: Instant) -> Duration {
    clock::monotonic().saturating_duration_since(since)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_remembered_while_their_cause_lasts() {
        let history = History::default();
        let (one, two) = (IpAddr::from([10, 5, 0, 1]), IpAddr::from([10, 5, 0, 2]));
        let settings = Discovery::default();
        let both = HashSet::from([one, two]);
        history.report("prod", one, Reason::Orphan, clock::monotonic());
        assert!(history.last_event("prod", one).is_none(), "no round yet");

        history.begin("prod", &settings, &both);
        for address in [one, two] {
            history.report("prod", address, Reason::Orphan, clock::monotonic());
        }
        history.begin("prod", &settings, &both);
        assert_eq!(
            (history.take_due("prod"), history.count(Reason::Orphan)),
            (both, 2)
        );
        assert!(history.last_event("stage", one).is_none());
        history.clear("prod", one);
        assert!(history.last_event("prod", one).is_none());
        assert!(history.oldest_event("prod").is_some());

        history.begin("prod", &settings, &HashSet::from([one]));
        assert!(
            history.oldest_event("prod").is_none(),
            "not probed any more"
        );
        history.forget("prod");
        assert!(history.last_round("prod").is_none());
    }
}
