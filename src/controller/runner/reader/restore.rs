//! Implements [`RestoreReader`] for an etcd restore that the controller runs. The code that reads
//! the machines is in `crate::access`, because the command line uses it too.

use super::StepReader;
use crate::access::Fresh;
use crate::controller::runner::look::address;
use async_trait::async_trait;
use ichor_core::cluster::volumes::Impact;
use ichor_core::operations::steps::{
    Contact, EtcdHost, RestoreImpact, RestoreReader, StepError, Task,
};
use ichor_crds::EtcdRestore;
use jiff::Timestamp;

#[async_trait]
impl RestoreReader<Fresh> for StepReader<'_> {
    async fn is_own_cluster(&self) -> Result<bool, StepError> {
        let cluster = self.runner.visited().await?;
        Ok(self.runner.services.machines.runs_in(&cluster))
    }

    async fn etcd_host(&self, task: &Task) -> Result<Contact<(EtcdHost, Fresh)>, StepError> {
        let cluster = self.runner.visited().await?;
        self.runner
            .services
            .machines
            .etcd_host(&cluster, &task.machine, self.lock)
            .await
    }

    async fn require_snapshot(&self, restore: &EtcdRestore) -> Result<(), StepError> {
        self.runner.verified_snapshot(restore).await.map(drop)
    }

    async fn restore_impact(&self, restore: &EtcdRestore) -> RestoreImpact {
        let services = self.runner.services;
        if let Some(impact) = services
            .machines
            .impact_of_restore(self.runner.cluster)
            .await
        {
            return RestoreImpact::Known(impact);
        }
        // The current impact is unknown, so fall back to the impact that was recorded with the
        // snapshots.
        let backup = services.snapshots.backups.get(&restore.backup_ref.name);
        let recorded =
            backup.and_then(|backup| Impact::from_snapshots(&backup.status.as_ref()?.snapshots));
        RestoreImpact::Unknown { recorded }
    }

    async fn api_server_problem(&self, task: &Task) -> Result<Option<String>, StepError> {
        let cluster = self.runner.visited().await?;
        let machines = &self.runner.services.machines;
        Ok(machines
            .api_server_problem(&cluster, &task.machine, address(&task.machine)?)
            .await)
    }

    async fn silent_nodes(&self, since: Timestamp) -> Result<Vec<String>, StepError> {
        Ok(self.kubernetes().await?.silent_nodes(since).await?)
    }
}
