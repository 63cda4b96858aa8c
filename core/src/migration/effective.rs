//! The settings that Talos 1.14 takes from a configuration, in whichever format it has them. They have the names of the new format.

use super::table::{
    ADMISSION, API_ACCESS, API_SERVER, AUDIT, AUTHENTICATION, AUTHORIZER, CLUSTER, CONTROL_PLANE,
    DISCOVERY, DNS, FLANNEL, Fate, HOSTNAME, INSTALL, KUBELET, MAIN, MANAGER, NETWORK, NODE, PRISM,
    PROXY, RESOLVER, SCHEDULER, TABLE, default, is_for_control_planes, is_new, kind_and_name,
};
use crate::common::text::host_of;
use ichor_crds::Install;
use ichor_machineconfig::{Config, disk_expression};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Values by their document and path, such as `KubeletConfig: extraArgs.v`. A list is one value.
pub(super) type Settings = BTreeMap<String, Value>;

/// The setting that says who issues the tokens of service accounts.
pub(super) const ISSUER: &str = "KubeServiceAccountConfig: issuer.issuerURL";

/// The setting that says how a machine without a static host name gets one.
pub(super) const AUTOMATIC_NAME: &str = "HostnameConfig: auto";
/// Its value for a name from the address, which no document can have.
pub(super) const BY_ADDRESS: &str = "address";
/// What Talos does if a configuration omits an old field. No document can ask for it.
pub(super) const READS_MANIFESTS: &str = "the kubelet's folder for static Pods";
pub(super) const USES_REGISTRY: &str = "the Kubernetes registry of discovery";

/// Returns the names of the settings that differ between two configurations, in whichever formats they are.
pub fn changed_settings(old: &Config, new: &Config) -> BTreeSet<String> {
    differing(&settings(old), &settings(new))
}

pub(super) fn differing(old: &Settings, new: &Settings) -> BTreeSet<String> {
    if old == new {
        return BTreeSet::new();
    }
    let keys = old.keys().chain(new.keys());
    let keys = keys.filter(|key| old.get(*key) != new.get(*key));
    keys.cloned().collect()
}

/// Returns the settings of a configuration. Keys and certificates are left out, because no patch that is moved has any.
pub(super) fn settings(config: &Config) -> Settings {
    let mut view = View::of(config);
    let is_control_plane = view.main["machine"]["type"] != "worker";
    view.automatic_name();
    view.static_pods();
    view.registry();
    view.api_server();
    view.pod_network();
    view.installation();
    view.identity();
    let switched_off = view.switches();
    view.old_defaults();
    view.follow_table();
    view.node(is_control_plane);
    view.unify_defaults();
    let mut settings = Settings::new();
    flatten("", view.main, &mut settings);
    for (id, value) in view.documents {
        if switched_off.contains(&id.as_str()) || (!is_control_plane && is_for_control_planes(&id))
        {
            continue;
        }
        if matters_if_empty(&id) {
            settings.insert(format!("document {id}"), true.into());
        }
        flatten(&format!("{id}: "), value, &mut settings);
    }
    if !is_control_plane {
        settings.remove(ISSUER);
    }
    settings
}

/// Returns the expression for the path of a disk, or for a disk selector.
pub(super) fn disk_match(value: &Value) -> Option<String> {
    let field = if value.is_string() {
        "disk"
    } else {
        "diskSelector"
    };
    let install: Install = serde_json::from_value(json!({ field: value })).ok()?;
    disk_expression(&install).ok()
}

/// A configuration whose fields move from the main document to the others.
struct View {
    main: Value,
    documents: BTreeMap<String, Value>,
    /// The API server asks them in this order.
    authorizers: Vec<Value>,
    has_new_node: bool,
}

