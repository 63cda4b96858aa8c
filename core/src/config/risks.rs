//! Finds the parts of a change that could cut off a machine or its cluster [accept-risky-changes]
//! [try-network-changes]. A *part* is a single setting that the change adds, edits or removes.

use super::consequences::{KUBE_PRISM_WARNING, dns_warning, node_warning, old_node, token_warning};
use super::etcd::{self, EtcdRestart};
use super::lookup::{MAIN, NONE, find, has_stable_hostname};
use super::reach::{blocked_pod_network, runs_ichor, subnets_losing_address};
use super::restarts::{is_api_server_path, is_of_api_server, lost_resolver};
use super::subnets::SubnetList;
use super::untried::Untried;
use crate::MachineExt as _;
use crate::common::text::hash;
use crate::common::version::Feature;
use crate::last_change::LastChange;
use ichor_crds::text::bounded;
use ichor_crds::{Acceptance, NodeAddress, RiskyChange, TalosCluster, TalosMachine, node_name};
use ichor_machineconfig::network::{self, Link};
use ichor_machineconfig::talos::kinds;
use ichor_machineconfig::{Concealed, Config, DIFFERENCES_MAX, Difference, Effect, Issuers, Keys};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The maximum length that the CRDs allow for the setting and the values of a risky change.
const TEXT_LENGTH_MAX: usize = 512;

/// The fields of the main document for links and routes.
const NETWORK_FIELDS: [&str; 2] = ["machine.network.interfaces", "machine.network.kubespan"];

/// What is risky about a change of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Risks {
    /// The changes that always require an acceptance.
    guarded: Vec<RiskyChange>,
    /// The new lists of subnets, each with the acceptance that it needs if it selects no address.
    pub subnets: Vec<(SubnetList, RiskyChange)>,
    /// The loss of a resolver that running CoreDNS Pods use. It needs an acceptance unless the machine
    /// reboots into the change, which restarts its Pods.
    pub resolver: Option<RiskyChange>,
    /// The fields of the secrets bundle that have other values on the machine.
    pub keys: Vec<&'static str>,
    /// A hash of the new links, routes and firewall, if they change.
    pub network: Option<String>,
    /// The changes of links, routes and the firewall, which need an acceptance if try mode cannot
    /// be used.
    pub untried_network: Option<Untried>,
    /// Like `untried_network`, but including the changes of the API server's settings.
    pub untried_with_api_server: Option<Untried>,
    /// The changes of the API server's settings.
    pub api_server: Vec<RiskyChange>,
    /// Why Talos restarts etcd with the change, if it does so without a reboot.
    pub etcd_restart: Option<EtcdRestart>,
    /// The settings that Ichor does not know, and that the change sets or removes.
    pub unknown: Vec<RiskyChange>,
    /// The new address of the machine, if the change removes the address that Ichor dials.
    pub moves_to: Option<IpAddr>,
    /// Whether the firewall opens the Talos API to Pods again.
    pub opens_to_pods: bool,
    /// Warnings about what a new endpoint, a lost token issuer, a new Node name, a new port of
    /// KubePrism or a lost resolver breaks, each with its remedy.
    pub warnings: Vec<String>,
}

impl Risks {
    /// Compares the configuration that a machine runs with the rendered one. Values from Secrets
    /// are hidden, as in `differences`. The cluster endpoint is never hidden, because the status of
    /// each control plane shows it anyway.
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
        let dialled = dialled_address(machine);
        let moves_to = dialled.and_then(|dialled| replacement_address(dialled, current, rendered));

        let mut always_to_accept = replaced_cluster_settings(current, rendered);
        for address in removed_addresses(current, rendered, dialled, moves_to) {
            let mut value = address.to_string();
            if concealed.contains(&value) {
                value = concealed.mask(Acceptance::REMOVE_ADDRESS, &value);
            }
            always_to_accept.push(change(Acceptance::REMOVE_ADDRESS, &value, None));
        }

