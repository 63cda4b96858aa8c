//! The addresses of a machine, as its spec and its status name them.

use crate::common::text::host_of;
use ichor_crds::{NodeAddress, TalosMachine, TalosMachineStatus};

/// Returns the addresses of a machine: its endpoint, those of its link, and the one where it was found.
pub fn addresses(machine: &TalosMachine) -> impl Iterator<Item = NodeAddress> {
    declared(machine).chain(found_at(machine))
}

/// Returns the host of a URL, unless that is an IP address.
pub fn dns_name(url: &str) -> Option<&str> {
    Some(host_of(url)).filter(|host| host.parse::<std::net::IpAddr>().is_err())
}

/// Whether the host of a URL is an own address of the machine, or its host name. A VIP moves on to another machine.
pub fn is_host_of(machine: &TalosMachine, url: &str) -> bool {
    let mut vips = machine
        .status
        .iter()
        .flat_map(|status| &status.virtual_addresses);
    let is_own = addresses(machine).any(|address| has_host(url, &address.to_string()))
        || machine.hostname().is_some_and(|name| has_host(url, name));
    is_own && !vips.any(|vip| has_host(url, vip))
}

/// Whether a URL has this address or name as its host, in any spelling.
pub(crate) fn has_host(url: &str, host: &str) -> bool {
    match [host_of(url), host].map(str::parse::<NodeAddress>) {
        [Ok(one), Ok(other)] => one == other,
        [Err(_), _] | [_, Err(_)] => host_of(url).eq_ignore_ascii_case(host),
    }
}

/// Returns the addresses in its spec.
pub(crate) fn declared(machine: &TalosMachine) -> impl Iterator<Item = NodeAddress> {
    let spec = &machine.spec;
    let link = spec.network.iter().flat_map(|network| &network.addresses);
    let all = spec.endpoint.iter().chain(link);
    all.filter_map(|text| text.split('/').next()?.parse().ok())
}

/// Returns the address that Ichor dials.
pub(crate) fn found_at(machine: &TalosMachine) -> Option<NodeAddress> {
    machine.dial_endpoint()?.parse().ok()
}

/// Whether an address is the `spec.endpoint` of a machine.
pub fn is_spec_endpoint(machine: &TalosMachine, address: NodeAddress) -> bool {
    let endpoint = machine.spec.endpoint.as_deref();
    endpoint.and_then(|text| text.parse::<NodeAddress>().ok()) == Some(address)
}

/// Records where a machine was found. A machine that has returned to its `spec.endpoint` needs no observed address.
pub(crate) fn record_address(
    status: &mut TalosMachineStatus,
    machine: &TalosMachine,
    address: NodeAddress,
) {
    let is_away = !is_spec_endpoint(machine, address);
    status.observed_endpoint = is_away.then(|| address.to_string());
    status.observed_endpoint_for = machine.spec.endpoint.clone().filter(|_| is_away);
}