impl View {
    fn of(config: &Config) -> Self {
        let (mut main, mut documents, mut authorizers) = (json!({}), BTreeMap::new(), Vec::new());
        for document in config.documents() {
            let mut value = document.value().clone();
            take(&mut value, "apiVersion");
            take(&mut value, "kind");
            match (document.kind(), document.name()) {
                (MAIN, _) => main = value,
                (AUTHORIZER, _) => authorizers.push(value),
                (kind, None) => drop(documents.insert(kind.to_owned(), value)),
                (kind, Some(name)) => {
                    take(&mut value, "name");
                    documents.insert(format!("{kind} {name}"), value);
                }
            }
        }
        Self {
            has_new_node: documents.contains_key(NODE),
            main,
            documents,
            authorizers,
        }
    }

    /// Returns a field of a document. Both are created if they are missing.
    fn at(&mut self, document: &str, path: &str) -> &mut Value {
        let top = match document {
            MAIN => &mut self.main,
            _ => self.documents.entry(document.to_owned()).or_default(),
        };
        path.split('.').fold(top, |value, key| {
            if !value.is_object() {
                *value = Map::new().into();
            }
            &mut value[key]
        })
    }

    fn fill(&mut self, document: &str, path: &str, value: impl Into<Value>) {
        let field = self.at(document, path);
        if field.is_null() {
            *field = value.into();
        }
    }

    fn automatic_name(&mut self) {
        let is_stable =
            take(&mut self.main, "machine.features.stableHostname") == Some(true.into());
        if !is_stable && !self.documents.contains_key(HOSTNAME) {
            *self.at(HOSTNAME, "auto") = BY_ADDRESS.into();
        }
    }

    /// A folder into which the configuration writes a file is as wanted as one that it switches on.
    fn static_pods(&mut self) {
        const FIELD: &str = "machine.kubelet.disableManifestsDirectory";
        if self.documents.contains_key(KUBELET) || !self.at(MAIN, FIELD).is_null() {
            return;
        }
        let files = self.main["machine"]["files"]
            .as_array()
            .into_iter()
            .flatten();
        let mut paths = files.filter_map(|file| file["path"].as_str());
        if paths.any(|path| path.starts_with("/etc/kubernetes/manifests/")) {
            *self.at(MAIN, FIELD) = false.into();
        } else {
            *self.at(MAIN, READS_MANIFESTS) = true.into();
        }
    }

    /// The only registry is as wanted as one that the configuration switches on.
    fn registry(&mut self) {
        const FIELD: &str = "cluster.discovery.registries.kubernetes.disabled";
        let is_disabled = take(&mut self.main, FIELD);
        let discovery = &self.main["cluster"]["discovery"];
        if discovery["enabled"] != true || is_disabled == Some(true.into()) {
            return;
        }
        if is_disabled.is_some() || discovery["registries"]["service"]["disabled"] == true {
            *self.at(MAIN, FIELD) = false.into();
        } else {
            *self.at(MAIN, USES_REGISTRY) = true.into();
        }
    }

    fn api_server(&mut self) {
        let is_old = !self.documents.contains_key(API_SERVER);
        self.fill(API_SERVER, "startupProbes", !is_old);
        let plugins = take(&mut self.main, "cluster.apiServer.admissionControl");
        for mut plugin in items(plugins) {
            let name = plugin["name"].as_str().unwrap_or_default();
            let document = format!("{ADMISSION} {name}");
            *self.at(&document, "configuration") = plugin["configuration"].take();
        }
        let mut authorizers = std::mem::take(&mut self.authorizers);
        authorizers.extend(items(take(
            &mut self.main,
            "cluster.apiServer.authorizationConfig",
        )));
        if is_old {
            *self.at(AUTHENTICATION, "configuration") = json!({"anonymous": {"enabled": false}});
            for (index, (name, own)) in [("node", "Node"), ("rbac", "RBAC")].iter().enumerate() {
                if authorizers.iter().all(|it| it["type"] != *own) {
                    authorizers.insert(index, json!({"name": name, "type": own}));
                }
            }
        }
        *self.at(AUTHORIZER, "order") = authorizers.into();
    }

