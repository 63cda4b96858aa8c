//! Validates pod and service networks. They are immutable once the cluster has machines, so networks that
//! kube-apiserver or kube-controller-manager would reject later are rejected here.

use super::deletion::called;
use super::{Facts, Snapshot};
use crate::review::field::FieldError;
use crate::rules::endpoint::Endpoint;
use crate::rules::versions::Minor;
use ichor_core::common::version::Feature;
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_core::config::patch_text::contract_of;
use ichor_crds::{Cidr, CidrError, NodeAddress, TalosClusterSpec};
use ichor_machineconfig::subnet_problems;
use std::net::IpAddr;

const PODS: &str = "spec.network.podCIDRs";
const SERVICES: &str = "spec.network.serviceCIDRs";
/// The defaults of Talos for pods and services.
const DEFAULTS: [&str; 2] = ["10.244.0.0/16", "10.96.0.0/12"];

/// Loopback, link-local and multicast addresses: no Pod or service can be reached there.
const LOCAL: [&str; 7] = [
    "0.0.0.0/8",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "224.0.0.0/4",
    "::/127",
    "fe80::/10",
    "ff00::/8",
];

/// The first Kubernetes version whose service networks may have more than 20 host bits (`MultiCIDRServiceAllocator`).
const LARGE_SERVICES: Minor = Minor::new(1, 34);
/// Prefix length of the pod network of one node, by default in kube-controller-manager.
const NODE_V4: u8 = 24;
const NODE_V6: u8 = 64;

/// Rejects networks that Kubernetes does not accept. Checked when they are set or changed.
pub(super) fn networks(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    if facts.old().is_some_and(|old| old.network == spec.network) {
        return Vec::new();
    }
    let mut errors = Vec::new();
    let [pods, services] = lists(spec);
    let (pods, services) = (
        read(PODS, &pods, &mut errors),
        read(SERVICES, &services, &mut errors),
    );
    errors.extend(one_network_per_family(PODS, &pods));
    errors.extend(one_network_per_family(SERVICES, &services));
    for (text, network) in &pods {
        errors.extend(pod_size(*network).map(|why| FieldError::invalid(PODS, text, why)));
    }
    let kubernetes = Minor::of(&spec.kubernetes_version);
    for (text, network) in &services {
        let why = service_size(*network, kubernetes);
        errors.extend(why.map(|why| FieldError::invalid(SERVICES, text, why)));
        if let Some((other, _)) = pods.iter().find(|(_, pods)| pods.overlaps(*network)) {
            let why = format!("overlaps with the pod network {other}");
            errors.push(FieldError::invalid(SERVICES, text, why));
        }
    }
    errors.extend(families(&pods, &services));
    errors
}

/// Rejects networks that Talos does not accept under the contract of the cluster.
pub(super) fn fit_contract(facts: &Facts) -> Vec<FieldError> {
    let spec = facts.spec().filter(|spec| has_split_contract(spec));
    let is_stored = facts.old().is_some_and(|old| {
        has_split_contract(old) && spec.is_some_and(|spec| spec.network == old.network)
    });
    // Another rule has already named what is wrong with these networks.
    let spec = spec.filter(|_| !is_stored && networks(facts).is_empty());
    let errors = spec.into_iter().flat_map(problems).map(|problem| {
        let why = format!(
            "under contract {}, Talos rejects {problem}",
            Feature::KubernetesDocuments.since()
        );
        FieldError::forbidden("spec.network", why)
    });
    errors.collect()
}

/// Warns about networks that tie a cluster to its contract, because they are immutable.
pub(super) fn unfit_for_next_contract(snapshot: &Snapshot) -> Option<Warning> {
    let facts = &snapshot.facts;
    let spec = facts.spec().filter(|spec| !has_split_contract(spec))?;
    let is_new = facts.old().is_none_or(|old| old.network != spec.network);
    let problem = problems(spec).into_iter().next().filter(|_| is_new)?;
    let text = format!(
        "this cluster can never get contract {}, under which Talos rejects {problem}",
        Feature::KubernetesDocuments.since()
    );
    Some(Warning::at("spec.network", WarningKind::Lasting, text))
}

fn has_split_contract(spec: &TalosClusterSpec) -> bool {
    Feature::KubernetesDocuments.is_in_contract(contract_of(spec))
}

fn problems(spec: &TalosClusterSpec) -> Vec<String> {
    let [pods, services] = lists(spec);
    subnet_problems(&pods, &services)
}

/// Rejects an endpoint inside the pod or service networks. Checked when either changes.
pub(super) fn endpoint_outside_networks(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let same =
        |old: &TalosClusterSpec| old.network == spec.network && old.endpoint == spec.endpoint;
    if facts.old().is_some_and(same) {
        return Vec::new();
    }
    let address = Endpoint::of(&spec.endpoint).and_then(|it| it.address());
    let inside = address.and_then(|address| inside(spec, address));
    let error = inside.map(|network| {
        let why = format!("is inside {network} of this cluster; use an address outside it");
        FieldError::invalid("spec.endpoint", &spec.endpoint, why)
    });
    error.into_iter().collect()
}

