//! Explains why the first installation of a machine has failed, and how to start over.
//!
//! Until Talos is installed, its configuration is only in memory, so a restart brings back
//! maintenance mode. But an installer that has begun to write may leave the configuration on a disk
//! that does not boot. Talos then treats that disk as installed, so it must be erased first.

use crate::MachineExt as _;
use crate::common::time::in_words;
use crate::machines::Settings;
use crate::machines::facts::{Facts, Reading};
use crate::machines::hold::{Hold, approve_again};
use crate::machines::joining::order::is_new;
use ichor_crds::conditions::machine::INSTALLING;
use ichor_crds::text::bounded;
use ichor_crds::{EXPLANATION_MAX, TalosMachine, TalosMachineStatus};

/// The text in Talos's error that shows that the installer has run, and may have written to the
/// disk.
pub const INSTALLER_HAS_RUN: &str = "exit code";

const ERASE_FIRST: &str = "erase its disk with a rescue system, because Talos would use the configuration there and not install again. Then boot Talos";

/// Returns the hold of a machine that responds, but whose installation has failed.
pub(crate) fn failed_installation_hold(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let seen = facts.running()?;
    let error = match &seen.health.installation_error {
        Some(error) => error,
        None => stored_error(&facts.machine, seen.boot_id.as_deref())?,
    };
    let text = describe_installer_error(&facts.machine, error);
    Some(Hold::time(INSTALLING, text, settings.watch))
}

/// Sets or removes `status.installerError`. The status must remember the failure, because Talos's
/// log forgets it. The field stays until another boot shows that the disk works.
pub(crate) fn set_installer_error(status: &mut TalosMachineStatus, facts: &Facts) {
    let error = match &facts.reading {
        Reading::Nothing | Reading::Failed(_) => stored_error(&facts.machine, None),
        Reading::Maintenance(_) => None,
        Reading::Running(seen) => match &seen.health.installation_error {
            Some(error) if error.contains(INSTALLER_HAS_RUN) => Some(error.as_str()),
            Some(_) | None => stored_error(&facts.machine, seen.boot_id.as_deref()),
        },
    };
    status.installer_error = error.map(|error| bounded(error, EXPLANATION_MAX));
}

/// Returns the recorded error of an installer, unless `boot_id` shows a later boot.
fn stored_error<'a>(machine: &'a TalosMachine, boot_id: Option<&str>) -> Option<&'a str> {
    let status = machine.status.as_ref()?;
    let may_be_same_boot = boot_id.is_none() || status.boot_id.as_deref() == boot_id;
    if may_be_same_boot {
        status.installer_error.as_deref()
    } else {
        None
    }
}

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
            "installation: {why}. Talos tries again. If the image or the disk is wrong, correct it, restart the machine"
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

/// Returns advice for a silent machine that has never reached the stage `running`. The stage
/// `installing` would be too narrow, because with contract v1.14, Talos installs while `booting`.
pub(crate) fn silent_machine_advice(facts: &Facts, settings: &Settings) -> Option<String> {
    let stage = facts.machine.status.as_ref()?.stage.as_deref();
    (is_new(&facts.machine) && stage != Some("running")).then(|| {
        format!(
            "the machine does not respond, and has not finished its first installation within {}. If its console shows a failed installer or \
             a boot that hangs, {ERASE_FIRST}, and approve it again: {}. If it runs at another address, correct spec.endpoint",
            in_words(settings.overdue),
            approve_again(&facts.machine)
        )
    })
}

/// Returns advice for a machine that got its first configuration, has rebooted, and is in
/// maintenance mode again.
pub(crate) fn back_in_maintenance_advice(facts: &Facts) -> Option<&'static str> {
    let recorded_boot = facts.machine.status.as_ref()?.boot_id.as_deref();
    let has_rebooted = !facts.waiting()?.is_boot(recorded_boot);
    (is_new(&facts.machine) && has_rebooted).then_some(
        "the machine has got its configuration, and is back in maintenance mode without joining its cluster. Unless it was restarted or reset, \
         its installation has failed: check that it can pull its installer image, and that its disk works",
    )
}
