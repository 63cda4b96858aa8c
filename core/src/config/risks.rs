//! Finds the parts of a change that could cut off a machine or its cluster [accept-risky-changes] [try-network-changes].

use super::consequences::{node_warning, old_node, token_warning};
use super::lookup::{MAIN, find};
use super::reach::{closed_to_pods, left_subnets, runs_ichor};
use super::subnets::SubnetList;
use super::untried::Untried;
use crate::common::text::hash;
use crate::last_change::LastChange;
use ichor_crds::text::bounded;
use ichor_crds::{Acceptance, NodeAddress, RiskyChange, TalosCluster, TalosMachine, node_name};
use ichor_machineconfig::network::{self, Link};
use ichor_machineconfig::{Concealed, Config, DIFFERENCES_MAX, Difference, Effect, Issuers, Keys};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The value of a setting that is removed, as in a diff.
const NONE: &str = "(none)";

/// The kinds of documents for links, routes and the firewall.
const NETWORK_KINDS: [&str; 25] = [
    "BGPInstanceConfig",
    "BlackholeRouteConfig",
    "BondConfig",
    "BridgeConfig",
    "DHCPv4Config",
    "DHCPv6Config",
    "DummyLinkConfig",
    "EthernetConfig",
    "HCloudVIPConfig",
    "KubeSpanConfig",
    "KubeSpanEndpointsConfig",
    "Layer2VIPConfig",
    "LinkAliasConfig",
    "LinkConfig",
    "MacVLANConfig",
    "NetworkDefaultActionConfig",
    "NetworkLinkIngressConfig",
    "NetworkRuleConfig",
    "RoutingRuleConfig",
    "SideroLinkConfig",
    "VLANConfig",
    "VRFConfig",
    "VXLANConfig",
    "VethConfig",
    "WireguardConfig",
];
/// The same settings in the main document.
const NETWORK_FIELDS: [&str; 2] = ["machine.network.interfaces", "machine.network.kubespan"];

/// The starts of the paths of the API server's settings. Its CAs change only in a rotation.
const API_SERVER_PATHS: [&str; 10] = [
    "cluster.apiServer",
    "cluster.controlPlane.localAPIServerPort",
    "KubeAPIServerConfig",
    "KubeAdmissionControlConfig",
    "KubeAuditPolicyConfig",
    "KubeAuthenticationConfig",
    "KubeAuthenticationWebhookConfig",
    "KubeAuthorizerConfig",
    "KubeEtcdEncryptionConfig",
    "KubeServiceAccountConfig",
];

/// What is risky about a change of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Risks {
    /// The changes that always require an acceptance.
    guarded: Vec<RiskyChange>,
    /// The new lists of subnets, each with the acceptance that it needs if it selects no address.
    pub subnets: Vec<(SubnetList, RiskyChange)>,
    /// The fields of the secrets bundle that have other values on the machine.
    pub keys: Vec<&'static str>,
    /// A hash of the new links, routes and firewall, if they change.
    pub network: Option<String>,
    /// These changes, if they cannot be tried.
    pub untried_network: Option<Untried>,
    /// The same together with the changes of the API server.
    pub untried_with_api_server: Option<Untried>,
    /// The changes of the API server's settings.
    pub api_server: Vec<RiskyChange>,
    /// The settings that Ichor does not know, and that are set or lost.
    pub unknown: Vec<RiskyChange>,
    /// The address that replaces the one that Ichor dials.
    pub moves_to: Option<IpAddr>,
    /// Whether the firewall opens the Talos API to Pods again.
    pub opens_to_pods: bool,
    /// What a new endpoint, a lost issuer or a new name of the Node breaks, with the remedy.
    pub warnings: Vec<String>,
}

