//! Compares kernel modules by name, and files by path [compare-by-meaning].

use super::{Comparison, Place};
use crate::compare::lists;
use crate::talos::kinds::effects;
use serde_json::Value;
use std::collections::HashSet;

impl Comparison<'_> {
    /// Compares two lists whose items are identified by the value of `field`. Removed items are
    /// reported first.
    pub(super) fn compare_named_lists(
        &mut self,
        old: &[Value],
        new: &[Value],
        field: &str,
        place: &Place,
    ) {
        let new_names: HashSet<Option<&str>> =
            new.iter().map(|entry| entry[field].as_str()).collect();
        let positions_in_new = lists::positions(new, old, field);
        for (index, (entry, position)) in old.iter().zip(positions_in_new).enumerate() {
            if position.is_some() {
                continue;
            }
            let start = self.found.len();
            self.compare_named_item(Some(entry), None, field, place.item(index));
            if new_names.contains(&entry[field].as_str()) {
                for difference in self.found.iter_mut().skip(start) {
                    difference.note = Some(format!(
                        "only a duplicate; another entry with this {field} stays"
                    ));
                }
            }
        }
        let positions_in_old = lists::positions(old, new, field);
        for (index, (entry, position)) in new.iter().zip(positions_in_old).enumerate() {
            let before = position.and_then(|position| old.get(position));
            self.compare_named_item(before, Some(entry), field, place.item(index));
        }
    }

    /// Compares two versions of one item. `old` is `None` for an added item, and `new` is `None`
    /// for a removed item.
    fn compare_named_item(
        &mut self,
        old: Option<&Value>,
        new: Option<&Value>,
        field: &str,
        place: Place,
    ) {
        // Only a changed item needs its name in a note. For an added or removed item, the name is
        // already one of the differences.
        let mut notes = Vec::new();
        if let (Some(old), Some(new)) = (old, new) {
            notes.extend(self.shown(&new[field], &place.field(field)));
            if differs_only_in_space(old, new) {
                notes.push("only white space differs".to_owned());
            }
        }
        let start = self.found.len();
        self.compare(old, new, place);
        for difference in self.found.iter_mut().skip(start) {
            difference.note = (!notes.is_empty()).then(|| notes.join(", "));
            difference.live_since = effects::file_live_since(old, new);
        }
    }
}

fn differs_only_in_space(old: &Value, new: &Value) -> bool {
    let compact = |file: &Value| {
        let mut file = file.clone();
        if let Some(Value::String(content)) = file.get_mut("content") {
            content.retain(|letter| !letter.is_whitespace());
        }
        file
    };
    old != new && compact(old) == compact(new)
}
