//! Plans an approval. A person confirms the fingerprint and the disk before it is written.

use crate::actions::text::rows::{visible, volume};
use ichor_core::common::text::namespace_flag;
use ichor_core::config::disks::{self, Disk};
use ichor_core::machines::lost_configuration_message;
use ichor_core::talos::installation::link_with_current_mac;
use ichor_crds::text::escape_lines;
use ichor_crds::{
    Approval as State, Hardware, HardwareDisk, Install, LocalReference, MachineAddressing,
    MachineNetwork, MachineRole, NodeAddress, Route, TalosMachine, TalosMachineSpec,
};
use ichor_machineconfig::network::is_link_local;
use std::net::IpAddr;

const APPROVED: &str = "this machine is already approved, and was not changed";

/// The settings requested for a machine. All other fields keep their values.
#[derive(Clone, Debug, Default)]
pub struct ApprovalRequest {
    /// The cluster that the machine joins.
    pub cluster: Option<String>,
    /// Its role.
    pub role: Option<MachineRole>,
    /// Its host name.
    pub hostname: Option<String>,
    /// The disk to install Talos on: its serial number, WWID or path.
    pub disk: Option<String>,
    /// The link for the addresses: its name or MAC address.
    pub link: Option<String>,
    /// Static addresses in CIDR notation.
    pub addresses: Vec<String>,
    /// The gateways of the default routes.
    pub gateways: Vec<NodeAddress>,
    /// The name servers.
    pub nameservers: Vec<IpAddr>,
}

/// An approval for a person to confirm.
#[derive(Clone, Debug, PartialEq)]
pub struct Approval {
    /// The new spec.
    pub spec: TalosMachineSpec,
    /// The fingerprint of the machine's certificate, to compare with its console.
    pub fingerprint: String,
    /// The disk to install Talos on.
    pub disk: HardwareDisk,
}

/// Why a machine cannot be approved.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NotApprovable(String);

impl Approval {
    /// The kind and value of the identifier that a person types to confirm the disk. It follows the selector, because disks may share a serial
    /// number. The path is the last resort, because it may change after a reboot.
    pub(crate) fn disk_name(&self) -> (&'static str, &str) {
        let install = self.spec.install.as_ref();
        let selector = install.and_then(|install| install.disk_selector.as_ref());
        let selects = |key: &str| selector.is_none_or(|selector| selector.contains_key(key));
        let names = [
            (
                "serial number",
                self.disk.serial.as_deref().filter(|_| selects("serial")),
            ),
            (
                "WWID",
                self.disk.wwid.as_deref().filter(|_| selects("wwid")),
            ),
        ];
        let mut names = names.into_iter();
        names
            .find_map(|(kind, name)| Some((kind, name.filter(|name| !name.is_empty())?)))
            .unwrap_or(("path", self.disk.path.as_str()))
    }
}

impl ApprovalRequest {
    /// Builds the approval of a machine that Ichor has seen in maintenance mode.
    pub fn plan(&self, machine: &TalosMachine) -> Result<Approval, NotApprovable> {
        self.build(machine).map_err(NotApprovable)
    }

