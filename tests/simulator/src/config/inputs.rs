//! What Talos's controllers read of a configuration, and which of it they cannot use. Talos accepts all of these mistakes.

use super::etcd::{EtcdSettings, ca_fingerprints};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde_json::{Value, json};

use super::containerd::{customization_files, customizations, mirror_error, toml_error};
use super::documents::list;
use super::network::{Gateway, distant_gateways};
use super::registration::CONTROL_PLANE;
use super::shapes;
use super::subnets::Subnets;
use super::time::TimeSync;

/// Flags of the kubelet that Talos reserves (`controllers/k8s/kubelet_spec.go`).
const KUBELET_FLAGS: &str =
    "bootstrap-kubeconfig cert-dir config container-runtime container-runtime-endpoint kubeconfig";

/// Flags of the API server that every version of Talos reserves.
const API_SERVER_FLAGS: &str = "client-ca-file encryption-provider-config etcd-cafile etcd-certfile etcd-keyfile etcd-servers \
                                kubelet-client-certificate kubelet-client-key proxy-client-cert-file proxy-client-key-file \
                                requestheader-client-ca-file service-account-key-file service-account-signing-key-file tls-cert-file \
                                tls-private-key-file";

/// The directories of `/proc/sys`.
const SYSCTL_ROOTS: &str = "abi crypto debug dev fs kernel net sunrpc user vm";

/// One group of settings.
#[derive(Debug)]
pub struct Input {
    /// Changes with the settings.
    pub digest: u64,
    /// Why a controller cannot use them.
    pub error: Option<String>,
}

/// The settings that controllers read. They are the same for each version of Talos, because a stored configuration outlives an upgrade.
#[derive(Debug)]
pub struct Inputs {
    /// The configuration and the flags of the kubelet.
    pub kubelet: Input,
    /// The digest of all taints with which the kubelet of Talos 1.14 registers.
    taints: u64,
    /// Whether one of them is that of a control plane. Earlier versions pass only this taint to the kubelet.
    has_control_plane_taint: bool,
    /// The customizations of containerd.
    pub customization: Input,
    /// Number of entries in `machine.files` that customize containerd.
    pub customization_files: usize,
    /// The settings of the API server, without its audit policy.
    pub api_server: Input,
    /// The settings of the scheduler.
    pub scheduler: Input,
    /// `KubeAuthenticationConfig`, if there is one.
    pub authentication: Option<Input>,
    /// The audit policy.
    pub audit_policy: Input,
    /// The error for an endpoint of a mirror.
    pub mirror_error: Option<String>,
    /// The error for a sysctl.
    pub sysctl_error: Option<String>,
    /// The error for an inline manifest.
    pub manifest_error: Option<String>,
    /// The gateways outside the configured networks of their links.
    pub gateways: Vec<Gateway>,
    /// The subnets of the kubelet, unless a flag has its address.
    pub kubelet_subnets: Option<Subnets>,
    /// The subnets that etcd advertises, and those in which it listens.
    pub etcd_subnets: [Subnets; 2],
    /// The other settings of etcd.
    pub etcd: EtcdSettings,
    /// The fingerprint of the CA that issues the certificates of etcd. A new one restarts nothing.
    pub etcd_issuer: String,
    /// The settings of the time sync.
    pub time: TimeSync,
}

impl Inputs {
    /// Returns the digest of everything that the kubelet gets in a minor version of Talos.
    pub fn kubelet_digest(&self, minor: u32) -> u64 {
        if minor >= 14 {
            digest(&(self.kubelet.digest, self.taints))
        } else {
            digest(&(self.kubelet.digest, self.has_control_plane_taint))
        }
    }

    pub(super) fn read(main: &Value, documents: &[Value]) -> Self {
        let document = |kind: &str| documents.iter().find(|document| document["kind"] == kind);
        let cluster = &main["cluster"];
        let kubelet = document("KubeletConfig").unwrap_or(&main["machine"]["kubelet"]);
        let taints = taints(main, document("KubeNodeConfig"), kubelet);
        let node_ip = &document("KubeNodeConfig").unwrap_or(&main["machine"]["kubelet"])["nodeIP"];
        let etcd = document("EtcdMemberConfig").unwrap_or(&cluster["etcd"]);
        let (etcd_issuer, etcd_cas) = ca_fingerprints(&cluster["etcd"], document("EtcdCAConfig"));
        let parts = customizations(main, documents);
        let audit_policy = match document("KubeAuditPolicyConfig") {
            Some(document) => &document["configuration"],
            None => &cluster["apiServer"]["auditPolicy"],
        };
        Self {
            kubelet: read_kubelet(kubelet),
            taints: digest(&taints),
            has_control_plane_taint: taints.contains_key(CONTROL_PLANE),
            customization: Input {
                digest: digest(&parts),
                error: parts.iter().find_map(|(name, text)| toml_error(name, text)),
            },
            customization_files: customization_files(main).count(),
            api_server: read_api_server(cluster, document("KubeAPIServerConfig")),
            scheduler: read_scheduler(
                document("KubeSchedulerConfig").unwrap_or(&cluster["scheduler"]),
            ),
            authentication: document("KubeAuthenticationConfig").map(read_authentication),
            audit_policy: read_audit_policy(audit_policy),
            mirror_error: mirror_error(main),
            sysctl_error: sysctl_error(main, document("SysctlConfig")),
            manifest_error: manifest_error(cluster, documents),
            kubelet_subnets: kubelet["extraArgs"]["node-ip"]
                .is_null()
                .then(|| Subnets::read(&node_ip["validSubnets"])),
            etcd_subnets: ["advertisedSubnets", "listenSubnets"]
                .map(|field| Subnets::read(&etcd[field])),
            etcd: EtcdSettings::read(etcd, etcd_cas),
            etcd_issuer,
            time: TimeSync::read(main, document("TimeSyncConfig")),
            gateways: distant_gateways(main, documents),
        }
    }
}

