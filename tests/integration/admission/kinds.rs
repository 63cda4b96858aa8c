//! Rules of all kinds on the real API server: [immutable-until-gone], [let-finalizers-go] and [check-the-whole-caller] for kinds other than
//! MachineReclaim, and who may write a status.

use crate::admission::rules::users::{RECORDER, create_users};
use crate::admission::rules::{Attempt, attempt, fixtures, spec};
use crate::admission::webhook_only::{EDITOR, accepted, add_cluster, refused, webhook_only};
use crate::common::world;
use anyhow::{Context, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, eventually};
use serde_json::{Value, json};

/// A change of a spec that the webhook always refuses, and the message.
type Refusal = (Value, &'static str);

/// Returns an object of each kind except MachineReclaim and TalosCluster, each with its refused change.
fn objects(cluster: &str, number: u8) -> Vec<(Value, Option<Refusal>)> {
    let uuid = format!("9f0c0000-0042-3510-8052-b4c04f4632{number:02x}");
    let crds = ichor_crds::all_crds().into_iter();
    let mut kinds: Vec<String> = crds.map(|(_, crd)| crd.spec.names.kind).collect();
    kinds.retain(|kind| kind != "MachineReclaim" && kind != "TalosCluster");
    let objects = kinds.iter().map(|kind| {
        let (own, refusal) = refused_change(kind, &uuid);
        let mut object = fixtures::example(kind);
        object["metadata"]["name"] = json!(if kind == "TalosMachine" {
            uuid.clone()
        } else {
            format!("of-{cluster}")
        });
        object["spec"]["clusterRef"] = json!({"name": cluster});
        for (key, value) in own.as_object().into_iter().flatten() {
            object["spec"][key] = value.clone();
        }
        if let Some(fields) = object["spec"].as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        (object, refusal)
    });
    objects.collect()
}

/// Returns changes of the example of a kind, and a change that the webhook refuses after creation. Most kinds refuse another cluster. The
/// fields of operations and access requests are immutable by the rules of their CRDs.
fn refused_change(kind: &str, uuid: &str) -> (Value, Option<Refusal>) {
    match kind {
        "TalosMachine" => (
            json!({"approval": "Pending", "endpoint": "10.60.0.7", "identity": {"uuid": uuid, "macs": []}}),
            Some((
                json!({"identity": {"serial": "other"}}),
                "spec.identity: Forbidden: the identity of a machine cannot change",
            )),
        ),
        "TalosOperation" => (json!({"kind": "shutdown", "node": null}), None),
        "TalosAccessRequest" => (json!({}), None),
        _ => (
            json!({}),
            Some((
                json!({"clusterRef": {"name": "other"}}),
                "spec.clusterRef: Forbidden: cannot change after creation; create another",
            )),
        ),
    }
}

fn kind_and_name(object: &Value) -> Result<(&str, &str)> {
    let kind = object["kind"].as_str().context("a kind")?;
    let name = object["metadata"]["name"].as_str().context("a name")?;
    Ok((kind, name))
}

/// [immutable-until-gone] [let-finalizers-go] (ome#846, dynamo#13254): immutable fields cannot change while an object is being deleted. Its
/// finalizers can be removed after its references were deleted.
#[tokio::test]
async fn objects_being_deleted_are_immutable_except_for_finalizers() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    add_cluster(&admin, "short-lived").await?;
    let cluster = json!({"kind": "TalosCluster", "metadata": {"name": "short-lived"}});
    let mut all = objects("short-lived", 1);
    for (object, _) in &all {
        let output = admin
            .pipe(&["create", "-f", "-"], &object.to_string())
            .await?;
        accepted(&output).with_context(|| object.to_string())?;
    }
    // The cluster is deleted first, so that the references of the other objects are invalid.
    all.insert(0, (cluster, None));
    for (object, refusal) in &all {
        let (kind, name) = kind_and_name(object)?;
        let hold = json!({"metadata": {"finalizers": ["example.com/hold"]}});
        accepted(&admin.merge(kind, name, &hold, EDITOR).await?)?;
        let delete = ["delete", kind, name, "-n", NAMESPACE, "--wait=false"];
        admin.run(&delete).await?;
        if let Some((change, why)) = refusal {
            let output = admin.merge(kind, name, &spec(change.clone()), &[]).await?;
            refused(&output, why)?;
        }
        let release = json!({"metadata": {"finalizers": null}});
        accepted(&admin.merge(kind, name, &release, EDITOR).await?)?;
        eventually("the deletion of the object", async || {
            let output = admin.try_run(&["get", kind, name, "-n", NAMESPACE]).await?;
            Ok(output.err.contains("NotFound").then_some(()))
        })
        .await?;
    }
    Ok(())
}

