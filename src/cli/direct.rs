//! Connects to a machine by its address and a talosconfig, for commands that can work without an
//! API server.

use super::connect::{KubeArgs, dialer};
use crate::actions::config::{Access, ConfigError};
use crate::runtime::file;
use anyhow::{Context as _, Result};
use ichor_crds::NodeAddress;
use ichor_talos::Connection;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Time in which the API server must respond, before a command falls back on `$TALOSCONFIG`.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to the machine at an address, with the current context of a talosconfig.
pub async fn connect(address: &str, talosconfig: &Path) -> Result<Connection> {
    let address = address.parse::<NodeAddress>().ok().with_context(|| {
        format!("with --talosconfig, name the machine by its IP address, and not as {address}")
    })?;
    let text = file::input(talosconfig, "talosconfig")?;
    let access = Access::with_talosconfig(&text, None)
        .with_context(|| format!("{} cannot be used", file::name(talosconfig)))?;
    let connection = dialer().connect(address.ip(), &access.credential).await;
    Ok(connection.map_err(ConfigError::from)?)
}

/// Returns the talosconfig to fall back on when the API server cannot be used, and prints a
/// warning. The fallback requires that `$TALOSCONFIG` is set, and that `name` is an address.
pub async fn fallback_talosconfig(name: &str, kube: &KubeArgs) -> Option<PathBuf> {
    let file = std::env::var_os("TALOSCONFIG")?;
    if file.is_empty() || name.parse::<NodeAddress>().is_err() {
        return None;
    }
    let probe = async { anyhow::Ok(kube.silent_client(true).await?.apiserver_version().await?) };
    let api_server_responds = matches!(tokio::time::timeout(PROBE_TIMEOUT, probe).await, Ok(Ok(_)));
    if api_server_responds {
        return None;
    }
    writeln!(
        std::io::stderr(),
        "Warning: the API server cannot be used, so the machine is read with $TALOSCONFIG"
    )
    .ok();
    Some(file.into())
}
