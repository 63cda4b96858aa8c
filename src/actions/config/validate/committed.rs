//! Determines whether Git would commit a file.

use super::paths::canonical;
use super::sourceignore;
use std::path::Path;
use std::process::{Command, Stdio};

/// Whether `git add` would take a file, or Git tracks it already.
///
/// Outside a repository, and on a computer without Git, the `.gitignore` files decide. Such a
/// folder may become a repository, or be a copy of one. A pipe is never committed.
pub(super) fn would_be_committed(path: &Path) -> bool {
    let file = canonical(path);
    file.is_file() && !ask_git(&file).unwrap_or_else(|| sourceignore::is_ignored_by_git(&file))
}

/// Returns whether Git ignores a file, or `None` if Git cannot tell. Unlike the `.gitignore` files,
/// Git knows the user's own patterns, and the files that it tracks despite a pattern.
fn ask_git(file: &Path) -> Option<bool> {
    let status = Command::new("git")
        .args(["-c", "core.fsmonitor=false", "check-ignore", "--quiet"])
        .arg(Path::new(".").join(file.file_name()?))
        .current_dir(file.parent()?)
        // A hook of Git has these variables, with paths that are relative to another folder.
        .env_remove("GIT_DIR")
        .env_remove("GIT_INDEX_FILE")
        .env_remove("GIT_WORK_TREE")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    match status.ok()?.code()? {
        0 => Some(true),
        1 => Some(false),
        _ => None,
    }
}
