//! Networks that Talos accepts, but in which a machine cannot be reached or cannot reach others.

use super::{Finding, Weight, shown};
use crate::config::Config;
use crate::firewall::{API_PORT, admits_nobody};
use crate::leaf::host;
use crate::network::{self, Link, is_link_local};
use ipnet::IpNet;
use std::net::IpAddr;

pub(super) fn check(config: &Config, is_worker: bool, found: &mut Vec<Finding>) {
    let links = network::links(config);
    addresses(config, &links, is_worker, found);
    gateways(&links, found);
    firewall(config, found);
}

fn addresses(config: &Config, links: &[Link], is_worker: bool, found: &mut Vec<Finding>) {
    let virtual_addresses = network::virtual_addresses(config);
    let endpoint = network::endpoint(config).and_then(|url| host(url).parse().ok());
    for link in links.iter().filter(|link| !link.is_local()) {
        for address in &link.addresses {
            let ip = address.addr();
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
                called(link)
            )));
        }
    }
}

/// Talos does not mark a route as on-link, so Linux rejects it unless the gateway is in a directly connected network
/// (`route_config.go` in `internal/app/machined/pkg/controllers/network`). The networks of all links count, because two
/// names may mean the same link.
fn gateways(links: &[Link], found: &mut Vec<Finding>) {
    let routes = links.iter().flat_map(|link| &link.routes);
    let direct = routes.filter(|route| route.gateway.is_none_or(|it| it.is_unspecified()));
    let direct = direct.filter_map(|route| route.destination.filter(|it| it.prefix_len() > 0));
    let addresses = links.iter().flat_map(|link| &link.addresses).copied();
    let connected: Vec<IpNet> = addresses.chain(direct).collect();
    let is_reached = |gateway: &IpAddr| {
        gateway.is_unspecified()
            || is_link_local(*gateway)
            || connected.iter().any(|it| it.contains(gateway))
    };
    let any_dhcp = links.iter().any(|link| link.dhcp);
    for link in links {
        let weight = match link.addresses.as_slice() {
            _ if link.dhcp => continue,
            [] if any_dhcp => continue,
            [] => Weight::Dependent,
            _ => Weight::Invalid,
        };
        let gateways = link.routes.iter().filter_map(|route| route.gateway);
        found.extend(gateways.filter(|it| !is_reached(it)).map(|gateway| {
            let text = format!(
                "{}: no address or route reaches gateway {gateway}; correct it, or add a route to {} without a gateway",
                called(link),
                IpNet::from(gateway)
            );
            Finding { text, weight }
        }));
    }
}

/// Whether a rule admits the address of Ichor is not known here. Only a port that is closed for everybody is found.
fn firewall(config: &Config, found: &mut Vec<Finding>) {
    found.extend(admits_nobody(config).then(|| Finding {
        text: format!(
            "the firewall closes port {API_PORT}, at which Ichor dials the machine; add a NetworkRuleConfig that opens this TCP port for Ichor and the other machines"
        ),
        weight: Weight::Advice,
    }));
}

/// The link of the spec has the same name in every contract, so a machine keeps its findings if the contract changes.
fn called(link: &Link) -> String {
    if link.is_from_spec() {
        "the link of spec.network".to_owned()
    } else {
        format!("link {}", shown(&link.name))
    }
}
