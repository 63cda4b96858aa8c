//! Finds out whether a machine would get a value of its own at a place where another machine tests a
//! part, or has failed with one [one-gate]. `config::places` compares the places.
//!
//! A part holds its place only while the patches of its machine still have it. Otherwise, no correction
//! could reach any machine while the failed one is down.

use crate::config::configuration::{Rendered, Update};
use crate::config::places::is_name_or_address;
use crate::last_change::{Content, unproven_content};
use crate::machines::Facts;
use ichor_machineconfig::Part;
use kube::ResourceExt as _;
use std::collections::BTreeSet;

/// The values that a configuration would bring to a machine.
pub(super) enum NewValues<'a> {
    /// These parts of an update or a stage.
    Parts(Vec<&'a Part>),
    /// All that a first configuration has.
    First(&'a Rendered),
}

impl<'a> NewValues<'a> {
    /// Values that no place holds.
    pub(super) const NONE: Self = Self::Parts(Vec::new());

    /// Returns the parts of an update, except those that return to a value that has worked. The
    /// correction of drift is no such return, because a person may have removed a value that never worked.
    pub(super) fn of_update(facts: &Facts, update: &'a Update) -> Self {
        let others = facts.others.unsettled.iter().map(|other| other.object());
        let unproven: Vec<Content> = others
            .chain([&facts.machine])
            .filter_map(unproven_content)
            .collect();
        let is_revert = |part: &Part| {
            facts.others.reverted_places.contains(&part.place)
                || unproven.iter().any(|change| change.is_reverted_by(part))
        };
        Self::Parts(update.parts.iter().filter(|it| !is_revert(it)).collect())
    }

    /// Returns those of the `places` of the machine `other` at which one of these values would arrive.
    /// Without a render of that machine, all its parts count as declared.
    pub(super) fn arriving_at(&self, places: &Content, other: &str, facts: &Facts) -> Content {
        let render = match self {
            // A wiped machine is asked about its own failure, too.
            Self::First(first) if other == facts.machine.name_any() => Some(*first),
            Self::First(_) | Self::Parts(_) => facts.others.renders.get(other),
        };
        let declared = match render {
            Some(render) => places.parts_still_in(render),
            None => places.clone(),
        };
        let mut reached = declared.parts().to_vec();
        match self {
            Self::Parts(new) => reached.retain(|part| {
                // The settings and the lists in one map have the same path.
                let is_plain = render.is_some_and(|it| it.inventory().has_plain_setting(part));
                has_place_of(
                    part,
                    new.iter().copied().filter(|new| !(is_plain && new.is_item)),
                )
            }),
            Self::First(first) => {
                // A new machine needs a value at each place that all machines have.
                reached.retain(|part| part.before.is_none() && !is_name_or_address(part));
                let empty = Rendered::of_text(String::new());
                let new = first.parts_since(render.unwrap_or(&empty));
                reached.retain(|part| has_place_of(part, &new));
            }
        }
        Content::Parts(reached)
    }
}

fn has_place_of<'a>(part: &Part, new: impl IntoIterator<Item = &'a Part>) -> bool {
    Content::Parts(vec![part.clone()]).has_place_of(new)
}

/// Returns the names of the machines whose renders the gate needs, because this machine would get a
/// value at one of their places. Call this before any of them is rendered.
pub fn machines_to_render(facts: &Facts) -> BTreeSet<String> {
    let new = match (facts.update(), facts.rendered()) {
        (Some(update), _) => NewValues::of_update(facts, update),
        (None, Some(first)) => NewValues::First(first),
        (None, None) => return BTreeSet::new(),
    };
    let unsettled = facts.others.unsettled.iter();
    let unsettled =
        unsettled.filter_map(|other| Some((other.name_any(), unproven_content(other)?)));
    let claims = facts.others.claims.iter();
    let is_first = matches!(new, NewValues::First(_));
    claims
        .map(|claim| (claim.machine.clone(), claim.content.clone()))
        .chain(unsettled)
        .filter(|(other, change)| {
            (is_first && change.has_replacement())
                || !new.arriving_at(&change.places(), other, facts).is_empty()
        })
        .map(|(other, _)| other)
        .collect()
}
