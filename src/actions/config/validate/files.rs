//! Finds and reads the files that `ichor config validate` checks.

use super::kustomization::CommonMetadata;
use super::paths::{canonical, has_manifest_extension, is_hidden, is_visible_manifest};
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
/// Maximum size in bytes of a file that is not checked, but is still searched for secrets and for
/// Ichor's objects.
const UNCHECKED_BYTES_MAX: u64 = 1 << 20;
/// Number of bytes that are read at once when a large file is searched.
const CHUNK_BYTES: u64 = 1 << 20;

/// A file to check.
#[derive(Debug)]
pub struct Source {
    /// The path of the file, as the user would type it.
    pub name: String,
    /// The text of the file, or the problem to report instead of checking the file.
    pub text: Result<String, Problem>,
    /// Whether the kustomization of its folder does not list the file. The objects in such a file
    /// are not checked, but the file is searched for unencrypted keys.
    pub is_unlisted: bool,
    /// The namespace, labels and annotations that kustomizations set on the file's objects.
    pub(super) metadata: CommonMetadata,
    /// Where the file is on disk, or `None` for standard input.
    pub(super) path: Option<PathBuf>,
}

impl Source {
    /// Creates a file that no kustomization affects.
    pub fn new(name: String, text: Result<String, Problem>) -> Self {
        Self {
            name,
            text,
            is_unlisted: false,
            metadata: CommonMetadata::default(),
            path: None,
        }
    }
}

/// Reads files like [`read_as_flux`]. But if the kustomizations list no file with an object of
/// Ichor, as at the root of a repository, all files count as listed.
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

/// Reads the files among `paths`, and the YAML and JSON files in the folders among them. Hidden
/// folders are skipped. Any other entry of a folder is returned only if it needs a warning.
pub fn read_as_flux(paths: &[PathBuf]) -> Result<Vec<Source>> {
    let (mut files, other_entries) = find_files(paths)?;
    let selection = Selection::of(paths)?;
    files.extend(selection.files_missing_from(&files));
    let seen = files.iter().map(|path| canonical(path)).collect();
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
    sources.extend(
        other_entries
            .iter()
            .filter_map(|path| warn_about_unchecked_entry(path, &seen)),
    );
    Ok(sources)
}

/// Searches `paths`, and returns two lists. The first has the files among `paths` and the YAML and
/// JSON files in the folders, without duplicates. The second has all other entries of the folders.
pub fn find_files(paths: &[PathBuf]) -> Result<(Vec<PathBuf>, Vec<PathBuf>)> {
    let mut files = Vec::new();
    let mut other_entries = Vec::new();
    for path in paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        for entry in walk(WalkDir::new(path)) {
            let path = entry?.into_path();
            if is_visible_manifest(&path) {
                files.push(path);
            } else {
                other_entries.push(path);
            }
            ensure!(
                files.len() <= FILES_MAX,
                "there are more than {FILES_MAX} files; name the folder with Ichor's objects"
            );
        }
    }
    let mut seen = HashSet::new();
    files.retain(|path| seen.insert(canonical(path)));
    Ok((files, other_entries))
}

/// The end of a message about a file with objects that its kustomization does not list.
pub const UNLISTED: &str = "is left out, because the resources of its kustomization do not list it";

/// The end of a message about a file that SOPS has encrypted.
pub const ENCRYPTED: &str = "is encrypted with SOPS; if it has a patch, decrypt it first";

