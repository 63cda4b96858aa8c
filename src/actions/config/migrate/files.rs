//! Rewrites the Talos patches in local files for a newer contract.

use crate::actions::config::validate::{
    ENCRYPTED, Selection, UNLISTED, find_files, unread_files, unread_patches,
};
use crate::runtime::file::{input_bytes, is_standard_input, name};
use anyhow::{Context as _, Result, ensure};
use ichor_certs::file::{self, FileError};
use ichor_core::migration::{File, Options, Report, Saved, has_old_patch, plan_files};
use ichor_crds::{GROUP, VERSION};
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

/// The files that a migration writes.
pub struct Files(Vec<Output>);

/// A file to write, which replaces an input or is split off from one.
struct Output {
    path: PathBuf,
    /// The input file from which this file is derived, and whose permissions it gets.
    input_path: PathBuf,
    bytes: Vec<u8>,
}

/// A file that the migration reads.
struct Input {
    path: PathBuf,
    /// The file's text, with the line ends with which new text is written back.
    original: Saved,
}

impl Files {
    /// Reads these files and folders, and plans the migration. Nothing is written.
    pub fn plan(paths: &[PathBuf], options: &Options, report: &mut Report) -> Result<Self> {
        ensure!(
            !paths.iter().any(|path| is_standard_input(path)),
            "standard input cannot be rewritten; save it as a file"
        );
        let inputs = read_inputs(paths, &options.contract, report)?;
        let outputs = plan_outputs(&inputs, options, report);
        let patch_count = report.converted + report.kept + report.unchanged;
        let has_problems = !report.unread.is_empty() || !report.refusals.is_empty();
        ensure!(
            patch_count > 0 || !outputs.is_empty() || has_problems,
            "no patch was found; check the path, and that the names of the files end with .yaml, .yml or .json"
        );
        Ok(Self(outputs))
    }

    /// Writes the files, and returns their number. All are first written as temporary files and
    /// then renamed, so that a full disk or a missing permission leaves every file unchanged.
    pub fn write(&self) -> Result<usize> {
        let failed = |path: &Path| format!("writing {}", name(path));
        let mut prepared = Vec::new();
        for output in &self.0 {
            // Write to the target of a symbolic link, so that the link itself is kept.
            let path = output
                .path
                .canonicalize()
                .or_else(|_| std::path::absolute(&output.path))?;
            let temporary = output
                .write_temporary(&path)
                .with_context(|| failed(&path))?;
            prepared.push((temporary.into_temp_path(), path));
        }
        for (temporary, path) in prepared {
            temporary.persist(&path).with_context(|| failed(&path))?;
        }
        Ok(self.0.len())
    }
}

/// Reads the files to migrate, and reports each file that is left out.
fn read_inputs(paths: &[PathBuf], contract: &str, report: &mut Report) -> Result<Vec<Input>> {
    let (manifests, other_entries) = find_files(paths)?;
    let selection = Selection::of(paths)?;
    // The files that may be applied to the cluster, but that the migration cannot rewrite.
    let mut not_rewritten = unread_files(&manifests, &other_entries);
    // A kustomization may list files outside the given paths. Another cluster may share such a
    // file, so it is rewritten only if the user adds it to the paths.
    for path in selection.files_missing_from(&manifests) {
        report.unread.push(format!(
            "{} is a resource of a kustomization; add it to the paths",
            name(&path)
        ));
        not_rewritten.push(path);
    }
    for (path, _) in &selection.notes {
        report.notes.push(format!(
            "{} is no plain list of local resources, so its folder is read without it",
            name(path)
        ));
    }
    report
        .unread
        .extend(unread_patches(&manifests, &other_entries));
    let mut inputs = Vec::new();
    for path in manifests {
        let bytes = input_bytes(&path).with_context(|| format!("reading {}", name(&path)))?;
        let path = path.strip_prefix(".").unwrap_or(&path).to_owned();
        match file::read(&bytes).map(|_| Saved::read(&bytes)) {
            // Skip a file with Ichor's objects that its kustomization does not list. Other
            // unlisted files are still migrated, because a kustomization never lists a plain
            // patch or the decrypted copy of a Secret.
            Ok(Some(original))
                if !selection.has(&path)
                    && original.text().contains(&format!("{GROUP}/{VERSION}")) =>
            {
                report.notes.push(format!("{} {UNLISTED}", name(&path)));
            }
            Ok(Some(original)) => inputs.push(Input { path, original }),
            Err(FileError::Encrypted) => {
                report.unread.push(format!("{} {ENCRYPTED}", name(&path)));
                if selection.has(&path) {
                    not_rewritten.push(path);
                }
            }
            Ok(None) => report
                .refusals
                .push(format!("{}: save it as UTF-8", name(&path))),
            Err(error) => report.refusals.push(format!("{}: {error}", name(&path))),
        }
    }
    report.obstacles.extend(
        not_rewritten
            .iter()
            .filter_map(|path| old_patch_obstacle(path, contract)),
    );
    Ok(inputs)
}

/// Converts the patches in `inputs`, and returns the files to write. An input may be split into
/// several files, so a refusal is reported for each new path that is already taken.
fn plan_outputs(inputs: &[Input], options: &Options, report: &mut Report) -> Vec<Output> {
    let files: Vec<File> = inputs
        .iter()
        .map(|input| File {
            path: input.path.clone(),
            text: input.original.text(),
        })
        .collect();
    let mut outputs = Vec::<Output>::new();
    for (index, File { path, text }) in plan_files(&files, options, report) {
        let input = &inputs[index];
        if path != input.path && path.symlink_metadata().is_ok() {
            report.refusals.push(format!(
                "{} exists, and the move needs this name; rename it, or if an earlier move has written it, add it to the paths",
                name(&path)
            ));
        }
        if outputs.iter().any(|output| output.path == path) {
            report.refusals.push(format!(
                "two files would be split into {}; rename {}",
                name(&path),
                name(&input.path)
            ));
        }
        outputs.push(Output {
            path,
            input_path: input.path.clone(),
            bytes: input.original.write(&text).into_bytes(),
        });
    }
    outputs
}

/// Returns an obstacle if a file that is not rewritten has a patch in the old format.
fn old_patch_obstacle(path: &Path, contract: &str) -> Option<String> {
    let text = Saved::read(&input_bytes(path).ok()?)?.text();
    has_old_patch(&text, contract).then(|| {
        format!(
            "{} has a TalosConfigPatch that may have the old format. Either decrypt or render the file, migrate with it among the paths, and encrypt it \
             again if needed; or convert that patch by hand, and set its spec.contract: {contract}",
            name(path.strip_prefix(".").unwrap_or(path))
        )
    })
}

impl Output {
    /// Writes the content to a temporary file in the folder of `path`.
    fn write_temporary(&self, path: &Path) -> std::io::Result<NamedTempFile> {
        let mut temporary = NamedTempFile::new_in(path.parent().unwrap_or(path))?;
        temporary.write_all(&self.bytes)?;
        let permissions = fs::metadata(&self.input_path)?.permissions();
        temporary.as_file().set_permissions(permissions)?;
        Ok(temporary)
    }
}
