//! Compares the content of a change with configurations, updates and other changes [one-gate].
//!
//! Ichor remembers the [`Content`] of a machine's last change, so that it can keep a failed change
//! from other machines, and can recognize a correction or a revert. The content consists of parts:
//! the settings and list items that the change sets or removes. Each part has digests of its place
//! (its full path), and of its value before and after the change. A change that is too large to
//! list is recorded as whole sections, such as `machine.kubelet`.
//!
//! A configuration "has" a part if its value at that place is the value after the change. Three
//! methods compare a change with one configuration:
//!
//! - [`Content::is_fully_in`]: the configuration has every part.
//! - [`Content::is_partly_in`]: the configuration has at least one part.
//! - [`Content::parts_still_in`] returns the parts that the configuration has.
//!
//! An [`Update`] leads from what a machine runs to a new configuration. Two methods look only at
//! the differences between the two:
//!
//! - [`Content::is_newly_delivered_by`]: the update gives the machine a part that it lacks now.
//! - [`Content::is_touched_by`]: the update changes the place of a part, to whatever value.
//!
//! For example, a change sets A and B, and a person then removes B from the patch. The new render
//! has the change partly, and only A is still in it. The update to that render newly delivers A
//! only to the machines that do not run A yet.
//!
//! The tag of a Kubernetes image is a part, too. An upgrade changes the same tag without a record,
//! so a recorded tag gets a new value only from an update that changes it [unproven-tags-go-back].

use super::configuration::{ConfigurationError, Objects, Rendered, Update, hash};
use super::places::is_name_or_address;
use super::sections;
use crate::last_change::{Content, ID_LENGTH};
use ichor_machineconfig::CONTRACTS;
use ichor_machineconfig::{Config, Part, Secrets, sample};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of parts or sections in a [`Content`].
const ENTRIES_MAX: usize = 128;

/// Renders what the objects declare for a machine whose configuration cannot be read.
///
/// The same objects can be rendered in several forms. The forms differ in which documents have the
/// cluster's secrets and networks, and in whether they have the encryption provider `identity`. A
/// normal render takes the form of the machine's configuration, which is unknown here. In the wrong
/// form, a failed setting would look corrected although nobody has edited it, and would then reach
/// the other machines. So this function returns the form that has the most parts of `last_change`.
pub fn render_for_unread_machine(
    objects: &Objects,
    secrets: &Secrets,
    last_change: Option<&Content>,
) -> Result<Rendered, ConfigurationError> {
    let plain = objects.render(None, secrets)?;
    let usual = Rendered::of_text(plain.to_yaml());
    let Some(change) = last_change.filter(|change| !change.is_fully_in(&usual)) else {
        return Ok(usual);
    };
    let samples = CONTRACTS
        .iter()
        .filter_map(|contract| sample(contract, !plain.is_worker()));
    let mut forms: Vec<Config> = samples
        .map(|sample| plain.clone().placed_like(&sample))
        .collect();
    forms.push(objects.render(None, &secrets.with_identity())?);
    // Count only the parts that set a value. A removed part is absent from the other forms too, so
    // it does not show which form the machine has.
    let count_set_parts = |form: &Rendered| match change.parts_still_in(form) {
        Content::Parts(parts) => parts.iter().filter_map(|part| part.after).count(),
        Content::Sections { .. } => 1,
    };
    let mut best = usual;
    for form in &forms {
        let candidate = Rendered::of_text(form.to_yaml());
        if count_set_parts(&candidate) > count_set_parts(&best) {
            best = candidate;
        }
    }
    Ok(best)
}

/// Returns the names of the patches from which a machine has the parts of a change. A part belongs
/// to the last patch that gives it its value.
pub fn patches_of_change(
    objects: &Objects,
    secrets: &Secrets,
    change: &Content,
) -> Result<BTreeSet<String>, ConfigurationError> {
    let pieces = match change {
        Content::Parts(parts) => parts
            .iter()
            .map(|part| Content::Parts(vec![part.clone()]))
            .collect(),
        Content::Sections { .. } => vec![change.clone()],
    };
    let mut sources = BTreeMap::new();
    for (patch, config) in objects.layers(secrets)? {
        let layer = Rendered::of_text(config.to_yaml());
        for (index, piece) in pieces.iter().enumerate() {
            if piece.is_fully_in(&layer) {
                sources.entry(index).or_insert_with(|| patch.clone());
            } else {
                sources.remove(&index);
            }
        }
    }
    Ok(sources.into_values().flatten().collect())
}

