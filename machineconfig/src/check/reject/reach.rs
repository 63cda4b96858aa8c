//! Finds network settings that Talos accepts, but with which a machine cannot be reached or cannot
//! reach others.

use super::{Finding, Weight, shown};
use crate::config::Config;
use crate::parse::leaf::host;
use crate::settings::firewall::{API_PORT, admits_nobody};
use crate::settings::network::{self, Link, is_link_local};
use ipnet::IpNet;
use std::net::IpAddr;

pub(super) fn check(config: &Config, is_worker: bool, found: &mut Vec<Finding>) {
    let links = network::links(config);
    check_addresses(config, &links, is_worker, found);
    check_gateways(&links, found);
    check_firewall(config, found);
}

fn check_addresses(config: &Config, links: &[Link], is_worker: bool, found: &mut Vec<Finding>) {
    let virtual_addresses = network::virtual_addresses(config);
    let endpoint = network::endpoint(config).and_then(|url| host(url).parse().ok());
    for link in links.iter().filter(|link| !link.is_local()) {
        for address in &link.addresses {
            let ip = address.addr();
            // A /31 or a /32 has neither a network address nor a broadcast address.
            let has_broadcast = ip.is_ipv4() && address.prefix_len() <= 30;
            let what = if has_broadcast && ip == address.network() {
                "the address of its network"
            } else if has_broadcast && ip == address.broadcast() {
                "the broadcast address of its network"
            } else if virtual_addresses.contains(&ip) {
                "a virtual IP, which Talos moves between control planes"
            } else if is_worker && endpoint == Some(ip) {
                "the endpoint of the cluster, which a worker cannot serve"
            } else {
                continue;
            };
            found.push(Finding::invalid(format!(
                "{}: address {address} is {what}; use another address",
                link_label(link)
            )));
        }
    }
}

/// Reports gateways that are not in a directly connected network.
///
/// Linux rejects a route through such a gateway, because Talos does not mark routes as on-link
/// (`route_config.go` in `internal/app/machined/pkg/controllers/network`). The networks of all
/// links count as connected, because two names may refer to the same link.
fn check_gateways(links: &[Link], found: &mut Vec<Finding>) {
    let on_link_routes = links
        .iter()
        .flat_map(|link| &link.routes)
        .filter(|route| route.gateway.is_none_or(|gateway| gateway.is_unspecified()))
        .filter_map(|route| route.destination)
        .filter(|destination| destination.prefix_len() > 0);
    let addresses = links.iter().flat_map(|link| &link.addresses).copied();
    let connected: Vec<IpNet> = addresses.chain(on_link_routes).collect();
    let is_reachable = |gateway: &IpAddr| {
        gateway.is_unspecified()
            || is_link_local(*gateway)
            || connected.iter().any(|network| network.contains(gateway))
    };
    let any_dhcp = links.iter().any(|link| link.dhcp);
    for link in links {
        let weight = match link.addresses.as_slice() {
            // DHCP may provide an address in the network of the gateway.
            _ if link.dhcp => continue,
            [] if any_dhcp => continue,
            // Another patch may still give the link its address.
            [] => Weight::Dependent,
            _ => Weight::Invalid,
        };
        let gateways = link.routes.iter().filter_map(|route| route.gateway);
        for gateway in gateways.filter(|gateway| !is_reachable(gateway)) {
            let text = format!(
                "{}: no address or route reaches gateway {gateway}; correct it, or add a route to {} without a gateway",
                link_label(link),
                IpNet::from(gateway)
            );
            found.push(Finding { text, weight });
        }
    }
}

/// Reports a firewall that closes the Talos API to all sources. A firewall that only blocks Ichor
/// is not found, because Ichor's address is not known here.
fn check_firewall(config: &Config, found: &mut Vec<Finding>) {
    if admits_nobody(config) {
        found.push(Finding {
            text: format!(
                "the firewall closes port {API_PORT}, at which Ichor dials the machine; add a NetworkRuleConfig that opens this TCP port for Ichor and the other machines"
            ),
            weight: Weight::Advice,
        });
    }
}

/// Returns how a finding names a link. The link of `spec.network` gets the same label in every
/// contract, so that a change of the contract does not look like a new problem.
fn link_label(link: &Link) -> String {
    if link.is_from_spec() {
        "the link of spec.network".to_owned()
    } else {
        format!("link {}", shown(&link.name))
    }
}