/// Returns a number that changes with the value.
pub fn digest(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// An empty map means the same as none.
fn filled(value: &Value) -> Option<&Value> {
    let is_empty = value.is_null() || value.as_object().is_some_and(serde_json::Map::is_empty);
    (!is_empty).then_some(value)
}

fn read_kubelet(kubelet: &Value) -> Input {
    let config = filled(&kubelet["config"]).or(filled(&kubelet["extraConfig"]));
    let flags = &kubelet["extraArgs"];
    let flag_error = reserved_flag(flags, KUBELET_FLAGS);
    let flag_error = flag_error.map(|error| format!("error merging arguments: {error}"));
    let config_error = || {
        let error = shapes::KUBELET.strict_error(config?)?;
        Some(format!(
            "error creating kubelet configuration: error unmarshalling extra kubelet configuration: {error}"
        ))
    };
    Input {
        digest: digest(&(config, filled(flags))),
        error: flag_error.or_else(config_error),
    }
}

/// Returns the taints that Talos writes into the configuration of the kubelet.
fn taints<'a>(
    main: &'a Value,
    node: Option<&'a Value>,
    kubelet: &Value,
) -> BTreeMap<&'a str, &'a str> {
    let skips = node.unwrap_or(kubelet)["skipNodeRegistration"] == true;
    if skips || !kubelet["extraArgs"]["register-with-taints"].is_null() {
        return BTreeMap::new();
    }
    let configured = node.map_or(&main["machine"]["nodeTaints"], |node| &node["taints"]);
    let configured = configured.as_object().into_iter().flatten();
    let mut taints: BTreeMap<_, _> = configured
        .map(|(key, taint)| (key.as_str(), taint.as_str().unwrap_or_default()))
        .collect();
    let is_schedulable = main["machine"]["type"] == "worker"
        || main["cluster"]["allowSchedulingOnControlPlanes"] == true;
    if node.is_none() && !is_schedulable {
        taints.insert(CONTROL_PLANE, "NoSchedule");
    }
    taints
}

fn read_api_server(cluster: &Value, document: Option<&Value>) -> Input {
    let settings = document.unwrap_or(&cluster["apiServer"]);
    let fields = settings.as_object().into_iter().flatten();
    let fields: BTreeMap<_, _> = fields.filter(|(key, _)| *key != "auditPolicy").collect();
    Input {
        digest: digest(&(fields, &cluster["controlPlane"]["localAPIServerPort"])),
        error: reserved_flag(&settings["extraArgs"], API_SERVER_FLAGS),
    }
}

fn reserved_flag(flags: &Value, reserved: &str) -> Option<String> {
    let flag = reserved.split(' ').find(|flag| flags.get(flag).is_some())?;
    Some(format!("extra arg {flag:?} is not allowed"))
}

fn read_scheduler(scheduler: &Value) -> Input {
    let fields = ["image", "config", "extraArgs", "env", "resources"];
    let error = shapes::SCHEDULER.error(&scheduler["config"]);
    Input {
        digest: digest(&fields.map(|field| filled(&scheduler[field]))),
        error: error.map(|error| format!("error unmarshaling scheduler configuration: {error}")),
    }
}

fn read_authentication(document: &Value) -> Input {
    let config = &document["configuration"];
    let error = shapes::AUTHENTICATION.error(config);
    Input {
        digest: digest(config),
        error: error
            .map(|error| format!("error unmarshaling authentication configuration: {error}")),
    }
}

fn read_audit_policy(policy: &Value) -> Input {
    let default = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "Metadata"}]});
    let error = shapes::AUDIT_POLICY.strict_error(policy);
    Input {
        digest: digest(filled(policy).unwrap_or(&default)),
        error: error.map(|error| format!("error unmarshaling audit policy configuration: {error}")),
    }
}

/// A sysctl exists unless it is in a directory that no kernel has, so that tests can invent names such as `vm.a` and `key`.
fn sysctl_error(main: &Value, document: Option<&Value>) -> Option<String> {
    let maps = document.map(|document| &document["params"]).into_iter();
    let maps = maps.chain([&main["machine"]["sysctls"]]);
    let mut names = maps.filter_map(Value::as_object).flat_map(|map| map.keys());
    let missing = names.find(|name| {
        let root = name.split_once(['.', '/']).map(|(root, _)| root);
        root.is_some_and(|root| !SYSCTL_ROOTS.split(' ').any(|known| known == root))
    })?;
    let path = missing.replace('.', "/");
    Some(format!("open /proc/sys/{path}: no such file or directory"))
}

/// Unlike that of Talos, the error quotes the manifest.
fn manifest_error(cluster: &Value, documents: &[Value]) -> Option<String> {
    let newer = documents
        .iter()
        .filter(|document| document["kind"] == "KubeInlineManifestConfig")
        .map(|document| &document["manifest"]);
    let older = list(&cluster["inlineManifests"]).map(|manifest| &manifest["contents"]);
    let is_object = |value: &Value| value.is_object() || value.is_null();
    let mut texts = older.chain(newer).filter_map(Value::as_str);
    texts.find_map(|text| {
        let problem = match serde_saphyr::from_multiple::<Value>(text) {
            Ok(objects) if objects.iter().all(is_object) => return None,
            Ok(_) => "error loading JSON manifest into unstructured",
            Err(_) => "error converting manifest to JSON",
        };
        let start: String = text.chars().take(200).collect();
        Some(format!(
            "error updating manifests: {problem} (in {start:?})"
        ))
    })
}
