//! Finds out what answers at an address without credentials, and sends a machine in maintenance mode its first configuration.

use super::apply::Applied;
use super::description::{id, machine_identity};
use super::failure::ReadError;
use super::machines::{Machine, Machines};
use crate::access::clusters::Managed;
use ichor_certs::Role;
use ichor_core::Recorded;
use ichor_core::common::text::field;
use ichor_core::config::configuration::Rendered;
use ichor_core::config::disks::Disk;
use ichor_core::config::image::Schematic;
use ichor_core::machines::ConfigurationOrder;
use ichor_core::talos::calls::{Cause, ReadFailure};
use ichor_crds::text::bounded;
use ichor_crds::{BootImage, Hardware, HardwareDisk, HardwareLink, MachineIdentity};
use ichor_talos::{ApplyMode, Class, Connection, Dialer, Fingerprint, Identity, Kind, TalosError};
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::timeout;

/// Time for a connection to a machine that may not exist.
const DIAL: Duration = Duration::from_secs(2);
/// Time for reading a machine that answers.
const READ: Duration = Duration::from_secs(10);
/// Maximum numbers of disks and links in the CRD, and of the names and contents of a disk.
const DISKS_MAX: usize = 128;
const LINKS_MAX: usize = 64;
const NAMES_MAX: usize = 8;
const CONTENTS_MAX: usize = 16;
/// Maximum number of extensions in the CRD.
const EXTENSIONS_MAX: usize = 16;
/// Maximum length of a schematic in a status.
const DEFINITION_MAX: usize = 8192;
/// Maximum length of most texts about hardware in the CRD.
const TEXT_MAX: usize = 256;

/// What answers at an address.
#[derive(Debug)]
pub enum Probe {
    /// A machine in maintenance mode.
    Maintenance(Box<Maintenance>),
    /// A server that requires a client certificate: the machine has a configuration.
    Configured,
    /// Nothing.
    Silence,
    /// A machine that could not be read, but may answer the next time.
    Unclear,
    /// Something else.
    Other,
}

/// A machine in maintenance mode, and the connection on which it was read. Texts have the form of a status.
#[derive(Debug)]
pub struct Maintenance {
    /// UUID, serial number and MAC addresses.
    pub identity: MachineIdentity,
    /// Board, disks and links, as in a status.
    pub hardware: Hardware,
    /// The disks with everything that matters for an installation.
    pub disks: Vec<Disk>,
    /// Fingerprint of its certificate.
    pub fingerprint: String,
    /// Boot ID. Older versions of Talos do not report it in maintenance mode.
    pub boot_id: Option<String>,
    /// Version of Talos; empty if the machine does not report it.
    pub talos_version: String,
    connection: Connection,
}

/// Whether a machine that requires a client certificate belongs to a cluster.
#[derive(Debug)]
pub enum ClusterCheck {
    /// The cluster's CA issued its certificate for this address [ca-decides].
    Member {
        /// UUID, serial number and MAC addresses.
        identity: MachineIdentity,
        /// Name with which the kubelet registers.
        node_name: Option<String>,
    },
    /// Another CA issued its certificate.
    OtherCa,
    /// It cannot be read now.
    Unclear,
}

impl Machines {
    /// Finds out what answers at an address, without credentials. If nothing answers, this takes two seconds at most.
    pub async fn probe(&self, address: IpAddr) -> Probe {
        probe(&self.dialer, address).await
    }

    /// Dials a machine in maintenance mode whose certificate has this fingerprint. The cause of a failure is `WrongCa` if the machine has
    /// another certificate, for example because it got a configuration.
    pub async fn pinned(
        &self,
        address: IpAddr,
        fingerprint: &str,
    ) -> Result<Maintenance, ReadFailure> {
        pinned(&self.dialer, address, fingerprint).await
    }

    /// Dials a machine with a certificate of a cluster, to find out whether it belongs to the cluster.
    pub async fn check_cluster(&self, cluster: &Managed, address: IpAddr) -> ClusterCheck {
        let credential = self.clusters.credential(cluster, address, Role::Reader);
        let Ok(credential) = credential else {
            return ClusterCheck::Unclear;
        };
        let read = async {
            let connection = self.dialer.connect(address, &credential).await?;
            tokio::try_join!(connection.identity(), connection.node_name())
        };
        match Box::pin(read).await {
            Ok((identity, node_name)) => ClusterCheck::Member {
                identity: machine_identity(&identity),
                node_name,
            },
            Err(error) if error.kind() == Kind::WrongCa => ClusterCheck::OtherCa,
            Err(_) => ClusterCheck::Unclear,
        }
    }
}

