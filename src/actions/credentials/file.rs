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

/// Maximum number of symbolic links that lead to a file, as in Linux.
const LINKS: usize = 40;

/// Returns the folder of talosctl.
pub fn talos_folder() -> anyhow::Result<PathBuf> {
    let named = std::env::var_os("TALOS_HOME").map(PathBuf::from);
    let named = named.filter(|folder| folder.is_absolute());
    named.map_or_else(|| Ok(home()?.join(".talos")), Ok)
}

/// Returns the file in `TALOSCONFIG`, or else the one in the folder of talosctl.
pub fn default_talosconfig() -> anyhow::Result<PathBuf> {
    let named = std::env::var_os("TALOSCONFIG").filter(|it| !it.is_empty());
    named.map_or_else(|| Ok(talos_folder()?.join("config")), |it| Ok(it.into()))
}

/// Returns the file to which kubectl adds entries, and the other files that it reads.
pub(super) fn default_kubeconfigs() -> anyhow::Result<(PathBuf, Vec<PathBuf>)> {
    let mut files = api_server::listed_files();
    let first = files.iter().find(|file| file.exists());
    let Some(chosen) = first.or(files.last()).cloned() else {
        return Ok((home()?.join(".kube/config"), files));
    };
    files.retain(|file| *file != chosen);
    Ok((chosen, files))
}

fn home() -> anyhow::Result<PathBuf> {
    std::env::home_dir().context("your home folder is not known; set HOME")
}

/// Changes the document in a file, which is created if it is missing. After an error, the file is as it was.
pub(super) fn change<T>(
    path: &Path,
    server: &Server,
    edit: impl FnOnce(&mut Value) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let changed = || {
        let path = followed(path)?;
        if let Ok(found) = path.metadata() {
            ensure!(found.is_file(), "it is not a regular file");
            ensure!(!found.permissions().readonly(), "it is read-only");
        }
        // Commands that run at the same time would lose each other's contexts. Not every file system has locks.
        let _lock = File::open(create_folder(&path)?).and_then(|it| it.lock().map(|()| it));
        let mut document = parse(&path, server)?;
        let result = edit(&mut document)?;
        write_private(&path, &format(&document)?)?;
        anyhow::Ok(result)
    };
    changed().with_context(|| format!("the context cannot be added to {}", path.display()))
}

/// Reads a file that is not changed.
pub(super) fn read(path: &Path, server: &Server) -> anyhow::Result<Value> {
    parse(path, server).with_context(|| format!("reading {}", path.display()))
}

/// Returns a mapping, or null for a missing or empty file. The error is only the place, because the parser quotes lines with keys.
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
    let documents = serde_saphyr::from_multiple_with_options(&text, options);
    let mut documents: Vec<Map<String, Value>> = documents.map_err(|error| {
        let place = error.location().map(|at| format!(" (line {})", at.line()));
        anyhow!(
            "it is not a valid YAML mapping{}",
            place.unwrap_or_default()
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

/// Replaces a file in one step with one that only its owner can read. A symbolic link stays, and its target is replaced.
pub fn write_private(path: &Path, text: &str) -> io::Result<()> {
    let path = followed(path)?;
    let temporary = create_folder(&path)?.join(random_name(".ichor-"));
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    options.mode(0o600);
    let mut file = options.write(true).create_new(true).open(&temporary)?;
    // With sudo, the file would belong to root. Other users cannot give a file away.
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
fn followed(path: &Path) -> io::Result<PathBuf> {
    let mut path = std::path::absolute(path)?;
    for _ in 0..LINKS {
        // Links to pipes, such as /dev/stdout, have targets that are not paths.
        let is_special = path.metadata().is_ok_and(|it| !it.is_file());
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
