//! Calls that take a snapshot of etcd and restore one. Like all actions, they affect the machine on this connection, and this crate never
//! repeats them [same-connection].

use crate::connection::Connection;
use crate::error::TalosError;
use crate::proto::{common, machine};
use futures::{Stream, StreamExt as _};
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::Status;

/// Time limit of a whole transfer.
const TRANSFER: Duration = Duration::from_hours(2);
/// Time limit for the next part of a snapshot.
const IDLE: Duration = Duration::from_mins(1);
/// Time limit of a restart. Talos answers when the old process has ended.
const RESTART: Duration = Duration::from_mins(2);
/// Size of the parts that are passed on, in bytes. Talos sends 1 KiB at a time.
const PART: usize = 256 << 10;
/// Maximum size of a snapshot, in bytes: twice the largest database that etcd recommends.
const SNAPSHOT_MAX: u64 = 16 << 30;

impl Connection {
    /// Sends a snapshot of etcd to `parts`: the database, and then its SHA-256. Check that hash, because a truncated stream can end without an
    /// error. The call ends early if nobody receives the parts.
    pub async fn etcd_snapshot(&self, parts: mpsc::Sender<Vec<u8>>) -> Result<(), TalosError> {
        let mut machine = self.machine();
        let read = async {
            let late = |_| Status::deadline_exceeded("");
            let stream = tokio::time::timeout(IDLE, machine.etcd_snapshot(())).await;
            let (mut stream, mut size) = (stream.map_err(late)??.into_inner(), 0);
            while size <= SNAPSHOT_MAX {
                let mut part = Vec::with_capacity(PART + (4 << 10));
                let fill = async {
                    while part.len() < PART {
                        // The stream is not kept, so it needs no slot for large answers.
                        self.meter().restart();
                        match stream.message().await? {
                            Some(data) => part.extend_from_slice(&data.bytes),
                            None => return Ok::<_, Status>(true),
                        }
                    }
                    Ok(false)
                };
                let has_ended = tokio::time::timeout(IDLE, fill).await.map_err(late)??;
                size += part.len() as u64;
                if parts.send(part).await.is_err() || has_ended {
                    return Ok(());
                }
            }
            Err(Status::out_of_range("the snapshot has more than 16 GiB"))
        };
        self.call("EtcdSnapshot", TRANSFER, read).await
    }

    /// Stores a snapshot on a control plane, for [`Self::recover_etcd`]. Talos does not check it, and a second call replaces it. A part may have
    /// at most 1 MiB.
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
        self.call("EtcdRecover", TRANSFER, upload).await.map(drop)
    }

    /// Starts etcd from the uploaded snapshot, with this control plane as its only member. Talos answers before it restores, and blocks if the
    /// hash of the snapshot is wrong.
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

    /// Wipes EPHEMERAL, and reboots the machine with its configuration. It does not leave etcd. Set `is_separate` if the data of etcd has its own
    /// partition, to wipe that as well.
    pub async fn wipe_etcd(&self, is_separate: bool) -> Result<(), TalosError> {
        let labels = ["EPHEMERAL"]
            .into_iter()
            .chain(is_separate.then_some("ETCD"));
        self.wipe_partitions(labels.collect()).await
    }

    /// Does the same to the partition ETCD alone, and keeps EPHEMERAL. Talos refuses if there is no such partition.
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
        self.call("ServiceRestart", RESTART, restart)
            .await
            .map(drop)
    }
}
