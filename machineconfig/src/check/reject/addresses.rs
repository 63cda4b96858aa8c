//! Finds addresses and routes that Talos's validator rejects.
//!
//! The rules come from `network/link.go`, `network/layer2_vip.go` and `v1alpha1_validation.go` in
//! `pkg/machinery/config/types`. Findings never quote an invalid value, because it could contain
//! anything.

use super::{Finding, shown};
use crate::config::Document;
use crate::settings::network::{
    address, interface_name, interfaces, is_link, is_virtual_address, items,
};
use ipnet::IpNet;
use serde_json::Value;
use std::net::IpAddr;

const BAD_ADDRESSES: &str =
    "addresses must be IP addresses with a prefix length, such as 10.5.0.7/24";
const BAD_GATEWAY: &str = "routes: gateway must be an IP address such as 10.5.0.1, or be left out";

pub(super) fn check(document: &Document, is_worker: bool, found: &mut Vec<Finding>) {
    let mut report = |place: &str, problems: &[&str]| {
        for problem in problems {
            found.push(Finding::invalid(format!("{place}{problem}")));
        }
    };
    if is_link(document.kind()) {
        report(&document.id.prefix(), &document_problems(document.value()));
    } else if is_virtual_address(document.kind()) && !document.name().is_some_and(is_ip) {
        let problem = "name must be the virtual IP address, without a prefix length";
        report(&document.id.prefix(), &[problem]);
    }
    for interface in interfaces(document) {
        let name = shown(&interface_name(interface));
        let place = format!("machine.network.interfaces {name}: ");
        for link in items(&interface["vlans"]).iter().chain([interface]) {
            report(&place, &interface_problems(link, is_worker));
        }
    }
}

/// Returns the problems of a link in a separate document. The decoder has already checked the
/// syntax of its fields, so only missing and unspecified addresses remain.
fn document_problems(link: &Value) -> Vec<&'static str> {
    let mut problems = Vec::new();
    let mut addresses = items(&link["addresses"])
        .iter()
        .map(|entry| &entry["address"]);
    if addresses.any(|value| non_empty_text(value).is_none() || is_unspecified(value)) {
        problems.push(BAD_ADDRESSES);
    }
    let routes = items(&link["routes"]);
    if routes.iter().any(|route| is_unspecified(&route["gateway"])) {
        problems.push(BAD_GATEWAY);
    }
    if routes
        .iter()
        .any(|route| is_unspecified(&route["destination"]))
    {
        problems.push(
            "routes: destination may not start with 0.0.0.0 or ::; leave it out for the default route",
        );
    }
    problems
}

/// Returns the problems of an interface or a VLAN in the main document.
fn interface_problems(link: &Value, is_worker: bool) -> Vec<&'static str> {
    let mut problems = Vec::new();
    let mut addresses = items(&link["addresses"])
        .iter()
        .map(|entry| entry.as_str().unwrap_or_default())
        .chain(non_empty_text(&link["cidr"]));
    if addresses.any(|written| address(written).is_none()) {
        problems.push(BAD_ADDRESSES);
    }
    let routes = items(&link["routes"]);
    let mut gateways = routes
        .iter()
        .filter_map(|route| non_empty_text(&route["gateway"]));
    if gateways.any(|gateway| !is_ip(gateway)) {
        problems.push(BAD_GATEWAY);
    }
    let mut networks = routes
        .iter()
        .filter_map(|route| non_empty_text(&route["network"]));
    if networks.any(|network| network.parse::<IpNet>().is_err()) {
        problems.push("routes: network must be a network such as 10.6.0.0/16");
    }
    if routes.iter().any(|route| {
        non_empty_text(&route["network"]).is_none() && non_empty_text(&route["gateway"]).is_none()
    }) {
        problems.push("routes: a route requires network, gateway or both");
    }
    let has_vip = link["vip"].is_object();
    if has_vip && !non_empty_text(&link["vip"]["ip"]).is_some_and(is_ip) {
        problems.push("vip.ip must be an IP address without a prefix length");
    }
    if has_vip && is_worker {
        problems.push("Talos rejects vip on a worker; set spec.target.role to controlplane");
    }
    problems
}

/// Whether a value is `0.0.0.0` or `::`, with or without a prefix length.
fn is_unspecified(value: &Value) -> bool {
    non_empty_text(value)
        .and_then(address)
        .is_some_and(|network| network.addr().is_unspecified())
}

fn non_empty_text(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| !text.is_empty())
}

fn is_ip(text: &str) -> bool {
    text.parse::<IpAddr>().is_ok()
}
