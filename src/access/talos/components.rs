//! The components of Kubernetes on a machine, and its bootstrap manifests.

use super::failure::ReadError;
use super::machines::{Machine, Machines};
use super::orders::{Fresh, failed_pull};
use crate::access::clusters::Managed;
use crate::access::kubernetes::{AccessRefused, Nodes};
use crate::runtime::fence::Fence;
use ichor_core::cilium::ControlPlane;
use ichor_core::config::configuration::Rendered;
use ichor_core::operations::steps::{Components, Halt, Kubelet};
use ichor_core::talos::calls::Cause;
use ichor_crds::MachineRole;
use ichor_machineconfig::{Component, image_version};
use ichor_talos::{Connection, Kind, UpgradeApi};
use serde_json::Value;

impl Machines {
    /// Reads which versions of Kubernetes a machine runs. Its kubelet is not ready while the Kubernetes API does not answer.
    pub async fn components(
        &self,
        cluster: &Managed,
        machine: &Machine,
    ) -> Result<Components, ReadError> {
        let node = machine.description.node_name.as_deref().unwrap_or_default();
        let mut ready = Vec::new();
        let mut lacks_statuses = false;
        if machine.description.role == Some(MachineRole::ControlPlane) {
            for pod in [
                Component::ApiServer,
                Component::ControllerManager,
                Component::Scheduler,
            ] {
                let status = machine.connection.static_pod(pod.name(), node).await?;
                lacks_statuses |= pod == Component::ApiServer && status.is_none();
                let version = status
                    .as_ref()
                    .filter(|it| it.1)
                    .and_then(|it| image_version(&it.0));
                ready.extend(version.map(|it| (pod, it.to_owned())));
            }
        }
        let kubelet = match Box::pin(self.node(cluster, node)).await {
            Ok(Some(node)) => Kubelet::Reports(node.kubelet_version),
            Ok(None) => Kubelet::WithoutNode,
            Err(_) => Kubelet::Unknown,
        };
        Ok(Components {
            ready,
            lacks_statuses,
            kubelet,
        })
    }

    /// Returns access to a cluster with a certificate from its bundle. With the disruption `lock`, it can change objects.
    pub async fn administrator(
        &self,
        cluster: &str,
        lock: Option<&Fence>,
    ) -> Result<Nodes, AccessRefused> {
        let access = self
            .kubernetes
            .as_administrator(&self.cluster(cluster).await?)?;
        Ok(access.with_leases(
            lock.map(|it| vec![self.leader.clone(), it.clone()])
                .unwrap_or_default(),
        ))
    }
}

impl Machine {
    /// Reads the text of its configuration.
    pub async fn configuration_text(&self) -> Result<Option<Rendered>, ReadError> {
        Ok(self
            .connection
            .configuration()
            .await?
            .map(Rendered::of_text))
    }

    /// Reads the bootstrap manifests of a control plane. It has some as soon as it has rendered them.
    pub async fn manifests(&self) -> Result<Vec<Value>, ReadError> {
        manifests(&self.connection).await
    }

    /// Reads what a control plane says about the network of its cluster.
    pub async fn control_plane(&self) -> Result<ControlPlane, ReadError> {
        control_plane(&self.connection).await
    }
}

impl Fresh {
    /// Pulls images of Kubernetes.
    pub async fn pull_components(self, images: Vec<(Component, String)>) -> Result<(), Halt> {
        for (component, image) in images {
            let pulled = match component {
                Component::Kubelet => self
                    .connection
                    .pull_image(UpgradeApi::Machine, &image)
                    .await
                    .map(drop),
                _ => self.connection.pull_pod_image(&image).await,
            };
            match pulled {
                Err(error) if error.kind() != Kind::Unsupported => {
                    return Err(failed_pull(&image, &error));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

async fn manifests(connection: &Connection) -> Result<Vec<Value>, ReadError> {
    let all = Some(connection.manifests().await?).filter(|it| !it.is_empty());
    all.ok_or_else(|| ReadError::new(Cause::NotReady, "the control plane has no manifests yet"))
}

/// Reads what a control plane says about the network of its cluster.
pub async fn control_plane(connection: &Connection) -> Result<ControlPlane, ReadError> {
    let node = connection
        .node_name()
        .await?
        .filter(|it| ichor_crds::is_object_name(it));
    let node = node.ok_or_else(|| {
        ReadError::new(
            Cause::NotReady,
            "the control plane has no name for its Node yet",
        )
    })?;
    Ok(ControlPlane::of(
        node,
        &manifests(connection).await?,
        &connection.configuration().await?.unwrap_or_default(),
    ))
}
