//! Reads the user's patch files for an adoption, and writes the planned objects as files for Git.

use super::Adoption;
use super::write::patch_secret;
use crate::actions::api::gitops::manifest;
use crate::actions::config::validate::{self, ENCRYPTED, Severity, find_files, unread_patches};
use crate::actions::files::git_folder::GitFolder;
use crate::runtime::file;
use anyhow::ensure;
use ichor_certs::file::{self as text, FileError};
use ichor_core::setup::adopt::OwnFile;
use ichor_webhook::Settings;
use kube::ResourceExt as _;
use std::path::{Path, PathBuf};

/// Reads the YAML and JSON files below a folder, in the order of their paths. Also returns a note
/// for each file that may contain a patch but cannot be read, such as an encrypted file or a
/// template.
pub fn read_patches(folder: &Path) -> anyhow::Result<(Vec<OwnFile>, Vec<String>)> {
    ensure!(folder.is_dir(), "{} is not a folder", folder.display());
    let (paths, other_entries) = find_files(&[folder.to_owned()])?;
    let mut unread = unread_patches(&paths, &other_entries);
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

/// Writes the objects of an adoption into a folder for Git. Returns the paths of the written files.
pub fn write_files(folder: &Path, adoption: &Adoption) -> anyhow::Result<Vec<PathBuf>> {
    let plan = &adoption.plan;
    let mut objects = Vec::new();
    if plan.takes_over {
        objects.push(manifest(&plan.cluster));
    }
    objects.extend(plan.patches.iter().map(|patch| manifest(&patch.object)));
    objects.extend(
        plan.machines
            .iter()
            .map(|machine| manifest(&machine.object)),
    );
    let hosts = plan
        .machines
        .iter()
        .map(|machine| (machine.object.name_any(), machine.object.label()));
    let content = GitFolder {
        bundle: adoption.bundle_secret(),
        secrets: plan.patches.iter().filter_map(patch_secret).collect(),
        objects,
        hosts: hosts.collect(),
    };
    content.write(folder)
}

/// Returns the errors that `ichor config validate` finds in the written files.
///
/// The files are checked only if the plan takes the cluster over. Otherwise, they contain only a
/// part of the cluster's objects, and only admission knows the rest.
pub async fn errors_in(files: &[PathBuf], adoption: &Adoption) -> anyhow::Result<Vec<String>> {
    let plan = &adoption.plan;
    if !plan.takes_over {
        return Ok(Vec::new());
    }
    let mut settings = Settings::new(plan.cluster.namespace().unwrap_or_default());
    // Whether loopback and link-local addresses are allowed is a setting of the controller, which
    // is not known here. So accept them.
    settings.allow_local_addresses = true;
    let mut manifests = files.to_vec();
    manifests.retain(|path| path.extension().is_some_and(|ending| ending == "yaml"));
    let report = validate::validate(&validate::read(&manifests)?, settings).await?;
    let errors = report
        .findings
        .iter()
        .filter(|finding| finding.severity == Severity::Error)
        .map(|error| format!("{}:{}: {}", error.file, error.line, error.text))
        .collect();
    Ok(errors)
}
