//! The addresses that discovery probes.

use ichor_crds::{Cidr, CidrError, Discovery, NodeAddress, is_local_network};
use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Maximum number of addresses per cluster. Admission allows 65,536 in networks and 1,024 in the list, but a stored cluster may have bypassed
/// admission.
const MAX: u32 = 65_536 + 1_024;

/// Returns the addresses of a cluster's discovery. Local ones require `--allow-local-addresses` [no-local-addresses].
pub fn targets(discovery: &Discovery, allow_local: bool) -> HashSet<IpAddr> {
    let listed = discovery.addresses.iter();
    let listed = listed.filter_map(|text| text.parse::<NodeAddress>().ok());
    let listed = listed.filter(|address| allow_local || !address.is_local());
    let networks = discovery
        .cidrs
        .iter()
        .filter_map(|text| parse_network(text));
    let networks = networks.filter(|network| allow_local || !is_local_network(*network));
    let all = listed.map(NodeAddress::ip).chain(networks.flat_map(hosts));
    all.take(MAX as usize).collect()
}

/// Parses an entry of `spec.discovery.cidrs`. As in Kubernetes, host bits do not change the network.
pub fn parse_network(text: &str) -> Option<Cidr> {
    match text.parse::<Cidr>() {
        Ok(network) | Err(CidrError::HostBits(network)) => Some(network),
        Err(CidrError::NotCidr) => None,
    }
}

fn hosts(network: Cidr) -> impl Iterator<Item = IpAddr> {
    let text = network.to_string();
    let first = text
        .split_once('/')
        .map(|(first, _)| first.parse::<IpAddr>());
    let count = u32::try_from(network.addresses()).unwrap_or(MAX).min(MAX);
    let first = first.into_iter().flatten();
    first.flat_map(move |first| (0..count).filter_map(move |number| nth(first, number)))
}

fn nth(first: IpAddr, number: u32) -> Option<IpAddr> {
    Some(match first {
        IpAddr::V4(first) => Ipv4Addr::from_bits(first.to_bits().checked_add(number)?).into(),
        IpAddr::V6(first) => {
            Ipv6Addr::from_bits(first.to_bits().checked_add(number.into())?).into()
        }
    })
}
