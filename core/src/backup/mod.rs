//! Decides about snapshots of etcd: when one is due (`schedule`), whether it is whole and of its cluster (`content`), what its files are called
//! and when they are deleted (`files`), and what the status of a TalosEtcdBackup says (`status`).

mod content;
mod files;
mod place;
pub mod restored;
mod schedule;
mod status;
#[cfg(test)]
mod tests;

pub use content::{Checker, Content, Defect, Owner};
pub use files::{File, expired, is_snapshot, name, newest, objects_of, record_of};
pub use place::{is_inside, prefix};
pub use schedule::{Before, before, due, is_requested};
pub use status::{Problem, SNAPSHOTS_MAX, notices, report};
