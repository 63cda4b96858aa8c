//! Writes the statuses that were migrated when a store read them [migrate-on-read].
//!
//! No reconciler that reads the store starts before that. An outdated CRD refuses these writes, and
//! so also stops the calls that no record precedes, such as a drain or the confirmation of a try.

use super::events::{EventQueue, is_unknown_field};
use super::keys::Kind;
use super::status::store_strictly;
use super::store::Store;
use crate::runtime::metrics::Metrics;
use futures::StreamExt as _;
use kube::{Api, ResourceExt as _};
use std::time::Duration;

/// Time between two attempts to write a status.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Number of statuses that are written at once.
const CONCURRENCY: usize = 8;
/// A write that keeps failing is reported once in this many attempts.
const ATTEMPTS_PER_REPORT: u64 = 30;

/// Writes each migrated status in a store. Returns when the store has the new versions.
pub(super) async fn write_all<K: Kind>(
    store: &Store<K>,
    api: &Api<K>,
    events: &EventQueue,
    metrics: &Metrics,
) {
    let mut migrated = store.all();
    // The status of an object that was only decoded in part would lose fields.
    migrated.retain(|stored| stored.is_complete() && stored.object().is_migrated());
    if migrated.is_empty() {
        return;
    }
    futures::stream::iter(migrated)
        .for_each_concurrent(CONCURRENCY, |stored| async move {
            let mut object = Box::new(stored.object().clone());
            object.derive_status();
            Box::pin(write(api, &object, events, metrics)).await;
        })
        .await;
    store.refresh().await;
}

/// Tries to write a status until the API server has shown that the CRD has all of its fields.
async fn write<K: Kind>(api: &Api<K>, object: &K, events: &EventQueue, metrics: &Metrics) {
    let report = |error: kube::Error| {
        let name = object.name_any();
        tracing::warn!(%error, kind = K::NAME, name, "a migrated status could not be written");
        events.refused_status::<K>(object.meta(), &error.into());
    };
    for attempt in 0_u64.. {
        // The API server looks for unknown fields before it looks at the stored object or at values.
        match store_strictly(api, object).await {
            Ok(_) => return,
            // The next write of the object has the migrated status, too.
            Err(kube::Error::Api(status)) if status.is_conflict() || status.is_not_found() => {
                return;
            }
            // An invalid value, or a policy that denies one object, must not stop the other objects.
            Err(kube::Error::Api(status))
                if matches!(status.code, 400 | 403 | 413 | 422) && !is_unknown_field(&status) =>
            {
                return report(kube::Error::Api(status));
            }
            Err(error) if attempt.is_multiple_of(ATTEMPTS_PER_REPORT) => report(error),
            Err(_) => {}
        }
        metrics.reconcile_blocked(K::NAME);
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
