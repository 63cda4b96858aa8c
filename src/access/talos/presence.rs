//! Checks what answers at an address.

use super::description::{id, machine_identity, stage};
use super::machines::{Access, Machines};
use ichor_certs::Role;
use ichor_certs::pinned::Fingerprint;
use ichor_core::talos::presence::Presence;
use ichor_crds::{IdentityMatch, MachineIdentity};
use ichor_talos::{Class, Connection, Kind, TalosError};
use std::net::IpAddr;

/// Compares the identity that answers with that of the machine. With `Conflict`, it may or may not be the machine.
pub type Recognise<'a> = &'a (dyn Fn(&MachineIdentity) -> IdentityMatch + Sync);

impl Machines {
    /// Checks what answers at an address. Without `access`, only maintenance mode can be recognised.
    pub async fn presence(
        &self,
        address: IpAddr,
        access: Option<&Access>,
        recognise: Recognise<'_>,
    ) -> Presence {
        let Some(access) = access else {
            return self.maintenance(address, None, recognise).await;
        };
        match self.dialer.connect(address, &access.credential).await {
            Ok(connection) => Box::pin(configured(&connection, recognise))
                .await
                .unwrap_or_else(|error| failed(&error)),
            Err(error) if matches!(error.kind(), Kind::Maintenance | Kind::WrongCa) => {
                match self.maintenance(address, None, recognise).await {
                    Presence::Unclear if error.kind() == Kind::WrongCa => Presence::OtherCa,
                    seen => seen,
                }
            }
            Err(error) => failed(&error),
        }
    }

    /// Checks for a machine in maintenance mode: any machine, or only the one with this certificate.
    pub async fn maintenance(
        &self,
        address: IpAddr,
        pin: Option<Fingerprint>,
        recognise: Recognise<'_>,
    ) -> Presence {
        let seen = async {
            let connection = self.dialer.connect_maintenance(address, pin).await?;
            let identity = connection.identity().await?;
            // Older versions of Talos do not report it in maintenance mode.
            Ok((identity, connection.boot_id().await.ok().flatten()))
        };
        match Box::pin(seen).await {
            Ok((identity, boot_id)) => match recognise(&machine_identity(&identity)) {
                IdentityMatch::Same => Presence::Maintenance {
                    boot_id: id(boot_id),
                },
                // In maintenance mode, it runs no pods.
                IdentityMatch::Conflict | IdentityMatch::Different => Presence::Other,
            },
            Err(error) => failed(&error),
        }
    }

    /// Checks whether a machine runs in a managed cluster; `None` if that cannot be read.
    pub async fn member(
        &self,
        cluster: &str,
        address: IpAddr,
        recognise: Recognise<'_>,
    ) -> Option<Presence> {
        let connection = self.connect(cluster, address, Role::Admin).await?;
        Box::pin(configured(&connection, recognise)).await.ok()
    }

    /// Reads the identity of a machine of a managed cluster; `None` if that fails.
    pub async fn identity(&self, cluster: &str, address: IpAddr) -> Option<MachineIdentity> {
        let connection = self.connect(cluster, address, Role::Reader).await?;
        let identity = connection.identity().await.ok()?;
        Some(machine_identity(&identity))
    }

    async fn connect(&self, cluster: &str, address: IpAddr, role: Role) -> Option<Connection> {
        let cluster = self.clusters.named(cluster)?;
        let managed = self.clusters.managed(cluster).await.ok()?;
        let credential = self.clusters.credential(&managed, address, role).ok()?;
        self.dialer.connect(address, &credential).await.ok()
    }
}

async fn configured(
    connection: &Connection,
    recognise: Recognise<'_>,
) -> Result<Presence, TalosError> {
    let (identity, node_identity, boot_id, seen) = tokio::try_join!(
        connection.identity(),
        connection.node_identity(),
        connection.boot_id(),
        connection.stage()
    )?;
    Ok(match recognise(&machine_identity(&identity)) {
        IdentityMatch::Same => Presence::Running {
            boot_id: id(boot_id),
            stage: stage(seen),
            node_identity: id(node_identity),
        },
        IdentityMatch::Conflict => Presence::Unclear,
        IdentityMatch::Different => Presence::Other,
    })
}

fn failed(error: &TalosError) -> Presence {
    match error.class() {
        Class::Unreachable => Presence::Silence,
        _ => Presence::Unclear,
    }
}