impl Risks {
    /// Compares the configuration that a machine runs with the rendered one. Values from Secrets are hidden, as in the `differences`. The
    /// endpoint stays, because the status of each control plane shows it.
    pub fn of(
        cluster: &TalosCluster,
        machine: &TalosMachine,
        current: &Config,
        rendered: &Config,
        differences: &[Difference],
        concealed: &Concealed,
    ) -> Self {
        if differences.is_empty() {
            return Self::default();
        }
        let dialled = dialled(machine);
        let moves_to = dialled.and_then(|dialled| successor(dialled, current, rendered));
        let old = cluster_settings(current);
        let replaced = cluster_settings(rendered).into_iter().filter_map(|new| {
            let old = old.iter().find(|it| it.setting == new.setting)?;
            (*old != new).then(|| change(&new.setting, &new.value, Some(&old.value)))
        });
        let removed = removed_addresses(current, rendered, dialled, moves_to);
        let removed = removed.iter().map(|address| {
            let mut value = address.to_string();
            if concealed.contains(&value) {
                value = concealed.mask(Acceptance::REMOVE_ADDRESS, &value);
            }
            change(Acceptance::REMOVE_ADDRESS, &value, None)
        });
        let guarded = replaced.chain(removed);
        let new_name = renaming(machine, current, rendered);
        let mut warnings = Vec::from_iter(token_warning(current, rendered));
        if let Some(new_name) = &new_name {
            // If a forecast does not know the name of the Node, it assumes that of the object.
            let assumed = machine.metadata.name.as_deref();
            let known = old_node(new_name).filter(|name| Some(*name) != assumed);
            warnings.push(node_warning(known));
        }
        let guarded = guarded.chain(new_name);
        let guarded = guarded.chain(kube_prism(current, rendered, concealed));
        let [was_closed, closed] =
            [current, rendered].map(|config| closed_to_pods(config, dialled));
        let locks_out = closed.filter(|_| was_closed.is_none() && runs_ichor(cluster));
        let locks_out =
            locks_out.map(|pods| Acceptance::new(Acceptance::CLOSED_TO_PODS, pods.to_string()));
        let cut_off = left_subnets(current, rendered, [dialled, moves_to.or(dialled)]);
        let masked = |entry: Acceptance| {
            let mut value = entry.value;
            if value.split(['=', ',']).any(|part| concealed.contains(part)) {
                value = concealed.mask(&entry.setting, &value);
            }
            change(&entry.setting, &value, None)
        };
        let mut subnets = Vec::new();
        for list in subnet_lists(machine, current, rendered) {
            let entry = list.acceptance();
            if list.is_new && !cut_off.contains(&entry) {
                subnets.push((list, masked(entry)));
            }
        }
        let guarded = guarded.chain(cut_off.into_iter().chain(locks_out).map(masked));
        let network = network_hash(rendered);
        let mut network_changes = network_changes(rendered, differences, concealed);
        if differences.len() >= DIFFERENCES_MAX && network != network_hash(current) {
            network_changes.push(change(Acceptance::OTHER_SETTINGS, &network, None));
        }
        let api_server = api_server_changes(differences);
        let both = [network_changes.as_slice(), api_server.as_slice()].concat();
        let exact = if both.is_empty() {
            Vec::new()
        } else {
            exact_changes(current, rendered, concealed)
        };
        let of_network = exact
            .iter()
            .filter(|difference| !is_of_api_server(difference));
        Self {
            guarded: guarded.chain(encryption(current, rendered)).collect(),
            subnets,
            keys: replaced_keys(current, rendered),
            network: (!network_changes.is_empty()).then_some(network),
            untried_network: Untried::of(network_changes, of_network),
            untried_with_api_server: Untried::of(both, exact.iter()),
            api_server,
            unknown: unknown_changes(Some(current), rendered, concealed),
            moves_to,
            opens_to_pods: was_closed.is_some() && closed.is_none(),
            warnings,
        }
    }

