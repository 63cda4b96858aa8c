//! A user with only the role `ichor-operator` cannot get a machine in use reclaimed by changing its spec or metadata. The policies and the
//! CRDs alone prevent this as well.

use crate::admission::rules::{Attempt, attempt};
use crate::admission::webhook_only::{accepted, refused};
use crate::cli::terminal::{check_output, run};
use crate::common::{ichor, world};
use anyhow::{Result, ensure};
use ichor_crds::{REQUESTED_BY, ReclaimPhase};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, Kubectl, Request, World, eventually};
use serde_json::{Value, json};

const NO_APPROVE: &str = "requires verb \"approve\" on talosmachines.ichor.maesh.dev";

#[tokio::test]
async fn an_operator_cannot_reclaim_a_machine_in_use() -> Result<()> {
    let world = world().await?;
    try_to_reclaim(world, &world.operator("oleg").await?, "in-use").await
}

/// Without the webhook, only policies and CRDs check requests.
#[tokio::test]
async fn an_operator_cannot_reclaim_a_machine_in_use_without_the_webhook() -> Result<()> {
    let world = World::start_unaudited(ichor()).await?;
    let oleg = world.operator("oleg").await?;
    let admin = world.plane.kubectl();
    for kind in [
        "validatingwebhookconfiguration",
        "mutatingwebhookconfiguration",
    ] {
        admin.run(&["delete", kind, "ichor"]).await?;
    }
    eventually("the API server to stop calling the webhook", async || {
        // The webhook would refuse a request in this namespace, and would record the requester.
        let elsewhere = Attempt::Create(json!({"metadata": {"namespace": "default"}}));
        let output = attempt(&admin, "MachineReclaim", &elsewhere, &["-o", "json"]).await?;
        Ok((output.ok && !output.out.contains(REQUESTED_BY)).then_some(()))
    })
    .await?;
    try_to_reclaim(&world, &oleg, "in-use").await
}

/// [consent-expires] [dedicated-verbs]
#[tokio::test]
async fn only_an_admin_resumes_a_reset_that_has_waited_for_weeks() -> Result<()> {
    let world = world().await?;
    let oleg = world.operator("oleg").await?;
    let admin = world.plane.kubectl();
    let cluster = world
        .cluster(&ClusterSetup {
            workers: 1,
            ..ClusterSetup::new("lapsed")
        })
        .await?;
    cluster.settled().await?;
    let machine = cluster.node("worker-1")?.uuid().to_lowercase();
    let pause = |is_paused: bool| json!({"spec": {"paused": is_paused}});
    accepted(
        &oleg
            .merge("talosmachine", &machine, &pause(true), &[])
            .await?,
    )?;
    let reset = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": "lapsed", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": "lapsed"}, "kind": "reset", "node": {"name": machine, "confirm": machine}},
    });
    admin.create(&reset).await?;
    let status_with = async |field: &str| {
        eventually(field, async || {
            let status = stored(&admin, "talosoperation", "lapsed").await?["status"].take();
            Ok(status.get(field).is_some().then_some(status))
        })
        .await
    };
    let mut status = status_with("conditions").await?;
    crate::released::stored::move_times(&mut status, jiff::SignedDuration::from_hours(-500));
    let as_controller = [
        "--subresource=status",
        "--as=system:serviceaccount:ichor-system:ichor-controller",
        "--as-group=system:masters",
    ];
    accepted(
        &admin
            .merge(
                "talosoperation",
                "lapsed",
                &json!({"status": status}),
                &as_controller,
            )
            .await?,
    )?;
    accepted(
        &oleg
            .merge("talosmachine", &machine, &pause(false), &[])
            .await?,
    )?;
    status_with("failureReason").await?;

    let shown = run(&oleg, &["operation", "show", "lapsed"], "").await?;
    let advice = ["operation cancel", "To wipe machine"].map(|text| shown.out.find(text));
    ensure!(advice[0].is_some() && advice.is_sorted(), "{shown:?}");
    let resume = ["operation", "resume", "lapsed"];
    check_output(&run(&oleg, &resume, "").await?, 1, &["ichor-admin"])?;
    ensure!(cluster.resets() == 0);
    check_output(
        &run(&admin, &resume, "").await?,
        0,
        &["Ichor will wipe machine"],
    )?;
    status_with("lastRetry").await?;
    admin
        .run(&["delete", "talosoperation", "lapsed", "-n", NAMESPACE])
        .await
        .map(drop)
}

