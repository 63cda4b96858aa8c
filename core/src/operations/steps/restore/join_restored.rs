//! Waits until a control plane is a voting member of the restored etcd, and its API server is
//! ready.

use super::{restore_reader, wait_or_fail};
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Contact, EtcdData, Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::Task;
use async_trait::async_trait;
use ichor_crds::conditions::operation::RESTORING;

pub(in crate::operations::steps) struct JoinRestored;

pub(in crate::operations::steps) enum Facts {
    /// The machine cannot be read, for this reason.
    Unreadable(String),
    /// The machine is not a healthy voting member of etcd yet.
    NotVoting,
    /// The machine is a voting member. `problem` says what is wrong with its API server.
    Voting { problem: Option<String> },
}

#[async_trait]
impl PlainStep for JoinRestored {
    type Facts<F: Proof> = Facts;

    fn declaration(&self) -> Declaration {
        Declaration::new("joining the restored etcd", RESTORING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let reader = restore_reader(reader).await?;
        let contact = reader.etcd_host(task).await?.map(|(host, _)| host.etcd);
        Ok(match contact {
            Contact::Made(EtcdData::Voting) => Facts::Voting {
                problem: reader.api_server_problem(task).await?,
            },
            Contact::Made(_) => Facts::NotVoting,
            Contact::Failed(failure) => Facts::Unreadable(failure.message),
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        let progress = match facts {
            Facts::Unreadable(why) => wait_or_fail(task, &why),
            Facts::NotVoting => wait_or_fail(
                task,
                "it is not a voting member of etcd yet. After 30 minutes, Talos tries again only after a reboot",
            ),
            Facts::Voting {
                problem: Some(problem),
            } if task.waited < task.limits.overdue => task.watching(&problem),
            // Finish even if the API server is still down after the time limit. It then needs a
            // patch, and Ichor holds patches back until the restore has ended.
            Facts::Voting { .. } => task.finished(None),
        };
        Ok(progress.into())
    }
}
