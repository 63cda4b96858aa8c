//! The table of the object summaries that one user may read. Each of the user's browser tabs reads
//! it at its own pace.
//!
//! Each entry has the version of its last change. A tab gets the entries that are newer than its
//! cursor, so a slow tab skips to the latest state and needs no queue. Sending these entries once,
//! in the order of their keys, is called a pass. A pass may take several messages.

use crate::ui::summary::Summary;
use connectrpc::ConnectError;
use ichor_api::{Objects, Reference, WatchObjectsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of objects in a message.
const OBJECTS_PER_MESSAGE: usize = 500;
/// Maximum number of removals that the table remembers. Beyond that it forgets them all, and a tab
/// that has missed any gets all objects again.
const REMOVALS_MAX: usize = 1000;

/// A kind and a name.
pub type Key = (&'static str, Arc<str>);

struct Entry {
    /// The version of the table at the last change of this entry.
    version: u64,
    /// `None` if the object was removed.
    summary: Option<Box<Summary>>,
}

/// The summaries of all objects that one user may read.
#[derive(Default)]
pub struct Table {
    entries: BTreeMap<Key, Entry>,
    /// Increases with each change of an entry.
    version: u64,
    /// Number of removals since the table last forgot them.
    removed: usize,
    /// Removals up to this version are forgotten.
    forgotten_up_to: u64,
    /// Whether every kind has been listed once.
    pub synced: bool,
    /// The version at which `synced` became true.
    synced_version: u64,
    /// The error of a watch that is failing. Empty while all watches work.
    pub outage: String,
    /// Why the table is no longer kept up to date.
    pub fatal_error: Option<ConnectError>,
}

/// How far a tab has read.
#[derive(Default)]
pub struct Cursor {
    /// The tab has all changes up to this version. `None` before the first message.
    seen: Option<u64>,
    /// Set while a pass through the table needs more messages. It holds the version at the start of
    /// the pass, and the last key that was sent.
    pass: Option<(u64, Key)>,
}

impl Cursor {
    /// Whether the tab has not received a message yet.
    pub fn is_new(&self) -> bool {
        self.seen.is_none()
    }

    /// Whether no pass through the table is in progress.
    pub fn is_between_passes(&self) -> bool {
        self.pass.is_none()
    }
}

impl Table {
    /// Stores a summary, or removes the object for `None`. Returns whether the table has changed.
    pub fn set(&mut self, key: Key, summary: Option<Summary>) -> bool {
        let stored = self
            .entries
            .get(&key)
            .and_then(|entry| entry.summary.as_deref());
        if stored == summary.as_ref() {
            return false;
        }
        self.version += 1;
        self.removed += usize::from(summary.is_none());
        let entry = Entry {
            version: self.version,
            summary: summary.map(Box::new),
        };
        self.entries.insert(key, entry);
        if self.removed > REMOVALS_MAX {
            self.entries.retain(|_, entry| entry.summary.is_some());
            self.removed = 0;
            self.forgotten_up_to = self.version;
        }
        true
    }

    /// Notes that every kind has been listed.
    pub(crate) fn mark_synced(&mut self) {
        self.synced = true;
        self.synced_version = self.version;
    }

    /// Returns the summaries of one kind, without the removed objects.
    pub fn of_kind(&self, kind: &'static str) -> impl Iterator<Item = (&Key, &Summary)> {
        self.entries
            .range((kind, Arc::from(""))..)
            .take_while(move |((entry_kind, _), _)| *entry_kind == kind)
            .filter_map(|(key, entry)| Some((key, entry.summary.as_deref()?)))
    }

    /// Returns all summaries. Fails if they may be stale, because a watch has ended or is failing.
    pub fn all(&self) -> Result<Objects, ConnectError> {
        if let Some(error) = &self.fatal_error {
            return Err(error.clone());
        }
        if !self.outage.is_empty() {
            return Err(ConnectError::unavailable(&self.outage));
        }
        let mut objects = Objects::default();
        for summary in self
            .entries
            .values()
            .filter_map(|entry| entry.summary.as_deref())
        {
            summary.clone().add_to(&mut objects);
        }
        Ok(objects)
    }

    /// Returns the next message for a tab, and advances its cursor. A message has at most
    /// [`OBJECTS_PER_MESSAGE`] entries.
    pub(crate) fn next_message(
        &self,
        cursor: &mut Cursor,
    ) -> Result<WatchObjectsResponse, ConnectError> {
        use std::ops::Bound::{Excluded, Unbounded};
        if let Some(error) = &self.fatal_error {
            return Err(error.clone());
        }
        let mut message = WatchObjectsResponse {
            outage: self.outage.clone(),
            ..WatchObjectsResponse::default()
        };
        // A tab starts from scratch if it is new, or has missed a removal that is forgotten.
        message.restart = cursor.is_between_passes()
            && cursor.seen.is_none_or(|seen| seen < self.forgotten_up_to);
        let seen = if message.restart {
            0
        } else {
            cursor.seen.unwrap_or_default()
        };
        let (pass_start_version, from) = match cursor.pass.take() {
            Some((pass_start_version, last_key)) => (pass_start_version, Excluded(last_key)),
            None => (self.version, Unbounded),
        };
        let changed = self
            .entries
            .range((from, Unbounded))
            .filter(|(_, entry)| entry.version > seen);
        let mut objects = Objects::default();
        for ((key, entry), count) in changed.take(OBJECTS_PER_MESSAGE).zip(1..) {
            let (kind, name) = key;
            match &entry.summary {
                Some(summary) => Summary::clone(summary).add_to(&mut objects),
                None => message.removed.push(Reference {
                    kind: (*kind).to_owned(),
                    name: name.to_string(),
                    ..Reference::default()
                }),
            }
            // If the message is full, the pass continues after this key in the next message.
            cursor.pass = (count == OBJECTS_PER_MESSAGE).then(|| (pass_start_version, key.clone()));
        }
        // A finished pass only covers the changes up to its start. An entry may have changed after
        // the pass went by its key.
        cursor.seen = Some(if cursor.is_between_passes() {
            pass_start_version
        } else {
            seen
        });
        message.objects = objects.into();
        message.synced =
            self.synced && cursor.is_between_passes() && pass_start_version >= self.synced_version;
        Ok(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt as _, SeedableRng as _};

    #[test]
    fn a_tab_ends_with_the_content_of_the_table_however_late_it_reads() {
        for seed in 0..20 {
            let mut random = rand::rngs::StdRng::seed_from_u64(seed);
            let mut table = Table::default();
            let mut cursor = Cursor::default();
            let mut tab = BTreeMap::new();
            let mut read = |table: &Table| {
                let message = table.next_message(&mut cursor).expect("a message");
                if message.restart {
                    tab.clear();
                }
                tab.retain(|name, _| message.removed.iter().all(|removed| removed.name != *name));
                tab.extend(
                    message
                        .objects
                        .machines
                        .iter()
                        .map(|machine| (machine.name.clone(), Summary::Machine(machine.clone()))),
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
            table.mark_synced();
            while !read(&table) {}
            assert!(
                tab.values()
                    .eq(table.of_kind("TalosMachine").map(|(_, summary)| summary)),
                "seed {seed}"
            );
        }
    }
}
