//! The state folder of an `ichor backup restore --from` that was killed after it had sent its wipe.

use super::site::Site;
use super::snapshots;
use super::stored::move_times;
use crate::common::ichor;
use anyhow::{Result, ensure};
use ichor_ground::eventually;
use k8s_openapi::jiff::SignedDuration;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tempfile::TempDir;
use tokio::process::Command;

const FOLDER: &str = "ichor-restore";
const STATE: &str = "restore.json";

/// Returns the state folder of a recording. Most have none.
pub fn state_of(recording: &Path) -> PathBuf {
    recording.with_extension("state")
}

/// The working folder of the command.
pub struct Restore(TempDir);

impl Restore {
    fn new() -> Result<Self> {
        let home = TempDir::new()?;
        std::fs::write(home.path().join("key.txt"), snapshots::identity()?)?;
        Ok(Self(home))
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command
            .args(["backup", "restore", "--from=store", "--identity=key.txt"])
            .args(["--yes", "--timeout=4m"])
            .current_dir(self.0.path())
            .stdin(Stdio::null())
            .kill_on_drop(true);
        command
    }

    /// Lets a release begin the restore, and kills it when it has stored the answer to its wipe.
    pub async fn record(program: &Path, site: &Site, recording: &Path) -> Result<()> {
        let restore = Self::new()?;
        let store = snapshots::store(recording, &site.cluster);
        snapshots::copy_folder(&store, &restore.0.path().join("store"))?;
        let mut process = restore.command(program).spawn()?;
        let folder = restore.0.path().join(FOLDER);
        eventually("the answer to the wipe", async || {
            let state = std::fs::read_to_string(folder.join(STATE))?;
            let state: Value = serde_json::from_str(&state)?;
            let answered = state.pointer("/operation/status/machines/0/acceptedAt");
            Ok(answered.map(drop))
        })
        .await?;
        process.kill().await?;
        let kept = state_of(recording);
        snapshots::copy_folder(&folder, &kept)?;
        let state = std::fs::read_to_string(folder.join(STATE))?;
        Ok(std::fs::write(kept.join(STATE), site.generalize(&state))?)
    }

    /// Copies the state folder of a recording, whose times become newer by `age`. The store is gone.
    pub fn open(site: &Site, recording: &Path, age: SignedDuration) -> Result<Self> {
        let restore = Self::new()?;
        let folder = restore.0.path().join(FOLDER);
        snapshots::copy_folder(&state_of(recording), &folder)?;
        let state = site.fill(&std::fs::read_to_string(folder.join(STATE))?);
        let mut state: Value = serde_json::from_str(&state)?;
        move_times(&mut state, age);
        std::fs::write(folder.join(STATE), state.to_string())?;
        Ok(restore)
    }

    /// Runs the same command with the current program.
    pub async fn finish(&self, site: &Site) -> Result<()> {
        let output = self.command(ichor()).output().await?;
        let text = String::from_utf8_lossy(&output.stdout);
        ensure!(
            output.status.success() && text.contains("An earlier run has begun"),
            "{output:?}"
        );
        snapshots::check_marker(site).await
    }
}
