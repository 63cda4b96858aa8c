//! Read calls.

mod addresses;
mod controllers;
mod etcd;
mod hardware;
mod health;
mod identity;
mod image;
mod kubelet;
mod manifests;
mod servers;
mod storage;
mod vitals;

pub use etcd::{Membership, MembershipPhase};
pub use health::{ApiServer, Readiness};
pub use vitals::{Diagnostic, Load, Mount, ServiceState};

use crate::connection::Connection;
use crate::error::{Class, Kind, TalosError};
use crate::meter::MESSAGE_LIMIT;
use crate::model::{
    ClusterInfo, ClusterMember, MachineStatus, MachineType, Service, Stage, Version,
};
use crate::proto::common::Data;
use crate::proto::machine::ReadRequest;
use crate::proto::machine::machine_service_client::MachineServiceClient;
use crate::proto::specs;
use crate::resource::Type;
use futures::TryStreamExt;
use std::net::IpAddr;

const CLUSTER_INFO: Type = Type {
    namespace: "cluster",
    name: "Infos.cluster.talos.dev",
};
const CLUSTER_MEMBERS: Type = Type {
    namespace: "cluster",
    name: "Members.cluster.talos.dev",
};
const CONFIGURATION: Type = Type {
    namespace: "config",
    name: "MachineConfigs.config.talos.dev",
};
/// Maximum size of the answer with a configuration, in bytes. Talos sends a text of up to 4 MiB twice, and once with more indentation.
const CONFIGURATION_LIMIT: usize = 12 << 20;
const MACHINE_TYPE: Type = Type {
    namespace: "config",
    name: "MachineTypes.config.talos.dev",
};
const MACHINE_STATUS: Type = Type {
    namespace: "runtime",
    name: "MachineStatuses.runtime.talos.dev",
};
const BOOT_ID: Type = Type {
    namespace: "runtime",
    name: "BootIDs.runtime.talos.dev",
};
const SERVICES: Type = Type {
    namespace: "runtime",
    name: "Services.v1alpha1.talos.dev",
};
const VERSION: Type = Type {
    namespace: "runtime",
    name: "Versions.runtime.talos.dev",
};
const HOSTNAME: Type = Type {
    namespace: "network",
    name: "HostnameStatuses.net.talos.dev",
};
const NODENAME: Type = Type {
    namespace: "k8s",
    name: "Nodenames.kubernetes.talos.dev",
};
/// Path of the boot ID in Linux. Older Talos versions have no resource for it.
const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";
/// Maximum size of a file, in bytes. A boot ID has 37 bytes.
const FILE_LIMIT: usize = 4096;

impl Connection {
    pub(crate) fn machine(&self) -> MachineServiceClient<crate::wire::Wire> {
        MachineServiceClient::with_origin(self.wire(), self.origin())
            .max_decoding_message_size(MESSAGE_LIMIT)
    }

    /// The cluster in the configuration of the node; `None` without a configuration.
    pub async fn cluster_info(&self) -> Result<Option<ClusterInfo>, TalosError> {
        let info: Option<specs::ClusterInfo> = self.get(CLUSTER_INFO, "current").await?;
        Ok(info.map(|info| ClusterInfo {
            id: info.cluster_id,
            name: info.cluster_name,
        }))
    }

    /// The machines that Talos has discovered in the cluster, including the node itself. After a boot, Talos needs some
    /// seconds to find the others. A machine that is gone remains in the list for 30 minutes, unless it was reset. Empty if
    /// the node uses no discovery service.
    pub async fn cluster_members(&self) -> Result<Vec<ClusterMember>, TalosError> {
        let member = |_: String, spec: specs::Member| ClusterMember {
            hostname: spec.hostname,
            addresses: spec.addresses.iter().filter_map(address).collect(),
            control_plane: machine_type(spec.machine_type) == MachineType::ControlPlane,
        };
        self.list(CLUSTER_MEMBERS, member).await
    }

