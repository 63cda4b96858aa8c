//! The lists whose items have names, and whose order means nothing to a machine [compare-by-meaning]. Talos loads kernel modules sorted by
//! name, and writes each file by itself. Only items with the same name depend on their order.

use crate::config::Config;
use crate::network::items;
use crate::schema::MAIN;
use serde_json::Value;
use std::collections::{HashMap, VecDeque};

/// The path and the JSON pointer of each list in the main document, and the field that names an item.
const NAMED: [(&str, &str, &str); 2] = [
    ("machine.files", "/machine/files", "path"),
    ("machine.kernel.modules", "/machine/kernel/modules", "name"),
];

impl Config {
    /// Puts the kernel modules and files that a machine already has into the order in which it has them. Talos would require a reboot for
    /// another order of files. New items keep their positions, and items with the same name keep their order.
    #[must_use]
    pub fn in_order_of(mut self, current: &Self) -> Self {
        for (_, pointer, field) in NAMED {
            if let Some((old, new)) = current.find(MAIN, pointer).zip(self.find(MAIN, pointer))
                && items(new).len() > 1
            {
                let ordered = reordered(items(old), items(new), field);
                self.set_field(pointer, ordered);
            }
        }
        self
    }

    /// Sorts the kernel modules and files by name, so that two orders of them are equal.
    #[must_use]
    pub fn with_sorted_lists(mut self) -> Self {
        for (_, pointer, field) in NAMED {
            if let Some(Value::Array(mut sorted)) = self.find(MAIN, pointer).cloned() {
                sorted.sort_by(|one, other| name(one, field).cmp(name(other, field)));
                self.set_field(pointer, sorted.into());
            }
        }
        self
    }
}

/// Returns the field that names the items of a list, if they have names.
pub(crate) fn naming_field(kind: &str, path: &str) -> Option<&'static str> {
    let mut lists = NAMED.into_iter();
    let (.., field) = lists.find(|(list, ..)| kind == MAIN && *list == path)?;
    Some(field)
}

/// Returns for each item of `new` its position in `old`. Items with the same name are paired in their order.
pub(crate) fn positions(old: &[Value], new: &[Value], field: &str) -> Vec<Option<usize>> {
    let mut unpaired = by_name(old, field);
    new.iter()
        .map(|item| unpaired.get_mut(name(item, field))?.pop_front())
        .collect()
}

/// Only the names move, and each takes its next declared item. Otherwise, an item could pass a new one with the same name.
fn reordered(old: &[Value], new: &[Value], field: &str) -> Value {
    let positions = positions(old, new, field);
    let mut running: Vec<usize> = positions.iter().flatten().copied().collect();
    running.sort_unstable();
    let mut running = running.into_iter();
    let mut declared = by_name(new, field);
    let ordered = new.iter().zip(positions).filter_map(|(item, position)| {
        let model = match position {
            Some(_) => old.get(running.next()?)?,
            None => item,
        };
        let next = declared.get_mut(name(model, field))?.pop_front()?;
        new.get(next).cloned()
    });
    ordered.collect()
}

fn by_name<'a>(list: &'a [Value], field: &str) -> HashMap<&'a str, VecDeque<usize>> {
    let mut found: HashMap<&str, VecDeque<usize>> = HashMap::new();
    for (position, item) in list.iter().enumerate() {
        found
            .entry(name(item, field))
            .or_default()
            .push_back(position);
    }
    found
}

fn name<'a>(item: &'a Value, field: &str) -> &'a str {
    item[field].as_str().unwrap_or_default()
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
            let found = Concealed::default().details(&files(runs), &files(declared));
            assert_eq!(found.is_empty(), runs == want, "{runs}: {declared}");
        }
    }
}