/// Tries every change of a machine and its cluster that would allow a reclaim, then the changes that an operator may make, and then the
/// reclaim, which is refused.
async fn try_to_reclaim(world: &World, oleg: &Kubectl, name: &'static str) -> Result<()> {
    let cluster = world
        .cluster(&ClusterSetup {
            workers: 1,
            ..ClusterSetup::new(name)
        })
        .await?;
    // Afterwards, the controller does not change the machine, so it can be replaced.
    cluster.settled().await?;
    let worker = cluster.node("worker-1")?;
    let machine = worker.uuid().to_lowercase();
    let before = stored(oleg, "talosmachine", &machine).await?;
    for (change, why) in forbidden_changes(&machine) {
        let output = oleg.merge("talosmachine", &machine, &change, &[]).await?;
        let why = refused(&output, why);
        ensure!(why.is_ok(), "{change}: {why:?}");
    }
    let mut back = before.clone();
    back["spec"]["approval"] = json!("Rejected");
    let output = oleg
        .pipe(&["replace", "-f", "-"], &back.to_string())
        .await?;
    refused(&output, NO_APPROVE)?;
    let applied = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
        "metadata": {"name": machine, "namespace": NAMESPACE}, "spec": {"approval": "Pending", "identity": before["spec"]["identity"]},
    });
    let apply = ["apply", "--server-side", "--force-conflicts", "-f", "-"];
    refused(&oleg.pipe(&apply, &applied.to_string()).await?, NO_APPROVE)?;
    for (change, why) in [
        (
            owner(),
            "requires verb \"delete\" on talosclusters.ichor.maesh.dev",
        ),
        (
            abandon(),
            "requires verb \"approve\" on talosclusters.ichor.maesh.dev",
        ),
    ] {
        refused(&oleg.merge("taloscluster", name, &change, &[]).await?, why)?;
    }
    for (kind, name) in [("talosmachine", machine.as_str()), ("taloscluster", name)] {
        let output = oleg
            .try_run(&["delete", kind, name, "-n", NAMESPACE])
            .await?;
        refused(&output, "cannot delete resource")?;
    }

    // The changes that an operator may make do not allow the reclaim.
    for change in [
        json!({"metadata": {"finalizers": ["example.com/hold"], "annotations": {"ichor.maesh.dev/retry": "true"}}}),
        json!({"spec": {"upgradeHold": "disk", "paused": true, "labels": {"c": "d"}}}),
    ] {
        accepted(&oleg.merge("talosmachine", &machine, &change, &[]).await?)?;
    }
    let after = stored(oleg, "talosmachine", &machine).await?;
    for field in [
        "approval",
        "role",
        "endpoint",
        "hostname",
        "network",
        "install",
        "identity",
        "clusterRef",
    ] {
        ensure!(before["spec"][field] == after["spec"][field], "{after}");
    }
    let request = Request::create(oleg, worker.address(), name).await?;
    let status = request.reaches(ReclaimPhase::Refused).await?;
    let text = status.result.unwrap_or_default();
    ensure!(text.contains("is the approved machine"), "{text}");
    ensure!(cluster.resets() == 0);
    let hold = json!({"metadata": {"finalizers": null}});
    accepted(&oleg.merge("talosmachine", &machine, &hold, &[]).await?)
}

/// Returns changes of an approved machine that would allow its reclaim or deletion, or hide its identity, with the refusals.
fn forbidden_changes(machine: &str) -> Vec<(Value, &'static str)> {
    let spec = |spec: Value| json!({"spec": spec});
    let no_delete = "requires verb \"delete\" on talosmachines.ichor.maesh.dev";
    let mut with_abandon = spec(json!({"approval": "Rejected"}));
    with_abandon["metadata"] = abandon()["metadata"].clone();
    let mut with_owner = spec(json!({"approval": "Rejected"}));
    with_owner["metadata"] = owner()["metadata"].clone();
    let swapped = machine
        .parse::<ichor_crds::SystemUuid>()
        .map_or_default(|uuid| uuid.swapped().to_string());
    vec![
        (spec(json!({"approval": "Rejected"})), NO_APPROVE),
        (spec(json!({"approval": "Pending"})), NO_APPROVE),
        (with_abandon, NO_APPROVE),
        // Two policies refuse this change, and either message may come first.
        (with_owner, "requires verb"),
        (abandon(), NO_APPROVE),
        (json!({"metadata": {"labels": {"a": "b"}}}), NO_APPROVE),
        (owner(), no_delete),
        (spec(json!({"clusterRef": null})), "clusterRef"),
        (spec(json!({"clusterRef": {"name": "other"}})), "clusterRef"),
        (
            spec(json!({"approval": "Pending", "clusterRef": null})),
            "clusterRef",
        ),
        (
            spec(json!({"identity": {"uuid": swapped}})),
            "the identity of a machine cannot change",
        ),
        (
            spec(json!({"identity": {"serial": "other"}})),
            "the identity of a machine cannot change",
        ),
        (spec(json!({"role": "controlplane"})), "role"),
        (spec(json!({"endpoint": "10.250.0.8"})), NO_APPROVE),
        (spec(json!({"hostname": "renamed"})), NO_APPROVE),
        (
            spec(json!({"network": {"addressing": "static", "addresses": ["10.250.0.9/24"]}})),
            NO_APPROVE,
        ),
        (spec(json!({"install": {"disk": "/dev/sdz"}})), NO_APPROVE),
        (
            spec(json!({"maintenanceFingerprint": "6MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU="})),
            NO_APPROVE,
        ),
    ]
}

fn abandon() -> Value {
    json!({"metadata": {"annotations": {"ichor.maesh.dev/abandon": "true"}}})
}

/// Returns a reference to an owner that does not exist. The garbage collector would delete the object.
fn owner() -> Value {
    json!({"metadata": {"ownerReferences": [
        {"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "00000000-0000-0000-0000-000000000001"},
    ]}})
}

async fn stored(kubectl: &Kubectl, kind: &str, name: &str) -> Result<Value> {
    let get = ["get", kind, name, "-n", NAMESPACE, "-o", "json"];
    Ok(serde_json::from_str(&kubectl.run(&get).await?)?)
}
