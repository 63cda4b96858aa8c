//! Runs commands for the user of the demo and prints them.

use crate::print;
use anyhow::{Result, ensure};
use ichor_ground::World;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::{CommandOutput, Kubectl, retry_if_late};
use std::path::{Display, Path, PathBuf};
use tokio::process::Command;

/// A user at a terminal, with kubectl, ichor and its kubectl plugins.
pub(crate) struct Person {
    kubectl: Kubectl,
    path: PathBuf,
}

impl Person {
    /// Creates a user who has only the role `ichor-admin`.
    pub(crate) async fn administrator(name: &str, world: &World, ichor: &Path) -> Result<Self> {
        let (plane, user) = (&world.plane, format!("--user={name}"));
        let bind = [
            "create",
            "rolebinding",
            name,
            "--clusterrole=ichor-admin",
            &user,
            "-n",
            NAMESPACE,
        ];
        plane.kubectl().run(&bind).await?;
        let admin = plane.kubectl();
        admin.granted(name, &[], "create", "talosclusters").await?;
        let kubectl = plane.kubectl_as(name, &[])?;
        let path = programs(plane.folder(), ichor, kubectl.bin())?;
        Ok(Self { kubectl, path })
    }

    /// Returns the path of the user's kubeconfig.
    pub(crate) fn kubeconfig(&self) -> Display<'_> {
        self.kubectl.kubeconfig().display()
    }

    /// Returns the folder for PATH.
    pub(crate) fn path(&self) -> Display<'_> {
        self.path.display()
    }

    /// Runs a command in a shell. Prints the command and its output.
    pub(crate) async fn run(&self, command: &str) -> Result<String> {
        self.run_with_code(command, 0).await
    }

    /// Does the same with a command that must end with this exit code.
    pub(crate) async fn run_with_code(&self, command: &str, code: i32) -> Result<String> {
        print(&format!("\n$ {command}"));
        let output = self.exec(command).await?;
        print(&format!("{}{}", output.out, output.err));
        ensure!(output.code == Some(code), "this command failed: {command}");
        Ok(output.out)
    }

    /// Runs a command whose progress would repeat an earlier one. Prints the command and its last line.
    pub(crate) async fn run_briefly(&self, command: &str) -> Result<()> {
        print(&format!("\n$ {command}"));
        let output = self.run_unseen(command).await?;
        print(&format!("…\n{}", output.lines().last().unwrap_or_default()));
        Ok(())
    }

    /// Runs a command that would add nothing to the story. Only its error is shown.
    pub(crate) async fn run_unseen(&self, command: &str) -> Result<String> {
        let output = self.exec(command).await?;
        ensure!(output.ok, "this command failed: {command}\n{}", output.err);
        Ok(output.out)
    }

    /// Waits until the approved machines of a cluster are ready.
    pub(crate) async fn wait_until_ready(&self, cluster: &str) -> Result<()> {
        let names = r#"'jsonpath={.items[?(@.spec.approval=="Approved")].metadata.name}'"#;
        let get = format!(
            "kubectl get talosmachines --field-selector spec.clusterRef.name={cluster} -o {names}"
        );
        let names = self.run_unseen(&get).await?;
        let wait = format!("kubectl wait talosmachines {names} --for=condition=Ready --timeout=1h");
        self.run_unseen(&wait).await.map(drop)
    }

    async fn exec(&self, command: &str) -> Result<CommandOutput> {
        retry_if_late(|| self.exec_once(command)).await
    }

    async fn exec_once(&self, command: &str) -> Result<CommandOutput> {
        let others = std::env::var("PATH").unwrap_or_default();
        let mut shell = Command::new("sh");
        shell.env("PATH", format!("{}:{others}", self.path.display()));
        // The shell becomes the command, so that nothing keeps running if the demo is stopped.
        let script = format!("exec {command}");
        self.kubectl.exec(shell, &["-c", &script], "").await
    }
}

/// Creates a folder for PATH with kubectl, ichor and its kubectl plugins, which are links to ichor.
fn programs(folder: &Path, ichor: &Path, kubectl: &Path) -> Result<PathBuf> {
    let bin = folder.join("bin");
    std::fs::create_dir(&bin)?;
    for name in ["ichor", "kubectl-ichor", "kubectl-create-machinereclaim"] {
        std::os::unix::fs::symlink(ichor, bin.join(name))?;
    }
    std::os::unix::fs::symlink(kubectl.join("kubectl"), bin.join("kubectl"))?;
    Ok(bin)
}
