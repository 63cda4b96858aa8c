//! Replaces the Pods of kube-proxy, the pod network and the cluster's DNS after a restore.
//!
//! Their watches are at resource versions that are newer than the restored etcd, so they would miss
//! changes. The step runs once for the whole cluster.

use super::{restore_reader, wait_or_fail};
use crate::common::text::listed;
use crate::operations::steps::action::{Action, Decision, RestoreAction};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::{ReadResult, StepError};
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::Task;
use async_trait::async_trait;
use ichor_crds::conditions::operation::RESTORING;

pub(in crate::operations::steps) struct RestartNetwork;

#[async_trait]
impl PlainStep for RestartNetwork {
    /// The Nodes whose kubelets have sent no heartbeat since the step began.
    type Facts<F: Proof> = ReadResult<Vec<String>>;

    fn declaration(&self) -> Declaration {
        Declaration::new("restarting the pod network", RESTORING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let since = task
            .entry
            .started_at
            .as_ref()
            .map_or(task.now, |time| time.0);
        StepError::catch_halt(restore_reader(reader).await?.silent_nodes(since).await)
    }

    fn decide<F: Proof>(&self, task: &Task, silent_nodes: ReadResult<Vec<String>>) -> Decision<F> {
        let silent_nodes = match silent_nodes {
            Ok(silent_nodes) => silent_nodes,
            Err(halt) => return Ok(wait_or_fail(task, halt.text()).into()),
        };
        let problem = (!silent_nodes.is_empty()).then(|| {
            format!(
                "the kubelets of {} have not reconnected",
                listed(&silent_nodes)
            )
        });
        // Give the kubelets time to reconnect first. A kubelet that has not reconnected would miss
        // the deletion of its Pods.
        if let Some(problem) = &problem
            && task.waited < task.limits.settle * 2
        {
            return Ok(wait_or_fail(task, problem).into());
        }
        // Go on without the kubelets that are still silent, and name them in the result. They may
        // never return, because the snapshot can bring back the Nodes of removed machines.
        let note = problem.map(|problem| {
            format!("{problem}. Reboot these machines. If one was removed after the snapshot, delete its Node: kubectl delete node NAME")
        });
        let then = move |task: &Task, result: Result<(), String>| match result {
            Ok(()) => task.finished(note.as_deref()),
            Err(why) => wait_or_fail(task, &why),
        };
        Ok(Action::Restore(
            RestoreAction::RestartNetwork,
            Box::new(then),
        ))
    }
}
