//! Decides about snapshots of etcd: when one is due (`schedule`), whether it is whole and of its cluster (`content`), what its files are called
//! and when they are deleted (`files`), which ones a backup has (`listing`), and what its status says (`status`).

mod content;
mod files;
mod listing;
mod place;
mod record;
pub mod restored;
mod schedule;
mod status;
#[cfg(test)]
mod tests;
pub mod wiped;

pub use content::{Checker, Content, Defect, Owner};
pub use files::{
    File, check_none_skipped, expired, find_file, is_named, is_snapshot, is_taken_by, name, newest,
    objects_of, record_of,
};
pub use listing::{Listing, needs_replacement, note_listing, select_snapshot};
pub use place::{is_inside, prefix};
pub use record::{KEYS_NOT_RUNNING, KEYS_UNCHECKED, Record, RecordedKeys};
pub use schedule::{Before, afterwards, before, due, is_requested};
pub use status::{Problem, SNAPSHOTS_MAX, notices, report};