    /// Returns the changes that require an acceptance if the whole change has this effect, one by one. Talos cannot try one that needs a reboot.
    pub fn to_accept(&self, effect: Effect) -> impl Iterator<Item = &RiskyChange> {
        let untried = self
            .untried_network
            .iter()
            .flat_map(|untried| &untried.changes);
        let untried = untried.filter(move |_| effect != Effect::Immediate);
        self.guarded.iter().chain(untried)
    }
}

/// Returns the lists of subnets that must select an address when a machine gets the `next` configuration.
fn subnet_lists(machine: &TalosMachine, running: &Config, next: &Config) -> Vec<SubnetList> {
    let replaced = dialled(machine).filter(|address| successor(*address, running, next).is_some());
    SubnetList::all(running, next, replaced)
}

/// Does the same for its next boot. If Talos returns no `next` configuration, that is the running one, unless Ichor has staged another.
pub fn subnet_lists_of_boot(
    machine: &TalosMachine,
    last: &LastChange,
    running: &Config,
    next: Option<&Config>,
) -> Vec<SubnetList> {
    if next.is_none() && last.reboot.is_some() {
        return Vec::new();
    }
    subnet_lists(machine, running, next.unwrap_or(running))
}

fn dialled(machine: &TalosMachine) -> Option<IpAddr> {
    machine.dial_endpoint()?.parse().ok().map(NodeAddress::ip)
}

fn replaced_keys(current: &Config, rendered: &Config) -> Vec<&'static str> {
    let mut fields = Keys::of_config(current).replaced_in(&Keys::of_config(rendered));
    if let Some((old, new)) = Issuers::of(current).zip(Issuers::of(rendered)) {
        fields.extend(old.replaced_in(&new));
    }
    fields
}

/// Returns the settings in which the machines of a cluster must agree: the endpoint, and the pod network.
pub fn cluster_settings(config: &Config) -> Vec<Acceptance> {
    let endpoint = network::endpoint(config).map(|it| (Acceptance::ENDPOINT, it.to_owned()));
    let settings = endpoint
        .into_iter()
        .chain(cni(config).map(|it| (Acceptance::CNI, it)));
    let settings = settings.map(|(setting, value)| Acceptance::new(setting, bounded(&value, 512)));
    settings.collect()
}

/// Returns the unknown settings that `rendered` sets or lacks. Ichor cannot tell what they do [name-unknown-settings].
pub(crate) fn unknown_changes(
    current: Option<&Config>,
    rendered: &Config,
    concealed: &Concealed,
) -> Vec<RiskyChange> {
    let mut old = current.map(Config::unknown_settings).unwrap_or_default();
    let mut changes: Vec<RiskyChange> = Vec::new();
    for new in rendered.unknown_settings() {
        if let Some(same) = old.iter().position(|old| *old == new) {
            old.remove(same);
        } else {
            let value = concealed.mask(&new.path, &new.value.to_string());
            changes.push(change(&new.path, &value, None));
        }
    }
    for lost in old {
        match changes
            .iter_mut()
            .find(|it| it.setting == lost.path && it.current.is_none())
        {
            Some(replaced) => replaced.current = Some(Concealed::HIDDEN.to_owned()),
            None => changes.push(change(&lost.path, NONE, Some(Concealed::HIDDEN))),
        }
    }
    changes
}

/// Creates a change within the limits of the CRD.
pub(crate) fn change(setting: &str, value: &str, current: Option<&str>) -> RiskyChange {
    RiskyChange {
        setting: bounded(setting, 512),
        value: bounded(value, 512),
        current: current.map(|it| bounded(it, 512)),
    }
}

/// Describes a difference as a change that a person can accept.
pub(crate) fn of_difference(difference: &Difference) -> RiskyChange {
    let value = difference.rendered.as_deref().unwrap_or(NONE);
    change(&difference.path, value, difference.current.as_deref())
}

