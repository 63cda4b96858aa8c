//! Tests of unusable files: the message names the file and contains no secret. No API server is needed.

use crate::cli::running::program;
use crate::common::ichor;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::eventually;
use ichor_ground::wait::TIMEOUT;
use serde_json::{Value, json};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::unix::pipe;
use tokio::process::Command;

/// This text must not be printed.
const SECRET: &str = "s3cret";

/// Returns the output of an `ichor machine reclaim` that fails with exit code 1.
async fn reclaim(kubeconfig: &Path) -> Result<String> {
    let mut command = Command::new(ichor());
    command
        .args(["machine", "reclaim", "10.5.0.7", "--cluster", "prod"])
        .env("KUBECONFIG", kubeconfig)
        .env_remove("KUBERNETES_SERVICE_HOST")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = tokio::time::timeout(TIMEOUT, command.output()).await??;
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8(printed)?;
    ensure!(
        output.status.code() == Some(1),
        "{}: {printed}",
        output.status
    );
    Ok(printed)
}

/// Writes a kubeconfig with this user and cluster.
fn write_kubeconfig(folder: &TempDir, user: &Value, mut cluster: Value) -> Result<PathBuf> {
    cluster["server"] = json!("https://127.0.0.1:1");
    let kubeconfig = json!({
        "clusters": [{"name": "a", "cluster": cluster}],
        "users": [{"name": "a", "user": user}],
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "current-context": "a",
    });
    let file = folder.path().join("config");
    std::fs::write(&file, kubeconfig.to_string())?;
    Ok(file)
}

async fn reclaim_as(user: &Value, cluster: Value) -> Result<String> {
    let folder = TempDir::new()?;
    reclaim(&write_kubeconfig(&folder, user, cluster)?).await
}

#[tokio::test]
async fn the_output_of_a_credentials_plugin_is_never_printed() -> Result<()> {
    let folder = TempDir::new()?;
    let mark = folder.path().join("called").display().to_string();
    let credential =
        |expires: &str| json!({"status": {"token": SECRET, "expirationTimestamp": expires}});
    let fails = "the credentials plugin of the kubeconfig failed (exit status: 3)";
    let unusable = "gave no credentials that can be used";
    for (script, want) in [
        (format!("echo '{}'; exit 3", credential("")), fails),
        (format!("echo '{SECRET}: ['"), unusable),
        (format!("echo '{}'", credential(SECRET)), unusable),
        // The first credential has expired, and the plugin fails at the second call.
        (
            format!(
                "if mkdir {mark}; then echo '{}'; else echo {SECRET}; exit 3; fi 2>/dev/null",
                credential("2026-01-01T00:00:00Z")
            ),
            fails,
        ),
    ] {
        let exec = json!({"apiVersion": "client.authentication.k8s.io/v1", "command": "sh",
            "args": ["-c", script], "interactiveMode": "Never"});
        let printed = reclaim_as(&json!({"exec": exec}), json!({})).await?;
        ensure!(printed.contains(want), "{script}: {printed}");
        ensure!(!printed.contains(SECRET), "{script}: {printed}");
    }
    Ok(())
}

#[tokio::test]
async fn the_password_of_a_proxy_is_never_printed() -> Result<()> {
    let proxy = json!({"proxy-url": format!("ftp://user:{SECRET}@proxy.example")});
    let folder = TempDir::new()?;
    let kubeconfig = write_kubeconfig(&folder, &json!({}), proxy)?;
    for printed in [reclaim(&kubeconfig).await?, webhook(&kubeconfig).await?] {
        ensure!(
            printed.contains("ftp proxies are not supported"),
            "{printed}"
        );
        ensure!(!printed.contains(SECRET), "{printed}");
    }
    Ok(())
}