    /// The configuration that the node runs, as it was sent; `None` without one. It contains secrets and requires
    /// os:admin.
    pub async fn configuration(&self) -> Result<Option<String>, TalosError> {
        Ok(self
            .configuration_with("v1alpha1")
            .await?
            .map(|(text, _)| text))
    }

    /// The same with its version, which starts again at each boot, and grows with each change.
    pub async fn versioned_configuration(&self) -> Result<Option<(String, u64)>, TalosError> {
        let Some((text, version)) = self.configuration_with("v1alpha1").await? else {
            return Ok(None);
        };
        let version = version.ok_or_else(|| self.invalid_answer(CONFIGURATION.name))?;
        Ok(Some((text, version)))
    }

    /// The configuration with which the node boots the next time. After [`ApplyMode::Staged`](crate::ApplyMode::Staged), it
    /// differs from the current one. `None` without one, and with Talos 1.9, which does not return it.
    pub async fn next_configuration(&self) -> Result<Option<String>, TalosError> {
        Ok(self
            .configuration_with("persistent")
            .await?
            .map(|(text, _)| text))
    }

    async fn configuration_with(
        &self,
        id: &str,
    ) -> Result<Option<(String, Option<u64>)>, TalosError> {
        let _large = self.meter().allow(CONFIGURATION_LIMIT);
        let Some(resource) = self
            .resource(CONFIGURATION, id, CONFIGURATION_LIMIT)
            .await?
        else {
            return Ok(None);
        };
        let version = resource
            .metadata
            .as_ref()
            .and_then(|it| it.version.parse().ok());
        let (_, spec): (_, specs::MachineConfig) = crate::resource::decode(resource)
            .map_err(|fault| self.undecodable(CONFIGURATION, &fault))?;
        let text = String::from_utf8(spec.yaml_marshalled)
            .map_err(|_| self.invalid_answer(CONFIGURATION.name))?;
        Ok(Some((text, version)))
    }

    /// The configured type of the node.
    pub async fn machine_type(&self) -> Result<MachineType, TalosError> {
        let spec: Option<specs::MachineType> = self.get(MACHINE_TYPE, "machine-type").await?;
        Ok(machine_type(spec.unwrap_or_default().machine_type))
    }

    /// Whether the node has the deprecated type `init`: a control plane that starts etcd without a Bootstrap.
    pub async fn is_init(&self) -> Result<bool, TalosError> {
        let spec: Option<specs::MachineType> = self.get(MACHINE_TYPE, "machine-type").await?;
        Ok(spec.is_some_and(|it| it.machine_type == 1))
    }

    /// Stage and readiness; `None` while a booting machine has neither.
    pub(crate) async fn machine_status(&self) -> Result<Option<MachineStatus>, TalosError> {
        let spec: Option<specs::MachineStatus> = self.get(MACHINE_STATUS, "machine").await?;
        Ok(spec.map(|spec| MachineStatus {
            stage: Stage::from_number(spec.stage),
            ready: spec.status.unwrap_or_default().ready,
        }))
    }

    /// The stage; [`Stage::Unknown`] if the node has none yet.
    pub async fn stage(&self) -> Result<Stage, TalosError> {
        let status = self.machine_status().await?;
        Ok(status.map_or_default(|status| status.stage))
    }

    /// The current boot ID. Older Talos versions provide it only as a file, which requires os:admin; `None` if it is
    /// not available.
    pub async fn boot_id(&self) -> Result<Option<String>, TalosError> {
        let spec: Option<specs::BootId> = self.get(BOOT_ID, "boot-id").await?;
        if let Some(spec) = spec {
            return Ok(Some(spec.boot_id.trim().to_owned()).filter(|id| !id.is_empty()));
        }
        match self.read_file(BOOT_ID_FILE).await {
            Ok(bytes) => {
                let text = String::from_utf8_lossy(&bytes).trim().to_owned();
                Ok(Some(text).filter(|id| !id.is_empty()))
            }
            Err(fault) if matches!(fault.class(), Class::Refused | Class::Gone) => Ok(None),
            // Maintenance mode before Talos 1.13.
            Err(fault) if fault.kind() == Kind::Unsupported => Ok(None),
            Err(fault) => Err(fault),
        }
    }

