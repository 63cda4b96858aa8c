//! Determines the effect of a recorded reset [at-most-once] [verify-the-effect].

use super::Settings;
use super::step::Ending;
use crate::common::time::elapsed;
use crate::talos::calls::Stage;
use crate::talos::effect::{Call, Effect};
use crate::talos::identity::canonical;
use crate::talos::presence::Presence;
use ichor_crds::conditions::reclaim as reason;
use ichor_crds::{MachineReclaimSpec, ReclaimProgress, ResetRecord};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// The result of a search for the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// What answers.
    pub presence: Presence,
    /// Where it answers.
    pub address: String,
    /// Whether Ichor has given the machine its first configuration again since the record.
    pub is_reconfigured: bool,
}

/// What follows from a check of the machine.
#[derive(Clone, Debug, PartialEq)]
pub enum WatchResult {
    /// The controller checks again.
    Waiting {
        /// What was observed so far.
        progress: ReclaimProgress,
        /// What was observed last, in words for a person, if the machine takes longer than expected.
        overdue: Option<&'static str>,
    },
    /// The machine is back in maintenance mode.
    Returned(ReclaimProgress),
    /// The reset did not work.
    Failed(Ending),
}

/// Evaluates a check. `known` is for how long this process has known of the record, so that a clock that is ahead does not end a wait too
/// early.
pub fn judge(
    spec: &MachineReclaimSpec,
    record: &ResetRecord,
    progress: Option<&ReclaimProgress>,
    observation: &Observation,
    now: Timestamp,
    known: Duration,
    settings: &Settings,
) -> WatchResult {
    let mut progress = progress.cloned().unwrap_or_default();
    let since = record.recorded_at.as_ref().map_or(now, |at| at.0);
    let age = elapsed(since, now).min(known);
    let address = &observation.address;
    match Call::from(record).judge(&observation.presence) {
        Effect::Wiped => return returned(spec, progress, address, now),
        Effect::Rebooted { .. } if observation.is_reconfigured => {
            return returned(spec, progress, address, now);
        }
        Effect::StillInMaintenance => return WatchResult::Failed(never_reset(spec, record)),
        // It has returned before, so it was wiped. A configuration that it got since then does not change that.
        Effect::NotBegun | Effect::Begun(_) | Effect::Rebooted { .. }
            if progress.returned_at.is_some() =>
        {
            return WatchResult::Returned(progress);
        }
        Effect::Rebooted {
            wiped: Some(false), ..
        } => return WatchResult::Failed(unwiped(spec, record)),
        Effect::Rebooted { wiped, .. } => {
            return WatchResult::Failed(configured_again(spec, wiped.is_some()));
        }
        Effect::NotBegun if age >= settings.observe_timeout => {
            return WatchResult::Failed(not_carried_out(spec, record));
        }
        Effect::Away | Effect::Begun(Stage::Resetting | Stage::Rebooting | Stage::ShuttingDown) => {
            stopped(&mut progress, now);
        }
        Effect::NotBegun | Effect::Begun(_) | Effect::Unknown => {}
    }
    // The machine has returned before, but its Kubernetes Node could not be deleted yet. The deletion requires the machine, which may only
    // be silent for a moment [every-wait-ends].
    let returned = progress.returned_at.as_ref();
    let returned_for = returned.map(|at| elapsed(at.0, now).min(known));
    if returned_for.is_some_and(|time| time >= settings.overdue) {
        return WatchResult::Returned(progress);
    }
    let is_overdue = returned_for.is_none() && age >= settings.overdue;
    WatchResult::Waiting {
        progress,
        overdue: is_overdue.then(|| words(&observation.presence)),
    }
}

