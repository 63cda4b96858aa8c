//! Folders of objects on disk and in Git.

pub(super) mod folder;
pub mod git_folder;