/// Returns the differences in links, routes and the firewall. A new document is followed by its settings, so that a person sees them.
fn network_changes(
    rendered: &Config,
    differences: &[Difference],
    concealed: &Concealed,
) -> Vec<RiskyChange> {
    let changed: Vec<&Difference> = differences
        .iter()
        .filter(|difference| is_of_network(difference))
        .collect();
    let added = changed.iter().filter(|it| it.current.is_none());
    let added = added.filter_map(|it| it.path.strip_prefix("document "));
    let empty = added.map(|id| match id.split_once(' ') {
        Some((kind, name)) => json!({"apiVersion": "v1alpha1", "kind": kind, "name": name}),
        None => json!({"apiVersion": "v1alpha1", "kind": id}),
    });
    let empty: Vec<String> = empty.map(|it| it.to_string()).collect();
    let empty = Config::parse(&empty.join("\n---\n")).ok();
    let mut settings = empty
        .map(|it| concealed.diff(&it, rendered))
        .unwrap_or_default();
    settings.retain(|it| !it.path.starts_with("document "));
    let all = changed.into_iter().chain(&settings);
    all.map(of_difference).collect()
}

fn api_server_changes(differences: &[Difference]) -> Vec<RiskyChange> {
    let changed = differences
        .iter()
        .filter(|difference| is_of_api_server(difference));
    changed.map(of_difference).collect()
}

/// Whether the path of a part is one of the network or of the API server.
pub(crate) fn is_of_network_or_api_server(path: &str) -> bool {
    let mut starts = NETWORK_KINDS
        .iter()
        .chain(&NETWORK_FIELDS)
        .chain(&API_SERVER_PATHS);
    starts.any(|start| path.starts_with(start))
}

/// Returns the changes of the network and of the API server for a digest. If some may be unlisted, the whole configuration stands for them.
fn exact_changes(current: &Config, rendered: &Config, concealed: &Concealed) -> Vec<Difference> {
    let mut exact = concealed.clone().for_digest().diff(current, rendered);
    if exact.len() >= DIFFERENCES_MAX {
        return vec![Difference {
            path: String::new(),
            current: None,
            rendered: Some(concealed.mask(Acceptance::WITHOUT_TRY, &rendered.to_yaml())),
            effect: Effect::Reboot,
        }];
    }
    exact.retain(|difference| is_of_network(difference) || is_of_api_server(difference));
    exact
}

fn is_of_network(difference: &Difference) -> bool {
    is_network_path(difference.path.trim_start_matches("document "))
}

/// Whether a path is one of links, routes or the firewall.
pub(crate) fn is_network_path(path: &str) -> bool {
    let kind = path.split([' ', ':']).next().unwrap_or_default();
    NETWORK_KINDS.contains(&kind) || NETWORK_FIELDS.iter().any(|field| path.starts_with(field))
}

fn is_of_api_server(difference: &Difference) -> bool {
    let path = difference.path.trim_start_matches("document ");
    API_SERVER_PATHS.iter().any(|start| path.starts_with(start))
}

fn network_hash(config: &Config) -> String {
    let pointers = NETWORK_FIELDS.map(|field| format!("/{}", field.replace('.', "/")));
    let fields = pointers.iter().filter_map(|it| find(config, MAIN, it));
    let documents = config.documents().iter();
    let documents = documents.filter(|it| NETWORK_KINDS.contains(&it.kind()));
    let all = fields.chain(documents.map(ichor_machineconfig::Document::value));
    // The order of the documents does not matter.
    let all: BTreeSet<String> = all.map(Value::to_string).collect();
    hash(&all.into_iter().collect::<String>())
}

/// Returns the virtual addresses, and the static ones at which other machines can reach this one, with their links.
fn linked_addresses(config: &Config) -> BTreeSet<(IpAddr, String)> {
    let links = network::links(config);
    let own = links.iter();
    let own = own.flat_map(|link| reachable(link).map(|it| (it, link.name.clone())));
    own.chain(network::virtual_links(config)).collect()
}