pub async fn probe(dialer: &Dialer, address: IpAddr) -> Probe {
    let connection = match timeout(DIAL, dialer.connect_maintenance(address, None)).await {
        Ok(Ok(connection)) => connection,
        Ok(Err(error)) => return refused(&error),
        Err(_) => return Probe::Silence,
    };
    let Some(fingerprint) = connection.fingerprint() else {
        return Probe::Other;
    };
    let read = Box::pin(Maintenance::read(connection, fingerprint));
    match timeout(READ, read).await {
        Ok(Ok(machine)) => Probe::Maintenance(Box::new(machine)),
        Ok(Err(error)) => match error.kind() {
            Kind::Closed | Kind::Deadline | Kind::LeaseLost => Probe::Unclear,
            _ => Probe::Other,
        },
        Err(_) => Probe::Unclear,
    }
}

pub async fn pinned(
    dialer: &Dialer,
    address: IpAddr,
    fingerprint: &str,
) -> Result<Maintenance, ReadFailure> {
    let pin = fingerprint.parse::<Fingerprint>();
    let pin = pin.map_err(|error| ReadFailure::new(Cause::WrongCa, error.to_string()))?;
    let read = async {
        let connection = dialer.connect_maintenance(address, Some(pin)).await?;
        Box::pin(Maintenance::read(connection, pin)).await
    };
    Box::pin(read).await.map_err(failure)
}

fn refused(error: &TalosError) -> Probe {
    match (error.kind(), error.class()) {
        (Kind::CertificateRequired, _) => Probe::Configured,
        (Kind::LeaseLost, _) => Probe::Unclear,
        (_, Class::Unreachable) => Probe::Silence,
        _ => Probe::Other,
    }
}

fn failure(error: TalosError) -> ReadFailure {
    let is_other = error.kind() == Kind::PinMismatch;
    match ReadError::from(error) {
        ReadError::Machine(failure) if is_other => {
            ReadFailure::new(Cause::WrongCa, failure.message)
        }
        ReadError::Machine(failure) => failure,
        ReadError::Transient(error) => ReadFailure::new(Cause::NotReady, error.to_string()),
    }
}

impl Maintenance {
    async fn read(connection: Connection, fingerprint: Fingerprint) -> Result<Self, TalosError> {
        // If the boot ID could be missing because of an error, the same boot would look like another one [at-most-once].
        let (identity, (hardware, current_macs), image, version, boot_id) = tokio::try_join!(
            connection.identity(),
            connection.hardware_noting_macs(),
            connection.boot_image(),
            connection.version(),
            connection.boot_id()
        )?;
        let disks: Vec<Disk> = hardware.disks.into_iter().map(disk).collect();
        Ok(Self {
            identity: machine_identity(&identity),
            hardware: Hardware {
                boot_image: Some(boot_image(&image)),
                ..described(&identity, &disks, hardware.links, &current_macs)
            },
            disks,
            fingerprint: fingerprint.to_string(),
            boot_id: id(boot_id),
            talos_version: bounded(&version.tag, 64),
            connection,
        })
    }

    /// Sends the first configuration after its record is stored.
    pub async fn install(order: Recorded<ConfigurationOrder<Self>>) -> Applied {
        let order = order.into_order();
        order.connection.apply(&order.configuration).await
    }

    /// Sends the first configuration on the connection on which the machine was read [same-connection]. Only a machine from
    /// [`Machines::pinned`] gets one [pin-maintenance-certificate].
    pub async fn apply(self, configuration: &Rendered) -> Applied {
        let sent = self
            .connection
            .apply_configuration(configuration.text().as_bytes(), ApplyMode::First);
        Applied::new(sent.await, configuration, "the first configuration")
    }
}

impl Machine {
    /// Reads the disks of a running machine, in the form that they have before an installation.
    pub async fn disks(&self) -> Result<Vec<Disk>, ReadError> {
        let hardware = Box::pin(self.connection.hardware()).await?;
        Ok(hardware.disks.into_iter().map(disk).collect())
    }
}

fn disk(seen: ichor_talos::HardwareDisk) -> Disk {
    let disk = seen.disk;
    let hardware = HardwareDisk {
        path: bounded(&disk.device, TEXT_MAX),
        size: i64::try_from(disk.size).ok(),
        model: field(&disk.model, TEXT_MAX),
        serial: field(&disk.serial, TEXT_MAX),
        wwid: field(&disk.wwid, TEXT_MAX),
        bus_path: field(&disk.bus_path, TEXT_MAX),
        transport: field(&disk.transport, 32),
        rotational: Some(disk.rotational),
        readonly: Some(disk.readonly),
        names: texts(&disk.names, NAMES_MAX, TEXT_MAX),
        system: disk.system.then_some(true),
        boot_medium: seen.boot_medium.then_some(true),
        member: seen.member.then_some(true),
        contents: texts(&seen.contents, CONTENTS_MAX, 64),
    };
    let properties = [("uuid", disk.uuid), ("modalias", disk.modalias)];
    let properties = properties.map(|(key, value)| (key.to_owned(), value));
    Disk {
        properties: properties.into(),
        ..Disk::from(&hardware)
    }
}

