//! Judges the subnets of the kubelet and of etcd by the addresses that a machine has [accept-risky-changes].
//!
//! If a list selects no address, no controller of Talos fails. The service keeps its old address, and does not start after the next boot
//! (`k8s/nodeip.go` and `etcd/spec.go` in Talos's controllers).

use super::lookup::{MAIN, find};
use super::reach::{POD_SUBNETS, SERVICES, outside_subnets, texts};
use ichor_crds::{Acceptance, subnets_select};
use ichor_machineconfig::Config;
use ichor_machineconfig::network::{self, Link};
use ipnet::IpNet;
use std::net::IpAddr;

/// A list of subnets in the configuration that a machine is about to get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubnetList {
    /// The name of its field.
    pub field: &'static str,
    /// Whether the running configuration has another list.
    pub(super) is_new: bool,
    subnets: Vec<String>,
    /// The static addresses of that configuration.
    assigned: Vec<IpAddr>,
    /// The addresses that the machine loses, its VIPs, and the pod network.
    excluded: Vec<IpNet>,
}

impl SubnetList {
    /// Returns the lists that Talos uses with `next`. `replaced` is an address from DHCP that a static one replaces. Nothing can be judged
    /// if the machine gets addresses that are not known yet.
    pub(super) fn all(running: &Config, next: &Config, replaced: Option<IpAddr>) -> Vec<Self> {
        let lists = used_lists(next);
        if lists.is_empty() {
            return Vec::new();
        }
        let old_links = network::links(running);
        let links = network::links(next);
        let has_ipv6 = lists
            .iter()
            .flat_map(|(_, subnets)| subnets)
            .any(|subnet| subnet.contains(':'));
        if adds_dhcp(&old_links, &links) || (has_ipv6 && adds_bare_link(&old_links, &links)) {
            return Vec::new();
        }
        let assigned: Vec<IpAddr> = static_addresses(&links).collect();
        let earlier = static_addresses(&old_links)
            .chain(network::virtual_addresses(running))
            .chain(replaced);
        let lost = earlier.filter(|address| !assigned.contains(address));
        let mut excluded: Vec<IpNet> = lost
            .chain(network::virtual_addresses(next))
            .map(IpNet::from)
            .collect();
        excluded.extend(
            texts(next, POD_SUBNETS)
                .iter()
                .filter_map(|text| text.parse::<IpNet>().ok()),
        );
        let old_lists = used_lists(running);
        let judged = lists.iter().map(|list @ (field, subnets)| Self {
            field,
            is_new: !old_lists.contains(list),
            subnets: subnets.iter().copied().map(str::to_owned).collect(),
            assigned: assigned.clone(),
            excluded: excluded.clone(),
        });
        judged.collect()
    }

    /// Whether it will select an address of a machine that has these addresses now.
    pub fn selects_any(&self, live: &[IpAddr]) -> bool {
        live.iter().chain(&self.assigned).any(|address| {
            !self
                .excluded
                .iter()
                .any(|network| network.contains(address))
                && subnets_select(self.subnets.iter().map(String::as_str), *address)
        })
    }

    pub(super) fn acceptance(&self) -> Acceptance {
        let subnets: Vec<&str> = self.subnets.iter().map(String::as_str).collect();
        outside_subnets(self.field, &subnets)
    }
}

/// A worker has no etcd, and a kubelet with the flag `node-ip` needs no address from Talos (`k8s/kubelet_spec.go`).
fn used_lists(config: &Config) -> Vec<(&'static str, Vec<&str>)> {
    let flag = find(config, MAIN, "/machine/kubelet/extraArgs/node-ip")
        .or_else(|| find(config, "KubeletConfig", "/extraArgs/node-ip"));
    let lists = SERVICES.into_iter().filter_map(|(field, places)| {
        let is_used = if field == "validSubnets" {
            flag.is_none()
        } else {
            !config.is_worker()
        };
        let subnets = texts(config, places);
        (is_used && !subnets.is_empty()).then_some((field, subnets))
    });
    lists.collect()
}

/// Without any link in its configuration, Talos uses DHCP.
fn adds_dhcp(old_links: &[Link], links: &[Link]) -> bool {
    let is_new = |link: &Link| {
        link.dhcp
            && !old_links
                .iter()
                .any(|old| old.name == link.name && old.dhcp)
    };
    links.iter().any(is_new) || (links.is_empty() && !old_links.is_empty())
}

/// A new link without an address may get an IPv6 address from a router.
fn adds_bare_link(old_links: &[Link], links: &[Link]) -> bool {
    links
        .iter()
        .any(|link| link.addresses.is_empty() && old_links.iter().all(|old| old.name != link.name))
}

fn static_addresses(links: &[Link]) -> impl Iterator<Item = IpAddr> {
    links
        .iter()
        .flat_map(|link| &link.addresses)
        .map(IpNet::addr)
}
