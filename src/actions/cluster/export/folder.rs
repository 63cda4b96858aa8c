//! Writes and reads the folder of an export.
//!
//! The files are written to a draft folder, which is then renamed. So an export is either complete
//! or absent. An existing export is never changed.

use super::Export;
use crate::actions::credentials::write_private;
use crate::runtime::file;
use anyhow::{Context as _, Result, ensure};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Name of the file with Ichor's objects.
pub const OBJECTS: &str = "objects.yaml";
/// Name of the file with the credential for the Talos API.
pub const TALOSCONFIG: &str = "talosconfig";
pub(super) const README: &str = "README.md";

/// Reads a file of an export.
pub fn read_file(folder: &Path, name: &str) -> Result<String> {
    let path = folder.join(name);
    file::read(&path).with_context(|| format!("reading {}", path.display()))
}

impl Export {
    /// Writes the files into a new or empty folder. Only the user can read the files, and Git
    /// ignores them.
    pub fn write(&self, folder: &Path) -> Result<()> {
        let failed = || format!("writing {}", folder.display());
        let is_absent_or_empty = match fs::read_dir(folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => true,
            entries => entries.with_context(failed)?.next().is_none(),
        };
        ensure!(
            is_absent_or_empty,
            "{} is not empty, and an export is never replaced; choose another folder with --out",
            folder.display()
        );
        let draft = draft_path(folder).with_context(failed)?;
        let mut files = [(".gitignore", "*\n")].into_iter().chain(
            self.files
                .iter()
                .map(|(path, text)| (path.as_str(), text.as_str())),
        );
        // First remove any draft folder that a killed command has left behind.
        let written = match fs::remove_dir_all(&draft) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => files.try_for_each(|(path, text)| write_private(&draft.join(path), text)),
        };
        let written = written.and_then(|()| fs::rename(&draft, folder));
        if written.is_err() {
            fs::remove_dir_all(&draft).ok();
        }
        written.with_context(failed)
    }

    /// Whether a folder already contains this export. The content of the talosconfig is not
    /// compared, because every export has a new certificate.
    pub(crate) fn is_in(&self, folder: &Path) -> bool {
        self.files.iter().all(|(path, text)| {
            fs::read(folder.join(path))
                .is_ok_and(|stored| path == TALOSCONFIG || stored == text.as_bytes())
        })
    }
}

/// Returns the path of the hidden draft folder, which is next to `folder`.
fn draft_path(folder: &Path) -> Result<PathBuf> {
    let name = folder
        .file_name()
        .context("it has no name of its own; name a new folder with --out")?;
    Ok(folder.with_file_name(format!(".{}.ichor-draft", name.display())))
}
