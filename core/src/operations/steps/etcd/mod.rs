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

/// The likely cause if Talos has not responded to a recorded call, and the call has had no effect
/// [at-most-once].
const MAY_BE_LOST: &str = "Talos has not responded, so the request may be lost, for example in a restart of the controller";

/// Connects to the machine of the task, and reads the databases of all etcd members. Also returns
/// the proof of the reading, which holds the connection for a call.
async fn read_members<F>(task: &Task, reader: &dyn Reader<F>) -> Result<(Members, F), StepError> {
    let connection = reader.cluster()?.connect(task).await?.required()?;
    Ok((connection.etcd_databases().await?, connection.into_fresh()))
}

/// Waits for the effect of a recorded call, and fails after `limits.observe` [every-wait-ends].
///
/// `symptom` says what shows that the effect is missing. The failure adds `advice` to it.
fn await_effect<F>(task: &Task, symptom: &str, advice: &str) -> Result<Progress<F>, StepError> {
    if task.waited < task.limits.observe {
        return Ok(task.watching(symptom));
    }
    Err(StepError::Fail(format!(
        "recorded, not observed: {symptom}. {advice}. To send the request again, resume the operation"
    )))
}
