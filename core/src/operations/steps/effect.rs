//! Shared logic of the steps that wait for a machine to stop or reboot after their call
//! [verify-the-effect].
//!
//! A step stores the machine's boot ID in the operation's status before it sends its Talos call.
//! The functions here compare what the machine reports later with that ID.

use super::error::StepError;
use super::task::{Progress, Task};
use crate::common::time::in_words;
use crate::talos::calls::{Method, Stage};
use crate::talos::effect::{Call, Effect};
use crate::talos::presence::Presence;
use ichor_crds::MachineOperationStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// The state of a machine whose recorded call has not had the expected effect yet.
#[derive(Clone, Copy, Debug)]
pub(super) enum WaitState {
    /// The machine shows no sign of the call.
    NotBegun,
    /// The machine is stopping.
    Stopping,
    /// The machine does not respond, or the response does not identify the machine.
    Away,
    /// The machine runs on a new boot, and is not ready yet.
    Starting,
}

/// The failure message for a machine that has lost its configuration although the call should have
/// kept it.
pub(super) const LOST_CONFIGURATION: &str = "the machine came back without its configuration";

impl WaitState {
    /// Describes what the step waits for, or returns a failure message if the wait has taken too
    /// long [every-wait-ends]. `remedy` is appended to the message that the machine did not come
    /// back.
    pub(super) fn wait_message(self, task: &Task, remedy: &str) -> Result<&'static str, String> {
        let text = match self {
            Self::NotBegun if task.waited >= task.limits.observe => {
                return Err(no_effect_message(&task.entry));
            }
            Self::NotBegun | Self::Stopping => {
                "the request is recorded, and Ichor waits until the machine stops"
            }
            Self::Away => "the machine does not respond at the moment",
            Self::Starting => "the machine is starting",
        };
        if task.waited >= task.limits.overdue {
            let limit = in_words(task.limits.overdue);
            return Err(match self {
                Self::Stopping => not_stopped_message(&task.entry, &limit),
                Self::NotBegun | Self::Away | Self::Starting => {
                    format!("the machine did not come back within {limit}{remedy}")
                }
            });
        }
        Ok(text)
    }

    /// Returns the progress that reports the wait, or fails as [`Self::wait_message`] does. Sets
    /// `stopped_at` the first time that the machine does not respond.
    pub(super) fn progress<F>(
        self,
        task: &Task,
        presence: &Presence,
        remedy: &str,
    ) -> Result<Progress<F>, StepError> {
        let mut progress = task.watching(self.wait_message(task, remedy).map_err(StepError::Fail)?);
        if presence.is_silent() {
            progress.entry.stopped_at.get_or_insert(Time(task.now));
        }
        Ok(progress)
    }
}

/// Whether the machine responds with a boot ID other than the recorded one. If no boot ID was
/// recorded, the result is false, because every boot would look new.
pub(super) fn is_on_new_boot(entry: &MachineOperationStatus, presence: &Presence) -> bool {
    entry.boot_id.is_some() && Call::from(entry).judge(presence).is_new_boot()
}

/// Whether the machine is on a new boot and has finished starting.
pub(in crate::operations) fn has_finished_reboot(
    entry: &MachineOperationStatus,
    presence: &Presence,
) -> bool {
    let effect = Call::from(entry).judge(presence);
    let is_starting = matches!(effect, Effect::Rebooted { stage, .. } if stage != Stage::Running);
    is_on_new_boot(entry, presence) && !is_starting
}

/// Returns the failure message for a machine that has begun to stop, and still responds after
/// `limit`.
fn not_stopped_message(entry: &MachineOperationStatus, limit: &str) -> String {
    let is_shutdown = entry.recorded_request.as_deref() == Some(Method::Shutdown.name());
    let switch_on = if is_shutdown {
        ""
    } else {
        " switch it on again,"
    };
    format!(
        "the machine has not stopped within {limit}, for example because a disk is failing. Cut its power,{switch_on} and resume the operation"
    )
}

/// Returns the failure message for a call that had no effect. Either the controller was killed
/// between recording and sending the request [at-most-once], or Talos accepted the request and did
/// not carry it out.
fn no_effect_message(entry: &MachineOperationStatus) -> String {
    let boot = entry.boot_id.as_deref().unwrap_or("unknown");
    let what = if entry.accepted_at.is_some() {
        "the machine accepted the request, but"
    } else {
        "recorded, not observed: the machine"
    };
    format!("{what} still runs on boot {boot}. Ichor does not send the request again by itself")
}