impl Content {
    /// Returns this change and a later update as one change. A part that returns to its original
    /// value is left out, so nothing remains after a revert.
    #[must_use]
    pub(crate) fn followed_by(&self, update: &Update) -> Self {
        // An update with differences but without parts cannot be described part by part.
        let is_listed = update.differences.is_empty() || !update.parts.is_empty();
        if let Self::Parts(earlier) = self
            && is_listed
        {
            // A tag that the machine does not run has not arrived, or an upgrade has replaced it.
            let earlier = earlier
                .iter()
                .filter(|part| !part.is_tag() || update.running_value(part) == part.after);
            // The earlier parts come last, so that the map keeps their `before` values.
            let mut by_place: BTreeMap<u64, Part> = update
                .parts
                .iter()
                .chain(earlier)
                .map(|part| (part.place, part.clone()))
                .collect();
            by_place.retain(|_, part| {
                part.after = update.rendered.value(part);
                part.before != part.after
            });
            if by_place.len() <= ENTRIES_MAX {
                return Self::Parts(by_place.into_values().collect());
            }
        }
        let mut names = self.sections();
        names.extend(changed_sections(update));
        let names: Vec<String> = names.into_iter().take(ENTRIES_MAX).collect();
        let hash = fingerprint(&update.rendered, &names);
        Self::Sections { names, hash }
    }

    /// Adds the parts of the `earlier` change that `selects` picks, if the machine runs them, and `update`
    /// replaces them. Until the update takes effect, each render needs such a tag in the record, or it
    /// would keep the tag.
    #[must_use]
    pub(crate) fn with_outgoing(
        self,
        earlier: &Self,
        update: &Update,
        selects: impl Fn(&Part) -> bool,
    ) -> Self {
        let Self::Parts(mut parts) = self else {
            return self;
        };
        for part in earlier.parts().iter().filter(|part| selects(part)) {
            let is_outgoing = update.running_value(part) == part.after
                && update.rendered.value(part) != part.after;
            if is_outgoing && parts.len() < ENTRIES_MAX && !parts.contains(part) {
                parts.push(part.clone());
            }
        }
        Self::Parts(parts)
    }

    /// Leaves out the tags that the machine runs, and that `update` keeps.
    #[must_use]
    pub(crate) fn without_reached_tags(self, update: &Update) -> Self {
        let Self::Parts(mut parts) = self else {
            return self;
        };
        parts.retain(|part| {
            let is_reached = update.running_value(part) == part.after
                && update.rendered.value(part) == part.after;
            !(part.is_tag() && is_reached)
        });
        Self::Parts(parts)
    }

    /// Keeps only the parts that are in the sections of `other`, and the tags, which no revert could
    /// lower without a record. If this change consists of whole sections, nothing is kept, because
    /// sections do not show whether they revert `other`.
    #[must_use]
    pub(crate) fn limited_to_sections_of(self, other: &Self) -> Self {
        let Self::Parts(mut parts) = self else {
            return Self::Parts(Vec::new());
        };
        let allowed = other.sections();
        parts.retain(|part| part.is_tag() || allowed.contains(&sections::of(&part.path)));
        Self::Parts(parts)
    }

    /// Whether a configuration has all of this change.
    pub(crate) fn is_fully_in(&self, rendered: &Rendered) -> bool {
        match self {
            Self::Parts(parts) => parts.iter().all(|part| rendered.value(part) == part.after),
            Self::Sections { names, hash } => {
                // A stored fingerprint may also be that of the unsorted lists.
                let unsorted = |config: Config| sections::fingerprint(&config, names);
                *hash == fingerprint(rendered, names)
                    || *hash == Config::parse(rendered.text()).ok().map(unsorted)
            }
        }
    }

    /// Returns the parts of this change that a configuration still has. A change that consists of
    /// whole sections remains either completely or not at all.
    #[must_use]
    pub(crate) fn parts_still_in(&self, rendered: &Rendered) -> Self {
        match self {
            Self::Parts(parts) => {
                let rest = parts
                    .iter()
                    .filter(|part| rendered.value(part) == part.after);
                Self::Parts(rest.cloned().collect())
            }
            Self::Sections { .. } if self.is_fully_in(rendered) => self.clone(),
            Self::Sections { .. } => Self::Parts(Vec::new()),
        }
    }

    /// Whether a configuration has any part of this change. One part is enough, because Ichor does
    /// not know which part made a change fail.
    pub(crate) fn is_partly_in(&self, rendered: &Rendered) -> bool {
        self.parts_still_in(rendered) != Self::Parts(Vec::new())
    }

