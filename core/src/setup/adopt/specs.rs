//! Finds the specs of a cluster and of its machines in their configurations.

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

const MAIN: &str = "v1alpha1";
/// Maximum number of labels and of names in a spec.
const LIST_MAX: usize = 64;
/// The default and the maximum of `spec.controlPlane.max`.
const CONTROL_PLANES: (i32, i32) = (3, 9);

/// Sets a field of a cluster from a control plane. It is kept if the machines then need fewer settings in patches.
pub(super) const OF_CLUSTER: [fn(&mut TalosClusterSpec, &Config); 3] = [
    |spec, config| spec.cert_sans = names(config),
    |spec, _| spec.allow_scheduling_on_control_planes = Some(true),
    |spec, _| {
        spec.cni = Some(CniSettings {
            provider: Some(CniProvider::None),
            handover: None,
            cilium: None,
        });
    },
];

/// The same for a machine.
pub(super) const OF_MACHINE: [fn(&mut TalosMachineSpec, &Member, &SharedLabels); 3] = [
    |spec, member, _| spec.hostname = hostname(&member.config),
    |spec, member, _| spec.network = link(member),
    |spec, member, shared| spec.labels.extend(shared.others(member)),
];

/// Returns a cluster without optional settings. It keeps the policies of the stored one.
pub(super) fn plain(
    input: &Input<'_>,
    contract: &str,
    model: &Member,
    control_planes: &[&Member],
) -> Option<TalosCluster> {
    let talos = lowest(control_planes.iter().map(|it| it.talos_version.as_str()))?;
    let tags = control_planes.iter().map(|it| &it.config);
    // A tag may name a variant of the image, such as `v1.36.1-slim`.
    let tags = tags.filter_map(|it| kubernetes_version(it)?.split('-').next());
    let default = format!("{}.0", Minor::of(talos)?.kubernetes().1);
    let endpoint = network::endpoint(&model.config)?;
    let required = json!({
        "endpoint": endpoint, "talosVersion": talos, "kubernetesVersion": lowest(tags).unwrap_or(&default),
        "secretsBundleRef": {"name": input.bundle}, "kubernetesAccess": input.access,
    });
    let mut spec: TalosClusterSpec = serde_json::from_value(required).ok()?;
    spec.drain = Some(DrainSettings::of_new_cluster());
    spec.wait_for_storage = Some(true);
    if let Some(stored) = &input.stored.cluster {
        spec = with_stored(spec, stored.spec.clone());
    }
    let count = i32::try_from(control_planes.len()).ok()?;
    let limit = spec.control_plane.as_ref().and_then(|it| it.max);
    if count > limit.unwrap_or(CONTROL_PLANES.0) {
        spec.control_plane.get_or_insert_default().max = Some(count.min(CONTROL_PLANES.1));
    }
    spec.version_contract = Some(contract.to_owned());
    spec.network = Some(networks(&model.config));
    image::describe_cluster(&mut spec, model, input.members);
    spec.accept = input.accepted();
    spec.manage = true;
    let mut cluster = TalosCluster::new(input.cluster, spec);
    cluster.metadata.namespace = Some(input.namespace.to_owned());
    let label = (ADOPTED.to_owned(), input.cluster.to_owned());
    cluster.labels_mut().extend([label]);
    Some(cluster)
}

/// Keeps all of a stored spec that no machine can tell, so that a new field is kept, too.
fn with_stored(found: TalosClusterSpec, stored: TalosClusterSpec) -> TalosClusterSpec {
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
        wait_for_storage: stored.wait_for_storage.or(found.wait_for_storage),
        ..stored
    }
}

/// Keeps the upgrade policy from starting for a machine that runs an older version than its cluster. Returns a note if it does.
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

/// Returns the approved object of a member, without optional settings. It keeps the labels and the policies of the stored one.
pub(super) fn machine(
    input: &Input<'_>,
    cluster: &TalosCluster,
    member: &Member,
    stored: Option<&TalosMachine>,
) -> Result<TalosMachine, Cause> {
    let mut install = disk(member).ok_or_else(|| {
        Cause::Other(format!(
            "it has no disk with Talos, and its configuration names none; name one with talosctl edit machineconfig. {}",
            super::NOT_IN_DOCKER
        ))
    })?;
    image::describe_machine(&mut install, member, &cluster.spec);
    let old = stored.map(|it| &it.spec);
    // These labels are on the Node of a worker, and not in its configuration.
    let mut labels = old.map(|spec| spec.labels.clone()).unwrap_or_default();
    labels.retain(|key, _| member.role() == MachineRole::Worker && !kubelet_may_set(key));
    let spec = TalosMachineSpec {
        cluster_ref: Some(LocalReference::new(input.cluster)),
        approval: Approval::Approved,
        role: Some(member.role()),
        identity: old.map_or(&member.identity, |it| &it.identity).clone(),
        endpoint: Some(member.address.to_string()),
        hostname: None,
        network: None,
        install: Some(install),
        drift_policy: old.and_then(|it| it.drift_policy),
        paused: old.and_then(|it| it.paused),
        upgrade_hold: old.and_then(|it| it.upgrade_hold.clone()),
        power_cycle: old.and_then(|it| it.power_cycle),
        labels,
        taints: Vec::new(),
        maintenance_fingerprint: None,
        adopted: true,
    };
    let mut machine = TalosMachine::new(&member.identity.uuid, spec);
    machine.metadata.namespace = Some(input.namespace.to_owned());
    machine.metadata.labels = stored.and_then(|it| it.metadata.labels.clone());
    Ok(machine)
}

/// The labels that several machines of a role have, and no machine of the role lacks. They belong in a patch, which new machines get too.
pub(super) struct SharedLabels([BTreeSet<(String, String)>; 2]);