/// [check-the-whole-caller]: the verbs `approve` and `wipe` may be bound to a group only. They apply to users who impersonate a member.
#[tokio::test]
async fn approve_and_wipe_apply_to_groups_and_impersonated_users() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    add_cluster(&admin, "verbs").await?;
    admin.apply(&deciders()).await?;
    admin
        .granted("editor", &["deciders"], "wipe", "talosmachines")
        .await?;
    let machine = "9f0c0000-0042-3510-8052-b4c04f463202";
    for (object, _) in objects("verbs", 2) {
        if ["TalosMachine", "TalosAccessRequest"].contains(&kind_and_name(&object)?.0) {
            accepted(
                &admin
                    .pipe(&["create", "-f", "-"], &object.to_string())
                    .await?,
            )?;
        }
    }
    let approved = spec(json!({
        "approval": "Approved", "role": "worker", "hostname": "verbs-1", "install": {"disk": "/dev/sda"},
        "maintenanceFingerprint": "6MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=",
    }));
    let replace = json!({"kind": "etcdRestore", "node": null, "clusterRef": {"name": "verbs"},
        "etcdRestore": {"backupRef": {"name": "of-nobody"}, "snapshot": "s1", "confirm": "verbs"}});
    let attempts = [
        (
            "TalosMachine",
            Attempt::Patch(machine, approved),
            "approve machines",
            "",
        ),
        (
            "TalosAccessRequest",
            Attempt::Patch("of-verbs", spec(json!({"approval": "Approved"}))),
            "approve or deny access to the Talos API",
            "",
        ),
        // The backup does not exist. A caller without the verb must not learn this.
        (
            "TalosOperation",
            Attempt::Create(spec(replace)),
            "restore etcd",
            "spec.etcdRestore.backupRef.name: Not found",
        ),
    ];
    for (kind, what, doing, with_verb) in attempts {
        let group = [EDITOR[0], "--as-group=deciders"];
        let output = attempt(&admin, kind, &what, &group).await?;
        match with_verb {
            "" => accepted(&output)?,
            other => refused(&output, other)?,
        }
        let output = attempt(&admin, kind, &what, EDITOR).await?;
        refused(&output, &format!("user \"editor\" cannot {doing}"))?;
        ensure!(!output.err.contains("Not found"), "{output:?}");
    }
    Ok(())
}

/// Returns a group that has only the verbs `approve` and `wipe`. Its members need other rights to write objects.
fn deciders() -> String {
    format!(
        r"
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{name: ground-deciders, namespace: {NAMESPACE}}}
rules:
- {{apiGroups: [ichor.maesh.dev], resources: [talosmachines], verbs: [approve, wipe]}}
- {{apiGroups: [ichor.maesh.dev], resources: [talosaccessrequests], verbs: [approve]}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{name: ground-deciders, namespace: {NAMESPACE}}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: Role, name: ground-deciders}}
subjects: [{{apiGroup: rbac.authorization.k8s.io, kind: Group, name: deciders}}]
"
    )
}

