//! The steps that defragment etcd, and disarm its alarms.

mod defragment;
mod disarm_alarms;
#[cfg(test)]
mod tests;

pub(super) use defragment::Defragment;
pub(super) use disarm_alarms::DisarmAlarms;

use super::error::StepError;
use super::reader::Reader;
use super::task::{Progress, Task};
use crate::cluster::defragment::Members;

/// The likely cause if a recorded call has neither an answer nor an effect [at-most-once].
const MAY_BE_LOST: &str = "Talos has not responded, so the request may be lost, for example in a restart of the controller";

/// Reads the databases of all members, through a connection to the machine of the task.
async fn read_members<F>(task: &Task, reader: &dyn Reader<F>) -> Result<(Members, F), StepError> {
    let connection = reader.cluster()?.connect(task).await?.required()?;
    Ok((connection.etcd_databases().await?, connection.into_fresh()))
}

/// Waits for the effect of a recorded call [every-wait-ends]. Only the failure names the `cause`.
fn unobserved<F>(task: &Task, text: &str, cause: &str) -> Result<Progress<F>, StepError> {
    if task.waited < task.limits.observe {
        return Ok(task.watching(text));
    }
    Err(StepError::Fail(format!(
        "recorded, not observed: {text}. {cause}. To send the request again, resume the operation"
    )))
}
