//! Tracks reboots whose request was deleted while the machine may still be going down. A new
//! request for the same machine may take over, so that the machine can be repaired. All other
//! requests in the cluster wait.

use super::lease::DisruptionLease;
use super::{DisruptionLocks, Purpose};
use crate::runtime::clock;
use std::collections::HashMap;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A reboot whose request was deleted.
pub(super) struct Abandoned {
    machine: String,
    /// The deleted request.
    request: Purpose,
    /// The disruption lock that the deleted request still holds.
    lease: Arc<DisruptionLease>,
    /// When the reboot is overdue, and stops blocking other requests.
    overdue_at: Instant,
    /// The request that has taken over the machine, if any.
    successor: Option<Purpose>,
}

impl DisruptionLocks {
    /// Notes that a request was deleted while it was rebooting `machine`. Other requests wait for
    /// at most `max_wait`.
    pub fn abandon(&self, purpose: &Purpose, machine: &str, max_wait: Duration) {
        for ((cluster, _), lease) in self.leases_of(purpose) {
            let abandoned = Abandoned {
                machine: machine.to_owned(),
                request: purpose.clone(),
                lease,
                overdue_at: clock::monotonic() + max_wait,
                successor: None,
            };
            self.abandoned().insert(cluster, abandoned);
        }
    }

    /// Lets the request `successor` take over `machine` from a deleted reboot, and releases the
    /// lock of that reboot. `successor` must affect no other machine.
    pub async fn take_over(&self, machine: &str, successor: &Purpose) {
        let lease = self
            .abandoned()
            .values_mut()
            .find(|reboot| reboot.machine == machine)
            .map(|reboot| {
                reboot.successor = Some(successor.clone());
                Arc::clone(&reboot.lease)
            });
        if let Some(lease) = lease {
            lease.release().await;
        }
    }

    /// Notes that the request `successor` has ended. If it had taken over a machine, the deleted
    /// reboot of that machine no longer blocks other requests.
    pub fn end_takeover(&self, successor: &Purpose) {
        self.abandoned()
            .retain(|_, reboot| reboot.successor.as_ref() != Some(successor));
    }

    /// Notes that the reboot of the request `deleted` is over. If another request has taken over
    /// the machine, all others keep waiting until that request has ended.
    pub fn end_abandoned_reboot(&self, deleted: &Purpose) {
        self.abandoned()
            .retain(|_, reboot| reboot.request != *deleted || reboot.successor.is_some());
    }

    /// Describes the deleted request that blocks `purpose` in a cluster, for use in a message.
    /// Returns `None` if there is no such request, or if `purpose` has taken over its machine.
    pub(super) fn abandoned_by(&self, cluster: &str, purpose: &Purpose) -> Option<String> {
        let reboots = self.abandoned();
        let found = reboots
            .get(cluster)
            .filter(|reboot| reboot.successor.as_ref() != Some(purpose))?;
        Some(format!("{}, which was deleted,", found.request.name))
    }

    /// Locks the abandoned reboots, which are keyed by cluster, and drops those that are overdue.
    fn abandoned(&self) -> MutexGuard<'_, HashMap<String, Abandoned>> {
        // Nothing panics while the map is locked.
        let mut reboots = self
            .abandoned
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        reboots.retain(|_, reboot| clock::monotonic() < reboot.overdue_at);
        reboots
    }
}
