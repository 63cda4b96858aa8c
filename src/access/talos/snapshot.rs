//! Reads a snapshot of etcd from a healthy member.

use super::etcd::address;
use super::member::configuration;
use super::{Machines, ReadError};
use crate::access::Managed;
use crate::kit::Key;
use futures::future::join_all;
use ichor_core::backup::RecordedKeys;
use ichor_core::cluster::defragment::CORRUPT;
use ichor_core::common::text::field;
use ichor_core::talos::calls::Cause;
use ichor_crds::{EtcdAlarm, TalosMachine};
use ichor_machineconfig::Config;
use ichor_talos::Connection;
use tokio::sync::mpsc;

/// A control plane from which a snapshot can be taken, because its etcd member is part of a quorum.
/// A member without a quorum would return a snapshot, too, but its data may be outdated.
#[derive(Debug)]
pub struct Source {
    /// The control plane.
    pub machine: TalosMachine,
    connection: Connection,
}

/// The versions that the source of a snapshot runs.
#[derive(Debug)]
pub struct SourceVersions {
    /// The version of Talos, if it is known.
    pub talos: Option<String>,
    /// The version of Kubernetes, if it is known.
    pub kubernetes: Option<String>,
}

impl Machines {
    /// Finds the leader of etcd, or else another healthy member.
    pub async fn snapshot_source(&self, cluster: &Managed) -> Result<Source, ReadError> {
        let mut control_planes = self.store.find(&Key::ControlPlane(cluster.name.clone()));
        control_planes.retain(|machine| machine.is_approved());
        let reads = control_planes
            .iter()
            .filter_map(|machine| Some((machine, address(machine)?)))
            .map(async |(machine, address)| {
                let connection = self
                    .dialer
                    .connect(address, &self.minted(cluster, address)?.credential)
                    .await?;
                let status = connection.etcd_status().await?;
                if status.alarms.contains(&EtcdAlarm::Corrupt) {
                    return Err(ReadError::new(Cause::NotReady, CORRUPT));
                }
                if !status.is_healthy() || status.learner {
                    return Err(ReadError::new(
                        Cause::NotReady,
                        format!("etcd on {address} is not part of a quorum"),
                    ));
                }
                let is_leader = status.leader == status.member_id;
                let source = Source {
                    machine: TalosMachine::clone(machine),
                    connection,
                };
                Ok((is_leader, source))
            });
        let results = join_all(reads.collect::<Vec<_>>()).await.into_iter();
        // The leader ranks above other healthy members, and these rank above errors.
        let best =
            results.max_by_key(|result| result.as_ref().ok().map(|(is_leader, _)| *is_leader));
        let no_control_plane = || {
            ReadError::new(
                Cause::NotReady,
                "the cluster has no approved control plane; ichor adopt adds those of a running cluster",
            )
        };
        best.ok_or_else(no_control_plane)?.map(|(_, source)| source)
    }
}

impl Source {
    /// Sends the snapshot to `parts`.
    pub async fn read(&self, parts: mpsc::Sender<Vec<u8>>) -> Result<(), ReadError> {
        Ok(self.connection.etcd_snapshot(parts).await?)
    }

    /// Describes the machine's encryption keys for the metadata file of a snapshot. Returns `None`
    /// if the keys cannot be read. The snapshot is still useful then, but a restore warns that the
    /// keys are unchecked.
    pub async fn encryption_keys(&self) -> Option<RecordedKeys> {
        let text = self.connection.configuration().await.ok()??;
        RecordedKeys::of(&Config::parse(&text).ok()?)
    }

    /// Returns the versions of Talos and Kubernetes from the machine's status. A version that the
    /// status lacks, as it does right after an adoption, is read from the machine.
    pub async fn versions(&self) -> SourceVersions {
        let status = self.machine.status.clone().unwrap_or_default();
        let mut talos = status.talos_version;
        let mut kubernetes = status.kubernetes_version;
        if talos.is_none() {
            let version = self.connection.version().await.ok();
            talos = version.and_then(|version| field(&version.tag, 64));
        }
        if kubernetes.is_none() {
            let text = self.connection.configuration().await.ok().flatten();
            kubernetes = text.and_then(|text| configuration(&text, None).kubernetes_version);
        }
        SourceVersions { talos, kubernetes }
    }
}
