//! Maintains `status.delivery`, the response to an operation that is about to reboot the machine
//! [send-with-reboot]. The operation waits only for what ends by itself.

use super::staging::has_reason;
use crate::common::time::elapsed;
use crate::machines::change::reboot::{delivery_response, is_delivery_open};
use crate::machines::hold::{Hold, Outlook};
use crate::machines::{Facts, SETTLES_PER_TRIAL, Settings, configures_machines};
use ichor_crds::text::bounded;
use ichor_crds::{Delivery, DeliveryOutcome, EXPLANATION_MAX, StageState, TalosMachineStatus};

/// Responds that the pending change is on the disk.
pub(super) fn respond_staged(status: &mut TalosMachineStatus, facts: &Facts) {
    respond(status, facts, DeliveryOutcome::Staged, None);
}

/// Responds for a machine without a change that needs a reboot.
pub(super) fn respond_without_change(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    settings: &Settings,
) {
    respond_finally(status, facts, None, settings);
}

/// Responds for a machine whose change is held.
pub(crate) fn respond_to_hold(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    hold: &Hold,
    settings: &Settings,
) {
    let Some(request) = &facts.requests.reboot.delivery else {
        return;
    };
    let is_worth_waiting = match hold.outlook {
        Outlook::EndsByItself => true,
        Outlook::MayEnd => {
            elapsed(request.since.0, facts.now) < SETTLES_PER_TRIAL * settings.settle
        }
        Outlook::Lasts => false,
    };
    if !is_worth_waiting {
        respond_finally(status, facts, Some(hold), settings);
    } else if delivery_response(facts) != Some(DeliveryOutcome::Staged) || status.staged.is_none() {
        respond(status, facts, DeliveryOutcome::Waiting, Some(&hold.message));
    }
}

/// Lets the reboot go on with what the disk has, unless a stage has yet to be withdrawn.
fn respond_finally(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    hold: Option<&Hold>,
    settings: &Settings,
) {
    let cause = hold.map(|hold| hold.message.as_str());
    // Ichor cannot withdraw anything from a machine whose configuration it no longer manages.
    let is_managed = facts.cluster.iter().all(configures_machines);
    let (outcome, message) = match status.staged.as_ref().filter(|_| is_managed) {
        None => (DeliveryOutcome::Without, cause),
        Some(staged)
            if staged.state == StageState::Saved && has_reason(facts, staged, hold, settings) =>
        {
            (DeliveryOutcome::Staged, None)
        }
        Some(_) => {
            let text = "Ichor must first withdraw the configuration that it has staged";
            (DeliveryOutcome::Waiting, cause.or(Some(text)))
        }
    };
    respond(status, facts, outcome, message);
}

fn respond(
    status: &mut TalosMachineStatus,
    facts: &Facts,
    outcome: DeliveryOutcome,
    message: Option<&str>,
) {
    if let Some(request) = &facts.requests.reboot.delivery
        && is_delivery_open(facts)
    {
        status.delivery = Some(Box::new(Delivery {
            request: request.id.clone(),
            outcome,
            message: message.map(|text| bounded(text, EXPLANATION_MAX)),
        }));
    }
}
