//! Implements [`Reader`], through which the steps of an operation read machines and the Kubernetes
//! API.

mod absence;
mod connection;
mod restore;
mod rotation;
mod staged;

use super::Runner;
use super::look::not_ready;
use crate::access::{Fresh, Nodes};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use async_trait::async_trait;
use ichor_core::backup::{SnapshotNeed, snapshot_before_end};
use ichor_core::cilium::{BeforeHelm, HelmRun, PodNetwork};
use ichor_core::cluster::etcd::Etcd;
use ichor_core::cluster::volumes::objects::LonghornNode;
use ichor_core::cluster::volumes::{Impact, Wipe};
use ichor_core::cluster::workloads::Rollout;
use ichor_core::common::version::Minor;
use ichor_core::operations::steps::{
    AddressProbe, ClusterReader, Connection, Contact, Keychain, LastSnapshot, NetworkWorkloads,
    Reader, RestoreReader, SignsOfLife, StepError, Task,
};
use ichor_core::talos::calls::Cause;
use ichor_crds::{CaRotation, NodeAddress};
use jiff::Timestamp;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Time limit for connecting to a machine and for all reads on that connection together. The limit
/// of each single call is not enough, because a slow machine may respond to every call just in
/// time.
const VISIT_TIMEOUT: Duration = Duration::from_mins(1);

/// Serves the reads of one step.
pub(super) struct StepReader<'a> {
    pub runner: &'a Runner<'a>,
    /// The disruption lock, if the step holds it. All calls end before the lock expires.
    pub lock: Option<&'a Fence>,
}

/// The time at which all reads of a machine must have ended.
#[derive(Clone, Copy)]
struct Deadline(Instant);

impl Deadline {
    fn after(limit: Duration) -> Self {
        Self(Instant::now() + limit)
    }

    /// Runs a read, and fails with a "not ready" error if the deadline passes first.
    async fn limit<T, E: From<crate::access::ReadError>>(
        self,
        read: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let ended = timeout_at(self.0, Box::pin(read)).await;
        ended.unwrap_or_else(|_| Err(not_ready("the machine could not be read in time").into()))
    }
}

impl StepReader<'_> {
    async fn kubernetes(&self) -> Result<Nodes, StepError> {
        self.runner.kubernetes(self.lock).await
    }
}

impl Reader<Fresh> for StepReader<'_> {
    fn now(&self) -> Timestamp {
        clock::now()
    }

    fn restore(&self) -> &dyn RestoreReader<Fresh> {
        self
    }

    fn cluster(&self) -> Result<&dyn ClusterReader<Fresh>, StepError> {
        Ok(self)
    }
}

#[async_trait]
impl ClusterReader<Fresh> for StepReader<'_> {
    async fn connect(
        &self,
        task: &Task,
    ) -> Result<Contact<Box<dyn Connection<Fresh> + '_>>, StepError> {
        let cluster = self.runner.managed().await?;
        let contact = self
            .visit(cluster, task, Deadline::after(VISIT_TIMEOUT))
            .await?;
        let is_silent =
            matches!(&contact, Contact::Failed(failure) if failure.cause == Cause::Unreachable);
        self.runner.track_silence(&task.machine, is_silent);
        Ok(contact)
    }

    fn silent_for(&self, task: &Task) -> Duration {
        self.runner.track_silence(&task.machine, true)
    }

    async fn probe_address(&self, task: &Task) -> Result<AddressProbe, StepError> {
        let probe = async {
            let cluster = self.runner.managed().await?;
            let (presence, silent_for) = self.runner.presence(&cluster, &task.machine).await;
            Ok(AddressProbe {
                presence,
                silent_for,
            })
        };
        Deadline::after(VISIT_TIMEOUT).limit(probe).await
    }

    async fn find_new_address(&self, task: &Task) -> Option<NodeAddress> {
        self.runner.find_at_other_address(&task.machine).await
    }

    async fn signs_of_life(&self, task: &Task) -> Result<SignsOfLife, StepError> {
        Deadline::after(VISIT_TIMEOUT)
            .limit(self.signs_of_life(&task.machine))
            .await
    }

    async fn etcd_from_peers(&self, task: &Task) -> Result<Etcd, StepError> {
        let cluster = self.runner.managed().await?;
        let etcd = self.runner.etcd_without(&cluster, &task.machine);
        Ok(Deadline::after(VISIT_TIMEOUT).limit(etcd).await?)
    }

    async fn is_member_known_gone(&self, task: &Task, member: &str) -> bool {
        let Runner {
            services, cluster, ..
        } = self.runner;
        let address = services.machines.own_address(cluster, &task.machine);
        services
            .machines
            .member_is_gone(cluster, member, address)
            .await
    }

    async fn require_api_servers(&self, task: &Task) -> Result<(), StepError> {
        let outage = self.runner.outage(task).await;
        outage.map_or(Ok(()), |wait| Err(StepError::Wait(wait)))
    }

    async fn is_staged_config_wanted(&self, task: &Task) -> Result<bool, StepError> {
        self.wants_staged(task).await
    }

    async fn impact(&self, wipe: &Wipe) -> Option<Impact> {
        self.runner
            .services
            .machines
            .impact(self.runner.cluster, wipe)
            .await
    }

    async fn longhorn_node(&self, name: &str) -> Result<Option<LonghornNode>, StepError> {
        Ok(self.kubernetes().await?.longhorn_node(name).await?)
    }

    async fn removed_apis(&self, release: Minor) -> Result<Vec<String>, StepError> {
        Ok(self.kubernetes().await?.removed_apis(release).await?)
    }

    async fn rollouts(&self, operation: &str) -> Result<Vec<Rollout>, StepError> {
        Ok(self.kubernetes().await?.rollouts(operation).await?)
    }

    async fn helm_preconditions(&self) -> Result<BeforeHelm, StepError> {
        let cluster = self.runner.managed().await?;
        let kubernetes = self.kubernetes().await?;
        Ok(kubernetes
            .before_helm(&cluster.bundle, &cluster.object.spec.endpoint)
            .await?)
    }

    async fn helm_run(&self, name: &str) -> Result<HelmRun, StepError> {
        Ok(self.kubernetes().await?.helm_run(name).await?)
    }

    async fn pod_network(&self) -> Result<PodNetwork, StepError> {
        Ok(self.kubernetes().await?.network().await?)
    }

    async fn keychain(
        &self,
        rotation: &CaRotation,
    ) -> Result<Box<dyn Keychain<Fresh> + '_>, StepError> {
        Ok(Box::new(rotation::Keys::read(self, rotation).await?))
    }

    async fn network_workloads(
        &self,
        certificate: &str,
        restarted_at: Timestamp,
    ) -> Result<NetworkWorkloads, StepError> {
        Ok(self
            .kubernetes()
            .await?
            .network_pods(certificate, restarted_at)
            .await?)
    }

    fn snapshot_since(&self, since: Timestamp) -> LastSnapshot {
        let stored = self.runner.services.snapshots.backups.all();
        let backups: Vec<_> = stored.iter().map(|backup| backup.object()).collect();
        match snapshot_before_end(self.runner.cluster, &backups, since) {
            SnapshotNeed::Nothing => LastSnapshot::WithoutBackup,
            SnapshotNeed::Taken(_, name) => LastSnapshot::Taken(name.to_owned()),
            SnapshotNeed::Request(idle, wait) => LastSnapshot::Missing {
                idle: idle.into_iter().cloned().collect(),
                why: wait.message,
            },
        }
    }
}
