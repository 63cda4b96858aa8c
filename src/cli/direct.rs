//! Reads a machine with a talosconfig and its address, without an API server.

use super::connect::dialer;
use crate::actions::config::{Access, ConfigError};
use crate::runtime::file;
use anyhow::{Context as _, Result};
use ichor_crds::NodeAddress;
use ichor_talos::Connection;
use std::path::Path;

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
