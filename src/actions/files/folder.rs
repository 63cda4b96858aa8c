//! The state folder, in which a command that runs without an API server saves its progress, so that
//! it can continue after an interruption. Each file is replaced atomically.

use crate::actions::credentials::write_private;
use crate::runtime::file;
use anyhow::{Context as _, Result, bail};
use serde::de::DeserializeOwned;
use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// An open state folder. It stays locked until this value is dropped, so that two processes cannot
/// carry out the same step [at-most-once].
pub struct StateFolder {
    /// The path of the folder.
    pub path: PathBuf,
    _lock: File,
}

impl StateFolder {
    /// Creates or opens the folder of a command, and locks it.
    pub fn open(path: &Path, command: &str) -> Result<Self> {
        let failed = || format!("opening the state folder {}", path.display());
        fs::create_dir_all(path).with_context(failed)?;
        let lock = File::create(path.join("lock")).with_context(failed)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self {
                path: path.to_owned(),
                _lock: lock,
            }),
            Err(TryLockError::WouldBlock) => {
                bail!("another \"ichor {command}\" is using {}", path.display())
            }
            Err(TryLockError::Error(error)) => Err(error).with_context(failed),
        }
    }

    /// Reads a file, if it exists.
    pub fn text(&self, name: &str) -> Result<Option<String>> {
        let path = self.path.join(name);
        match file::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read
                .map(Some)
                .with_context(|| format!("reading {}", path.display())),
        }
    }

    /// Reads and decodes a JSON file, if it exists.
    pub fn json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let Some(text) = self.text(name)? else {
            return Ok(None);
        };
        serde_json::from_str(&text)
            .map(Some)
            .with_context(|| format!("{} is damaged", self.path.join(name).display()))
    }

    /// Creates or replaces a file atomically.
    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.path.join(name);
        let written = write_private(&path, text);
        // The file was renamed into place. Sync the folder, so that the rename survives a power
        // failure.
        #[cfg(unix)]
        let written = written.and_then(|()| File::open(&self.path)?.sync_all());
        written.with_context(|| format!("writing {}", path.display()))
    }
}
