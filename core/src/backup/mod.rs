//! The rules for snapshots of etcd.
//!
//! - `schedule` decides when a snapshot is due.
//! - `content` checks that a snapshot is intact and belongs to its cluster.
//! - `record` defines the JSON file that is stored with each snapshot, and describes it.
//! - `files` names the files of a snapshot, and applies the retention.
//! - `place` says where a backup stores its files.
//! - `listing` and `status` build the status of a TalosEtcdBackup.
//! - [`wiped`] and [`restored`] build the statuses during and after a restore.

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

pub use content::{Checker, Content, Owner};
pub use files::{
    File, check_none_skipped, choose_newest, expired, find_file, is_named, is_snapshot,
    is_taken_by, name, objects_file_name, record_file_name,
};
pub use listing::{
    Listing, apply_listing, lacks_first_snapshot, may_have_snapshot_of, needs_replacement,
    select_snapshot,
};
pub use place::{is_inside, prefix};
pub use record::{KEYS_NOT_RUNNING, KEYS_UNCHECKED, Record, RecordedKeys};
pub use schedule::{
    SnapshotNeed, due, is_requested, snapshot_before_end, snapshot_before_start, snapshot_warning,
};
pub use status::{Problem, SNAPSHOTS_MAX, notices, report};
