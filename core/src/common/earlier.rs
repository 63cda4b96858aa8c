//! Reads what earlier releases have stored only in words. No other decision reads a message of Ichor [prose-decides-nothing].
//!
//! These texts are in stored statuses, so they never change, whatever today's messages say.

/// Release 0.2.0: whether the condition `VersionsDiffer` says that the upgrade policy has found no operation.
pub(crate) fn is_refusal_of_policy(message: &str) -> bool {
    message.contains("the upgrade policy cannot start its operation")
        || message.contains(
            "the upgrade policy waits, because Talos and Kubernetes would not be compatible",
        )
}

/// Release 0.4.0: whether the condition `Ready` says that the installer has failed.
pub(crate) fn is_failed_installer(message: &str) -> bool {
    message.contains("The disk may not boot")
}

/// Up to release 0.5.0: the message of the condition `ChangeFailed` for a released change.
pub(crate) const PARTIAL_CORRECTION: &str = "the objects no longer have the change that has failed";

/// Up to release 0.5.0: whether the condition `ChangeFailed` says that the change is released. An edit of any one part was enough there.
pub(crate) fn is_partial_correction(message: &str) -> bool {
    message == PARTIAL_CORRECTION
}

/// Up to release 0.5.0: returns a warning of a reclaim's inspection in today's words.
pub(crate) fn inspection_warning(warning: &str) -> String {
    warning
        .replace("it answers at", "it responds at")
        .replace("does not answer on", "does not respond on")
        .replace("these claims:", "these PVCs:")
}

/// Up to release 0.6.0: whether the condition `Complete` says that an upgrade was withdrawn.
pub(crate) fn is_withdrawal(message: &str) -> bool {
    message
        == "the upgrade has stopped, because the TalosCluster no longer asks for it. Machines that are upgraded keep their version"
}

/// Up to release 0.6.0: whether the failure of a shutdown says that a resume gives up the pending machines that have a message.
pub(crate) fn gives_up_on_resume(failure: &str) -> bool {
    failure.ends_with(
        "it continues without the machines that still cannot be asked, and they keep running",
    )
}
