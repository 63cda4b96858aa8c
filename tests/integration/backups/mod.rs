//! Tests backups and restores with a real etcd and a real S3 server. They run the commands of `docs/guides/back-up.md`.

mod full_etcd;
mod loss;
mod restore;
mod rotation;
mod store;

use crate::cli::terminal::{check_output, plugins};
use crate::common::ichor;
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::READY;
use ichor_crds::{TalosEtcdBackup, TalosEtcdBackupStatus};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ControlPlane, Kubectl, S3, eventually, paths};
use ichor_simulator::NodeHandle;
use kube::Api;
use std::path::PathBuf;
use tempfile::TempDir;
use tokio::process::Command;

/// The computer of an administrator, and the bucket for one cluster. The backup has the name of the cluster.
struct Desk {
    cluster: String,
    s3: S3,
    kubectl: Kubectl,
    backups: Api<TalosEtcdBackup>,
    home: TempDir,
    programs: TempDir,
}

impl Desk {
    /// Creates the backup as the guide says.
    async fn new(plane: &ControlPlane, cluster: &str) -> Result<Self> {
        Self::with(plane, cluster, S3::start().await?).await
    }

    async fn with(plane: &ControlPlane, cluster: &str, s3: S3) -> Result<Self> {
        let kubectl = plane.kubectl();
        let desk = Self {
            cluster: cluster.to_owned(),
            s3,
            backups: Api::namespaced(plane.client().await?, NAMESPACE),
            home: TempDir::new()?,
            programs: plugins(&kubectl)?,
            kubectl,
        };
        for program in paths::age()? {
            let name = program.file_name().context("a program")?;
            std::os::unix::fs::symlink(&program, desk.programs.path().join(name))?;
        }
        std::fs::write(desk.path("ca.crt"), &desk.s3.ca)?;
        let created = desk.sh(&desk.guide("## Create a backup")?, "").await?;
        check_output(&created, 0, &["created", &format!("stored {cluster}-")])?;
        Ok(desk)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Returns the first commands after a heading of the guide, for this cluster and this store.
    fn guide(&self, heading: &str) -> Result<String> {
        let guide = std::fs::read_to_string(paths::workspace().join("docs/guides/back-up.md"))?;
        let block = guide
            .split_once(&format!("\n{heading}\n"))
            .and_then(|it| it.1.split("```").nth(1)?.strip_prefix("sh\n"));
        let (name, store) = (
            &self.cluster,
            format!("{}/backups/prod --ca-file ca.crt", self.s3.endpoint),
        );
        let block = block
            .with_context(|| format!("commands after {heading}"))?
            .trim_end();
        let block = block
            .replace("https://s3.example.com/backups/prod", &store)
            .replace("backup-s3", &format!("{name}-s3"));
        Ok(block
            .replace("nightly", name)
            .replace("--cluster prod", &format!("--cluster {name}")))
    }

    fn shell(&self, script: &str) -> Command {
        let path = format!(
            "{}:{}",
            self.programs.path().display(),
            std::env::var("PATH").unwrap_or_default()
        );
        let mut shell = Command::new("bash");
        shell
            .args(["-euo", "pipefail", "-c", script])
            .current_dir(self.home.path())
            .env("PATH", path);
        shell
            .env_remove("AWS_REGION")
            .env_remove("AWS_DEFAULT_REGION")
            .env("AWS_ACCESS_KEY_ID", &self.s3.access_key)
            .env("AWS_SECRET_ACCESS_KEY", &self.s3.secret_key);
        shell
    }

    async fn sh(&self, script: &str, input: &str) -> Result<CommandOutput> {
        self.kubectl.exec(self.shell(script), &[], input).await
    }

    /// Runs a script that must succeed, and returns its output.
    async fn ok(&self, script: &str) -> Result<String> {
        let output = self.sh(script, "").await?;
        ensure!(output.ok, "{script}: {output:?}");
        Ok(output.out.trim().to_owned())
    }

    async fn now(&self) -> Result<CommandOutput> {
        self.sh(&format!("ichor backup now {}", self.cluster), "")
            .await
    }

    async fn status(&self) -> Result<TalosEtcdBackupStatus> {
        Ok(self
            .backups
            .get(&self.cluster)
            .await?
            .status
            .unwrap_or_default())
    }

    /// Returns the names of the snapshots in the status, the newest first.
    async fn listed(&self) -> Result<Vec<String>> {
        Ok(self
            .status()
            .await?
            .snapshots
            .into_iter()
            .map(|it| it.name)
            .collect())
    }

    /// Waits until the condition `Ready` has this reason, and returns its message.
    async fn ready(&self, reason: &str) -> Result<String> {
        eventually(reason, async || {
            let ready = self
                .status()
                .await?
                .conditions
                .into_iter()
                .find(|it| it.type_ == READY);
            ensure!(
                ready.as_ref().is_some_and(|it| it.reason == reason),
                "{ready:?}"
            );
            Ok(ready.map(|it| it.message))
        })
        .await
    }

    async fn change(&self, spec: serde_json::Value) -> Result<()> {
        let changed = self
            .kubectl
            .merge(
                "talosetcdbackup",
                &self.cluster,
                &serde_json::json!({"spec": spec}),
                &[],
            )
            .await?;
        ensure!(changed.ok, "{changed:?}");
        Ok(())
    }
}

/// Returns how often each of these nodes got a call.
fn calls(nodes: &[NodeHandle], method: &str) -> Vec<usize> {
    nodes.iter().map(|it| it.calls_of(method).len()).collect()
}
