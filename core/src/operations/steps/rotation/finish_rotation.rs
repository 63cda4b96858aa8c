//! For the whole cluster: records the end of the rotation, and takes a snapshot.

use super::{is_overdue, started_at};
use crate::operations::steps::action::{Action, Decision};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{LastSnapshot, NewCas, Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::CaRotation;
use ichor_crds::conditions::operation::ROTATING;

/// Ends a rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishRotation {
    /// The CAs to rotate.
    pub rotation: CaRotation,
}

pub enum Facts {
    /// The start of the step is not stored yet.
    NotStarted(Box<NewCas>),
    /// Whether a snapshot was begun since then.
    Started(LastSnapshot),
}

#[async_trait]
impl PlainStep for FinishRotation {
    type Facts<F: Proof> = Facts;

    fn declaration(&self) -> Declaration {
        Declaration::new("finishing the rotation", ROTATING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let reader = reader.cluster()?;
        let keychain = reader.keychain(&self.rotation).await?;
        Ok(match started_at(task) {
            Some(since) => Facts::Started(reader.snapshot_since(since)),
            None => Facts::NotStarted(Box::new(keychain.new_cas().clone())),
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        Ok(match facts {
            Facts::NotStarted(cas) => {
                let mut ended = Vec::new();
                for new in &cas.cas {
                    ended.push((new.ca, cas.record_at(new.ca, None)?));
                }
                cas.store(ended, task.in_progress(State::Advanced))
            }
            Facts::Started(LastSnapshot::WithoutBackup) => task.finished(None).into(),
            Facts::Started(LastSnapshot::Taken(name)) => task
                .finished(Some(&format!("snapshot {name} is the first with them")))
                .into(),
            Facts::Started(LastSnapshot::Missing { idle, why }) => Action::RequestSnapshots {
                backups: idle,
                progress: Box::new(awaited(task, &why)),
            },
        })
    }
}

/// Awaits the snapshot without a pause, because that would start the step again, and ask for a newer snapshot each time.
fn awaited<F>(task: &Task, why: &str) -> Progress<F> {
    if is_overdue(task) {
        return task.halted(Halt::Fail(format!("the CAs are rotated, but {why}")));
    }
    task.watching(why)
}
