//! Explains why the first installation of a machine has failed, and how to start over.
//!
//! Until Talos is installed, its configuration is only in memory, so a restart brings back
//! maintenance mode. But an installer that has begun to write may leave the configuration on a disk
//! that does not boot. Talos then treats that disk as installed, so it must be erased first.

use crate::common::time::in_words;
use crate::machines::Settings;
use crate::machines::facts::{Facts, Reading};
use crate::machines::hold::{Hold, approve_again};
use crate::machines::installer_error::{ERASE_FIRST, INSTALLER_HAS_RUN, describe_installer_error};
use crate::machines::joining::order::is_new;
use ichor_crds::conditions::machine::INSTALLING;
use ichor_crds::text::bounded;
use ichor_crds::{EXPLANATION_MAX, TalosMachine, TalosMachineStatus};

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

/// Returns advice for a silent machine that has never reached the stage `running`. The stage
/// `installing` would be too narrow, because with contract v1.14, Talos installs while `booting`.
pub(crate) fn silent_machine_advice(facts: &Facts, settings: &Settings) -> Option<String> {
    let stage = facts.machine.status.as_ref()?.stage.as_deref();
    (is_new(&facts.machine) && stage != Some("running")).then(|| {
        format!(
            "the machine does not respond, and has not finished its first installation within {}. If its console shows that an image cannot be \
             pulled, correct the image or the registry mirrors in your patches, and restart the machine. Only if the console shows a failed \
             installer or a boot that hangs, {ERASE_FIRST}. In both cases, approve it again: {}. If it runs at another address, correct spec.endpoint",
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
