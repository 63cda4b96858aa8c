//! [read-every-page] [recover-watches] (kube#1524, #1882): lists with many pages are complete, and the controller recovers from broken and
//! expired watches.

use crate::leadership::replicas;
use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt};
use ichor_crds::{ReclaimPhase, TalosCluster};
use ichor_ground::cluster::WITHOUT_WEBHOOK;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::wait::within;
use ichor_ground::{ClusterSetup, Request, ensure_eq, eventually};
use kube::Api;
use kube::api::{DeleteParams, ListParams, PostParams};
use serde_json::json;
use std::time::Duration;

/// All connections are closed, and every new watch is answered with 410 Expired. The controller still sees new requests.
#[tokio::test]
async fn broken_and_expired_watches_are_restarted() -> Result<()> {
    let replicas = replicas(&[]).await?;
    let alice = replicas.operator("alice").await?;
    let leader = replicas.replica().await?;
    leader.leads().await?;
    let setup = ClusterSetup {
        orphans: 3,
        ..ClusterSetup::new("cut")
    };
    let cluster = replicas.cluster(&setup).await?;
    for (short, expired) in [("orphan-1", 0), ("orphan-2", 0), ("orphan-3", 3)] {
        if short != "orphan-1" {
            leader.interceptor.expire_watches(expired);
            leader.cut();
        }
        let node = cluster.node(short)?;
        let request = Request::create(&alice, node.address(), "cut").await?;
        request.inspected().await?;
    }
    ensure!(
        leader.interceptor.watches_to_expire() == 0,
        "not all three watches were answered with 410"
    );
    ensure!(leader.controller.leads().await?);
    Ok(())
}

/// Every watch stays open without sending events, as on a dead connection. The client restarts a watch after the maximum duration that the
/// API server allows, and then sees the changes.
#[tokio::test]
async fn silent_watches_are_restarted() -> Result<()> {
    let replicas = replicas(&[]).await?;
    let alice = replicas.operator("alice").await?;
    let leader = replicas.replica().await?;
    leader.leads().await?;
    let cluster = replicas.cluster(&ClusterSetup::new("dead")).await?;
    leader.interceptor.set(None);
    leader.interceptor.silence_watches(true);
    leader.cut();
    eventually("three watches without events", async || {
        // There are more than three, and they start again in any order.
        let has_requests = leader.interceptor.watches("/machinereclaims");
        Ok((has_requests && leader.interceptor.silent_watches() >= 3).then_some(()))
    })
    .await?;
    leader.interceptor.silence_watches(false);
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), "dead").await?;
    ensure!(request.status().await?.phase == ReclaimPhase::Pending);
    // The API server ends a watch after a minute, and the client waits 15 seconds longer.
    within(
        Duration::from_mins(2),
        "the controller to see the request",
        async || {
            let phase = request.status().await?.phase;
            Ok((phase == ReclaimPhase::AwaitingConfirmation).then_some(()))
        },
    )
    .await?;
    ensure!(leader.controller.leads().await?);
    Ok(())
}

#[tokio::test]
async fn a_list_of_three_pages_is_complete() -> Result<()> {
    every_cluster_gets_a_status(120).await
}

#[tokio::test]
async fn a_list_of_1200_objects_is_complete() -> Result<()> {
    every_cluster_gets_a_status(1200).await
}

