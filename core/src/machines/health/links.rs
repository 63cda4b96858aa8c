//! Warns if the configuration of a machine has an address or a VIP on a link that the machine
//! lacks. Talos silently waits for such a link to appear.

use crate::HasConditions as _;
use crate::common::text::{LINE_MAX, shorten};
use crate::config::links::Links;
use crate::config::risks::is_network_path;
use crate::last_change::unproven_content;
use crate::machines::change::suspicion::{is_own_reading, runs_unproven};
use crate::machines::hold::set_condition;
use crate::machines::{Facts, Trial};
use ichor_crds::TalosMachineStatus;
use ichor_crds::conditions::LINK_MISSING;

/// Whether the links must be read: after a change of the network has passed its trial, and for as
/// long as the condition `LinkMissing` is set.
pub fn needs_links(facts: &Facts) -> bool {
    let were_changed = runs_unproven(facts)
        && unproven_content(&facts.machine)
            .is_some_and(|change| change.paths().iter().any(|path| is_network_path(path)));
    is_own_reading(facts)
        && facts.trial == Trial::Passed
        && (were_changed || facts.machine.condition(LINK_MISSING).is_some())
}

/// Sets or removes the condition `LinkMissing`. The message does not name the missing link, because
/// that name may come from a Secret.
pub(crate) fn set_link_condition(status: &mut TalosMachineStatus, facts: &Facts) {
    let text = match facts.checks.links.found() {
        None if facts.waiting().is_none() => return,
        None | Some(Links::Complete) => None,
        Some(Links::Incomplete(cards)) => Some(format!(
            "the configuration has an address or a VIP on a link that the machine lacks, so Talos does not assign it. Use one of its links: {}",
            shorten(&cards.join(", "), LINE_MAX)
        )),
    };
    let value = text.as_deref().map(|text| (true, LINK_MISSING, text));
    set_condition(status, facts, LINK_MISSING, value);
}
