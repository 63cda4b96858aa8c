//! Lists the single fields that patches may not change [patches-keep-trust] [patches-keep-specs].
//! `kinds.rs` has the documents that are protected as a whole.

use super::schema;

/// Protected fields of the main document: keys, CAs, tokens, identity, and access to the Talos API.
pub(crate) const MAIN: [&str; 16] = [
    "machine.ca",
    "machine.acceptedCAs",
    "machine.token",
    "machine.features.rbac",
    "machine.features.apidCheckExtKeyUsage",
    "machine.features.kubernetesTalosAPIAccess",
    "cluster.id",
    "cluster.secret",
    "cluster.token",
    "cluster.aescbcEncryptionSecret",
    "cluster.secretboxEncryptionSecret",
    "cluster.ca",
    "cluster.acceptedCAs",
    "cluster.aggregatorCA",
    "cluster.serviceAccount",
    "cluster.etcd.ca",
];

/// Arguments that would replace a CA or key of a component, with the documents and fields that contain arguments.
pub(crate) const ARGUMENTS: [(&str, &str, &[&str]); 8] = [
    ("v1alpha1", "cluster.apiServer.extraArgs", &API_SERVER),
    ("v1alpha1", "cluster.controllerManager.extraArgs", &MANAGER),
    ("v1alpha1", "cluster.etcd.extraArgs", &ETCD),
    ("v1alpha1", "machine.kubelet.extraArgs", &KUBELET),
    ("EtcdMemberConfig", "extraArgs", &ETCD),
    ("KubeAPIServerConfig", "extraArgs", &API_SERVER),
    ("KubeControllerManagerConfig", "extraArgs", &MANAGER),
    ("KubeletConfig", "extraArgs", &KUBELET),
];
const API_SERVER: [&str; 8] = [
    "client-ca-file",
    "encryption-provider-config",
    "etcd-cafile",
    "kubelet-certificate-authority",
    "requestheader-client-ca-file",
    "service-account-key-file",
    "service-account-signing-key-file",
    "token-auth-file",
];
const MANAGER: [&str; 4] = [
    "cluster-signing-cert-file",
    "cluster-signing-key-file",
    "root-ca-file",
    "service-account-private-key-file",
];
const ETCD: [&str; 2] = ["peer-trusted-ca-file", "trusted-ca-file"];
const KUBELET: [&str; 2] = ["client-ca-file", "bootstrap-kubeconfig"];

/// Fields that a spec of Ichor sets, by document, with the field of the spec. Admission checks the values there: the
/// networks of a cluster with machines and the roles of machines are immutable, and the names of Nodes are unique.
pub(crate) const SPECS: [(&str, &[&str], &str); 8] = [
    (schema::MAIN, &["machine.type"], ROLE),
    (
        schema::MAIN,
        &[
            "cluster.network.dnsDomain",
            "cluster.network.podSubnets",
            "cluster.network.serviceSubnets",
            "cluster.apiServer.extraArgs.service-cluster-ip-range",
            "cluster.controllerManager.extraArgs.cluster-cidr",
            "cluster.controllerManager.extraArgs.service-cluster-ip-range",
        ],
        NETWORK,
    ),
    (
        "KubeNetworkConfig",
        &["dnsDomain", "podSubnets", "serviceSubnets"],
        NETWORK,
    ),
    (
        "KubeAPIServerConfig",
        &["extraArgs.service-cluster-ip-range"],
        NETWORK,
    ),
    (
        "KubeControllerManagerConfig",
        &[
            "extraArgs.cluster-cidr",
            "extraArgs.service-cluster-ip-range",
        ],
        NETWORK,
    ),
    (
        schema::MAIN,
        &[
            "machine.network.hostname",
            "machine.kubelet.extraArgs.hostname-override",
        ],
        HOSTNAME,
    ),
    ("HostnameConfig", &["hostname"], HOSTNAME),
    ("KubeletConfig", &["extraArgs.hostname-override"], HOSTNAME),
];
pub(crate) const NETWORK: &str = "spec.network of the TalosCluster";
pub(crate) const HOSTNAME: &str = "spec.hostname of the TalosMachine";
pub(crate) const ROLE: &str = "spec.role of the TalosMachine";