/// [only-controller-writes-status]: this applies to all kinds, even if RBAC grants more.
#[tokio::test]
async fn only_the_controller_writes_the_status_of_every_kind() -> Result<()> {
    let world = world().await?;
    let admin = world.plane.kubectl();
    create_users(&admin).await?;
    let cluster = world.cluster(&ClusterSetup::new("recorded")).await?;
    let mut all: Vec<Value> = objects("recorded", 3)
        .into_iter()
        .map(|(it, _)| it)
        .collect();
    let mut reclaim = fixtures::example("MachineReclaim");
    reclaim["spec"]["clusterRef"]["name"] = json!("recorded");
    reclaim["spec"]["address"] = json!(cluster.node("orphan-1")?.address().to_string());
    all.push(reclaim);
    for object in &all {
        accepted(
            &admin
                .pipe(&["create", "-f", "-"], &object.to_string())
                .await?,
        )?;
    }
    all.push(json!({"kind": "TalosCluster", "metadata": {"name": "recorded"}}));
    let status = json!({"status": {"observedGeneration": 1}});
    for object in &all {
        let (kind, name) = kind_and_name(object)?;
        let forged = admin
            .merge(kind, name, &status, &["--subresource=status"])
            .await?;
        refused(&forged, "only the controller (service account")?;
        let recorded = [RECORDER, &["--subresource=status"]].concat();
        accepted(&admin.merge(kind, name, &status, &recorded).await?)?;
    }
    Ok(())
}

/// [abandon-before-delete]: approved machines and their clusters are not deleted, not even with the whole collection. Its reviews contain
/// no object name. All deletions are dry runs.
#[tokio::test]
async fn a_collection_with_protected_objects_cannot_be_deleted() -> Result<()> {
    let world = world().await?;
    let admin = world.plane.kubectl();
    // The cluster has an approved control plane.
    let _cluster = world.cluster(&ClusterSetup::new("collected")).await?;
    for (plural, why) in [
        ("talosclusters", "has approved machines ("),
        ("talosmachines", "is an approved machine of cluster"),
    ] {
        let path =
            format!("/apis/ichor.maesh.dev/v1alpha1/namespaces/{NAMESPACE}/{plural}?dryRun=All");
        let output = admin.try_run(&["delete", "--raw", &path]).await?;
        refused(&output, why)?;
        // The message names the object.
        ensure!(!output.err.contains("\"\""), "{output:?}");
    }
    Ok(())
}

/// [refuse-likely-typos]: the API server removes the null of a list that is commented out, so each kind of write shows admission something else.
#[tokio::test]
async fn a_commented_list_of_machines_does_not_silently_select_all() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    let file = |machines: Value| {
        let mut patch = fixtures::example("TalosConfigPatch");
        patch["metadata"]["name"] = json!("commented");
        patch["spec"]["target"] = json!({"machines": machines});
        patch.to_string()
    };
    let commented = file(Value::Null);
    let blank = "spec.target.machines: Required value: is empty";
    refused(&admin.pipe(&["apply", "-f", "-"], &commented).await?, blank)?;
    let server_side = ["apply", "--server-side", "--dry-run=server", "-f", "-"];
    refused(
        &admin.pipe(&server_side, &commented).await?,
        "spec.target.machines",
    )?;
    let create = ["create", "--dry-run=server", "-f", "-"];
    refused(
        &admin.pipe(&create, &commented).await?,
        "spec.target: Required value: is empty",
    )?;

    // The three-way merge needs the annotation that kubectl itself writes.
    let targeted = file(json!(["9f0c0000-0042-3510-8052-b4c04f4632ff"]));
    accepted(&admin.pipe(&["apply", "-f", "-"], &targeted).await?)?;
    refused(&admin.pipe(&["apply", "-f", "-"], &commented).await?, blank)?;
    let emptied = spec(json!({"target": {"machines": null}}));
    let output = admin
        .merge("talosconfigpatch", "commented", &emptied, &[])
        .await?;
    refused(&output, "the update empties the target")?;
    admin
        .run(&["delete", "talosconfigpatch", "commented", "-n", NAMESPACE])
        .await?;
    Ok(())
}
