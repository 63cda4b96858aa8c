//! Checks that the subnet lists of the kubelet and of etcd select one of the machine's addresses
//! [accept-risky-changes].
//!
//! Talos reports no failure if a list selects no address. The service keeps its old address, and
//! then does not start after the next boot (`k8s/nodeip.go` and `etcd/spec.go` in Talos's
//! controllers).

use super::links::{Address, Network};
use super::lookup::{MAIN, find};
use super::reach::{SUBNET_FIELDS, networks_or_default, outside_subnets, pod_networks, subnets_at};
use super::static_addresses::StaticAddress;
use ichor_crds::{Acceptance, subnets_select};
use ichor_machineconfig::Config;
use ichor_machineconfig::network::{self, Link};
use ipnet::IpNet;
use std::net::IpAddr;

const SERVICE_SUBNETS: [(&str, &str); 2] = [
    (MAIN, "/cluster/network/serviceSubnets"),
    ("KubeNetworkConfig", "/serviceSubnets"),
];

/// A list of subnets in the configuration that a machine is about to get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubnetList {
    /// The name of the field that has the list, such as `validSubnets`.
    pub field: &'static str,
    /// Whether the change adds or edits the list, or newly restricts it to routed addresses.
    pub(super) is_new: bool,
    subnets: Vec<String>,
    /// The static addresses that the next configuration assigns.
    assigned: Vec<StaticAddress>,
    /// Whether the list selects only routed addresses. A cloud's external addresses and the
    /// addresses of `SideroLink` are not routed.
    needs_routed: bool,
    /// What the list never selects: the addresses that the machine loses, its VIPs, and the pod and
    /// service networks.
    excluded: Vec<IpNet>,
}

impl SubnetList {
    /// Returns the lists that Talos uses with the `next` configuration. `replaced` is an address
    /// from DHCP that a static address replaces.
    ///
    /// The result is empty if the machine may get new addresses from DHCP or a router, because the
    /// lists cannot be checked against unknown addresses.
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
        if adds_dhcp(&old_links, &links)
            || (has_ipv6 && adds_link_without_address(&old_links, &links))
        {
            return Vec::new();
        }
        let assigned = StaticAddress::all(running, next);
        let old_addresses = static_addresses(&old_links)
            .chain(network::virtual_addresses(running))
            .chain(replaced);
        let lost = old_addresses.filter(|address| assigned.iter().all(|kept| kept.ip != *address));
        let mut excluded: Vec<IpNet> = lost
            .chain(network::virtual_addresses(next))
            .map(IpNet::from)
            .collect();
        excluded.extend(kubernetes_networks(next));
        let old_lists = used_lists(running);
        let checked_lists = lists.iter().map(|list @ (field, subnets)| Self {
            field,
            is_new: !old_lists.contains(list)
                || (needs_routed(next, field) && !needs_routed(running, field)),
            needs_routed: needs_routed(next, field),
            subnets: subnets.iter().copied().map(str::to_owned).collect(),
            assigned: assigned.clone(),
            excluded: excluded.clone(),
        });
        checked_lists.collect()
    }

    /// Whether the list will select an address after the change, on a machine whose network is
    /// `live` now.
    pub fn selects_any(&self, live: &Network) -> bool {
        let selects_live_address = live
            .addresses
            .iter()
            .any(|address| self.is_usable(address, live) && self.selects(address.ip));
        selects_live_address
            || self
                .assigned
                .iter()
                .any(|address| self.selects(address.ip) && address.may_be_usable(live))
    }

    /// Whether Talos considers this address for the list. It ignores the addresses of links without
    /// a carrier (`network/node_address.go`).
    fn is_usable(&self, address: &Address, live: &Network) -> bool {
        let Some(name) = &address.link else {
            return !self.needs_routed;
        };
        let link = live.links.iter().flatten().find(|link| link.name == *name);
        link.is_none_or(|link| link.has_carrier == Some(true))
    }

    fn selects(&self, address: IpAddr) -> bool {
        let is_excluded = network::is_link_local(address)
            || (self.needs_routed && is_of_siderolink(address))
            || self.excluded.iter().any(|range| range.contains(&address));
        !is_excluded && subnets_select(self.subnets.iter().map(String::as_str), address)
    }

    /// Returns the acceptance that allows this list to select no address.
    pub(super) fn acceptance(&self) -> Acceptance {
        let subnets: Vec<&str> = self.subnets.iter().map(String::as_str).collect();
        outside_subnets(self.field, &subnets)
    }
}

/// Returns the name and the subnets of each list that Talos uses. A worker does not use etcd's
/// lists, and a kubelet with the flag `node-ip` does not use `validSubnets`
/// (`k8s/kubelet_spec.go`).
fn used_lists(config: &Config) -> Vec<(&'static str, Vec<&str>)> {
    let flag = find(config, MAIN, "/machine/kubelet/extraArgs/node-ip")
        .or_else(|| find(config, "KubeletConfig", "/extraArgs/node-ip"));
    let lists = SUBNET_FIELDS.into_iter().filter_map(|(field, places)| {
        let is_used = if field == "validSubnets" {
            flag.is_none()
        } else {
            !config.is_worker()
        };
        let subnets = subnets_at(config, places);
        (is_used && !subnets.is_empty()).then_some((field, subnets))
    });
    lists.collect()
}

/// Whether the list in `field` selects only routed addresses. That is true for every list except
/// `advertisedSubnets`, because etcd may advertise any address. But without `listenSubnets`, etcd
/// also listens on the advertised addresses, so they must be routed too (`ListenSubnets` in
/// `pkg/machinery/config/types/v1alpha1`).
fn needs_routed(config: &Config, field: &str) -> bool {
    let has_listen_subnets = used_lists(config)
        .iter()
        .any(|(used, _)| *used == "listenSubnets");
    field != "advertisedSubnets" || !has_listen_subnets
}

/// Returns the pod and service networks, with Talos's defaults (`k8s/address_filter.go`).
fn kubernetes_networks(config: &Config) -> Vec<IpNet> {
    let mut networks = pod_networks(config);
    networks.extend(networks_or_default(config, SERVICE_SUBNETS, "10.96.0.0/12"));
    networks
}

/// Whether an address belongs to `SideroLink`. Talos marks such addresses in their eighth byte
/// (`pkg/machinery/resources/network/ula.go`).
fn is_of_siderolink(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(_) => false,
        IpAddr::V6(address) => matches!(address.octets(), [0xfd, _, _, _, _, _, _, 3, ..]),
    }
}

/// Whether the change enables DHCP on a link. Removing all links counts too, because Talos then
/// uses DHCP by default.
fn adds_dhcp(old_links: &[Link], links: &[Link]) -> bool {
    let is_new = |link: &Link| {
        link.dhcp
            && !old_links
                .iter()
                .any(|old| old.name == link.name && old.dhcp)
    };
    links.iter().any(is_new) || (links.is_empty() && !old_links.is_empty())
}

/// Whether the change adds a link without an address. Such a link may get an IPv6 address from a
/// router.
fn adds_link_without_address(old_links: &[Link], links: &[Link]) -> bool {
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