/// Describes what answers at the address of an overdue machine.
fn words(presence: &Presence) -> &'static str {
    match presence {
        Presence::Silence => {
            "nothing responds at its address: it is off, or it has another address now, for example because it was wiped and configured itself \
             (look at its kernel argument talos.config and at the user data of its platform)"
        }
        Presence::Unclear => "something responds at its address, but does not show its identity",
        Presence::OtherCa => {
            "the machine at its address has a certificate of another CA: it is another machine, or this one was wiped and configured itself \
             (look at its kernel argument talos.config and at the user data of its platform)"
        }
        Presence::Running {
            stage: Stage::Resetting | Stage::Rebooting | Stage::ShuttingDown,
            ..
        } => {
            "it has not stopped, for example because a disk is failing. Cut its power, and switch it on again"
        }
        Presence::Running { .. } | Presence::Maintenance { .. } => "it still responds as before",
        Presence::Other => "another machine has its address",
    }
}

fn stopped(progress: &mut ReclaimProgress, now: Timestamp) {
    progress.stopped_at.get_or_insert(Time(now));
}

/// Stores the return of the machine. It may be at another address, if discovery found the same identity there [follow-moved-machines].
fn returned(
    spec: &MachineReclaimSpec,
    mut progress: ReclaimProgress,
    address: &str,
    now: Timestamp,
) -> WatchResult {
    stopped(&mut progress, now);
    progress.returned_at.get_or_insert(Time(now));
    let elsewhere = canonical(address) != canonical(&spec.address);
    progress.returned_address = elsewhere.then(|| address.to_owned());
    WatchResult::Returned(progress)
}

/// Ends a request whose machine keeps running. Either the controller was killed before it sent the reset [at-most-once], or the reset was
/// accepted but had no effect [verify-the-effect].
fn not_carried_out(spec: &MachineReclaimSpec, record: &ResetRecord) -> Ending {
    let (address, boot) = (
        &spec.address,
        record.boot_id.as_deref().unwrap_or("unknown"),
    );
    if record.accepted_at.is_none() {
        return Ending::failed(
            reason::RECORDED_NOT_OBSERVED,
            format!(
                "recorded, not observed; ask again: {address} still runs on boot {boot}, and it is not known whether the reset was sent. Ichor never sends it twice, so create a new request"
            ),
        );
    }
    Ending::failed(
        reason::RESET_NOT_CARRIED_OUT,
        format!(
            "{address} accepted the reset, but did not carry it out: it still runs on boot {boot}. See talosctl dmesg -n {address}, then create a new request"
        ),
    )
}

/// Ends a request whose machine is in maintenance mode, but on the same boot as at the record, so it was not reset.
fn never_reset(spec: &MachineReclaimSpec, record: &ResetRecord) -> Ending {
    let boot = record.boot_id.as_deref().unwrap_or("unknown");
    Ending::failed(
        reason::RESET_NOT_CARRIED_OUT,
        format!(
            "{} is in maintenance mode, but has not rebooted since the reset was recorded (boot {boot}), so the reset was not carried out. Check the machine, then create a new request",
            spec.address
        ),
    )
}

/// Ends a request whose machine returned on a new boot with its old configuration [verify-the-effect].
fn unwiped(spec: &MachineReclaimSpec, record: &ResetRecord) -> Ending {
    let address = &spec.address;
    let hint = if record.graceful {
        " (this happens if a control plane cannot leave etcd; with forceUngraceful, it does not have to)"
    } else {
        ""
    };
    Ending::failed(
        reason::RETURNED_UNWIPED,
        format!(
            "{address} rebooted with its old configuration: it was not wiped{hint}. Create a new request"
        ),
    )
}

/// Ends a request whose machine returned with a configuration. Another wipe would end in the same way, so the text does not suggest one.
fn configured_again(spec: &MachineReclaimSpec, known: bool) -> Ending {
    let address = &spec.address;
    let what = if known {
        "was wiped and came back with a configuration"
    } else {
        "rebooted with a configuration, but it is not known whether it was wiped"
    };
    Ending::failed(
        reason::RETURNED_CONFIGURED,
        format!(
            "{address} {what}. A wiped machine configures itself if its kernel argument talos.config (talosctl read /proc/cmdline -n {address}) \
             or the user data of its platform refers to a configuration. Change that first: another wipe would end in the same way"
        ),
    )
}

#[cfg(test)]
#[path = "watching_tests.rs"]
mod tests;
