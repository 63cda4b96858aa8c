//! Reads the configuration that a machine runs.

use super::error::ConfigError;
use crate::access::machine_identity;
use ichor_core::machines::{describe_new_hardware, has_other_parts};
use ichor_crds::{NodeAddress, TalosMachine};
use ichor_machineconfig::Config;
use ichor_talos::{Connection, Credential, Dialer};
use kube::ResourceExt;

/// Connects to a machine. Another machine may have taken over its address, so the UUID is compared on the same connection [same-connection].
pub async fn connect(
    machine: &TalosMachine,
    credential: &Credential,
    dialer: &Dialer,
) -> Result<Connection, ConfigError> {
    let address = machine.dial_endpoint().map(str::parse::<NodeAddress>);
    let Some(Ok(address)) = address else {
        return Err(ConfigError::NoAddress(machine.name_any()));
    };
    let address = address.ip();
    let connection = dialer.connect(address, credential).await?;
    let identity = machine_identity(&connection.identity().await?);
    let found = identity.system_uuid();
    let uuids = found.zip(machine.spec.identity.system_uuid());
    if !uuids.is_some_and(|(found, own)| found.same_board(own)) {
        let advice = describe_new_hardware(machine, &identity)
            .filter(|_| has_other_parts(machine, &identity));
        return Err(advice.map_or(ConfigError::OtherMachine(address), ConfigError::NewUuid));
    }
    Ok(connection)
}

/// Reads the current configuration of a machine.
pub async fn read_current(
    machine: &TalosMachine,
    credential: &Credential,
    dialer: &Dialer,
) -> Result<Config, ConfigError> {
    let connection = connect(machine, credential, dialer).await?;
    let text = connection.configuration().await?;
    let text = text.ok_or(ConfigError::NoConfiguration(connection.address()))?;
    Ok(Config::parse(&text)?)
}
