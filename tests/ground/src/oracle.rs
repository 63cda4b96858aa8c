//! Runs Talos's own Go library as a command (`tests/go/oracle`).

use crate::paths;
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::net::IpAddr;
use std::path::Path;
use std::process::Stdio;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

/// Runs the oracle. Returns whether it succeeded, and the JSON document that it prints.
pub async fn run(args: &[&str]) -> Result<(bool, Value)> {
    let output = Command::new(paths::oracle()?)
        .args(args)
        .kill_on_drop(true)
        .output()
        .await?;
    let text = String::from_utf8_lossy(&output.stdout);
    let reply = serde_json::from_str(&text).with_context(|| {
        format!(
            "oracle {args:?} printed {text:?} and {:?}",
            String::from_utf8_lossy(&output.stderr)
        )
    })?;
    Ok((output.status.success(), reply))
}

/// The values of `--os-ca` for all kinds of CAs that Talos can write.
pub const CA_KINDS: [&str; 7] = [
    "ed25519",
    "ecdsa",
    "p384",
    "rsa",
    "ml-dsa-44",
    "ml-dsa-65",
    "ml-dsa-87",
];

/// Starts a server with the TLS settings of a node, and waits until it listens. It ends with the result.
pub async fn serve(secrets: &Path, address: IpAddr, flags: &[&str]) -> Result<Child> {
    let server = Command::new(paths::oracle()?)
        .args(["serve", "--secrets", text(secrets)?, "--address"])
        .arg(address.to_string())
        .args(flags)
        .stdin(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    crate::eventually("the oracle's server", async || {
        Ok(Some(TcpStream::connect((address, 50000)).await?))
    })
    .await?;
    Ok(server)
}

/// Applies a configuration to a node in maintenance mode, as `talosctl apply-config --insecure` does.
pub async fn apply(address: IpAddr, config: &str) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), config)?;
    dial(
        &["--insecure"],
        address,
        &["apply", "--file", text(file.path())?],
    )
    .await
    .map(drop)
}

/// Fails unless Talos's validator accepts a configuration. It knows the contracts up to v1.13.
pub async fn validate(config: &str) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), config)?;
    let (ok, reply) = run(&["validate", "--file", text(file.path())?]).await?;
    if !ok {
        bail!("Talos rejects the configuration: {reply}");
    }
    Ok(())
}

/// Dials a node with Talos's own client.
pub async fn dial(credential: &[&str], address: IpAddr, action: &[&str]) -> Result<Value> {
    let address = address.to_string();
    let args = [&["dial"], credential, &["--node", &address], action].concat();
    let (ok, reply) = run(&args).await?;
    if !ok {
        bail!("oracle {args:?}: {reply}");
    }
    Ok(reply)
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("a path that is UTF-8")
}
