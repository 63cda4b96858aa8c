//! [steady-state-writes-nothing] (kube#354): nothing is written in a steady state. [isolate-undecodable-objects] (kube#774,
//! linkerd2#14844): an object that cannot be decoded does not affect others.

use crate::leadership::{discover, replicas};
use anyhow::{Result, ensure};
use ichor::runtime::clock;
use ichor_crds::ReclaimPhase;
use ichor_crds::conditions::reclaim as reason;
use ichor_ground::cluster::WITHOUT_WEBHOOK;
use ichor_ground::controller::{NAMESPACE, delete_leader_lease};
use ichor_ground::proxy::Seen;
use ichor_ground::{ClusterSetup, GroundCluster, Kubectl, Request, eventually};
use ichor_simulator::{Action, Fault};
use serde_json::{Value, json};
use std::time::Duration;

/// Time without writes. It includes sixty rechecks and three hundred readings with the test intervals.
const IDLE: Duration = Duration::from_mins(1);

/// Creates a request for a machine of `cluster` and waits until a condition has this reason.
async fn waiting(
    alice: &Kubectl,
    cluster: &GroundCluster,
    short: &str,
    reason: &str,
    typed: Option<&str>,
) -> Result<Request> {
    let node = cluster.node(short)?;
    let request = Request::create(alice, node.address(), &cluster.name).await?;
    if let Some(typed) = typed {
        request.inspected().await?;
        request.confirm(typed).await?;
    }
    let what = format!("{short} to be at {reason}");
    request
        .until(&what, |status| {
            crate::leadership::has_reason(status, reason)
        })
        .await?;
    Ok(request)
}

/// Time without writes before the measurement starts. It includes some rechecks.
const SETTLED: Duration = Duration::from_secs(5);

/// There is one request for each reason to wait: a user, a machine without power, a wrong UUID, the disruption lock, a machine that does
/// not return, and a Kubernetes API. Approved machines are read again, and discovery finds a pending one again.
/// For a minute, only the leader's lease is written.
#[tokio::test]
async fn only_the_lease_is_written_in_a_steady_state() -> Result<()> {
    let flags = [("--reclaim-overdue", "3s")];
    let mut replicas = replicas(&flags).await?;
    let alice = replicas.operator("alice").await?;
    let mut leader = replicas.replica().await?;
    let setup = ClusterSetup {
        control_planes: 3,
        orphans: 5,
        orphan_control_planes: 1,
        ..ClusterSetup::new("steady")
    };
    let cluster = replicas.cluster(&setup).await?;
    let away = cluster.node("orphan-5")?;
    away.fault(Fault::on("Reset", Action::LoseAnswer));
    away.hold_restart(true);
    let overdue = Request::create(&alice, away.address(), "steady").await?;
    overdue.inspected().await?;
    overdue.confirm(away.uuid()).await?;
    overdue
        .until("the condition Overdue", |status| {
            crate::leadership::has_reason(status, reason::OVERDUE)
        })
        .await?;
    // A request that waits for a Kubernetes API ends when it is overdue, so the time is extended from here on.
    replicas.terminate(&mut leader).await?;
    replicas.options = replicas.options.with("--reclaim-overdue", "1h");
    replicas.options = replicas.options.with("--machine-probe-interval", "10s");
    let leader = replicas.replica().await?;
    leader.leads().await?;

    let done = cluster.node("orphan-1")?;
    Request::create(&alice, done.address(), "steady")
        .await?
        .confirm_and_finish(done.uuid())
        .await?;
    discover(&cluster, &done).await?;
    let dark = cluster.node("orphan-3")?;
    dark.power_off();
    take_lock(&replicas.plane.kubectl(), "steady").await?;
    let remote = ClusterSetup {
        access: "bundle",
        ..ClusterSetup::new("unanswered")
    };
    let remote = replicas.cluster(&remote).await?;
    let nowhere = json!({"spec": {"endpoint": "https://127.0.0.1:1"}});
    let kubectl = replicas.plane.kubectl();
    let moved = kubectl.merge("taloscluster", "unanswered", &nowhere, &[]);
    ensure!(moved.await?.ok, "the endpoint did not change");

    let wrong = "11111111-2222-4333-8444-555555555555";
    let locked = cluster.node("orphan-cp-1")?.uuid().to_owned();
    let wiped = remote.node("orphan-1")?.uuid().to_owned();
    for (cluster, short, reason, typed) in [
        (&cluster, "orphan-2", reason::AWAITING_CONFIRMATION, None),
        (&cluster, "orphan-3", reason::UNREACHABLE, None),
        (&cluster, "orphan-4", reason::UUID_MISMATCH, Some(wrong)),
        (
            &cluster,
            "orphan-cp-1",
            reason::CLUSTER_LOCK_HELD,
            Some(locked.as_str()),
        ),
        (
            &remote,
            "orphan-1",
            reason::KUBERNETES_UNAVAILABLE,
            Some(wiped.as_str()),
        ),
    ] {
        waiting(&alice, cluster, short, reason, typed).await?;
    }

    // Events about the last changes may still be written.
    eventually("the last writes", async || {
        leader.interceptor.set(None);
        tokio::time::sleep(SETTLED).await;
        let quiet = leader
            .interceptor
            .writes()
            .iter()
            .all(Seen::is_leader_lease);
        Ok(quiet.then_some(()))
    })
    .await?;
    leader.interceptor.set(None);
    done.forget_calls();
    tokio::time::sleep(IDLE).await;
    ensure!(!done.calls().is_empty(), "discovery did not run");
    let (renewals, others): (Vec<_>, Vec<_>) = leader
        .interceptor
        .writes()
        .into_iter()
        .partition(Seen::is_leader_lease);
    let others: Vec<String> = others.iter().map(Seen::label).collect();
    ensure!(others.is_empty(), "written while idle: {others:?}");
    ensure!(
        renewals.len() >= 10,
        "the leader renewed its lease only {} times",
        renewals.len()
    );
    ensure!(!overdue.status().await?.phase.is_final());
    Ok(())
}