        let mut warnings = Vec::from_iter(token_warning(current, rendered));
        if let Some(renaming) = node_renaming(machine, current, rendered) {
            // A forecast, which predicts a change without reading the machine, may not know the
            // name of the Node. It then assumes the name of the TalosMachine. The warning must not
            // tell a person to delete a Node by that guess.
            let assumed = machine.metadata.name.as_deref();
            let known_name = old_node(&renaming).filter(|name| Some(*name) != assumed);
            warnings.push(node_warning(known_name));
            always_to_accept.push(renaming);
        }
        if let Some(new_port) = kube_prism_change(current, rendered, concealed) {
            warnings.push(KUBE_PRISM_WARNING.to_owned());
            always_to_accept.push(new_port);
        }
        let resolver = lost_resolver(current, rendered).map(|lost| masked_change(lost, concealed));
        warnings.extend(resolver.as_ref().and_then(dns_warning));

        let cut_off = subnets_losing_address(current, rendered, dialled, moves_to.or(dialled));
        let mut subnets = Vec::new();
        for list in subnet_lists(machine, current, rendered) {
            let entry = list.acceptance();
            if list.is_new && !cut_off.contains(&entry) {
                subnets.push((list, masked_change(entry, concealed)));
            }
        }
        always_to_accept.extend(
            cut_off
                .into_iter()
                .map(|entry| masked_change(entry, concealed)),
        );

        let was_closed_to_pods = blocked_pod_network(current, dialled).is_some();
        let blocked_pods = blocked_pod_network(rendered, dialled);
        if let Some(pods) = blocked_pods
            && !was_closed_to_pods
            && runs_ichor(cluster)
        {
            let entry = Acceptance::new(Acceptance::CLOSED_TO_PODS, pods.to_string());
            always_to_accept.push(masked_change(entry, concealed));
        }
        always_to_accept.extend(disk_encryption_changes(current, rendered));

        let network = network_hash(rendered);
        let mut network_changes = network_changes(rendered, differences, concealed);
        // The list of differences is cut off, so it may lack some changes of the network.
        if differences.len() >= DIFFERENCES_MAX && network != network_hash(current) {
            network_changes.push(change(Acceptance::OTHER_SETTINGS, &network, None));
        }
        let api_server = api_server_changes(differences);
        let network_and_api_server = [network_changes.as_slice(), api_server.as_slice()].concat();
        let full_differences = if network_and_api_server.is_empty() {
            Vec::new()
        } else {
            exact_changes(current, rendered, concealed)
        };
        let exact_network_changes = full_differences
            .iter()
            .filter(|difference| !is_of_api_server(difference));
        Self {
            etcd_restart: (machine.is_control_plane()
                && machine
                    .talos_version()
                    .is_some_and(|version| Feature::EtcdControllers.is_in(version)))
            .then(|| etcd::restart(current, rendered))
            .flatten(),
            guarded: always_to_accept,
            subnets,
            resolver,
            keys: replaced_keys(current, rendered),
            network: (!network_changes.is_empty()).then_some(network),
            untried_network: Untried::of(network_changes, exact_network_changes),
            untried_with_api_server: Untried::of(network_and_api_server, full_differences.iter()),
            api_server,
            unknown: unknown_changes(Some(current), rendered, concealed),
            moves_to,
            opens_to_pods: was_closed_to_pods && blocked_pods.is_none(),
            warnings,
        }
    }

    /// Returns the individual changes that require an acceptance if the whole update has this
    /// `effect`. Network changes are included unless the effect is immediate, because Talos cannot
    /// try an update that needs a reboot.
    pub fn to_accept(&self, effect: Effect) -> impl Iterator<Item = &RiskyChange> {
        let untried: &[RiskyChange] = match &self.untried_network {
            Some(untried) if effect != Effect::Immediate => &untried.changes,
            _ => &[],
        };
        self.guarded.iter().chain(untried)
    }
}

/// Returns the lists of subnets that must select an address when a machine gets the `next`
/// configuration.
fn subnet_lists(machine: &TalosMachine, running: &Config, next: &Config) -> Vec<SubnetList> {
    let replaced = dialled_address(machine)
        .filter(|address| replacement_address(*address, running, next).is_some());
    SubnetList::all(running, next, replaced)
}

