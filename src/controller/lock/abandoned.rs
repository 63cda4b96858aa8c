//! Lets a request repair the machine of a reboot that was deleted. All other requests wait for as long as that machine may be leaving.

use super::lease::DisruptionLease;
use super::{DisruptionLocks, Purpose};
use crate::runtime::clock;
use std::collections::HashMap;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A reboot whose request was deleted.
pub(super) struct Abandoned {
    machine: String,
    /// The request.
    by: Purpose,
    /// The lock that it has left.
    lease: Arc<DisruptionLease>,
    /// The time until which the machine may be leaving.
    until: Instant,
    /// The request that has taken over the machine.
    heir: Option<Purpose>,
}

impl DisruptionLocks {
    /// Notes that a request was deleted while it rebooted this machine, which may take `longest`.
    pub fn abandon(&self, purpose: &Purpose, machine: &str, longest: Duration) {
        for ((cluster, _), lease) in self.leases_of(purpose) {
            let abandoned = Abandoned {
                machine: machine.to_owned(),
                by: purpose.clone(),
                lease,
                until: clock::monotonic() + longest,
                heir: None,
            };
            self.abandoned().insert(cluster, abandoned);
        }
    }

    /// Releases the lock of a deleted reboot for a request that is only about the same machine.
    pub async fn take_over(&self, machine: &str, heir: &Purpose) {
        let lease = self
            .abandoned()
            .values_mut()
            .find(|it| it.machine == machine)
            .map(|it| {
                it.heir = Some(heir.clone());
                Arc::clone(&it.lease)
            });
        if let Some(lease) = lease {
            lease.release().await;
        }
    }

    /// Notes that a request is completed, so the machine that it has taken over is no longer leaving.
    pub fn repaired(&self, heir: &Purpose) {
        self.abandoned()
            .retain(|_, it| it.heir.as_ref() != Some(heir));
    }

    /// Notes that the machine of a deleted reboot is no longer leaving because of it. A request that has taken it over keeps its turn.
    pub fn returned(&self, deleted: &Purpose) {
        self.abandoned()
            .retain(|_, it| it.by != *deleted || it.heir.is_some());
    }

    /// Returns the deleted request whose machine may still be leaving, unless `purpose` has taken it over.
    pub(super) fn abandoned_by(&self, cluster: &str, purpose: &Purpose) -> Option<String> {
        let all = self.abandoned();
        let found = all
            .get(cluster)
            .filter(|it| it.heir.as_ref() != Some(purpose))?;
        Some(format!("{}, which was deleted,", found.by.name))
    }

    fn abandoned(&self) -> MutexGuard<'_, HashMap<String, Abandoned>> {
        // Nothing panics while the map is locked.
        let mut all = self
            .abandoned
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, it| clock::monotonic() < it.until);
        all
    }
}
