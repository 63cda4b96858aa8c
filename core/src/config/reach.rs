//! Finds network changes that would pass try mode, but cut off Pods, etcd or the kubelet
//! [accept-risky-changes].
//!
//! In try mode, Talos undoes a change unless Ichor confirms it. That shows only that Ichor still
//! reaches the machine at the "dialled" address, which is the address that Ichor connects to.

use ichor_crds::{Acceptance, AccessMode, TalosCluster, subnets_select};
use ichor_machineconfig::{Config, firewall, network};
use ipnet::IpNet;
use std::net::IpAddr;

/// The kind of a document, and a JSON pointer into that document.
type Place = (&'static str, &'static str);

const POD_SUBNETS: [Place; 2] = [
    ("v1alpha1", "/cluster/network/podSubnets"),
    ("KubeNetworkConfig", "/podSubnets"),
];
/// The lists of subnets from which etcd and the kubelet take their addresses: the name of each
/// field, and the places where a configuration may have it.
pub(super) const SUBNET_FIELDS: [(&str, [Place; 2]); 3] = [
    (
        "advertisedSubnets",
        [
            ("v1alpha1", "/cluster/etcd/advertisedSubnets"),
            ("EtcdMemberConfig", "/advertisedSubnets"),
        ],
    ),
    (
        "listenSubnets",
        [
            ("v1alpha1", "/cluster/etcd/listenSubnets"),
            ("EtcdMemberConfig", "/listenSubnets"),
        ],
    ),
    (
        "validSubnets",
        [
            ("v1alpha1", "/machine/kubelet/nodeIP/validSubnets"),
            ("KubeNodeConfig", "/nodeIP/validSubnets"),
        ],
    ),
];

/// Whether Ichor runs in this cluster.
pub fn runs_ichor(cluster: &TalosCluster) -> bool {
    let status = cluster.status.as_ref();
    cluster.spec.kubernetes_access == AccessMode::OwnCluster
        || status.is_some_and(|status| status.controller_node.is_some())
}

/// Returns the pod network if the firewall blocks it from the Talos API. Only pod networks of the
/// same IP family as the `dialled` address count.
///
/// Try mode does not catch this. A Pod reaches other machines from the address of its Node, and
/// uses its own address only for its own machine. So the try succeeds on every machine except the
/// one on which Ichor's leader runs at that moment.
pub(super) fn blocked_pod_network(config: &Config, dialled: Option<IpAddr>) -> Option<IpNet> {
    let is_used =
        |pods: &IpNet| dialled.is_none_or(|address| address.is_ipv4() == pods.addr().is_ipv4());
    pod_networks(config)
        .into_iter()
        .filter(is_used)
        .find(|pods| !firewall::admits(config, *pods))
}

/// Returns the required acceptance for each list of subnets that selects an address of the machine
/// now, but none after the change. The dialled addresses are passed separately, because they may
/// come from DHCP, and then no configuration shows them.
pub(super) fn subnets_losing_address(
    current: &Config,
    rendered: &Config,
    dialled_before: Option<IpAddr>,
    dialled_after: Option<IpAddr>,
) -> Vec<Acceptance> {
    let has_address = |config: &Config, places, dialled: Option<IpAddr>| {
        let links = network::links(config);
        let static_addresses = links
            .iter()
            .flat_map(|link| &link.addresses)
            .map(IpNet::addr);
        let subnets = subnets_at(config, places);
        static_addresses
            .chain(dialled)
            .any(|address| subnets.is_empty() || subnets_select(subnets.iter().copied(), address))
    };
    let cut_off = SUBNET_FIELDS.into_iter().filter(|(_, places)| {
        // Skip a list that was not set before. It may refer to another link with DHCP, whose
        // address no configuration shows. `subnets.rs` checks such a list against the live
        // addresses.
        let was_set = !subnets_at(current, *places).is_empty();
        was_set
            && has_address(current, *places, dialled_before)
            && !has_address(rendered, *places, dialled_after)
    });
    cut_off
        .map(|(field, places)| outside_subnets(field, &subnets_at(rendered, places)))
        .collect()
}

/// Returns the acceptance that allows a list of subnets to select no address of a machine.
pub(super) fn outside_subnets(field: &str, subnets: &[&str]) -> Acceptance {
    Acceptance::new(
        Acceptance::OUTSIDE_SUBNETS,
        format!("{field}={}", subnets.join(",")),
    )
}

/// Returns the pod networks of a configuration, or Talos's default.
pub(super) fn pod_networks(config: &Config) -> Vec<IpNet> {
    networks_or_default(config, POD_SUBNETS, "10.244.0.0/16")
}

/// Parses the subnets at `places`, or `default` if there are none. Invalid subnets are skipped.
pub(super) fn networks_or_default(
    config: &Config,
    places: [Place; 2],
    default: &'static str,
) -> Vec<IpNet> {
    let mut subnets = subnets_at(config, places);
    if subnets.is_empty() {
        subnets.push(default);
    }
    subnets
        .into_iter()
        .filter_map(|subnet| subnet.parse().ok())
        .collect()
}

/// Returns the subnets that a configuration lists at `places`, as they are written.
pub(super) fn subnets_at(config: &Config, places: [Place; 2]) -> Vec<&str> {
    config
        .documents()
        .iter()
        .filter_map(|document| {
            let (_, pointer) = places.iter().find(|(kind, _)| *kind == document.kind())?;
            document.value().pointer(pointer)?.as_array()
        })
        .flatten()
        .filter_map(serde_json::Value::as_str)
        .collect()
}
