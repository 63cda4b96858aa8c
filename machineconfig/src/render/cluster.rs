//! The values that all machines of a cluster with the same role have in common.

use super::Input;
use super::draft::Draft;
use crate::parse::leaf::host;
use crate::settings::places::{Group, Place};
use crate::talos::features::Feature;
use crate::talos::schema::{MAIN, SAFEGUARDS};
use crate::{Component, Config, Encryption, Secrets, Trust};
use ichor_crds::{ClusterCa, CniHandover, CniProvider, TalosCluster, TalosClusterSpec};
use serde_json::json;

const ACCOUNTS: &str = "KubeServiceAccountConfig";
const AGGREGATOR_CA: &str = "KubeAggregatorCAConfig";
const ETCD_CA: &str = "EtcdCAConfig";
const IDENTITY: &str = "DiscoveryIdentityConfig";
const KUBERNETES_CA: &str = "KubeAPIServerCAConfig";

pub(super) fn fill(draft: &mut Draft, input: &Input<'_>) {
    let (cluster, spec) = (input.cluster, &input.cluster.spec);
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let secrets = secrets(input.secrets).into_iter();
    for (kind, pointer, text) in secrets.chain(identity(name, &spec.endpoint)) {
        draft.replace(kind, pointer, |_| text.to_owned());
    }
    encryption(draft, input.secrets);
    for component in Component::ALL {
        let version = input.running.version(component);
        let version = version.unwrap_or(&spec.kubernetes_version);
        for (kind, pointer) in component.image_locations() {
            draft.replace(kind, pointer, |image| {
                let repository = image.rsplit_once(':').map_or(image, |it| it.0);
                format!("{repository}:{version}")
            });
        }
    }
    networks(draft, spec);
    names(draft, spec);
    scheduling(draft, spec);
    protections(draft, input);
    if !has_flannel(cluster, input.running.config) {
        draft.set(MAIN, "/cluster/network", "cni", json!({"name": "none"}));
        draft.remove("KubeFlannelCNIConfig");
    }
}

/// The secrets and their places in the configurations of all contracts. Those of a worker have no place for a key of a
/// CA.
fn secrets(secrets: &Secrets) -> [(&'static str, &'static str, &str); 23] {
    let Secrets {
        talos,
        kubernetes,
        aggregator,
        etcd,
        service_account,
        ..
    } = secrets;
    [
        (MAIN, "/machine/token", &secrets.machine_token),
        (MAIN, "/machine/ca/crt", &talos.crt.base64),
        (MAIN, "/machine/ca/key", &talos.key.base64),
        (MAIN, "/cluster/id", &secrets.cluster_id),
        (MAIN, "/cluster/secret", &secrets.cluster_secret),
        (MAIN, "/cluster/token", &secrets.bootstrap_token),
        (MAIN, "/cluster/ca/crt", &kubernetes.crt.base64),
        (MAIN, "/cluster/ca/key", &kubernetes.key.base64),
        (MAIN, "/cluster/aggregatorCA/crt", &aggregator.crt.base64),
        (MAIN, "/cluster/aggregatorCA/key", &aggregator.key.base64),
        (MAIN, "/cluster/etcd/ca/crt", &etcd.crt.base64),
        (MAIN, "/cluster/etcd/ca/key", &etcd.key.base64),
        (MAIN, "/cluster/serviceAccount/key", &service_account.base64),
        (IDENTITY, "/clusterID", &secrets.cluster_id),
        (IDENTITY, "/clusterSecret", &secrets.cluster_secret),
        (KUBERNETES_CA, "/issuingCA/cert", &kubernetes.crt.text),
        (KUBERNETES_CA, "/issuingCA/key", &kubernetes.key.text),
        (KUBERNETES_CA, "/acceptedCAs/0", &kubernetes.crt.text),
        (AGGREGATOR_CA, "/issuingCA/cert", &aggregator.crt.text),
        (AGGREGATOR_CA, "/issuingCA/key", &aggregator.key.text),
        (ETCD_CA, "/issuingCA/cert", &etcd.crt.text),
        (ETCD_CA, "/issuingCA/key", &etcd.key.text),
        (ACCOUNTS, "/issuer/privateKey", &service_account.text),
    ]
}

/// During a rotation, a machine accepts the other CA, too.
pub(super) fn accept_cas(config: &mut Config, secrets: &Secrets) {
    for (ca, own) in
        ClusterCa::ALL
            .into_iter()
            .zip([&secrets.talos, &secrets.kubernetes, &secrets.etcd])
    {
        if let Some(other) = &own.accepted {
            // The main document has no list of accepted CAs for etcd.
            if ca == ClusterCa::Etcd {
                Group::EtcdCa.move_to(config, Place::Document);
            }
            let trust = Trust {
                issuing: own.crt.text.clone(),
                accepted: vec![other.text.clone()],
            };
            config.set_trust(ca, &trust, &own.key.text);
        }
    }
}

