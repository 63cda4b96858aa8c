//! Helpers that classify and list the files of a folder with manifests.

use crate::runtime::file;
use std::path::{Path, PathBuf};
use walkdir::{DirEntry, WalkDir};

/// Returns the canonical form of a path, or the path itself if it cannot be resolved.
pub(super) fn canonical(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Whether a path is a YAML or JSON file that is not hidden, and so may contain objects.
pub(super) fn is_visible_manifest(path: &Path) -> bool {
    has_manifest_extension(path) && !is_hidden(path) && path.is_file()
}

/// Whether a path has the extension of a YAML or JSON file, in any letter case.
pub(super) fn has_manifest_extension(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    ["yaml", "yml", "json"]
        .iter()
        .any(|known| extension.eq_ignore_ascii_case(known))
}

pub(super) fn is_hidden(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default();
    name.as_encoded_bytes().starts_with(b".")
}

/// Returns the files below a folder, including hidden ones. Links to folders are not followed.
pub(super) fn all_files(folder: &Path) -> Vec<PathBuf> {
    WalkDir::new(folder)
        .into_iter()
        .filter_entry(|entry| entry.file_name() != ".git")
        // Ignore folders that cannot be listed. Git cannot add them, so no tool gets their files.
        .flatten()
        .map(DirEntry::into_path)
        .filter(|path| path.is_file())
        .collect()
}

/// Whether a path is a readable file that contains `words`.
pub(super) fn mentions(path: &Path, words: &str) -> bool {
    path.is_file() && file::read(path).is_ok_and(|text| text.contains(words))
}
