//! Derives the specs of a TalosCluster and its TalosMachines from the configurations that the
//! machines run.

use super::{Cause, Described, Input, Member, image};
use crate::common::version::{Minor, is_older};
use crate::config::configuration::kubernetes_version;
use ichor_crds::{
    ADOPTED, Approval, CniProvider, CniSettings, DrainSettings, Install, LocalReference,
    MachineAddressing, MachineNetwork, MachineRole, Network, Route, TalosCluster, TalosClusterSpec,
    TalosMachine, TalosMachineSpec, UpgradePolicy, is_object_name, kubelet_may_set,
};
use ichor_machineconfig::{Config, is_label_key, is_label_value, network, without_variant};
use kube::ResourceExt;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The kind of the main document of a configuration.
const MAIN: &str = "v1alpha1";
/// Maximum number of labels, and of certificate names, in a spec.
const LIST_MAX: usize = 64;
/// The default of `spec.controlPlane.max`.
const CONTROL_PLANES_DEFAULT: i32 = 3;
/// The highest value that `spec.controlPlane.max` may have.
const CONTROL_PLANES_MAX: i32 = 9;

/// Each function proposes an optional field of the cluster's spec, given the configuration of a
/// control plane. A proposal is kept if the machines then need fewer settings in patches.
pub(super) const CLUSTER_PROPOSALS: [fn(&mut TalosClusterSpec, &Config); 3] = [
    |spec, config| spec.cert_sans = cert_sans(config),
    |spec, _| spec.allow_scheduling_on_control_planes = Some(true),
    |spec, _| {
        spec.cni = Some(CniSettings {
            provider: Some(CniProvider::None),
            handover: None,
            cilium: None,
        });
    },
];

/// Each function proposes an optional field of a machine's spec. A proposal is kept if the machine
/// then needs fewer settings in patches.
pub(super) const MACHINE_PROPOSALS: [fn(&mut TalosMachineSpec, &Member, &SharedLabels); 3] = [
    |spec, member, _| spec.hostname = hostname(&member.config),
    |spec, member, _| spec.network = spec_network(member),
    |spec, member, shared| spec.labels.extend(shared.unshared(member)),
];

/// Returns a TalosCluster without the fields in [`CLUSTER_PROPOSALS`]. Its endpoint, networks and
/// image come from the control plane `model`. If the cluster is already stored, its policies are
/// kept.
pub(super) fn minimal_cluster(
    input: &Input<'_>,
    contract: &str,
    model: &Member,
    control_planes: &[&Member],
) -> Option<TalosCluster> {
    let talos = lowest_version(
        control_planes
            .iter()
            .map(|member| member.talos_version.as_str()),
    )?;
    // A tag may name a variant of the image, such as `v1.36.1-slim`.
    let tags = control_planes
        .iter()
        .filter_map(|member| kubernetes_version(&member.config)?.split('-').next());
    let (_, newest_kubernetes) = Minor::of(talos)?.kubernetes();
    let default = format!("{newest_kubernetes}.0");
    let endpoint = network::endpoint(&model.config)?;
    let required = json!({
        "endpoint": endpoint, "talosVersion": talos, "kubernetesVersion": lowest_version(tags).unwrap_or(&default),
        "secretsBundleRef": {"name": input.bundle}, "kubernetesAccess": input.access,
    });
    let mut spec: TalosClusterSpec = serde_json::from_value(required).ok()?;
    spec.drain = Some(DrainSettings::of_new_cluster());
    if let Some(stored) = &input.stored.cluster {
        spec = merge_with_stored(spec, stored.spec.clone());
    }
    let count = i32::try_from(control_planes.len()).ok()?;
    let limit = spec
        .control_plane
        .as_ref()
        .and_then(|control_plane| control_plane.max);
    if count > limit.unwrap_or(CONTROL_PLANES_DEFAULT) {
        spec.control_plane.get_or_insert_default().max = Some(count.min(CONTROL_PLANES_MAX));
    }
    spec.version_contract = Some(contract.to_owned());
    spec.network = Some(networks(&model.config));
    image::set_cluster_image(&mut spec, model, input.members);
    spec.accept = input.accepted();
    spec.manage = true;
    let mut cluster = TalosCluster::new(input.cluster, spec);
    cluster.metadata.namespace = Some(input.namespace.to_owned());
    let label = (ADOPTED.to_owned(), input.cluster.to_owned());
    cluster.labels_mut().extend([label]);
    Some(cluster)
}

/// Combines the spec that was `found` on the machines with the `stored` spec. Only fields that the
/// machines determine are replaced or reset. All other fields keep their stored values, including
/// fields that are added to the CRD later.
fn merge_with_stored(found: TalosClusterSpec, stored: TalosClusterSpec) -> TalosClusterSpec {
    TalosClusterSpec {
        endpoint: found.endpoint,
        talos_version: found.talos_version,
        kubernetes_version: found.kubernetes_version,
        kubernetes_access: found.kubernetes_access,
        contract_patches: None,
        install_image: None,
        schematic: None,
        cert_sans: Vec::new(),
        allow_scheduling_on_control_planes: None,
        cni: stored
            .cni
            .filter(|cni| cni.provider == Some(CniProvider::Cilium)),
        ..stored
    }
}