fn addresses(config: &Config) -> BTreeSet<IpAddr> {
    let linked = linked_addresses(config).into_iter();
    linked.map(|(address, _)| address).collect()
}

fn reachable(link: &Link) -> impl Iterator<Item = IpAddr> {
    let all = link.addresses.iter().filter(|_| !link.is_local());
    let all = all.map(ipnet::IpNet::addr);
    all.filter(|it| !network::is_link_local(*it))
}

/// Returns the addresses that leave their link, because the name of the other link may be a typo. A try shows whether the `dialled` one still
/// works, so it may change its link.
fn removed_addresses(
    current: &Config,
    rendered: &Config,
    dialled: Option<IpAddr>,
    moves_to: Option<IpAddr>,
) -> BTreeSet<IpAddr> {
    let gone = &linked_addresses(current) - &linked_addresses(rendered);
    let mut gone: BTreeSet<IpAddr> = gone.into_iter().map(|(address, _)| address).collect();
    if let Some(dialled) = dialled {
        if addresses(rendered).contains(&dialled) {
            gone.remove(&dialled);
        }
        gone.extend(moves_to.map(|_| dialled));
    }
    gone
}

/// Returns the new static address of the link that has the `dialled` one, if it loses that. No configuration says which link has an address from
/// DHCP: it is taken to be the one that gets an address in the same network, or else the link of `spec.network`.
fn successor(dialled: IpAddr, current: &Config, rendered: &Config) -> Option<IpAddr> {
    if addresses(rendered).contains(&dialled) {
        return None;
    }
    let (before, links) = (addresses(current), network::links(rendered));
    let has_it = |link: &Link| reachable(link).any(|it| it == dialled);
    let earlier = network::links(current);
    let old = earlier.iter().find(|link| has_it(link));
    let is_neighbour = |link: &&Link| link.addresses.iter().any(|it| it.contains(&dialled));
    let is_same = |link: &&Link| match old {
        Some(old) => old.name == link.name,
        None => link.is_from_spec(),
    };
    // If the link was static before, Ichor dials an address that a router translates.
    let was_static = |link: &Link| {
        let mut same = earlier.iter().filter(|it| it.name == link.name);
        same.any(|it| !it.dhcp && !it.addresses.is_empty())
    };
    let may_have_it = |link: &&Link| old.is_some() || !(link.dhcp || was_static(link));
    let candidates = || links.iter().filter(may_have_it);
    let candidates = (candidates().filter(is_same)).chain(candidates().filter(is_neighbour));
    let mut candidates = candidates.flat_map(reachable);
    candidates.find(|it| !before.contains(it) && it.is_ipv4() == dialled.is_ipv4())
}

/// Returns the pod network that Talos installs. Since contract v1.14, only control planes say so.
fn cni(config: &Config) -> Option<String> {
    if find(config, "KubeFlannelCNIConfig", "").is_some() {
        return Some("flannel".to_owned());
    }
    let Some(network) = find(config, MAIN, "/cluster/network") else {
        return (find(config, MAIN, "/machine/type")? != "worker").then(|| "none".to_owned());
    };
    let cni = &network["cni"];
    Some(match cni["name"].as_str() {
        // The URLs may contain a token.
        Some("custom") => format!("custom ({:.8})", hash(&cni["urls"].to_string())),
        name => name.unwrap_or("flannel").to_owned(),
    })
}

/// Cilium, Flannel and kube-proxy keep the port of KubePrism with which they were installed. Without it they cannot reach the Kubernetes API,
/// but the Node stays ready, so no health check stops the rollout.
fn kube_prism(current: &Config, rendered: &Config, concealed: &Concealed) -> Option<RiskyChange> {
    let old = network::kube_prism_port(current)?.to_string();
    let new = network::kube_prism_port(rendered);
    let new = new.map_or_else(|| "off".to_owned(), |port| port.to_string());
    if new == old {
        return None;
    }
    let setting = Acceptance::KUBE_PRISM;
    if concealed.contains(&new) {
        return Some(change(setting, &concealed.mask(setting, &new), None));
    }
    let old = Some(old.as_str()).filter(|old| !concealed.contains(old));
    Some(change(setting, &new, old))
}

