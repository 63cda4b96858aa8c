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

/// Reads the databases of all members, through a connection to the machine of the task.
async fn read_members<F>(task: &Task, reader: &dyn Reader<F>) -> Result<(Members, F), StepError> {
    let connection = reader.cluster()?.connect(task).await?.required()?;
    Ok((connection.etcd_databases().await?, connection.into_fresh()))
}

/// Waits for the effect of a recorded call [every-wait-ends].
fn unobserved<F>(task: &Task, text: &str) -> Result<Progress<F>, StepError> {
    if task.waited < task.limits.observe {
        return Ok(task.watching(text));
    }
    Err(StepError::Fail(format!(
        "recorded, not observed: {text}. A resume sends the request again"
    )))
}
