//! Checks what answers at an address.

use super::description::{id, machine_identity, stage};
use super::machines::{Access, Machines};
use ichor_certs::Role;
use ichor_certs::pinned::Fingerprint;
use ichor_core::node::calls::Stage;
use ichor_crds::MachineIdentity;
use ichor_talos::{Class, Connection, Kind, TalosError};
use std::net::IpAddr;

/// The result of a check of an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// A configured machine, with a certificate from the CA of the credentials.
    Configured {
        /// Its identity.
        identity: MachineIdentity,
        /// Its boot ID.
        boot_id: Option<String>,
        /// Its stage.
        stage: Stage,
        /// The identity that Talos stores in STATE.
        node_identity: Option<String>,
    },
    /// A machine in maintenance mode.
    Maintenance {
        /// Its identity.
        identity: MachineIdentity,
        /// Its boot ID, if maintenance mode reports one.
        boot_id: Option<String>,
    },
    /// A server with a certificate from another CA.
    OtherCa,
    /// Nothing answers.
    Silence,
    /// Something answers, but does not show what it is.
    Unclear,
}

impl Machines {
    /// Checks what answers at an address. Without `access`, only maintenance mode can be recognised.
    pub async fn presence(&self, address: IpAddr, access: Option<&Access>) -> Presence {
        let Some(access) = access else {
            return self.maintenance(address, None).await;
        };
        match self.dialer.connect(address, &access.credential).await {
            Ok(connection) => Box::pin(configured(&connection))
                .await
                .unwrap_or_else(|error| failed(&error)),
            Err(error) if matches!(error.kind(), Kind::Maintenance | Kind::WrongCa) => {
                match self.maintenance(address, None).await {
                    Presence::Unclear if error.kind() == Kind::WrongCa => Presence::OtherCa,
                    seen => seen,
                }
            }
            Err(error) => failed(&error),
        }
    }

    /// Checks for a machine in maintenance mode: any machine, or only the one with this certificate.
    pub async fn maintenance(&self, address: IpAddr, pin: Option<Fingerprint>) -> Presence {
        let seen = async {
            let connection = self.dialer.connect_maintenance(address, pin).await?;
            let identity = connection.identity().await?;
            // Older versions of Talos do not report it in maintenance mode.
            Ok((identity, connection.boot_id().await.ok().flatten()))
        };
        match Box::pin(seen).await {
            Ok((identity, boot_id)) => Presence::Maintenance {
                identity: machine_identity(&identity),
                boot_id: id(boot_id),
            },
            Err(error) => failed(&error),
        }
    }

    /// Reads the identity and boot ID of a machine of a managed cluster; `None` if that fails.
    pub async fn member(
        &self,
        cluster: &str,
        address: IpAddr,
    ) -> Option<(MachineIdentity, Option<String>)> {
        let connection = self.connect(cluster, address, Role::Admin).await?;
        let read = tokio::try_join!(connection.identity(), connection.boot_id());
        let (identity, boot_id) = read.ok()?;
        Some((machine_identity(&identity), id(boot_id)))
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

async fn configured(connection: &Connection) -> Result<Presence, TalosError> {
    let (identity, node_identity, boot_id, seen) = tokio::try_join!(
        connection.identity(),
        connection.node_identity(),
        connection.boot_id(),
        connection.stage()
    )?;
    Ok(Presence::Configured {
        identity: machine_identity(&identity),
        boot_id: id(boot_id),
        stage: stage(seen),
        node_identity: id(node_identity),
    })
}

fn failed(error: &TalosError) -> Presence {
    match error.class() {
        Class::Unreachable => Presence::Silence,
        _ => Presence::Unclear,
    }
}
