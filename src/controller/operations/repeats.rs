//! Records in a Lease which wipes and shutdowns Flux or Argo CD has created. These tools create a
//! deleted TalosOperation again. With the Lease, admission recognizes such an object as a repeat
//! [git-repeats-nothing].

use crate::kit::{Manager, Store};
use ichor_core::git::repeats::{LEASE, needs_record, record};
use ichor_crds::TalosOperation;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use kube::api::PostParams;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify};

/// Time between two attempts to write the Lease.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Writes the Lease that records the operations from Flux and Argo CD.
pub struct Repeats {
    /// The mutex keeps concurrent writes from failing with a conflict.
    leases: Mutex<Api<Lease>>,
}

impl Repeats {
    /// Starts a task that records the cached operations. Recording them in the reconciler is not
    /// enough, because the reconciler skips ended operations. An operation may have ended under an
    /// earlier release of Ichor, or before Flux or Argo CD took it over.
    pub(super) fn watch(manager: &mut Manager) -> Arc<Self> {
        let leases = Api::namespaced(manager.client.clone(), &manager.namespace);
        let repeats = Arc::new(Self {
            leases: Mutex::new(leases),
        });
        let changed = Arc::new(Notify::new());
        let notifier = Arc::clone(&changed);
        manager.on_change::<TalosOperation>(
            |before, now| needs_record(before) != needs_record(now),
            move |operation| {
                if needs_record(operation) {
                    notifier.notify_one();
                }
            },
        );
        let work = Arc::clone(&repeats).record_on_change(manager.store(), changed);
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

    /// Records all cached operations whenever `changed` is notified. A failed write is retried.
    async fn record_on_change(self: Arc<Self>, store: Store<TalosOperation>, changed: Arc<Notify>) {
        loop {
            changed.notified().await;
            let stored = store.all();
            let operations: Vec<&TalosOperation> = stored
                .iter()
                .filter(|operation| operation.is_complete())
                .map(|operation| operation.object())
                .collect();
            while let Err(error) = self.record(&operations).await {
                tracing::warn!(%error, "the requests of Flux or Argo CD could not be recorded; retrying");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}
