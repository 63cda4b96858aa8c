//! Reports the declared volumes that do not work. A failed volume blocks no change, because that may
//! be its repair. It blocks a reboot only if it has a TPM key [test-tpm-volumes-by-boot].

use crate::HasConditions as _;
use crate::common::text::{LINE_MAX, listed, shorten};
use crate::common::version::Feature;
use crate::machines::change::suspicion::is_own_reading;
use crate::machines::hold::set_condition;
use crate::machines::{Facts, Settings};
use crate::talos::volumes::{Problem, Unready, Volumes};
use ichor_crds::TalosMachineStatus;
use ichor_crds::conditions::{VOLUME_FAILED, volume as reason};
use std::time::Duration;

/// Whether the volumes must be read. That happens in every reconcile of a machine that has finished
/// booting, or may wait for a volume in its boot, if its configuration declares volumes.
pub fn needs_volumes(facts: &Facts) -> bool {
    let is_running = facts
        .running()
        .is_some_and(|seen| seen.stage.as_deref() == Some("running"));
    has_volumes(facts) == Some(true) && (is_running || may_await_volume(facts))
}

fn may_await_volume(facts: &Facts) -> bool {
    facts.running().is_some_and(|seen| {
        seen.stage.as_deref() == Some("booting")
            && seen
                .talos_version
                .as_deref()
                .is_some_and(|version| Feature::TpmLock.is_in(version))
    })
}

/// Names the volumes that keep the machine in its boot.
pub(crate) fn boot_blocker(facts: &Facts) -> Option<String> {
    facts
        .checks
        .volumes
        .as_ref()
        .filter(|_| may_await_volume(facts))?
        .boot_blocker()
}

/// Whether some volume is not ready, or the attempt to read the volumes has failed.
pub fn has_unready_volumes(facts: &Facts) -> bool {
    match &facts.checks.volumes {
        None => false,
        Some(Volumes::Unreadable) => true,
        Some(Volumes::Read(unready)) => !unready.is_empty(),
    }
}

/// Returns how much longer unready volumes are tolerated before they are reported; `None` if there
/// is nothing to wait for. After a boot or an edit, a volume fails until its disk or its key server
/// appears, and formatting a large volume takes minutes.
pub(crate) fn grace_period_left(facts: &Facts, settings: &Settings) -> Option<Duration> {
    if !has_unready_volumes(facts) || facts.machine.condition(VOLUME_FAILED).is_some() {
        return None;
    }
    let limit = match &facts.checks.volumes {
        Some(Volumes::Read(unready))
            if unready
                .iter()
                .all(|volume| volume.problem == Problem::Pending) =>
        {
            settings.overdue
        }
        Some(_) | None => settings.settle,
    };
    limit
        .checked_sub(facts.ages.volumes_unready)
        .filter(|left| !left.is_zero())
}

/// Sets or removes the condition `VolumeFailed`. If the volumes were not read, an existing
/// condition stays.
pub(crate) fn set_volume_condition(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    settings: &Settings,
) {
    if grace_period_left(facts, settings).is_some() {
        return;
    }
    let failure = match &facts.checks.volumes {
        None if facts.waiting().is_some() || has_volumes(facts) == Some(false) => None,
        None => return,
        Some(Volumes::Unreadable) if facts.machine.condition(VOLUME_FAILED).is_some() => {
            return;
        }
        Some(Volumes::Unreadable) => Some((
            reason::VOLUMES_NOT_READ,
            "Ichor cannot read whether its volumes work".to_owned(),
        )),
        Some(Volumes::Read(unready)) if unready.is_empty() => None,
        Some(Volumes::Read(unready)) => {
            let mut texts: Vec<String> = unready.iter().map(Unready::describe).collect();
            texts.sort_unstable();
            Some((reason::VOLUME_FAILED, shorten(&listed(&texts), LINE_MAX)))
        }
    };
    let value = failure
        .as_ref()
        .map(|(why, text)| (true, *why, text.as_str()));
    set_condition(status, facts, VOLUME_FAILED, value);
}

/// Whether the running configuration declares volumes; `None` if that configuration was not read.
fn has_volumes(facts: &Facts) -> Option<bool> {
    let configuration = facts.running()?.configuration.as_ref()?;
    is_own_reading(facts).then_some(configuration.has_volumes)
}
