//! Takes one snapshot, and stores it with the objects of its cluster and its record.

use super::Backups;
use crate::access::store::{Store, encrypt};
use crate::access::{Managed, Source, owner};
use crate::controller::restored::mark;
use anyhow::{Result, anyhow};
use ichor_core::backup::{Record, objects_of, record_of};
use ichor_crds::{ActiveSnapshot, Snapshot, TalosEtcdBackup};
use ichor_machineconfig::Keys;
use tokio::sync::mpsc;

impl Backups {
    /// Returns the record of the new snapshot.
    pub(super) async fn take(
        &self,
        backup: &TalosEtcdBackup,
        cluster: &Managed,
        (source, store): (&Source, Store),
        active: &ActiveSnapshot,
    ) -> Result<Snapshot> {
        let (name, recipients) = (
            &active.name,
            backup
                .spec
                .encryption
                .as_ref()
                .map(|it| it.recipients.as_slice()),
        );
        let secrets = self.services.clusters.secrets(&cluster.object).await?;
        let owner = owner(&cluster.bundle, &secrets)?;
        anyhow::ensure!(
            recipients.is_none_or(|it| !it.is_empty()),
            "spec.encryption has no recipient"
        );
        let (packing, parts) = store.pack(name, recipients.unwrap_or_default()).await?;
        let content = packing
            .finish(self.read(cluster, source, parts).await)
            .await?;
        if let Some(recipients) = recipients {
            let objects = serde_json::to_vec(&self.objects(backup, cluster).await?)?;
            store
                .write(&objects_of(name), encrypt(&objects, recipients)?)
                .await?;
        }
        let (talos_version, kubernetes_version) = source.versions().await;
        let impact = self
            .services
            .machines
            .impact_of_restore(&cluster.name)
            .await;
        let snapshot = Snapshot {
            lost_in_restore: impact.map(|it| it.for_record()),
            name: name.clone(),
            taken_at: active.started_at.clone(),
            machine: active.machine.clone(),
            size: content.size.try_into().ok(),
            hash: Some(content.hash),
            revision: content.revision,
            encrypted: recipients.is_some(),
            cluster_id: Some(owner.cluster_id),
            encryption_key_hash: Keys::of_bundle(&secrets).encryption_hash(),
            talos_version,
            kubernetes_version,
        };
        let record = Record {
            snapshot,
            encryption: source.keys().await,
        };
        store
            .write(&record_of(name), serde_json::to_vec_pretty(&record)?)
            .await?;
        Ok(record.snapshot)
    }

    /// Removes the mark that this process has set. If it stays, the next leader holds all objects.
    pub(super) async fn unmark(&self, is_marked: &mut bool) -> Result<()> {
        if *is_marked {
            mark(&self.leases, false).await?;
            *is_marked = false;
        }
        Ok(())
    }

    /// Reads the snapshot. One of Ichor's own cluster must contain the mark of a restore, so that is set until the first part has arrived
    /// [restores-start-nothing].
    async fn read(
        &self,
        cluster: &Managed,
        source: &Source,
        parts: mpsc::Sender<Vec<u8>>,
    ) -> Result<()> {
        let read = async |parts| source.read(parts).await.map_err(|it| anyhow!(it.message()));
        if !self.services.machines.runs_in(cluster) {
            return read(parts).await;
        }
        let mut marking = self.marking.lock().await;
        *marking = true;
        let (send, mut received) = mpsc::channel(1);
        let marked = mark(&self.leases, true).await;
        let pass_on = async {
            let mut part = received.recv().await;
            self.unmark(&mut marking).await?;
            drop(marking);
            while let Some(next) = part.filter(|_| !parts.is_closed()) {
                parts.send(next).await.ok();
                part = received.recv().await;
            }
            drop(received);
            anyhow::Ok(())
        };
        let (read, passed) = tokio::join!(
            async {
                marked?;
                read(send).await
            },
            pass_on
        );
        read.and(passed)
    }
}
