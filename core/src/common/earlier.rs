//! Recognises facts that earlier releases stored only as the text of a message.
//!
//! No other decision reads one of Ichor's messages [prose-decides-nothing]. The texts here must
//! match what is in stored statuses, so do not update them when a current message is reworded.

/// Whether a `Complete` message from a release up to 0.6.0 says that an upgrade was withdrawn.
pub(crate) fn is_withdrawal(message: &str) -> bool {
    message
        == "the upgrade has stopped, because the TalosCluster no longer asks for it. Machines that are upgraded keep their version"
}

/// Whether the failure message of a shutdown, from a release up to 0.6.0, says that a resume will
/// skip the machines that still cannot be asked to shut down.
pub(crate) fn gives_up_on_resume(failure: &str) -> bool {
    failure.ends_with(
        "it continues without the machines that still cannot be asked, and they keep running",
    )
}