/// Returns the lists of subnets that must select an address at the machine's next boot.
///
/// `next` is the configuration for that boot, or `None` if Talos does not return what is on its
/// disk. The disk then has the `running` configuration, unless Ichor has staged another. In that case
/// nothing can be checked, and the result is empty.
pub fn subnet_lists_of_boot(
    machine: &TalosMachine,
    last: &LastChange,
    running: &Config,
    next: Option<&Config>,
) -> Vec<SubnetList> {
    if next.is_none() && last.staged.is_some() {
        return Vec::new();
    }
    subnet_lists(machine, running, next.unwrap_or(running))
}

fn dialled_address(machine: &TalosMachine) -> Option<IpAddr> {
    machine.dial_endpoint()?.parse().ok().map(NodeAddress::ip)
}

/// Returns the fields of the secrets bundle whose values the change would replace.
fn replaced_keys(current: &Config, rendered: &Config) -> Vec<&'static str> {
    let mut fields = Keys::of_config(current).replaced_in(&Keys::of_config(rendered));
    if let Some((old, new)) = Issuers::of(current).zip(Issuers::of(rendered)) {
        fields.extend(old.replaced_in(&new));
    }
    fields
}

/// Returns the settings on which all machines of a cluster must agree: the endpoint and the CNI.
pub fn cluster_settings(config: &Config) -> Vec<Acceptance> {
    let mut settings = Vec::new();
    if let Some(endpoint) = network::endpoint(config) {
        settings.push(Acceptance::new(
            Acceptance::ENDPOINT,
            bounded(endpoint, TEXT_LENGTH_MAX),
        ));
    }
    if let Some(cni) = cni(config) {
        settings.push(Acceptance::new(
            Acceptance::CNI,
            bounded(&cni, TEXT_LENGTH_MAX),
        ));
    }
    settings
}

/// Returns a change for each of the [`cluster_settings`] that gets a different value.
fn replaced_cluster_settings(current: &Config, rendered: &Config) -> Vec<RiskyChange> {
    let old_settings = cluster_settings(current);
    cluster_settings(rendered)
        .into_iter()
        .filter_map(|new| {
            let old = old_settings.iter().find(|old| old.setting == new.setting)?;
            (*old != new).then(|| change(&new.setting, &new.value, Some(&old.value)))
        })
        .collect()
}

/// Turns a required acceptance into a change. Its value is masked if any subnet or address in the
/// value comes from a Secret.
fn masked_change(entry: Acceptance, concealed: &Concealed) -> RiskyChange {
    let mut value = entry.value;
    if value.split(['=', ',']).any(|part| concealed.contains(part)) {
        value = concealed.mask(&entry.setting, &value);
    }
    change(&entry.setting, &value, None)
}

/// Returns the unknown settings that `rendered` adds, changes or removes. Each is risky, because
/// Ichor cannot tell what it does [name-unknown-settings].
pub(crate) fn unknown_changes(
    current: Option<&Config>,
    rendered: &Config,
    concealed: &Concealed,
) -> Vec<RiskyChange> {
    let mut old = current.map_or_default(Config::unknown_settings);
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
            .find(|added| added.setting == lost.path && added.current.is_none())
        {
            Some(replaced) => replaced.current = Some(Concealed::HIDDEN.to_owned()),
            None => changes.push(change(&lost.path, NONE, Some(Concealed::HIDDEN))),
        }
    }
    changes
}

/// Creates a change, with its texts shortened to the limits of the CRD.
pub(crate) fn change(setting: &str, value: &str, current: Option<&str>) -> RiskyChange {
    RiskyChange {
        setting: bounded(setting, TEXT_LENGTH_MAX),
        value: bounded(value, TEXT_LENGTH_MAX),
        current: current.map(|current| bounded(current, TEXT_LENGTH_MAX)),
    }
}

/// Describes a difference as a change that a person can accept.
pub(crate) fn of_difference(difference: &Difference) -> RiskyChange {
    let value = difference.rendered.as_deref().unwrap_or(NONE);
    change(&difference.path, value, difference.current.as_deref())
}