    fn build(&self, machine: &TalosMachine) -> Result<Approval, String> {
        if let Some(message) = lost_configuration_message(machine) {
            return Err(escape_lines(message).into_owned());
        }
        let status = machine.status.clone().unwrap_or_default();
        let flag = namespace_flag(machine.metadata.namespace.as_deref());
        let fingerprint = status.maintenance_fingerprint.ok_or_else(|| if machine.is_approved() {
            APPROVED.to_owned()
        } else {
            format!("Ichor has not seen this machine in maintenance mode yet. Boot it with Talos and without a configuration, then add its address: ichor machine add ADDRESS --cluster NAME{flag}")
        })?;
        let mut spec = machine.spec.clone();
        // After an approval, only the certificate and settings that have not been used yet can change.
        let is_approved =
            machine.is_approved() && spec.maintenance_fingerprint.as_ref() == Some(&fingerprint);
        if is_approved && status.applied_hash.is_some() {
            return Err(APPROVED.to_owned());
        }
        spec.approval = State::Approved;
        spec.maintenance_fingerprint = Some(fingerprint.clone());
        spec.role = self.role.or(spec.role);
        spec.hostname = self.hostname.clone().or(spec.hostname);
        let cluster = self.cluster.as_deref().map(LocalReference::new);
        spec.cluster_ref = cluster.or(spec.cluster_ref);
        if spec.cluster_ref.is_none() {
            return Err("the machine has no cluster yet: add --cluster NAME".to_owned());
        }
        if spec.role.is_none() {
            let why = "the machine has no role yet: add --role controlplane or --role worker";
            return Err(why.to_owned());
        }
        let hardware = status.hardware.unwrap_or_default();
        if let Some(network) = self.network(&spec, &hardware)? {
            spec.network = Some(network);
        }
        if !self.nameservers.is_empty() {
            spec.network.get_or_insert_default().nameservers = name_servers(&self.nameservers)?;
        }
        if link_with_current_mac(&spec, &hardware).is_some() {
            spec.network.get_or_insert_default().current_mac = Some(true);
        }
        let disks: Vec<_> = hardware.disks.iter().map(Disk::from).collect();
        let (disk, install) = self.install(spec.install, &disks)?;
        spec.install = Some(install);
        if is_approved && spec == machine.spec {
            return Err(APPROVED.to_owned());
        }
        Ok(Approval {
            disk: disk.hardware.clone(),
            spec,
            fingerprint,
        })
    }

    /// Returns the new network settings, if any were requested.
    fn network(
        &self,
        spec: &TalosMachineSpec,
        hardware: &Hardware,
    ) -> Result<Option<MachineNetwork>, String> {
        if self.link.is_none() && self.addresses.is_empty() && self.gateways.is_empty() {
            return Ok(None);
        }
        let links = || {
            let links = hardware.links.iter();
            let links = links.map(|link| format!("{} ({})", visible(&link.name), link.mac));
            links.collect::<Vec<_>>().join(", ")
        };
        let interface = match (&self.link, spec.identity.macs.as_slice()) {
            (Some(wanted), _) => {
                let mut all = hardware.links.iter();
                let link =
                    all.find(|link| link.name == *wanted || link.mac.eq_ignore_ascii_case(wanted));
                let missing = || format!("the machine has no link {wanted}; it has {}", links());
                let link = link.ok_or_else(missing)?;
                link.mac.clone()
            }
            (None, [only]) => only.clone(),
            (None, _) => {
                return Err(format!(
                    "the machine has several links; choose one with --link: {}",
                    links()
                ));
            }
        };
        let routes = self.gateways.iter().map(|gateway| Route {
            network: None,
            gateway: gateway.to_string(),
        });
        // A single address, as hosting providers assign it, has no network that contains its gateway.
        let direct = self.gateways.iter().filter_map(|gateway| {
            let single = if gateway.ip().is_ipv4() {
                "/32"
            } else {
                "/128"
            };
            let mut addresses = self
                .addresses
                .iter()
                .filter(|it| it.contains(':') == gateway.ip().is_ipv6())
                .peekable();
            let is_needed = addresses.peek().is_some() && addresses.all(|it| it.ends_with(single));
            (is_needed && !is_link_local(gateway.ip())).then(|| Route {
                network: Some(format!("{gateway}{single}")),
                gateway: String::new(),
            })
        });
        Ok(Some(MachineNetwork {
            interface: Some(interface),
            current_mac: None,
            addressing: (!self.addresses.is_empty()).then_some(MachineAddressing::Static),
            addresses: self.addresses.clone(),
            routes: direct.chain(routes).collect(),
            nameservers: spec
                .network
                .as_ref()
                .map_or_else(Vec::new, |stored| stored.nameservers.clone()),
        }))
    }