fn identity<'a>(name: &'a str, endpoint: &'a str) -> [(&'static str, &'static str, &'a str); 5] {
    [
        (MAIN, "/cluster/clusterName", name),
        (MAIN, "/cluster/controlPlane/endpoint", endpoint),
        ("KubeClusterConfig", "/clusterName", name),
        ("KubeClusterConfig", "/endpoint", endpoint),
        (ACCOUNTS, "/issuer/issuerURL", endpoint),
    ]
}

/// The keys that encrypt Kubernetes Secrets in etcd. Clusters of Talos 1.2 and older have an AES-CBC key, which Talos's
/// own generator omits or labels wrongly; then the API server could no longer read the Secrets.
fn encryption(draft: &mut Draft, secrets: &Secrets) {
    let keys = [secrets.secretbox.as_deref(), secrets.aescbc.as_deref()];
    if let Some(fields) = draft.fields(MAIN, "/cluster")
        && fields.remove("secretboxEncryptionSecret").is_some()
    {
        for (field, key) in ["secretboxEncryptionSecret", "aescbcEncryptionSecret"]
            .into_iter()
            .zip(keys)
        {
            fields.extend(key.map(|key| (field.to_owned(), key.into())));
        }
    }
    draft.set(
        "KubeEtcdEncryptionConfig",
        "",
        "config",
        Encryption::generated(keys).to_config_field(),
    );
}

fn networks(draft: &mut Draft, spec: &TalosClusterSpec) {
    let Some(network) = &spec.network else {
        return;
    };
    for (kind, parent) in [(MAIN, "/cluster/network"), ("KubeNetworkConfig", "")] {
        if let Some(domain) = &network.dns_domain {
            draft.set(kind, parent, "dnsDomain", domain.as_str());
        }
        let subnets = [
            ("podSubnets", &network.pod_cidrs),
            ("serviceSubnets", &network.service_cidrs),
        ];
        for (field, cidrs) in subnets.into_iter().filter(|(_, cidrs)| !cidrs.is_empty()) {
            draft.set(kind, parent, field, cidrs.as_slice());
        }
    }
}

/// The names in the certificates of the Talos API and the Kubernetes API.
fn names(draft: &mut Draft, spec: &TalosClusterSpec) {
    draft.set(MAIN, "/machine", "certSANs", spec.cert_sans.as_slice());
    let endpoint =
        (!draft.has(Feature::EndpointInCertificate)).then(|| host(&spec.endpoint).to_owned());
    let names: Vec<String> = endpoint.into_iter().chain(spec.cert_sans.clone()).collect();
    if !names.is_empty() {
        draft.set(MAIN, "/cluster/apiServer", "certSANs", names.as_slice());
        draft.set("KubeAPIServerConfig", "", "certExtraSANs", names);
    }
}

fn scheduling(draft: &mut Draft, spec: &TalosClusterSpec) {
    if !draft.control_plane || spec.allow_scheduling_on_control_planes != Some(true) {
        return;
    }
    if draft.is_kubernetes_in_main() {
        draft.set(MAIN, "/cluster", "allowSchedulingOnControlPlanes", true);
    } else if let Some(fields) = draft.fields("KubeNodeConfig", "") {
        fields.remove("taints");
    }
}

/// An adopted machine from another contract may lack the switches that protect the Talos API. No patch may delete them, so they stay
/// absent until one sets them [adopt-what-runs].
fn protections(draft: &mut Draft, input: &Input<'_>) {
    let running = input.running.config.filter(|_| input.machine.adopted);
    let main = running.and_then(|config| config.documents().first());
    if let (Some(main), Some(fields)) = (main, draft.fields(MAIN, "/machine/features")) {
        for name in SAFEGUARDS {
            if main.value()["machine"]["features"][name].is_null() {
                fields.remove(name);
            }
        }
    }
}

/// Whether Talos installs its own pod network. A handover changes nothing about that for a machine that runs.
fn has_flannel(cluster: &TalosCluster, running: Option<&Config>) -> bool {
    let Some(cni) = &cluster.spec.cni else {
        return true;
    };
    match cni.provider {
        None | Some(CniProvider::Flannel) => true,
        Some(CniProvider::None) => false,
        Some(CniProvider::Cilium) => {
            let hands_over = matches!(
                cni.handover,
                Some(CniHandover::Manual | CniHandover::Automatic)
            );
            hands_over && running.is_some_and(runs_flannel)
        }
    }
}

fn runs_flannel(config: &Config) -> bool {
    let find = |kind: &str| config.documents().iter().find(|it| it.kind() == kind);
    match find("KubeNetworkConfig") {
        Some(_) => find("KubeFlannelCNIConfig").is_some(),
        None => find(MAIN).is_some_and(|it| {
            it.value()["cluster"]["network"]["cni"]["name"]
                .as_str()
                .is_none_or(|it| it == "flannel")
        }),
    }
}
