//! The parts of a machine configuration that the simulator uses.

use std::net::IpAddr;
use std::sync::Arc;

use serde_json::Value;

use super::inputs::Inputs;
use super::install::Install;
use super::kubernetes::Kubernetes;
use super::network::{
    Firewall, LinkNames, address_without_permanent_mac, static_address, virtual_addresses,
};
use super::registration::Registration;
use super::values::can_write;
use super::volumes::UserVolume;
use crate::pki::Authority;
use crate::spec::Role;

/// A complete configuration, which includes a v1alpha1 document.
#[derive(Clone)]
pub struct MachineConfig {
    /// Exactly as submitted.
    pub text: Arc<str>,
    /// `machine.type`.
    pub role: Role,
    /// `machine.ca`. Only control planes have the key.
    pub ca: Option<Authority>,
    /// `machine.ca.crt` and `machine.acceptedCAs`, PEM.
    pub accepted_cas: Vec<String>,
    /// The issuing CA of Kubernetes. Only control planes have it.
    pub kubernetes_ca: Option<Authority>,
    /// The certificates of all Kubernetes CAs that it accepts, PEM.
    pub accepted_kubernetes_cas: Vec<String>,
    /// `machine.certSANs`.
    pub cert_sans: Vec<String>,
    /// Hostname, if one is set.
    pub hostname: Option<String>,
    /// The static address of the link with the API, if one is set.
    pub address: Option<IpAddr>,
    /// What replaces `address` on a machine whose links have no permanent MAC address.
    pub address_without_permanent_mac: Option<IpAddr>,
    /// The virtual addresses that it may hold.
    pub virtual_addresses: Vec<IpAddr>,
    /// The alias and the links that it creates.
    pub link_names: LinkNames,
    /// The ingress firewall.
    pub firewall: Firewall,
    /// Whether a boot can write `machine.files`.
    pub boots: bool,
    /// Cluster ID.
    pub cluster_id: String,
    /// Cluster name.
    pub cluster_name: String,
    /// URL of the Kubernetes API.
    pub endpoint: String,
    /// Whether it uses a discovery service.
    pub discovery: bool,
    /// `skipNodeRegistration`.
    pub skip_node_registration: bool,
    /// What the controllers read.
    pub inputs: Arc<Inputs>,
    /// The images and manifests of Kubernetes.
    pub kubernetes: Arc<Kubernetes>,
    /// Labels and taints of its Kubernetes Node.
    pub registration: Registration,
    /// How Talos is installed. Without it, a machine without Talos on a disk never starts its services.
    pub install: Option<Install>,
    /// The user volumes.
    pub volumes: Vec<UserVolume>,
}

impl MachineConfig {
    /// Extracts the configuration from decoded documents. Returns `None` without a v1alpha1 document.
    pub(super) fn read(text: &str, documents: &[Value]) -> Option<Self> {
        let main = documents
            .iter()
            .find(|document| document.get("kind").is_none())?;
        let kind = |name: &str| {
            documents
                .iter()
                .find(|document| document["kind"] == name)
                .unwrap_or(&Value::Null)
        };
        let machine = &main["machine"];
        let ca_certificate = pem(&machine["ca"]["crt"]);
        let accepted = machine["acceptedCAs"]
            .as_array()
            .map_or_default(Vec::as_slice);
        let accepted = accepted.iter().filter_map(|ca| pem(&ca["crt"]));
        let role = if machine["type"] == "worker" {
            Role::Worker
        } else {
            Role::ControlPlane
        };
        let node = kind("KubeNodeConfig");
        let (kubernetes_ca, accepted_kubernetes_cas) =
            kubernetes_cas(&main["cluster"], kind("KubeAPIServerCAConfig"));
        Some(Self {
            text: text.into(),
            role,
            ca: ca_certificate.clone().map(|certificate| Authority {
                certificate,
                key: pem(&machine["ca"]["key"]).unwrap_or_default(),
            }),
            accepted_cas: ca_certificate.into_iter().chain(accepted).collect(),
            kubernetes_ca,
            accepted_kubernetes_cas,
            cert_sans: strings(&machine["certSANs"]),
            hostname: first_text(&[
                &machine["network"]["hostname"],
                &kind("HostnameConfig")["hostname"],
            ]),
            address: static_address(main, documents),
            address_without_permanent_mac: address_without_permanent_mac(main, documents),
            virtual_addresses: virtual_addresses(main, documents),
            link_names: LinkNames::read(main, documents),
            firewall: Firewall::read(documents),
            volumes: documents.iter().filter_map(UserVolume::read).collect(),
            boots: can_write(&machine["files"]),
            cluster_id: first_text(&[
                &main["cluster"]["id"],
                &kind("DiscoveryIdentityConfig")["clusterID"],
            ])
            .unwrap_or_default(),
            cluster_name: first_text(&[
                &main["cluster"]["clusterName"],
                &kind("KubeClusterConfig")["clusterName"],
            ])
            .unwrap_or_default(),
            endpoint: first_text(&[
                &main["cluster"]["controlPlane"]["endpoint"],
                &kind("KubeClusterConfig")["endpoint"],
            ])
            .unwrap_or_default(),
            discovery: has_discovery(
                &main["cluster"]["discovery"],
                kind("DiscoveryServiceConfig"),
            ),
            skip_node_registration: [&machine["kubelet"], node]
                .iter()
                .any(|source| source["skipNodeRegistration"] == Value::Bool(true)),
            inputs: Arc::new(Inputs::read(main, documents)),
            kubernetes: Arc::new(Kubernetes::read(main, documents)),
            registration: Registration::read(main, node, kind("KubeletConfig"), role),
            install: Install::read(&machine["install"], kind("UnattendedInstallConfig")),
        })
    }
}

/// Returns the issuing CA if it has its key, and all accepted certificates (`controllers/secrets/root.go` of Talos).
fn kubernetes_cas(cluster: &Value, document: &Value) -> (Option<Authority>, Vec<String>) {
    let (old, new) = (&cluster["ca"], &document["issuingCA"]);
    let certificate = pem(&old["crt"]).or_else(|| pem(&new["cert"]));
    let key = pem(&old["key"]).or_else(|| pem(&new["key"]));
    let accepted = list(&cluster["acceptedCAs"])
        .map(|it| &it["crt"])
        .chain(list(&document["acceptedCAs"]));
    let all = certificate
        .clone()
        .into_iter()
        .chain(accepted.filter_map(pem));
    let issuing = certificate
        .zip(key)
        .map(|(certificate, key)| Authority { certificate, key });
    let mut all: Vec<_> = all.collect();
    all.dedup();
    (issuing, all)
}

/// The registry in Kubernetes is not simulated.
fn has_discovery(settings: &Value, service: &Value) -> bool {
    let is_enabled = settings["enabled"] == true;
    !service.is_null() || is_enabled && settings["registries"]["service"]["disabled"] != true
}

/// Returns a certificate or key as PEM. Newer documents contain PEM, older ones base64 of PEM.
pub(super) fn pem(value: &Value) -> Option<String> {
    let text = value.as_str().filter(|text| !text.is_empty())?;
    if text.contains("-----BEGIN") {
        Some(text.to_owned())
    } else {
        crate::pki::decode_pem(text).ok()
    }
}

fn first_text(candidates: &[&Value]) -> Option<String> {
    candidates
        .iter()
        .find_map(|value| value.as_str())
        .filter(|text| !text.is_empty())
        .map(str::to_owned)
}

/// Returns the entries of a list, which may be absent.
pub(super) fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn strings(value: &Value) -> Vec<String> {
    list(value)
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect()
}