impl SharedLabels {
    pub(super) fn of(members: &[Member]) -> Self {
        Self(
            [MachineRole::Worker, MachineRole::ControlPlane].map(|role| {
                let of_role = || members.iter().filter(|it| it.role() == role);
                let sets = of_role().map(|it| labels(&it.config));
                let shared = sets.reduce(|all, other| &all & &other);
                shared.filter(|_| of_role().count() > 1).unwrap_or_default()
            }),
        )
    }

    /// Returns the other labels of a member, as far as a spec may have them.
    fn others(&self, member: &Member) -> BTreeMap<String, String> {
        let [workers, control_planes] = &self.0;
        let shared = match member.role() {
            MachineRole::Worker => workers,
            MachineRole::ControlPlane => control_planes,
        };
        let own = (&labels(&member.config) - shared).into_iter();
        let own = own.filter(|(key, value)| {
            let is_reserved = ["kubernetes.io/", "node.kubernetes.io/"];
            let is_reserved = is_reserved.iter().any(|it| key.starts_with(it));
            !is_reserved && kubelet_may_set(key) && is_label_key(key) && is_label_value(value)
        });
        own.take(LIST_MAX).collect()
    }
}

fn labels(config: &Config) -> BTreeSet<(String, String)> {
    let places = [(MAIN, "/machine/nodeLabels"), ("KubeNodeConfig", "/labels")];
    let labels = find(config, &places).and_then(Value::as_object);
    let labels = labels.into_iter().flatten();
    labels
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect()
}

pub(super) fn networks(config: &Config) -> Network {
    let places = [("KubeNetworkConfig", ""), (MAIN, "/cluster/network")];
    let network = find(config, &places).unwrap_or(&Value::Null);
    let domain = network["dnsDomain"].as_str().filter(|it| !it.is_empty());
    Network {
        pod_cidrs: texts(&network["podSubnets"]),
        service_cidrs: texts(&network["serviceSubnets"]),
        dns_domain: domain.map(str::to_owned),
    }
}

/// Returns the names in the certificate of the Talos API, if a spec may have them.
fn names(config: &Config) -> Vec<String> {
    let names = find(config, &[(MAIN, "/machine/certSANs")]).map(texts);
    let fits = |names: &Vec<String>| {
        let is_valid = |it: &&String| it.parse::<IpAddr>().is_ok() || is_object_name(it);
        let valid: BTreeSet<_> = names.iter().filter(is_valid).collect();
        valid.len() == names.len() && names.len() <= LIST_MAX
    };
    names.filter(fits).unwrap_or_default()
}

fn hostname(config: &Config) -> Option<String> {
    let name = network::hostname(config).filter(|it| is_object_name(it));
    name.map(str::to_owned)
}

/// Returns the link that Ichor's own render has given the member.
fn link(member: &Member) -> Option<MachineNetwork> {
    let mut links = network::links(&member.config).into_iter();
    let link = links.find(network::Link::is_from_spec)?;
    let text = member.config.to_yaml();
    let mac = member.identity.macs.iter().find(|it| text.contains(*it))?;
    let routes = link.routes.iter().map(|route| Route {
        network: route.destination.map(|it| it.to_string()),
        gateway: route.gateway.map(|it| it.to_string()).unwrap_or_default(),
    });
    Some(MachineNetwork {
        interface: Some(mac.clone()),
        current_mac: None,
        addressing: (!link.addresses.is_empty()).then_some(MachineAddressing::Static),
        addresses: link.addresses.iter().map(ToString::to_string).collect(),
        routes: routes.collect(),
        // They go into a patch.
        nameservers: Vec::new(),
    })
}

/// Returns the disk in the configuration, if a spec can name it, or else the one with Talos.
fn disk(member: &Member) -> Option<Install> {
    let value = |kind, pointer| find(&member.config, &[(kind, pointer)]);
    let selector = value(MAIN, "/machine/install/diskSelector").cloned();
    let selector: Option<BTreeMap<String, String>> =
        selector.and_then(|it| serde_json::from_value(it).ok());
    let selector = selector.filter(|it| !it.is_empty() && !it.contains_key("name"));
    let expression = value(
        "UnattendedInstallConfig",
        "/provisioning/diskSelector/match",
    );
    let quoted = expression.and_then(|it| it.as_str()?.split('"').nth(1));
    let path = value(MAIN, "/machine/install/disk").and_then(Value::as_str);
    let mut paths = [path, quoted, member.system_disk.as_deref()].into_iter();
    let path = paths.find_map(|it| it.filter(|it| it.starts_with("/dev/")));
    let disk = path.filter(|_| selector.is_none()).map(str::to_owned);
    (disk.is_some() || selector.is_some()).then_some(Install {
        disk,
        disk_selector: selector,
        image: None,
        schematic: None,
    })
}

fn lowest<'a>(versions: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let valid = versions.filter(|it| Minor::of(it).is_some());
    valid.min_by_key(|version| {
        let patch = version.split(['.', '-']).nth(2);
        let patch = patch.and_then(|it| it.parse::<u32>().ok());
        (Minor::of(version), patch)
    })
}

/// Returns the value in the first of these places that the configuration has.
fn find<'a>(config: &'a Config, places: &[(&str, &str)]) -> Option<&'a Value> {
    places.iter().find_map(|(kind, pointer)| {
        let document = config.documents().iter().find(|it| it.kind() == *kind)?;
        document.value().pointer(pointer)
    })
}

fn texts(list: &Value) -> Vec<String> {
    let items = list.as_array().into_iter().flatten();
    items
        .filter_map(|it| it.as_str().map(str::to_owned))
        .collect()
}
