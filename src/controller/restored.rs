//! Keeps objects that a restore of etcd has turned back in time from acting (`ichor_core::backup::restored`). A new leader does this before it starts
//! any reconciler [restores-start-nothing].

use crate::kit::live;
use crate::kit::status::{self, Reported};
use crate::runtime::clock;
use ichor_core::backup::restored::{self, MARK, NEWER_CAS_KEY, NewerCas, newer_cas_secret};
use ichor_core::{InPart, Parsed};
use ichor_crds::{MachineReclaim, RETRY, TalosCluster, TalosMachine, TalosOperation};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde_json::json;
use std::time::Duration;

/// Time between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Sets or removes the mark of a restore.
pub async fn mark(leases: &Api<Lease>, is_set: bool) -> Result<(), kube::Error> {
    let found = leases.get_opt(MARK).await?;
    let mut lease = found.clone().unwrap_or_default();
    lease.metadata.name = Some(MARK.to_owned());
    lease.spec.get_or_insert_default().holder_identity = is_set.then(|| "restore".to_owned());
    match found {
        Some(_) => leases
            .replace(MARK, &PostParams::default(), &lease)
            .await
            .map(drop),
        None => leases
            .create(&PostParams::default(), &lease)
            .await
            .map(drop),
    }
}

/// Returns when there is no mark, or when all objects are held.
pub async fn hold(client: &Client, namespace: &str) {
    while let Err(error) = Box::pin(hold_all(client, namespace)).await {
        tracing::warn!(%error, "no reconciler starts until Ichor has checked for a restore of etcd");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn hold_all(client: &Client, namespace: &str) -> Result<(), kube::Error> {
    let leases: Api<Lease> = Api::namespaced(client.clone(), namespace);
    let holder = leases
        .get_opt(MARK)
        .await?
        .and_then(|it| it.spec?.holder_identity);
    if holder.is_none_or(|it| it.is_empty()) {
        return Ok(());
    }
    tracing::warn!(
        "etcd was restored: unfinished requests and changes of machines wait for a person"
    );
    let now = clock::now();
    let operations: Api<TalosOperation> = Api::namespaced(client.clone(), namespace);
    for operation in rewrite(client, namespace, |it| restored::operation(it, now)).await? {
        if operation.annotations().contains_key(RETRY) {
            let removal = Patch::Merge(json!({"metadata": {"annotations": {RETRY: null}}}));
            operations
                .patch(&operation.name_any(), &PatchParams::default(), &removal)
                .await?;
        }
    }
    rewrite::<MachineReclaim>(client, namespace, |it| restored::reclaim(it, now)).await?;
    let machines: Vec<TalosMachine> = rewrite(client, namespace, restored::machine).await?;
    let of_cluster = |cluster: &TalosCluster| {
        let its = machines.iter().filter(|it| {
            it.spec
                .cluster_ref
                .as_ref()
                .is_some_and(|it| it.name == cluster.name_any())
        });
        restored::cluster(cluster, &its.collect::<Vec<_>>())
    };
    rewrite(client, namespace, of_cluster).await?;
    take_newer_cas(client, namespace).await?;
    mark(&leases, false).await
}

/// Records the CAs that were rotated after the snapshot, which the restore has left in a Secret.
async fn take_newer_cas(client: &Client, namespace: &str) -> Result<(), kube::Error> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let api: Api<TalosCluster> = Api::namespaced(client.clone(), namespace);
    for cluster in rewrite::<TalosCluster>(client, namespace, |_| None).await? {
        let secret = secrets
            .get_opt(&newer_cas_secret(&cluster.name_any()))
            .await?;
        let record = secret.and_then(|it| it.data?.remove(NEWER_CAS_KEY));
        let newer = record.and_then(|it| serde_json::from_slice::<NewerCas>(&it.0).ok());
        if let Some(new) = newer.and_then(|it| it.status(&cluster)) {
            status::put(&api, &cluster, new).await?;
        }
    }
    Ok(())
}

/// Writes the new statuses of all objects of a kind, and returns the objects. No reconciler acts on one that cannot be decoded.
async fn rewrite<K>(
    client: &Client,
    namespace: &str,
    new: impl Fn(&K) -> Option<K::Status>,
) -> Result<Vec<K>, kube::Error>
where
    K: Reported + InPart + Resource<Scope = NamespaceResourceScope>,
{
    let stored: Api<Parsed<K>> = Api::namespaced(client.clone(), namespace);
    let (all, api) = (
        live::list(&stored, None, Parsed::into_complete).await?,
        Api::namespaced(client.clone(), namespace),
    );
    for object in &all {
        if let Some(new) = new(object) {
            status::put(&api, object, new).await?;
        }
    }
    Ok(all)
}
