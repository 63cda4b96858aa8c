//! What all steps share that wait for a machine to stop or to reboot after their call [verify-the-effect].

use super::error::StepError;
use super::task::{Progress, Task};
use crate::common::time::in_words;
use crate::talos::calls::Stage;
use crate::talos::effect::{Call, Effect};
use crate::talos::presence::Presence;
use ichor_crds::MachineOperationStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// A recorded call that has not yet had the effect that its step needs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pending {
    /// The machine shows no sign of the call.
    NotBegun,
    /// It is stopping.
    Stopping,
    /// It does not answer, or does not show what it is.
    Away,
    /// It runs on a new boot, and is not ready yet.
    Starting,
}

/// The failure of a call that should have kept the configuration.
pub(super) const LOST_CONFIGURATION: &str = "the machine came back without its configuration";

impl Pending {
    /// Returns what the step waits for, or fails if that has taken too long [every-wait-ends]. `remedy` follows the text for a machine that has
    /// not come back.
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

    /// Does the same, and notes when the machine was first silent.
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

/// Whether the machine answers on another boot than that of the record. Without a recorded boot, every boot would be a new one.
pub(super) fn has_booted(entry: &MachineOperationStatus, presence: &Presence) -> bool {
    entry.boot_id.is_some() && Call::from(entry).judge(presence).is_new_boot()
}

/// Whether it has also finished its start.
pub(in crate::operations) fn is_back(entry: &MachineOperationStatus, presence: &Presence) -> bool {
    let effect = Call::from(entry).judge(presence);
    let is_starting = matches!(effect, Effect::Rebooted { stage, .. } if stage != Stage::Running);
    has_booted(entry, presence) && !is_starting
}

/// Either the controller was killed before it sent the request [at-most-once], or the request was accepted but had no effect.
fn not_carried_out(entry: &MachineOperationStatus) -> String {
    let boot = entry.boot_id.as_deref().unwrap_or("unknown");
    let what = if entry.accepted_at.is_some() {
        "the machine accepted the request, but"
    } else {
        "recorded, not observed: the machine"
    };
    format!("{what} still runs on boot {boot}. Ichor does not send the request again by itself")
}
