//! The folder in which a command without an API server keeps its records. Each file is replaced in one step.

use crate::actions::credentials::write_private;
use crate::runtime::file;
use anyhow::{Context as _, Result, bail};
use serde::de::DeserializeOwned;
use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// A state folder, which no other process can use meanwhile [at-most-once].
pub struct StateFolder {
    /// Its path.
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
            text => Ok(Some(
                text.with_context(|| format!("reading {}", path.display()))?,
            )),
        }
    }

    /// Reads a file with JSON, if it exists.
    pub fn json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let value = self
            .text(name)?
            .map(|text| serde_json::from_str(&text))
            .transpose();
        value.with_context(|| format!("{} is damaged", self.path.join(name).display()))
    }

    /// Replaces a file.
    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.path.join(name);
        let written = write_private(&path, text);
        // The new name must survive a power failure, too.
        #[cfg(unix)]
        let written = written.and_then(|()| File::open(&self.path)?.sync_all());
        written.with_context(|| format!("writing {}", path.display()))
    }
}