/// Returns the differences in links, routes and the firewall. A diff lists a new document only by
/// its name, so the settings of new documents are appended for a person to review.
fn network_changes(
    rendered: &Config,
    differences: &[Difference],
    concealed: &Concealed,
) -> Vec<RiskyChange> {
    let changed: Vec<&Difference> = differences
        .iter()
        .filter(|difference| is_of_network(difference))
        .collect();
    // Comparing an empty document of the same kind and name with the render lists the settings.
    let empty_documents: Vec<String> = changed
        .iter()
        .filter(|difference| difference.current.is_none())
        .filter_map(|difference| difference.path.strip_prefix("document "))
        .map(|id| match id.split_once(' ') {
            Some((kind, name)) => json!({"apiVersion": "v1alpha1", "kind": kind, "name": name}),
            None => json!({"apiVersion": "v1alpha1", "kind": id}),
        })
        .map(|document| document.to_string())
        .collect();
    let mut settings = Config::parse(&empty_documents.join("\n---\n"))
        .map_or_default(|empty| concealed.diff(&empty, rendered));
    settings.retain(|setting| !setting.path.starts_with("document "));
    changed
        .into_iter()
        .chain(&settings)
        .map(of_difference)
        .collect()
}

fn api_server_changes(differences: &[Difference]) -> Vec<RiskyChange> {
    differences
        .iter()
        .filter(|difference| is_of_api_server(difference))
        .map(of_difference)
        .collect()
}

/// Whether the path of a part belongs to the settings of the network or of the API server.
pub(crate) fn is_of_network_or_api_server(path: &str) -> bool {
    is_network_path(path) || is_api_server_path(path)
}

/// Returns the changes of the network and of the API server with their full values, as input for a
/// digest. If the list of differences is cut off, the whole configuration is the input instead.
fn exact_changes(current: &Config, rendered: &Config, concealed: &Concealed) -> Vec<Difference> {
    let mut full_differences = concealed.clone().for_digest().diff(current, rendered);
    if full_differences.len() >= DIFFERENCES_MAX {
        return vec![Difference {
            path: String::new(),
            current: None,
            rendered: Some(concealed.mask(Acceptance::WITHOUT_TRY, &rendered.to_yaml())),
            effect: Effect::Reboot,
            live_since: None,
            note: None,
        }];
    }
    full_differences.retain(|difference| is_of_network(difference) || is_of_api_server(difference));
    full_differences
}

fn is_of_network(difference: &Difference) -> bool {
    is_network_path(&difference.path)
}

/// Whether a path belongs to the settings of links, routes or the firewall.
pub(crate) fn is_network_path(path: &str) -> bool {
    kinds::of_path(path).is_some_and(|row| row.network.always_cuts_off())
        || NETWORK_FIELDS.iter().any(|field| path.starts_with(field))
}

/// Returns a hash of the links, routes and firewall in a configuration.
fn network_hash(config: &Config) -> String {
    let pointers = NETWORK_FIELDS.map(|field| format!("/{}", field.replace('.', "/")));
    let fields = pointers
        .iter()
        .filter_map(|pointer| find(config, MAIN, pointer));
    let documents = config
        .documents()
        .iter()
        .filter(|document| {
            kinds::of(document.kind()).is_some_and(|row| row.network.always_cuts_off())
        })
        .map(ichor_machineconfig::Document::value);
    // Sort the texts, so that the order of the documents does not change the hash.
    let texts: BTreeSet<String> = fields.chain(documents).map(Value::to_string).collect();
    hash(&texts.into_iter().collect::<String>())
}

/// Returns the virtual IPs, and the static addresses at which other machines can reach the machine.
/// Each address comes with the name of its link.
fn linked_addresses(config: &Config) -> BTreeSet<(IpAddr, String)> {
    let links = network::links(config);
    links
        .iter()
        .flat_map(|link| reachable_addresses(link).map(|address| (address, link.name.clone())))
        .chain(network::virtual_links(config))
        .collect()
}

