//! The state folder: the secrets bundle, and the records of what was confirmed and sent. Each file is replaced in one step.

use crate::actions::credentials::write_private;
use crate::runtime::{clock, file};
use anyhow::{Context as _, Result, bail, ensure};
use ichor_certs::{SecretsBundle, bundle};
use ichor_core::init::State;
use ichor_machineconfig::Secrets;
use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const STATE: &str = "state.json";
const BUNDLE: &str = "secrets.yaml";

/// The folder, which no other process can use meanwhile [at-most-once].
pub(super) struct Folder {
    path: PathBuf,
    _lock: File,
}

/// The secrets of the cluster.
pub(super) struct Keys {
    pub text: String,
    pub bundle: SecretsBundle,
    pub secrets: Secrets,
}

impl Folder {
    /// Creates or opens the folder, and locks it.
    pub fn open(path: &Path) -> Result<Self> {
        let failed = || format!("opening the state folder {}", path.display());
        fs::create_dir_all(path).with_context(failed)?;
        let lock = File::create(path.join("lock")).with_context(failed)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self {
                path: path.to_owned(),
                _lock: lock,
            }),
            Err(TryLockError::WouldBlock) => {
                bail!("another \"ichor init\" is using {}", path.display())
            }
            Err(TryLockError::Error(error)) => Err(error).with_context(failed),
        }
    }

    /// Returns the path of the secrets bundle.
    pub fn bundle(&self) -> PathBuf {
        self.path.join(BUNDLE)
    }

    /// Reads the state and the keys. New keys are created only while no machine can have any.
    pub fn read(&self) -> Result<(State, Keys)> {
        let (path, bundle) = (self.path.join(STATE), self.bundle());
        let shown = bundle.display();
        let (state, stored) = (read(&path)?, read(&bundle)?);
        ensure!(
            state.is_some() || stored.is_none(),
            "{shown} exists without {STATE}, so it may belong to a cluster that runs. Use another --state-dir, or \"ichor adopt\""
        );
        let state = state.map(|text| serde_json::from_str::<State>(&text));
        let state = state.transpose();
        let state = state.with_context(|| format!("{} is damaged", path.display()))?;
        let state = state.unwrap_or_default();
        ensure!(
            stored.is_some() || state.records().next().is_none(),
            "{shown} is missing, and machines have received its keys. Restore the file, or wipe the machines and use another --state-dir"
        );
        let text = match stored {
            Some(text) => text,
            None => bundle::create(clock::now())?.to_string(),
        };
        let unusable = || format!("{shown} cannot be used");
        let keys = Keys {
            bundle: SecretsBundle::parse(text.as_bytes()).with_context(unusable)?,
            secrets: Secrets::parse(&text).with_context(unusable)?,
            text,
        };
        Ok((state, keys))
    }

    /// Stores the state.
    pub fn save(&self, state: &State) -> Result<()> {
        self.write(STATE, &serde_json::to_string_pretty(state)?)
    }

    /// Stores the keys, unless they were read from the folder.
    pub fn save_keys(&self, keys: &Keys) -> Result<()> {
        // The folder may be in a Git repository.
        let files = [(".gitignore", "*\n"), (BUNDLE, keys.text.as_str())];
        let files = files.into_iter();
        let mut missing = files.filter(|(name, _)| !self.path.join(name).exists());
        missing.try_for_each(|(name, text)| self.write(name, text))
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.path.join(name);
        let written = write_private(&path, text);
        // The new name must survive a power failure, too.
        #[cfg(unix)]
        let written = written.and_then(|()| File::open(&self.path)?.sync_all());
        written.with_context(|| format!("writing {}", path.display()))
    }
}

fn read(path: &Path) -> Result<Option<String>> {
    match file::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => Ok(Some(
            text.with_context(|| format!("reading {}", path.display()))?,
        )),
    }
}