/// Rejects networks that contain an address of a machine that was approved before the cluster was created: once the
/// cluster exists, its networks are immutable.
pub(super) fn machines_outside_networks(snapshot: &Snapshot) -> Vec<FieldError> {
    let Some(spec) = snapshot.facts.created() else {
        return Vec::new();
    };
    let machines = snapshot.findings.machines.iter();
    let machines = machines.filter(|machine| machine.is_approved());
    let mut found = machines.flat_map(|machine| {
        let link = machine.spec.network.iter();
        let link = link.flat_map(|network| &network.addresses);
        let addresses = machine.spec.endpoint.iter().chain(link);
        addresses.filter_map(move |text| {
            let address = text.split('/').next()?.parse::<NodeAddress>().ok()?;
            Some((machine, address, inside(spec, address.ip())?))
        })
    });
    let error = found.next().map(|(machine, address, network)| {
        let why = format!(
            "approved machine {} has the address {address}, which is inside {network}; use a network without addresses of machines{}",
            called(machine),
            machine.note()
        );
        FieldError::forbidden("spec.network", why)
    });
    error.into_iter().collect()
}

/// The pod or service network of a cluster that contains the address.
pub(crate) fn inside(spec: &TalosClusterSpec, address: IpAddr) -> Option<String> {
    let [pods, services] = lists(spec);
    let find = |what: &str, list: &[String]| {
        let networks = list.iter().filter_map(|text| match text.parse::<Cidr>() {
            Ok(network) | Err(CidrError::HostBits(network)) => Some(network),
            Err(CidrError::NotCidr) => None,
        });
        let mut networks = networks.filter(|network| network.contains(address));
        networks.next().map(|it| format!("the {what} network {it}"))
    };
    find("pod", &pods).or_else(|| find("service", &services))
}

/// The rendered pod and service networks, with the defaults of Talos.
fn lists(spec: &TalosClusterSpec) -> [Vec<String>; 2] {
    let network = spec.network.clone().unwrap_or_default();
    let [pods, services] = DEFAULTS.map(|text| vec![text.to_owned()]);
    let or = |list: Vec<String>, default| if list.is_empty() { default } else { list };
    [
        or(network.pod_cidrs, pods),
        or(network.service_cidrs, services),
    ]
}

/// Parses a list of networks and records an error for each invalid one.
fn read<'a>(
    path: &'static str,
    texts: &'a [String],
    errors: &mut Vec<FieldError>,
) -> Vec<(&'a str, Cidr)> {
    let mut networks = Vec::new();
    for text in texts {
        match text.parse::<Cidr>() {
            Ok(network) if is_local(network) => {
                let why = "has loopback, link-local or multicast addresses, which no Pod or service can have";
                errors.push(FieldError::invalid(path, text, why));
            }
            Ok(network) => networks.push((text.as_str(), network)),
            Err(error) => errors.push(FieldError::invalid(path, text, error.to_string())),
        }
    }
    networks
}

fn is_local(network: Cidr) -> bool {
    let mut local = LOCAL.iter().filter_map(|text| text.parse::<Cidr>().ok());
    local.any(|local| local.overlaps(network))
}

fn one_network_per_family(path: &'static str, networks: &[(&str, Cidr)]) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for v6 in [false, true] {
        let mut family = networks.iter().filter(|(_, it)| it.is_v6() == v6);
        let Some((first, _)) = family.next() else {
            continue;
        };
        let why = format!(
            "has the same IP family as {first}: Kubernetes supports one IPv4 and one IPv6 network"
        );
        errors.extend(family.map(|(text, _)| FieldError::invalid(path, text, why.clone())));
    }
    errors
}

fn pod_size(network: Cidr) -> Option<String> {
    let node = if network.is_v6() { NODE_V6 } else { NODE_V4 };
    if network.prefix() > node {
        return Some(format!(
            "is smaller than the network of one node, /{node}: use a prefix of /{node} or shorter, such as /{}",
            node - 8
        ));
    }
    // kube-controller-manager supports at most 2^16 IPv6 node networks.
    let widest = NODE_V6 - 16;
    (network.is_v6() && network.prefix() < widest).then(|| {
        format!(
            "is too large for kube-controller-manager: use a prefix from /{widest} to /{NODE_V6}"
        )
    })
}

fn service_size(network: Cidr, kubernetes: Option<Minor>) -> Option<String> {
    // Talos uses the tenth address for the cluster DNS.
    let (bits, smallest) = if network.is_v6() {
        (128, 124)
    } else {
        (32, 28)
    };
    if network.prefix() > smallest {
        return Some(format!(
            "is too small for the cluster DNS, which has the tenth address: use /{smallest} or a shorter prefix"
        ));
    }
    let kubernetes = kubernetes?;
    let widest = match (kubernetes >= LARGE_SERVICES, network.is_v6()) {
        (true, false) => return None,
        (true, true) => 64,
        (false, _) => bits - 20,
    };
    (network.prefix() < widest).then(|| {
        format!("is too large for Kubernetes {kubernetes}: use /{widest} or a longer prefix")
    })
}

/// Services must have the same IP families as pods, in the same order.
fn families(pods: &[(&str, Cidr)], services: &[(&str, Cidr)]) -> Option<FieldError> {
    let name = |v6| if v6 { "IPv6" } else { "IPv4" };
    let (_, first_pods) = pods.first()?;
    let (text, first) = services.first()?;
    if first.is_v6() != first_pods.is_v6() {
        let why = format!(
            "is {}, but the first pod network is {}: list the families of both in the same order",
            name(first.is_v6()),
            name(first_pods.is_v6())
        );
        return Some(FieldError::invalid(SERVICES, text, why));
    }
    let lonely = services
        .iter()
        .find(|(_, service)| pods.iter().all(|(_, it)| it.is_v6() != service.is_v6()));
    lonely.map(|(text, service)| {
        let family = name(service.is_v6());
        let why = format!("is {family}, but no pod network is: add an {family} network to {PODS}");
        FieldError::invalid(SERVICES, text, why)
    })
}