    /// Chooses the disk, and selects it by a property that survives a reboot [one-certain-disk].
    fn install<'a>(
        &self,
        stored: Option<Install>,
        all: &'a [Disk],
    ) -> Result<(&'a Disk, Install), String> {
        let disk = match (&self.disk, &stored) {
            (Some(name), _) => named(name, all)?,
            (None, Some(install)) => disks::select(install, all)?,
            (None, None) => only_usable(all)?,
        };
        match stored {
            Some(install) if self.disk.is_none() && disks::is_pinned(&install) => {
                Ok((disk, install))
            }
            stored => {
                let mut install = disks::stable_install(disk, all).ok_or_else(|| {
                    format!(
                        "{} cannot be distinguished from the other disks of the machine",
                        describe(&disk.hardware)
                    )
                })?;
                if let Some(stored) = stored {
                    (install.image, install.schematic) = (stored.image, stored.schematic);
                }
                Ok((disk, install))
            }
        }
    }
}

/// Finds the disk that a person names.
fn named<'a>(name: &str, all: &'a [Disk]) -> Result<&'a Disk, String> {
    let has_name = |disk: &&Disk| {
        let HardwareDisk {
            path, serial, wwid, ..
        } = &disk.hardware;
        path == name || [serial, wwid].iter().any(|it| it.as_deref() == Some(name))
    };
    let found: Vec<_> = all.iter().filter(has_name).collect();
    match found[..] {
        [disk] => match disks::obstacle(disk, all) {
            None => Ok(disk),
            Some(why) => Err(format!("{} {why}", describe(&disk.hardware))),
        },
        [] => Err(format!(
            "the machine has no disk {name}; its disks are {}",
            list(all)
        )),
        _ => Err(format!(
            "several disks of the machine have the name {name}; use the path of one of them: {}",
            list(found.iter().copied())
        )),
    }
}

/// Returns the only usable disk.
fn only_usable(all: &[Disk]) -> Result<&Disk, String> {
    let usable = all
        .iter()
        .filter(|disk| disks::obstacle(disk, all).is_none());
    let usable: Vec<_> = usable.collect();
    match usable[..] {
        [disk] => Ok(disk),
        [] if all.is_empty() => Err("the machine has no disk to install Talos on".to_owned()),
        [] => {
            let reasons = all.iter().filter_map(|disk| {
                let why = disks::obstacle(disk, all)?;
                Some(format!("\n{} {why}", describe(&disk.hardware)))
            });
            let reasons: String = reasons.collect();
            Err(format!(
                "Talos cannot be installed on any disk of the machine:{reasons}"
            ))
        }
        _ => Err(format!(
            "the machine has several disks; choose one with --disk and its serial number or path: {}",
            list(usable.iter().copied())
        )),
    }
}

fn list<'a>(disks: impl IntoIterator<Item = &'a Disk>) -> String {
    let disks = disks.into_iter().map(|disk| describe(&disk.hardware));
    disks.collect::<Vec<_>>().join(", ")
}

/// `/dev/nvme0n1 (1.9 TB, PM1733, serial S4YNNE0N)`
pub fn describe(disk: &HardwareDisk) -> String {
    let serial = disk
        .serial
        .as_ref()
        .map(|serial| format!("serial {serial}"));
    let name = serial.or_else(|| disk.bus_path.as_ref().map(|path| format!("bus {path}")));
    let about: Vec<_> = [disk.model.clone(), name].into_iter().flatten().collect();
    let about = (!about.is_empty()).then(|| about.join(", "));
    volume(&disk.path, disk.size, about.as_deref())
}

/// Reads the address of a name server.
pub fn name_server(text: &str) -> Result<IpAddr, String> {
    let address = text.trim().parse::<IpAddr>().ok();
    address
        .filter(|address| !address.is_unspecified() && !address.is_multicast())
        .ok_or_else(|| {
            "a name server must be an IP address without a port, such as 10.5.0.1".to_owned()
        })
}

/// Returns each name server once, within the limit of the CRD.
fn name_servers(addresses: &[IpAddr]) -> Result<Vec<String>, String> {
    let mut seen = std::collections::HashSet::new();
    let once = addresses.iter().filter(|address| seen.insert(**address));
    let servers: Vec<_> = once.map(ToString::to_string).collect();
    if servers.len() > 8 {
        return Err("a machine can have at most 8 name servers; remove some".to_owned());
    }
    Ok(servers)
}
