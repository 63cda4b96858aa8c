//! Calls that take a snapshot of etcd, and restore etcd from a snapshot.
//!
//! Like all actions, these calls affect the machine on this connection, and this crate never
//! repeats them [same-connection].

use crate::connection::Connection;
use crate::error::TalosError;
use crate::proto::{common, machine};
use futures::{Stream, StreamExt as _};
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::Status;

/// Time limit of a whole transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_hours(2);
/// Time limit for the next part of a snapshot.
const PART_TIMEOUT: Duration = Duration::from_mins(1);
/// Time limit for the restart of a service. Talos responds when the old process has ended.
const RESTART_TIMEOUT: Duration = Duration::from_mins(2);
/// Size of the parts in which a snapshot is handed to the caller, in bytes. Talos sends 1 KiB at a
/// time.
const PART_BYTES: usize = 256 << 10;
/// Maximum size of a snapshot, in bytes: twice the largest database that etcd recommends.
const SNAPSHOT_BYTES_MAX: u64 = 16 << 30;

impl Connection {
    /// Streams a snapshot of etcd to `parts`: first the database, and then its SHA-256 hash. The
    /// call ends early if the receiver is dropped.
    ///
    /// The caller must check the hash, because a truncated stream can end without an error.
    pub async fn etcd_snapshot(&self, parts: mpsc::Sender<Vec<u8>>) -> Result<(), TalosError> {
        let mut machine = self.machine();
        let read = async {
            let timed_out = |_| Status::deadline_exceeded("");
            let response = tokio::time::timeout(PART_TIMEOUT, machine.etcd_snapshot(())).await;
            let mut stream = response.map_err(timed_out)??.into_inner();
            let mut size = 0;
            while size <= SNAPSHOT_BYTES_MAX {
                // The last message may overshoot the size of a part.
                let mut part = Vec::with_capacity(PART_BYTES + (4 << 10));
                // Fills the part, and returns whether the stream has ended.
                let fill = async {
                    while part.len() < PART_BYTES {
                        // Each part is handed on and not kept, so the bytes read so far do not
                        // count toward the size limit of a response.
                        self.meter().restart();
                        match stream.message().await? {
                            Some(data) => part.extend_from_slice(&data.bytes),
                            None => return Ok::<_, Status>(true),
                        }
                    }
                    Ok(false)
                };
                let has_ended = tokio::time::timeout(PART_TIMEOUT, fill)
                    .await
                    .map_err(timed_out)??;
                size += part.len() as u64;
                if parts.send(part).await.is_err() || has_ended {
                    return Ok(());
                }
            }
            Err(Status::out_of_range("the snapshot has more than 16 GiB"))
        };
        self.call("EtcdSnapshot", TRANSFER_TIMEOUT, read).await
    }

    /// Uploads a snapshot to a control plane, for [`Self::recover_etcd`]. Each part may have at
    /// most 1 MiB. Talos does not check the snapshot, and a second upload replaces the first.
    pub async fn upload_snapshot(
        &self,
        parts: impl Stream<Item = Vec<u8>> + Send + 'static,
    ) -> Result<(), TalosError> {
        let mut machine = self.machine();
        let parts = parts.map(|bytes| common::Data {
            metadata: None,
            bytes,
        });
        let upload = async { machine.etcd_recover(parts).await };
        self.call("EtcdRecover", TRANSFER_TIMEOUT, upload)
            .await
            .map(drop)
    }

    /// Starts etcd from the uploaded snapshot, with this control plane as the only member.
    ///
    /// Talos responds before it restores the snapshot, so a response does not prove success. If the
    /// hash of the snapshot is wrong, the restore blocks.
    pub async fn recover_etcd(&self) -> Result<(), TalosError> {
        let mut machine = self.machine();
        let request = machine::BootstrapRequest {
            recover_etcd: true,
            recover_skip_hash_check: false,
        };
        let bootstrap = async { machine.bootstrap(request).await };
        self.call("Bootstrap", self.usual(), bootstrap)
            .await
            .map(drop)
    }

    /// Wipes the partition EPHEMERAL and reboots the machine, which keeps its configuration and
    /// does not leave the etcd cluster. If etcd has its own partition, set `is_separate` to wipe
    /// that partition as well.
    pub async fn wipe_etcd(&self, is_separate: bool) -> Result<(), TalosError> {
        let mut labels = vec!["EPHEMERAL"];
        if is_separate {
            labels.push("ETCD");
        }
        self.wipe_partitions(labels).await
    }

    /// Wipes only the partition ETCD and reboots the machine. EPHEMERAL is kept. Talos rejects the
    /// call if there is no partition ETCD.
    pub async fn wipe_etcd_partition(&self) -> Result<(), TalosError> {
        self.wipe_partitions(vec!["ETCD"]).await
    }

    async fn wipe_partitions(&self, labels: Vec<&str>) -> Result<(), TalosError> {
        let request = machine::ResetRequest {
            system_partitions_to_wipe: labels.into_iter().map(crate::actions::wipe).collect(),
            ..crate::ResetRequest { graceful: false }.into()
        };
        let mut machine = self.machine();
        let reset = async { machine.reset(request).await };
        self.call("Reset", self.usual(), reset).await.map(drop)
    }

    /// Restarts the kubelet. Its containers keep running.
    pub async fn restart_kubelet(&self) -> Result<(), TalosError> {
        let mut machine = self.machine();
        let request = machine::ServiceRequest {
            id: "kubelet".to_owned(),
        };
        let restart = async { machine.service_restart(request).await };
        self.call("ServiceRestart", RESTART_TIMEOUT, restart)
            .await
            .map(drop)
    }
}
