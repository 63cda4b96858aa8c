//! Determines whether Git would commit a file.

use super::paths::canonical;
use super::sourceignore;
use crate::runtime::git;
use std::path::Path;

/// Whether `git add` would take a file, or Git tracks it already.
///
/// Outside a repository, and on a computer without Git, the `.gitignore` files decide. Such a
/// folder may become a repository, or be a copy of one. A pipe is never committed.
pub(super) fn would_be_committed(path: &Path) -> bool {
    let file = canonical(path);
    file.is_file()
        && !git::is_ignored(&file).unwrap_or_else(|| sourceignore::is_ignored_by_git(&file))
}
