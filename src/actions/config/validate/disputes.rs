//! Finds the files that Flux, Argo CD and Ichor would read differently.
//!
//! If a commit changes such a disputed file, the forecast reports the effect as unknown
//! [forecast-has-no-rules]. The rules follow `scanManifests` in fluxcd/pkg, and `findManifests` in
//! Argo CD with the Application that Ichor ships.

use super::kustomization::{self, Obstacle, is_kustomization};
use super::paths::{all_files, is_hidden};
use super::selection::{Selection, inputs};
use super::sourceignore::is_ignored_by_flux;
use crate::runtime::file::{input_bytes, name};
use anyhow::{Context as _, Result};
use encoding_rs::UTF_8;
use ichor_core::common::text::{hash, listed};
use ichor_crds::GROUP;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

const WHY_UNFOLLOWED: &str =
    "Ichor cannot follow the kustomization; compare the output of kubectl kustomize";
const WHY_BROKEN: &str = "a kustomization does not build";
const WHY_HIDDEN: &str = "Flux and Argo CD apply hidden files and folders, which Ichor skips";
const WHY_IGNORED: &str = "a .sourceignore hides files only from Flux";

/// The files of one side of a commit on which the tools disagree.
#[derive(Default)]
pub struct Disputes {
    files: BTreeSet<Dispute>,
    /// Whether a kustomization sets the namespace of Ichor's objects.
    sets_namespace: bool,
    /// Whether Argo CD finds some objects only with `recurse: true`.
    pub needs_recursion: bool,
    /// Whether one of the folders that the user has named contains a kustomization.
    pub needs_kustomize: bool,
}

/// A file that the tools would read differently.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Dispute {
    why: &'static str,
    /// The path relative to the folder that the user has named, so that it is equal on both sides
    /// of a commit.
    file: String,
    /// A hash of the file's text and of the metadata that kustomizations set on its objects.
    digest: String,
}

/// A folder that the user has named.
struct Folder<'a> {
    root: &'a Path,
    selection: Selection,
    has_kustomization: bool,
    namespace: &'a str,
    secret_names: &'a [&'a str],
}

impl Disputes {
    /// Finds the disputed files in the folders among `paths`. `namespace` is Ichor's namespace, and
    /// `secret_names` are the names of the Secrets that Ichor's objects refer to.
    pub fn of(paths: &[PathBuf], namespace: &str, secret_names: &[&str]) -> Result<Self> {
        let mut disputes = Self::default();
        for root in paths.iter().filter(|path| path.is_dir()) {
            let folder = Folder {
                root,
                selection: Selection::of(std::slice::from_ref(root))?,
                has_kustomization: kustomization::find(root).is_some(),
                namespace,
                secret_names,
            };
            disputes.needs_kustomize |= folder.has_kustomization;
            disputes.add_files(&folder)?;
            disputes.add_unfollowed(&folder)?;
        }
        Ok(disputes)
    }

    /// Describes the disputed files that were added, removed or changed since `old`, with one line
    /// for each reason of dispute.
    pub fn changed_since(&self, old: &Self) -> Vec<String> {
        let mut changed: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for dispute in self.files.symmetric_difference(&old.files) {
            changed
                .entry(dispute.why)
                .or_default()
                .insert(dispute.file.clone());
        }
        let mut lines = Vec::new();
        for (why, files) in changed {
            let names = listed(&Vec::from_iter(files));
            lines.push(if why == WHY_BROKEN {
                format!("{why}, which affects {names}; see the notes")
            } else {
                format!("the effect of {names}, because {why}")
            });
        }
        if old.sets_namespace && !self.sets_namespace {
            lines.push(
                "the namespace of the objects, because no kustomization sets it any longer"
                    .to_owned(),
            );
        }
        lines
    }

    /// Adds the files of a folder on which the tools disagree.
    fn add_files(&mut self, folder: &Folder<'_>) -> Result<()> {
        let mut files = all_files(folder.root);
        files.extend(folder.selection.files_missing_from(&files));
        for file in files.iter().filter(|file| folder.may_be_applied(file)) {
            let bytes = bytes_of(file)?;
            let (text, ..) = UTF_8.decode(&bytes);
            let why = if is_kustomization(file) {
                folder.why_kustomization_is_disputed(file)
            } else if is_jsonnet(file) {
                Some("only Argo CD evaluates Jsonnet")
            } else if folder.concerns_ichor(&text) {
                self.sets_namespace |= folder.namespace_of(file).is_some();
                self.needs_recursion |=
                    !folder.has_kustomization && file.parent() != Some(folder.root);
                folder.why_manifest_is_disputed(file, &text)
            } else {
                None
            };
            if let Some(why) = why {
                self.files.insert(folder.dispute(why, file, &bytes));
            }
        }
        Ok(())
    }

