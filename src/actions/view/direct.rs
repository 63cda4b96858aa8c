//! Describes a machine from its Talos API alone, without reading a TalosMachine.

use super::{View, failing_service_hint, vitals_rows};
use crate::actions::config::ConfigError;
use crate::actions::machine::live::Monitor;
use crate::actions::text::rows::{paragraph, row};
use crate::runtime::clock;
use ichor_core::common::text::remote;
use ichor_talos::{ApiServer, Connection, MachineType};

/// Reads the version, the readiness and the vitals from the machine, and builds its view.
pub async fn direct_view(connection: Connection, namespace: &str) -> Result<View, ConfigError> {
    let address = connection.address();
    let node = connection.node_name().await?;
    let mut rows = vec![row("address", address.to_string())];
    rows.extend(node.as_deref().map(|name| row("node", remote(name))));
    rows.push(row("talos", remote(&connection.version().await?.tag)));
    if let Some(readiness) = connection.readiness().await? {
        rows.push(row(
            "stage",
            format!("{:?}", readiness.stage).to_lowercase(),
        ));
        let unmet = readiness
            .unmet
            .iter()
            .map(|(name, why)| remote(&format!("{name}: {why}")));
        rows.extend(unmet.map(|text| paragraph("unmet", &text)));
    }
    // Talos may refuse a reader the definition of the API server's Pod, so an error here only makes
    // its state unknown.
    let api_server = connection
        .api_server(node.as_deref().unwrap_or_default(), clock::now())
        .await;
    let is_control_plane = connection.machine_type().await? == MachineType::ControlPlane;
    let vitals = Monitor::start(connection).await?.read().await?;
    if is_control_plane {
        let state = match api_server {
            Ok(ApiServer::Ready) => "its container runs",
            Ok(ApiServer::NotReady) => "not ready",
            Ok(ApiServer::Exiting) => "keeps exiting",
            Ok(ApiServer::ImageNotPulled) => "its image cannot be pulled",
            Ok(ApiServer::Outdated) => "has yet to restart with its new settings",
            Ok(ApiServer::Unknown) | Err(_) => {
                "not known, because Talos gives no current status of it"
            }
        };
        rows.push(row("api server", state.to_owned()));
    }
    rows.extend(vitals_rows(&vitals, clock::now()));
    let failing = failing_service_hint(&vitals, &format!("{address} --talosconfig FILE"));
    let next = failing.map_or_default(|step| step.sentence(namespace));
    Ok(View { rows, next })
}
