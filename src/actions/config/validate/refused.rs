//! Finds the files that make Flux or Argo CD reject a whole folder that has no kustomization.
//!
//! The rules follow `kustomize_generator.go` and `sourceignore.go` in fluxcd/pkg, and
//! `findManifests` in Argo CD with `recurse: true`.

use super::files::{Source, source};
use super::kustomization::{self, is_kustomization, line_of_invalid_resource};
use super::paths::{all_files, is_visible_manifest, mentions};
use super::report::{Problem, Severity};
use super::sourceignore::is_ignored_by_flux;
use crate::runtime::file::name;
use ichor_crds::GROUP;
use std::path::{Path, PathBuf};

/// The files and folders that Flux leaves out of its copy of a repository.
#[rustfmt::skip]
const IGNORED_BY_FLUX: [&str; 12] = [
    ".circleci", ".drone.yml", ".flux.yaml", ".github", ".gitlab-ci.yml", ".goreleaser.yml",
    ".sops.yaml", ".travis.yml", "appveyor.yml", "cloudbuild.yaml", "codeship-services.yml",
    "codeship-steps.yml",
];

/// Returns a warning for each file that would make Flux or Argo CD reject one of the folders among
/// `paths`.
pub fn refused_by_tools(paths: &[PathBuf]) -> Vec<Source> {
    let folders = paths.iter().filter(|path| path.is_dir());
    folders.flat_map(|root| warnings_for_folder(root)).collect()
}

fn warnings_for_folder(root: &Path) -> Vec<Source> {
    let mut files = all_files(root);
    files.sort();
    if !files
        .iter()
        .any(|file| suggests_root_is_applied(root, file))
    {
        return Vec::new();
    }
    files.retain(|file| {
        let extension = file.extension();
        extension.is_some_and(|extension| extension == "yaml" || extension == "yml")
    });
    let warnings = files.iter().filter_map(|file| {
        let (line, why) = if is_kustomization(file) {
            (1, argo_cd_refusal(file)?)
        } else if is_searched_by_flux(root, file) {
            let why =
                "Flux refuses the whole folder, because this document lacks kind or metadata.name";
            (line_of_invalid_resource(file)?, why)
        } else {
            return None;
        };
        let text = format!(
            "{why}; remove the file, or list the objects in a kustomization.yaml in {}",
            name(root)
        );
        Some(source(
            file,
            Err(Problem::new(Severity::Warning, line, text)),
        ))
    });
    warnings.collect()
}

/// Whether a file suggests that a tool applies `root` without a kustomization: the file has objects
/// of Ichor, and no kustomization is above it. If `root` is the root of a repository, files in
/// subfolders do not count, because a tool applies those subfolders separately.
fn suggests_root_is_applied(root: &Path, file: &Path) -> bool {
    let belongs_to_root = file.parent() == Some(root) || !root.join(".git").exists();
    belongs_to_root
        && is_visible_manifest(file)
        && !has_kustomization(root, file)
        && mentions(file, GROUP)
}

/// Whether any folder between the file and `root`, including `root`, has a kustomization.
fn has_kustomization(root: &Path, file: &Path) -> bool {
    let mut folders = file
        .ancestors()
        .skip(1)
        .take_while(|folder| folder.starts_with(root));
    folders.any(|folder| kustomization::find(folder).is_some())
}

/// Whether Flux reads a file when it generates a kustomization for `root`.
fn is_searched_by_flux(root: &Path, file: &Path) -> bool {
    let mut names = file.strip_prefix(root).unwrap_or(file).iter();
    let is_ignored = names.any(|own| IGNORED_BY_FLUX.iter().any(|ignored| own == *ignored));
    !is_ignored && !file.is_symlink() && !has_kustomization(root, file) && !is_ignored_by_flux(file)
}

/// Returns a warning if Argo CD would mistake the kustomization of a subfolder for an object. That
/// does not happen if the file has no `kind`, or is marked to be skipped.
fn argo_cd_refusal(kustomization: &Path) -> Option<&'static str> {
    let is_object =
        mentions(kustomization, "kind:") && !mentions(kustomization, "+argocd:skip-file-rendering");
    is_object.then_some("Argo CD refuses the whole folder, because it takes the kustomization of a subfolder for an object")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[rustfmt::skip]
    fn a_file_that_stops_a_tool_gets_a_warning() {
        let object = "apiVersion: ichor.maesh.dev/v1alpha1\nkind: TalosCluster\nmetadata: {name: a}\n";
        let list = "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\nresources: []\n";
        let own = ("cluster.yaml", object);
        // Columns: the files of the folder, and the expected "file:line tool" of the warning.
        let cases: [(&[(&str, &str)], &str); 13] = [
            (&[own, ("values.yaml", "# a\n---\nb: c")], "values.yaml:3 Flux"),
            (&[own, ("a/.lint.yml", "\u{feff}b: c\r\n")], "a/.lint.yml:1 Flux"),
            (&[own, ("a/kustomization.yaml", list), ("a/values.yaml", "b: c")], "a/kustomization.yaml:1 Argo"),
            (&[own, ("a/kustomization.yaml", "resources: []")], ""),
            (&[own, ("empty.yaml", "# a\n---\n"), ("b.json", "{\"a\": 1}"), (".sops.yaml", "a: b"), (".github/a.yml", "a: b")], ""),
            (&[own, ("values.yaml", "b: c"), (".sourceignore", "values.yaml")], ""),
            (&[own, ("values.yaml", "b: c"), ("kustomization.yaml", list), ("a/kustomization.yaml", list)], ""),
            (&[("a/cluster.yaml", object), ("values.yaml", "b: c")], "values.yaml:1 Flux"),
            // No tool applies these folders.
            (&[("a/cluster.yaml", object), ("values.yaml", "b: c"), (".git/HEAD", "")], ""),
            (&[("a/cluster.yaml", object), ("a/kustomization.yaml", list), ("values.yaml", "b: c")], ""),
            (&[("values.yaml", "b: c")], ""),
            (&[own, ("values.yaml", "b: c"), (".git/HEAD", "")], "values.yaml:1 Flux"),
            (&[own], ""),
        ];
        for (files, want) in cases {
            let folder = tempfile::tempdir().expect("a folder");
            for (name, text) in files {
                let path = folder.path().join(name);
                std::fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
                std::fs::write(path, text).expect("a file");
            }
            let root = format!("{}/", folder.path().display());
            let found: Vec<_> = refused_by_tools(&[folder.path().to_owned()]).into_iter().map(|source| {
                let problem = source.text.expect_err("a warning");
                format!("{}:{} {:.4}", source.name.replace(&root, ""), problem.line, problem.text)
            }).collect();
            assert_eq!(found.concat(), want, "{files:?}");
        }
    }
}
