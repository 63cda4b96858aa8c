//! Determines whether a `.sourceignore` hides a file from Flux, or a `.gitignore` from Git.

use super::paths::canonical;
use ignore::gitignore::GitignoreBuilder;
use std::path::Path;

/// Whether a `.sourceignore` hides a file.
pub(super) fn is_ignored_by_flux(file: &Path) -> bool {
    // Flux takes a byte order mark for a part of the first pattern.
    is_ignored(file, ".sourceignore", |text| text)
}

/// Whether a `.gitignore` hides a file.
pub(super) fn is_ignored_by_git(file: &Path) -> bool {
    is_ignored(file, ".gitignore", |text| {
        text.trim_start_matches('\u{feff}')
    })
}

/// Whether a file is ignored. Tries the file called `list` in each folder from the file up to the
/// root of its repository, and the nearest one with a matching pattern decides.
fn is_ignored(file: &Path, list: &str, patterns_of: fn(&str) -> &str) -> bool {
    let file = canonical(file);
    for folder in file.ancestors().skip(1) {
        if let Ok(bytes) = std::fs::read(folder.join(list))
            && let Ok(relative) = file.strip_prefix(folder)
            && let Some(is_ignored) =
                last_match_ignores(patterns_of(&String::from_utf8_lossy(&bytes)), relative)
        {
            return is_ignored;
        }
        if folder.join(".git").exists() {
            break;
        }
    }
    false
}

/// Returns whether the patterns of one list hide a file, or `None` if no pattern matches.
///
/// In Flux, the last pattern that matches the file or any folder above it decides. A matcher for the
/// whole list would prefer a match of the file, so each pattern gets its own matcher.
fn last_match_ignores(patterns: &str, file: &Path) -> Option<bool> {
    patterns.lines().rev().find_map(|pattern| {
        // Flux and Git read braces literally, and not as alternatives.
        let pattern = pattern.replace('{', r"\{").replace('}', r"\}");
        // An invalid pattern matches nothing.
        let matcher = GitignoreBuilder::new(".")
            .add_line(None, &pattern)
            .ok()?
            .build()
            .ok()?;
        // The folder of the list itself is no candidate, or `*/` would match every file.
        file.ancestors()
            .filter(|path| !path.as_os_str().is_empty())
            .find_map(|path| {
                let found = matcher.matched(path, path != file);
                found.inner().map(|glob| !glob.is_whitelist())
            })
    })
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
            ("!*.yaml\nprod/", Some(true)),
            ("ti[lm]e.yaml\n![ab]", Some(true)),
            ("ti[ab]e.yaml", None),
            ("*.{yaml,yml}", None),
            ("time.yaml\n![z-a]", Some(true)),
        ] {
            let file = Path::new("talos/prod/time.yaml");
            assert_eq!(last_match_ignores(patterns, file), want, "{patterns}");
        }
        for (patterns, want) in [("*/", None), ("/*/", None), ("*\n!*/", Some(true))] {
            let beside_list = Path::new("cluster.yaml");
            assert_eq!(
                last_match_ignores(patterns, beside_list),
                want,
                "{patterns}"
            );
        }
    }
}
