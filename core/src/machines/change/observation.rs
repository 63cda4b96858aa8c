//! Extracts from a reconcile's facts what `judge` and `on_send` need to decide about a machine's
//! last change.

use super::contact::Contact;
use super::defects;
use super::stage::next_hash;
use super::text::try_again;
use super::tries::running_hash;
use crate::MachineExt as _;
use crate::common::time::{elapsed, truncate_to_seconds};
use crate::config::configuration::{Rendered, Update};
use crate::last_change::{Failure, LastChange};
use crate::machines::{Comparison, Facts};
use crate::talos::membership::{health, is_powered_off};
use ichor_machineconfig::Effect;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// One reading of a machine and of its objects.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Observation<'a> {
    pub(super) now: Timestamp,
    pub(super) contact: Contact<'a>,
    /// When Ichor first saw that the machine has booted its staged change.
    pub(super) booted_at: Option<Timestamp>,
    /// Since when the status has shown the machine as healthy with its change; now, if it does not.
    pub(super) healthy_since: Timestamp,
    /// Since when the status has shown the machine as unhealthy; now, if it does not.
    pub(super) unhealthy_since: Timestamp,
    /// Which request expects the machine to be away.
    pub(super) awaited: Awaited,
    /// Whether an operation has told the machine to reboot, power off or reset, and waits for it.
    pub(super) is_stopping: bool,
    /// Whether a failed controller has yet to run with the machine's current configuration.
    pub(super) awaits_controller: bool,
    /// Whether a controller of Talos cannot use the machine's configuration.
    pub(super) is_unusable: bool,
    /// Whether the machine has not responded since Ichor has powered it off.
    pub(super) is_left_off: bool,
    /// When the power-off began that has ended the machine's last boot.
    pub(super) power_off_began_at: Option<Timestamp>,

    /// The running configuration, compared with the rendered one.
    pub(super) compared: Compared<'a>,
    /// Whether the difference between the two configurations takes effect only at a boot.
    pub(super) needs_reboot: bool,
    /// The hash of the configuration that Ichor has last applied or found.
    pub(super) applied_hash: Option<&'a str>,
    /// When Ichor has last applied or confirmed a configuration.
    pub(super) applied_at: Option<Timestamp>,
    pub(super) running_hash: Option<&'a str>,
    /// The hash of the configuration for the next boot.
    pub(super) next_hash: Option<&'a str>,

    /// What the objects declare, if they were rendered.
    pub(super) declared: Option<&'a Rendered>,
    /// Whether the edits of the objects have stopped [whole-commits].
    pub(super) is_commit_whole: bool,
    /// Whether `spec.accept` has the `tryAgain` of the recorded change.
    pub(super) has_try_again: bool,

    /// For the message: the patches with parts of the recorded change, if they were rendered.
    pub(super) patches: Option<&'a [String]>,
    /// For the message: the failing controllers of Talos, or the silent servers.
    pub(super) defect: Option<String>,
    /// For the message: the controllers that failed before the change was undone.
    pub(super) earlier_defect: Option<String>,
}

/// The result of comparing the running configuration with the rendered one.
#[derive(Clone, Copy, Debug)]
pub(super) enum Compared<'a> {
    /// A configuration is not available, or the machine waits for its turn.
    Unknown,
    /// The configurations were equal, and neither has changed since then.
    Unchanged,
    /// The configurations were compared just now. The update may have no differences.
    Now(&'a Update),
}

/// Whether a request that has not failed acts on the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited {
    /// No request acts on the machine, or the request has failed.
    No,
    /// The reboot policy has the machine in progress, but has not sent the reboot yet.
    BeforePolicyReboot,
    /// Any other operation or reclaim acts on the machine, or the reboot policy has sent the
    /// reboot.
    ByRequest,
}

