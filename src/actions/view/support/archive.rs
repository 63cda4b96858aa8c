//! Writes the support archive, a compressed tar file. Every text passes through the redactor first
//! [never-show-secrets].

use crate::runtime::clock;
use anyhow::{Context as _, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use ichor_core::common::text::Redactor;
use ichor_crds::text::escape_lines;
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

/// Maximum length of one path component in the archive.
const FILE_NAME_MAX_CHARS: usize = 100;

/// An archive that is being written. It is a temporary file that only its owner can read, and gets
/// its final name in [`Archive::finish`].
pub struct Archive {
    path: PathBuf,
    files: tar::Builder<GzEncoder<NamedTempFile>>,
    pub(super) redactor: Redactor,
}

impl Archive {
    /// Starts an archive. Fails if a file already exists at `path`.
    pub fn create(path: &Path) -> anyhow::Result<Self> {
        let name = path.display();
        ensure!(
            !path.exists(),
            "{name} already exists; delete it, or name another file with --file"
        );
        let path = std::path::absolute(path)?;
        let file = NamedTempFile::with_prefix_in(".ichor-support-", path.parent().unwrap_or(&path))
            .with_context(|| format!("{name} cannot be written; name another file with --file"))?;
        Ok(Self {
            files: tar::Builder::new(GzEncoder::new(file, Compression::default())),
            path,
            redactor: Redactor::default(),
        })
    }

    /// Adds a file, after removing secrets from the text and escaping its hidden characters.
    pub(super) fn add(&mut self, path: &str, text: &str) -> anyhow::Result<()> {
        let text = self.redactor.scrub(text).replace('\t', "  ");
        let text = escape_lines(&text);
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o600);
        header.set_mtime(clock::now().as_second().unsigned_abs());
        header.set_size(text.len() as u64);
        let path = format!("ichor-support/{path}");
        self.files
            .append_data(&mut header, path, text.as_bytes())
            .with_context(|| format!("writing {}", self.path.display()))
    }

    /// Completes the archive, and moves it to its final path.
    pub fn finish(self) -> anyhow::Result<()> {
        let Self { path, files, .. } = self;
        let finish = || anyhow::Ok(files.into_inner()?.finish()?.persist_noclobber(&path)?);
        finish().with_context(|| format!("writing {}", path.display()))?;
        Ok(())
    }
}

/// Turns a name into a safe path component. The name may come from a machine, so it is untrusted.
pub(super) fn file_name(name: &str) -> String {
    let make_safe = |character: char| {
        if character.is_ascii_alphanumeric() || character == '-' {
            character
        } else {
            '_'
        }
    };
    name.chars()
        .take(FILE_NAME_MAX_CHARS)
        .map(make_safe)
        .collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_name_from_a_machine_stays_in_its_folder() {
        assert_eq!(super::file_name("../ext-a/\u{1b}"), "___ext-a__");
    }
}
