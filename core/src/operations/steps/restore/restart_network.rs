//! For the whole cluster: replaces the Pods of kube-proxy, the pod network and the cluster's DNS, whose watches are ahead of the restored etcd.

use super::{awaited, open};
use crate::common::text::listed;
use crate::operations::steps::action::{Action, Decision, RestoreAction};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::{Read, StepError};
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::Task;
use async_trait::async_trait;
use ichor_crds::conditions::operation::RESTORING;

pub(in crate::operations::steps) struct RestartNetwork;

#[async_trait]
impl PlainStep for RestartNetwork {
    /// The Nodes whose kubelets have sent no heartbeat since the step began.
    type Facts<F: Proof> = Read<Vec<String>>;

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
        StepError::as_fact(open(reader).await?.silent_nodes(since).await)
    }

    fn decide<F: Proof>(&self, task: &Task, silent: Read<Vec<String>>) -> Decision<F> {
        let silent = match silent {
            Ok(silent) => silent,
            Err(halt) => return Ok(awaited(task, halt.text()).into()),
        };
        let problem = (!silent.is_empty())
            .then(|| format!("the kubelets of {} have not reconnected", listed(&silent)));
        // A kubelet that has not reconnected would miss the deletion.
        if let Some(problem) = problem
            .as_ref()
            .filter(|_| task.waited < task.limits.settle * 2)
        {
            return Ok(awaited(task, problem).into());
        }
        // The snapshot may have brought back the Nodes of machines that were removed since.
        let note = problem.map(|problem| {
            format!("{problem}. Reboot these machines. If one was removed after the snapshot, delete its Node: kubectl delete node NAME")
        });
        let then = move |task: &Task, result: Result<(), String>| match result {
            Ok(()) => task.finished(note.as_deref()),
            Err(why) => awaited(task, &why),
        };
        Ok(Action::Restore(
            RestoreAction::RestartNetwork,
            Box::new(then),
        ))
    }
}
