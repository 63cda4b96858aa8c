//! Tests that no change begins while Ichor's namespace is being deleted, however long that takes.

use super::conflicts::configured;
use super::reasons::{NAME, PATCH, create, objects, refuse, start, wait_for_readings};
use super::{registered_in, set_spec};
use crate::common;
use crate::machines::NewCluster;
use anyhow::{Result, ensure};
use ichor_crds::conditions::machine::{CONVERGED, REBOOT_REQUIRED};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ControlPlane, Controller, World, ensure_eq};
use ichor_simulator::Fault;
use k8s_openapi::api::core::v1::{Namespace, Node};
use kube::Api;
use kube::api::{DeleteParams, PostParams};
use serde_json::json;

/// The status code of gRPC.
const UNAVAILABLE: i32 = 14;

/// [removal-changes-no-machine]
#[tokio::test]
async fn nothing_begins_while_the_namespace_is_being_deleted() -> Result<()> {
    // A deletion cannot be taken back, so no other test can use this control plane.
    let (plane, options) = World::without_controller(common::ichor()).await?;
    let options = options
        .with("--machine-watch-interval", "500ms")
        .with("--machine-probe-interval", "1s");
    let controller = Controller::start(&plane, &options).await?;
    let cluster = start(&plane, ["cp", "late"].into_iter(), registered_in(&plane)?).await?;
    let checked = Box::pin(check(&plane, &cluster)).await;
    checked.map_err(|error| controller.explain(&error))
}

async fn check(plane: &ControlPlane, cluster: &NewCluster) -> Result<()> {
    let (cp, late) = (cluster.fleet.node("cp")?, cluster.fleet.node("late")?);
    let kubectl = plane.kubectl();
    let set_patch = async |patch: String| {
        set_spec(&kubectl, "talosconfigpatch", NAME, &json!({"patch": patch})).await
    };
    let set_policy = async |policy: Option<&str>| {
        let spec = json!({"rebootPolicy": policy, "kubernetesAccess": "self"});
        set_spec(&kubectl, "taloscluster", NAME, &spec).await?;
        cluster.observed().await
    };
    late.fault(Fault::always(refuse(UNAVAILABLE)));
    create(&kubectl, objects(cluster)?, cluster.fleet.nodes()).await?;
    cluster.gets_reason(&cp, CONVERGED).await?;
    set_patch(PATCH.replace("KEPT_SETTING", "STAGED")).await?;
    cluster.gets_reason(&cp, REBOOT_REQUIRED).await?;
    // A free lock, as after an earlier reboot. Kubernetes would refuse a new one.
    let lock = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": format!("ichor-disruption-{NAME}"), "namespace": NAMESPACE},
    });
    kubectl.apply(&lock.to_string()).await?;

    begin_deletion(plane).await?;
    cp.forget_calls();
    let is_left_alone = async |node, change: &str| {
        wait_for_readings(&[node], 4).await?;
        ensure!(configured(node) == 0, "{change} was sent");
        Ok(())
    };

    set_policy(Some("rolling")).await?;
    cluster
        .wait_for_message(&cp, "could not start its operation")
        .await?;
    let nodes: Api<Node> = Api::all(plane.client().await?);
    let spec = nodes.get(cp.name()).await?.spec.unwrap_or_default();
    ensure_eq!(spec.unschedulable, None);
    ensure_eq!(cluster.calls("Reboot"), [0, 0]);
    set_policy(None).await?;

    let stage = json!({"accept": [cluster.stage_acceptance(&cp).await?]});
    set_spec(&kubectl, "taloscluster", NAME, &stage).await?;
    cluster.observed().await?;
    is_left_alone(&cp, "a change for the next boot").await?;
    set_patch(PATCH.replace("vm.kept", "vm.other")).await?;
    is_left_alone(&cp, "a change without a reboot").await?;
    late.clear_faults();
    is_left_alone(&late, "a first configuration").await
}

/// Without its own finalizer, Kubernetes does not empty the namespace. Another finalizer keeps it.
async fn begin_deletion(plane: &ControlPlane) -> Result<()> {
    let namespaces: Api<Namespace> = Api::all(plane.client().await?);
    let mut own = namespaces.get(NAMESPACE).await?;
    own.spec = None;
    own.metadata.finalizers = Some(vec!["example.com/keep".to_owned()]);
    namespaces
        .replace_subresource("finalize", NAMESPACE, &PostParams::default(), &own)
        .await?;
    let how = DeleteParams::default();
    let deleted = namespaces.delete(NAMESPACE, &how).await?;
    ensure!(deleted.is_left(), "the namespace is gone");
    Ok(())
}
