//! Reads a machine with a talosconfig and its address, without an API server.

use super::connect::{KubeArgs, dialer};
use crate::actions::config::{Access, ConfigError};
use crate::runtime::file;
use anyhow::{Context as _, Result};
use ichor_crds::NodeAddress;
use ichor_talos::Connection;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Connects to the machine at an address, with the current context of a talosconfig.
pub async fn connect(address: &str, talosconfig: &Path) -> Result<Connection> {
    let parsed = address.parse::<NodeAddress>().ok();
    let address = parsed.with_context(|| {
        format!("with --talosconfig, name the machine by its IP address, and not as {address}")
    })?;
    let text = file::input(talosconfig, "talosconfig")?;
    let access = Access::with_talosconfig(&text, None)
        .with_context(|| format!("{} cannot be used", file::name(talosconfig)))?;
    let connection = dialer().connect(address.ip(), &access.credential).await;
    Ok(connection.map_err(ConfigError::from)?)
}

/// Returns the file in `$TALOSCONFIG` if a machine is named by its address, and the API server cannot be used.
pub async fn fallback(name: &str, kube: &KubeArgs) -> Option<PathBuf> {
    let file = std::env::var_os("TALOSCONFIG")
        .filter(|file| !file.is_empty() && name.parse::<NodeAddress>().is_ok())?;
    let probe = async { anyhow::Ok(kube.silent_client(true).await?.apiserver_version().await?) };
    if let Ok(Ok(_)) = tokio::time::timeout(Duration::from_secs(5), probe).await {
        return None;
    }
    writeln!(
        std::io::stderr(),
        "Warning: the API server cannot be used, so the machine is read with $TALOSCONFIG"
    )
    .ok();
    Some(file.into())
}
