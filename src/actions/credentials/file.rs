//! Finds, reads and replaces the talosconfig and the kubeconfig of a user.

use super::Server;
use crate::actions::api::object::random_name;
use crate::runtime::{api_server, file};
use anyhow::{Context as _, anyhow, ensure};
use serde_json::{Map, Value};
use serde_saphyr::DuplicateKeyPolicy;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
#[cfg(unix)]
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// Maximum number of symbolic links to follow. Linux has the same limit.
const MAX_LINKS: usize = 40;

/// Returns talosctl's folder: `TALOS_HOME` if that is an absolute path, otherwise `~/.talos`.
pub fn talos_folder() -> anyhow::Result<PathBuf> {
    match std::env::var_os("TALOS_HOME").map(PathBuf::from) {
        Some(folder) if folder.is_absolute() => Ok(folder),
        _ => Ok(home()?.join(".talos")),
    }
}

/// Returns the path in `TALOSCONFIG`, or else the file `config` in talosctl's folder.
pub fn default_talosconfig() -> anyhow::Result<PathBuf> {
    match std::env::var_os("TALOSCONFIG") {
        Some(path) if !path.is_empty() => Ok(path.into()),
        _ => Ok(talos_folder()?.join("config")),
    }
}

/// Returns the file to which kubectl adds entries, and the other files that it reads.
pub(super) fn default_kubeconfigs() -> anyhow::Result<(PathBuf, Vec<PathBuf>)> {
    let mut files = api_server::listed_files();
    let first_existing = files.iter().find(|file| file.exists());
    let Some(chosen) = first_existing.or(files.last()).cloned() else {
        return Ok((home()?.join(".kube/config"), files));
    };
    files.retain(|file| *file != chosen);
    Ok((chosen, files))
}

fn home() -> anyhow::Result<PathBuf> {
    std::env::home_dir().context("your home folder is not known; set HOME")
}

/// Edits the YAML document in a file, and creates the file if it is missing. After an error, the
/// file is unchanged. `server` says whether the file is a talosconfig or a kubeconfig.
pub(super) fn change<T>(
    path: &Path,
    server: &Server,
    edit: impl FnOnce(&mut Value) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let lock_and_edit = || {
        let path = follow_links(path)?;
        if let Ok(found) = path.metadata() {
            ensure!(found.is_file(), "it is not a regular file");
            ensure!(!found.permissions().readonly(), "it is read-only");
        }
        // Lock the folder, because concurrent commands would overwrite each other's contexts. A
        // failure to lock is ignored, because some file systems have no locks.
        let _lock =
            File::open(create_folder(&path)?).and_then(|folder| folder.lock().map(|()| folder));
        let mut document = parse(&path, server)?;
        let result = edit(&mut document)?;
        write_private(&path, &format(&document)?)?;
        anyhow::Ok(result)
    };
    lock_and_edit().with_context(|| format!("the context cannot be added to {}", path.display()))
}

/// Reads the YAML document in a file. A missing or empty file gives null.
pub(super) fn read(path: &Path, server: &Server) -> anyhow::Result<Value> {
    parse(path, server).with_context(|| format!("reading {}", path.display()))
}

/// Returns the mapping in a file, or null if the file is missing or empty.
///
/// A syntax error is reported only by its line number, because the parser's own message quotes
/// lines that may contain private keys.
fn parse(path: &Path, server: &Server) -> anyhow::Result<Value> {
    let text = match file::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Value::Null),
        read => read?,
    };
    // talosctl reads YAML 1.2. kubectl reads YAML 1.1, and accepts repeated keys.
    let is_talos = matches!(server, Server::Talos(_));
    let options = serde_saphyr::options! {
        duplicate_keys: if is_talos { DuplicateKeyPolicy::Error } else { DuplicateKeyPolicy::LastWins },
        strict_booleans: is_talos,
        leading_zero_numbers_as_strings: true,
        underscored_numbers_as_strings: true,
    };
    let parsed = serde_saphyr::from_multiple_with_options(&text, options);
    let mut documents: Vec<Map<String, Value>> = parsed.map_err(|error| {
        let line_hint = error.location().map(|at| format!(" (line {})", at.line()));
        anyhow!(
            "it is not a valid YAML mapping{}",
            line_hint.unwrap_or_default()
        )
    })?;
    ensure!(
        documents.len() < 2,
        "it has several YAML documents, of which talosctl and kubectl read only the first"
    );
    Ok(documents.pop().map_or(Value::Null, Value::Object))
}

/// Formats a document with one line for each value.
pub(super) fn format(document: &Value) -> anyhow::Result<String> {
    let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
    Ok(serde_saphyr::to_string_with_options(document, options)?)
}

/// Creates or replaces a file atomically, so that only its owner can read it. If `path` is a
/// symbolic link, the link stays and its target is replaced.
pub fn write_private(path: &Path, text: &str) -> io::Result<()> {
    let path = follow_links(path)?;
    let temporary = create_folder(&path)?.join(random_name(".ichor-"));
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    options.mode(0o600);
    let mut file = options.write(true).create_new(true).open(&temporary)?;
    // Keep the owner of the old file, which under sudo would otherwise become root. A failure is
    // ignored, because only root may change the owner.
    #[cfg(unix)]
    if let Ok(old) = path.metadata() {
        std::os::unix::fs::fchown(&file, Some(old.uid()), Some(old.gid())).ok();
    }
    let written = file
        .write_all(text.as_bytes())
        .and_then(|()| file.sync_all())
        .and_then(|()| fs::rename(&temporary, &path));
    if written.is_err() {
        fs::remove_file(&temporary).ok();
    }
    written
}

/// Follows symbolic links. Unlike with `canonicalize`, the target may be missing.
fn follow_links(path: &Path) -> io::Result<PathBuf> {
    let mut path = std::path::absolute(path)?;
    for _ in 0..MAX_LINKS {
        // Stop at a link to a pipe, such as /dev/stdout, because its target is not a path.
        let is_special = path.metadata().is_ok_and(|metadata| !metadata.is_file());
        match (fs::read_link(&path), path.parent()) {
            (Ok(target), Some(folder)) if !is_special => path = folder.join(target),
            _ => return Ok(path),
        }
    }
    Err(io::Error::other("its symbolic links form a loop"))
}

/// Creates the folder of a file if it is missing, and returns it.
fn create_folder(path: &Path) -> io::Result<&Path> {
    let folder = path.parent().unwrap_or(path);
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    builder.mode(0o700);
    builder.recursive(true).create(folder)?;
    Ok(folder)
}
