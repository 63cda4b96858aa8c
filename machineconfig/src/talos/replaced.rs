//! Lists the fields of the main document that Talos rejects beside a document. The source is the
//! method `V1Alpha1ConflictValidate` of each kind.

/// When a field conflicts with its document.
#[derive(Clone, Copy)]
pub(crate) enum When {
    /// When it exists, even if it is empty.
    Written,
    /// When it exists and is not empty.
    NotEmpty,
    /// When it is true.
    True,
}
use When::{NotEmpty, True, Written};

/// Kinds of documents with the conflicting fields of the main document, and the source file below
/// `pkg/machinery/config/types`.
pub(crate) const BOTH: &[(&str, When, &[&str])] = &[
    // block/volume_config.go
    (
        VOLUME_STATE,
        Written,
        &["machine.systemDiskEncryption.state"],
    ),
    (
        VOLUME_EPHEMERAL,
        Written,
        &["machine.systemDiskEncryption.ephemeral"],
    ),
    // cluster/discovery_identity.go
    (
        "DiscoveryIdentityConfig",
        NotEmpty,
        &["cluster.id", "cluster.secret"],
    ),
    // cluster/discovery_service.go
    ("DiscoveryServiceConfig", Written, &["cluster.discovery"]),
    // cri/base_runtime_spec.go
    (
        "CRIBaseRuntimeSpecConfig",
        Written,
        &["machine.baseRuntimeSpecOverrides"],
    ),
    // cri/image_cache.go
    (
        "ImageCacheConfig",
        Written,
        &["machine.features.imageCache"],
    ),
    // etcd/ca.go and etcd/member.go, v1.15. A render moves the CA.
    ("EtcdCAConfig", NotEmpty, ETCD_SETTINGS),
    ("EtcdMemberConfig", NotEmpty, ETCD_SETTINGS),
    // k8s/admission_control.go
    (
        "KubeAdmissionControlConfig",
        NotEmpty,
        &["cluster.apiServer.admissionControl"],
    ),
    // k8s/aggregator_ca.go
    ("KubeAggregatorCAConfig", Written, &["cluster.aggregatorCA"]),
    // k8s/apiserver.go
    ("KubeAPIServerConfig", Written, &["cluster.apiServer"]),
    (
        "KubeAPIServerConfig",
        NotEmpty,
        &["cluster.controlPlane.localAPIServerPort"],
    ),
    // k8s/apiserver_ca.go
    ("KubeAPIServerCAConfig", Written, &["cluster.ca"]),
    // k8s/audit_policy.go
    (
        "KubeAuditPolicyConfig",
        NotEmpty,
        &["cluster.apiServer.auditPolicy"],
    ),
    // k8s/authorization.go checks admissionControl; authorizationConfig is a part of cluster.apiServer
    (
        "KubeAuthorizerConfig",
        NotEmpty,
        &["cluster.apiServer.admissionControl"],
    ),
    // k8s/cluster.go
    ("KubeClusterConfig", NotEmpty, &["cluster.clusterName"]),
    (
        "KubeClusterConfig",
        Written,
        &["cluster.controlPlane.endpoint"],
    ),
    // k8s/controller_manager.go
    (
        "KubeControllerManagerConfig",
        Written,
        &[
            "cluster.controllerManager",
            "machine.controlPlane.controllerManager",
        ],
    ),
    // k8s/coredns.go
    ("KubeCoreDNSConfig", Written, &["cluster.coreDNS"]),
    // k8s/credential_provider.go
    (
        "KubeCredentialProviderConfig",
        Written,
        &["machine.kubelet"],
    ),
    // k8s/etcd_encryption.go
    (
        "KubeEtcdEncryptionConfig",
        NotEmpty,
        &[
            "cluster.aescbcEncryptionSecret",
            "cluster.secretboxEncryptionSecret",
        ],
    ),
    // k8s/flannel.go
    ("KubeFlannelCNIConfig", Written, &["cluster.network"]),
    // k8s/kubelet.go
    ("KubeletConfig", Written, &["machine.kubelet"]),
    // k8s/kubeprism.go
    ("KubePrismConfig", Written, &["machine.features.kubePrism"]),
    // k8s/network.go
    ("KubeNetworkConfig", Written, &["cluster.network"]),
    // k8s/node.go
    (
        "KubeNodeConfig",
        Written,
        &[
            "cluster.allowSchedulingOnControlPlanes",
            "cluster.allowSchedulingOnMasters",
            "machine.kubelet.nodeIP",
            "machine.kubelet.registerWithFQDN",
            "machine.kubelet.skipNodeRegistration",
            "machine.nodeAnnotations",
            "machine.nodeLabels",
            "machine.nodeTaints",
        ],
    ),
    // k8s/proxy.go
    ("KubeProxyConfig", Written, &["cluster.proxy"]),
    // k8s/scheduler.go
    (
        "KubeSchedulerConfig",
        Written,
        &["cluster.scheduler", "machine.controlPlane.scheduler"],
    ),
    // k8s/service_account.go
    (
        "KubeServiceAccountConfig",
        Written,
        &["cluster.serviceAccount"],
    ),
    // k8s/talos_api_access.go
    (
        "KubeTalosAPIAccessConfig",
        Written,
        &["machine.features.kubernetesTalosAPIAccess"],
    ),
    // network/hostname.go
    ("HostnameConfig", NotEmpty, &["machine.network.hostname"]),
    ("HostnameConfig", True, &["machine.features.stableHostname"]),
    // network/kubespan.go
    ("KubeSpanConfig", Written, &["machine.network.kubespan"]),
    // network/resolver.go
    (
        "ResolverConfig",
        Written,
        &["machine.network.searchDomains"],
    ),
    ("ResolverConfig", NotEmpty, &["machine.network.nameservers"]),
    (
        "ResolverConfig",
        True,
        &["machine.network.disableSearchDomain"],
    ),
    (RESOLVER_HOST_DNS, Written, &["machine.features.hostDNS"]),
    // network/time_sync.go
    ("TimeSyncConfig", True, &["machine.time.disabled"]),
    (
        "TimeSyncConfig",
        NotEmpty,
        &["machine.time.bootTimeout", "machine.time.servers"],
    ),
    // runtime/unattended_install.go
    ("UnattendedInstallConfig", Written, &["machine.install"]),
];

const ETCD_SETTINGS: &[&str] = &[
    "cluster.etcd.advertisedSubnets",
    "cluster.etcd.extraArgs",
    "cluster.etcd.image",
    "cluster.etcd.listenSubnets",
    "cluster.etcd.subnet",
];

/// Documents that conflict only if they have certain fields.
pub(crate) const RESOLVER_HOST_DNS: &str = "ResolverConfig with hostDNS";
pub(crate) const VOLUME_STATE: &str = "VolumeConfig STATE with encryption";
pub(crate) const VOLUME_EPHEMERAL: &str = "VolumeConfig EPHEMERAL with encryption";

/// The kinds that conflict only with certain values of a field, which Talos's dry run finds.
pub(crate) const BY_VALUE: [&str; 2] = ["KubeAuthenticationWebhookConfig", "SeccompProfileConfig"];