    /// Gives each part its edited value from `update`, if the machine already runs that value. A
    /// part that is back at its original value is left out.
    #[must_use]
    pub(crate) fn with_running_edits(self, update: &Update) -> Self {
        self.with_edits(&update.rendered, |part| {
            update.running_value(part) == update.rendered.value(part)
        })
    }

    /// Gives each part that `selects` picks the value that it has in `rendered`. Duplicates and
    /// parts that are back at their original value are left out. So is a tag with another value,
    /// because that value may come from an upgrade.
    #[must_use]
    pub(crate) fn with_edits(self, rendered: &Rendered, selects: impl Fn(&Part) -> bool) -> Self {
        let Self::Parts(mut parts) = self else {
            return self;
        };
        let mut seen = BTreeSet::new();
        parts.retain_mut(|part| {
            if selects(part) {
                let edited = rendered.value(part);
                if part.is_tag() && edited != part.after {
                    return false;
                }
                part.after = edited;
            }
            let is_reverted = part.before == part.after;
            !is_reverted && seen.insert((part.place, part.after))
        });
        Self::Parts(parts)
    }

    /// Adds the values, keys and list items with which `update` replaces parts of this change,
    /// because the replacements may be just as bad. The old parts stay, since the machine may still
    /// run them. So one place can have two values.
    #[must_use]
    pub(crate) fn with_replacements(self, update: &Update) -> Self {
        let edited = self.edited_paths(&update.rendered);
        self.with_new_parts(update, |new| edited.contains(&new.path))
    }

    /// Adds the parts of `update` that `selects` picks, except those that this change already has
    /// and those that revert a part of it.
    #[must_use]
    pub(crate) fn with_new_parts(self, update: &Update, selects: impl Fn(&Part) -> bool) -> Self {
        let Self::Parts(mut parts) = self else {
            return self;
        };
        for new in update.parts.iter().filter(|new| selects(new)) {
            let before = parts
                .iter()
                .find(|part| part.place == new.place)
                .map_or(new.before, |part| part.before);
            let is_revert = before == new.after;
            let is_duplicate = parts
                .iter()
                .any(|part| part.place == new.place && part.after == new.after);
            if parts.len() < ENTRIES_MAX && !is_revert && !is_duplicate {
                let mut added = new.clone();
                added.before = before;
                parts.push(added);
            }
        }
        Self::Parts(parts)
    }

    /// Returns the paths of the parts that a configuration no longer has.
    pub(crate) fn edited_paths(&self, rendered: &Rendered) -> BTreeSet<String> {
        match self {
            Self::Parts(parts) => {
                let edited = parts
                    .iter()
                    .filter(|part| rendered.value(part) != part.after);
                edited.map(|part| part.path.clone()).collect()
            }
            Self::Sections { .. } if self.is_fully_in(rendered) => BTreeSet::new(),
            Self::Sections { .. } => self.paths(),
        }
    }

    /// Returns the parts of this change that the machine does not run before it gets `update`.
    #[must_use]
    pub(crate) fn missing_before(&self, update: &Update) -> Self {
        let Self::Parts(parts) = self else {
            return self.clone();
        };
        let missing = parts
            .iter()
            .filter(|part| update.running_value(part) != part.after);
        Self::Parts(missing.cloned().collect())
    }

    /// Returns the parts of this change that the machine runs before it gets `update`. Whole sections
    /// do not show that, so they count only if the update leaves them alone.
    #[must_use]
    pub(crate) fn running_before(&self, update: &Update) -> Self {
        match self {
            Self::Parts(parts) => {
                let running = parts
                    .iter()
                    .filter(|part| update.running_value(part) == part.after);
                Self::Parts(running.cloned().collect())
            }
            Self::Sections { .. } if self.shares_section(update) => Self::NOTHING,
            Self::Sections { .. } => self.clone(),
        }
    }

    /// Whether the first configuration of a new machine has any part of this change. A removal
    /// counts only if the new machine has the same role as the changed one, because a machine of
    /// another role may never have had the setting. Nor has it ever had the old name or address of that machine.
    pub(crate) fn is_partly_in_first_config(&self, first: &Rendered, has_same_role: bool) -> bool {
        let has_part = |part: &Part| {
            let counts = match part.after {
                // Every machine with a fixed name has the same value here.
                Some(_) => part.path != "HostnameConfig: auto",
                None => has_same_role && !is_name_or_address(part),
            };
            counts && first.value(part) == part.after
        };
        match self {
            Self::Parts(parts) => parts.iter().any(has_part),
            Self::Sections { .. } => has_same_role || self.is_fully_in(first),
        }
    }

