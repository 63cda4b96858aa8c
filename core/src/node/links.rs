//! Compares the links of a machine with those in its configuration.

use ichor_machineconfig::{Config, network};

/// A link of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// Its name, in the form of a status.
    pub name: String,
    /// The other names by which a configuration may refer to it.
    pub aliases: Vec<String>,
    /// Whether it is a network card. Pods have many other links.
    pub is_physical: bool,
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
        let has = |name: &str| {
            let mut all = links.iter();
            all.any(|link| link.name == name || link.aliases.iter().any(|alias| alias == name))
        };
        // Talos shortens the name of a VLAN if its parent has a long one.
        let exists =
            |name: &str| has(name) || name.rsplit_once('.').is_some_and(|(parent, _)| has(parent));
        if wanted.all(|name| name.contains('=') || exists(&name)) {
            return Self::Complete;
        }
        let cards = links.iter().filter(|link| link.is_physical);
        Self::Incomplete(cards.map(|link| link.name.clone()).collect())
    }
}
