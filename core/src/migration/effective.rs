//! Computes the settings that Talos reads from a configuration in the old or the new format.
//!
//! Settings are always named as in the new format, so that the two formats can be compared.

use super::table::{
    ADMISSION, API_ACCESS, API_SERVER, AUDIT, AUTHENTICATION, AUTHORIZER, CLUSTER, CONTROL_PLANE,
    DISCOVERY, DNS, ETCD, ETCD_TABLE, FLANNEL, Fate, HOSTNAME, INSTALL, KUBELET, MAIN, MANAGER,
    NETWORK, NODE, PRISM, PROXY, RESOLVER, SCHEDULER, SECCOMP, TABLE, default_value,
    is_for_control_planes, is_new_kind, kind_and_name,
};
use super::table::{CONTAINER, CONTAINER_FIELDS, MOUNT_FIELD};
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
/// The value of [`AUTOMATIC_NAME`] if the host name is derived from the address. No document can
/// set this value.
pub(super) const BY_ADDRESS: &str = "address";
/// The setting for a kubelet that runs the Pods in `/etc/kubernetes/manifests` only because
/// `disableManifestsDirectory` is omitted. The new format cannot express it.
pub(super) const READS_MANIFESTS: &str = "the kubelet's folder for static Pods";
/// The setting for a machine that uses the Kubernetes discovery registry only because the
/// registry's `disabled` is omitted. The new format cannot express it.
pub(super) const USES_REGISTRY: &str = "the Kubernetes registry of discovery";

/// Returns the names of the settings that differ between two configurations, in whichever formats
/// they are.
pub fn changed_settings(old: &Config, new: &Config) -> BTreeSet<String> {
    differing_names(&settings(old), &settings(new))
}

/// Returns the names of the settings that were added, removed or changed.
pub(super) fn differing_names(old: &Settings, new: &Settings) -> BTreeSet<String> {
    if old == new {
        return BTreeSet::new();
    }
    old.keys()
        .chain(new.keys())
        .filter(|key| old.get(*key) != new.get(*key))
        .cloned()
        .collect()
}

