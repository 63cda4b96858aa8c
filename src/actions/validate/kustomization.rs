//! Finds the files of a folder that Flux applies. Only a plain list of local `resources` is followed, because all else needs kustomize itself.

use super::document;
use super::paths::{canonical, has_extension, has_objects, is_hidden};
use crate::runtime::file::{self, name};
use ichor_crds::GROUP;
use serde_json::Value;
use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};

const NAMES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
/// The fields that change no machine.
const PLAIN: [&str; 5] = ["apiVersion", "kind", "metadata", "namespace", "resources"];
/// Such an object applies a folder that no list names.
const FLUX_KUSTOMIZATION: &str = "kustomize.toolkit.fluxcd.io/v";

/// What the kustomizations of some folders select.
#[derive(Default)]
pub struct Selection {
    /// The selected files, by their canonical paths.
    files: BTreeMap<PathBuf, PathBuf>,
    folders: HashSet<PathBuf>,
    /// The kustomizations that are not followed, each with a note.
    pub notes: Vec<(PathBuf, String)>,
}

impl Selection {
    /// Selects these files, and those in these folders.
    pub fn of(paths: &[PathBuf]) -> std::io::Result<Self> {
        let mut selection = Self::default();
        for path in paths {
            selection.add(path, true)?;
        }
        Ok(selection)
    }

    /// Whether a file is selected.
    pub fn has(&self, path: &Path) -> bool {
        self.files.contains_key(&canonical(path))
    }

    /// Returns the selected files that `found` lacks. A list may name any file, also outside its folder.
    pub fn beyond(&self, found: &[PathBuf]) -> Vec<PathBuf> {
        let known: HashSet<PathBuf> = found.iter().map(|path| canonical(path)).collect();
        let missing = self.files.iter().filter(|(real, _)| !known.contains(*real));
        missing.map(|(_, path)| path.clone()).collect()
    }

    /// `is_named` says that the user has named this path, or a path whose lists lead to it.
    fn add(&mut self, path: &Path, is_named: bool) -> std::io::Result<()> {
        if !path.is_dir() {
            self.files.insert(canonical(path), path.to_owned());
            return Ok(());
        }
        if !self.folders.insert(canonical(path)) {
            return Ok(());
        }
        let Some(kustomization) = find(path) else {
            return self.add_entries(path);
        };
        match resources(path, &kustomization) {
            Ok(resources) => resources
                .iter()
                .try_for_each(|resource| self.add(resource, is_named)),
            Err(why) => {
                self.add_entries(path)?;
                // A repository has many kustomizations of other projects.
                if is_named
                    || self
                        .files
                        .values()
                        .any(|file| file.starts_with(path) && mentions(file, GROUP))
                {
                    let note = format!(
                        "this kustomization {why}. The folder is read without it. To read what Flux applies, pipe kubectl kustomize {} to the command, with the path -",
                        name(path)
                    );
                    self.notes.push((kustomization, note));
                }
                Ok(())
            }
        }
    }

    fn add_entries(&mut self, folder: &Path) -> std::io::Result<()> {
        for entry in folder.read_dir()? {
            let path = entry?.path();
            if has_objects(&path) || (path.is_dir() && !path.is_symlink() && !is_hidden(&path)) {
                self.add(&path, false)?;
            }
        }
        Ok(())
    }
}

fn find(folder: &Path) -> Option<PathBuf> {
    NAMES
        .iter()
        .map(|name| folder.join(name))
        .find(|path| path.is_file())
}

/// Returns the entries of a plain list. The error completes "this kustomization".
fn resources(folder: &Path, kustomization: &Path) -> Result<Vec<PathBuf>, String> {
    let text = file::read(kustomization).map_err(|_| "cannot be read")?;
    let documents: Result<Vec<_>, _> = document::read(&text).collect();
    let documents = documents.map_err(|_| "is not valid YAML")?;
    let fields = documents
        .iter()
        .find_map(|document| document.value.as_object())
        .ok_or("is empty")?;
    if let Some((field, _)) = fields
        .iter()
        .find(|(field, value)| !PLAIN.contains(&field.as_str()) && !value.is_null())
    {
        return Err(format!(
            "has the field {}",
            ichor_crds::text::quoted(field, 32)
        ));
    }
    let entries = match fields.get("resources") {
        Some(Value::Array(entries)) => entries.as_slice(),
        Some(Value::Null) => &[],
        Some(_) | None => return Err("has no list of resources".to_owned()),
    };
    let mut seen = HashSet::new();
    let resolve = |entry: &Value| {
        let entry = entry.as_str().ok_or("has a resource that is no path")?;
        let path = folder.join(entry);
        if path.is_file() && mentions(&path, FLUX_KUSTOMIZATION) {
            Err("lists a Kustomization of Flux".to_owned())
        } else if path.is_file() || find(&path).is_some() {
            seen.insert(canonical(&path))
                .then_some(path)
                .ok_or_else(|| format!("does not build, because it lists {entry} twice"))
        } else if has_extension(&path) && !entry.contains(':') {
            Err(format!("does not build, because {entry} is missing"))
        } else {
            // The URL of a repository may have a token.
            Err("has a resource that is no local file or kustomization".to_owned())
        }
    };
    entries.iter().map(resolve).collect()
}

fn mentions(path: &Path, words: &str) -> bool {
    file::read(path).is_ok_and(|text| text.contains(words))
}
