//! Finds and creates TalosClusters, and lists their approved machines.

use crate::actions::api::bundle::CONTENT;
use crate::actions::api::creation::{self, Caller, Fate, NotCreated};
use crate::actions::api::error::bounded;
use crate::actions::api::object::{self, of_cluster};
use crate::actions::text::{ichor_command, not_found};
use anyhow::{Context as _, ensure};
use ichor_core::common::text::listed;
use ichor_crds::{TalosCluster, TalosMachine};
use k8s_openapi::api::core::v1::Secret;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

/// Returns the cluster with this name. Without a name, returns the only cluster in the namespace.
pub async fn find_cluster(
    client: &Client,
    namespace: &str,
    name: Option<&str>,
) -> anyhow::Result<TalosCluster> {
    let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), namespace);
    if let Some(name) = name {
        let found = bounded("reading the cluster", clusters.get_opt(name)).await?;
        return found.with_context(|| not_found("TalosCluster", name, namespace));
    }
    let everything = ListParams::default();
    let mut existing = bounded("reading the clusters", clusters.list(&everything))
        .await?
        .items;
    let names: Vec<_> = existing.iter().map(ResourceExt::name_any).collect();
    ensure!(
        names.len() < 2,
        "choose a cluster with --cluster: {}",
        listed(&names)
    );
    existing.pop().with_context(|| {
        format!("there is no TalosCluster in namespace {namespace}; create one first")
    })
}

/// Fails if there is a cluster with this name.
pub async fn refuse_existing(client: &Client, namespace: &str, name: &str) -> anyhow::Result<()> {
    let clusters: Api<TalosCluster> = Api::namespaced(client.clone(), namespace);
    let found = bounded("reading the cluster", clusters.get_metadata_opt(name)).await?;
    ensure!(
        found.is_none(),
        "TalosCluster {name} already exists, and was not changed. To see it: {}",
        ichor_command(&format!("cluster show {name}"), namespace)
    );
    Ok(())
}

/// Creates a cluster and the Secret with its secrets bundle.
///
/// The Secret is created first, because admission reads it. If the cluster was certainly not
/// created, the Secret is deleted again.
pub async fn create_cluster(
    client: &Client,
    secret: &Secret,
    cluster: &TalosCluster,
    caller: &mut impl Caller,
) -> Result<TalosCluster, Box<NotCreated>> {
    let stored = creation::store(client, secret, CONTENT, caller).await?;
    // The Secret has a random name, so a cluster that refers to it was created by this call.
    let is_own =
        |found: &TalosCluster| found.spec.secrets_bundle_ref == cluster.spec.secrets_bundle_ref;
    match creation::create(client, cluster, is_own, caller).await {
        Err(mut failure) if failure.fate == Fate::Refused => {
            failure.fate = Fate::Abandoned;
            failure.secret = Some(creation::discard(stored, caller).await);
            Err(failure)
        }
        created => created,
    }
}

/// Returns the approved machines of a cluster.
pub async fn approved_machines(
    client: &Client,
    cluster: &TalosCluster,
) -> anyhow::Result<Vec<TalosMachine>> {
    let namespace = cluster.namespace().unwrap_or_default();
    let selector = of_cluster(&cluster.name_any());
    let stored = object::list::<TalosMachine>(client, &namespace, &selector).await?;
    Ok(stored
        .iter()
        .filter_map(object::parsed::<TalosMachine>)
        .filter(|machine| machine.is_approved())
        .map(|machine| machine.object().clone())
        .collect())
}
