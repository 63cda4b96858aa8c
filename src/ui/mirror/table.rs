//! The summaries, each with the number of its last change. A slow tab gets only the latest state, and needs no queue.

use crate::ui::summary::Summary;
use connectrpc::ConnectError;
use ichor_api::{Objects, Reference, WatchObjectsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of objects in a message.
const CHUNK: usize = 500;
/// Maximum number of removals that are remembered. A tab that has missed more gets all objects again.
const REMOVED_MAX: usize = 1000;

/// A kind and a name.
pub type Key = (&'static str, Arc<str>);

#[derive(Default)]
pub struct Table {
    /// `None` stands for an object that was removed.
    entries: BTreeMap<Key, (u64, Option<Box<Summary>>)>,
    version: u64,
    removed: usize,
    /// Removals up to this version are forgotten.
    forgotten: u64,
    pub synced: bool,
    /// The version with which it became synced.
    listed: u64,
    pub outage: String,
    /// Why the table is no longer kept up to date.
    pub end: Option<ConnectError>,
}

/// How far a tab has read.
#[derive(Default)]
pub struct Cursor {
    /// It has all changes up to this version.
    seen: Option<u64>,
    /// The version at the start of an unfinished pass through the table, and the last key that was sent.
    pass: Option<(u64, Key)>,
}

impl Cursor {
    pub fn is_new(&self) -> bool {
        self.seen.is_none()
    }

    pub fn is_drained(&self) -> bool {
        self.pass.is_none()
    }
}

impl Table {
    /// Stores or removes a summary. Returns whether that is a change.
    pub fn set(&mut self, key: Key, summary: Option<Summary>) -> bool {
        if self.entries.get(&key).and_then(|it| it.1.as_deref()) == summary.as_ref() {
            return false;
        }
        self.version += 1;
        self.removed += usize::from(summary.is_none());
        self.entries
            .insert(key, (self.version, summary.map(Box::new)));
        if self.removed > REMOVED_MAX {
            self.entries.retain(|_, it| it.1.is_some());
            (self.removed, self.forgotten) = (0, self.version);
        }
        true
    }

    /// Notes that every kind has been listed.
    pub fn sync(&mut self) {
        (self.synced, self.listed) = (true, self.version);
    }

    pub fn of_kind(&self, kind: &'static str) -> impl Iterator<Item = (&Key, &Summary)> {
        let entries = self
            .entries
            .range((kind, Arc::from(""))..)
            .take_while(move |it| it.0.0 == kind);
        entries.filter_map(|(key, (_, summary))| Some((key, summary.as_deref()?)))
    }

    /// Returns all summaries, unless they are out of date.
    pub fn all(&self) -> Result<Objects, ConnectError> {
        let outage = (!self.outage.is_empty()).then(|| ConnectError::unavailable(&self.outage));
        let mut objects = Objects::default();
        for summary in self.entries.values().filter_map(|it| it.1.as_deref()) {
            summary.clone().add_to(&mut objects);
        }
        self.end.clone().or(outage).map_or(Ok(objects), Err)
    }

    /// Returns the next message for a tab.
    pub fn next(&self, cursor: &mut Cursor) -> Result<WatchObjectsResponse, ConnectError> {
        use std::ops::Bound::{Excluded, Unbounded};
        if let Some(error) = &self.end {
            return Err(error.clone());
        }
        let mut message = WatchObjectsResponse {
            outage: self.outage.clone(),
            ..WatchObjectsResponse::default()
        };
        message.restart =
            cursor.is_drained() && cursor.seen.is_none_or(|seen| seen < self.forgotten);
        let seen = cursor.seen.filter(|_| !message.restart).unwrap_or_default();
        let (began, from) = cursor
            .pass
            .take()
            .map_or((self.version, Unbounded), |(began, key)| {
                (began, Excluded(key))
            });
        let changed = self
            .entries
            .range((from, Unbounded))
            .filter(|it| it.1.0 > seen);
        let mut objects = Objects::default();
        for ((key, (_, summary)), count) in changed.take(CHUNK).zip(1..) {
            match summary {
                Some(summary) => Summary::clone(summary).add_to(&mut objects),
                None => message.removed.push(Reference {
                    kind: key.0.to_owned(),
                    name: key.1.to_string(),
                    ..Reference::default()
                }),
            }
            cursor.pass = (count == CHUNK).then(|| (began, key.clone()));
        }
        cursor.seen = Some(if cursor.is_drained() { began } else { seen });
        message.objects = objects.into();
        message.synced = self.synced && cursor.is_drained() && began >= self.listed;
        Ok(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{Rng as _, SeedableRng as _};

    #[test]
    fn a_tab_ends_with_the_content_of_the_table_however_late_it_reads() {
        for seed in 0..20 {
            let mut random = rand::rngs::StdRng::seed_from_u64(seed);
            let (mut table, mut cursor) = (Table::default(), Cursor::default());
            let mut tab = BTreeMap::new();
            let mut read = |table: &Table| {
                let message = table.next(&mut cursor).expect("a message");
                if message.restart {
                    tab.clear();
                }
                tab.retain(|name, _| message.removed.iter().all(|it| it.name != *name));
                tab.extend(
                    message
                        .objects
                        .machines
                        .iter()
                        .map(|it| (it.name.clone(), Summary::Machine(it.clone()))),
                );
                message.synced
            };
            for _ in 0..8 {
                for _ in 0..random.random_range(0..2000) {
                    let name = random.random_range(0..1500).to_string();
                    let machine = ichor_api::Machine {
                        name: name.clone(),
                        hostname: random.random::<u8>().to_string(),
                        ..Default::default()
                    };
                    table.set(
                        ("TalosMachine", name.into()),
                        random.random_bool(0.7).then_some(Summary::Machine(machine)),
                    );
                }
                read(&table);
            }
            table.sync();
            while !read(&table) {}
            assert!(
                tab.values()
                    .eq(table.of_kind("TalosMachine").map(|it| it.1)),
                "seed {seed}"
            );
        }
    }
}
