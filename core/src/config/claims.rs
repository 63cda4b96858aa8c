//! The addresses that a configuration takes, and which of them two machines may share [unique-rendered-addresses].

use ichor_crds::{Acceptance, TalosCluster, TalosMachine};
use ichor_machineconfig::Config;
use ichor_machineconfig::network::{Link, is_link_local, links, virtual_addresses};
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

/// An address that a machine takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    pub(crate) address: IpAddr,
    pub(crate) usage: Usage,
}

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
    let mut all = claims(machine, config);
    all.retain(|claim| claim.usage == Usage::Dialled && !is_in_spec(machine, claim.address));
    all.into_iter().map(|claim| claim.address).collect()
}

/// Returns the addresses that a configuration gives a machine, except those that are normally the same on several machines.
pub fn claims(machine: &TalosMachine, config: &Config) -> BTreeSet<Claim> {
    let claim = |usage| move |address| Claim { address, usage };
    let shared = virtual_addresses(config).into_iter();
    let mut all: BTreeSet<_> = shared.map(claim(Usage::Virtual)).collect();
    for link in links(config).iter().filter(|link| !link.is_local()) {
        let usage = if is_dialled(machine, link) {
            Usage::Dialled
        } else {
            Usage::Other
        };
        let addresses = link.addresses.iter().map(|it| claim(usage)(it.addr()));
        all.extend(addresses.filter(|it| !is_link_local(it.address)));
    }
    all
}

/// The link of the spec under any name, one in the network of the machine's address, or its only one.
fn is_dialled(machine: &TalosMachine, link: &Link) -> bool {
    let hardware = machine.status.as_ref().and_then(|it| it.hardware.as_ref());
    let physical = hardware.map_or(&[][..], |it| &it.links);
    let mac = machine
        .spec
        .network
        .as_ref()
        .and_then(|it| it.interface.as_ref());
    let mut named = physical.iter().filter(|it| it.name == link.name);
    let is_near = |dialled: IpAddr| link.addresses.iter().any(|it| it.contains(&dialled));
    link.is_from_spec()
        || dialled(machine).is_some_and(is_near)
        || named.any(|it| {
            physical.len() == 1 || mac.is_some_and(|mac| mac.eq_ignore_ascii_case(&it.mac))
        })
}

fn dialled(machine: &TalosMachine) -> Option<IpAddr> {
    machine.dial_endpoint()?.parse().ok()
}

/// Whether the object of a machine shows that it has the address. The address at which a control plane is dialled may be a virtual IP.
pub(crate) fn is_declared(machine: &TalosMachine, claim: Claim) -> bool {
    is_in_spec(machine, claim.address)
        || (claim.usage != Usage::Virtual && dialled(machine) == Some(claim.address))
}

pub(crate) fn is_in_spec(machine: &TalosMachine, address: IpAddr) -> bool {
    let mut addresses = machine.spec.network.iter().flat_map(|it| &it.addresses);
    addresses.any(|text| {
        text.split('/')
            .next()
            .is_some_and(|it| it.parse() == Ok(address))
    })
}

/// Two machines with the same address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    pub(crate) address: IpAddr,
    /// The names of the machines with their use of the address, starting with the one that is checked.
    pub(crate) machines: [(String, Usage); 2],
    /// The patch that gives the address to the first machine.
    pub(crate) patch: Option<String>,
}

impl Conflict {
    /// Whether a person may accept it, because both links may be isolated.
    pub(crate) fn is_acceptable(&self) -> bool {
        self.machines.iter().all(|(_, it)| *it == Usage::Other)
    }

    pub(crate) fn is_accepted(&self, cluster: &TalosCluster) -> bool {
        let mut accepted = cluster.spec.accept.iter();
        self.is_acceptable()
            && accepted.any(|it| {
                it.setting == Acceptance::SHARED_ADDRESS && it.value.parse() == Ok(self.address)
            })
    }
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ([(one, mine), (other, theirs)], address) = (&self.machines, self.address);
        let source = match &self.patch {
            Some(name) => format!("TalosConfigPatch {name}"),
            None => "spec.network.addresses".to_owned(),
        };
        match (mine, theirs) {
            (Usage::Virtual, _) => write!(
                f,
                "{address} is a virtual IP of machine {one} and a static address of machine {other}; use another address in {source}"
            ),
            (_, Usage::Virtual) => write!(
                f,
                "{address} is a static address of machine {one} and a virtual IP of machine {other}; use another address in {source}"
            ),
            (Usage::Other, Usage::Other) => write!(
                f,
                "machines {one} and {other} both have address {address} ({source}); if these links are isolated and Ichor dials neither, add {{setting: {}, value: \"{address}\"}} to spec.accept of the TalosCluster",
                Acceptance::SHARED_ADDRESS
            ),
            _ => write!(
                f,
                "machines {one} and {other} both have address {address}, on a link that Ichor dials; use another address in {source}{}",
                self.patch
                    .as_ref()
                    .map_or("", |_| ", or limit its spec.target to one machine")
            ),
        }
    }
}