fn addresses(config: &Config) -> BTreeSet<IpAddr> {
    linked_addresses(config)
        .into_iter()
        .map(|(address, _)| address)
        .collect()
}

/// Returns the static addresses of a link that other machines can reach.
fn reachable_addresses(link: &Link) -> impl Iterator<Item = IpAddr> {
    let is_local = link.is_local();
    link.addresses
        .iter()
        .map(ipnet::IpNet::addr)
        .filter(move |address| !is_local && !network::is_link_local(*address))
}

/// Returns the addresses that the change removes from their link. An address that moves to another
/// link counts too, because the name of that link may be a typo.
///
/// Only the `dialled` address may move to another link, because try mode shows whether it still
/// works. It counts as removed if the machine `moves_to` a new address.
fn removed_addresses(
    current: &Config,
    rendered: &Config,
    dialled: Option<IpAddr>,
    moves_to: Option<IpAddr>,
) -> BTreeSet<IpAddr> {
    let unlinked = &linked_addresses(current) - &linked_addresses(rendered);
    let mut gone: BTreeSet<IpAddr> = unlinked.into_iter().map(|(address, _)| address).collect();
    if let Some(dialled) = dialled {
        if addresses(rendered).contains(&dialled) {
            gone.remove(&dialled);
        }
        if moves_to.is_some() {
            gone.insert(dialled);
        }
    }
    gone
}

/// Returns the new static address that replaces the `dialled` address, if the change removes that
/// address from its link.
///
/// If the dialled address comes from DHCP, no configuration says which link has it. The candidates
/// are then the link of `spec.network`, and after it any link that gets an address in the same
/// network.
fn replacement_address(dialled: IpAddr, current: &Config, rendered: &Config) -> Option<IpAddr> {
    if addresses(rendered).contains(&dialled) {
        return None;
    }
    let old_addresses = addresses(current);
    let new_links = network::links(rendered);
    let old_links = network::links(current);
    let dialled_link = old_links
        .iter()
        .find(|link| reachable_addresses(link).any(|address| address == dialled));
    let is_same_link = |link: &&Link| match dialled_link {
        Some(old) => old.name == link.name,
        None => link.is_from_spec(),
    };
    let is_in_same_network = |link: &&Link| {
        link.addresses
            .iter()
            .any(|prefix| prefix.contains(&dialled))
    };
    // A link that had only static addresses cannot have got the dialled address from DHCP. Ichor
    // then dials an address that a router translates.
    let was_static = |link: &Link| {
        old_links
            .iter()
            .any(|old| old.name == link.name && !old.dhcp && !old.addresses.is_empty())
    };
    let is_candidate = |link: &&Link| dialled_link.is_some() || !(link.dhcp || was_static(link));
    let candidates = || new_links.iter().filter(is_candidate);
    candidates()
        .filter(is_same_link)
        .chain(candidates().filter(is_in_same_network))
        .flat_map(reachable_addresses)
        .find(|address| !old_addresses.contains(address) && address.is_ipv4() == dialled.is_ipv4())
}

/// Returns the CNI that Talos installs. From contract v1.14 on, only the configuration of a control
/// plane shows it, so the result for a worker is `None`.
fn cni(config: &Config) -> Option<String> {
    if find(config, "KubeFlannelCNIConfig", "").is_some() {
        return Some("flannel".to_owned());
    }
    let Some(network) = find(config, MAIN, "/cluster/network") else {
        return (find(config, MAIN, "/machine/type")? != "worker").then(|| "none".to_owned());
    };
    let cni = &network["cni"];
    Some(match cni["name"].as_str() {
        // Show only a hash of the URLs, because they may contain a token.
        Some("custom") => format!("custom ({:.8})", hash(&cni["urls"].to_string())),
        name => name.unwrap_or("flannel").to_owned(),
    })
}

