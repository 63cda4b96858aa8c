//! Determines whether a `.sourceignore` hides a file from Flux, or a `.gitignore` from Git.
//!
//! The patterns have the syntax of `.gitignore`, and the last matching pattern decides.

use super::paths::canonical;
use std::path::Path;

/// The characters that begin a character class or an escape. This module supports neither, so it
/// cannot be sure whether a pattern with them matches.
const SPECIAL: [char; 2] = ['[', '\\'];

/// What to assume about a file if a pattern with a [`SPECIAL`] character may match it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Assumption {
    Ignored,
    Kept,
}

/// Whether a `.sourceignore` hides a file. Returns true if in doubt.
pub(super) fn may_be_ignored(file: &Path) -> bool {
    is_ignored_assuming(file, ".sourceignore", Assumption::Ignored)
}

/// Whether a `.sourceignore` hides a file. Returns false if in doubt.
pub(super) fn is_surely_ignored(file: &Path) -> bool {
    is_ignored_assuming(file, ".sourceignore", Assumption::Kept)
}

/// Whether a `.gitignore` hides a file. Returns false if in doubt.
pub(super) fn is_ignored_by_git(file: &Path) -> bool {
    is_ignored_assuming(file, ".gitignore", Assumption::Kept)
}

/// Whether a file is ignored. Tries the file called `list` in each folder from the file up to the
/// root of its repository, and the nearest one with a matching pattern decides.
fn is_ignored_assuming(file: &Path, list: &str, in_doubt: Assumption) -> bool {
    let file = canonical(file);
    for folder in file.ancestors().skip(1) {
        if let Ok(bytes) = std::fs::read(folder.join(list))
            && let Ok(relative) = file.strip_prefix(folder)
            && let Some(is_ignored) =
                last_match_ignores(&String::from_utf8_lossy(&bytes), relative, in_doubt)
        {
            return is_ignored;
        }
        if folder.join(".git").exists() {
            break;
        }
    }
    false
}

/// Returns whether the patterns of one `.sourceignore` hide a file, or `None` if no pattern
/// matches.
fn last_match_ignores(patterns: &str, file: &Path, in_doubt: Assumption) -> Option<bool> {
    let mut lines = patterns
        .lines()
        .rev()
        .map(str::trim_end)
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    // A pattern that cannot be evaluated exactly counts only if it leads to the assumed result.
    let applies = |pattern: &str, result: Assumption| {
        (result == in_doubt || !pattern.contains(SPECIAL)) && matches_path(pattern, file)
    };
    lines.find_map(|line| match line.strip_prefix('!') {
        Some(kept) => applies(kept, Assumption::Kept).then_some(false),
        None => applies(line, Assumption::Ignored).then_some(true),
    })
}

/// Whether a pattern matches a file, or a folder above it.
fn matches_path(pattern: &str, file: &Path) -> bool {
    let mut parts: Vec<&str> = pattern.split('/').filter(|part| !part.is_empty()).collect();
    if !pattern.trim_end_matches('/').contains('/') {
        parts.insert(0, "**");
    }
    if pattern.ends_with('/') {
        parts.push("*");
    }
    parts.push("**");
    let names: Vec<&str> = file
        .iter()
        .map(|name| name.to_str().unwrap_or_default())
        .collect();
    matches_all(&parts, &names, "**", matches_name)
}

/// Whether one segment of a pattern matches the name of a file or folder. The rest of the segment
/// from its first [`SPECIAL`] character on counts as `*`.
fn matches_name(pattern: &str, name: &str) -> bool {
    let pattern_chars: Vec<char> = match pattern.split_once(SPECIAL) {
        Some((start, _)) => start.chars().chain(['*']).collect(),
        None => pattern.chars().collect(),
    };
    let name_chars: Vec<char> = name.chars().collect();
    matches_all(&pattern_chars, &name_chars, '*', |wanted, actual| {
        wanted == '?' || wanted == actual
    })
}

/// Whether a pattern matches a whole sequence, without backtracking. `star` matches any number of
/// items, and `fits` compares every other part of the pattern with one item.
fn matches_all<T: Copy + PartialEq>(
    pattern: &[T],
    items: &[T],
    star: T,
    fits: impl Fn(T, T) -> bool,
) -> bool {
    // The lengths of the prefixes of `items` that the pattern matches so far, in ascending order.
    let mut ends: Vec<usize> = vec![0];
    for &part in pattern {
        let Some(&shortest) = ends.first() else {
            return false;
        };
        ends = if part == star {
            (shortest..=items.len()).collect()
        } else {
            let fitting = ends
                .into_iter()
                .filter(|&end| end < items.len() && fits(part, items[end]));
            fitting.map(|end| end + 1).collect()
        };
    }
    ends.contains(&items.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_matching_pattern_decides() {
        // Columns: the patterns, and whether they hide the file (`None` if no pattern matches).
        for (patterns, want) in [
            ("# time.yaml\n\n*.md", None),
            ("t?me.*\r\n", Some(true)),
            ("prod/", Some(true)),
            ("time.yaml/", None),
            ("/prod", None),
            ("prod/time.yaml", None),
            ("talos/**/*.yaml", Some(true)),
            ("/*\n!/talos/", Some(false)),
            ("!/talos/\n/*", Some(true)),
            ("ti[lm]e.yaml\n![ab]", Some(true)),
        ] {
            assert_eq!(
                last_match_ignores(
                    patterns,
                    Path::new("talos/prod/time.yaml"),
                    Assumption::Ignored
                ),
                want,
                "{patterns}"
            );
        }
    }
}
