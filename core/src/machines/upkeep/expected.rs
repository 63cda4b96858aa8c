//! Finds everything that would keep a configuration from a machine, for a forecast of a change. The
//! reconciler runs the same rules, but reports only the first that holds the machine.

use super::reboot;
use super::rules::{RULES_AFTER_DRY_RUN, RULES_BEFORE_DRY_RUN};
use crate::config::configuration::{Rendered, Update};
use crate::machines::change::{acceptance, commit};
use crate::machines::{Comparison, Facts, FirstRender, Hold, Settings, Upkeep};

/// What the reconciler would decide about an update of a machine's configuration.
pub(crate) struct ExpectedUpdate {
    /// Everything that would keep the update from the machine.
    pub(crate) holds: Vec<Hold>,
    /// Whether the reboot policy would reboot the machine for the update.
    pub(crate) is_reboot_automatic: bool,
}

/// Returns the holds of an update, and whether the reboot policy would reboot the machine for it.
pub(crate) fn update_holds(mut facts: Facts, update: Update) -> ExpectedUpdate {
    let upkeep = Upkeep {
        comparison: Comparison::Update(Box::new(update)),
        state: String::new(),
        objects: String::new(),
        holds_endpoint: false,
        addresses: None,
        outcome: None,
        staged: None,
        dry_run: None,
    };
    facts.upkeep = Some(upkeep.clone());
    let holds = RULES_BEFORE_DRY_RUN
        .iter()
        .chain(&RULES_AFTER_DRY_RUN)
        .filter_map(|rule| rule(&facts, &upkeep, &Settings::default()));
    ExpectedUpdate {
        holds: holds.collect(),
        is_reboot_automatic: reboot::is_automatic(&facts, &Settings::default()),
    }
}

/// Returns the holds of a first configuration that ask for an acceptance.
pub(crate) fn first_configuration_holds(mut facts: Facts, first: Rendered) -> Vec<Hold> {
    facts.objects.first = FirstRender::Rendered(first);
    let rules = [
        commit::pruned_patches_hold,
        acceptance::first_configuration_hold,
        acceptance::missing_vip_hold,
    ];
    rules
        .iter()
        .filter_map(|rule| rule(&facts, &Settings::default()))
        .collect()
}
