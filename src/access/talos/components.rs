//! Reads the Kubernetes components and the bootstrap manifests of a machine, and pulls the
//! components' images.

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
    /// Reads which versions of the Kubernetes components a machine runs. The kubelet's version
    /// comes from its Node, so it is unknown while the Kubernetes API does not respond.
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
                // The API server's Pod stands for all static Pods here.
                lacks_statuses |= pod == Component::ApiServer && status.is_none();
                if let Some((image, is_ready)) = &status
                    && *is_ready
                    && let Some(version) = image_version(image)
                {
                    ready.push((pod, version.to_owned()));
                }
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

    /// Returns an administrator's access to a cluster, with a certificate from its bundle. The
    /// access can change objects only if the disruption `lock` is given.
    pub async fn administrator(
        &self,
        cluster: &str,
        lock: Option<&Fence>,
    ) -> Result<Nodes, AccessRefused> {
        let access = self
            .kubernetes
            .as_administrator(&self.cluster(cluster).await?)?;
        let leases = match lock {
            Some(lock) => vec![self.leader.clone(), lock.clone()],
            None => Vec::new(),
        };
        Ok(access.with_leases(leases))
    }
}

impl Machine {
    /// Reads the text of the configuration that the machine runs.
    pub(crate) async fn configuration_text(&self) -> Result<Option<Rendered>, ReadError> {
        Ok(self
            .connection
            .configuration()
            .await?
            .map(Rendered::of_text))
    }

    /// Reads the bootstrap manifests of a control plane. Fails until Talos has rendered them.
    pub async fn manifests(&self) -> Result<Vec<Value>, ReadError> {
        manifests(&self.connection).await
    }

    /// Reads the settings of the cluster's network from a control plane.
    pub async fn control_plane(&self) -> Result<ControlPlane, ReadError> {
        control_plane(&self.connection).await
    }
}

impl Fresh {
    /// Pulls the images of Kubernetes components onto the machine. A pull that this version of
    /// Talos does not support is skipped.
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
            if let Err(error) = pulled
                && error.kind() != Kind::Unsupported
            {
                return Err(failed_pull(&image, &error));
            }
        }
        Ok(())
    }
}

async fn manifests(connection: &Connection) -> Result<Vec<Value>, ReadError> {
    let manifests = connection.manifests().await?;
    if manifests.is_empty() {
        return Err(ReadError::new(
            Cause::NotReady,
            "the control plane has no manifests yet",
        ));
    }
    Ok(manifests)
}

/// Reads the settings of the cluster's network from the control plane at the other end of
/// `connection`.
pub async fn control_plane(connection: &Connection) -> Result<ControlPlane, ReadError> {
    let node = connection
        .node_name()
        .await?
        .filter(|name| ichor_crds::is_object_name(name))
        .ok_or_else(|| {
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
