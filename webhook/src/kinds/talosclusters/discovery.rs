//! Validates `spec.discovery`, which determines the addresses that the controller connects to, and their number.

use super::Facts;
use crate::review::field::FieldError;
use crate::rules::common::{node_address, unique_addresses};
use ichor_crds::{Cidr, CidrError, TalosClusterSpec, is_local_network};
use std::collections::HashSet;

const CIDRS: &str = "spec.discovery.cidrs";
/// Maximum number of addresses in the networks of a cluster.
const MAX_ADDRESSES: u128 = 65_536;

/// Validates the addresses that discovery probes.
pub(super) fn addresses(facts: &Facts) -> Vec<FieldError> {
    let path = "spec.discovery.addresses";
    let lists = [facts.spec(), facts.old()].map(|spec| {
        let discovery = spec.and_then(|spec| spec.discovery.as_ref());
        discovery.map_or(&[][..], |discovery| &discovery.addresses)
    });
    let [given, known] = lists;
    let known: HashSet<&String> = known.iter().collect();
    let new = given.iter().filter(|address| !known.contains(address));
    let errors = new.filter_map(|address| node_address(facts, path, address));
    let mut errors: Vec<_> = errors.collect();
    errors.extend(unique_addresses(path, lists));
    errors
}

/// Rejects networks that are local, overlap or have too many addresses in total. Stored networks are not checked again.
pub(super) fn networks(facts: &Facts) -> Vec<FieldError> {
    let [given, known] = [facts.spec(), facts.old()].map(|spec| spec.map_or(&[][..], cidrs));
    if given == known {
        return Vec::new();
    }
    let old: HashSet<&str> = known.iter().map(String::as_str).collect();
    let is_known = |text: &str| old.contains(text);
    let (mut errors, mut networks) = (Vec::new(), Vec::new());
    for text in given {
        let mut refuse = |why: String| {
            if !is_known(text) {
                errors.push(FieldError::invalid(CIDRS, text, why));
            }
        };
        let network = match text.parse::<Cidr>() {
            Ok(network) | Err(CidrError::HostBits(network)) => network,
            Err(error) => {
                refuse(error.to_string());
                continue;
            }
        };
        if is_local_network(network) && !facts.allow_local_addresses {
            refuse("contains loopback or link-local addresses (or addresses that map to them), which the controller dials only with --allow-local-addresses".to_owned());
        }
        networks.push((network, text.as_str()));
    }
    errors.extend(overlaps(networks.clone(), is_known));
    let total = total(given);
    if total > MAX_ADDRESSES && total > self::total(known) {
        let why = format!(
            "contains {} addresses, but the limit is {MAX_ADDRESSES}; use smaller networks, or list the machines in spec.discovery.addresses",
            if total == u128::MAX {
                "too many".to_owned()
            } else {
                total.to_string()
            }
        );
        errors.push(FieldError::forbidden(CIDRS, why));
    }
    errors
}

/// Finds overlaps. Networks are sorted by their first address, so a network that overlaps any earlier one also overlaps
/// the one that ends last.
fn overlaps(mut networks: Vec<(Cidr, &str)>, is_known: impl Fn(&str) -> bool) -> Vec<FieldError> {
    networks.sort();
    let mut errors = Vec::new();
    let mut widest: Option<(Cidr, &str)> = None;
    for (network, text) in networks {
        match widest {
            Some((other, name)) if other.overlaps(network) => {
                if !(is_known(text) && is_known(name)) {
                    let why = format!("overlaps with {name}");
                    errors.push(FieldError::invalid(CIDRS, text, why));
                }
            }
            _ => widest = Some((network, text)),
        }
    }
    errors
}

fn total(cidrs: &[String]) -> u128 {
    let networks = cidrs.iter().filter_map(|text| match text.parse::<Cidr>() {
        Ok(network) | Err(CidrError::HostBits(network)) => Some(network.addresses()),
        Err(CidrError::NotCidr) => None,
    });
    networks.fold(0, u128::saturating_add)
}

fn cidrs(spec: &TalosClusterSpec) -> &[String] {
    let discovery = spec.discovery.as_ref();
    discovery.map_or(&[][..], |discovery| &discovery.cidrs)
}