    fn pod_network(&mut self) {
        let is_old = !self.main["cluster"]["network"].is_null();
        let name = take(&mut self.main, "cluster.network.cni.name");
        if is_old && name.is_none_or(|it| it == "flannel") {
            self.fill(FLANNEL, "backendType", "vxlan");
            self.fill(FLANNEL, "backendPort", 4789);
        } else {
            take(&mut self.main, "cluster.network.cni.flannel");
        }
        let mut manifests = items(take(&mut self.main, "cluster.extraManifests"));
        manifests.extend(items(take(&mut self.main, "cluster.network.cni.urls")));
        *self.at(MAIN, "cluster.extraManifests") = sorted(manifests);
    }

    fn installation(&mut self) {
        let has_document = self.documents.contains_key(INSTALL);
        let from_image = take(&mut self.main, "machine.install.grubUseUKICmdline");
        *self.at(INSTALL, "grubUseUKICmdline") = from_image.unwrap_or(has_document.into());
        let disk = take(&mut self.main, "machine.install.disk");
        if let Some(disk) = take(&mut self.main, "machine.install.diskSelector").or(disk) {
            *self.at(INSTALL, "provisioning.diskSelector.match") =
                disk_match(&disk).map_or(disk, Value::from);
        }
    }

    /// Keeps the issuer of tokens, and the names of the keys with which the Secrets in etcd are marked.
    fn identity(&mut self) {
        let accounts = self.documents.remove("KubeServiceAccountConfig");
        let endpoint = self.main["cluster"]["controlPlane"]["endpoint"].clone();
        *self.at("KubeServiceAccountConfig", "issuer.issuerURL") =
            accounts.map_or(endpoint, |mut it| it["issuer"]["issuerURL"].take());
        let encryption = self.documents.remove("KubeEtcdEncryptionConfig");
        let providers = encryption
            .as_ref()
            .map(|it| &it["config"]["resources"][0]["providers"]);
        let mut names = Vec::new();
        for (provider, name) in [("secretbox", "key2"), ("aescbc", "key1")] {
            if !self.main["cluster"][format!("{provider}EncryptionSecret")].is_null() {
                names.push(json!([provider, name]));
            }
            let listed = providers.and_then(Value::as_array).into_iter().flatten();
            let keys = listed.filter_map(|it| it[provider]["keys"].as_array());
            names.extend(keys.flatten().map(|key| json!([provider, key["name"]])));
        }
        *self.at("KubeEtcdEncryptionConfig", "names") = names.into();
        let secret = [
            "DiscoveryIdentityConfig",
            "KubeAPIServerCAConfig",
            "KubeAggregatorCAConfig",
        ];
        self.documents
            .retain(|id, _| !secret.contains(&id.as_str()));
    }