/// Takes the disruption lock of a cluster for an hour with an unknown holder.
async fn take_lock(kubectl: &Kubectl, cluster: &str) -> Result<()> {
    let now = clock::now();
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": format!("ichor-disruption-{cluster}"), "namespace": NAMESPACE},
        "spec": {
            "holderIdentity": "person/alice elsewhere", "leaseDurationSeconds": 3600,
            "acquireTime": format!("{now:.6}"), "renewTime": format!("{now:.6}"),
        },
    });
    kubectl.apply(&lease.to_string()).await.map(drop)
}

/// Kinds with the fields that must keep their schemas, because they are selectable.
fn kinds() -> [(&'static str, Value); 2] {
    let text = || json!({"type": "string"});
    let open = |properties: Value| json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true, "properties": properties});
    let reclaim = json!({"spec": open(json!({"address": text(), "confirmUUID": text()}))});
    let machine = json!({
        "spec": open(json!({"clusterRef": open(json!({"name": text()})), "hostname": text(), "endpoint": text(), "network": open(json!({"addressing": text()}))})),
        "status": open(json!({"observedEndpoint": text(), "nodeName": text()})),
    });
    [
        ("crd/machinereclaims.ichor.maesh.dev", open(reclaim)),
        ("crd/talosmachines.ichor.maesh.dev", open(machine)),
    ]
}

/// Relaxes the schemas of the kinds, to store objects of a newer or older version. The webhook would refuse objects that it cannot decode,
/// but it did not exist when they were stored. Returns the previous schemas.
async fn widen(kubectl: &Kubectl) -> Result<Vec<(&'static str, Value)>> {
    let mut before = Vec::new();
    for (kind, anything) in kinds() {
        let text = kubectl.run(&["get", kind, "-o", "json"]).await?;
        let mut found: Value = serde_json::from_str(&text)?;
        let schema = found["spec"]["versions"][0]["schema"]["openAPIV3Schema"].take();
        before.push((kind, schema));
        replace_schema(kubectl, kind, &anything).await?;
    }
    crate::leadership::exclude_from_webhooks(kubectl, true).await?;
    Ok(before)
}

/// Restores the schemas after [`widen`].
async fn narrow(kubectl: &Kubectl, before: &[(&str, Value)]) -> Result<()> {
    for (kind, schema) in before {
        replace_schema(kubectl, kind, schema).await?;
    }
    crate::leadership::exclude_from_webhooks(kubectl, false).await
}