    /// The hostname.
    pub async fn hostname(&self) -> Result<Option<String>, TalosError> {
        let spec: Option<specs::HostnameStatus> = self.get(HOSTNAME, "hostname").await?;
        Ok(spec
            .map(|spec| spec.hostname)
            .filter(|name| !name.is_empty()))
    }

    /// The name of the Kubernetes Node that the kubelet registers.
    pub async fn node_name(&self) -> Result<Option<String>, TalosError> {
        let spec: Option<specs::Nodename> = self.get(NODENAME, "nodename").await?;
        Ok(spec
            .map(|spec| spec.nodename)
            .filter(|name| !name.is_empty()))
    }

    /// The running services.
    pub async fn services(&self) -> Result<Vec<Service>, TalosError> {
        let service = |id, spec: specs::Service| Service {
            id,
            healthy: spec.healthy || spec.unknown,
        };
        self.list(SERVICES, service).await
    }

    /// The Talos version. In maintenance mode, Talos 1.10 to 1.12 report only the tag, and Talos 1.9 not even that.
    pub async fn version(&self) -> Result<Version, TalosError> {
        let mut machine = self.machine();
        let call = self.call("Version", self.usual(), async { machine.version(()).await });
        let answer = match call.await {
            Err(fault) if fault.kind() == Kind::Unsupported => return self.version_tag().await,
            answer => answer?,
        };
        let message = self.message("Version", answer.into_inner().messages)?;
        let version = message.version.unwrap_or_default();
        Ok(Version {
            tag: version.tag,
            arch: version.arch,
            platform: message.platform.map_or_default(|platform| platform.name),
        })
    }

    async fn version_tag(&self) -> Result<Version, TalosError> {
        let spec: Option<specs::Version> = self.get(VERSION, "version").await?;
        Ok(Version {
            tag: spec.unwrap_or_default().version,
            ..Version::default()
        })
    }

    async fn read_file(&self, path: &str) -> Result<Vec<u8>, TalosError> {
        let request = ReadRequest {
            path: path.to_owned(),
        };
        let mut machine = self.machine();
        self.call("Read", self.usual(), async {
            let mut stream = machine.read(request).await?.into_inner();
            let mut content = Vec::new();
            while let Some(Data { bytes, .. }) = stream.try_next().await? {
                content.extend_from_slice(&bytes);
                if content.len() > FILE_LIMIT {
                    return Err(tonic::Status::data_loss("too long"));
                }
            }
            Ok(content)
        })
        .await
    }

    /// Returns the message of an answer.
    pub(crate) fn message<M>(&self, what: &str, message: Option<M>) -> Result<M, TalosError> {
        message.ok_or_else(|| self.invalid_answer(what))
    }
}

fn machine_type(number: i32) -> MachineType {
    match number {
        1 | 2 => MachineType::ControlPlane,
        3 => MachineType::Worker,
        _ => MachineType::Unknown,
    }
}

fn address(ip: &specs::Ip) -> Option<IpAddr> {
    let bytes = ip.ip.as_slice();
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_four_or_sixteen_bytes() {
        let ip = |bytes: &[u8]| address(&specs::Ip { ip: bytes.into() });
        assert_eq!(ip(&[10, 5, 0, 2]), Some(IpAddr::from([10, 5, 0, 2])));
        assert_eq!(ip(&[0xfd; 16]), Some(IpAddr::from([0xfd_u8; 16])));
        assert_eq!(ip(&[]), None);
    }
}
