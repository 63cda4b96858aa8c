//! Records in a Lease the wipes, restores and shutdowns that a file could create again. With the
//! Lease, admission recognizes such an object as a repeat [git-repeats-nothing].

use crate::kit::Manager;
use ichor_core::git::repeats::{LEASE, needs_record, record};
use ichor_crds::TalosOperation;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use kube::api::PostParams;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// Time between two attempts to write the Lease.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Writes the Lease that records the operations.
pub struct Repeats {
    /// The mutex keeps concurrent writes from failing with a conflict.
    leases: Mutex<Api<Lease>>,
}

impl Repeats {
    /// Starts a task that records the operations that the watch reports. Recording them in the
    /// reconciler is not enough, because it skips ended and deleted operations. An operation may have
    /// ended without a record, or may be cancelled before its first reconcile.
    pub(super) fn watch(manager: &mut Manager) -> Arc<Self> {
        let leases = Api::namespaced(manager.client.clone(), &manager.namespace);
        let repeats = Arc::new(Self {
            leases: Mutex::new(leases),
        });
        let (sender, seen) = unbounded_channel();
        manager.on_change::<TalosOperation>(
            |before, now| needs_record(before) != needs_record(now),
            move |operation| {
                if needs_record(operation) {
                    // The receiver is gone only while the controller stops.
                    sender.send(operation.clone()).ok();
                }
            },
        );
        let work = Arc::clone(&repeats).record_seen(seen);
        let stop = manager.stop();
        manager.spawn("record of requests", async move {
            stop.run_until_cancelled(work).await;
            Ok(())
        });
        repeats
    }

    /// Adds to the Lease each of these operations that needs a record.
    pub(super) async fn record(&self, operations: &[&TalosOperation]) -> Result<(), kube::Error> {
        if !operations.iter().copied().any(needs_record) {
            return Ok(());
        }
        let leases = self.leases.lock().await;
        let stored = leases.get_opt(LEASE).await?;
        let exists = stored.is_some();
        let mut lease = stored.unwrap_or_default();
        if !record(&mut lease, operations.iter().copied()) {
            return Ok(());
        }
        let params = PostParams::default();
        if exists {
            leases.replace(LEASE, &params, &lease).await?;
        } else {
            leases.create(&params, &lease).await?;
        }
        Ok(())
    }

    /// Records the operations that arrive in `seen`. A failed write is retried.
    async fn record_seen(self: Arc<Self>, mut seen: UnboundedReceiver<TalosOperation>) {
        loop {
            let mut batch = Vec::new();
            if seen.recv_many(&mut batch, usize::MAX).await == 0 {
                // A task must not end before the controller stops.
                return std::future::pending().await;
            }
            let operations: Vec<&TalosOperation> = batch.iter().collect();
            while let Err(error) = self.record(&operations).await {
                tracing::warn!(%error, "wipes or shutdowns could not be recorded; retrying");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}
