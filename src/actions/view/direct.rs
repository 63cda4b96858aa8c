//! The view of a machine for which no object was read.

use super::{View, failing_service, vitals_rows};
use crate::actions::config::ConfigError;
use crate::actions::machine::live::Monitor;
use crate::actions::text::rows::{paragraph, row};
use crate::runtime::clock;
use ichor_core::common::text::remote;
use ichor_talos::{ApiServer, Connection};

/// Reads what the machine reports about itself.
pub async fn direct_view(connection: Connection, namespace: &str) -> Result<View, ConfigError> {
    let address = connection.address();
    let node = connection.node_name().await?;
    let mut rows = vec![row("address", address.to_string())];
    rows.extend(node.as_deref().map(|it| row("node", remote(it))));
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
        rows.extend(unmet.map(|it| paragraph("unmet", &it)));
    }
    // Talos shows the definition of the Pod only to an administrator.
    let api_server = connection
        .api_server(node.as_deref().unwrap_or_default(), clock::now())
        .await;
    let vitals = Monitor::start(connection).await?.read().await?;
    if vitals.services.iter().any(|it| it.id == "etcd") {
        let state = match api_server {
            Ok(ApiServer::Ready) => "its container runs",
            Ok(ApiServer::NotReady) => "not ready",
            Ok(ApiServer::Outdated) => "has yet to restart with its new settings",
            Ok(ApiServer::Unknown) | Err(_) => {
                "not known, because Talos gives no current status of it"
            }
        };
        rows.push(row("api server", state.to_owned()));
    }
    rows.extend(vitals_rows(&vitals, clock::now()));
    let failing = failing_service(&vitals, &format!("{address} --talosconfig FILE"));
    let next = failing
        .map(|step| step.sentence(namespace))
        .unwrap_or_default();
    Ok(View { rows, next })
}
