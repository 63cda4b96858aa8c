//! Pauses the old requests and changes that a restore of etcd has brought back.
//!
//! A restore is recognized by the restore mark, a Lease that has a holder in every snapshot of
//! Ichor's own cluster. A new leader checks the mark before it starts any reconciler
//! [restores-start-nothing]. `ichor_core::backup::restored` decides the new statuses.

use crate::kit::live;
use crate::kit::status::{self, Reported};
use crate::runtime::clock;
use ichor_core::backup::restored::{self, MARK_LEASE, NEWER_CAS_KEY, NewerCas, newer_cas_secret};
use ichor_core::{InPart, Parsed};
use ichor_crds::{MachineReclaim, RETRY, TalosCluster, TalosMachine, TalosOperation};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde_json::json;
use std::time::Duration;

/// Time between two attempts to check for a restore and to pause the objects.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Sets or removes the restore mark, which is the holder of the Lease [`MARK_LEASE`].
pub async fn set_restore_mark(leases: &Api<Lease>, is_set: bool) -> Result<(), kube::Error> {
    let found = leases.get_opt(MARK_LEASE).await?;
    let mut lease = found.clone().unwrap_or_default();
    lease.metadata.name = Some(MARK_LEASE.to_owned());
    lease.spec.get_or_insert_default().holder_identity = is_set.then(|| "restore".to_owned());
    let params = PostParams::default();
    if found.is_some() {
        leases.replace(MARK_LEASE, &params, &lease).await?;
    } else {
        leases.create(&params, &lease).await?;
    }
    Ok(())
}

/// Pauses all unfinished requests and changes if the restore mark is set, and then removes the
/// mark. Retries until it has succeeded.
pub async fn pause_if_restored(client: &Client, namespace: &str) {
    while let Err(error) = Box::pin(try_pause_if_restored(client, namespace)).await {
        tracing::warn!(%error, "no reconciler starts until Ichor has checked for a restore of etcd");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn try_pause_if_restored(client: &Client, namespace: &str) -> Result<(), kube::Error> {
    let leases: Api<Lease> = Api::namespaced(client.clone(), namespace);
    let mut mark = leases.get_opt(MARK_LEASE).await?.unwrap_or_default();
    let spec = mark.spec.get_or_insert_default();
    if spec.holder_identity.as_deref().is_none_or(str::is_empty) {
        return Ok(());
    }
    tracing::warn!(
        "etcd was restored: unfinished requests and changes of machines wait for a person"
    );
    let now = clock::now();
    // The time is stored before the operations are listed. So a wipe that a file creates again is
    // either paused below, or marked as a copy by admission [git-repeats-nothing].
    spec.acquire_time = Some(MicroTime(now));
    leases
        .replace(MARK_LEASE, &PostParams::default(), &mark)
        .await?;
    let operations: Api<TalosOperation> = Api::namespaced(client.clone(), namespace);
    for operation in rewrite_statuses(client, namespace, |operation| {
        restored::operation(operation, now)
    })
    .await?
    {
        // A restored retry annotation would resume the operation that was just paused.
        if operation.annotations().contains_key(RETRY) {
            let removal = Patch::Merge(json!({"metadata": {"annotations": {RETRY: null}}}));
            operations
                .patch(&operation.name_any(), &PatchParams::default(), &removal)
                .await?;
        }
    }
    rewrite_statuses::<MachineReclaim>(client, namespace, |reclaim| {
        restored::reclaim(reclaim, now)
    })
    .await?;
    let machines: Vec<TalosMachine> =
        rewrite_statuses(client, namespace, restored::machine).await?;
    let cluster_status = |cluster: &TalosCluster| {
        let name = cluster.name_any();
        let members: Vec<_> = machines
            .iter()
            .filter(|machine| {
                let cluster_ref = machine.spec.cluster_ref.as_ref();
                cluster_ref.is_some_and(|reference| reference.name == name)
            })
            .collect();
        restored::cluster(cluster, &members)
    };
    rewrite_statuses(client, namespace, cluster_status).await?;
    record_newer_cas(client, namespace).await?;
    set_restore_mark(&leases, false).await
}

/// Records in each cluster's status the CAs that were rotated after the snapshot was taken. The
/// restore has left these CAs in a Secret.
async fn record_newer_cas(client: &Client, namespace: &str) -> Result<(), kube::Error> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    let api: Api<TalosCluster> = Api::namespaced(client.clone(), namespace);
    // The closure returns no new status, so this call only lists the clusters.
    for cluster in rewrite_statuses::<TalosCluster>(client, namespace, |_| None).await? {
        let secret = secrets
            .get_opt(&newer_cas_secret(&cluster.name_any()))
            .await?;
        let record = secret.and_then(|secret| secret.data?.remove(NEWER_CAS_KEY));
        let newer = record.and_then(|bytes| serde_json::from_slice::<NewerCas>(&bytes.0).ok());
        if let Some(new_status) = newer.and_then(|newer| newer.status(&cluster)) {
            status::put(&api, &cluster, new_status).await?;
        }
    }
    Ok(())
}

/// Lists all objects of a kind, and writes the status that `new_status` returns for each, if any.
/// Returns the objects as they were before the write. Objects that cannot be decoded are skipped,
/// because no reconciler acts on them.
async fn rewrite_statuses<K>(
    client: &Client,
    namespace: &str,
    new_status: impl Fn(&K) -> Option<K::Status>,
) -> Result<Vec<K>, kube::Error>
where
    K: Reported + InPart + Resource<Scope = NamespaceResourceScope>,
{
    let stored: Api<Parsed<K>> = Api::namespaced(client.clone(), namespace);
    let objects = live::list(&stored, None, Parsed::into_complete).await?;
    let api = Api::namespaced(client.clone(), namespace);
    for object in &objects {
        if let Some(new) = new_status(object) {
            status::put(&api, object, new).await?;
        }
    }
    Ok(objects)
}
