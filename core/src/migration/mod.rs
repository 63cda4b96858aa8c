//! Moves patches to the format of contract v1.14, and proves that each machine keeps its settings [migrate-with-proof].
//!
//! `table` says what becomes of each old field, `rewrite` moves its lines, `scenes` says which machines need them, and `proof` compares the
//! settings before and after. [`plan`] does this for the patches of a cluster, and [`plan_files`] for files.

mod command_line;
mod effective;
mod files;
mod generated;
mod manifest;
mod notes;
mod objects;
mod omitted;
mod outline;
mod plan;
mod proof;
mod redact;
mod report;
mod rewrite;
mod saved;
mod scenes;
mod secrets;
mod table;
#[cfg(test)]
mod tests;
mod variables;

pub use command_line::{lost_arguments, may_use_grub};
pub use effective::changed_settings;
pub use files::{has_old_patch, plan_files};
pub use manifest::File;
pub use plan::{Change, Options, Origin, Plan, Subject, plan};
pub use report::Report;
pub use saved::Saved;
pub use table::{CONTRACT, PARTS, Part};
