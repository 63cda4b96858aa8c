//! Names what a release of Talos, or its contract, can do. Code asks for a [`Feature`] instead of
//! comparing versions.

use super::releases::version::Minor;
pub use super::releases::version::Since;
use serde_json::Value;

/// A behaviour that Talos has from a certain release on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Installers are built for one platform. Earlier ones keep the platform of the machine.
    PlatformInstallers,
    /// A `UserVolumeConfig` creates a volume.
    UserVolumes,
    /// `machine.files` are written before `/etc/kubernetes` is writable, until
    /// [`Self::StaticPodFiles`].
    EarlyFiles,
    /// The network of a machine has documents of its own.
    NetworkDocuments,
    /// Talos adds the host of the endpoint to the certificate of the API server.
    EndpointInCertificate,
    /// The size of a volume may be a percentage.
    RelativeVolumeSizes,
    /// The Talos API always checks roles, whatever `machine.features.rbac` says.
    AlwaysChecksRoles,
    /// The `LifecycleService` installs without a reboot.
    LifecycleApi,
    /// The settings of Kubernetes have documents of their own.
    KubernetesDocuments,
    /// An `UnattendedInstallConfig` installs Talos, and has a status.
    UnattendedInstall,
    /// etcd may have a partition of its own.
    EtcdPartition,
    /// `machine.files` may create a static Pod again.
    StaticPodFiles,
    /// No stock installer is published, so a configuration must name one.
    OnlyFactoryInstallers,
    /// Without `machine.install`, the installer gives GRUB the kernel arguments of its image.
    ImageArguments,
    /// Rules of udev, containerd's customization, registry passwords and some features apply without
    /// a reboot.
    LiveSettings,
    /// A joining machine takes over a learner at its own address that has never started.
    LearnerTakeover,
    /// The default time server uses Network Time Security.
    NetworkTimeSecurity,
    /// The API server keeps running when the settings of the scheduler change.
    SchedulerAlone,
    /// An `EtcFileConfig` may write the settings of iSCSI and NVMe.
    StorageClientFiles,
    /// containerd starts only after each volume with a TPM key has opened.
    TpmLock,
    /// Controllers run etcd, and restart it at once with new settings.
    EtcdControllers,
    /// Virtual machines, their storage and the limits of workloads change without a reboot.
    LiveWorkloads,
    /// The settings and the CA of etcd have documents of their own.
    EtcdDocuments,
    /// Patches merge exactly as in Talos [patch-like-talos].
    ExactMerges,
    /// trustd issues certificates that `trustdCheckExtKeyUsage` accepts.
    TrustdKeyUsage,
    /// A user volume may be a tmpfs.
    TmpfsVolumes,
    /// A user volume on a whole disk may grow.
    GrowingDisks,
    /// talosctl gives the CAs of a new cluster P-384 keys.
    P384Keys,
    /// The CA of the Talos API may have an ML-DSA key.
    PostQuantumCa,
    /// `kube-root-ca.crt` has all accepted CAs, so it does not show from which one the controller
    /// manager issues.
    AllRootCas,
}

impl Feature {
    /// Returns the first release with the feature.
    pub const fn since(self) -> Since {
        let (minor, patch) = match self {
            Self::EarlyFiles | Self::PlatformInstallers | Self::UserVolumes => (10, 0),
            Self::AlwaysChecksRoles
            | Self::EndpointInCertificate
            | Self::NetworkDocuments
            | Self::RelativeVolumeSizes => (12, 0),
            Self::LifecycleApi => (13, 0),
            Self::EtcdPartition
            | Self::ImageArguments
            | Self::KubernetesDocuments
            | Self::LearnerTakeover
            | Self::LiveSettings
            | Self::NetworkTimeSecurity
            | Self::OnlyFactoryInstallers
            | Self::SchedulerAlone
            | Self::StaticPodFiles
            | Self::UnattendedInstall => (14, 0),
            Self::StorageClientFiles => (14, 8),
            Self::TpmLock => (14, 9),
            Self::AllRootCas
            | Self::EtcdControllers
            | Self::P384Keys
            | Self::PostQuantumCa
            | Self::EtcdDocuments
            | Self::ExactMerges
            | Self::GrowingDisks
            | Self::LiveWorkloads
            | Self::TmpfsVolumes
            | Self::TrustdKeyUsage => (15, 0),
        };
        Since::new(minor, patch)
    }

    /// Whether a version such as v1.14.3 is known to have the feature.
    pub fn is_in(self, version: &str) -> bool {
        self.since().is_reached_by(version) == Some(true)
    }

