//! Matches and reorders kernel modules and files, whose order in a configuration does not matter to
//! a machine [compare-by-meaning].
//!
//! Talos loads kernel modules sorted by name, and writes each file independently. The order matters
//! only between items with the same name. The name of a file is its path.

use crate::config::Config;
use crate::settings::network::items;
use crate::talos::schema::MAIN;
use serde_json::Value;
use std::collections::{HashMap, VecDeque};

/// The lists in the main document whose items have names. The columns are:
///
/// 1. The dotted path of the list, by which [`naming_field`] looks the list up.
/// 2. The same path as a JSON pointer, for reading and replacing the list.
/// 3. The field that holds the name of an item.
const NAMED_LISTS: [(&str, &str, &str); 2] = [
    ("machine.files", "/machine/files", "path"),
    ("machine.kernel.modules", "/machine/kernel/modules", "name"),
];

impl Config {
    /// Puts the kernel modules and files that `current` already has into the order of `current`,
    /// because Talos requires a reboot if the order of files changes. New items keep their
    /// positions, and items with the same name keep their relative order.
    #[must_use]
    pub fn in_order_of(mut self, current: &Self) -> Self {
        for (_, pointer, field) in NAMED_LISTS {
            if let Some(old) = current.find(MAIN, pointer)
                && let Some(new) = self.find(MAIN, pointer)
                && items(new).len() > 1
            {
                let ordered = reordered(items(old), items(new), field);
                self.set_field(pointer, ordered);
            }
        }
        self
    }

    /// Sorts the kernel modules and files by name, so that configurations are equal if they differ
    /// only in that order.
    #[must_use]
    pub fn with_sorted_lists(mut self) -> Self {
        for (_, pointer, field) in NAMED_LISTS {
            if let Some(Value::Array(mut sorted)) = self.find(MAIN, pointer).cloned() {
                sorted.sort_by(|left, right| item_name(left, field).cmp(item_name(right, field)));
                self.set_field(pointer, sorted.into());
            }
        }
        self
    }
}

/// Returns the field that names the items of a list, if they have names.
pub(crate) fn naming_field(kind: &str, path: &str) -> Option<&'static str> {
    let (.., field) = NAMED_LISTS
        .into_iter()
        .find(|(list, ..)| kind == MAIN && *list == path)?;
    Some(field)
}

/// Returns the position in `old` of each item of `new`. Items with the same name are paired in the
/// order in which they appear.
pub(crate) fn positions(old: &[Value], new: &[Value], field: &str) -> Vec<Option<usize>> {
    let mut unpaired = positions_by_name(old, field);
    new.iter()
        .map(|entry| unpaired.get_mut(item_name(entry, field))?.pop_front())
        .collect()
}

/// Returns the items of `new`, with those that `old` also has in the order of `old`.
///
/// For example, `a b` in `old` and `c b d a` in `new` give `c a d b`: the added items `c` and `d`
/// stay in place, and the shared items fill the other positions in their old order.
///
/// Each position first gets a name, and then the next unused item of `new` with that name. Moving
/// the shared items directly could move one past an added item of the same name, and the order of
/// such items matters to Talos.
fn reordered(old: &[Value], new: &[Value], field: &str) -> Value {
    let positions = positions(old, new, field);
    let mut old_order: Vec<usize> = positions.iter().flatten().copied().collect();
    old_order.sort_unstable();
    let mut old_order = old_order.into_iter();
    let mut unused_by_name = positions_by_name(new, field);
    let ordered = new.iter().zip(positions).filter_map(|(entry, position)| {
        let name_source = match position {
            // The position of a shared item gets the next shared name in the order of `old`.
            Some(_) => old.get(old_order.next()?)?,
            None => entry,
        };
        let next = unused_by_name
            .get_mut(item_name(name_source, field))?
            .pop_front()?;
        new.get(next).cloned()
    });
    ordered.collect()
}

fn positions_by_name<'a>(list: &'a [Value], field: &str) -> HashMap<&'a str, VecDeque<usize>> {
    let mut found: HashMap<&str, VecDeque<usize>> = HashMap::new();
    for (position, entry) in list.iter().enumerate() {
        found
            .entry(item_name(entry, field))
            .or_default()
            .push_back(position);
    }
    found
}

fn item_name<'a>(entry: &'a Value, field: &str) -> &'a str {
    entry[field].as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Concealed;
    use serde_json::json;

    /// The first letter of each word names a file, and the word is its content.
    fn files(words: &str) -> Config {
        let file = |word: &str| json!({"path": format!("/var/{word:.1}"), "content": word});
        let list: Value = words.split(' ').map(file).collect();
        Config::parse(&json!({"machine": {"files": list}}).to_string()).expect("a configuration")
    }

    #[test]
    fn a_machine_keeps_its_order_of_different_names() {
        for (runs, declared, want) in [
            ("a b", "b a", "a b"),
            ("a b", "b2 a", "a b2"),
            ("a b", "c b d a", "c a d b"),
            ("a b c", "c a", "a c"),
            ("a1 b a2", "b a1 a2", "a1 b a2"),
            ("a1 a2", "a2 a1", "a2 a1"),
            ("b a1", "a1 a2 b", "b a1 a2"),
        ] {
            let sent = files(declared).in_order_of(&files(runs));
            assert_eq!(sent.to_yaml(), files(want).to_yaml(), "{runs}: {declared}");
            assert_eq!(files(declared).in_order_of(&sent), sent);
            assert_eq!(
                files(declared).with_sorted_lists(),
                sent.with_sorted_lists()
            );
            let found = Concealed::default().diff_by_name(&files(runs), &files(declared));
            assert_eq!(found.is_empty(), runs == want, "{runs}: {declared}");
        }
    }
}
