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

/// A control plane whose member is part of a quorum. Any other one would give a snapshot, too, but perhaps an old one.
#[derive(Debug)]
pub struct Source {
    /// The machine.
    pub machine: TalosMachine,
    connection: Connection,
}

impl Machines {
    /// Finds the leader of etcd, or else another healthy member.
    pub async fn snapshot_source(&self, cluster: &Managed) -> Result<Source, ReadError> {
        let mut all = self.store.find(&Key::ControlPlane(cluster.name.clone()));
        all.retain(|it| it.is_approved());
        let asked =
            all.iter()
                .filter_map(|it| Some((it, address(it)?)))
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
                    Ok((
                        status.leader == status.member_id,
                        Source {
                            machine: TalosMachine::clone(machine),
                            connection,
                        },
                    ))
                });
        let answers = join_all(asked.collect::<Vec<_>>()).await.into_iter();
        let best = answers.max_by_key(|it| it.as_ref().ok().map(|it| it.0));
        let none = || {
            ReadError::new(
                Cause::NotReady,
                "the cluster has no approved control plane; ichor adopt adds those of a running cluster",
            )
        };
        best.ok_or_else(none)?.map(|it| it.1)
    }
}

impl Source {
    /// Sends the snapshot to `parts`.
    pub async fn read(&self, parts: mpsc::Sender<Vec<u8>>) -> Result<(), ReadError> {
        Ok(self.connection.etcd_snapshot(parts).await?)
    }

    /// Returns the keys that the machine runs. If they cannot be read, the snapshot is still worth having, and a restore warns.
    pub async fn keys(&self) -> Option<RecordedKeys> {
        let text = self.connection.configuration().await.ok()??;
        RecordedKeys::of(&Config::parse(&text).ok()?)
    }

    /// Returns the versions of Talos and Kubernetes. The machine is asked if its status lacks them, as it does right after an adoption.
    pub async fn versions(&self) -> (Option<String>, Option<String>) {
        let status = self.machine.status.clone().unwrap_or_default();
        let (mut talos, mut kubernetes) = (status.talos_version, status.kubernetes_version);
        if talos.is_none() {
            let version = self.connection.version().await.ok();
            talos = version.and_then(|it| field(&it.tag, 64));
        }
        if kubernetes.is_none() {
            let text = self.connection.configuration().await.ok().flatten();
            kubernetes = text.and_then(|it| configuration(&it, None).kubernetes_version);
        }
        (talos, kubernetes)
    }
}
