//! Says why the first installation of a machine has failed, and how to begin again.
//!
//! Until Talos is installed, its configuration is only in memory, so a restart brings back maintenance mode. An installer that has begun to write
//! may leave the configuration on a disk that does not boot, and Talos then takes that disk for an installation.

use super::Settings;
use super::facts::Facts;
use super::hold::{Hold, approve};
use super::order::is_new;
use crate::support::time::in_words;
use ichor_crds::conditions::machine::INSTALLING;

/// Talos puts this into the error of an installer that has run, and so may have written to the disk.
pub const INSTALLER_HAS_RUN: &str = "exit code";

const ERASE_FIRST: &str = "erase its disk with a rescue system, because Talos would use the configuration there and not install again. Then boot Talos";

/// Returns the hold of a machine that answers, and reports an error of its installation.
pub(super) fn failing(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let why = facts.running()?.health.installation_error.as_ref()?;
    let text = format!(
        "{}, and approve it again: {}",
        describe_failed_installation(why),
        approve_again(facts)
    );
    Some(Hold::time(INSTALLING, text, settings.watch))
}

/// Returns an error of Talos, and the way back to maintenance mode.
pub fn describe_failed_installation(why: &str) -> String {
    if why.contains(INSTALLER_HAS_RUN) {
        return format!(
            "installation: {why}. The disk may not boot, even if Talos goes on from its boot medium. Unless another attempt succeeds, fix the \
             cause that the console shows, and {ERASE_FIRST}"
        );
    }
    format!(
        "installation: {why}. Talos tries again. If the image or the disk is wrong, correct it, restart the machine"
    )
}

/// Says what to do about a silent machine that was never seen to run. With contract v1.14, Talos installs at stage `booting`.
pub(super) fn not_returned(facts: &Facts, settings: &Settings) -> Option<String> {
    let stage = facts.machine.status.as_ref()?.stage.as_deref();
    (is_new(&facts.machine) && stage != Some("running")).then(|| {
        format!(
            "the machine does not answer, and has not finished its first installation within {}. If its console shows a failed installer or \
             a boot that hangs, {ERASE_FIRST}, and approve it again: {}. If it runs at another address, correct spec.endpoint",
            in_words(settings.overdue),
            approve_again(facts)
        )
    })
}

/// Says what to do about a machine that is in maintenance mode on a later boot than that of its first configuration.
pub(super) fn returned_unconfigured(facts: &Facts) -> Option<&'static str> {
    let recorded_boot = facts.machine.status.as_ref()?.boot_id.as_deref();
    let has_rebooted = !facts.waiting()?.is_boot(recorded_boot);
    (is_new(&facts.machine) && has_rebooted).then_some(
        "the machine has got its configuration, and is back in maintenance mode without joining its cluster. Unless it was restarted or reset, \
         its installation has failed: check that it can pull its installer image, and that its disk works",
    )
}

fn approve_again(facts: &Facts) -> String {
    approve(&facts.machine, !facts.control_planes.is_empty())
}
