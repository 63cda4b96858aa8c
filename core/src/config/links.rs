//! Describes the network links and addresses that a machine has now, and compares the links with
//! those in its configuration.

use ichor_machineconfig::{Config, network};
use std::net::IpAddr;

/// A link of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// The name of the link, as a status shows it.
    pub name: String,
    /// The other names by which a configuration may refer to the link.
    pub aliases: Vec<String>,
    /// Whether the link is a network card, unlike the many virtual links of Pods.
    pub is_physical: bool,
    /// Whether the link has a carrier; `None` if the link is switched off.
    pub has_carrier: Option<bool>,
}

impl Link {
    /// Whether a configuration can refer to the link by this name.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        self.name == name || self.aliases.iter().any(|alias| alias == name)
    }
}

/// The addresses and links that a machine has now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Network {
    /// The machine's global addresses, including those that a program such as kube-vip or a VPN has
    /// added.
    pub addresses: Vec<Address>,
    /// The machine's links; `None` if they could not be read.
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
    /// The machine has every link to which its configuration gives an address or a VIP.
    Complete,
    /// The machine lacks a link that should have an address or a VIP. The list names the network
    /// cards that the machine has.
    Incomplete(Vec<String>),
}

impl Links {
    /// Compares a machine's `links` by name with the configuration that it runs. Links that the
    /// configuration creates, such as bonds, should exist by now. A link that is given by a
    /// selector is assumed to exist.
    pub fn of(config: &Config, links: &[Link]) -> Self {
        let with_address = network::links(config)
            .into_iter()
            .filter(|link| !link.addresses.is_empty())
            .map(|link| link.name);
        let with_vip = network::virtual_links(config)
            .into_iter()
            .map(|(_, name)| name);
        if with_address
            .chain(with_vip)
            .all(|name| may_exist(&name, links))
        {
            return Self::Complete;
        }
        let cards = links.iter().filter(|link| link.is_physical);
        Self::Incomplete(cards.map(|link| link.name.clone()).collect())
    }
}

/// Whether the link that a configuration calls `name` may be among `links`. A selector is not
/// evaluated, and is assumed to match.
pub(crate) fn may_exist(name: &str, links: &[Link]) -> bool {
    let is_selector = name.contains('=');
    let has = |name: &str| links.iter().any(|link| link.is_called(name));
    // Talos shortens the name of a VLAN if its parent has a long name, so look for the parent too.
    is_selector || has(name) || name.rsplit_once('.').is_some_and(|(parent, _)| has(parent))
}
