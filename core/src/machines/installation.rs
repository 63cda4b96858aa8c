//! Says why the first installation of a machine has failed, and how to begin again.
//!
//! Until Talos is installed, its configuration is only in memory, so a restart brings back maintenance mode. An installer that has begun to write
//! may leave the configuration on a disk that does not boot, and Talos then takes that disk for an installation.

use super::Settings;
use super::facts::Facts;
use super::hold::Hold;
use super::order::is_new;
use super::rules::approve;
use crate::node::membership::MAINTENANCE;
use crate::support::time::in_words;
use ichor_crds::conditions::machine::INSTALLING;

/// The last stages at which a machine is seen before it boots from its disk.
const BEFORE_FIRST_BOOT: [&str; 3] = [MAINTENANCE, "installing", "rebooting"];

/// Returns the hold of a machine that answers, and reports an error of its installation.
pub(super) fn failing(facts: &Facts, settings: &Settings) -> Option<Hold> {
    let why = facts.running()?.health.installation_error.as_ref()?;
    let text = format!(
        "installation: {why}. Talos tries again. If the image or the disk is wrong, correct it, restart the machine, and approve it again: {}",
        approve_again(facts)
    );
    Some(Hold::time(INSTALLING, text, settings.watch))
}

/// Says what to do about a silent machine that was never seen to boot from its disk.
pub(super) fn not_returned(facts: &Facts, settings: &Settings) -> Option<String> {
    let stage = facts.machine.status.as_ref()?.stage.as_deref();
    let has_booted = stage.is_some_and(|stage| !BEFORE_FIRST_BOOT.contains(&stage));
    (is_new(&facts.machine) && !has_booted).then(|| {
        format!(
            "the machine has not returned from its installation within {}. If its console shows a failed installer or a boot that hangs, \
             erase its disk with a rescue system, because Talos would use the configuration there and not install again. Then boot Talos, and \
             approve it again: {}. If it runs at another address, correct spec.endpoint",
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
