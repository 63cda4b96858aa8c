//! Finds the cluster that a command is about.

use super::error::bounded;
use anyhow::{Context as _, ensure};
use ichor_core::text::listed;
use ichor_crds::TalosCluster;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

/// Returns the cluster with this name, or else the only one.
pub async fn find_cluster(
    client: &Client,
    namespace: &str,
    name: Option<&str>,
) -> anyhow::Result<TalosCluster> {
    let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), namespace);
    if let Some(name) = name {
        let found = bounded("reading the cluster", clusters.get_opt(name)).await?;
        return found.with_context(|| {
            let list = super::text::ichor_command("cluster list", namespace);
            format!("TalosCluster {name} not found in namespace {namespace}. To list the clusters: {list}")
        });
    }
    let everything = ListParams::default();
    let all = bounded("reading the clusters", clusters.list(&everything)).await?;
    let mut all = all.items;
    let names: Vec<_> = all.iter().map(ResourceExt::name_any).collect();
    ensure!(
        names.len() < 2,
        "choose a cluster with --cluster: {}",
        listed(&names)
    );
    all.pop().with_context(|| {
        format!("there is no TalosCluster in namespace {namespace}; create one first")
    })
}
