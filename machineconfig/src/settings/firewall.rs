//! Determines which networks can reach the Talos API through the ingress firewall of a machine.
//!
//! The rules follow `nftables_chain_config.go` in Talos's
//! `internal/app/machined/pkg/controllers/network`.

use crate::config::{Config, Document};
use crate::settings::network::items;
use ipnet::IpNet;
use serde_json::Value;

/// The port of the Talos API.
pub(crate) const API_PORT: u64 = 50_000;

/// Whether every address in `source` can reach the Talos API at the machine's own address. Talos
/// makes no exception for traffic from Pods to that address.
pub fn admits(config: &Config, source: IpNet) -> bool {
    if blocks_by_default(config) {
        subnets_cover(api_port_rules(config), source)
    } else {
        // If traffic is accepted by default, each rule drops the sources that it does not list.
        api_port_rules(config).all(|rule| subnets_cover([rule].into_iter(), source))
    }
}

/// Whether the firewall closes the port of the Talos API to all sources.
pub fn admits_nobody(config: &Config) -> bool {
    let is_empty = |rule: &Value| items(&rule["ingress"]).is_empty();
    if blocks_by_default(config) {
        api_port_rules(config).all(is_empty)
    } else {
        api_port_rules(config).any(is_empty)
    }
}

/// Whether the subnets of these rules together contain all of `source`. A rule does not count if
/// one of its exceptions overlaps `source`.
fn subnets_cover<'a>(rules: impl Iterator<Item = &'a Value>, source: IpNet) -> bool {
    let networks = |rule: &'a Value, field: &'static str| {
        items(&rule["ingress"])
            .iter()
            .filter_map(move |entry| entry[field].as_str()?.parse::<IpNet>().ok())
    };
    let overlaps = |other: IpNet| other.contains(&source) || source.contains(&other);
    let listed = rules
        .filter(|rule| !networks(rule, "except").any(overlaps))
        .flat_map(|rule| networks(rule, "subnet"))
        .collect();
    IpNet::aggregate(&listed)
        .iter()
        .any(|network| network.contains(&source))
}

fn blocks_by_default(config: &Config) -> bool {
    documents_of_kind(config, "NetworkDefaultActionConfig")
        .any(|action| action["ingress"] == "block")
}

/// The rules for the port of the Talos API.
fn api_port_rules(config: &Config) -> impl Iterator<Item = &Value> {
    documents_of_kind(config, "NetworkRuleConfig").filter(|rule| {
        let selector = &rule["portSelector"];
        selector["protocol"] == "tcp" && items(&selector["ports"]).iter().any(has_api_port)
    })
}

fn documents_of_kind<'a>(config: &'a Config, kind: &'a str) -> impl Iterator<Item = &'a Value> {
    config
        .documents()
        .iter()
        .filter(move |document| document.kind() == kind)
        .map(Document::value)
}

/// Whether a port or a range such as `1000-2000` has the port of the Talos API.
fn has_api_port(ports: &Value) -> bool {
    let Some(text) = ports.as_str() else {
        return ports.as_u64() == Some(API_PORT);
    };
    let (low, high) = text.split_once('-').unwrap_or((text, text));
    let [low, high] = [low, high].map(|port| port.trim().parse().unwrap_or_default());
    (low..=high).contains(&API_PORT)
}
