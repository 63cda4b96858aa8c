//! Records the end of a CA rotation, and waits for an etcd snapshot that was taken after it.
//!
//! The step runs once for the whole cluster.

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

/// Ends the rotation of the CAs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishRotation {
    /// The CAs to rotate.
    pub rotation: CaRotation,
}

pub enum Facts {
    /// The start of the step is not stored yet, so the end of the rotation must still be recorded.
    NotStarted(Box<NewCas>),
    /// The end of the rotation is recorded. The value says whether a snapshot was taken since then.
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
                let mut final_records = Vec::new();
                for new_ca in &cas.cas {
                    final_records.push((new_ca.ca, cas.record_for_pass(new_ca.ca, None)?));
                }
                cas.store_records(final_records, task.in_progress(State::Advanced))
            }
            Facts::Started(LastSnapshot::WithoutBackup) => task.finished(None).into(),
            Facts::Started(LastSnapshot::Taken(name)) => task
                .finished(Some(&format!("snapshot {name} is the first with them")))
                .into(),
            Facts::Started(LastSnapshot::Missing { idle, why }) => Action::RequestSnapshots {
                backups: idle,
                progress: Box::new(await_snapshot(task, &why)),
            },
        })
    }
}

/// Waits for the snapshot, and fails when the attempt is overdue.
///
/// The step stays in progress meanwhile, instead of pausing the operation. A resume would start the
/// step again, and each start would require a newer snapshot.
fn await_snapshot<F>(task: &Task, why: &str) -> Progress<F> {
    if is_overdue(task) {
        return task.halted(Halt::Fail(format!("the CAs are rotated, but {why}")));
    }
    task.watching(why)
}
