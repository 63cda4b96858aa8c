//! Tells the files that may have objects from the other entries of a folder.

use crate::runtime::file;
use std::path::{Path, PathBuf};
use walkdir::{DirEntry, WalkDir};

pub(super) fn canonical(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

pub(super) fn has_objects(path: &Path) -> bool {
    has_extension(path) && !is_hidden(path) && path.is_file()
}

pub(super) fn has_extension(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    ["yaml", "yml", "json"]
        .iter()
        .any(|it| extension.eq_ignore_ascii_case(it))
}

pub(super) fn is_hidden(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default();
    name.as_encoded_bytes().starts_with(b".")
}

/// Returns the files below a folder, including hidden ones. Links to folders are not followed.
pub(super) fn all_files(folder: &Path) -> Vec<PathBuf> {
    let entries = WalkDir::new(folder).into_iter();
    let entries = entries.filter_entry(|entry| entry.file_name() != ".git");
    // Git cannot add a folder that cannot be listed, so no tool gets its files.
    let paths = entries.flatten().map(DirEntry::into_path);
    paths.filter(|path| path.is_file()).collect()
}

pub(super) fn mentions(path: &Path, words: &str) -> bool {
    path.is_file() && file::read(path).is_ok_and(|text| text.contains(words))
}