/// Returns the log of `ichor webhook` until its end or until a failure of the credentials plugin.
async fn webhook(kubeconfig: &Path) -> Result<String> {
    let mut command = Command::new(ichor());
    command
        .args(["webhook", "--log-format=text"])
        .args([
            "--webhook-address=127.0.0.1:0",
            "--admin-address=127.0.0.1:0",
        ])
        .env("KUBECONFIG", kubeconfig)
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    let mut child = command.spawn()?;
    let log = child.stderr.take().context("its log")?;
    let mut lines = BufReader::new(log).lines();
    let mut printed = String::new();
    let read = async {
        while let Some(line) = lines.next_line().await? {
            printed.push_str(&line);
            if line.contains("credentials plugin") {
                break;
            }
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(TIMEOUT, read).await??;
    Ok(printed)
}

/// A controller outside a cluster may use a credentials plugin, at its start and whenever the credentials expire.
#[tokio::test]
async fn the_output_of_a_credentials_plugin_is_never_logged() -> Result<()> {
    let folder = TempDir::new()?;
    let mark = folder.path().join("called").display().to_string();
    let expired =
        json!({"status": {"token": SECRET, "expirationTimestamp": "2026-01-01T00:00:00Z"}});
    for script in [
        format!("echo {SECRET}; exit 3"),
        format!(
            "if mkdir {mark}; then echo '{expired}'; else echo {SECRET}; exit 3; fi 2>/dev/null"
        ),
    ] {
        let exec = json!({"apiVersion": "client.authentication.k8s.io/v1", "command": "sh",
            "args": ["-c", script], "interactiveMode": "Never"});
        let kubeconfig = write_kubeconfig(&folder, &json!({"exec": exec}), json!({}))?;
        let printed = webhook(&kubeconfig).await?;
        let want = "the credentials plugin of the kubeconfig failed";
        ensure!(printed.contains(want), "{script}: {printed}");
        ensure!(!printed.contains(SECRET), "{script}: {printed}");
    }
    Ok(())
}

#[tokio::test]
async fn errors_name_an_unreadable_kubeconfig() -> Result<()> {
    let folder = TempDir::new()?;
    let file = folder.path().join("config");
    let printed = reclaim(&file).await?;
    let want = format!("the kubeconfig {} cannot be read: ", file.display());
    ensure!(printed.contains(&want), "{printed}");
    for (text, want) in [
        (format!("{SECRET}: ["), "is not valid YAML"),
        ("{}".to_owned(), "has no current context"),
        ("current-context: b".to_owned(), "has no context \"b\""),
    ] {
        std::fs::write(&file, &text)?;
        let printed = reclaim(&file).await?;
        let want = format!("the kubeconfig {} {want}", file.display());
        ensure!(printed.contains(&want), "{text}: {printed}");
        ensure!(!printed.contains(SECRET), "{text}: {printed}");
    }
    Ok(())
}

/// `--timeout` limits reading a talosconfig from a pipe without a writer.
#[tokio::test]
async fn reading_a_talosconfig_from_a_pipe_times_out() -> Result<()> {
    let folder = TempDir::new()?;
    let file = folder.path().join("pipe");
    let made = Command::new("mkfifo").arg(&file).status().await?;
    ensure!(made.success(), "mkfifo: {made}");
    let kubeconfig = write_kubeconfig(&folder, &json!({}), json!({}))?;
    let mut command = Command::new(ichor());
    command
        .args([
            "machine",
            "reclaim",
            "10.5.0.7",
            "--timeout=1s",
            "--talosconfig",
        ])
        .arg(&file)
        .env("KUBECONFIG", kubeconfig)
        .kill_on_drop(true);
    let output = tokio::time::timeout(TIMEOUT, command.output()).await??;
    let printed = String::from_utf8(output.stderr)?;
    let want = format!("Timed out: the talosconfig {}", file.display());
    ensure!(
        output.status.code() == Some(1),
        "{}: {printed}",
        output.status
    );
    ensure!(printed.contains(&want), "{printed}");
    Ok(())
}

/// `--timeout` limits the wait for a credentials plugin, for example one that asks for a password.
#[tokio::test]
async fn a_credentials_plugin_that_waits_for_input_times_out() -> Result<()> {
    let folder = TempDir::new()?;
    // The plugin runs for longer than the command, so it must not keep the standard error of the command open.
    let exec = json!({"apiVersion": "client.authentication.k8s.io/v1", "command": "sh",
        "args": ["-c", "exec cat 2>/dev/null"], "interactiveMode": "Always"});
    let kubeconfig = write_kubeconfig(&folder, &json!({"exec": exec}), json!({}))?;
    let mut command = Command::new(ichor());
    command
        .args(["machine", "reclaim", "10.5.0.7", "--cluster=prod"])
        .arg("--timeout=1s")
        .env("KUBECONFIG", kubeconfig)
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    let mut child = command.spawn()?;
    // The plugin reads from this pipe until the end of the test.
    let _input = child.stdin.take();
    let output = tokio::time::timeout(TIMEOUT, child.wait_with_output()).await??;
    let printed = String::from_utf8(output.stderr)?;
    ensure!(
        output.status.code() == Some(1),
        "{}: {printed}",
        output.status
    );
    ensure!(printed.contains("Timed out: the kubeconfig"), "{printed}");
    Ok(())
}

/// A talosconfig may come from a program that asks for a password.
#[tokio::test]
async fn ctrl_c_ends_a_command_that_reads_a_pipe() -> Result<()> {
    let folder = TempDir::new()?;
    let file = folder.path().join("pipe");
    let made = Command::new("mkfifo").arg(&file).status().await?;
    ensure!(made.success(), "mkfifo: {made}");
    let kubeconfig = write_kubeconfig(&folder, &json!({}), json!({}))?;
    let mut command = program(ichor());
    command
        .args(["machine", "reclaim", "10.5.0.7", "--talosconfig"])
        .arg(&file)
        .env("KUBECONFIG", kubeconfig)
        .kill_on_drop(true);
    let mut child = command.spawn()?;
    let _sender = eventually("the command to read the pipe", async || {
        Ok(pipe::OpenOptions::new().open_sender(&file).ok())
    })
    .await?;
    let pid = child.id().context("it has ended")?.to_string();
    let sent = Command::new("kill").args(["-INT", &pid]).status().await?;
    ensure!(sent.success(), "kill -INT {pid}: {sent}");
    let ended = tokio::time::timeout(TIMEOUT, child.wait()).await??;
    ensure!(ended.signal() == Some(2), "{ended}");
    Ok(())
}
