//! The steps of a reclaim, the reasons to wait, and the ways in which it ends.

use crate::talos::calls::{Cause, ReadFailure};
use crate::talos::halt::{Halt, Wait};
use ichor_crds::ReclaimPhase;
use ichor_crds::conditions::reclaim as reason;
use std::time::Duration;

/// The next step.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Do nothing. With a time, reconcile the request again after it.
    Rest(Option<Duration>),
    /// End the request.
    End(Ending),
    /// Wait for something that time can fix.
    Wait(Wait),
    /// Inspect the machine.
    Inspect,
    /// Wait until a person has typed something.
    AwaitPerson(Consent),
    /// The person has consented: store the time of the consent.
    NoteConsent,
    /// The person has consented: read the machine again, then reset it.
    Reset {
        /// Name of the disruption lock to acquire first, if the machine is a control plane.
        lock: Option<String>,
    },
    /// The reset is recorded: watch the machine.
    Watch,
}

impl From<ReadFailure> for Step {
    /// Decides about a machine that cannot be read. The request waits if time can fix the failure, and ends otherwise (record 0060).
    fn from(failure: ReadFailure) -> Self {
        let cause = failure.cause;
        let text = match Halt::from(failure) {
            Halt::Wait(wait) => return Self::Wait(wait),
            Halt::Fail(text) => text,
        };
        Self::End(match cause {
            Cause::LocalAddress => Ending::refused(reason::LOCAL_ADDRESS, text),
            // "A node that does not belong to that cluster cannot be dialled (its certificate is not signed by that CA)" (record 0136).
            Cause::WrongCa => Ending::refused(
                reason::TALOS_CONNECT_FAILED,
                format!(
                    "{text}. It is not a machine of the cluster whose credentials were given; nothing was sent. \
                     Check the address and the credentials. If the keys of its cluster are lost, restart the machine and choose the reset to \
                     maintenance mode in its boot menu, which wipes STATE and EPHEMERAL"
                ),
            ),
            Cause::Maintenance => {
                Ending::refused(reason::REFUSED, format!("{text}: there is nothing to wipe"))
            }
            _ => Ending::refused(reason::REFUSED, text),
        })
    }
}

/// The end of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ending {
    /// `Done`, `Refused` or `Failed`.
    pub phase: ReclaimPhase,
    /// Reason of the condition.
    pub reason: &'static str,
    /// The result of the request, in one line.
    pub result: String,
}

impl Ending {
    /// Creates the end of a request whose machine was not reset.
    pub fn refused(reason: &'static str, result: impl Into<String>) -> Self {
        Self {
            phase: ReclaimPhase::Refused,
            reason,
            result: result.into(),
        }
    }

    /// Creates the end of a request whose reset was recorded, but is not known to have worked.
    pub fn failed(reason: &'static str, result: impl Into<String>) -> Self {
        Self {
            phase: ReclaimPhase::Failed,
            reason,
            result: result.into(),
        }
    }
}

/// Whether the machine answers while a request waits for this reason.
pub fn machine_answers(reason: &str) -> bool {
    matches!(reason, reason::NOT_READY | reason::TALOS_CONNECT_FAILED)
}

/// What a person has typed so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Consent {
    /// Nothing.
    Missing,
    /// A UUID of another machine. The person can correct it [wrong-uuid-can-be-corrected].
    WrongUuid,
    /// The UUID, but not the correct name of the cluster, which `force` requires.
    ClusterName(String),
    /// Everything that is required.
    Given,
}
