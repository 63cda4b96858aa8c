//! Computes the edit that raises the versions in a cluster's spec to the versions that its machines
//! run. The edit is needed because an upgrade never changes the spec.

use crate::actions::api::cluster::approved_machines;
use ichor_core::cluster::skew::{Product, Running};
use ichor_core::common::version::is_older;
use ichor_crds::{TalosCluster, TalosClusterSpec};
use kube::Client;
use serde::Serialize;
use serde_json::{Value, json};

/// New versions for the spec of a cluster.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Edit {
    /// The version of Talos.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub talos_version: Option<String>,
    /// The version of Kubernetes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubernetes_version: Option<String>,
}

impl Edit {
    /// Writes the new versions into a spec.
    pub fn apply(&self, spec: &mut TalosClusterSpec) {
        if let Some(version) = &self.talos_version {
            spec.talos_version.clone_from(version);
        }
        if let Some(version) = &self.kubernetes_version {
            spec.kubernetes_version.clone_from(version);
        }
    }

    /// Returns the edit as a merge patch for the TalosCluster.
    pub fn patch(&self) -> Value {
        json!({"spec": self})
    }
}

/// Returns the Talos and Kubernetes versions that all machines of a cluster run. A version is left
/// out unless it is newer than the version in the spec. Machines with an upgrade hold are ignored.
pub async fn running_versions(client: &Client, cluster: &TalosCluster) -> anyhow::Result<Edit> {
    let machines = approved_machines(client, cluster).await?;
    let running: Vec<_> = machines
        .iter()
        .filter(|machine| !machine.has_upgrade_hold())
        .filter_map(Running::joined)
        .collect();
    let common_newer_version = |product, in_spec: &str| {
        let mut versions = running.iter().map(|machine| machine.version(product));
        let first = versions.next().flatten()?;
        let is_common = versions.all(|version| version == Some(first));
        (is_common && is_older(in_spec, first)).then(|| first.to_owned())
    };
    Ok(Edit {
        talos_version: common_newer_version(Product::Talos, &cluster.spec.talos_version),
        kubernetes_version: common_newer_version(
            Product::Kubernetes,
            &cluster.spec.kubernetes_version,
        ),
    })
}
