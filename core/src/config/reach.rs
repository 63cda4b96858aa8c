//! Finds the changes of a network that a try would confirm, although they cut something off [accept-risky-changes].

use ichor_crds::{Acceptance, AccessMode, TalosCluster, subnets_select};
use ichor_machineconfig::{Config, firewall, network};
use ipnet::IpNet;
use std::net::IpAddr;

/// The kind of a document, and a pointer into it.
type Place = (&'static str, &'static str);

pub(super) const POD_SUBNETS: [Place; 2] = [
    ("v1alpha1", "/cluster/network/podSubnets"),
    ("KubeNetworkConfig", "/podSubnets"),
];
/// The subnets from which etcd and the kubelet take their addresses.
pub(super) const SERVICES: [(&str, [Place; 2]); 3] = [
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
        || status.is_some_and(|it| it.controller_node.is_some())
}

/// Returns the pod network if the firewall keeps it from the Talos API at this address.
///
/// A Pod reaches other machines with the address of its Node, and its own machine with its own address. So the try succeeds on each machine on
/// which the leader does not run at that moment.
pub(super) fn closed_to_pods(config: &Config, dialled: Option<IpAddr>) -> Option<IpNet> {
    let mut subnets = texts(config, POD_SUBNETS);
    if subnets.is_empty() {
        subnets.push("10.244.0.0/16");
    }
    let is_used =
        |pods: &IpNet| dialled.is_none_or(|address| address.is_ipv4() == pods.addr().is_ipv4());
    let subnets = subnets.into_iter().filter_map(|text| text.parse().ok());
    subnets
        .filter(is_used)
        .find(|pods| !firewall::admits(config, *pods))
}

/// Returns an entry for each list of subnets in which the machine has an address now, and has none after the change. `dialled` has the address
/// that Ichor dials before and after it, which may come from DHCP.
pub(super) fn left_subnets(
    current: &Config,
    rendered: &Config,
    dialled: [Option<IpAddr>; 2],
) -> Vec<Acceptance> {
    let has_address = |config: &Config, places, dialled: Option<IpAddr>| {
        let links = network::links(config);
        let own = links
            .iter()
            .flat_map(|link| &link.addresses)
            .map(IpNet::addr);
        let subnets = texts(config, places);
        own.chain(dialled)
            .any(|address| subnets.is_empty() || subnets_select(subnets.iter().copied(), address))
    };
    let left = SERVICES.into_iter().filter(|(_, places)| {
        // A list that is new may mean another link with DHCP, whose address no configuration shows. The live addresses decide that.
        let was_set = !texts(current, *places).is_empty();
        was_set
            && has_address(current, *places, dialled[0])
            && !has_address(rendered, *places, dialled[1])
    });
    left.map(|(field, places)| outside_subnets(field, &texts(rendered, places)))
        .collect()
}

pub(super) fn outside_subnets(field: &str, subnets: &[&str]) -> Acceptance {
    Acceptance::new(
        Acceptance::OUTSIDE_SUBNETS,
        format!("{field}={}", subnets.join(",")),
    )
}

pub(super) fn texts(config: &Config, places: [Place; 2]) -> Vec<&str> {
    let lists = config.documents().iter().filter_map(|document| {
        let (_, pointer) = places.iter().find(|(kind, _)| *kind == document.kind())?;
        document.value().pointer(pointer)?.as_array()
    });
    lists
        .flatten()
        .filter_map(serde_json::Value::as_str)
        .collect()
}
