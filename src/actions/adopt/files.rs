//! Reads a person's patch files, and writes a plan as files for Git.

use super::Adoption;
use super::write::patch_secret;
use crate::actions::credentials::write_private;
use crate::actions::validate::{ENCRYPTED, find_files, unread_patches};
use crate::runtime::{encode, file};
use anyhow::{Context as _, ensure};
use ichor_certs::file::{self as text, FileError};
use ichor_core::setup::adopt::OwnFile;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Reads the YAML and JSON files below a folder, in the order of their paths. Also returns a note for each file that may have a patch, and is
/// not read.
pub fn read_patches(folder: &Path) -> anyhow::Result<(Vec<OwnFile>, Vec<String>)> {
    ensure!(folder.is_dir(), "{} is not a folder", folder.display());
    let (paths, others) = find_files(&[folder.to_owned()])?;
    let mut unread = unread_patches(&paths, &others);
    ensure!(
        !paths.is_empty() || !unread.is_empty(),
        "{} has no file whose name ends with .yaml, .yml or .json",
        folder.display()
    );
    let mut files = Vec::new();
    for path in &paths {
        let bytes = file::input_bytes(path);
        if bytes.is_ok_and(|bytes| matches!(text::read(&bytes), Err(FileError::Encrypted))) {
            unread.push(format!("{} {ENCRYPTED}", file::name(path)));
            continue;
        }
        files.push(OwnFile {
            text: file::input(path, "patch")?,
            path: file::name(path.strip_prefix(folder).unwrap_or(path)),
        });
    }
    let notes = unread.iter().map(|why| format!("not kept: {why}"));
    Ok((files, notes.collect()))
}

/// Writes the objects into a folder, and the Secrets into its folder `secrets`, which only the owner can read and Git ignores. Returns the
/// files. A file with other content is never replaced, because it may have objects that the plan does not repeat.
pub fn write_files(folder: &Path, adoption: &Adoption) -> anyhow::Result<Vec<PathBuf>> {
    let plan = &adoption.plan;
    let secrets = plan.patches.iter().filter_map(patch_secret);
    let secrets = documents(adoption.bundle_secret().into_iter().chain(secrets))?;
    let ignored = if secrets.is_empty() { "" } else { "*\n" };
    let cluster = documents(plan.takes_over.then_some(&plan.cluster))?;
    let patches = documents(plan.patches.iter().map(|it| &it.object))?;
    let machines = documents(plan.machines.iter().map(|it| &it.object))?;
    let files = [
        ("secrets/.gitignore", ignored),
        ("secrets/secrets.yaml", &secrets),
        ("cluster.yaml", &cluster),
        ("config-patches.yaml", &patches),
        ("machines.yaml", &machines),
    ];
    let files = files.into_iter().filter(|(_, text)| !text.is_empty());
    let files: Vec<_> = files
        .map(|(name, text)| (folder.join(name), text))
        .collect();
    for (path, text) in &files {
        // A killed command may have left the start of a file.
        let is_free = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => true,
            read => text
                .as_bytes()
                .starts_with(&read.with_context(|| failed(path))?),
        };
        ensure!(
            is_free,
            "{} exists with other content, so nothing was written; use another folder",
            path.display()
        );
    }
    fs::create_dir_all(folder).with_context(|| failed(folder))?;
    for (path, text) in &files {
        let written = if path.parent() == Some(&folder.join("secrets")) {
            write_private(path, text)
        } else {
            fs::write(path, text)
        };
        written.with_context(|| failed(path))?;
    }
    Ok(files.into_iter().map(|(path, _)| path).collect())
}

/// Formats objects as YAML documents.
pub fn documents(objects: impl IntoIterator<Item = impl Serialize>) -> anyhow::Result<String> {
    let mut text = String::new();
    for object in objects {
        let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
        text.push_str("---\n");
        text.push_str(&encode::yaml(&object, options)?);
    }
    Ok(text)
}

fn failed(path: &Path) -> String {
    format!("writing {}", path.display())
}
