//! Keeps files with keys out of Git.

use anyhow::{Context as _, ensure};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns whether Git ignores a file, or `None` if Git cannot tell, as outside a repository. Unlike the
/// `.gitignore` files, Git knows the user's own patterns, and the files that it tracks despite a pattern.
pub fn is_ignored(file: &Path) -> Option<bool> {
    ask(&["check-ignore", "--quiet"], file)
}

/// Runs a command of Git whose exit code answers a question about a file.
fn ask(question: &[&str], file: &Path) -> Option<bool> {
    let file = std::path::absolute(file).ok()?;
    // The folder of a new file may not exist yet.
    let folder = file.ancestors().skip(1).find(|folder| folder.is_dir())?;
    let status = Command::new("git")
        .args(["-c", "core.fsmonitor=false"])
        .args(question)
        .arg(Path::new(".").join(file.strip_prefix(folder).ok()?))
        .current_dir(folder)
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

/// Makes Git ignore a file that is about to get keys, if it is in a repository. Fails if Git tracks it.
pub fn keep_out(file: &Path) -> anyhow::Result<()> {
    // Keys are written to the target of a link.
    let file = std::fs::canonicalize(file).or_else(|_| std::path::absolute(file))?;
    let (Some(false), Some(folder), Some(name)) =
        (is_ignored(&file), file.parent(), file.file_name())
    else {
        return Ok(());
    };
    let is_tracked = ["--literal-pathspecs", "ls-files", "--error-unmatch"];
    ensure!(
        ask(&is_tracked, &file) != Some(true),
        "Git tracks {}, and would commit its keys; name another file",
        file.display()
    );
    let gitignore = folder.join(".gitignore");
    std::fs::create_dir_all(folder)
        .and_then(|()| add_to_gitignore(&gitignore, &[&name.to_string_lossy()]))
        .with_context(|| format!("writing {}", gitignore.display()))
}

/// Adds the names of files to the `.gitignore` of their folder, which may have the user's own patterns.
pub fn add_to_gitignore(gitignore: &Path, names: &[&str]) -> io::Result<()> {
    let mut text = match std::fs::read_to_string(gitignore) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        read => read?,
    };
    for name in names {
        let mut pattern = "/".to_owned();
        for sign in name.chars() {
            pattern.extend(r"\*?[ ".contains(sign).then_some('\\'));
            pattern.push(sign);
        }
        if text == "*\n" || text.lines().any(|line| line == pattern) {
            continue;
        }
        if !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        text.extend([&pattern, "\n"]);
    }
    std::fs::write(gitignore, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_added_once_to_an_existing_list() {
        for (before, want) in [
            (None, "/secrets.yaml\n/kubeconfig\n"),
            (Some("notes"), "notes\n/secrets.yaml\n/kubeconfig\n"),
            (Some("/kubeconfig\r\n"), "/kubeconfig\r\n/secrets.yaml\n"),
            (Some("*\n"), "*\n"),
        ] {
            let folder = tempfile::tempdir().expect("a folder");
            let path = folder.path().join(".gitignore");
            if let Some(text) = before {
                std::fs::write(&path, text).expect("a file");
            }
            for _ in 0..2 {
                add_to_gitignore(&path, &["secrets.yaml", "kubeconfig"]).expect("a write");
            }
            assert_eq!(std::fs::read_to_string(&path).expect("a file"), want);
        }
    }

    #[test]
    fn git_picks_up_no_file_with_keys() {
        let folder = tempfile::tempdir().expect("a folder");
        let git = |arguments: &[&str]| {
            let output = Command::new("git")
                .args(arguments)
                .current_dir(&folder)
                .output();
            String::from_utf8(output.expect("Git").stdout).expect("text")
        };
        keep_out(&folder.path().join("config.yaml")).expect("no repository");
        assert_eq!(std::fs::read_dir(&folder).expect("a folder").count(), 0);

        git(&["init", "--quiet"]);
        let tracked = folder.path().join("tracked.yaml");
        std::fs::write(&tracked, "").expect("a file");
        git(&["add", "-A"]);
        let refusal = keep_out(&tracked).expect_err("a tracked file").to_string();
        assert!(refusal.contains("name another file"), "{refusal}");
        assert!(!folder.path().join(".gitignore").exists());

        for name in ["config.yaml", "new/cp [1].yaml"] {
            let file = folder.path().join(name);
            keep_out(&file).expect(name);
            std::fs::write(file, "keys").expect("a file");
        }
        git(&["add", "-A"]);
        assert_eq!(
            git(&["ls-files"]),
            ".gitignore\nnew/.gitignore\ntracked.yaml\n"
        );
    }
}
