//! Access to the Kubernetes API of a cluster for a plan, with the rights of the user.

use crate::access::{KubernetesAccess, Managed, Nodes};
use crate::actions::credentials::bundle;
use crate::runtime::api_server::Roots;
use anyhow::Context as _;
use ichor_crds::TalosCluster;
use kube::{Client, ResourceExt as _};
use std::sync::Arc;
use std::time::Duration;

/// Time limit for reading the Pods or other objects of the cluster, whose API may be down.
pub const PODS: Duration = Duration::from_secs(5);

/// Connects to the endpoint of a cluster with a certificate from its secrets bundle.
pub async fn as_administrator(client: &Client, cluster: &TalosCluster) -> anyhow::Result<Nodes> {
    let bundle = bundle(client, cluster).await?;
    let managed = Managed {
        name: cluster.name_any(),
        object: Arc::new(cluster.clone().into()),
        bundle: Arc::new(bundle.context("you may not read the secrets bundle of the cluster")?),
    };
    let access = KubernetesAccess::new(client.clone(), Roots::default(), true);
    Ok(access.as_administrator(&managed)?)
}
