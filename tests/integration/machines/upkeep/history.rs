//! Tests that `ichor history` says what has changed, who did it, and when a machine got it.

use super::reasons::{create, objects, start};
use super::{has, registered_in, set_spec, sysctl};
use crate::cli::terminal::{check_order, check_output, run};
use crate::common;
use crate::machines::INTERVALS;
use anyhow::{Context as _, Result, ensure};
use ichor_crds::CHANGE_CAUSE;
use ichor_crds::conditions::machine::CONVERGED;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Controller, Kubectl, World, ensure_eq, eventually};
use serde_json::{Value, json};

const WORKER: &str = "past-worker";

/// Waits until the newest entry of the history has this title and outcome, and returns it.
async fn newest(user: &Kubectl, title: &str, outcome: &str) -> Result<Value> {
    eventually(title, async || {
        let listed = run(user, &["history", "-o", "json"], "").await?;
        let history: Value = serde_json::from_str(&listed.out)?;
        let entry = &history["entries"][0];
        ensure!(
            entry["title"] == title && entry["outcome"] == outcome,
            "{history:#}"
        );
        Ok(Some(entry.clone()))
    })
    .await
}

/// Edits the patch `tuning` with `kubectl --record`, which stores the whole command line as the cause.
async fn edit_with_record(user: &Kubectl, text: &str) -> Result<String> {
    let edit = json!({"spec": {"patch": text}}).to_string();
    let patch = ["patch", "talosconfigpatch", "tuning", "-n", NAMESPACE];
    let flags = ["--type=merge", "--record", "-p", &edit];
    user.run(&[&patch[..], &flags].concat()).await
}

#[tokio::test]
async fn the_history_outlives_the_events_and_the_controller() -> Result<()> {
    let (plane, options) = World::exclusive(common::ichor()).await?;
    let options = options.with_all(INTERVALS);
    let mut controller = Controller::start(&plane, &options).await?;
    let hosts = ["past-cp", WORKER];
    let cluster = start(&plane, hosts.into_iter(), registered_in(&plane)?).await?;
    let admin = plane.kubectl();
    create(&admin, objects(&cluster)?, cluster.fleet.nodes()).await?;
    for node in cluster.fleet.nodes() {
        cluster.gets_reason(node, CONVERGED).await?;
    }
    let alice = plane.kubectl_as("alice", &["system:masters"])?;
    let bob = plane.kubectl_as("bob", &["system:masters"])?;
    // The upgrade drains the machines. A cluster whose API responds from the start gets no Bootstrap.
    let accept = json!([{"setting": "endpoint", "value": plane.url()}]);
    let endpoint = json!({"endpoint": plane.url(), "accept": accept});
    set_spec(&admin, "taloscluster", cluster.name, &endpoint).await?;
    newest(&alice, "Cluster spec edited", "Applied").await?;
    let patch = |text: &str, cause: Option<&str>| {
        let patch = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
            "metadata": {"name": "tuning", "namespace": NAMESPACE, "annotations": {CHANGE_CAUSE: cause.unwrap_or_default()}},
            "spec": {"clusterRef": {"name": cluster.name}, "patch": text},
        });
        patch.to_string()
    };

    let good = sysctl("vm.good");
    alice.apply(&patch(&good, Some("ticket 7"))).await?;
    let added = newest(&alice, "Patch tuning added", "Applied").await?;
    ensure_eq!(added["users"], json!(["alice"]));
    ensure_eq!(added["machines"][0]["hostname"], WORKER);
    ensure_eq!(added["machines"][1]["hostname"], "past-cp");

    let unusable = "{apiVersion: v1alpha1, kind: KubeletConfig, config: {maxPods: hunter7}}";
    // Bob's edit keeps the annotation of Alice.
    bob.apply(&patch(
        &format!("{good}\n---\n{unusable}"),
        Some("ticket 7"),
    ))
    .await?;
    let failed = newest(&bob, "Patch tuning edited", "Failed").await?;
    ensure_eq!(failed["users"], json!(["bob"]));
    ensure!(!failed.to_string().contains("ticket"), "{failed}");
    edit_with_record(&alice, &format!("{good} # password: hunter8")).await?;
    newest(&alice, "Patch tuning edited", "Applied").await?;

    let worker = cluster.fleet.node(WORKER)?;
    cluster.gets_reason(&worker, CONVERGED).await?;
    let config = worker.config().context("a configuration")?;
    worker.edit_config(&config.replace("vm.good", "vm.drift"))?;
    newest(&alice, "Correction of drift on past-worker", "Applied").await?;
    ensure!(!has(&worker, "vm.drift")?, "the drift remains");

    let before = worker.talos_version();
    let upgrade = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
        "metadata": {"name": "past-upgrade", "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": cluster.name}, "kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.9"}},
    });
    bob.create(&upgrade).await?;
    let title = format!("Talos upgrade {before} → v1.14.9");
    newest(&bob, &title, "Completed").await?;

    controller.kill_with_lease(&plane).await?;
    admin
        .run(&["delete", "events", "--all", "-n", NAMESPACE])
        .await?;
    let _controller = Controller::start(&plane, &options).await?;
    alice
        .run(&["delete", "talosconfigpatch", "tuning", "-n", NAMESPACE])
        .await?;
    let removed = newest(&alice, "Patch tuning removed", "Applied").await?;
    ensure_eq!(removed["users"], json!([]));

    let listed = run(&bob, &["history", "--machine", WORKER], "").await?;
    let upgraded = format!("done, from {before} {title}");
    check_order(
        &listed,
        &[
            "applied Patch tuning removed: machine.sysctls.vm.good removed",
            "past-upgrade",
            "bob",
            &upgraded,
            "corrected Correction of drift on past-worker",
            "alice",
            "applied Patch tuning edited",
            "bob",
            "failed Patch tuning edited: KubeletConfig: config.maxPods",
            "alice",
            "applied Patch tuning added: machine.sysctls.vm.good: 1; \"ticket 7\"",
            "Approval of past-worker as worker",
        ],
    )?;
    let id = failed["id"].as_str().context("an ID")?;
    let shown = run(&bob, &["history", "--show", id], "").await?;
    check_order(&shown, &["edited by bob", "on past-worker", "UTC failed"])?;
    let statuses = [
        "get",
        "talosclusters,talosmachines",
        "-n",
        NAMESPACE,
        "-o=json",
    ];
    ensure!(
        !admin.run(&statuses).await?.contains("hunter"),
        "a value that may be secret is stored"
    );
    let unknown = run(&bob, &["history", "--show", "change-99"], "").await?;
    check_output(&unknown, 1, &["has no entry change-99", "ichor history"])?;

    let machine = ["talosmachine", worker.uuid(), "-n", NAMESPACE];
    let abandon = [
        &["annotate"][..],
        &machine,
        &["ichor.maesh.dev/abandon=true"],
    ];
    admin.run(&abandon.concat()).await?;
    admin.run(&[&["delete"][..], &machine].concat()).await?;
    let shown = run(&bob, &["history", "--show", id], "").await?;
    check_output(
        &shown,
        0,
        &["1 machine that got the change and was removed"],
    )?;
    let former = run(&bob, &["history", "--machine", WORKER], "").await?;
    check_output(&former, 0, &["past-upgrade", "Changes are not listed"])?;
    let unknown = run(&bob, &["history", "--machine", "nobody"], "").await?;
    check_output(&unknown, 1, &["TalosMachine nobody not found"])
}
