//! Maintains `status.reboot`, which publishes the pending change of a machine, and the progress of the
//! reboot policy's operation [send-with-reboot].
//!
//! An inherited reboot is a stored one that has no operation. It keeps other machines waiting until
//! the machine is back.

use crate::cluster::disruption::Transition;
use crate::common::time::truncate_to_seconds;
use crate::config::configuration::Update;
use crate::earlier::change::{has_inherited_reboot, may_have_inherited_reboot};
use crate::last_change::{Content, is_active, reboot_record};
use crate::machines::{Facts, RebootProgress, Settings, Trial};
use ichor_crds::text::bounded;
use ichor_crds::{
    DeliveryOutcome, EXPLANATION_MAX, RebootRecord, TalosMachine, TalosMachineStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

/// Whether an update is published as pending on this boot, and nothing blocks it. Talos has then
/// accepted its dry run.
pub(crate) fn is_published(facts: &Facts, update: &Update) -> bool {
    let boot = facts.running().and_then(|seen| seen.boot_id.as_ref());
    reboot_record(&facts.machine).is_some_and(|record| {
        record.config_hash.as_deref() == Some(update.rendered.hash())
            && record.blocked_by.is_none()
            && boot.is_some()
            && record.boot_id.as_ref() == boot
    })
}

/// Whether an operation has recorded the call that ends the current boot, and still awaits its effect.
pub(crate) fn is_reboot_recorded(facts: &Facts) -> bool {
    let boot = facts.running().and_then(|seen| seen.boot_id.as_ref());
    let recorded_on = facts.requests.reboot.recorded_on.as_ref();
    recorded_on.is_some() && (boot.is_none() || boot == recorded_on)
}

/// Returns the stored response to the operation that asks for the pending change.
pub(crate) fn delivery_response(facts: &Facts) -> Option<DeliveryOutcome> {
    let request = facts.requests.reboot.delivery.as_ref()?;
    let delivery = facts.machine.status.as_ref()?.delivery.as_ref()?;
    (delivery.request == request.id).then_some(delivery.outcome)
}

/// Whether an operation asks for the pending change. After `Without`, the operation has checked the boot
/// of the running configuration, so nothing may be staged for that request.
pub(crate) fn is_delivery_open(facts: &Facts) -> bool {
    facts.requests.reboot.delivery.is_some()
        && delivery_response(facts) != Some(DeliveryOutcome::Without)
}

/// Removes the response to a request that has ended. It stays while the recorded reboot is awaited.
pub(crate) fn forget_ended_request(status: &mut TalosMachineStatus, facts: &Facts) {
    if delivery_response(facts).is_none() && !is_reboot_recorded(facts) {
        status.delivery = None;
    }
}

/// Returns the time of the latest step of a reboot in progress: the request, or else the start of
/// the drain.
pub fn reboot_since(machine: &TalosMachine) -> Option<Timestamp> {
    let record = reboot_record(machine).filter(|record| is_active(record))?;
    record
        .recorded_at
        .as_ref()
        .or(record.drain_started_at.as_ref())
        .map(|time| time.0)
}

/// Whether a reboot was requested, and the machine has had another boot ID since.
fn has_rebooted(record: &RebootRecord, facts: &Facts) -> bool {
    let boot = facts.running().and_then(|seen| seen.boot_id.as_ref());
    record.recorded_at.is_some() && boot.is_some_and(|boot| Some(boot) != record.boot_id.as_ref())
}

/// Whether a reboot was already requested on the current boot. Ichor never requests it twice
/// [at-most-once].
pub(crate) fn was_requested(facts: &Facts) -> bool {
    reboot_record(&facts.machine)
        .is_some_and(|record| record.recorded_at.is_some() && !has_rebooted(record, facts))
}

/// Whether the machine is rebooting at Ichor's request, and is not overdue.
pub(crate) fn is_rebooting(facts: &Facts, settings: &Settings) -> bool {
    match &facts.requests.policy_reboot {
        RebootProgress::Current { entry, .. } => entry.recorded_at.is_some(),
        _ => awaits_inherited_reboot(facts, settings),
    }
}

/// Whether the machine has an inherited reboot, whether that has ended or not.
pub(crate) fn has_inherited_record(facts: &Facts) -> bool {
    has_inherited_reboot(&facts.machine)
}

/// Whether an inherited reboot is still in progress: the machine has yet to stop, to come back, or
/// to pass its trial. An overdue reboot no longer counts [dead-machines-do-not-block].
pub(crate) fn awaits_inherited_reboot(facts: &Facts, settings: &Settings) -> bool {
    let has_ended = match facts.running() {
        Some(_) if was_requested(facts) => facts.ages.reboot >= settings.observe,
        Some(_) => facts.trial == Trial::Passed,
        None => false,
    };
    has_inherited_record(facts) && !has_ended && facts.ages.reboot < settings.overdue
}

/// Copies the progress of the reboot policy's operation into the record, or clears the progress
/// when no reboot is under way.
///
/// This always clears `automatic`, which lets the reboot policy reboot the machine. A reconcile
/// that finds the change still pending and due sets it again afterwards.
pub(crate) fn note_progress(status: &mut TalosMachineStatus, facts: &Facts, settings: &Settings) {
    let Some(record) = &mut status.reboot else {
        return;
    };
    record.automatic = None;
    if let RebootProgress::Current {
        operation, entry, ..
    } = &facts.requests.policy_reboot
    {
        record.operation = Some(operation.clone());
        record.drain_started_at.get_or_insert(Time(facts.now));
        record.cordoned = entry.cordoned;
        let is_requested = entry.recorded_at.is_some() && entry.boot_id == record.boot_id;
        if is_requested || entry.refusals.is_some() {
            record.recorded_at.clone_from(&entry.recorded_at);
            record.accepted_at.clone_from(&entry.accepted_at);
        }
    } else if !awaits_inherited_reboot(facts, settings) {
        record.operation = None;
        record.drain_started_at = None;
        record.cordoned = None;
        if has_rebooted(record, facts) {
            status.reboot = None;
        }
    }
}

/// Publishes a change that needs a reboot. `blocker` is the lasting cause that keeps it from the machine.
pub(crate) fn publish(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    update: &Update,
    blocker: Option<&str>,
) {
    let change = pending_id(facts, update);
    let record = status.reboot.get_or_insert_default();
    if record.recorded_at.is_none() || has_rebooted(record, facts) {
        let boot = facts.running().and_then(|seen| seen.boot_id.clone());
        record.boot_id = boot.or(record.boot_id.take());
        record.recorded_at = None;
        record.accepted_at = None;
    }
    // The hash also says that the configuration has all its acceptances.
    let hash = blocker.is_none().then(|| update.rendered.hash().to_owned());
    if record.config_hash != hash || record.change.as_ref() != Some(&change) {
        record.pending_since = Some(Time(truncate_to_seconds(facts.now)));
    }
    record.config_hash = hash;
    record.change = Some(change);
    (record.parts, _) = Content::NOTHING.followed_by(update).into_stored();
    record.blocked_by = blocker.map(|cause| bounded(cause, EXPLANATION_MAX));
}

/// Returns the ID of a change that needs a reboot. If its configuration is pending already, the
/// published ID stays, because a person may have declined or accepted that ID.
pub(crate) fn pending_id(facts: &Facts, update: &Update) -> String {
    reboot_record(&facts.machine)
        .filter(|record| record.config_hash.as_deref() == Some(update.rendered.hash()))
        .and_then(|record| record.change.clone())
        .unwrap_or_else(|| update.id())
}

/// Records that no change waits for a reboot.
pub(crate) fn unpublish(status: &mut TalosMachineStatus) {
    status
        .reboot
        .take_if(|record| !is_active(record) && record.recorded_at.is_none());
    if let Some(record) = &mut status.reboot {
        record.config_hash = None;
        record.change = None;
        record.parts.clear();
        record.pending_since = None;
        record.blocked_by = None;
        record.automatic = None;
    }
}

/// Keeps the reboot policy away from a machine that gets, or waits for, another change.
pub(crate) fn postpone(status: &mut TalosMachineStatus) {
    if let Some(record) = &mut status.reboot {
        record.automatic = None;
    }
}

impl Transition for TalosMachine {
    /// Returns the name of the machine's cluster if the machine has an inherited reboot.
    fn cluster(&self) -> Option<String> {
        if !has_inherited_reboot(self) {
            return None;
        }
        let cluster = self.spec.cluster_ref.as_ref()?;
        Some(cluster.name.clone())
    }

    fn may_be_in_transition(status: &Value) -> bool {
        may_have_inherited_reboot(status)
    }

    fn selector(cluster: &str) -> Option<String> {
        Some(format!("spec.clusterRef.name={cluster}"))
    }
}