/// The clusters exist before the controller starts, stored without the webhook. Each gets a status, so no page was skipped.
async fn every_cluster_gets_a_status(count: usize) -> Result<()> {
    let replicas = replicas(&[("--recheck-interval", "1h")]).await?;
    let clusters: Api<TalosCluster> = Api::namespaced(replicas.plane.client().await?, NAMESPACE);
    crate::leadership::exclude_from_webhooks(&replicas.plane.kubectl(), true).await?;
    let store = |number: usize| {
        let clusters = clusters.clone();
        async move {
            let cluster = serde_json::from_value(json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
                "metadata": {"name": format!("many-{number}"), "namespace": NAMESPACE, "labels": {"many": "yes", WITHOUT_WEBHOOK: "yes"}},
                "spec": {
                    "endpoint": "https://127.0.0.1:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.2",
                    "secretsBundleRef": {"name": "none"}, "kubernetesAccess": "bundle",
                },
            }))?;
            clusters.create(&PostParams::default(), &cluster).await?;
            anyhow::Ok(())
        }
    };
    // The first cluster is admitted when the API server has applied the change of the webhooks.
    eventually("the API server to stop calling the webhooks", async || {
        Ok(store(0).await.ok())
    })
    .await?;
    futures::stream::iter((1..count).map(store))
        .buffer_unordered(16)
        .try_collect::<()>()
        .await?;

    let leader = replicas.replica().await?;
    let many = ListParams::default().labels("many=yes");
    within(Duration::from_mins(5), "all statuses", async || {
        // A list of all clusters needs much processor time, so it is not repeated often.
        tokio::time::sleep(Duration::from_secs(2)).await;
        let seen = clusters.list(&many).await?;
        let judged = seen.items.iter().filter(|one| one.status.is_some()).count();
        Ok((judged == count).then_some(()))
    })
    .await?;
    ensure!(leader.controller.leads().await?);
    // The API server gives a request one minute, in which a busy machine cannot delete the whole collection.
    let how = DeleteParams::default();
    futures::stream::iter(0..count)
        .map(async |number| {
            clusters
                .delete(&format!("many-{number}"), &how)
                .await
                .map(drop)
        })
        .buffer_unordered(16)
        .try_collect::<()>()
        .await?;
    eventually("the deletion of the clusters", async || {
        Ok(clusters.list(&many).await?.items.is_empty().then_some(()))
    })
    .await?;
    crate::leadership::exclude_from_webhooks(&replicas.plane.kubectl(), false).await
}

/// [read-live-before-acting] (CACPPT e0041f6, k0smotron#1535, omni 5c67c7c9): the caches are five seconds behind. A machine that was just
/// approved is not treated as an orphan, and a machine is reset only once.
#[tokio::test]
async fn decisions_do_not_rely_on_an_outdated_cache() -> Result<()> {
    let replicas = replicas(&[]).await?;
    let alice = replicas.operator("alice").await?;
    let leader = replicas.replica().await?;
    leader.leads().await?;
    let setup = ClusterSetup {
        orphans: 2,
        ..ClusterSetup::new("lagging")
    };
    let cluster = replicas.cluster(&setup).await?;
    let (one, two) = (cluster.node("orphan-1")?, cluster.node("orphan-2")?);
    let wiped = Request::create(&alice, one.address(), "lagging").await?;
    let kept = Request::create(&alice, two.address(), "lagging").await?;
    wiped.inspected().await?;
    kept.inspected().await?;

    leader.interceptor.lag_watches("", Duration::from_secs(5));
    leader.cut();
    // During a reclaim, admission refuses the approval. It is stored without the webhook.
    let kubectl = replicas.plane.kubectl();
    crate::leadership::exclude_from_webhooks(&kubectl, true).await?;
    eventually("the approval to be stored", async || {
        cluster
            .approve_without_webhook("orphan-2", "worker")
            .await
            .map(Some)
    })
    .await?;
    crate::leadership::exclude_from_webhooks(&kubectl, false).await?;
    kept.confirm(two.uuid()).await?;
    wiped.confirm(one.uuid()).await?;
    let refused = kept.reaches(ReclaimPhase::Refused).await?;
    let text = refused.result.unwrap_or_default();
    ensure!(text.contains("Remove node"), "{text}");
    wiped.reaches(ReclaimPhase::Done).await?;
    ensure_eq!((cluster.resets(), one.in_maintenance()), (1, true));
    Ok(())
}

/// [ca-decides]: the cache does not contain the cluster yet. Its machine is still recognised, and the inspection does not change before the
/// reset.
#[tokio::test]
async fn a_machine_is_recognised_if_its_cluster_is_not_in_the_cache_yet() -> Result<()> {
    let replicas = replicas(&[]).await?;
    let alice = replicas.operator("alice").await?;
    let leader = replicas.replica().await?;
    leader.leads().await?;
    leader
        .interceptor
        .lag_watches("/talosclusters", Duration::from_secs(10));
    leader.cut();
    let cluster = replicas.cluster(&ClusterSetup::new("new")).await?;
    let orphan = cluster.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), "new").await?;
    let seen = request.inspected().await?;
    ensure!(seen.managed_cluster.as_deref() == Some("new"), "{seen:?}");
    request.confirm(orphan.uuid()).await?;
    request.reaches(ReclaimPhase::Done).await?;
    Ok(())
}
