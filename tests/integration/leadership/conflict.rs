//! [one-bundle-per-cluster] [one-actor-per-machine]: two replicas may admit objects at the same moment that contradict each other. The
//! controller lets only one of them act, and the other one reports a conflict.

use crate::leadership::{exclude_from_webhooks, has_reason, replicas};
use anyhow::{Context, Result, ensure};
use ichor_crds::conditions::{READY, cluster, reclaim};
use ichor_crds::{ReclaimPhase, TalosCluster};
use ichor_ground::cluster::WITHOUT_WEBHOOK;
use ichor_ground::controller::{NAMESPACE, delete_leader_lease};
use ichor_ground::{ClusterSetup, Kubectl, Request, ensure_eq, eventually};
use ichor_simulator::NodeHandle;
use ichor_simulator::pki::Bundle;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::Api;
use kube::api::DeleteParams;
use serde_json::{Value, json};
use std::time::Duration;

fn talos_cluster(name: &str, secret: &str) -> Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
        "metadata": {"name": name, "namespace": NAMESPACE, "labels": {WITHOUT_WEBHOOK: "yes"}},
        "spec": {
            "endpoint": "https://127.0.0.1:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.2",
            "secretsBundleRef": {"name": secret}, "kubernetesAccess": "bundle",
        },
    })
}

fn machine_reclaim(name: &str, node: &NodeHandle, cluster: &str) -> Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "MachineReclaim",
        "metadata": {"name": name, "namespace": NAMESPACE, "labels": {WITHOUT_WEBHOOK: "yes"}},
        "spec": {"address": node.address().to_string(), "clusterRef": {"name": cluster}, "clusterCredentials": true},
    })
}

async fn store_bundle(kubectl: &Kubectl, name: &str, bundle: &Bundle) -> Result<()> {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": NAMESPACE},
        "stringData": {"bundle": bundle.yaml()?},
    });
    kubectl.apply(&secret.to_string()).await.map(drop)
}

/// Creates two objects without the webhooks, as if two replicas admitted them at the same moment. `used` is the Secret of another cluster.
async fn create_together(kubectl: &Kubectl, used: &str, objects: &[Value; 2]) -> Result<()> {
    exclude_from_webhooks(kubectl, true).await?;
    let refused = talos_cluster("refused", used).to_string();
    eventually("the API server to stop calling the webhooks", async || {
        let dry_run = ["create", "--dry-run=server", "-f", "-"];
        let output = kubectl.pipe(&dry_run, &refused).await?;
        Ok(output.ok.then_some(()))
    })
    .await?;
    let both = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    kubectl.apply(&both.to_string()).await.map(drop)
}

/// Returns the condition Ready of a cluster if it is about the current spec.
async fn ready(clusters: &Api<TalosCluster>, name: &str) -> Result<Condition> {
    let cluster = clusters.get(name).await?;
    let status = cluster.status.context("a status")?;
    ensure!(
        status.observed_generation == cluster.metadata.generation,
        "the status of {name} is not current"
    );
    let mut conditions = status.conditions.into_iter();
    let ready = conditions.find(|one| one.type_ == READY);
    ready.context("the condition Ready")
}

/// Waits until the condition Ready of a cluster has this reason.
async fn reports(clusters: &Api<TalosCluster>, name: &str, reason: &str) -> Result<()> {
    eventually(&format!("{name} to report {reason}"), async || {
        let ready = ready(clusters, name).await?;
        Ok((ready.reason == reason).then_some(()))
    })
    .await
}

/// Waits until one of two clusters is managed, and the other one is in conflict with it. Returns them in this order.
async fn settled<'a>(clusters: &Api<TalosCluster>, pair: [&'a str; 2]) -> Result<[&'a str; 2]> {
    eventually("one cluster to be in conflict with the other", async || {
        for [first, second] in [pair, [pair[1], pair[0]]] {
            let managed = ready(clusters, first).await?.reason == cluster::READY;
            let other = ready(clusters, second).await?;
            let names_it = other.message.contains(&format!("TalosCluster {first:?}"));
            if managed && other.reason == cluster::CONFLICT && names_it {
                return Ok(Some([first, second]));
            }
        }
        Ok(None)
    })
    .await
}

/// The second cluster is managed when the first one is deleted. It does not wait for the next attempt, which would be an hour later.
#[tokio::test]
async fn of_two_clusters_with_one_bundle_only_one_is_managed() -> Result<()> {
    let replicas = replicas(&[("--recheck-interval", "1h")]).await?;
    let leader = replicas.replica().await?;
    leader.leads().await?;
    let (alice, kubectl) = (replicas.operator("alice").await?, replicas.plane.kubectl());
    let clusters: Api<TalosCluster> = Api::namespaced(replicas.plane.client().await?, NAMESPACE);
    let other = replicas.cluster(&ClusterSetup::new("single")).await?;
    store_bundle(&kubectl, "pair", &Bundle::generate()?).await?;
    let pair = ["pair-b", "pair-a"];
    let both = pair.map(|name| talos_cluster(name, "pair"));
    create_together(&kubectl, "single-bundle", &both).await?;
    let [first, second] = settled(&clusters, pair).await?;

    let orphan = other.node("orphan-1")?;
    let request = Request::create(&alice, orphan.address(), second).await?;
    request
        .until("the request to wait for the secrets", |status| {
            has_reason(status, reclaim::SECRETS_BUNDLE_UNAVAILABLE)
        })
        .await?;
    ensure!(orphan.calls().is_empty(), "{:?}", orphan.calls());
    let delete = ["delete", "machinereclaim", &request.name, "-n", NAMESPACE];
    kubectl.run(&delete).await?;

    clusters.delete(first, &DeleteParams::default()).await?;
    reports(&clusters, second, cluster::READY).await?;
    exclude_from_webhooks(&kubectl, false).await
}

