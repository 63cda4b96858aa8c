//! Decides whether Talos would be able to use a static address in the configuration that a machine
//! gets next.

use super::links::{Network, may_exist};
use super::lookup::{MAIN, find};
use ichor_machineconfig::talos::kinds;
use ichor_machineconfig::{Config, Document, network};
use serde_json::Value;
use std::net::IpAddr;

/// The fields with which an interface of the main document creates a link.
const VIRTUAL_FIELDS: [&str; 4] = ["bond", "bridge", "dummy", "wireguard"];

/// A static address of the next configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StaticAddress {
    pub(super) ip: IpAddr,
    /// The name, the alias or the selector of its link.
    link: String,
    /// Whether the running configuration has this address on the same link.
    is_kept: bool,
    /// Whether the change creates the address's link, or builds it from other links than before.
    is_link_new: bool,
    /// The parent link that must already exist, if the address is on a new VLAN. It is `None` if
    /// the change may also create the parent or its alias.
    required_parent: Option<String>,
    /// Whether `link` may be an alias that the change adds or moves to another link.
    is_alias_new: bool,
}

impl StaticAddress {
    /// Returns the static addresses of `next`, except those that Talos drops and those on links
    /// that `next` switches off.
    pub(super) fn all(running: &Config, next: &Config) -> Vec<Self> {
        let old_links = network::links(running);
        let old_virtual = virtual_links(running);
        let mut new_virtual = virtual_links(next);
        new_virtual.retain(|link| !old_virtual.contains(link));
        let aliases_change = aliases(running) != aliases(next);
        let is_alias_new = |link: &str| aliases_change && may_be_alias(next, link);
        let created = |link: &str| new_virtual.iter().find(|new| new.name == link);
        let dropped = vlan_addresses_without_prefix(next);
        let mut all = Vec::new();
        for link in network::links(next) {
            if is_switched_off(next, &link.name) {
                continue;
            }
            let old = old_links.iter().find(|old| old.name == link.name);
            let required_parent = created(&link.name)
                .and_then(|new| new.parent.clone())
                .filter(|parent| created(parent).is_none() && !is_alias_new(parent));
            for address in &link.addresses {
                let is_single = address.prefix_len() == address.max_prefix_len();
                if is_single && dropped.contains(&address.addr()) {
                    continue;
                }
                all.push(Self {
                    ip: address.addr(),
                    link: link.name.clone(),
                    is_kept: old.is_some_and(|old| old.addresses.contains(address)),
                    is_link_new: created(&link.name).is_some(),
                    required_parent: required_parent.clone(),
                    is_alias_new: is_alias_new(&link.name),
                });
            }
        }
        all
    }

    /// Whether the address may work. It is false only if `live` shows that the link of the address
    /// is missing or has no carrier.
    pub(super) fn may_be_usable(&self, live: &Network) -> bool {
        let Some(links) = &live.links else {
            return true;
        };
        if let Some(parent) = &self.required_parent {
            return may_exist(parent, links);
        }
        let is_real_name = links.iter().any(|link| link.name == self.link);
        if self.is_link_new || (self.is_alias_new && !is_real_name) {
            return true;
        }
        let mut found = links.iter().find(|link| link.is_called(&self.link));
        if found.is_none() && self.is_kept {
            // The link may be given by a selector. Talos has already assigned the address, so the
            // link that has the address now is the selected one.
            let present = live.addresses.iter().find(|address| address.ip == self.ip);
            let name = present.and_then(|address| address.link.as_ref());
            found = links.iter().find(|link| Some(&link.name) == name);
        }
        match found {
            // A link that is switched off now may get a carrier when the change switches it on.
            Some(link) => link.has_carrier != Some(false),
            None => may_exist(&self.link, links),
        }
    }
}

/// A link that a configuration creates, such as a bond or a VLAN.
#[derive(PartialEq)]
struct VirtualLink {
    name: String,
    /// The link below a VLAN.
    parent: Option<String>,
    /// The settings of the link, apart from addresses and routes. If they change, a link without a
    /// carrier may get one.
    settings: Value,
}

fn virtual_links(config: &Config) -> Vec<VirtualLink> {
    let mut links = Vec::new();
    let mut add = |name: Option<&str>, parent: Option<&str>, definition: &Value| {
        let Some(name) = name.map(str::to_owned) else {
            return;
        };
        let mut settings = definition.clone();
        if let Some(fields) = settings.as_object_mut() {
            for field in ["addresses", "cidr", "routes", "vlans"] {
                fields.remove(field);
            }
        }
        links.push(VirtualLink {
            name,
            parent: parent.map(str::to_owned),
            settings,
        });
    };
    for document in config.documents() {
        if kinds::has_network(document.kind(), &[kinds::Network::CreatesLink]) {
            let value = document.value();
            add(document.name(), value["parent"].as_str(), value);
            add(value["peer"]["name"].as_str(), None, value);
        }
    }
    for interface in interfaces(config) {
        let name = interface["interface"].as_str();
        let is_set = |field: &str| interface[field].is_object() || interface[field] == true;
        if VIRTUAL_FIELDS.into_iter().any(is_set) {
            add(name, None, interface);
        }
        for vlan in items(&interface["vlans"]) {
            let vlan_name = name.map(|parent| format!("{parent}.{}", vlan["vlanId"]));
            add(vlan_name.as_deref(), name, vlan);
        }
    }
    links
}

fn aliases(config: &Config) -> Vec<&Value> {
    config
        .documents()
        .iter()
        .filter(|document| document.kind() == "LinkAliasConfig")
        .map(Document::value)
        .collect()
}

/// Whether the name of a link, or of the parent of a VLAN, may be an alias. An alias such as
/// `net%d` names several links.
fn may_be_alias(config: &Config, link: &str) -> bool {
    aliases(config)
        .iter()
        .filter_map(|alias| alias["name"].as_str()?.split('%').next())
        .any(|prefix| link.starts_with(prefix))
}

fn is_switched_off(config: &Config, link: &str) -> bool {
    config
        .documents()
        .iter()
        .any(|document| document.name() == Some(link) && document.value()["up"] == false)
}

/// Returns the VLAN addresses that have no prefix length. Talos drops them, although it accepts the
/// same form on other links (`network/address_config.go`).
fn vlan_addresses_without_prefix(config: &Config) -> Vec<IpAddr> {
    interfaces(config)
        .iter()
        .flat_map(|interface| items(&interface["vlans"]))
        .flat_map(|vlan| items(&vlan["addresses"]).iter().chain([&vlan["cidr"]]))
        .filter_map(|address| address.as_str()?.parse().ok())
        .collect()
}

fn interfaces(config: &Config) -> &[Value] {
    find(config, MAIN, "/machine/network/interfaces").map_or_default(items)
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or_default(Vec::as_slice)
}
