//! Describes an error of Talos's installer, with its remedy.

use super::hold::approve_again;
use crate::MachineExt as _;
use ichor_crds::TalosMachine;

/// The text in Talos's error that shows that the installer has run, and may have written to the
/// disk.
pub const INSTALLER_HAS_RUN: &str = "exit code";

pub(super) const ERASE_FIRST: &str = "erase its disk with a rescue system, because Talos would use the configuration there and not install again. Then boot Talos";

/// Describes the error of a machine's installer, and how to start over.
pub(crate) fn describe_installer_error(machine: &TalosMachine, error: &str) -> String {
    format!(
        "{}, and approve it again: {}",
        describe_failed_installation(error, machine.is_control_plane()),
        approve_again(machine)
    )
}

/// Describes the installation error `why`, and how to get the machine back into maintenance mode.
pub fn describe_failed_installation(why: &str, is_control_plane: bool) -> String {
    if !why.contains(INSTALLER_HAS_RUN) {
        return format!(
            "installation: {why}. Talos tries again. If the image, a registry mirror or the disk is wrong, correct it, restart the machine"
        );
    }
    // Talos joins etcd by itself. So give this advice for every control plane, because it may have
    // joined by the time that somebody reads the message.
    let leave = if is_control_plane {
        "If the machine has joined the etcd of other control planes, first run talosctl etcd leave on it. "
    } else {
        ""
    };
    format!(
        "installation: {why}. The disk may not boot, even if Talos goes on from its boot medium. {leave}Unless another attempt succeeds, fix the \
         cause that the console shows, and {ERASE_FIRST}"
    )
}
