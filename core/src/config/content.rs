//! The identity of a change: the settings and list items that it sets or removes, with their values [one-gate].

use super::configuration::{ConfigurationError, Objects, Rendered, Update, hash};
use super::sections;
use crate::last_change::{Content, ID_LENGTH};
use ichor_machineconfig::{Config, Part, Secrets, sample};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of entries in a record.
const ENTRIES_MAX: usize = 128;

/// Renders what the objects declare for a machine whose configuration cannot be read. A real render follows that configuration in the places of
/// its keys and networks, and in the provider `identity`. In another form, an unchanged setting would look corrected, and would reach the other
/// machines. So this returns the form that has most of the machine's last change.
pub fn declared(
    objects: &Objects,
    secrets: &Secrets,
    last_change: Option<&Content>,
) -> Result<Rendered, ConfigurationError> {
    let plain = objects.render(None, secrets)?;
    let usual = Rendered::of_text(plain.to_yaml());
    let Some(change) = last_change.filter(|change| !change.is_in(&usual)) else {
        return Ok(usual);
    };
    let models = ["v1.13", "v1.14"]
        .into_iter()
        .filter_map(|contract| sample(contract, !plain.is_worker()));
    let mut forms: Vec<Config> = models
        .map(|model| plain.clone().placed_like(&model))
        .collect();
    forms.push(objects.render(None, &secrets.with_identity())?);
    // Whatever is removed from one place is absent there in the other form, too.
    let values_in = |form: &Rendered| match change.rest_in(form) {
        Content::Parts(parts) => parts.iter().filter_map(|part| part.after).count(),
        Content::Sections { .. } => 1,
    };
    let forms = forms.iter().map(|form| Rendered::of_text(form.to_yaml()));
    Ok(forms.fold(usual, |best, form| {
        if values_in(&form) > values_in(&best) {
            form
        } else {
            best
        }
    }))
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
            if piece.is_in(&layer) {
                sources.entry(index).or_insert_with(|| patch.clone());
            } else {
                sources.remove(&index);
            }
        }
    }
    Ok(sources.into_values().flatten().collect())
}