impl<'a> Observation<'a> {
    pub(super) fn of(facts: &'a Facts) -> Self {
        let upkeep = facts.upkeep.as_ref();
        let status = facts.machine.status.as_ref();
        let compared = match upkeep.map(|upkeep| &upkeep.comparison) {
            Some(Comparison::Unchanged) => Compared::Unchanged,
            Some(Comparison::Update(update)) => Compared::Now(update),
            Some(Comparison::Waits(_) | Comparison::Unreadable | Comparison::NotRendered(_))
            | None => Compared::Unknown,
        };
        let awaited = if !facts.requests.is_awaited {
            Awaited::No
        } else if facts.is_with_reboot_policy() && facts.requests.rebooted_on.is_none() {
            Awaited::BeforePolicyReboot
        } else {
            Awaited::ByRequest
        };
        let contact = Contact::of(facts);
        let is_left_off = contact == Contact::PoweredOff
            || (contact == Contact::Silent && facts.requests.was_powered_off);
        let booted_at = booted_at(facts, &contact);
        // No reading may have seen the reboot, so the health can be older than the boot.
        let healthy_since = health_since(facts, true);
        Self {
            now: facts.now,
            booted_at,
            contact,
            healthy_since: booted_at.map_or(healthy_since, |at| at.max(healthy_since)),
            unhealthy_since: health_since(facts, false),
            awaited,
            is_stopping: facts.requests.is_awaited && facts.requests.was_told_to_stop,
            awaits_controller: defects::usability(facts) == defects::Usability::Undecided,
            is_unusable: defects::usability(facts) == defects::Usability::Unusable,
            is_left_off,
            power_off_began_at: facts.requests.power_off_began_at,
            compared,
            needs_reboot: upkeep.is_some_and(|upkeep| upkeep.effect() == Effect::Reboot),
            applied_hash: facts.machine.applied_hash(),
            applied_at: status.and_then(|status| Some(status.applied_at.as_ref()?.0)),
            running_hash: running_hash(facts),
            next_hash: next_hash(facts),
            declared: facts.declared(),
            is_commit_whole: facts.objects.edits_end_in.is_none(),
            has_try_again: try_again(&facts.machine)
                .zip(facts.cluster.as_ref().ok())
                .is_some_and(|(entry, cluster)| cluster.spec.accept.contains(&entry.acceptance())),
            patches: facts.objects.failed_patches.found().map(Vec::as_slice),
            defect: defects::describe(facts),
            earlier_defect: defects::describe_earlier(&facts.machine),
        }
    }

    /// Returns the result of a comparison that was made just now.
    pub(super) fn update(&self) -> Option<&'a Update> {
        match self.compared {
            Compared::Now(update) => Some(update),
            Compared::Unknown | Compared::Unchanged => None,
        }
    }

    /// Returns what a failed change has broken, if Ichor knows more than the machine's health.
    pub(super) fn cause(&self, failure: Failure) -> Option<&str> {
        match failure {
            Failure::Undone if self.contact == Contact::Wiped => {
                Some("The machine has lost its whole configuration")
            }
            Failure::Undone => self.defect.as_deref().or(self.earlier_defect.as_deref()),
            Failure::Unhealthy | Failure::Lost => self.defect.as_deref(),
        }
    }

    pub(super) fn time_since(&self, start: Timestamp) -> Duration {
        elapsed(start, self.now)
    }
}

fn booted_at(facts: &Facts, contact: &Contact<'_>) -> Option<Timestamp> {
    let change = LastChange::of(&facts.machine).record.change?;
    let staged_on = change.staged_on.as_deref()?;
    let is_first_sight = facts.machine.boot_id() == Some(staged_on)
        && contact.boot_id().is_some_and(|boot| boot != staged_on);
    change
        .booted_at
        .or(is_first_sight.then(|| truncate_to_seconds(facts.now)))
}

/// Returns since when the status has shown the machine as healthy, or as not healthy. Returns the
/// current time if it shows the opposite, or if the machine was powered off.
fn health_since(facts: &Facts, is_healthy: bool) -> Timestamp {
    match health(&facts.machine) {
        Some(health) if health.is_healthy() == is_healthy && !is_powered_off(&facts.machine) => {
            health.since.0
        }
        Some(_) | None => facts.now,
    }
}