/// Sets `spec.upgradeHold` on a machine that runs an older version than its cluster, so that the
/// automatic upgrade policy does not upgrade it right after the adoption. Returns a note for the
/// user if the hold was set.
pub(super) fn hold_if_outdated(
    cluster: &TalosCluster,
    described: &mut Described<'_>,
) -> Option<String> {
    let Described {
        member, machine, ..
    } = described;
    let spec = &cluster.spec;
    let kubernetes = kubernetes_version(&member.config).map(without_variant);
    let is_outdated = is_older(&member.talos_version, &spec.talos_version)
        || kubernetes.is_some_and(|runs| is_older(runs, &spec.kubernetes_version));
    if spec.upgrade_policy != Some(UpgradePolicy::Automatic)
        || !is_outdated
        || machine.has_upgrade_hold()
    {
        return None;
    }
    machine.spec.upgrade_hold = Some("it was adopted with an older version".to_owned());
    Some(format!(
        "{} runs an older version than the cluster, so it gets spec.upgradeHold. Remove that field to let the policy upgrade it",
        member.name
    ))
}

/// Returns an approved TalosMachine for a member, without the fields in [`MACHINE_PROPOSALS`]. If
/// the machine is already stored, its labels and policies are kept.
pub(super) fn minimal_machine(
    input: &Input<'_>,
    cluster: &TalosCluster,
    member: &Member,
    stored: Option<&TalosMachine>,
) -> Result<TalosMachine, Cause> {
    let mut install = install_disk(member).ok_or_else(|| {
        Cause::Other(format!(
            "it has no disk with Talos, and its configuration names none; name one with talosctl edit machineconfig. {}",
            super::NOT_IN_DOCKER
        ))
    })?;
    image::set_machine_image(&mut install, member, &cluster.spec);
    let old = stored.map(|machine| &machine.spec);
    // Keep only the stored labels that a worker's kubelet may not set. Those are on the Node and
    // not in the configuration, so they cannot be derived from it.
    let mut labels = old.map_or_default(|spec| spec.labels.clone());
    labels.retain(|key, _| member.role() == MachineRole::Worker && !kubelet_may_set(key));
    let spec = TalosMachineSpec {
        cluster_ref: Some(LocalReference::new(input.cluster)),
        approval: Approval::Approved,
        role: Some(member.role()),
        identity: old.map_or(&member.identity, |spec| &spec.identity).clone(),
        endpoint: Some(member.address.to_string()),
        hostname: None,
        network: None,
        install: Some(install),
        drift_policy: old.and_then(|spec| spec.drift_policy),
        paused: old.and_then(|spec| spec.paused),
        upgrade_hold: old.and_then(|spec| spec.upgrade_hold.clone()),
        power_cycle: old.and_then(|spec| spec.power_cycle),
        labels,
        taints: Vec::new(),
        maintenance_fingerprint: None,
        adopted: true,
    };
    let mut machine = TalosMachine::new(&member.identity.uuid, spec);
    machine.metadata.namespace = Some(input.namespace.to_owned());
    machine.metadata.labels = stored.and_then(|machine| machine.metadata.labels.clone());
    Ok(machine)
}

/// The node labels that all machines of a role have, if the role has several machines. These labels
/// belong in a patch instead of the specs, so that new machines get them too.
pub(super) struct SharedLabels {
    workers: BTreeSet<(String, String)>,
    control_planes: BTreeSet<(String, String)>,
}

impl SharedLabels {
    pub(super) fn of(members: &[Member]) -> Self {
        Self {
            workers: labels_of_role(members, MachineRole::Worker),
            control_planes: labels_of_role(members, MachineRole::ControlPlane),
        }
    }

    /// Returns the labels of a member that its role does not share, and that a spec may have.
    fn unshared(&self, member: &Member) -> BTreeMap<String, String> {
        let shared = match member.role() {
            MachineRole::Worker => &self.workers,
            MachineRole::ControlPlane => &self.control_planes,
        };
        let own = &node_labels(&member.config) - shared;
        own.into_iter()
            .filter(|(key, value)| {
                let reserved = ["kubernetes.io/", "node.kubernetes.io/"];
                let is_reserved = reserved.iter().any(|prefix| key.starts_with(prefix));
                !is_reserved && kubelet_may_set(key) && is_label_key(key) && is_label_value(value)
            })
            .take(LIST_MAX)
            .collect()
    }
}

/// Returns the labels that all members with `role` have; none if there are fewer than two.
fn labels_of_role(members: &[Member], role: MachineRole) -> BTreeSet<(String, String)> {
    let of_role = members.iter().filter(|member| member.role() == role);
    if of_role.clone().count() < 2 {
        return BTreeSet::new();
    }
    of_role
        .map(|member| node_labels(&member.config))
        .reduce(|shared, other| &shared & &other)
        .unwrap_or_default()
}