/// Returns the settings of a configuration. Keys and certificates are left out, because a patch
/// that sets them is never migrated.
pub(super) fn settings(config: &Config) -> Settings {
    let mut converter = Converter::of(config);
    let is_control_plane = converter.main["machine"]["type"] != "worker";
    converter.convert_automatic_name();
    converter.convert_static_pods();
    converter.convert_registry();
    converter.convert_api_server();
    converter.convert_pod_network();
    converter.convert_installation();
    converter.convert_identity();
    converter.convert_seccomp_profiles();
    converter.convert_containers();
    let switched_off = converter.convert_switches();
    converter.fill_old_defaults();
    converter.move_fields_by_table();
    converter.convert_node(is_control_plane);
    converter.unify_defaults();
    let mut settings = Settings::new();
    flatten("", converter.main, &mut settings);
    for (id, value) in converter.documents {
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

/// Returns the CEL expression that matches a disk path or a disk selector.
pub(super) fn disk_match(value: &Value) -> Option<String> {
    let field = if value.is_string() {
        "disk"
    } else {
        "diskSelector"
    };
    let install: Install = serde_json::from_value(json!({ field: value })).ok()?;
    disk_expression(&install).ok()
}

/// A configuration that is being converted to the new format. Each `convert_*` method moves some
/// fields from the main document to the other documents.
struct Converter {
    main: Value,
    /// The other documents, by `Kind` or `Kind name`.
    documents: BTreeMap<String, Value>,
    /// The authorizers, in the order in which the API server consults them.
    authorizers: Vec<Value>,
    /// Whether the configuration had a `KubeNodeConfig` before the conversion.
    had_node_document: bool,
}

impl Converter {
    fn of(config: &Config) -> Self {
        let mut main = json!({});
        let mut documents = BTreeMap::new();
        let mut authorizers = Vec::new();
        for document in config.documents() {
            let mut value = document.value().clone();
            remove_at(&mut value, "apiVersion");
            remove_at(&mut value, "kind");
            match (document.kind(), document.name()) {
                (MAIN, _) => main = value,
                (AUTHORIZER, _) => authorizers.push(value),
                (kind, None) => {
                    documents.insert(kind.to_owned(), value);
                }
                (kind, Some(name)) => {
                    remove_at(&mut value, "name");
                    documents.insert(format!("{kind} {name}"), value);
                }
            }
        }
        Self {
            had_node_document: documents.contains_key(NODE),
            main,
            documents,
            authorizers,
        }
    }

    /// Returns a field of a document. Creates the document and the field if they are missing.
    fn field_mut(&mut self, document: &str, path: &str) -> &mut Value {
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

    /// Sets a field unless it already has a value.
    fn set_if_absent(&mut self, document: &str, path: &str, value: impl Into<Value>) {
        let field = self.field_mut(document, path);
        if field.is_null() {
            *field = value.into();
        }
    }

    fn convert_automatic_name(&mut self) {
        let is_stable =
            remove_at(&mut self.main, "machine.features.stableHostname") == Some(true.into());
        if !is_stable && !self.documents.contains_key(HOSTNAME) {
            *self.field_mut(HOSTNAME, "auto") = BY_ADDRESS.into();
        }
    }

    /// Records whether the kubelet reads its folder of static Pods by default, or on purpose.
    /// Writing a file into the folder shows the same intent as `disableManifestsDirectory: false`.
    fn convert_static_pods(&mut self) {
        const FIELD: &str = "machine.kubelet.disableManifestsDirectory";
        if self.documents.contains_key(KUBELET) || !self.field_mut(MAIN, FIELD).is_null() {
            return;
        }
        let files = self.main["machine"]["files"]
            .as_array()
            .into_iter()
            .flatten();
        let mut paths = files.filter_map(|file| file["path"].as_str());
        if paths.any(|path| path.starts_with("/etc/kubernetes/manifests/")) {
            *self.field_mut(MAIN, FIELD) = false.into();
        } else {
            *self.field_mut(MAIN, READS_MANIFESTS) = true.into();
        }
    }

    /// Records whether the Kubernetes discovery registry is used by default, or on purpose.
    /// Disabling the other registry shows the same intent as enabling this registry explicitly.
    fn convert_registry(&mut self) {
        const FIELD: &str = "cluster.discovery.registries.kubernetes.disabled";
        let is_disabled = remove_at(&mut self.main, FIELD);
        let discovery = &self.main["cluster"]["discovery"];
        if discovery["enabled"] != true || is_disabled == Some(true.into()) {
            return;
        }
        if is_disabled.is_some() || discovery["registries"]["service"]["disabled"] == true {
            *self.field_mut(MAIN, FIELD) = false.into();
        } else {
            *self.field_mut(MAIN, USES_REGISTRY) = true.into();
        }
    }

    /// Moves the admission plugins and the authorizers. For an API server in the old format, also
    /// adds what that format implies: no anonymous access, and the Node and RBAC authorizers.
    fn convert_api_server(&mut self) {
        let is_old = !self.documents.contains_key(API_SERVER);
        self.set_if_absent(API_SERVER, "startupProbes", !is_old);
        let plugins = remove_at(&mut self.main, "cluster.apiServer.admissionControl");
        for mut plugin in list_items(plugins) {
            let name = plugin["name"].as_str().unwrap_or_default();
            let document = format!("{ADMISSION} {name}");
            *self.field_mut(&document, "configuration") = plugin["configuration"].take();
        }
        let mut authorizers = std::mem::take(&mut self.authorizers);
        authorizers.extend(list_items(remove_at(
            &mut self.main,
            "cluster.apiServer.authorizationConfig",
        )));
        if is_old {
            *self.field_mut(AUTHENTICATION, "configuration") =
                json!({"anonymous": {"enabled": false}});
            for (index, (name, kind)) in [("node", "Node"), ("rbac", "RBAC")].iter().enumerate() {
                if authorizers
                    .iter()
                    .all(|authorizer| authorizer["type"] != *kind)
                {
                    authorizers.insert(index, json!({"name": name, "type": kind}));
                }
            }
        }
        *self.field_mut(AUTHORIZER, "order") = authorizers.into();
    }

    /// Moves the CNI. The old format implies Flannel with VXLAN unless it names another CNI.
    fn convert_pod_network(&mut self) {
        let is_old = !self.main["cluster"]["network"].is_null();
        let name = remove_at(&mut self.main, "cluster.network.cni.name");
        let uses_flannel = name.is_none_or(|name| name == "flannel");
        if is_old && uses_flannel {
            self.set_if_absent(FLANNEL, "backendType", "vxlan");
            self.set_if_absent(FLANNEL, "backendPort", 4789);
        } else {
            remove_at(&mut self.main, "cluster.network.cni.flannel");
        }
        let mut manifests = list_items(remove_at(&mut self.main, "cluster.extraManifests"));
        manifests.extend(list_items(remove_at(
            &mut self.main,
            "cluster.network.cni.urls",
        )));
        *self.field_mut(MAIN, "cluster.extraManifests") = sorted_list(manifests);
    }

    fn convert_installation(&mut self) {
        let has_document = self.documents.contains_key(INSTALL);
        // The new document always takes the kernel command line from the image. In the old format,
        // that is off unless the field is set.
        let from_image = remove_at(&mut self.main, "machine.install.grubUseUKICmdline");
        *self.field_mut(INSTALL, "grubUseUKICmdline") = from_image.unwrap_or(has_document.into());
        let disk = remove_at(&mut self.main, "machine.install.disk");
        if let Some(disk) = remove_at(&mut self.main, "machine.install.diskSelector").or(disk) {
            *self.field_mut(INSTALL, "provisioning.diskSelector.match") =
                disk_match(&disk).map_or(disk, Value::from);
        }
    }

    /// Drops the documents with the cluster's keys and certificates. Keeps only the issuer of
    /// service account tokens, and the key names with which encrypted Secrets are marked in etcd.
    fn convert_identity(&mut self) {
        let accounts = self.documents.remove("KubeServiceAccountConfig");
        let endpoint = self.main["cluster"]["controlPlane"]["endpoint"].clone();
        *self.field_mut("KubeServiceAccountConfig", "issuer.issuerURL") = accounts
            .map_or(endpoint, |mut document| {
                document["issuer"]["issuerURL"].take()
            });
        let encryption = self.documents.remove("KubeEtcdEncryptionConfig");
        let providers = encryption
            .as_ref()
            .map(|document| &document["config"]["resources"][0]["providers"]);
        let mut names = Vec::new();
        for (provider, name) in [("secretbox", "key2"), ("aescbc", "key1")] {
            if !self.main["cluster"][format!("{provider}EncryptionSecret")].is_null() {
                names.push(json!([provider, name]));
            }
            let listed = providers.and_then(Value::as_array).into_iter().flatten();
            let keys = listed.filter_map(|entry| entry[provider]["keys"].as_array());
            names.extend(keys.flatten().map(|key| json!([provider, key["name"]])));
        }
        *self.field_mut("KubeEtcdEncryptionConfig", "names") = names.into();
        let secret_documents = [
            "DiscoveryIdentityConfig",
            "EtcdCAConfig",
            "KubeAPIServerCAConfig",
            "KubeAggregatorCAConfig",
        ];
        self.documents
            .retain(|id, _| !secret_documents.contains(&id.as_str()));
    }

    fn convert_seccomp_profiles(&mut self) {
        for mut profile in list_items(remove_at(&mut self.main, "machine.seccompProfiles")) {
            let document = format!("{SECCOMP} {}", profile["name"].as_str().unwrap_or_default());
            *self.field_mut(&document, "profile") = profile["value"].take();
        }
    }

    /// Gives the fields of containers their new names.
    fn convert_containers(&mut self) {
        let ids: Vec<String> = self
            .documents
            .keys()
            .filter(|id| kind_and_name(id).0 == CONTAINER)
            .cloned()
            .collect();
        for id in ids {
            for (from, to) in CONTAINER_FIELDS {
                if let Some(value) = self
                    .documents
                    .get_mut(&id)
                    .and_then(|document| remove_at(document, from))
                {
                    self.set_if_absent(&id, to, value);
                }
            }
            let (old, new) = MOUNT_FIELD;
            for mount in self
                .field_mut(&id, "mounts")
                .as_array_mut()
                .into_iter()
                .flatten()
            {
                if let Some(volume) = remove_at(mount, old) {
                    mount[new] = volume;
                }
            }
        }
    }

    /// Creates the documents of the features that the old format switches on. Returns the documents
    /// of the features that it switches off.
    fn convert_switches(&mut self) -> Vec<&'static str> {
        let mut switched_off = Vec::new();
        let service_path = "cluster.discovery.registries.service.disabled";
        let uses_service =
            remove_at(&mut self.main, service_path).is_none_or(|disabled| disabled == false);
        for (document, parent) in [
            (PRISM, "/machine/features/kubePrism"),
            (API_ACCESS, "/machine/features/kubernetesTalosAPIAccess"),
            (DISCOVERY, "/cluster/discovery"),
        ] {
            let Some(old) = self.main.pointer_mut(parent) else {
                continue;
            };
            let is_on = remove_at(old, "enabled").is_some_and(|enabled| enabled == true);
            if !is_on || (document == DISCOVERY && !uses_service) {
                switched_off.push(document);
                continue;
            }
            self.documents.entry(document.to_owned()).or_default();
            match document {
                PRISM => self.set_if_absent(PRISM, "port", 7445),
                DISCOVERY => {
                    self.set_if_absent(DISCOVERY, "endpoint", "https://discovery.talos.dev/");
                }
                _ => {}
            }
        }
        switched_off
    }

    /// Fills in Talos's defaults for absent old fields of the audit policy and the network. Talos
    /// applies no such defaults to the documents that replace these fields.
    fn fill_old_defaults(&mut self) {
        for (path, fate) in TABLE {
            if let Fate::Moves(document @ (AUDIT | NETWORK), _) = fate
                && !self.documents.contains_key(*document)
                && let Some(text) = default_value(path, *fate)
            {
                let field = self.field_mut(MAIN, path);
                if field.is_null() || *field == json!({}) {
                    *field = serde_saphyr::from_str(text).unwrap_or_default();
                }
            }
        }
    }

    /// Moves the remaining old fields to the documents that the tables name.
    fn move_fields_by_table(&mut self) {
        for (path, fate) in TABLE.iter().chain(ETCD_TABLE) {
            let (document, to) = match *fate {
                Fate::Moves(document, to) => (document, to),
                Fate::Inverts(document) => (document, "enabled"),
                Fate::Arguments => (API_SERVER, "extraArgs"),
                Fate::Addresses => (RESOLVER, "nameservers"),
                Fate::Hostname => (HOSTNAME, "hostname"),
                Fate::Implied(_, only, _) => {
                    if let Some(other) =
                        remove_at(&mut self.main, path).filter(|value| *value != only)
                    {
                        *self.field_mut(MAIN, path) = other;
                    }
                    continue;
                }
                Fate::Owned => {
                    remove_at(&mut self.main, path);
                    continue;
                }
                _ => continue,
            };
            // In the main document, an empty list is never a setting.
            let Some(value) = remove_at(&mut self.main, path).filter(|value| *value != json!([]))
            else {
                continue;
            };
            *self.field_mut(document, to) = match fate {
                Fate::Inverts(_) => (value != true).into(),
                Fate::Addresses => {
                    let addresses = list_items(Some(value)).into_iter();
                    addresses
                        .map(|address| json!({"address": address}))
                        .collect()
                }
                _ => value,
            };
        }
    }

    /// Adds the label and the taint that the old format gives to control planes implicitly.
    fn convert_node(&mut self, is_control_plane: bool) {
        let masters = remove_at(&mut self.main, "cluster.allowSchedulingOnMasters");
        let allowed =
            remove_at(&mut self.main, "cluster.allowSchedulingOnControlPlanes").or(masters);
        if !is_control_plane || self.had_node_document {
            return;
        }
        self.field_mut(NODE, "labels")[CONTROL_PLANE] = "".into();
        if allowed.is_none_or(|allowed| allowed == false) {
            self.field_mut(NODE, "taints")[CONTROL_PLANE] = "NoSchedule".into();
        }
    }

    /// Gives one form to the different ways of writing the same setting, such as an explicit
    /// default and an absent field.
    fn unify_defaults(&mut self) {
        for document in [DNS, MANAGER, PROXY, SCHEDULER] {
            self.set_if_absent(document, "enabled", true);
            if *self.field_mut(document, "enabled") == false {
                self.field_mut(document, "image").take();
            }
        }
        self.set_if_absent(INSTALL, "provisioning.wipe", false);
        let has_name = !self.field_mut(HOSTNAME, "hostname").is_null();
        let automatic = self.field_mut(HOSTNAME, "auto");
        if has_name || *automatic == "stable" {
            automatic.take();
        }
        // Talos always adds the endpoint's host to the certificate, so it makes no difference that
        // older contracts also list that host.
        let endpoint = self.field_mut(CLUSTER, "endpoint").clone();
        let host = endpoint.as_str().and_then(host_of).unwrap_or_default();
        let names = self.field_mut(API_SERVER, "certExtraSANs");
        let mut others = list_items(Some(names.take()));
        others.retain(|name| name != host.as_str());
        *names = sorted_list(others);
    }
}

/// Whether the mere presence of a document is a setting. That is not so for most documents that
/// only replace a section of the main document.
fn matters_if_empty(id: &str) -> bool {
    let (kind, name) = kind_and_name(id);
    let replaces_section = is_new_kind(kind) || [ETCD, RESOLVER, HOSTNAME].contains(&kind);
    let switches_feature_on = [API_ACCESS, FLANNEL, PRISM].contains(&kind);
    !replaces_section || name.is_some() || switches_feature_on
}

/// Removes and returns the value at a dotted path.
fn remove_at(value: &mut Value, path: &str) -> Option<Value> {
    match path.split_once('.') {
        Some((first, rest)) => remove_at(value.get_mut(first)?, rest),
        None => value.as_object_mut()?.remove(path),
    }
}

fn list_items(list: Option<Value>) -> Vec<Value> {
    match list {
        Some(Value::Array(items)) => items,
        _ => Vec::new(),
    }
}

fn sorted_list(mut texts: Vec<Value>) -> Value {
    texts.sort_by(|left, right| left.as_str().cmp(&right.as_str()));
    texts.into()
}

/// Adds each scalar and each non-empty list below `value` to `settings`, by its path.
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
        // Talos treats these as missing. An empty list of search domains switches off those from DHCP.
        Value::Array(items) if items.is_empty() && !path.ends_with("searchDomains.domains") => {}
        Value::String(text) if text == "0s" && path.ends_with("interval") => {}
        value => {
            settings.insert(path.to_owned(), value);
        }
    }
}
