//! Picks the entries that are news to the reader of a watch.

use super::Progress;
use super::entries::{Entry, Pace, Subject};
use super::tone::Tone;
use std::collections::BTreeMap;

/// What the reader of a watch knows.
#[derive(Clone, Debug, Default)]
pub struct Journal {
    /// The last entry of each object. `None` before the first reading.
    known: Option<BTreeMap<Subject, Entry>>,
}

impl Journal {
    /// Adds a reading, and returns the entries whose state has changed. Of the first reading, it
    /// returns only the objects with work.
    pub fn add<'a>(&mut self, progress: &'a Progress) -> Vec<&'a Entry> {
        let is_first = self.known.is_none();
        let known = self.known.get_or_insert_default();
        let mut news = Vec::new();
        for (subject, entry) in &progress.entries {
            let last = known.insert(subject.clone(), entry.clone());
            let is_news = if is_first {
                entry.pace != Pace::Idle || entry.tone == Tone::Working
            } else {
                last.is_none_or(|last| last.state != entry.state)
            };
            if is_news && !entry.is_silent {
                news.push((subject, entry));
            }
        }
        // What has ended comes before what begins. A job begins before its machines, and ends after them.
        news.sort_by_key(|(subject, entry)| {
            let begins = entry.tone == Tone::Working;
            (begins, subject.is_machine() == begins, &entry.state)
        });
        news.into_iter().map(|(_, entry)| entry).collect()
    }
}
