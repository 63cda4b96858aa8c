//! Moves patches to the format of contract v1.14, and proves that each machine keeps its settings [migrate-with-proof].
//!
//! `table` says what becomes of each old field, `rewrite` moves its lines, and `proof` compares the settings before and after. [`plan`] does this
//! for the patches of a cluster, and [`plan_files`] for files.

mod command_line;
mod effective;
mod files;
mod generated;
mod manifest;
mod outline;
mod plan;
mod proof;
mod redact;
mod report;
mod rewrite;
mod saved;
mod table;
#[cfg(test)]
mod tests;
mod variables;

pub use command_line::{lost_arguments, may_use_grub};
pub use files::{File, plan_files};
pub use plan::{Change, Options, Plan, Subject, plan};
pub use report::Report;
pub use saved::Saved;
pub use table::{CONTRACT, PARTS, Part};