/// A kubelet with another name registers another Node, and the Pods and volumes of the old one stay behind.
fn renaming(machine: &TalosMachine, current: &Config, rendered: &Config) -> Option<RiskyChange> {
    let registered = machine.status.as_ref().and_then(|it| it.node_name.as_ref());
    let (old, new) = (node(current), node(rendered));
    let is_renamed = old != new && registered != Some(&new);
    is_renamed.then(|| change(Acceptance::HOSTNAME, &new, Some(registered.unwrap_or(&old))))
}

/// Returns the name of the Node, or in parentheses how Talos chooses it.
fn node(config: &Config) -> String {
    let is_set = |kind, pointer| find(config, kind, pointer).is_some_and(|it| *it == true);
    let is_full = is_set(MAIN, "/machine/kubelet/registerWithFQDN")
        || is_set("KubeNodeConfig", "/registerWithFQDN");
    let is_stable = is_set(MAIN, "/machine/features/stableHostname")
        || find(config, "HostnameConfig", "/auto").is_some_and(|it| *it == "stable");
    match network::hostname(config) {
        Some(hostname) if is_full => hostname.to_ascii_lowercase(),
        Some(hostname) => node_name(hostname).unwrap_or_default(),
        None => {
            let source = if is_stable { "stable" } else { "from address" };
            format!("({source}{})", if is_full { ", with domain" } else { "" })
        }
    }
}

/// With other keys, a volume may not open at the next boot. A user volume that is added or removed is not such a change.
fn encryption(current: &Config, rendered: &Config) -> Vec<RiskyChange> {
    let user_volumes = |config: &Config| -> BTreeSet<String> {
        let documents = config.documents().iter();
        let volumes = documents.filter(|it| is_volume(it.kind()));
        volumes
            .filter_map(|it| Some(it.name()?.to_owned()))
            .collect()
    };
    let mut volumes = &user_volumes(current) & &user_volumes(rendered);
    volumes.extend(["EPHEMERAL", "STATE"].map(str::to_owned));
    let changes = volumes.iter().filter_map(|volume| {
        let [old, new] = [current, rendered].map(|config| encryption_of(config, volume));
        let [before, after] = [old, new].map(|it| format!("{volume}={}", key_kinds(it)));
        (old != new).then(|| change(Acceptance::DISK_ENCRYPTION, &after, Some(&before)))
    });
    changes.collect()
}

fn is_volume(kind: &str) -> bool {
    kind.ends_with("VolumeConfig")
}

fn encryption_of<'a>(config: &'a Config, volume: &str) -> Option<&'a Value> {
    let documents = config.documents().iter();
    let mut documents = documents.filter(|it| is_volume(it.kind()) && it.name() == Some(volume));
    let own = documents.find_map(|it| it.value().get("encryption"));
    let is_system = volume == "EPHEMERAL" || volume == "STATE";
    let pointer = format!("/machine/systemDiskEncryption/{}", volume.to_lowercase());
    own.or_else(|| find(config, MAIN, &pointer).filter(|_| is_system))
}

/// Lists the kinds of keys, without their secrets.
fn key_kinds(encryption: Option<&Value>) -> String {
    let keys = encryption.and_then(|it| it["keys"].as_array());
    let kinds = ["kms", "nodeID", "static", "tpm"].into_iter();
    let kinds = kinds.filter(|kind| keys.into_iter().flatten().any(|key| !key[kind].is_null()));
    match kinds.collect::<Vec<_>>().join(",") {
        kinds if kinds.is_empty() => "none".to_owned(),
        kinds => kinds,
    }
}
