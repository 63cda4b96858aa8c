//! Lists the IP addresses that a configuration gives a machine, and decides which of them two
//! machines may share [unique-rendered-addresses].
//!
//! Ichor "dials" the address at which it connects to the Talos API of a machine. An address on that
//! link must be unique. Other links may be isolated, so their addresses may repeat.

use crate::MachineExt as _;
use ichor_crds::{Acceptance, TalosCluster, TalosMachine};
use ichor_machineconfig::Config;
use ichor_machineconfig::network::{Link, is_link_local, links, virtual_addresses};
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

/// An IP address that a configuration gives a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    pub(crate) address: IpAddr,
    pub(crate) usage: Usage,
}

/// How a machine uses an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Usage {
    /// A static address on the link that Ichor dials.
    Dialled,
    /// A static address on another link, which may be isolated.
    Other,
    /// A virtual IP.
    Virtual,
}

/// Returns the static addresses that patches give the link which Ichor dials.
pub fn patched_addresses(machine: &TalosMachine, config: &Config) -> Vec<IpAddr> {
    claims(machine, config)
        .into_iter()
        .filter(|claim| claim.usage == Usage::Dialled && !is_in_spec(machine, claim.address))
        .map(|claim| claim.address)
        .collect()
}

/// Returns the addresses that a configuration gives a machine. Link-local addresses and the
/// addresses of `lo` and dummy links are left out, because machines often share them.
pub(crate) fn claims(machine: &TalosMachine, config: &Config) -> BTreeSet<Claim> {
    let mut claims: BTreeSet<_> = virtual_addresses(config)
        .into_iter()
        .map(|address| Claim {
            address,
            usage: Usage::Virtual,
        })
        .collect();
    for link in links(config).iter().filter(|link| !link.is_local()) {
        let usage = if is_dialled(machine, link) {
            Usage::Dialled
        } else {
            Usage::Other
        };
        for prefix in &link.addresses {
            let address = prefix.addr();
            if !is_link_local(address) {
                claims.insert(Claim { address, usage });
            }
        }
    }
    claims
}

/// Whether Ichor dials the machine on this link. That is true for the link of `spec.network` under
/// any of its names, for a link in the network of the dialled address, and for the machine's only
/// network card.
fn is_dialled(machine: &TalosMachine, link: &Link) -> bool {
    let cards = machine
        .hardware()
        .map_or(&[][..], |hardware| &hardware.links);
    let mac_in_spec = machine
        .spec
        .network
        .as_ref()
        .and_then(|network| network.interface.as_ref());
    let is_in_network = |address: IpAddr| {
        link.addresses
            .iter()
            .any(|prefix| prefix.contains(&address))
    };
    link.is_from_spec()
        || dialled_address(machine).is_some_and(is_in_network)
        || cards
            .iter()
            .filter(|card| card.name == link.name)
            .any(|card| {
                cards.len() == 1
                    || mac_in_spec.is_some_and(|mac| mac.eq_ignore_ascii_case(&card.mac))
            })
}

fn dialled_address(machine: &TalosMachine) -> Option<IpAddr> {
    machine.dial_endpoint()?.parse().ok()
}

/// Whether the TalosMachine alone shows that the machine has the claimed address: the address is in
/// its spec, or Ichor dials it. Dialling proves nothing for a virtual IP, because Ichor may dial a
/// control plane at the virtual IP.
pub(crate) fn is_declared(machine: &TalosMachine, claim: Claim) -> bool {
    is_in_spec(machine, claim.address)
        || (claim.usage != Usage::Virtual && dialled_address(machine) == Some(claim.address))
}

/// Whether `spec.network.addresses` of the machine has this address, with any prefix length.
pub(crate) fn is_in_spec(machine: &TalosMachine, address: IpAddr) -> bool {
    machine
        .spec
        .network
        .iter()
        .flat_map(|network| &network.addresses)
        .filter_map(|prefix| prefix.split('/').next())
        .any(|ip| ip.parse() == Ok(address))
}

/// Two machines with the same address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    pub(crate) address: IpAddr,
    /// The name of each machine, and how it uses the address. The machine that is being checked
    /// comes first.
    pub(crate) machines: [(String, Usage); 2],
    /// The patch that gives the address to the first machine.
    pub(crate) patch: Option<String>,
}

impl Conflict {
    /// Whether a person may accept the conflict. That requires that Ichor dials neither link, so
    /// the two links may be isolated from each other.
    pub(crate) fn is_acceptable(&self) -> bool {
        self.machines
            .iter()
            .all(|(_, usage)| *usage == Usage::Other)
    }

    /// Whether the conflict is acceptable, and `spec.accept` of the cluster lists its address.
    pub(crate) fn is_accepted(&self, cluster: &TalosCluster) -> bool {
        self.is_acceptable()
            && cluster.spec.accept.iter().any(|entry| {
                entry.setting == Acceptance::SHARED_ADDRESS
                    && entry.value.parse() == Ok(self.address)
            })
    }
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [(checked, checked_usage), (other, other_usage)] = &self.machines;
        let address = self.address;
        let source = match &self.patch {
            Some(name) => format!("TalosConfigPatch {name}"),
            None => "spec.network.addresses".to_owned(),
        };
        match (checked_usage, other_usage) {
            (Usage::Virtual, _) => write!(
                f,
                "{address} is a virtual IP of machine {checked} and a static address of machine {other}; use another address in {source}"
            ),
            (_, Usage::Virtual) => write!(
                f,
                "{address} is a static address of machine {checked} and a virtual IP of machine {other}; use another address in {source}"
            ),
            (Usage::Other, Usage::Other) => write!(
                f,
                "machines {checked} and {other} both have address {address} ({source}); if these links are isolated and Ichor dials neither, add {{setting: {}, value: \"{address}\"}} to spec.accept of the TalosCluster",
                Acceptance::SHARED_ADDRESS
            ),
            _ => write!(
                f,
                "machines {checked} and {other} both have address {address}, on a link that Ichor dials; use another address in {source}{}",
                self.patch
                    .as_ref()
                    .map_or("", |_| ", or limit its spec.target to one machine")
            ),
        }
    }
}
