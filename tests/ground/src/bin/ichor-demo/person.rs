//! Runs commands for the user of the demo and prints them.

use crate::print;
use crate::step::Step;
use anyhow::{Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::{CommandOutput, Kubectl, retry_if_late};
use ichor_ground::{World, eventually, terminal};
use std::path::{Display, Path, PathBuf};
use tokio::process::Command;

/// A user at a terminal, with kubectl, ichor and its kubectl plugins.
pub(crate) struct Person {
    kubectl: Kubectl,
    path: PathBuf,
    /// The working directory of the commands.
    folder: PathBuf,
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
        Ok(Self {
            kubectl,
            path,
            folder: plane.folder().to_owned(),
        })
    }

    /// Returns the path of the user's kubeconfig.
    pub(crate) fn kubeconfig(&self) -> Display<'_> {
        self.kubectl.kubeconfig().display()
    }

    /// Saves a file in the working directory.
    pub(crate) fn save(&self, name: &str, text: &str) -> Result<()> {
        Ok(std::fs::write(self.folder.join(name), text)?)
    }

    /// Returns the folder for PATH.
    pub(crate) fn path(&self) -> Display<'_> {
        self.path.display()
    }

    /// Runs a command on a terminal. Prints the command and its output.
    pub(crate) async fn run(&self, command: &str) -> Result<String> {
        self.show(Step::new(command)).await
    }

    /// Does the same with more settings. Returns the whole output, also if only a part is printed.
    pub(crate) async fn show(&self, step: Step<'_>) -> Result<String> {
        let command = step.command;
        print(&format!("$ {command}"));
        let output = self.exec(command, step.reply).await?;
        let text = output.out + &output.err;
        ensure!(
            output.code == Some(step.code),
            "this command did not exit with {}: {command}\n{text}",
            step.code
        );
        print(&step.excerpt(&text)?);
        Ok(text)
    }

    /// Runs a command that would add nothing to the story. Only its error is shown.
    pub(crate) async fn run_unseen(&self, command: &str) -> Result<String> {
        let output = self.exec(command, None).await?;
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
        self.run_unseen(&wait).await?;
        let list = format!("ichor machine list --cluster {cluster}");
        eventually("the configurations to be checked", async || {
            Ok((!self.run_unseen(&list).await?.contains("being checked")).then_some(()))
        })
        .await
    }

    /// Runs a command in a shell on a terminal, and types `reply` if it asks.
    pub(crate) async fn exec(&self, command: &str, reply: Option<&str>) -> Result<CommandOutput> {
        retry_if_late(|| self.exec_once(command, reply)).await
    }

    async fn exec_once(&self, command: &str, reply: Option<&str>) -> Result<CommandOutput> {
        let others = std::env::var("PATH").unwrap_or_default();
        let mut shell = Command::new("sh");
        shell.env("PATH", format!("{}:{others}", self.path.display()));
        // The shell becomes the command, so that nothing keeps running if the demo is stopped.
        let script = format!("exec {command}");
        shell.args(["-c", &script]).current_dir(&self.folder);
        terminal::run(&self.kubectl, shell, reply).await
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