/// The older cluster gets the secrets last, while the store of the leader does not show yet that another cluster uses them. Neither this nor
/// a new leader changes which cluster is managed.
#[tokio::test]
async fn a_cluster_stays_managed_if_an_older_one_gets_its_secrets() -> Result<()> {
    let replicas = replicas(&[]).await?;
    let leader = replicas.replica().await?;
    leader.leads().await?;
    let kubectl = replicas.plane.kubectl();
    let clusters: Api<TalosCluster> = Api::namespaced(replicas.plane.client().await?, NAMESPACE);
    let bundle = Bundle::generate()?;
    // If both are created in the same second, the order of their names decides.
    let older = talos_cluster("copy-a", "late").to_string();
    kubectl.apply(&older).await?;
    reports(&clusters, "copy-a", cluster::SECRETS_BUNDLE_UNAVAILABLE).await?;

    let lag = Duration::from_secs(5);
    leader.interceptor.lag_watches("/talosclusters", lag);
    leader.cut();
    store_bundle(&kubectl, "early", &bundle).await?;
    let younger = talos_cluster("copy-b", "early").to_string();
    kubectl.apply(&younger).await?;
    reports(&clusters, "copy-b", cluster::READY).await?;
    store_bundle(&kubectl, "late", &bundle).await?;
    let pair = ["copy-b", "copy-a"];
    ensure_eq!(settled(&clusters, pair).await?, pair);

    replicas.kill(leader).await?;
    delete_leader_lease(&replicas.plane).await?;
    let next = replicas.replica().await?;
    next.leads().await?;
    // The new leader has judged a cluster when its status is about the new spec.
    let change = json!({"spec": {"driftPolicy": "warnOnly"}});
    for name in pair {
        let output = kubectl.merge("taloscluster", name, &change, &[]).await?;
        ensure!(output.ok, "{output:?}");
    }
    ensure_eq!(settled(&clusters, pair).await?, pair);
    Ok(())
}

/// The second request wipes nothing, even after the first one has ended.
#[tokio::test]
async fn of_two_requests_for_one_address_only_one_acts() -> Result<()> {
    let replicas = replicas(&[]).await?;
    let leader = replicas.replica().await?;
    leader.leads().await?;
    let kubectl = replicas.plane.kubectl();
    let cluster = replicas.cluster(&ClusterSetup::new("raced")).await?;
    let orphan = cluster.node("orphan-1")?;
    let both = ["raced-b", "raced-a"].map(|name| machine_reclaim(name, &orphan, "raced"));
    create_together(&kubectl, "raced-bundle", &both).await?;
    let [a, b] = ["raced-a", "raced-b"].map(|name| Request::named(&kubectl, name));
    let created = async |request: &Request| {
        let metadata = request.get().await?.metadata;
        anyhow::Ok(metadata.creation_timestamp)
    };
    // Usually, both were created in the same second, and the order of their names decides.
    let is_b_older = created(&b).await? < created(&a).await?;
    let (first, second) = if is_b_older { (b, a) } else { (a, b) };

    let refused = second.reaches(ReclaimPhase::Refused).await?;
    let text = refused.result.as_deref().unwrap_or_default();
    ensure!(
        has_reason(&refused, reclaim::CONFLICT) && text.contains(&first.name),
        "{refused:?}"
    );
    first.confirm_and_finish(orphan.uuid()).await?;
    let after = second.status().await?;
    ensure_eq!((after.phase, cluster.resets()), (ReclaimPhase::Refused, 1));
    exclude_from_webhooks(&kubectl, false).await
}

/// The machine of the older request is inspected last. Only then, both requests are known to have the same UUID.
#[tokio::test]
async fn a_request_ends_if_an_older_one_has_the_same_machine() -> Result<()> {
    let replicas = replicas(&[]).await?;
    let leader = replicas.replica().await?;
    leader.leads().await?;
    let kubectl = replicas.plane.kubectl();
    let setup = ClusterSetup {
        orphans: 2,
        adjust: |node| {
            if node.name.contains("orphan") {
                node.uuid = Some("6b0e8d7c-1111-4222-8333-0123456789ab".to_owned());
            }
        },
        ..ClusterSetup::new("board")
    };
    let cluster = replicas.cluster(&setup).await?;
    let (one, other) = (cluster.node("orphan-1")?, cluster.node("orphan-2")?);
    one.power_off();
    let [older, younger] = ["board-a", "board-b"].map(|name| Request::named(&kubectl, name));
    let create = async |request: &Request, node: &NodeHandle| {
        let object = machine_reclaim(&request.name, node, "board");
        kubectl.apply(&object.to_string()).await
    };
    create(&older, &one).await?;
    older
        .until("the machine to be unreachable", |status| {
            has_reason(status, reclaim::UNREACHABLE)
        })
        .await?;
    create(&younger, &other).await?;
    younger.inspected().await?;
    one.power_on();
    let refused = younger.reaches(ReclaimPhase::Refused).await?;
    ensure!(has_reason(&refused, reclaim::CONFLICT), "{refused:?}");
    older.inspected().await?;
    ensure_eq!(cluster.resets(), 0);
    Ok(())
}
