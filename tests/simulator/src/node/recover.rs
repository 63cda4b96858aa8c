//! The loss of etcd's data, and its recovery from a snapshot (read in `services/etcd.go` of Talos).

use std::sync::Arc;

use tracing::warn;

use super::{Node, Stage};
use crate::data::EtcdData;
use crate::lock;

const NO_FILE: &str = "Failed to run pre stage: error verifying snapshot: stat /var/lib/etcd.snapshot: no such file or directory";
const NO_DATABASE: &str = "Failed to run pre stage: error verifying snapshot: invalid database";
/// Talos appends both hashes.
const BAD_HASH: &str =
    "Failed to run pre stage: error recovering from the snapshot: expected sha256";

impl Node {
    /// Returns the data that the test has set for the machine's cluster.
    pub(crate) fn etcd_data(&self) -> Option<Arc<dyn EtcdData>> {
        let cluster = self.read(super::State::cluster_id);
        lock(&self.shared.data).get(&cluster).cloned()
    }

    /// Restores the uploaded file. If that fails, the service stays `Failed`, and the boot sequence ends without it.
    pub(super) async fn recover(&self, skip_hash_check: bool) -> bool {
        let failure = self.restore(skip_hash_check).await.err();
        self.change(|state| {
            state.etcd_failure = failure;
            if failure.is_some() {
                state.bootstrap = None;
                state.stage = Stage::Running;
                // From 1.15 on, Talos removes what it has restored.
                state.etcd_files &= !state.has_etcd_controllers();
            } else {
                state.upload = None;
                state.etcd_files = false;
            }
        });
        failure.is_none()
    }

    async fn restore(&self, skip_hash_check: bool) -> Result<(), &'static str> {
        let upload = self.read(|state| state.upload.clone()).ok_or(NO_FILE)?;
        if !upload.is_database() {
            return Err(NO_DATABASE);
        }
        // The database is copied into the data directory before its hash is checked, and it stays there.
        self.change(|state| state.etcd_files = true);
        let data = self.etcd_data();
        let restored = tokio::task::spawn_blocking(move || {
            anyhow::ensure!(skip_hash_check || upload.has_correct_hash()?, "bad hash");
            data.map_or(Ok(()), |data| data.restore(&upload.0, skip_hash_check))
        });
        let restored = restored.await.map_err(anyhow::Error::from).flatten();
        restored.map_err(|error| {
            warn!(node = self.machine.name, %error, "the recovery of etcd failed");
            BAD_HASH
        })
    }

    /// Replaces the cluster's etcd with one without members. Machines that have data of the former one stay in it.
    pub(super) fn replace_etcd(&self) {
        let cluster = self.read(super::State::cluster_id);
        let key = format!("{cluster}/{}", super::state::uuid());
        let former = self.with_etcd(std::mem::take);
        lock(&self.shared.etcd).insert(key.clone(), former);
        for node in self.shared.nodes() {
            node.change(|state| {
                if state.member.is_some() && state.cluster_id() == cluster {
                    state.former_etcd.get_or_insert_with(|| key.clone());
                }
            });
        }
    }

    /// Starts the Kubernetes API of a new etcd in the background. Other control planes join afterwards.
    pub(super) fn start_kubernetes(&self) {
        let Some(data) = self.etcd_data() else {
            return;
        };
        self.with_etcd(|etcd| etcd.awaits_kubernetes = true);
        let (shared, cluster) = (
            Arc::clone(&self.shared),
            self.read(super::State::cluster_id),
        );
        tokio::task::spawn_blocking(move || {
            if let Err(error) = data.start() {
                return warn!(%error, "the Kubernetes API did not start");
            }
            lock(&shared.etcd)
                .entry(cluster)
                .or_default()
                .awaits_kubernetes = false;
            shared.kubelets.notify_one();
        });
    }

    /// Empties the data directory of etcd. The data of the cluster is lost with that of its last member.
    pub(crate) fn wipe_etcd(&self) {
        let cluster = self.read(super::State::cluster_id);
        let holds_data = |node: &Self| {
            let member = node.read(|state| {
                let is_current = state.former_etcd.is_none() && state.cluster_id() == cluster;
                state.member.filter(|_| is_current)
            });
            member.is_some_and(|id| node.with_etcd(|etcd| etcd.member(id).is_some()))
        };
        let held_data = holds_data(self);
        self.change(|state| {
            state.member = None;
            state.former_etcd = None;
            state.etcd_files = false;
            state.etcd_failure = None;
        });
        if held_data
            && !self.shared.nodes().iter().any(|node| holds_data(node))
            && let Some(Err(error)) = self.etcd_data().map(|data| data.destroy())
        {
            warn!(%error, "the data of etcd was not deleted");
        }
    }
}
