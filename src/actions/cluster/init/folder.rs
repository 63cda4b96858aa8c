//! The state folder of `ichor init`. It holds the secrets bundle, and records which machines the
//! user has confirmed and which calls were sent to them.

use crate::actions::api::bundle::new_bundle;
use crate::actions::files::folder::StateFolder;
use anyhow::{Context as _, Result, ensure};
use ichor_certs::bundle::SecretsBundle;
use ichor_core::setup::init::State;
use ichor_machineconfig::Secrets;
use std::path::{Path, PathBuf};

const STATE_FILE: &str = "state.json";
const BUNDLE_FILE: &str = "secrets.yaml";

/// An open and locked state folder.
pub(super) struct Folder(StateFolder);

/// The secrets bundle of the cluster, as text and in its two parsed forms.
pub(super) struct Keys {
    pub text: String,
    pub bundle: SecretsBundle,
    pub secrets: Secrets,
}

impl Folder {
    /// Creates or opens the folder, and locks it.
    pub fn open(path: &Path) -> Result<Self> {
        StateFolder::open(path, "init").map(Self)
    }

    /// Returns the path of the secrets bundle.
    pub fn bundle_path(&self) -> PathBuf {
        self.0.path.join(BUNDLE_FILE)
    }

    /// Reads the state and the keys. If the folder has no keys, creates them in memory, but only if
    /// no machine has been sent a configuration yet.
    pub fn read(&self, talos_version: &str, with_pqc: bool) -> Result<(State, Keys)> {
        let bundle = self.bundle_path();
        let shown_path = bundle.display();
        let state = self.0.json::<State>(STATE_FILE)?;
        let stored_bundle = self.0.text(BUNDLE_FILE)?;
        ensure!(
            state.is_some() || stored_bundle.is_none(),
            "{shown_path} exists without {STATE_FILE}, so it may belong to a cluster that runs. Use another --state-dir, or \"ichor adopt\""
        );
        let state = state.unwrap_or_default();
        ensure!(
            stored_bundle.is_some() || state.records().next().is_none(),
            "{shown_path} is missing, and machines have received its keys. Restore the file, or wipe the machines and use another --state-dir"
        );
        let text = match stored_bundle {
            Some(text) => text,
            None => new_bundle(
                state.talos_version.as_deref().unwrap_or(talos_version),
                with_pqc,
            )?
            .to_string(),
        };
        let unusable = || format!("{shown_path} cannot be used");
        let keys = Keys {
            bundle: SecretsBundle::parse(text.as_bytes()).with_context(unusable)?,
            secrets: Secrets::parse(&text).with_context(unusable)?,
            text,
        };
        ensure!(
            keys.bundle.is_post_quantum() == with_pqc,
            "{shown_path} has the keys of a run {} --with-pqc. Use the same flags again, or another --state-dir",
            if with_pqc { "without" } else { "with" }
        );
        Ok((state, keys))
    }

    /// Stores the state.
    pub fn save(&self, state: &State) -> Result<()> {
        self.0
            .write(STATE_FILE, &serde_json::to_string_pretty(state)?)
    }

    /// Writes the secrets bundle and a `.gitignore`. Existing files are never replaced.
    pub fn save_keys(&self, keys: &Keys) -> Result<()> {
        // The `.gitignore` comes first, because the folder may be in a Git repository.
        let files = [(".gitignore", "*\n"), (BUNDLE_FILE, keys.text.as_str())];
        for (name, text) in files {
            if !self.0.path.join(name).exists() {
                self.0.write(name, text)?;
            }
        }
        Ok(())
    }
}
