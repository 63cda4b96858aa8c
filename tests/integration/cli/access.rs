//! Tests `ichor talosconfig`, `ichor kubeconfig` and `ichor access` with the controller that signs.

use crate::cli::running::{Running, find_word};
use crate::cli::talosconfig::operator_with;
use crate::cli::terminal::{check_output, one_line};
use crate::common::{alice, ichor, world};
use anyhow::{Context as _, Result, ensure};
use ichor::runtime::clock;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use ichor_ground::{ClusterSetup, GroundCluster, Kubectl, eventually};
use ichor_talos::{Dialer, DialerOptions, Talosconfig};
use std::fs;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use tempfile::TempDir;
use tokio::process::Command;

/// A person with their own computer.
struct Person {
    kubectl: Kubectl,
    home: TempDir,
}

impl Person {
    fn new(kubectl: Kubectl) -> Result<Self> {
        let home = TempDir::new()?;
        Ok(Self { kubectl, home })
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(ichor());
        command.current_dir(&self.home).args(line.split(' '));
        command.env("TALOS_HOME", self.home.path());
        command.env_remove("TALOSCONFIG");
        command
    }

    async fn run(&self, line: &str, input: &str) -> Result<CommandOutput> {
        self.kubectl.exec(self.command(line), &[], input).await
    }