/// Returns the change of KubePrism's port, if the port changes or KubePrism is switched off.
///
/// Cilium, Flannel and kube-proxy keep using the port with which they were installed. Without that
/// port they cannot reach the Kubernetes API. The Node stays ready, so no health check would stop
/// the rollout.
fn kube_prism_change(
    current: &Config,
    rendered: &Config,
    concealed: &Concealed,
) -> Option<RiskyChange> {
    let old = network::kube_prism_port(current)?.to_string();
    let new = network::kube_prism_port(rendered)
        .map_or_else(|| "off".to_owned(), |port| port.to_string());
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

/// Returns the change of the Node's name, if there is one. A kubelet with a new name registers a
/// new Node, and the Pods and volumes of the old Node stay behind.
fn node_renaming(
    machine: &TalosMachine,
    current: &Config,
    rendered: &Config,
) -> Option<RiskyChange> {
    let registered = machine.node_name();
    let old = describe_node_name(current);
    let new = describe_node_name(rendered);
    let is_renamed = old != new && registered != Some(new.as_str());
    is_renamed.then(|| {
        change(
            Acceptance::HOSTNAME,
            &new,
            Some(registered.unwrap_or(old.as_str())),
        )
    })
}

/// Returns the name of the Node. If the configuration sets no hostname, returns in parentheses how
/// Talos chooses the name.
fn describe_node_name(config: &Config) -> String {
    let is_set = |kind, pointer| find(config, kind, pointer).is_some_and(|value| *value == true);
    let uses_fqdn = is_set(MAIN, "/machine/kubelet/registerWithFQDN")
        || is_set("KubeNodeConfig", "/registerWithFQDN");
    let is_stable = has_stable_hostname(config);
    match network::hostname(config) {
        Some(hostname) if uses_fqdn => hostname.to_ascii_lowercase(),
        Some(hostname) => node_name(hostname).unwrap_or_default(),
        None => {
            let source = if is_stable { "stable" } else { "from address" };
            format!("({source}{})", if uses_fqdn { ", with domain" } else { "" })
        }
    }
}

/// Returns a change for each volume whose encryption settings change, because such a volume may not
/// open at the next boot. User volumes that are added or removed do not count.
fn disk_encryption_changes(current: &Config, rendered: &Config) -> Vec<RiskyChange> {
    let user_volumes = |config: &Config| -> BTreeSet<String> {
        config
            .documents()
            .iter()
            .filter(|document| is_volume(document.kind()))
            .filter_map(|document| Some(document.name()?.to_owned()))
            .collect()
    };
    let mut volumes = &user_volumes(current) & &user_volumes(rendered);
    volumes.extend(["EPHEMERAL", "STATE"].map(str::to_owned));
    let changes = volumes.iter().filter_map(|volume| {
        let [old, new] = [current, rendered].map(|config| encryption_of(config, volume));
        let [before, after] =
            [old, new].map(|encryption| format!("{volume}={}", key_kinds(encryption)));
        (old != new).then(|| change(Acceptance::DISK_ENCRYPTION, &after, Some(&before)))
    });
    changes.collect()
}

fn is_volume(kind: &str) -> bool {
    kind.ends_with("VolumeConfig")
}

/// Returns the encryption settings of a volume from its own document. EPHEMERAL and STATE may have
/// them in the main document instead.
fn encryption_of<'a>(config: &'a Config, volume: &str) -> Option<&'a Value> {
    let in_document = config
        .documents()
        .iter()
        .filter(|document| is_volume(document.kind()) && document.name() == Some(volume))
        .find_map(|document| document.value().get("encryption"));
    let is_system = volume == "EPHEMERAL" || volume == "STATE";
    if in_document.is_some() || !is_system {
        return in_document;
    }
    let pointer = format!("/machine/systemDiskEncryption/{}", volume.to_lowercase());
    find(config, MAIN, &pointer)
}

/// Lists the kinds of keys, without their secrets.
fn key_kinds(encryption: Option<&Value>) -> String {
    let keys = encryption.and_then(|settings| settings["keys"].as_array());
    let kinds: Vec<&str> = ["kms", "nodeID", "static", "tpm"]
        .into_iter()
        .filter(|kind| keys.into_iter().flatten().any(|key| !key[kind].is_null()))
        .collect();
    if kinds.is_empty() {
        "none".to_owned()
    } else {
        kinds.join(",")
    }
}
