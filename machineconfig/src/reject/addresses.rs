//! Addresses and routes as they are written, which Talos's validator rejects (`network/link.go`, `network/layer2_vip.go`
//! and `v1alpha1_validation.go` in `pkg/machinery/config/types`). An invalid text is not repeated: it may be anything.

use super::{Finding, shown};
use crate::config::Document;
use crate::network::{LINKS, VIRTUAL, address, interface_name, interfaces, items};
use ipnet::IpNet;
use serde_json::Value;
use std::net::IpAddr;

const ADDRESSES: &str = "addresses must be IP addresses with a prefix length, such as 10.5.0.7/24";
const GATEWAY: &str = "routes: gateway must be an IP address such as 10.5.0.1, or be left out";

pub(super) fn check(document: &Document, is_worker: bool, found: &mut Vec<Finding>) {
    let mut report = |place: &str, problems: &[(bool, &str)]| {
        let problems = problems.iter().filter(|(is_there, _)| *is_there);
        found.extend(problems.map(|(_, problem)| Finding::invalid(format!("{place}{problem}"))));
    };
    if LINKS.contains(&document.kind()) {
        report(&document.id.prefix(), &of_document(document.value()));
    } else if VIRTUAL.contains(&document.kind()) {
        let problem = (
            !document.name().is_some_and(is_ip),
            "name must be the virtual IP address, without a prefix length",
        );
        report(&document.id.prefix(), &[problem]);
    }
    for interface in interfaces(document) {
        let name = shown(&interface_name(interface));
        let place = format!("machine.network.interfaces {name}: ");
        for link in items(&interface["vlans"]).iter().chain([interface]) {
            report(&place, &of_interface(link, is_worker));
        }
    }
}

/// Decoding has checked the syntax of these fields.
fn of_document(link: &Value) -> [(bool, &'static str); 3] {
    let is_zero = |value| {
        text(value)
            .and_then(address)
            .is_some_and(|it| it.addr().is_unspecified())
    };
    let mut addresses = items(&link["addresses"]).iter().map(|it| &it["address"]);
    let routes = items(&link["routes"]);
    [
        (
            addresses.any(|it| text(it).is_none() || is_zero(it)),
            ADDRESSES,
        ),
        (routes.iter().any(|it| is_zero(&it["gateway"])), GATEWAY),
        (
            routes.iter().any(|it| is_zero(&it["destination"])),
            "routes: destination may not start with 0.0.0.0 or ::; leave it out for the default route",
        ),
    ]
}

fn of_interface(link: &Value, is_worker: bool) -> [(bool, &'static str); 6] {
    let addresses = items(&link["addresses"])
        .iter()
        .map(|it| it.as_str().unwrap_or_default());
    let mut addresses = addresses.chain(text(&link["cidr"]));
    let routes = || {
        let routes = items(&link["routes"]).iter();
        routes.map(|route| (text(&route["network"]), text(&route["gateway"])))
    };
    let has_vip = link["vip"].is_object();
    [
        (addresses.any(|it| address(it).is_none()), ADDRESSES),
        (routes().filter_map(|it| it.1).any(|it| !is_ip(it)), GATEWAY),
        (
            routes()
                .filter_map(|it| it.0)
                .any(|it| it.parse::<IpNet>().is_err()),
            "routes: network must be a network such as 10.6.0.0/16",
        ),
        (
            routes().any(|it| it == (None, None)),
            "routes: a route requires network, gateway or both",
        ),
        (
            has_vip && !text(&link["vip"]["ip"]).is_some_and(is_ip),
            "vip.ip must be an IP address without a prefix length",
        ),
        (
            has_vip && is_worker,
            "Talos rejects vip on a worker; set spec.target.role to controlplane",
        ),
    ]
}

fn text(value: &Value) -> Option<&str> {
    value.as_str().filter(|it| !it.is_empty())
}

fn is_ip(text: &str) -> bool {
    text.parse::<IpAddr>().is_ok()
}