async fn replace_schema(kubectl: &Kubectl, kind: &str, schema: &Value) -> Result<()> {
    let operations = json!([{"op": "replace", "path": "/spec/versions/0/schema/openAPIV3Schema", "value": schema}]);
    let operations = operations.to_string();
    let args = ["patch", kind, "--type=json", "-p", &operations];
    kubectl.run(&args).await.map(drop)
}

fn unreadable(kind: &str, name: &str) -> Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": kind,
        "metadata": {"name": name, "namespace": NAMESPACE, "labels": {WITHOUT_WEBHOOK: "yes"}},
        "spec": {"address": "nowhere", "clusterCredentials": "perhaps", "identity": "none", "approval": {"by": "nobody"}},
    })
}

async fn expect_event(kubectl: &Kubectl, name: &str) -> Result<()> {
    let of_object = format!("--field-selector=involvedObject.name={name},reason=Undecodable");
    let events = ["get", "events", "-n", NAMESPACE, &of_object, "-o", "name"];
    eventually(&format!("an Event about {name}"), async || {
        let events = kubectl.run(&events).await?;
        Ok((!events.trim().is_empty()).then_some(()))
    })
    .await
}

/// There are undecodable objects at the start and later. Other machines are reclaimed, and each undecodable object gets an Event.
#[tokio::test]
async fn an_undecodable_object_gets_an_event_and_does_not_affect_others() -> Result<()> {
    let replicas = replicas(&[]).await?;
    let alice = replicas.operator("alice").await?;
    let leader = replicas.replica().await?;
    let kubectl = replicas.plane.kubectl();
    let setup = ClusterSetup {
        orphans: 2,
        ..ClusterSetup::new("unreadable")
    };
    let cluster = replicas.cluster(&setup).await?;
    let before = widen(&kubectl).await?;
    let store = async |kind: &str, name: &str| {
        let object = unreadable(kind, name).to_string();
        eventually("the object to be stored", async || {
            kubectl.apply(&object).await.map(Some)
        })
        .await?;
        expect_event(&kubectl, name).await
    };
    store("MachineReclaim", "bad-request").await?;
    store("TalosMachine", "bad-machine").await?;
    let finish = async |short: &str| {
        let node = cluster.node(short)?;
        let request = Request::create(&alice, node.address(), "unreadable").await?;
        request.confirm_and_finish(node.uuid()).await?;
        anyhow::Ok(())
    };
    finish("orphan-1").await?;

    replicas.kill(leader).await?;
    delete_leader_lease(&replicas.plane).await?;
    let next = replicas.replica().await?;
    next.leads().await?;
    // An undecodable request with a recorded reset may concern any machine, so no reset is sent while it exists.
    let recorded = json!({"status": {"phase": "Draining", "reset": {"bootID": "boot-1"}}});
    let as_controller = [
        "--subresource=status",
        "--as=system:serviceaccount:ichor-system:ichor-controller",
        "--as-group=system:masters",
    ];
    let output = kubectl.merge("machinereclaim", "bad-request", &recorded, &as_controller);
    let output = output.await?;
    ensure!(output.ok, "{output:?}");
    let node = cluster.node("orphan-2")?;
    let request = Request::create(&alice, node.address(), "unreadable").await?;
    request.inspected().await?;
    request.confirm(node.uuid()).await?;
    request
        .until("the condition about the undecodable request", |status| {
            let mut all = status.conditions.iter();
            all.any(|one| {
                one.message
                    .contains("kubectl delete machinereclaim bad-request")
            })
        })
        .await?;
    ensure!(cluster.resets() == 1);
    kubectl
        .run(&["delete", "machinereclaim", "bad-request", "-n", NAMESPACE])
        .await?;
    request.reaches(ReclaimPhase::Done).await?;
    ensure!(cluster.resets() == 2);
    // Undecodable machines count as approved, also in the policies.
    let abandon = format!("{}=true", ichor_crds::ABANDON);
    let machine = ["talosmachine", "bad-machine", "-n", NAMESPACE];
    kubectl
        .run(&[&["annotate"][..], &machine, &[abandon.as_str()]].concat())
        .await?;
    kubectl.run(&[&["delete"][..], &machine].concat()).await?;
    narrow(&kubectl, &before).await
}