    /// Adds all input files of the kustomizations that Ichor cannot follow, and the kustomizations
    /// that do not build. An unfollowed kustomization may rewrite any object, so even an edit that
    /// Ichor understands may have a different effect.
    fn add_unfollowed(&mut self, folder: &Folder<'_>) -> Result<()> {
        for kustomization in &folder.selection.unfollowed {
            let mut notes = folder.selection.notes.iter();
            let mut concerns_ichor = notes.any(|(path, _)| path == kustomization);
            let why = match kustomization::read(kustomization) {
                Err(Obstacle::Broken(_)) => WHY_BROKEN,
                Err(Obstacle::NeedsKustomize(_)) | Ok(_) => WHY_UNFOLLOWED,
            };
            let mut found = Vec::new();
            for file in inputs(kustomization) {
                let bytes = bytes_of(&file)?;
                let (text, ..) = UTF_8.decode(&bytes);
                concerns_ichor |= folder.concerns_ichor(&text);
                found.push(folder.dispute(why, &file, &bytes));
            }
            if concerns_ichor {
                self.files.extend(found);
            }
        }
        for (file, _) in &folder.selection.warnings {
            self.files
                .insert(folder.dispute(WHY_BROKEN, file, &bytes_of(file)?));
        }
        Ok(())
    }
}

impl Folder<'_> {
    fn may_be_applied(&self, file: &Path) -> bool {
        let is_manifest = ["yaml", "yml", "json"].contains(&extension(file)) || is_jsonnet(file);
        self.selection.has(file)
            || is_kustomization(file)
            || (is_manifest && !self.has_kustomization)
    }

    /// Whether a text mentions Ichor's API group, or a Secret that Ichor's objects refer to.
    fn concerns_ichor(&self, text: &str) -> bool {
        let has_secret = text.contains("Secret") || text.contains("secretGenerator");
        text.contains(GROUP)
            || (has_secret
                && self
                    .secret_names
                    .iter()
                    .any(|secret| text.contains(*secret)))
    }

    /// Returns why the tools disagree on a kustomization, if they do.
    fn why_kustomization_is_disputed(&self, file: &Path) -> Option<&'static str> {
        if !self.has_kustomization && self.is_hidden_below_root(file) {
            return Some(WHY_HIDDEN);
        }
        is_ignored_by_flux(file).then_some(WHY_IGNORED)
    }

    /// Returns why the tools disagree on a file with objects, if they do.
    fn why_manifest_is_disputed(&self, file: &Path, text: &str) -> Option<&'static str> {
        if is_ignored_by_flux(file) {
            Some(WHY_IGNORED)
        } else if file.is_symlink() {
            Some("Flux leaves symbolic links out of its copy of the repository")
        } else if self
            .namespace_of(file)
            .is_some_and(|own| own != self.namespace)
        {
            Some(
                "a kustomization sets another namespace than Ichor's; correct it, or name Ichor's namespace with -n",
            )
        } else if text.contains("config.kubernetes.io/local-config") {
            Some("kustomize drops an object with the annotation local-config")
        } else if self.has_kustomization {
            // Both tools run kustomize, and read only what it lists.
            None
        } else {
            self.why_searched_file_is_disputed(file, text)
        }
    }

    /// Returns why the tools disagree on a file in a folder without a kustomization at its root.
    /// Each tool searches such a folder by its own rules.
    fn why_searched_file_is_disputed(&self, file: &Path, text: &str) -> Option<&'static str> {
        let is_excluded = name(file).ends_with(".sops.yaml") && text.contains(GROUP);
        if self.is_hidden_below_root(file) {
            Some(WHY_HIDDEN)
        } else if !self.selection.has(file) {
            Some("Argo CD ignores the kustomization of a subfolder")
        } else if !["yaml", "yml"].contains(&extension(file)) {
            Some("Flux finds only files that end with .yaml or .yml")
        } else if is_excluded || text.contains("+argocd:skip-file-rendering") {
            Some("only Argo CD skips *.sops.yaml and files with +argocd:skip-file-rendering")
        } else {
            None
        }
    }

    fn is_hidden_below_root(&self, file: &Path) -> bool {
        self.relative(file).ancestors().any(is_hidden)
    }

    fn namespace_of(&self, file: &Path) -> Option<&str> {
        self.selection.metadata(file)?.namespace.as_deref()
    }

    fn relative<'f>(&self, file: &'f Path) -> &'f Path {
        file.strip_prefix(self.root).unwrap_or(file)
    }

    fn dispute(&self, why: &'static str, file: &Path, bytes: &[u8]) -> Dispute {
        // The input of a generator may be binary, and decoding it would hide a change.
        let content = bytes.escape_ascii();
        Dispute {
            why,
            file: name(self.relative(file)),
            digest: hash(&format!("{:?} {content}", self.selection.metadata(file))),
        }
    }
}

fn extension(file: &Path) -> &str {
    file.extension().and_then(OsStr::to_str).unwrap_or_default()
}

fn is_jsonnet(file: &Path) -> bool {
    ["jsonnet", "libsonnet"].contains(&extension(file))
}

fn bytes_of(file: &Path) -> Result<Vec<u8>> {
    input_bytes(file).with_context(|| format!("reading {}", name(file)))
}