    /// Whether a version is known to lack the feature.
    pub fn is_missing_in(self, version: &str) -> bool {
        self.since().is_reached_by(version) == Some(false)
    }

    /// Whether a contract, or the last patch of a minor release, has the feature.
    pub fn is_in_release(self, release: Minor) -> bool {
        release >= self.since().minor
    }

    /// Does the same for the name of a contract.
    pub fn is_in_contract(self, contract: &str) -> bool {
        Minor::of_contract(contract).is_some_and(|release| self.is_in_release(release))
    }
}

/// Returns the field of a document that is older than its value, with the feature that the value
/// needs. `data/since.json` has the releases of the fields themselves.
pub(crate) fn needed_by_value(value: &Value) -> Option<(&'static str, Feature)> {
    let name = value["name"].as_str().unwrap_or_default();
    match value["kind"].as_str()? {
        "UserVolumeConfig" if value["volumeType"] == "tmpfs" => {
            Some(("volumeType", Feature::TmpfsVolumes))
        }
        "UserVolumeConfig"
            if value["volumeType"] == "disk" && !value["provisioning"]["grow"].is_null() =>
        {
            Some(("provisioning.grow", Feature::GrowingDisks))
        }
        "EtcFileConfig" if name.starts_with("iscsi/") || name.starts_with("nvme/") => {
            Some(("name", Feature::StorageClientFiles))
        }
        _ => None,
    }
}

/// How Ichor follows a switch of Talos's generator.
#[derive(Clone, Copy)]
pub(crate) enum Followed {
    /// The switch only changes the default configuration, from which a render starts.
    InDefaults,
    /// The render asks for this feature.
    By(Feature),
    /// The switch concerns an option of talosctl for which Ichor's specs have no field.
    NoField,
    /// The switch concerns a new secrets bundle, and not the render.
    InBundle,
}

/// The methods of `VersionContract` whose results differ between the supported contracts.
#[rustfmt::skip]
pub(crate) const SWITCHES: &[(&str, Followed)] = &[
    ("DiscoveryIdentityMultidocConfig", Followed::By(Feature::KubernetesDocuments)),
    ("DiscoveryServiceMultidocConfig", Followed::InDefaults),
    ("DiskSMARTEnabledByDefault", Followed::InDefaults),
    ("ECDSACurve", Followed::InBundle),
    ("ECDSATalosCA", Followed::InBundle),
    ("EtcdMultidocConfig", Followed::By(Feature::EtcdDocuments)),
    ("FilesystemTrimEnabledByDefault", Followed::InDefaults),
    ("GrubUseUKICmdlineDefault", Followed::InDefaults),
    ("HideDisablePSP", Followed::InDefaults),
    ("HideRBACAndKeyUsage", Followed::InDefaults),
    ("HostDNSMultidocConfig", Followed::InDefaults),
    ("KubePrismReadinessCheckEnabledByDefault", Followed::InDefaults),
    ("KubeSpanMultidocConfig", Followed::NoField),
    ("MultidocKernelModuleConfigSupported", Followed::NoField),
    ("MultidocKubernetesConfigSupported", Followed::By(Feature::KubernetesDocuments)),
    ("MultidocNetworkConfigSupported", Followed::By(Feature::NetworkDocuments)),
    ("MultidocSysctlConfigSupported", Followed::NoField),
    ("PQCSupported", Followed::InBundle),
    ("PopulateClusterSANsFromEndpoint", Followed::By(Feature::EndpointInCertificate)),
    ("TrustdExtKeyUsageCheckEnabled", Followed::InDefaults),
    ("UnattendedInstallConfig", Followed::By(Feature::UnattendedInstall)),
    ("VolumeConfigEncryptionSupported", Followed::NoField),
    ("WorkloadIsolationEnabledByDefault", Followed::InDefaults),
    ("WorkloadResourceConfigEnabledByDefault", Followed::InDefaults),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_can_begin_with_a_patch_release() {
        let feature = Feature::StorageClientFiles;
        for (version, is_in, is_missing) in [
            ("v1.13.14", false, true),
            ("v1.14.7", false, true),
            ("v1.14.8", true, false),
            ("v1.15.0-rc.1", true, false),
            ("unknown", false, false),
        ] {
            assert_eq!(feature.is_in(version), is_in, "{version}");
            assert_eq!(feature.is_missing_in(version), is_missing, "{version}");
        }
        assert_eq!(feature.since().to_string(), "v1.14.8");
    }
}
