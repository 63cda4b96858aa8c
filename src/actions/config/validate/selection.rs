//! Finds the files of a folder that its kustomizations select.

use super::kustomization::{self, CommonMetadata, Obstacle, is_kustomization, named_files};
use super::paths::{all_files, canonical, is_hidden, is_visible_manifest, mentions};
use super::report::{Problem, Severity};
use crate::runtime::file::name;
use ichor_crds::GROUP;
use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};

/// The files that kustomize would read from the given paths, and the problems found on the way.
#[derive(Default)]
pub struct Selection {
    /// The selected files, by their canonical paths. Each has its path as it was found, and the
    /// metadata that kustomizations set on its objects.
    files: BTreeMap<PathBuf, (PathBuf, CommonMetadata)>,
    /// The canonical paths of the folders that were visited, so that no folder is read twice.
    folders: HashSet<PathBuf>,
    /// The kustomizations that are not followed, including those of other projects.
    pub(super) unfollowed: Vec<PathBuf>,
    /// The entries of `unfollowed` that concern Ichor, each with the reason why it is not followed.
    pub notes: Vec<(PathBuf, Problem)>,
    /// The kustomizations that do not build, apart from the reasons in `notes`.
    pub(super) warnings: Vec<(PathBuf, Problem)>,
}

/// One run of kustomize.
#[derive(Default)]
struct Build {
    /// Whether the build starts at a path that the user has named.
    is_named_by_user: bool,
    /// The resources that the build has included so far, each with its namespace.
    resources: HashSet<(PathBuf, Option<String>)>,
}

impl Build {
    /// Whether the problems of a kustomization should be reported: the user has named its build, or
    /// one of its inputs mentions Ichor's API group. A repository may have many kustomizations of
    /// other projects.
    fn concerns_ichor(&self, kustomization: &Path) -> bool {
        self.is_named_by_user
            || inputs(kustomization)
                .iter()
                .any(|file| mentions(file, GROUP))
    }
}

impl Selection {
    /// Selects the files among `paths`, and the files that kustomize would read from the folders
    /// among them.
    pub fn of(paths: &[PathBuf]) -> io::Result<Self> {
        let mut selection = Self::default();
        for path in paths {
            let mut build = Build {
                is_named_by_user: true,
                ..Build::default()
            };
            selection.add(path, &CommonMetadata::default(), &mut build)?;
        }
        Ok(selection)
    }

    /// Whether a file is selected.
    pub fn has(&self, path: &Path) -> bool {
        self.metadata(path).is_some()
    }

    /// Returns the selected files that `found` lacks. A kustomization may list any file, even
    /// outside its own folder.
    pub fn files_missing_from(&self, found: &[PathBuf]) -> Vec<PathBuf> {
        let known: HashSet<PathBuf> = found.iter().map(|path| canonical(path)).collect();
        let missing = self
            .files
            .iter()
            .filter(|(canonical_path, _)| !known.contains(*canonical_path));
        missing.map(|(_, (path, _))| path.clone()).collect()
    }

    /// Returns what the kustomizations set on the objects of a selected file.
    pub(super) fn metadata(&self, path: &Path) -> Option<&CommonMetadata> {
        self.files
            .get(&canonical(path))
            .map(|(_, metadata)| metadata)
    }

    /// Selects a file, or the resources of a folder's kustomization. If the folder has no
    /// kustomization that can be followed, selects its entries instead. `outer` is the metadata
    /// that the enclosing kustomizations set.
    fn add(&mut self, path: &Path, outer: &CommonMetadata, build: &mut Build) -> io::Result<()> {
        if !path.is_dir() {
            self.files
                .insert(canonical(path), (path.to_owned(), outer.clone()));
            return Ok(());
        }
        if !self.folders.insert(canonical(path)) {
            return Ok(());
        }
        let Some(file) = kustomization::find(path) else {
            return self.add_entries(path, outer);
        };
        let parsed = match kustomization::read(&file) {
            Ok(parsed) => parsed,
            Err(obstacle) => {
                if build.concerns_ichor(&file) {
                    self.report_unfollowed(path, &file, &obstacle);
                }
                self.unfollowed.push(file);
                return self.add_entries(path, outer);
            }
        };
        if parsed.is_empty && build.concerns_ichor(&file) {
            let why = "it is empty; write resources: []".to_owned();
            self.warn(&file, &Obstacle::Broken(why));
        }
        let metadata = parsed.metadata.overridden_by(outer);
        let key = |resource: &Path| (canonical(resource), metadata.namespace.clone());
        build.resources.insert(key(path));
        for resource in &parsed.resources {
            if !build.resources.insert(key(resource)) && build.concerns_ichor(&file) {
                let why = format!("{} is already included", name(resource));
                self.warn(&file, &Obstacle::Broken(why));
            }
            if let Some(why) = kustomization::resource_problem(&file, resource)
                && build.concerns_ichor(&file)
            {
                self.warn(&file, &Obstacle::Broken(why));
            }
            self.add(resource, &metadata, build)?;
        }
        Ok(())
    }

    /// Selects the YAML and JSON files of a folder, and starts a separate build for each subfolder.
    fn add_entries(&mut self, folder: &Path, outer: &CommonMetadata) -> io::Result<()> {
        for entry in folder.read_dir()? {
            let path = entry?.path();
            if is_visible_manifest(&path)
                || (path.is_dir() && !path.is_symlink() && !is_hidden(&path))
            {
                self.add(&path, outer, &mut Build::default())?;
            }
        }
        Ok(())
    }

    /// Records why a kustomization is not followed, and which of its bases and components do not
    /// build.
    fn report_unfollowed(&mut self, folder: &Path, file: &Path, obstacle: &Obstacle) {
        let text = format!("{obstacle}. The folder is read without it");
        let problem = match obstacle {
            Obstacle::Broken(_) => Problem::new(Severity::Warning, 1, text),
            Obstacle::NeedsKustomize(_) => {
                let advised = format!(
                    "{text}. To read what Flux applies, pipe kubectl kustomize {} to the command, with the path -",
                    name(folder)
                );
                Problem::new(Severity::Note, 1, advised)
            }
        };
        self.notes.push((file.to_owned(), problem));
        for part in named_files(file) {
            if is_kustomization(&part)
                && let Err(broken @ Obstacle::Broken(_)) = kustomization::read(&part)
            {
                self.warn(&part, &broken);
            }
        }
    }

    fn warn(&mut self, file: &Path, obstacle: &Obstacle) {
        let problem = Problem::new(Severity::Warning, 1, obstacle.to_string());
        self.warnings.push((file.to_owned(), problem));
    }
}

/// Returns the files that a kustomization may use. They include all files of its folder except
/// Markdown, because a plugin or a chart may read files that the kustomization does not name.
pub(super) fn inputs(kustomization: &Path) -> Vec<PathBuf> {
    let mut files = all_files(kustomization.parent().unwrap_or(kustomization));
    files.retain(|file| file.extension().is_none_or(|extension| extension != "md"));
    files.extend(named_files(kustomization));
    files
}
