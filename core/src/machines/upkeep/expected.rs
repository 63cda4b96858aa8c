//! Runs the reconciler's rules on a configuration for a forecast. The reconciler reports only the
//! first hold, but a forecast lists all of them.

use super::reboot;
use super::rules::{RULES_AFTER_DRY_RUN, RULES_BEFORE_DRY_RUN};
use crate::config::configuration::{Rendered, Update};
use crate::machines::change::{acceptance, commit};
use crate::machines::{Comparison, Facts, FirstRender, Hold, Settings, Upkeep};

/// Returns the holds of an update, and whether the reboot policy would reboot the machine for it.
pub(crate) fn of_update(mut facts: Facts, update: Update) -> (Vec<Hold>, bool) {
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
    (holds.collect(), reboot::is_automatic(&facts))
}

/// Returns the holds of a first configuration that ask for an acceptance.
pub(crate) fn of_first(mut facts: Facts, first: Rendered) -> Vec<Hold> {
    facts.objects.first = FirstRender::Rendered(first);
    let rules = [
        commit::pruned,
        acceptance::of_new_machine,
        acceptance::of_missing_vip,
    ];
    rules
        .iter()
        .filter_map(|rule| rule(&facts, &Settings::default()))
        .collect()
}
