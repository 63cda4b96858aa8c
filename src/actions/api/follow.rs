//! Follows one object with a watch, and reads it every few seconds in case the watch fails or is not allowed. So the user sees each change
//! even if the connection is lost for a while [recover-watches].

use crate::actions::api::error::{ActionError, bounded};
use crate::actions::api::object::{Namespaced, siblings};
use futures::StreamExt as _;
use futures::stream::{BoxStream, Fuse};
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, Client};
use std::time::Duration;
use tokio::time::{Interval, MissedTickBehavior};

/// Time between two reads in addition to the watch.
const READ_EVERY: Duration = Duration::from_secs(5);
/// Number of consecutive failed reads after which the user is informed.
const REPORTED_FAILURES: u32 = 2;
/// Number of consecutive reads that the API server may refuse after an outage. When it starts, it does not know its users and roles yet.
const REFUSALS_AFTER_OUTAGE: u32 = 24;

/// An update of an object.
pub enum Update<K> {
    /// The object changed. This is its new version.
    Changed(Box<K>),
    /// The object was deleted.
    Deleted,
    /// The API server cannot be reached. The follower continues to try.
    Unreachable(ActionError),
}

/// Follows one object.
pub struct Follower<K> {
    objects: Api<K>,
    name: String,
    uid: Option<String>,
    version: Option<u128>,
    watch: Fuse<BoxStream<'static, Result<Option<K>, watcher::Error>>>,
    reads: Interval,
    failures: u32,
    refusals: u32,
}

impl<K: Namespaced + Send + 'static> Follower<K> {
    /// Creates a follower that starts after this version of the object.
    pub fn new(client: &Client, object: &K) -> Self {
        let metadata = object.meta();
        let objects = siblings(client, object);
        let name = metadata.name.clone().unwrap_or_default();
        let watch = watcher::watch_object(objects.clone(), &name).default_backoff();
        let mut reads = tokio::time::interval(READ_EVERY);
        reads.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            objects,
            name,
            uid: metadata.uid.clone(),
            version: version(object),
            watch: watch.boxed().fuse(),
            reads,
            failures: 0,
            refusals: 0,
        }
    }

    /// Returns the next update. Only permanent errors are returned. If the future is dropped, no update is lost, because the object is
    /// read again.
    pub async fn next(&mut self) -> Result<Update<K>, ActionError> {
        loop {
            let seen = tokio::select! {
                // If the watch has ended, only the reads continue.
                Some(seen) = self.watch.next() => seen,
                // It is time for a read, like after an interrupted watch.
                _ = self.reads.tick() => Ok(None),
            };
            let object = match seen {
                Ok(Some(object)) => Box::new(object),
                // The object was deleted, or the watch was interrupted and continues. A read shows which.
                _ => match self.read().await? {
                    Some(Update::Changed(object)) => object,
                    Some(update) => return Ok(update),
                    None => continue,
                },
            };
            if object.meta().uid != self.uid {
                return Ok(Update::Deleted);
            }
            if self.note(&object) {
                return Ok(Update::Changed(object));
            }
        }
    }

    /// Stores a version that the caller has. Returns whether it is newer than the last one.
    pub fn note(&mut self, object: &K) -> bool {
        let version = version(object);
        let newer = version.is_none() || version > self.version;
        if newer {
            self.version = version;
        }
        newer
    }

    /// Whether a later read may succeed after this error.
    fn may_pass(&mut self, error: &ActionError) -> bool {
        if error.is_transient() {
            self.refusals = 0;
            return true;
        }
        self.refusals += 1;
        self.failures > 0 && self.refusals <= REFUSALS_AFTER_OUTAGE
    }

    /// Reads the object; `None` after a failure that is not reported.
    async fn read(&mut self) -> Result<Option<Update<K>>, ActionError> {
        let error = match bounded("reading the object", self.objects.get_opt(&self.name)).await {
            Ok(object) => {
                (self.failures, self.refusals) = (0, 0);
                return Ok(Some(
                    object
                        .map(Box::new)
                        .map_or(Update::Deleted, Update::Changed),
                ));
            }
            Err(error) => error,
        };
        if !self.may_pass(&error) {
            return Err(error);
        }
        self.failures += 1;
        Ok((self.failures == REPORTED_FAILURES).then_some(Update::Unreachable(error)))
    }
}

/// Returns the resourceVersion as a number. Since Kubernetes 1.35, clients may compare these numbers. A read may be newer than the next
/// event of the watch.
fn version<K: Namespaced>(object: &K) -> Option<u128> {
    object.meta().resource_version.as_deref()?.parse().ok()
}