    /// Creates the documents of the features that are switched on in the old format. Returns those that are switched off there.
    fn switches(&mut self) -> Vec<&'static str> {
        let mut off = Vec::new();
        let service = "cluster.discovery.registries.service.disabled";
        let has_service = take(&mut self.main, service).is_none_or(|it| it == false);
        for (document, parent) in [
            (PRISM, "/machine/features/kubePrism"),
            (API_ACCESS, "/machine/features/kubernetesTalosAPIAccess"),
            (DISCOVERY, "/cluster/discovery"),
        ] {
            let Some(old) = self.main.pointer_mut(parent) else {
                continue;
            };
            let is_on = take(old, "enabled").is_some_and(|it| it == true);
            if !is_on || (document == DISCOVERY && !has_service) {
                off.push(document);
                continue;
            }
            self.documents.entry(document.to_owned()).or_default();
            match document {
                PRISM => self.fill(PRISM, "port", 7445),
                DISCOVERY => self.fill(DISCOVERY, "endpoint", "https://discovery.talos.dev/"),
                _ => {}
            }
        }
        off
    }

    /// Fills in what Talos takes for absent fields. It does not do that for the documents that replace them.
    fn old_defaults(&mut self) {
        for (path, fate) in TABLE {
            if let Fate::Moves(document @ (AUDIT | NETWORK), _) = fate
                && !self.documents.contains_key(*document)
                && let Some(text) = default(path, *fate)
            {
                let field = self.at(MAIN, path);
                if field.is_null() || *field == json!({}) {
                    *field = serde_saphyr::from_str(text).unwrap_or_default();
                }
            }
        }
    }

    fn follow_table(&mut self) {
        for (path, fate) in TABLE {
            let (document, to) = match *fate {
                Fate::Moves(document, to) => (document, to),
                Fate::Inverts(document) => (document, "enabled"),
                Fate::Arguments => (API_SERVER, "extraArgs"),
                Fate::Addresses => (RESOLVER, "nameservers"),
                Fate::Hostname => (HOSTNAME, "hostname"),
                Fate::Implied(_, only, _) => {
                    if let Some(other) = take(&mut self.main, path).filter(|it| *it != only) {
                        *self.at(MAIN, path) = other;
                    }
                    continue;
                }
                Fate::Owned => {
                    take(&mut self.main, path);
                    continue;
                }
                _ => continue,
            };
            let Some(value) = take(&mut self.main, path) else {
                continue;
            };
            *self.at(document, to) = match fate {
                Fate::Inverts(_) => (value != true).into(),
                Fate::Addresses => {
                    let addresses = items(Some(value)).into_iter();
                    addresses.map(|it| json!({"address": it})).collect()
                }
                _ => value,
            };
        }
    }

    /// The old format gives control planes their label and their taint without saying so.
    fn node(&mut self, is_control_plane: bool) {
        let masters = take(&mut self.main, "cluster.allowSchedulingOnMasters");
        let allowed = take(&mut self.main, "cluster.allowSchedulingOnControlPlanes").or(masters);
        if !is_control_plane || self.has_new_node {
            return;
        }
        self.at(NODE, "labels")[CONTROL_PLANE] = "".into();
        if allowed.is_none_or(|it| it == false) {
            self.at(NODE, "taints")[CONTROL_PLANE] = "NoSchedule".into();
        }
    }

    fn unify_defaults(&mut self) {
        for document in [DNS, MANAGER, PROXY, SCHEDULER] {
            self.fill(document, "enabled", true);
            if *self.at(document, "enabled") == false {
                self.at(document, "image").take();
            }
        }
        self.fill(INSTALL, "provisioning.wipe", false);
        let has_name = !self.at(HOSTNAME, "hostname").is_null();
        let automatic = self.at(HOSTNAME, "auto");
        if has_name || *automatic == "stable" {
            automatic.take();
        }
        // Talos adds the host of the endpoint itself, and older contracts also list it.
        let endpoint = self.at(CLUSTER, "endpoint").clone();
        let host = host_of(endpoint.as_str().unwrap_or_default());
        let names = self.at(API_SERVER, "certExtraSANs");
        let mut others = items(Some(names.take()));
        others.retain(|it| it != host);
        *names = sorted(others);
    }
}

/// Whether a document has an effect without any field. The others stand for sections of the main document.
fn matters_if_empty(id: &str) -> bool {
    let (kind, name) = kind_and_name(id);
    let is_section = is_new(kind) || [RESOLVER, HOSTNAME].contains(&kind);
    !is_section || name.is_some() || [API_ACCESS, FLANNEL, PRISM].contains(&kind)
}

/// Removes the value at a path.
fn take(value: &mut Value, path: &str) -> Option<Value> {
    match path.split_once('.') {
        Some((first, rest)) => take(value.get_mut(first)?, rest),
        None => value.as_object_mut()?.remove(path),
    }
}

fn items(list: Option<Value>) -> Vec<Value> {
    match list {
        Some(Value::Array(items)) => items,
        _ => Vec::new(),
    }
}

fn sorted(mut texts: Vec<Value>) -> Value {
    texts.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
    texts.into()
}

fn flatten(path: &str, value: Value, settings: &mut Settings) {
    match value {
        Value::Object(fields) => {
            let is_top = path.is_empty() || path.ends_with(": ");
            for (key, value) in fields {
                let path = [path, if is_top { "" } else { "." }, &key].concat();
                flatten(&path, value, settings);
            }
        }
        Value::Null => {}
        Value::Array(items) if items.is_empty() => {}
        value => drop(settings.insert(path.to_owned(), value)),
    }
}
