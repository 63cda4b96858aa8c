//! Keeps the clients for the APIs of other clusters, so that not every request needs another certificate and another connection.

use k8s_openapi::jiff::Timestamp;
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The client of a cluster, with `T` as its type.
#[derive(Clone, Debug)]
pub(super) struct Known<T> {
    /// Identifies the endpoint and the secrets of the cluster.
    pub made_from: String,
    /// The time from which it may be used, and the time at which it is replaced [short-lived-credentials].
    pub valid: (Timestamp, Timestamp),
    pub client: T,
}

/// Clients by the names of their clusters and their routes.
#[derive(Debug)]
pub(super) struct Clients<T>(Mutex<HashMap<String, Known<T>>>);

impl<T> Default for Clients<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> Clients<T> {
    /// Returns the client of a cluster, unless it was made from something else or is too old.
    pub fn get(&self, cluster: &str, made_from: &str, now: Timestamp) -> Option<T> {
        let all = self.lock();
        let known = all.get(cluster).filter(|it| it.made_from == made_from)?;
        let (since, until) = known.valid;
        (since <= now && now < until).then(|| known.client.clone())
    }

    /// Replaces the client of a cluster. Those of clusters that are not used any more are removed when they are too old.
    pub fn set(&self, cluster: &str, known: Known<T>, now: Timestamp) {
        let mut all = self.lock();
        all.retain(|_, it| now < it.valid.1);
        all.insert(cluster.to_owned(), known);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Known<T>>> {
        // Nothing panics while the map is locked.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).expect("a time")
    }

    #[test]
    fn a_client_is_used_until_its_cluster_changes_or_it_is_too_old() {
        let clients = Clients::default();
        let known = |client| Known {
            made_from: "secrets".to_owned(),
            valid: (at(10), at(20)),
            client,
        };
        clients.set("prod", known("client"), at(10));
        for (cluster, made_from, second, want) in [
            ("prod", "secrets", 10, true),
            ("prod", "secrets", 19, true),
            ("prod", "secrets", 20, false),
            ("prod", "secrets", 9, false),
            ("prod", "other secrets", 10, false),
            ("lab", "secrets", 10, false),
        ] {
            let found = clients.get(cluster, made_from, at(second));
            assert_eq!(found.is_some(), want, "{cluster} {made_from} {second}");
        }
        clients.set("lab", known("another"), at(20));
        assert_eq!(clients.lock().len(), 1, "the old one is removed");
    }
}
