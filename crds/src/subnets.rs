//! The filter with which Talos picks the addresses of the kubelet and of etcd.

use ipnet::IpNet;
use std::net::IpAddr;

/// Whether a list such as `validSubnets` selects an address (`FilterIPs` of `siderolabs/net`).
///
/// Each entry is a network or an address, and the last matching entry decides. An entry that starts
/// with `!` only excludes addresses, so a list with only such entries selects nothing.
pub fn subnets_select<'a>(subnets: impl IntoIterator<Item = &'a str>, address: IpAddr) -> bool {
    let matching = subnets.into_iter().filter(|entry| {
        let subnet = entry.trim_start_matches('!');
        subnet.parse() == Ok(address)
            || subnet
                .parse::<IpNet>()
                .is_ok_and(|network| network.contains(&address))
    });
    matching.last().is_some_and(|entry| !entry.starts_with('!'))
}