/// Describes an image for a status. A schematic that may contain secrets is left out [never-show-secrets].
pub fn boot_image(seen: &ichor_talos::BootImage) -> BootImage {
    let fits = |text: &&String| text.len() <= DEFINITION_MAX;
    let definition = Some(&seen.definition).filter(fits);
    let definition = definition.and_then(|text| Schematic::parse(text).ok());
    let definition = definition.filter(|it| it.id() == seen.schematic);
    BootImage {
        definition: definition.map(|it| it.text()),
        schematic: field(&seen.schematic, TEXT_MAX),
        factory: field(&seen.factory, TEXT_MAX),
        platform: field(&seen.platform, 64),
        secure_boot: seen.secure_boot,
        uki: seen.uki,
        extensions: texts(&seen.extensions, EXTENSIONS_MAX, 64),
    }
}

/// Shortens a list for a status.
fn texts(all: &[String], number: usize, max: usize) -> Vec<String> {
    let all = all.iter().take(number);
    all.map(|text| bounded(text, max)).collect()
}

/// Describes the hardware for a status. The API server accepts each path and name only once.
fn described(
    identity: &Identity,
    disks: &[Disk],
    links: Vec<ichor_talos::HardwareLink>,
    current_macs: &[String],
) -> Hardware {
    let disks = disks.iter().map(|disk| disk.hardware.clone());
    let mut disks: Vec<_> = disks.filter(|disk| !disk.path.is_empty()).collect();
    disks.sort_by(|one, other| one.path.cmp(&other.path));
    disks.dedup_by(|one, other| one.path == other.path);
    disks.truncate(DISKS_MAX);
    let links = links.into_iter().map(|link| HardwareLink {
        name: bounded(&link.name, 64),
        mac: bounded(&link.mac, 64),
        current_mac: current_macs.contains(&link.name).then_some(true),
        up: Some(link.up),
    });
    let mut links: Vec<_> = links.filter(|link| !link.name.is_empty()).collect();
    links.sort_by(|one, other| one.name.cmp(&other.name));
    links.dedup_by(|one, other| one.name == other.name);
    links.truncate(LINKS_MAX);
    Hardware {
        manufacturer: field(&identity.manufacturer, TEXT_MAX),
        product: field(&identity.product, TEXT_MAX),
        disks,
        links,
        boot_image: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::clock;
    use ichor_simulator::{Action, ClusterSpec, Fault, Fleet, FleetSpec, NodeSpec, Subnet};
    use ichor_talos::DialerOptions;
    use std::sync::Arc;

    #[tokio::test]
    async fn a_probe_recognises_a_machine_without_a_configuration() {
        let subnet = Subnet::claim().expect("a subnet");
        let [new, member, silent] = [1, 2, 3].map(|host| subnet.address(host));
        let role = ichor_simulator::Role::ControlPlane;
        let nodes = [
            NodeSpec::maintenance("new-1", &new.to_string()),
            NodeSpec::member("cp-1", &member.to_string(), "prod", role),
        ];
        let fleet = Fleet::start(FleetSpec {
            clusters: vec![ClusterSpec {
                name: "prod".to_owned(),
                ..ClusterSpec::default()
            }],
            nodes: nodes.map(|node| node.expect("a node")).into(),
            ..FleetSpec::default()
        });
        let fleet = fleet.await.expect("a fleet");
        let dialer = Dialer::new(DialerOptions {
            allow_local_addresses: true,
            ..DialerOptions::new(Arc::new(clock::now))
        });

        let found = match probe(&dialer, new).await {
            Probe::Maintenance(machine) => machine,
            other => panic!("{other:?}"),
        };
        let node = fleet.node("new-1").expect("a node");
        assert_eq!(found.identity.uuid, node.uuid().to_lowercase());
        assert_eq!(found.hardware.disks[0].path, "/dev/sda");
        assert_eq!(found.hardware.links[0].mac, found.identity.macs[0]);
        let others = [probe(&dialer, member).await, probe(&dialer, silent).await];
        assert!(
            matches!(others, [Probe::Configured, Probe::Silence]),
            "{others:?}"
        );

        node.fault(Fault::on("Get", Action::DropBefore).times(1));
        let interrupted = probe(&dialer, new).await;
        assert!(matches!(interrupted, Probe::Unclear), "{interrupted:?}");

        let own = &found.fingerprint;
        let same = pinned(&dialer, new, own).await.expect("the same machine");
        assert_eq!(&same.fingerprint, own);
        let other = "tXH9mqNnwn9Tj0RkSt5Zk6bXkHn1QW2jHrmSmBhwNzA=";
        for (address, fingerprint, cause) in [
            (new, other, Cause::WrongCa),
            (member, own, Cause::WrongCa),
            (silent, own, Cause::Unreachable),
        ] {
            let failure = pinned(&dialer, address, fingerprint).await;
            let failure = failure.expect_err("another machine or none");
            assert_eq!(failure.cause, cause, "{failure:?}");
        }
    }
}
