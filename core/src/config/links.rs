//! Compares the links of a machine with those in its configuration.

use ichor_machineconfig::{Config, network};
use std::net::IpAddr;

/// A link of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// Its name, in the form of a status.
    pub name: String,
    /// The other names by which a configuration may refer to it.
    pub aliases: Vec<String>,
    /// Whether it is a network card. Pods have many other links.
    pub is_physical: bool,
    /// Whether it has a carrier; `None` if it is switched off.
    pub has_carrier: Option<bool>,
}

impl Link {
    /// Whether a configuration can refer to it by this name.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        self.name == name || self.aliases.iter().any(|alias| alias == name)
    }
}

/// The addresses and links that a machine has now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Network {
    /// Its global addresses, including those that a program such as kube-vip or a VPN has added.
    pub addresses: Vec<Address>,
    /// Its links; `None` if they could not be read.
    pub links: Option<Vec<Link>>,
}

/// An address of a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The address.
    pub ip: IpAddr,
    /// The name of its link; `None` for a public address that a cloud translates.
    pub link: Option<String>,
}

/// The links of a machine, compared with its configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Links {
    /// It has all links with an address or a VIP.
    Complete,
    /// It lacks one, and has these network cards.
    Incomplete(Vec<String>),
}

impl Links {
    /// Compares by name. A link that the configuration creates exists by now, and a selector is not evaluated.
    pub fn of(config: &Config, links: &[Link]) -> Self {
        let addressed = network::links(config).into_iter();
        let addressed = addressed.filter(|link| !link.addresses.is_empty());
        let virtual_links = network::virtual_links(config).into_iter();
        let mut wanted = addressed
            .map(|link| link.name)
            .chain(virtual_links.map(|(_, name)| name));
        if wanted.all(|name| may_exist(&name, links)) {
            return Self::Complete;
        }
        let cards = links.iter().filter(|link| link.is_physical);
        Self::Incomplete(cards.map(|link| link.name.clone()).collect())
    }
}

/// Whether a link of a configuration may be one of these links. A selector is not evaluated.
pub(crate) fn may_exist(name: &str, links: &[Link]) -> bool {
    let has = |name: &str| links.iter().any(|link| link.is_called(name));
    // Talos shortens the name of a VLAN if its parent has a long one.
    name.contains('=') || has(name) || name.rsplit_once('.').is_some_and(|(parent, _)| has(parent))
}