    fn file(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Number of keys that wait for a certificate.
    fn keys(&self) -> Result<usize> {
        Ok(fs::read_dir(self.file("ichor"))?.count())
    }

    /// Connects with the person's talosconfig. Returns whether it has the role os:admin.
    async fn is_talos_admin(&self) -> Result<bool> {
        let talosconfig = Talosconfig::parse(&fs::read_to_string(self.file("config"))?)?;
        let endpoints = talosconfig.endpoints(None)?;
        let address = endpoints.first().context("an endpoint")?.parse()?;
        let dialer = Dialer::new(DialerOptions {
            allow_local_addresses: true,
            ..DialerOptions::new(Arc::new(clock::now))
        });
        let connection = dialer.connect(address, &talosconfig.context(None)?).await?;
        connection.version().await?;
        Ok(connection.configuration().await.is_ok())
    }

    async fn check_kubeconfig(&self) -> Result<()> {
        let kubectl = Kubectl::of(&self.file("kubeconfig"))?;
        let user = kubectl.run(&["auth", "whoami"]).await?;
        ensure!(user.contains("system:masters"), "{user}");
        Ok(())
    }
}

fn request_name(output: &CommandOutput) -> Result<String> {
    find_word(&one_line(output).replace(':', " "), "access-")
}

async fn cluster(name: &str) -> Result<GroundCluster> {
    let setup = ClusterSetup {
        orphans: 0,
        // It has the largest certificates.
        os_ca: ichor_simulator::pki::Algorithm::MlDsa87,
        ..ClusterSetup::new(name)
    };
    world().await?.cluster(&setup).await
}

/// Returns an operator who is also an approver.
async fn approver(user: &str) -> Result<Person> {
    let world = world().await?;
    let (person, admin) = (world.operator(user).await?, world.plane.kubectl());
    let bind = format!(
        "create rolebinding {user}-approves --clusterrole=ichor-approver --user={user} -n {NAMESPACE}"
    );
    admin.run(&bind.split(' ').collect::<Vec<_>>()).await?;
    let requests = "talosaccessrequests";
    admin.granted(user, &[], "patch", requests).await?;
    Person::new(person)
}

#[tokio::test]
async fn the_bundle_gives_both_files_in_one_command() -> Result<()> {
    let kim = Person::new(operator_with("kim", "get").await?)?;
    let _cluster = cluster("keyring").await?;
    let output = kim.run("talosconfig --cluster keyring", "").await?;
    let words = ["keyring is now the current context", "cannot revoke"];
    check_output(&output, 0, &words)?;
    ensure!(kim.is_talos_admin().await?);

    let line = "kubeconfig --cluster keyring --file";
    let output = kim.run(&format!("{line} kubeconfig"), "").await?;
    check_output(&output, 0, &["admin@keyring is now the current context"])?;
    kim.check_kubeconfig().await?;
    let output = kim.run(&format!("{line} -"), "").await?;
    fs::write(kim.file("kubeconfig"), &output.out)?;
    kim.check_kubeconfig().await?;

    eventually("the expiry of the CAs", || async {
        let shown = one_line(&kim.run("cluster show keyring", "").await?);
        Ok(shown.contains("CAs expire").then_some(()))
    })
    .await
}

#[tokio::test]
async fn an_approved_request_gives_a_talosconfig_with_its_role() -> Result<()> {
    let (alice, omar) = (Person::new(alice().await?)?, approver("omar").await?);
    let _cluster = cluster("guarded").await?;
    let ask = "talosconfig --cluster guarded";
    check_output(&alice.run(ask, "").await?, 1, &["--reason TEXT"])?;
    let kubeconfig = "kubeconfig --cluster guarded --file kubeconfig";
    check_output(&alice.run(kubeconfig, "").await?, 1, &["--role os:admin"])?;
    let kubeconfig = format!("{kubeconfig} --talosconfig config");

    // The command waits for the approval.
    let command = alice.command(&format!("{ask} --reason disk"));
    let waiting = Running::of(command, &alice.kubectl, Stdio::piped())?;
    waiting.wait_for_output("continue later").await?;
    let listed = omar.run("access list", "").await?;
    let row = listed.out.lines().find(|row| row.contains("guarded"));
    let name = find_word(row.context("a row")?, "access-")?;
    let approve = format!("access approve {name}");
    let shown = ["requester alice", "os:reader", "8h", "reason disk"];
    check_output(&omar.run(&approve, "").await?, 3, &shown)?;
    check_output(&omar.run(&approve, "os:reader\n").await?, 0, &["approved"])?;
    waiting.expect_exit(0, &[]).await?;
    ensure!(!alice.is_talos_admin().await? && alice.keys()? == 0);
    check_output(&alice.run(&kubeconfig, "").await?, 1, &["os:admin"])?;
    let output = omar.run(&format!("access deny {name}"), "").await?;
    check_output(&output, 1, &["cannot revoke"])?;

    // The command ends, and continues after the approval.
    let line = format!("{ask} --reason repair --role os:admin --timeout 0s");
    let output = alice.run(&line, "").await?;
    check_output(&output, 3, &["ichor talosconfig --request"])?;
    let name = request_name(&output)?;
    let output = omar
        .run(&format!("access approve {name} --yes"), "")
        .await?;
    check_output(&output, 0, &["approved"])?;
    let resume = format!("talosconfig --request {name}");
    check_output(&omar.run(&resume, "").await?, 1, &["only on the computer"])?;
    check_output(&alice.run(&resume, "").await?, 0, &["guarded-1"])?;
    ensure!(alice.is_talos_admin().await?);
    check_output(&alice.run(&kubeconfig, "").await?, 0, &[])?;
    alice.check_kubeconfig().await
}

#[tokio::test]
async fn a_refused_request_leaves_no_key() -> Result<()> {
    let (nina, paul) = (approver("nina").await?, approver("paul").await?);
    let _cluster = cluster("closed").await?;
    let ask = "talosconfig --cluster closed --reason curious --timeout 0s";
    let output = nina.run(&format!("{ask} --duration 8d"), "").await?;
    check_output(&output, 1, &["10m to 168h"])?;
    ensure!(nina.keys()? == 0);
    let name = request_name(&nina.run(ask, "").await?)?;
    ensure!(nina.keys()? == 1);
    let approve = format!("access approve {name}");
    check_output(&nina.run(&approve, "").await?, 1, &["created this request"])?;
    let output = paul.run(&format!("access deny {name}"), "").await?;
    check_output(&output, 0, &["is denied"])?;
    check_output(&paul.run(&approve, "").await?, 1, &["paul denied"])?;
    let output = nina
        .run(&format!("talosconfig --request {name}"), "")
        .await?;
    check_output(&output, 1, &["paul denied the request"])?;
    ensure!(nina.keys()? == 0 && !nina.file("config").exists());
    Ok(())
}
