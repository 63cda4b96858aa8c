//! Reads from a PersistentVolume where the data of its PVC can be. If Ichor does not recognize the
//! storage, it assumes that the data may be on any Node that can use the volume.

use super::objects::{Metadata, qualified};
use crate::cluster::nodes::{KubernetesNode, NodeSelector};
use ichor_crds::text::bounded;
use serde::Deserialize;
use serde::de::IgnoredAny;

/// The CSI driver of Longhorn. Its replicas, and not the node affinity of a volume, show where the
/// data is.
const LONGHORN_DRIVER: &str = "driver.longhorn.io";
/// The suffix of the names of Ceph's CSI drivers. Rook uses its namespace as the prefix.
const CEPH_DRIVER_SUFFIX: &str = ".csi.ceph.com";
/// Maximum length of the name of a CSI driver in Kubernetes.
const DRIVER_NAME_MAX: usize = 63;
/// CSI drivers that keep no data on the machines: the drivers for NFS, SMB and iSCSI, and for
/// hypervisors and clouds.
const EXTERNAL_DRIVERS: [&str; 21] = [
    "nfs.csi.k8s.io",
    "smb.csi.k8s.io",
    "iscsi.csi.k8s.io",
    "csi.san.synology.com",
    "csi.trident.netapp.io",
    "csi.proxmox.sinextra.dev",
    "csi.vsphere.vmware.com",
    "cinder.csi.openstack.org",
    "ebs.csi.aws.com",
    "efs.csi.aws.com",
    "s3.csi.aws.com",
    "pd.csi.storage.gke.io",
    "filestore.csi.storage.gke.io",
    "disk.csi.azure.com",
    "file.csi.azure.com",
    "blob.csi.azure.com",
    "csi.hetzner.cloud",
    "dobs.csi.digitalocean.com",
    "linodebs.csi.linode.com",
    "csi.scaleway.com",
    "blockvolume.csi.oraclecloud.com",
];

/// The fields of a PersistentVolume that say where its data is.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct PersistentVolume {
    spec: VolumeSpec,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct VolumeSpec {
    claim_ref: Option<Metadata>,
    node_affinity: Affinity,
    #[serde(rename = "local", alias = "hostPath")]
    directory: Option<Directory>,
    csi: Option<Csi>,
    #[serde(
        rename = "nfs",
        alias = "iscsi",
        alias = "fc",
        alias = "awsElasticBlockStore",
        alias = "azureDisk",
        alias = "azureFile",
        alias = "cinder",
        alias = "gcePersistentDisk",
        alias = "vsphereVolume"
    )]
    network: Option<IgnoredAny>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Affinity {
    required: Option<NodeSelector>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Directory {
    path: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Csi {
    driver: String,
    volume_handle: String,
    volume_attributes: Attributes,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Attributes {
    #[serde(rename = "clusterID")]
    cluster: String,
}

/// A claim whose data may be on machines of the cluster.
#[derive(Debug)]
pub struct Claim {
    /// The PVC, as `namespace/name`.
    pub(super) name: String,
    pub(super) location: DataLocation,
    /// Selects the Nodes that can use the volume. `None` means all Nodes.
    pub(super) affinity: Option<NodeSelector>,
}

/// Where the data of a claim is.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DataLocation {
    /// At this path of a Node.
    Path(String),
    /// In the replicas of this volume of Longhorn.
    Longhorn(String),
    /// In the Ceph cluster with this ID, which is usually the namespace of Rook.
    Ceph(String),
    /// Ichor does not recognize the storage. Holds the name of the CSI driver, if there is one.
    Unknown(Option<String>),
}

impl PersistentVolume {
    /// Returns the volume's claim. Returns `None` if the volume is unbound, or if its data is known
    /// to be outside the machines. `external_drivers` is `spec.externalStorageDrivers` of the
    /// TalosCluster.
    pub fn into_claim(self, external_drivers: &[String]) -> Option<Claim> {
        let name = self.claim()?;
        let affinity = self.spec.node_affinity.required;
        // A volume that is pinned to named Nodes may have its data there, even if the TalosCluster
        // lists its driver as external.
        let is_pinned = affinity
            .as_ref()
            .is_some_and(NodeSelector::selects_only_by_name);
        let is_external = |driver: &String| {
            EXTERNAL_DRIVERS.contains(&driver.as_str())
                || (external_drivers.contains(driver) && !is_pinned)
        };
        let location = match (self.spec.directory, self.spec.csi) {
            (Some(directory), _) => DataLocation::Path(directory.path),
            (None, Some(csi)) if csi.driver == LONGHORN_DRIVER => {
                DataLocation::Longhorn(csi.volume_handle)
            }
            (None, Some(csi)) if is_external(&csi.driver) => return None,
            (None, Some(csi)) if csi.driver.ends_with(CEPH_DRIVER_SUFFIX) => {
                DataLocation::Ceph(csi.volume_attributes.cluster)
            }
            (None, None) if self.spec.network.is_some() => return None,
            (None, csi) => {
                DataLocation::Unknown(csi.map(|csi| bounded(&csi.driver, DRIVER_NAME_MAX)))
            }
        };
        Some(Claim {
            name,
            location,
            affinity,
        })
    }

    /// Returns the PVC as `namespace/name`, if a CSI driver mounts the volume.
    pub fn csi_claim(&self) -> Option<String> {
        self.spec.csi.as_ref().and(self.claim())
    }

    fn claim(&self) -> Option<String> {
        let claim = self.spec.claim_ref.as_ref()?;
        Some(qualified(&claim.namespace, &claim.name))
    }
}

impl Claim {
    pub(super) fn can_be_on(&self, node: &KubernetesNode) -> bool {
        self.affinity
            .as_ref()
            .is_none_or(|selector| selector.matches(node))
    }
}