    /// Whether `update` would give its machine a part of this change that the machine does not run
    /// yet.
    pub(crate) fn is_newly_delivered_by(&self, update: &Update) -> bool {
        match self {
            Self::Parts(parts) => share_a_part(parts, &update.parts),
            Self::Sections { .. } => self.shares_section(update),
        }
    }

    /// Whether `update` changes the value at any place that this change has set or removed.
    pub(crate) fn is_touched_by(&self, update: &Update) -> bool {
        match self {
            Self::Parts(parts) => update
                .parts
                .iter()
                .any(|new| parts.iter().any(|part| part.place == new.place)),
            Self::Sections { .. } => self.shares_section(update),
        }
    }

    /// Whether a part of an update restores what was there before this change.
    pub(crate) fn is_reverted_by(&self, new: &Part) -> bool {
        match self {
            Self::Parts(parts) => parts
                .iter()
                .any(|part| (part.place, part.before) == (new.place, new.after)),
            Self::Sections { names, .. } => names.contains(&sections::of(&new.path)),
        }
    }

    /// Whether `update` changes anything in the sections of this change.
    pub(crate) fn shares_section(&self, update: &Update) -> bool {
        let own = self.sections();
        changed_sections(update).any(|name| own.contains(&name))
    }

    /// Whether the two changes have a part in common. If either consists of whole sections, a
    /// common section is enough.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Parts(own), Self::Parts(others)) => share_a_part(own, others),
            (Self::Sections { .. }, _) | (_, Self::Sections { .. }) => {
                !self.sections().is_disjoint(&other.sections())
            }
        }
    }

    /// Returns the paths of the fields or sections that this change affects, for use in a message.
    pub fn paths(&self) -> BTreeSet<String> {
        match self {
            Self::Parts(parts) => parts.iter().map(|part| part.path.clone()).collect(),
            Self::Sections { names, .. } => names.iter().cloned().collect(),
        }
    }

    fn sections(&self) -> BTreeSet<String> {
        self.paths().iter().map(|path| sections::of(path)).collect()
    }
}

impl Update {
    /// Returns the digest of what the machine runs at the place of a part.
    fn running_value(&self, part: &Part) -> Option<u64> {
        let changed = self.parts.iter().find(|new| new.place == part.place);
        changed.map_or_else(|| self.rendered.value(part), |new| new.before)
    }

    /// Returns a short ID of the change. Every machine that gets exactly this change has the same
    /// ID.
    pub fn id(&self) -> String {
        self.id_of(self.parts.iter())
    }

    /// Returns the ID for some parts of the update.
    pub(crate) fn id_of<'a>(&self, parts: impl Iterator<Item = &'a Part>) -> String {
        let digests: Vec<String> = parts.map(|part| part_digest(part).to_string()).collect();
        let long = if digests.is_empty() {
            self.hash_of_differences("")
        } else {
            hash(&digests.join(" "))
        };
        format!("{long:.ID_LENGTH$}")
    }

    /// Returns a hash of the differences. `objects` identifies the state of the objects.
    pub(crate) fn hash_of_differences(&self, objects: &str) -> String {
        let differences: Vec<_> = self
            .differences
            .iter()
            .map(|difference| (&difference.path, &difference.rendered))
            .collect();
        hash(&format!("{objects} {differences:?}"))
    }
}

/// Returns the digest that identifies a part on any machine. The digest of a new value already
/// includes its place. A removal has no value, so its place identifies it.
pub(crate) fn part_digest(part: &Part) -> u64 {
    part.after.unwrap_or(part.place)
}

fn share_a_part(parts: &[Part], others: &[Part]) -> bool {
    let digests: BTreeSet<u64> = parts.iter().map(part_digest).collect();
    others
        .iter()
        .any(|part| digests.contains(&part_digest(part)))
}

/// Returns the sections that an update changes, possibly with repeats. Neither source is complete
/// alone: the list of differences may be cut off, and a difference need not have a part.
fn changed_sections(update: &Update) -> impl Iterator<Item = String> {
    let differences = update.differences.iter().map(|difference| &difference.path);
    let paths = differences.chain(update.parts.iter().map(|part| &part.path));
    paths.map(|path| sections::of(path))
}

/// Returns the fingerprint of the named sections, with their lists sorted. A normal render keeps
/// the machine's order of lists, but a render for an unread machine has the declared order. Without
/// sorting, that difference would look like a correction of the change.
fn fingerprint(rendered: &Rendered, names: &[String]) -> Option<String> {
    let config = Config::parse(rendered.text()).ok()?;
    Some(sections::fingerprint(&config.with_sorted_lists(), names))
}
