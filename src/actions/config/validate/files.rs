//! Finds and reads the files to check.

use super::kustomization::CommonMetadata;
use super::paths::{canonical, has_extension, has_objects, is_hidden};
use super::report::{Problem, Severity};
use super::selection::Selection;
use super::skipped;
use crate::runtime::file::{input_bytes, is_standard_input, name};
use anyhow::{Context as _, Result, ensure};
use ichor_certs::file::{self, FileError};
use ichor_crds::GROUP;
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use walkdir::{DirEntry, WalkDir};

/// Maximum number of YAML and JSON files.
const FILES_MAX: usize = 20_000;
/// Maximum size of another file that is searched for secrets and objects, in bytes.
const OTHER_BYTES_MAX: u64 = 1 << 20;

/// A file to check.
#[derive(Debug)]
pub struct Source {
    /// Its path, as the user would type it.
    pub name: String,
    /// Its text, or what to report instead of checking it.
    pub text: Result<String, Problem>,
    /// Whether a kustomization leaves it out. It is then only searched for keys.
    pub is_unlisted: bool,
    /// What kustomizations set on its objects.
    pub(super) metadata: CommonMetadata,
}

impl Source {
    /// Creates a file that no kustomization affects.
    pub fn new(name: String, text: Result<String, Problem>) -> Self {
        Self {
            name,
            text,
            is_unlisted: false,
            metadata: CommonMetadata::default(),
        }
    }
}

/// Like [`read_as_flux`], but ignores kustomizations that list no object of Ichor, as at the root of a repository.
pub fn read(paths: &[PathBuf]) -> Result<Vec<Source>> {
    let mut sources = read_as_flux(paths)?;
    let mut listed = sources
        .iter()
        .filter(|source| !source.is_unlisted)
        .flat_map(|source| &source.text);
    if !listed.any(|text| text.contains(GROUP)) {
        for source in &mut sources {
            source.is_unlisted = false;
        }
    }
    Ok(sources)
}

/// Reads these files, and the YAML and JSON files in these folders. Other entries of the folders are returned if they need a warning. Hidden
/// folders are skipped.
pub fn read_as_flux(paths: &[PathBuf]) -> Result<Vec<Source>> {
    let (mut files, others) = find_files(paths)?;
    let selection = Selection::of(paths)?;
    files.extend(selection.beyond(&files));
    let seen = files.iter().map(|it| canonical(it)).collect();
    let mut sources = Vec::new();
    for path in &files {
        let text = read_text(path).with_context(|| format!("reading {}", name(path)))?;
        sources.push(Source {
            is_unlisted: !selection.has(path),
            metadata: selection.metadata(path).cloned().unwrap_or_default(),
            ..source(path, text)
        });
    }
    for (path, problem) in selection.notes.into_iter().chain(selection.warnings) {
        sources.push(source(&path, Err(problem)));
    }
    sources.extend(others.iter().filter_map(|it| inspect_other(it, &seen)));
    Ok(sources)
}

/// Returns these files and the YAML and JSON files in these folders, each once, and then the other entries of the folders.
pub fn find_files(paths: &[PathBuf]) -> Result<(Vec<PathBuf>, Vec<PathBuf>)> {
    let (mut files, mut others) = (Vec::new(), Vec::new());
    for path in paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        for entry in walk(WalkDir::new(path)) {
            let path = entry?.into_path();
            if has_objects(&path) {
                files.push(path);
            } else {
                others.push(path);
            }
            ensure!(
                files.len() <= FILES_MAX,
                "there are more than {FILES_MAX} files; name the folder with Ichor's objects"
            );
        }
    }
    let mut seen = HashSet::new();
    files.retain(|it| seen.insert(canonical(it)));
    Ok((files, others))
}

/// Follows the name of a file with objects that its kustomization does not list.
pub const UNLISTED: &str = "is left out, because the resources of its kustomization do not list it";

/// Follows the name of a file that SOPS has encrypted.
pub const ENCRYPTED: &str = "is encrypted with SOPS; if it has a patch, decrypt it first";

/// Describes the `others` of [`find_files`] that may have Talos patches: templates, and links that lead to more `files`, or nowhere.
pub fn unread_patches(files: &[PathBuf], others: &[PathBuf]) -> Vec<String> {
    let read: HashSet<PathBuf> = files.iter().map(|it| canonical(it)).collect();
    let unread = others
        .iter()
        .filter(|path| !is_hidden(path))
        .filter_map(|path| {
            let why = if !path.exists() {
                "is a link that leads nowhere; correct or remove it"
            } else if is_template(path) {
                "is a template; render it to a file whose name ends with .yaml"
            } else if path.is_symlink() && path.is_dir() {
                // A folder that cannot be listed may have patches.
                let mut behind = walk(WalkDir::new(path).follow_links(true));
                if behind.all(|entry| entry.is_ok_and(|it| !is_missed(it.path(), &read))) {
                    return None;
                }
                "is a link to a folder, which is not followed; name that folder itself"
            } else {
                return None;
            };
            Some(format!(
                "{} {why}",
                name(path.strip_prefix(".").unwrap_or(path))
            ))
        });
    unread.collect()
}

