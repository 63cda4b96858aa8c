//! Takes one etcd snapshot and writes it to the store, together with its record, a JSON file with
//! metadata. An encrypted backup also stores the objects of the cluster.

use super::Backups;
use crate::access::store::{Store, encrypt};
use crate::access::{Managed, Source, owner};
use crate::controller::restored::set_restore_mark;
use anyhow::{Result, anyhow};
use ichor_core::backup::{Record, objects_file_name, record_file_name};
use ichor_crds::{ActiveSnapshot, Snapshot, TalosEtcdBackup};
use ichor_machineconfig::Keys;
use tokio::sync::mpsc;

impl Backups {
    /// Streams a snapshot from `source` into `store`, and returns its description. The record is
    /// written last, because it marks the snapshot as complete.
    pub(super) async fn take(
        &self,
        backup: &TalosEtcdBackup,
        cluster: &Managed,
        (source, store): (&Source, Store),
        active: &ActiveSnapshot,
    ) -> Result<Snapshot> {
        let name = &active.name;
        let recipients = backup
            .spec
            .encryption
            .as_ref()
            .map(|encryption| encryption.recipients.as_slice());
        let secrets = self.services.clusters.secrets(&cluster.object).await?;
        let owner = owner(&cluster.bundle, &secrets)?;
        anyhow::ensure!(
            recipients.is_none_or(|recipients| !recipients.is_empty()),
            "spec.encryption has no recipient"
        );
        let (packing, parts) = store.pack(name, recipients.unwrap_or_default()).await?;
        let content = packing
            .finish(self.read_with_restore_mark(cluster, source, parts).await)
            .await?;
        // The objects include Secrets, so they are stored only if they can be encrypted.
        if let Some(recipients) = recipients {
            let objects = serde_json::to_vec(&self.objects(backup, cluster).await?)?;
            store
                .write(&objects_file_name(name), encrypt(&objects, recipients)?)
                .await?;
        }
        let versions = source.versions().await;
        let impact = self
            .services
            .machines
            .impact_of_restore(&cluster.name)
            .await;
        let snapshot = Snapshot {
            lost_in_restore: impact.map(|impact| impact.lost_for_snapshot()),
            name: name.clone(),
            taken_at: active.started_at.clone(),
            machine: active.machine.clone(),
            size: content.size.try_into().ok(),
            hash: Some(content.hash),
            revision: content.revision,
            encrypted: recipients.is_some(),
            cluster_id: Some(owner.cluster_id),
            encryption_key_hash: Keys::of_bundle(&secrets).encryption_hash(),
            talos_version: versions.talos,
            kubernetes_version: versions.kubernetes,
        };
        let record = Record {
            snapshot,
            encryption: source.encryption_keys().await,
        };
        store
            .write(&record_file_name(name), serde_json::to_vec_pretty(&record)?)
            .await?;
        Ok(record.snapshot)
    }

    /// Removes the restore mark if this process has set it. If the mark stayed, the next leader
    /// would assume that etcd was restored, and would pause all requests.
    pub(super) async fn remove_restore_mark(&self, is_marked: &mut bool) -> Result<()> {
        if *is_marked {
            set_restore_mark(&self.leases, false).await?;
            *is_marked = false;
        }
        Ok(())
    }

    /// Reads the snapshot from `source`, and sends it to `parts` piece by piece.
    ///
    /// A snapshot of Ichor's own cluster must contain the restore mark, so that a leader that
    /// starts from this snapshot knows that etcd was restored [restores-start-nothing]. The mark is
    /// therefore set before the read begins, and removed when the first part has arrived.
    async fn read_with_restore_mark(
        &self,
        cluster: &Managed,
        source: &Source,
        parts: mpsc::Sender<Vec<u8>>,
    ) -> Result<()> {
        let read = async |parts| {
            source
                .read(parts)
                .await
                .map_err(|error| anyhow!(error.message()))
        };
        if !self.services.machines.runs_in(cluster) {
            return read(parts).await;
        }
        let mut is_marked = self.restore_mark_is_set.lock().await;
        *is_marked = true;
        let (sender, mut receiver) = mpsc::channel(1);
        let marked = set_restore_mark(&self.leases, true).await;
        let forward = async {
            let mut part = receiver.recv().await;
            self.remove_restore_mark(&mut is_marked).await?;
            drop(is_marked);
            while let Some(next) = part {
                if parts.is_closed() {
                    break;
                }
                parts.send(next).await.ok();
                part = receiver.recv().await;
            }
            drop(receiver);
            anyhow::Ok(())
        };
        let (read_result, forward_result) = tokio::join!(
            async {
                marked?;
                read(sender).await
            },
            forward
        );
        read_result.and(forward_result)
    }
}