impl Content {
    /// Returns the sum of this change and an update. A part that returns to its first value is left out, so nothing remains after a revert.
    #[must_use]
    pub fn followed_by(&self, update: &Update) -> Self {
        let is_listed = update.differences.is_empty() || !update.parts.is_empty();
        if let Self::Parts(earlier) = self
            && is_listed
        {
            let all = update.parts.iter().chain(earlier);
            let mut by_place: BTreeMap<u64, Part> =
                all.map(|part| (part.place, part.clone())).collect();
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

    /// Keeps the parts in the sections of another change. Whole sections do not show whether they revert it, so none is kept.
    #[must_use]
    pub fn within(self, other: &Self) -> Self {
        let Self::Parts(mut parts) = self else {
            return Self::Parts(Vec::new());
        };
        let allowed = other.sections();
        parts.retain(|part| allowed.contains(&sections::of(&part.path)));
        Self::Parts(parts)
    }

    /// Whether a configuration has all of it.
    pub fn is_in(&self, rendered: &Rendered) -> bool {
        match self {
            Self::Parts(parts) => parts.iter().all(|part| rendered.value(part) == part.after),
            Self::Sections { names, hash } => {
                // Releases up to 0.5.0 have not sorted the lists.
                let unsorted = |config: Config| sections::fingerprint(&config, names);
                *hash == fingerprint(rendered, names)
                    || *hash == Config::parse(rendered.text()).ok().map(unsorted)
            }
        }
    }

    /// Returns the parts that a configuration still has. Whole sections remain all or not at all.
    #[must_use]
    pub fn rest_in(&self, rendered: &Rendered) -> Self {
        match self {
            Self::Parts(parts) => {
                let rest = parts
                    .iter()
                    .filter(|part| rendered.value(part) == part.after);
                Self::Parts(rest.cloned().collect())
            }
            Self::Sections { .. } if self.is_in(rendered) => self.clone(),
            Self::Sections { .. } => Self::Parts(Vec::new()),
        }
    }

    /// Whether a configuration has any of it. Nobody knows which part of a failed change is the bad one.
    pub fn remains_in(&self, rendered: &Rendered) -> bool {
        self.rest_in(rendered) != Self::Parts(Vec::new())
    }

    /// Takes over each edited part that the machine of an update runs already. A part that is reverted there is left out.
    #[must_use]
    pub fn with_running_edits(self, update: &Update) -> Self {
        self.with_edits(&update.rendered, |part| {
            update.running_value(part) == update.rendered.value(part)
        })
    }

    /// Does the same for the selected parts of a configuration.
    #[must_use]
    pub fn with_edits(self, rendered: &Rendered, selects: impl Fn(&Part) -> bool) -> Self {
        let Self::Parts(mut parts) = self else {
            return self;
        };
        let mut known = BTreeSet::new();
        parts.retain_mut(|part| {
            if selects(part) {
                part.after = rendered.value(part);
            }
            part.before != part.after && known.insert((part.place, part.after))
        });
        Self::Parts(parts)
    }

    /// Adds the values, keys and list items that an update puts in the place of edited parts. They may be just as bad. The machine may still
    /// run the old part, so a place can have two values.
    #[must_use]
    pub fn with_replacements(self, update: &Update) -> Self {
        let edited = self.edited_paths(&update.rendered);
        self.with_new_parts(update, |new| edited.contains(&new.path))
    }

    /// Adds the selected parts of an update, unless they revert one of its own.
    #[must_use]
    pub fn with_new_parts(self, update: &Update, selects: impl Fn(&Part) -> bool) -> Self {
        let Self::Parts(mut parts) = self else {
            return self;
        };
        for new in update.parts.iter().filter(|new| selects(new)) {
            let mut in_place = parts.iter().filter(|part| part.place == new.place);
            let before = in_place
                .clone()
                .next()
                .map_or(new.before, |part| part.before);
            let is_known = before == new.after || in_place.any(|part| part.after == new.after);
            if parts.len() < ENTRIES_MAX && !is_known {
                let mut added = new.clone();
                added.before = before;
                parts.push(added);
            }
        }
        Self::Parts(parts)
    }

    /// Returns the paths of the parts that a configuration no longer has.
    pub fn edited_paths(&self, rendered: &Rendered) -> BTreeSet<String> {
        match self {
            Self::Parts(parts) => {
                let edited = parts
                    .iter()
                    .filter(|part| rendered.value(part) != part.after);
                edited.map(|part| part.path.clone()).collect()
            }
            Self::Sections { .. } if self.is_in(rendered) => BTreeSet::new(),
            Self::Sections { .. } => self.paths(),
        }
    }

    /// Returns the parts that the machine of an update does not run.
    #[must_use]
    pub fn missing_before(&self, update: &Update) -> Self {
        let Self::Parts(parts) = self else {
            return self.clone();
        };
        let missing = parts
            .iter()
            .filter(|part| update.running_value(part) != part.after);
        Self::Parts(missing.cloned().collect())
    }

    /// Whether a first configuration has any of it. A machine of another role may always have lacked what the change removes.
    pub fn reaches(&self, first: &Rendered, has_same_role: bool) -> bool {
        let is_there = |part: &Part| {
            first.value(part) == part.after && (part.after.is_some() || has_same_role)
        };
        match self {
            Self::Parts(parts) => parts.iter().any(is_there),
            Self::Sections { .. } => has_same_role || self.is_in(first),
        }
    }

    /// Whether an update would newly give its machine any of it.
    pub fn comes_with(&self, update: &Update) -> bool {
        match self {
            Self::Parts(parts) => share_one(parts, &update.parts),
            Self::Sections { .. } => self.shares_section(update),
        }
    }

    /// Whether an update gives any of its parts another value than its machine runs.
    pub fn is_touched_by(&self, update: &Update) -> bool {
        match self {
            Self::Parts(parts) => {
                (update.parts.iter()).any(|new| parts.iter().any(|part| part.place == new.place))
            }
            Self::Sections { .. } => self.shares_section(update),
        }
    }

    /// Whether a part of an update restores what was there before this change.
    pub fn is_reverted_by(&self, new: &Part) -> bool {
        match self {
            Self::Parts(parts) => parts
                .iter()
                .any(|part| (part.place, part.before) == (new.place, new.after)),
            Self::Sections { names, .. } => names.contains(&sections::of(&new.path)),
        }
    }

    /// Whether an update changes anything in its sections.
    pub fn shares_section(&self, update: &Update) -> bool {
        let own = self.sections();
        changed_sections(update).any(|name| own.contains(&name))
    }

    /// Whether another change has any of it.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Parts(own), Self::Parts(others)) => share_one(own, others),
            (Self::Sections { .. }, _) | (_, Self::Sections { .. }) => {
                !self.sections().is_disjoint(&other.sections())
            }
        }
    }

    /// Returns the fields or sections that it changes, for a message.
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

    /// Returns one number for each part. It is the same on each machine that gets this part.
    pub fn marks(&self) -> impl Iterator<Item = u64> {
        self.parts.iter().map(mark)
    }

    /// Returns a short name of the content. It is the same on each machine that gets exactly this change.
    pub fn id(&self) -> String {
        let marks: Vec<String> = self.marks().map(|mark| mark.to_string()).collect();
        let long = if marks.is_empty() {
            self.old_id("")
        } else {
            hash(&marks.join(" "))
        };
        format!("{long:.ID_LENGTH$}")
    }

    /// Returns the ID that releases up to 0.4.0 have stored. `objects` identifies the state of the objects.
    pub fn old_id(&self, objects: &str) -> String {
        let differences: Vec<_> = self
            .differences
            .iter()
            .map(|one| (&one.path, &one.rendered))
            .collect();
        hash(&format!("{objects} {differences:?}"))
    }
}

/// The digest of a value covers its place.
fn mark(part: &Part) -> u64 {
    part.after.unwrap_or(part.place)
}

fn share_one(some: &[Part], others: &[Part]) -> bool {
    let marks: BTreeSet<u64> = some.iter().map(mark).collect();
    others.iter().any(|part| marks.contains(&mark(part)))
}

/// The differences may be cut off, and the parts leave out the version of Kubernetes.
fn changed_sections(update: &Update) -> impl Iterator<Item = String> {
    let differences = update.differences.iter().map(|difference| &difference.path);
    let paths = differences.chain(update.parts.iter().map(|part| &part.path));
    paths.map(|path| sections::of(path))
}

/// A render without the machine has its lists in the declared order, which must not look like a correction.
fn fingerprint(rendered: &Rendered, names: &[String]) -> Option<String> {
    let config = Config::parse(rendered.text()).ok()?;
    Some(sections::fingerprint(&config.with_sorted_lists(), names))
}