/// Returns the files of which [`unread_patches`] speaks, and hidden files with the extension of a manifest.
pub fn unread_files(files: &[PathBuf], others: &[PathBuf]) -> Vec<PathBuf> {
    let read: HashSet<PathBuf> = files.iter().map(|file| canonical(file)).collect();
    // Flux also applies hidden files.
    let (hidden, visible): (Vec<_>, Vec<_>) = others.iter().partition(|path| is_hidden(path));
    let entries = visible
        .into_iter()
        .filter(|path| path.is_symlink() || !path.is_dir())
        .flat_map(|path| walk(WalkDir::new(path).follow_links(true)).flatten());
    let hidden = hidden.into_iter().filter(|path| has_extension(path));
    let paths = entries.map(DirEntry::into_path);
    let missed = paths.filter(|path| is_missed(path, &read));
    missed.chain(hidden.cloned()).collect()
}

fn is_missed(path: &Path, read: &HashSet<PathBuf>) -> bool {
    is_template(path) || (has_objects(path) && !read.contains(&canonical(path)))
}

fn is_template(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    let mut known = [
        "gotmpl", "j2", "jinja", "jinja2", "template", "tftpl", "tmpl", "tpl",
    ]
    .iter();
    known.any(|it| extension.eq_ignore_ascii_case(it)) && path.is_file()
}

fn walk(folder: WalkDir) -> impl Iterator<Item = walkdir::Result<DirEntry>> {
    let is_entered =
        |it: &DirEntry| it.depth() == 0 || !is_hidden(it.path()) || !it.path().is_dir();
    folder
        .sort_by_file_name()
        .into_iter()
        .filter_entry(is_entered)
}

pub(super) fn source(path: &Path, text: Result<String, Problem>) -> Source {
    Source::new(name(path.strip_prefix(".").unwrap_or(path)), text)
}

/// A file that cannot be decoded is an error only if it may have objects of Ichor.
fn read_text(path: &Path) -> io::Result<Result<String, Problem>> {
    let bytes = input_bytes(path)?;
    // Unlike a single file, a folder may have files that SOPS has encrypted.
    let error = match file::decode(&bytes) {
        Ok(mut text) => return Ok(Ok(std::mem::take(&mut *text))),
        Err(error) => error,
    };
    let line = match error {
        FileError::NotText { line } => line,
        _ => 1,
    };
    let is_own = match error {
        FileError::TooLarge => is_standard_input(path) || mentions_group(File::open(path)?)?,
        _ => mentions_group(bytes.as_slice())?,
    };
    if is_own {
        return Ok(Err(Problem::new(Severity::Error, line, error.to_string())));
    }
    let is_small = bytes.len() as u64 <= OTHER_BYTES_MAX;
    let secret = is_small.then(|| skipped::find_secret(&String::from_utf8_lossy(&bytes)));
    Ok(secret.flatten().map_or(Ok(String::new()), Err))
}

/// Searches a file of any size for Ichor's API group. Without its zeros, ASCII is the same in every encoding.
fn mentions_group(mut file: impl Read) -> io::Result<bool> {
    let mut window = Vec::new();
    while file.by_ref().take(1 << 20).read_to_end(&mut window)? > 0 {
        window.retain(|byte| *byte != 0);
        if String::from_utf8_lossy(&window).contains(GROUP) {
            return Ok(true);
        }
        window.drain(..window.len().saturating_sub(GROUP.len()));
    }
    Ok(false)
}

/// Returns a warning about an entry of a folder that is not checked, unless it is one of the files in `checked`.
fn inspect_other(path: &Path, checked: &HashSet<PathBuf>) -> Option<Source> {
    let warn =
        |path: &Path, text: &str| source(path, Err(Problem::new(Severity::Warning, 1, text)));
    let Ok(metadata) = fs::metadata(path) else {
        let text = "this link leads nowhere, so nothing is checked; correct or remove it";
        // It may stand for a folder.
        return (!is_hidden(path)).then(|| warn(path, text));
    };
    if metadata.is_dir() && path.is_symlink() {
        let behind = walk(WalkDir::new(path).follow_links(true)).flatten();
        let mut behind = behind.map(DirEntry::into_path);
        let first = behind.find(|it| has_objects(it) && !checked.contains(&canonical(it)))?;
        let text = format!(
            "this file is not checked, because kubectl does not follow the link {}; add that folder to the paths",
            name(path)
        );
        return Some(warn(&first, &text));
    }
    if !metadata.is_file() || metadata.len() > OTHER_BYTES_MAX || checked.contains(&canonical(path))
    {
        return None;
    }
    let text = file::decode(&fs::read(path).ok()?).ok()?;
    let is_documentation = path.extension().is_some_and(|it| it == "md");
    let object = || skipped::find_object(&text).filter(|_| !is_documentation);
    let problem = skipped::find_secret(&text).or_else(object)?;
    Some(source(path, Err(problem)))
}
