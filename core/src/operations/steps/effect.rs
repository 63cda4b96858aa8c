//! Shared logic of the steps that wait for a machine to stop or reboot after their call
//! [verify-the-effect].

use super::error::StepError;
use super::task::{Progress, Task};
use crate::common::time::in_words;
use crate::talos::calls::Stage;
use crate::talos::effect::{Call, Effect};
use crate::talos::presence::Presence;
use ichor_crds::MachineOperationStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// The state of a machine whose recorded call has not had the expected effect yet.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pending {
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

impl Pending {
    /// Describes what the step waits for, or returns a failure message if the wait has taken too
    /// long [every-wait-ends]. `remedy` is appended to the message that the machine did not come
    /// back.
    pub(super) fn text(self, task: &Task, remedy: &str) -> Result<&'static str, String> {
        let text = match self {
            Self::NotBegun if task.waited >= task.limits.observe => {
                return Err(not_carried_out(&task.entry));
            }
            Self::NotBegun | Self::Stopping => {
                "the request is recorded, and Ichor waits until the machine stops"
            }
            Self::Away => "the machine does not respond at the moment",
            Self::Starting => "the machine is starting",
        };
        if task.waited >= task.limits.overdue {
            let limit = in_words(task.limits.overdue);
            return Err(format!(
                "the machine did not come back within {limit}{remedy}"
            ));
        }
        Ok(text)
    }

    /// Returns the progress that reports the wait, or fails as [`Self::text`] does. Sets
    /// `stopped_at` the first time that the machine does not respond.
    pub(super) fn progress<F>(
        self,
        task: &Task,
        presence: &Presence,
        remedy: &str,
    ) -> Result<Progress<F>, StepError> {
        let mut progress = task.watching(self.text(task, remedy).map_err(StepError::Fail)?);
        if presence.is_silent() {
            progress.entry.stopped_at.get_or_insert(Time(task.now));
        }
        Ok(progress)
    }
}

/// Whether the machine responds with a boot ID other than the recorded one. If no boot ID was
/// recorded, the result is false, because every boot would look new.
pub(super) fn has_booted(entry: &MachineOperationStatus, presence: &Presence) -> bool {
    entry.boot_id.is_some() && Call::from(entry).judge(presence).is_new_boot()
}

/// Whether the machine is on a new boot and has finished starting.
pub(in crate::operations) fn is_back(entry: &MachineOperationStatus, presence: &Presence) -> bool {
    let effect = Call::from(entry).judge(presence);
    let is_starting = matches!(effect, Effect::Rebooted { stage, .. } if stage != Stage::Running);
    has_booted(entry, presence) && !is_starting
}

/// Returns the failure message for a call that had no effect. Either the controller was killed
/// between recording and sending the request [at-most-once], or Talos accepted the request and did
/// not carry it out.
fn not_carried_out(entry: &MachineOperationStatus) -> String {
    let boot = entry.boot_id.as_deref().unwrap_or("unknown");
    let what = if entry.accepted_at.is_some() {
        "the machine accepted the request, but"
    } else {
        "recorded, not observed: the machine"
    };
    format!("{what} still runs on boot {boot}. Ichor does not send the request again by itself")
}
