//! Runs the steps of a restore without a controller: serves their reads, and carries out their
//! actions.

use super::Saved;
use super::newer_cas::store_newer_cas;
use crate::access::store::Packed;
use crate::access::{Fresh, Nodes, Restorer, etcd_host};
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use async_trait::async_trait;
use ichor_core::operations::steps::{
    Action, ClusterReader, Contact, EtcdHost, Progress, Reader, RestoreAction, RestoreImpact,
    RestoreReader, StepError, Task, decide,
};
use ichor_crds::EtcdRestore;
use ichor_talos::Dialer;
use jiff::Timestamp;

const NOT_A_RESTORE_STEP: &str = "the state folder has a step that is not part of a restore";

/// Works on the machines of one restore.
pub(super) struct Runner<'a> {
    pub dialer: &'a Dialer,
    pub saved: &'a Saved,
    /// The verified copy of the snapshot.
    pub snapshot: &'a Packed,
    /// An administrator's client for the endpoint.
    pub client: &'a kube::Client,
    /// The name of the cluster.
    pub cluster: &'a str,
    pub lease: &'a Fence,
}

impl Runner<'_> {
    /// Runs the current step of one machine. An action that is safe to repeat is carried out here.
    /// A call that may be sent only once is returned in the result, because the caller must first
    /// save it in the operation's status.
    pub(super) async fn step(&self, mut task: Task) -> anyhow::Result<Progress<Fresh>> {
        let result = match decide(&mut task, self).await {
            Ok(Action::None(progress)) => Ok(*progress),
            Ok(Action::Restore(action, then)) => {
                let result = Box::pin(self.carry_out(&task, action)).await;
                task.now = clock::now();
                Ok(then(&task, result))
            }
            Ok(_) => Err(StepError::fail(NOT_A_RESTORE_STEP)),
            Err(error) => Err(error),
        };
        task.progress_from_result(result)
    }

    async fn carry_out(&self, task: &Task, action: RestoreAction<Fresh>) -> Result<(), String> {
        // Store the newer CAs first, because `Mark` restarts Ichor's Pods, which then read the
        // Secret with these CAs.
        if matches!(action, RestoreAction::Mark) {
            let handed_over = Box::pin(store_newer_cas(
                self.client,
                self.dialer,
                self.saved,
                &task.machine,
            ))
            .await;
            handed_over.map_err(|error| format!("{error:#}"))?;
        }
        let restorer = Restorer {
            snapshot: Some(self.snapshot),
            kubernetes: Ok(self.kubernetes()),
        };
        restorer.carry_out(action).await
    }

    fn kubernetes(&self) -> Nodes {
        Nodes::new(self.client.clone(), self.cluster, vec![self.lease.clone()])
    }
}

impl Reader<Fresh> for Runner<'_> {
    fn now(&self) -> Timestamp {
        clock::now()
    }

    fn restore(&self) -> &dyn RestoreReader<Fresh> {
        self
    }

    fn cluster(&self) -> Result<&dyn ClusterReader<Fresh>, StepError> {
        Err(StepError::fail(NOT_A_RESTORE_STEP))
    }
}

#[async_trait]
impl RestoreReader<Fresh> for Runner<'_> {
    /// Always false: the status of this restore is in a file, so the wipe of etcd cannot lose it.
    async fn is_own_cluster(&self) -> Result<bool, StepError> {
        Ok(false)
    }

    async fn etcd_host(&self, task: &Task) -> Result<Contact<(EtcdHost, Fresh)>, StepError> {
        etcd_host(self.dialer, &self.saved.bundle, &task.machine, None).await
    }

    /// Always succeeds, because each run verifies its copy of the snapshot before the first step.
    async fn require_snapshot(&self, _: &EtcdRestore) -> Result<(), StepError> {
        Ok(())
    }

    async fn restore_impact(&self, _: &EtcdRestore) -> RestoreImpact {
        RestoreImpact::Confirmed
    }

    /// Never reports a problem, because only the controller knows at which port an API server has
    /// responded before.
    async fn api_server_problem(&self, _: &Task) -> Result<Option<String>, StepError> {
        Ok(None)
    }

    async fn silent_nodes(&self, since: Timestamp) -> Result<Vec<String>, StepError> {
        Ok(self.kubernetes().silent_nodes(since).await?)
    }
}
