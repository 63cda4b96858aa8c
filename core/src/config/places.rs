//! Compares changes by their places, and not by their values [one-gate].
//!
//! A template can give each machine its own value, and all these values can have the same mistake.
//! A setting has the same place on every machine. The place of a list item depends on its content,
//! so the whole list counts as its place. Named documents of one kind count as a list.

use super::configuration::Rendered;
use super::sections;
use crate::last_change::Content;
use ichor_machineconfig::Part;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

impl Content {
    /// Returns the parts that stand for the places of this change. Whole sections have none, because
    /// they are compared without their values anyway.
    ///
    /// An edit of a list item removes one item and adds another. It becomes one part here, like the
    /// edit of a setting. Otherwise, the removal would outlast every correction of the new item.
    #[must_use]
    pub(crate) fn places(&self) -> Self {
        let places = self.parts().iter().filter(|part| !self.is_replaced(part));
        let with_previous_item = |part: &Part| {
            let mut others = self.parts().iter();
            let removal =
                others.find(|it| it.is_item && it.after.is_none() && it.path == part.path);
            let previous = removal.filter(|_| part.is_item && part.after.is_some());
            Part {
                before: previous.map_or(part.before, |removal| removal.before),
                ..part.clone()
            }
        };
        Self::Parts(places.map(with_previous_item).collect())
    }

    /// Whether a part is a removal from a list or a map to which this change adds something.
    fn is_replaced(&self, part: &Part) -> bool {
        let is_addition = |other: &Part| other.path == part.path && other.before.is_none();
        part.after.is_none() && self.parts().iter().any(is_addition)
    }

    /// Whether this change may have edited a list item.
    pub(crate) fn has_replacement(&self) -> bool {
        self.parts().iter().any(|part| self.is_replaced(part))
    }

    /// Leaves out the removals of list items that were only the changed machine's own. A new machine lacks
    /// those in any case. `declared` is that machine's render, which then has another item that `first` lacks.
    #[must_use]
    pub(crate) fn without_own_removals(
        &self,
        declared: Option<&Rendered>,
        first: &Rendered,
    ) -> Self {
        let Some(declared) = declared.filter(|_| self.has_replacement()) else {
            return self.clone();
        };
        let own = declared.parts_since(first);
        let has_own_item = |path: &str| {
            own.iter()
                .any(|it| it.is_item && it.after.is_some() && it.path == path)
        };
        let mut parts = self.parts().to_vec();
        parts.retain(|part| !(self.is_replaced(part) && has_own_item(&part.path)));
        Self::Parts(parts)
    }

    /// Whether one of the `new` parts is at one of these [places](Self::places). A removal leaves no
    /// value, so it only counts in a list from which this change removes an item, too.
    pub(crate) fn has_place_of<'a>(&self, new: impl IntoIterator<Item = &'a Part>) -> bool {
        let is_at = |new: &Part, own: &Part| {
            if new.is_item {
                new.path == own.path && (new.after.is_some() || own.after.is_none())
            } else {
                new.place == own.place && new.after.is_some()
            }
        };
        new.into_iter()
            .any(|new| self.parts().iter().any(|own| is_at(new, own)))
    }

    /// Whether another change has a part of this one, or a value at one of its places.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        self.overlaps(other) || self.places().has_place_of(other.places().parts())
    }
}

/// Returns a digest of the place of a part, which is the same on every machine.
pub(crate) fn place_digest(part: &Part) -> u64 {
    if !part.is_item {
        return part.place;
    }
    let mut hasher = DefaultHasher::new();
    part.path.hash(&mut hasher);
    hasher.finish()
}

/// Returns a digest of the place of a part, and of whether the part leaves a value there.
pub(crate) fn place_change_digest(part: &Part) -> u64 {
    place_digest(part) << 1 | u64::from(part.after.is_some())
}

/// Whether a part is the host name or an address of a machine. No two machines share these, so their
/// failure says nothing about a new machine.
pub(crate) fn is_name_or_address(part: &Part) -> bool {
    let field = part.path.rsplit(['.', ' ']).next();
    matches!(field, Some("hostname" | "addresses")) || sections::of(&part.path) == "HostnameConfig"
}