fn node_labels(config: &Config) -> BTreeSet<(String, String)> {
    let locations = [(MAIN, "/machine/nodeLabels"), ("KubeNodeConfig", "/labels")];
    first_value_at(config, &locations)
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect()
}

/// Returns the Pod networks, the Service networks and the DNS domain in a configuration.
pub(super) fn networks(config: &Config) -> Network {
    let locations = [("KubeNetworkConfig", ""), (MAIN, "/cluster/network")];
    let network = first_value_at(config, &locations).unwrap_or(&Value::Null);
    let domain = network["dnsDomain"]
        .as_str()
        .filter(|domain| !domain.is_empty());
    Network {
        pod_cidrs: strings_in(&network["podSubnets"]),
        service_cidrs: strings_in(&network["serviceSubnets"]),
        dns_domain: domain.map(str::to_owned),
    }
}

/// Returns `machine.certSANs`, the names in the certificate of the Talos API. Returns no names if a
/// spec cannot have the whole list.
fn cert_sans(config: &Config) -> Vec<String> {
    let names = first_value_at(config, &[(MAIN, "/machine/certSANs")]).map(strings_in);
    let fits = |names: &Vec<String>| {
        let is_valid = |name: &&String| name.parse::<IpAddr>().is_ok() || is_object_name(name);
        let valid: BTreeSet<_> = names.iter().filter(is_valid).collect();
        valid.len() == names.len() && names.len() <= LIST_MAX
    };
    names.filter(fits).unwrap_or_default()
}

fn hostname(config: &Config) -> Option<String> {
    network::hostname(config)
        .filter(|name| is_object_name(name))
        .map(str::to_owned)
}

/// Recovers `spec.network` for a member whose link was rendered by Ichor from an earlier spec.
fn spec_network(member: &Member) -> Option<MachineNetwork> {
    let mut links = network::links(&member.config).into_iter();
    let link = links.find(network::Link::is_from_spec)?;
    let text = member.config.to_yaml();
    let mac = member
        .identity
        .macs
        .iter()
        .find(|mac| text.contains(*mac))?;
    let routes = link.routes.iter().map(|route| Route {
        network: route.destination.map(|destination| destination.to_string()),
        gateway: route.gateway.map_or_default(|gateway| gateway.to_string()),
    });
    Some(MachineNetwork {
        interface: Some(mac.clone()),
        current_mac: None,
        addressing: (!link.addresses.is_empty()).then_some(MachineAddressing::Static),
        addresses: link.addresses.iter().map(ToString::to_string).collect(),
        routes: routes.collect(),
        // The name servers go into a patch instead.
        nameservers: Vec::new(),
    })
}

/// Returns the install disk or disk selector in the configuration, if a spec can express it.
/// Otherwise returns the disk on which Talos is installed.
fn install_disk(member: &Member) -> Option<Install> {
    let value = |kind, pointer| first_value_at(&member.config, &[(kind, pointer)]);
    let selector = value(MAIN, "/machine/install/diskSelector")
        .and_then(|selector| {
            serde_json::from_value::<BTreeMap<String, String>>(selector.clone()).ok()
        })
        .filter(|selector| !selector.is_empty() && !selector.contains_key("name"));
    let expression = value(
        "UnattendedInstallConfig",
        "/provisioning/diskSelector/match",
    );
    // The path of a disk is the first quoted string in the CEL expression.
    let quoted = expression.and_then(|expression| expression.as_str()?.split('"').nth(1));
    let configured = value(MAIN, "/machine/install/disk").and_then(Value::as_str);
    let disk = if selector.is_some() {
        None
    } else {
        [configured, quoted, member.system_disk.as_deref()]
            .into_iter()
            .flatten()
            .find(|path| path.starts_with("/dev/"))
            .map(str::to_owned)
    };
    (disk.is_some() || selector.is_some()).then_some(Install {
        disk,
        disk_selector: selector,
        image: None,
        schematic: None,
    })
}

fn lowest_version<'a>(versions: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let valid = versions.filter(|version| Minor::of(version).is_some());
    valid.min_by_key(|version| {
        let patch = version
            .split(['.', '-'])
            .nth(2)
            .and_then(|number| number.parse::<u32>().ok());
        (Minor::of(version), patch)
    })
}

/// Returns the value at the first of the `locations` that the configuration has. A location is the
/// kind of a document and a JSON pointer into that document.
fn first_value_at<'a>(config: &'a Config, locations: &[(&str, &str)]) -> Option<&'a Value> {
    locations.iter().find_map(|(kind, pointer)| {
        let document = config
            .documents()
            .iter()
            .find(|document| document.kind() == *kind)?;
        document.value().pointer(pointer)
    })
}

fn strings_in(list: &Value) -> Vec<String> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(|value| value.as_str().map(str::to_owned))
        .collect()
}
