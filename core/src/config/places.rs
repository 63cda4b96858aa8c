//! Compares changes by their places, and not by their values [one-gate].
//!
//! A template can give each machine its own value, and all these values can have the same mistake.
//! A setting has the same place on every machine. The place of a list item depends on its content,
//! so the whole list counts as its place. Named documents of one kind count as a list.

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
        let parts = self.parts();
        let counterpart = |part: &Part| {
            parts.iter().find(|other| {
                part.is_item
                    && other.is_item
                    && other.path == part.path
                    && other.after.is_some() != part.after.is_some()
            })
        };
        let places = parts.iter().filter_map(|part| match counterpart(part) {
            Some(removal) if part.after.is_some() => Some(Part {
                before: removal.before,
                ..part.clone()
            }),
            Some(_) => None,
            None => Some(part.clone()),
        });
        Self::Parts(places.collect())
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