/// Returns a message for each of `other_entries` that may hold Talos patches but is not read: a
/// template, a broken link, or a link to a folder with further files. The arguments are the two
/// results of [`find_files`].
pub fn unread_patches(files: &[PathBuf], other_entries: &[PathBuf]) -> Vec<String> {
    let read: HashSet<PathBuf> = files.iter().map(|path| canonical(path)).collect();
    let unread = other_entries
        .iter()
        .filter(|path| !is_hidden(path))
        .filter_map(|path| {
            let why = if !path.exists() {
                "is a link that leads nowhere; correct or remove it"
            } else if is_template(path) {
                "is a template; render it to a file whose name ends with .yaml"
            } else if path.is_symlink() && path.is_dir() {
                // An entry that cannot be listed counts as unread, because it may hold patches.
                let mut linked_entries = walk(WalkDir::new(path).follow_links(true));
                if linked_entries
                    .all(|entry| entry.is_ok_and(|found| !is_unread_manifest(found.path(), &read)))
                {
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

/// Returns the paths of the files that [`unread_patches`] warns about, and of the hidden YAML and
/// JSON files.
pub fn unread_files(files: &[PathBuf], other_entries: &[PathBuf]) -> Vec<PathBuf> {
    let read: HashSet<PathBuf> = files.iter().map(|file| canonical(file)).collect();
    // Hidden files matter, because Flux applies them although Ichor skips them.
    let (hidden, visible): (Vec<_>, Vec<_>) =
        other_entries.iter().partition(|path| is_hidden(path));
    let entries = visible
        .into_iter()
        .filter(|path| path.is_symlink() || !path.is_dir())
        .flat_map(|path| walk(WalkDir::new(path).follow_links(true)).flatten());
    let hidden = hidden
        .into_iter()
        .filter(|path| has_manifest_extension(path));
    let paths = entries.map(DirEntry::into_path);
    let missed = paths.filter(|path| is_unread_manifest(path, &read));
    missed.chain(hidden.cloned()).collect()
}

/// Whether a path is a template, or a YAML or JSON file that is not among the `read` files.
fn is_unread_manifest(path: &Path, read: &HashSet<PathBuf>) -> bool {
    is_template(path) || (is_visible_manifest(path) && !read.contains(&canonical(path)))
}

fn is_template(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    let known = [
        "gotmpl", "j2", "jinja", "jinja2", "template", "tftpl", "tmpl", "tpl",
    ];
    known
        .iter()
        .any(|ending| extension.eq_ignore_ascii_case(ending))
        && path.is_file()
}

/// Walks a folder in the order of the file names, and skips its hidden subfolders.
fn walk(folder: WalkDir) -> impl Iterator<Item = Result<DirEntry, walkdir::Error>> {
    let is_entered =
        |entry: &DirEntry| entry.depth() == 0 || !is_hidden(entry.path()) || !entry.path().is_dir();
    folder
        .sort_by_file_name()
        .into_iter()
        .filter_entry(is_entered)
}

pub(super) fn source(path: &Path, text: Result<String, Problem>) -> Source {
    Source {
        path: (!is_standard_input(path)).then(|| path.to_owned()),
        ..Source::new(name(path.strip_prefix(".").unwrap_or(path)), text)
    }
}

/// Returns the text of a file. A file that cannot be decoded is an error only if it may contain
/// objects of Ichor. Any other such file counts as empty, unless a secret is found in it.
fn read_text(path: &Path) -> io::Result<Result<String, Problem>> {
    let bytes = input_bytes(path)?;
    // Use `decode`, because `file::read` would reject the SOPS-encrypted files that a folder may
    // contain.
    let error = match file::decode(&bytes) {
        Ok(mut text) => return Ok(Ok(std::mem::take(&mut *text))),
        Err(error) => error,
    };
    let line = match error {
        FileError::NotText { line } => line,
        _ => 1,
    };
    let may_have_ichor_objects = match error {
        FileError::TooLarge => is_standard_input(path) || may_mention_group(File::open(path)?)?,
        _ => may_mention_group(bytes.as_slice())?,
    };
    if may_have_ichor_objects {
        return Ok(Err(Problem::new(Severity::Error, line, error.to_string())));
    }
    if bytes.len() as u64 <= UNCHECKED_BYTES_MAX
        && let Some(problem) = skipped::find_secret(&String::from_utf8_lossy(&bytes))
    {
        return Ok(Err(problem));
    }
    Ok(Ok(String::new()))
}

/// Searches a file of any size for Ichor's API group, one chunk at a time. A file with zero bytes,
/// such as one in UTF-16, cannot be searched like this, so it may mention the group.
fn may_mention_group(mut file: impl Read) -> io::Result<bool> {
    let mut window = Vec::new();
    while file.by_ref().take(CHUNK_BYTES).read_to_end(&mut window)? > 0 {
        if window.contains(&0) || String::from_utf8_lossy(&window).contains(GROUP) {
            return Ok(true);
        }
        // Keep the end of the chunk, because the name of the group may continue in the next one.
        window.drain(..window.len().saturating_sub(GROUP.len()));
    }
    Ok(false)
}

/// Returns a warning about a folder entry that is not checked, if it needs one: a broken link, a
/// link to unchecked files, or a file with a secret or an object of Ichor. `checked` has the
/// canonical paths of the checked files.
fn warn_about_unchecked_entry(path: &Path, checked: &HashSet<PathBuf>) -> Option<Source> {
    let warn =
        |path: &Path, text: &str| source(path, Err(Problem::new(Severity::Warning, 1, text)));
    let Ok(metadata) = fs::metadata(path) else {
        let text = "this link leads nowhere, so nothing is checked; correct or remove it";
        // The link may have been meant to lead to a folder with objects.
        return (!is_hidden(path)).then(|| warn(path, text));
    };
    if metadata.is_dir() && path.is_symlink() {
        let first = walk(WalkDir::new(path).follow_links(true))
            .flatten()
            .map(DirEntry::into_path)
            .find(|file| is_visible_manifest(file) && !checked.contains(&canonical(file)))?;
        let text = format!(
            "this file is not checked, because kubectl does not follow the link {}; add that folder to the paths",
            name(path)
        );
        return Some(warn(&first, &text));
    }
    if !metadata.is_file()
        || metadata.len() > UNCHECKED_BYTES_MAX
        || checked.contains(&canonical(path))
    {
        return None;
    }
    let text = file::decode(&fs::read(path).ok()?).ok()?;
    let is_documentation = path.extension().is_some_and(|extension| extension == "md");
    let problem = match skipped::find_secret(&text) {
        Some(secret) => secret,
        None if is_documentation => return None,
        None => skipped::find_object(&text)?,
    };
    Some(source(path, Err(problem)))
}
