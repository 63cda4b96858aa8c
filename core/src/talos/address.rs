//! Reads the addresses of a machine from its spec and its status, and records where it was found.

use crate::common::text::host_of;
use ichor_crds::{NodeAddress, TalosMachine, TalosMachineStatus};

/// Returns all addresses of a machine: `spec.endpoint`, the static addresses in `spec.network`, and
/// the address that Ichor dials.
pub fn addresses(machine: &TalosMachine) -> impl Iterator<Item = NodeAddress> {
    declared(machine).chain(dialed_address(machine))
}

/// Returns the host of a URL, unless that is an IP address.
pub fn dns_name(url: &str) -> Option<String> {
    host_of(url).filter(|host| host.parse::<std::net::IpAddr>().is_err())
}

/// Whether the host of a URL is one of the machine's own addresses, or its host name. A VIP does
/// not count, because it can move to another machine.
pub fn is_host_of(machine: &TalosMachine, url: &str) -> bool {
    let mut vips = machine
        .status
        .iter()
        .flat_map(|status| &status.virtual_addresses);
    let is_own = addresses(machine).any(|address| has_host(url, &address.to_string()))
        || machine.hostname().is_some_and(|name| has_host(url, name));
    is_own && !vips.any(|vip| has_host(url, vip))
}

/// Whether `host` is the host of a URL. Addresses are compared by value, and names without regard
/// to case.
pub(crate) fn has_host(url: &str, host: &str) -> bool {
    let Some(in_url) = host_of(url) else {
        return false;
    };
    match [in_url.as_str(), host].map(str::parse::<NodeAddress>) {
        [Ok(in_url), Ok(wanted)] => in_url == wanted,
        [Err(_), _] | [_, Err(_)] => in_url.eq_ignore_ascii_case(host),
    }
}

/// Returns the addresses in `spec.endpoint` and `spec.network` of the machine.
pub(crate) fn declared(machine: &TalosMachine) -> impl Iterator<Item = NodeAddress> {
    let spec = &machine.spec;
    let link = spec.network.iter().flat_map(|network| &network.addresses);
    spec.endpoint
        .iter()
        .chain(link)
        .filter_map(|text| text.split('/').next()?.parse().ok())
}

/// Returns the address that Ichor dials.
pub(crate) fn dialed_address(machine: &TalosMachine) -> Option<NodeAddress> {
    machine.dial_endpoint()?.parse().ok()
}

/// Whether an address is the `spec.endpoint` of a machine.
pub fn is_spec_endpoint(machine: &TalosMachine, address: NodeAddress) -> bool {
    let endpoint = machine.spec.endpoint.as_deref();
    endpoint.and_then(|text| text.parse::<NodeAddress>().ok()) == Some(address)
}

/// Records the address at which a machine was found. If the machine is at its `spec.endpoint`, the
/// observed address is cleared instead.
pub(crate) fn record_address(
    status: &mut TalosMachineStatus,
    machine: &TalosMachine,
    address: NodeAddress,
) {
    if is_spec_endpoint(machine, address) {
        status.observed_endpoint = None;
        status.observed_endpoint_for = None;
    } else {
        status.observed_endpoint = Some(address.to_string());
        status
            .observed_endpoint_for
            .clone_from(&machine.spec.endpoint);
    }
}
