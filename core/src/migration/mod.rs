//! Migrates patches to a newer contract, and proves that each machine keeps its
//! settings [migrate-with-proof].
//!
//! The old format has most settings in one main document. The new format has a separate document
//! for each topic. `table` says what becomes of each old field, and `rewrite` moves the field's
//! lines. `exact` adds what the merges of contract v1.15 need. `scenes` decides which machines need the new lines, and `proof` compares the settings
//! before and after.
//!
//! [`plan()`] migrates the patches of one cluster. [`plan_files`] migrates files, which hold either
//! Ichor's objects or plain Talos patches for talosctl.

mod command_line;
mod edit;
mod effective;
mod exact;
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
pub use plan::{Options, Origin, Subject, plan};
pub use report::Report;
pub use saved::Saved;
pub use table::{PARTS, TARGETS};
