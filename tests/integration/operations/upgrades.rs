//! Tests upgrades of Talos.

use super::{Target, failure};
use crate::cli::terminal::{check_order, check_output, one_line, run};
use anyhow::{Context as _, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, ensure_eq, eventually, promptly};
use ichor_simulator::{Action, Fault, NodeHandle, NodeSpec};
use serde_json::{Value, json};

async fn start(
    name: &str,
    control_planes: u8,
    workers: u8,
    adjust: fn(&mut NodeSpec),
) -> Result<Target> {
    let setup = ClusterSetup {
        control_planes,
        workers,
        orphans: 0,
        adjust,
        kubernetes: "v1.35.0",
        ..ClusterSetup::with_talos_1_14(name)
    };
    Target::start_as(&setup).await
}

fn upgrade(version: &str, image: Option<&str>) -> Value {
    json!({"kind": "talosUpgrade", "talosUpgrade": {"version": version, "image": image, "target": {"role": "worker"}}})
}

/// Returns the calls of an upgrade, in order.
fn calls(node: &NodeHandle) -> Vec<String> {
    let calls = node.calls().into_iter().map(|call| call.name().to_owned());
    calls
        .filter(|name| ["Pull", "ImagePull", "Upgrade", "Reboot"].contains(&name.as_str()))
        .collect()
}

/// Waits until kubectl shows that the upgrade has this one of six machines down, and lets it restart.
async fn check_outage_and_restart(target: &Target, node: &NodeHandle) -> Result<()> {
    let kubectl = target.cluster.kubectl();
    let name = node.uuid().to_lowercase();
    eventually("the outage in kubectl", async || {
        let machine = ["get", "talosmachine", &name, "-n", NAMESPACE];
        // `Ready` shows that the machine was not read while it was down.
        check_order(&kubectl.try_run(&machine).await?, &["True", "False"])?;
        let cluster = ["get", "taloscluster", &target.cluster.name, "-n", NAMESPACE];
        let words = ["5 of 6 healthy", "v1.14.3 in progress", "True", "5/6"];
        check_order(&kubectl.try_run(&cluster).await?, &words).map(Some)
    })
    .await?;
    node.hold_restart(false);
    Ok(())
}

#[tokio::test]
async fn a_cluster_is_upgraded_in_the_order_of_its_plan_and_a_fallback_pauses_it() -> Result<()> {
    let target = start("newer", 3, 3, |it| it.talos_version = "v1.13.9".to_owned()).await?;
    let kubectl = target.cluster.kubectl();
    let (falls_back, held) = (
        target.cluster.node("worker-1")?,
        target.cluster.node("worker-3")?,
    );
    let change = json!({"spec": {"upgradeHold": "a disk fails"}});
    kubectl
        .merge("talosmachine", &held.uuid().to_lowercase(), &change, &[])
        .await?;
    let ichor =
        async |line: &str| run(kubectl, &line.split(' ').collect::<Vec<_>>(), "newer\n").await;
    let plan = ichor("upgrade talos 1.14.3 --cluster newer --dry-run").await?;
    let words = [
        "spec.talosVersion to v1.14.3",
        "1 newer-cp-1 pulling the image, draining, installing, rebooting, checking the version, uncordoning",
        "5 newer-worker-2 the same",
        "factory.talos.dev/metal-installer/",
        "newer-worker-3 is skipped: upgradeHold: a disk fails",
    ];
    check_order(&plan, &words)?;

    falls_back.fail_next_boot();
    falls_back.hold_restart(true);
    let (paused, ()) = tokio::try_join!(
        ichor("upgrade talos v1.14.3 --cluster newer --watch -o name"),
        check_outage_and_restart(&target, &falls_back),
    )?;
    check_output(
        &paused,
        3,
        &["newer-worker-1: after its reboot, the machine runs v1.13.9 instead of v1.14.3"],
    )?;
    let versions = || {
        target
            .cluster
            .fleet
            .nodes()
            .iter()
            .map(NodeHandle::talos_version)
            .collect::<Vec<_>>()
            .join(" ")
    };
    ensure_eq!(
        versions(),
        "v1.14.3 v1.14.3 v1.14.3 v1.13.9 v1.13.9 v1.13.9"
    );
    // The operation has not ended, and the next regular reading is an hour away.
    ichor_ground::eventually("the status of each upgraded machine", async || {
        let listed = ichor("machine list --cluster newer").await?;
        Ok((listed.out.matches("v1.14.3").count() == 3).then_some(()))
    })
    .await?;
    let name = paused.out.trim().rsplit('/').next().unwrap_or_default();
    let done = ichor(&format!("operation resume {name} --watch")).await?;
    check_output(
        &done,
        0,
        &[
            "5 of 6 selected machines are done, and run v1.14.3",
            "a disk fails",
        ],
    )?;
    ensure_eq!(
        versions(),
        "v1.14.3 v1.14.3 v1.14.3 v1.14.3 v1.14.3 v1.13.9"
    );
    let nodes = &target.cluster.fleet.nodes()[..5];
    ensure!(
        nodes
            .iter()
            .map(|it| it.calls_of("Upgrade")[0].time)
            .is_sorted()
    );
    for node in nodes {
        let attempts = 1 + usize::from(node.name() == falls_back.name());
        ensure_eq!(
            calls(node),
            ["Pull", "Pull", "Upgrade", "Reboot"].repeat(attempts)
        );
        ensure!(
            !target.is_cordoned(node).await?,
            "{} is cordoned",
            node.name()
        );
    }
    Ok(())
}

#[tokio::test]
async fn an_older_talos_installs_and_reboots_in_one_call_and_a_wrong_image_costs_nothing()
-> Result<()> {
    let target = start("older", 1, 1, |it| it.talos_version = "v1.12.9".to_owned()).await?;
    let worker = target.cluster.node("worker-1")?;
    target
        .request("older-wrong", upgrade("v1.13.9", Some("r.example/missing")))
        .await?;
    let names_image = |why: &str| why.contains("could not pull r.example/missing:v1.13.9");
    target
        .seen("older-wrong", |it| failure(it).is_some_and(names_image))
        .await?;
    ensure!(
        !target.is_cordoned(&worker).await?,
        "it was drained for nothing"
    );

    worker.forget_calls();
    let schematic = "ab".repeat(32);
    let mut request = upgrade("v1.13.9", Some(&format!("r.example/installer/{schematic}")));
    request["talosUpgrade"]["powerCycle"] = json!(true);
    target.request("older", request).await?;
    target.completed("older").await?;
    let sent = &worker.calls_of("Upgrade")[0].request;
    ensure!(sent.to_string().contains("POWERCYCLE"), "{sent}");
    ensure_eq!(calls(&worker), ["ImagePull", "Upgrade"]);
    ensure_eq!(worker.talos_version(), "v1.13.9");
    ensure_eq!(worker.schematic(), Some(schematic));

    // A new schematic at the same version is an upgrade, too.
    let schematic = "cd".repeat(32);
    target
        .request(
            "older-again",
            upgrade("v1.13.9", Some(&format!("r.example/installer/{schematic}"))),
        )
        .await?;
    target.completed("older-again").await?;
    ensure_eq!(worker.schematic(), Some(schematic));
    Ok(())
}

#[tokio::test]
async fn an_installation_that_may_have_finished_is_not_repeated_by_a_new_operation() -> Result<()> {
    let target = start("once", 1, 1, |it| it.talos_version = "v1.13.9".to_owned()).await?;
    let (kubectl, worker) = (target.cluster.kubectl(), target.cluster.node("worker-1")?);
    worker.fail_next_install();
    worker.fault(
        Fault::on(
            "Reboot",
            Action::Refuse {
                code: 9,
                message: "busy".to_owned(),
            },
        )
        .times(1),
    );
    target
        .request("once-first", upgrade("v1.14.3", None))
        .await?;
    let fails = async |name: &str, text: &str| {
        target
            .seen(name, |it| failure(it).is_some_and(|why| why.contains(text)))
            .await
    };
    let first = "the installer failed: failed to install bootloader: input/output error (exit code 7). It may have written a part of the image. \
                 Fix the cause, reboot the machine";
    fails("once-first", first).await?;
    target.retry("once-first").await?;
    fails("once-first", "Reboot the machine").await?;
    worker.power_off();
    worker.power_on();
    target.retry("once-first").await?;
    fails("once-first", "busy").await?;
    kubectl
        .run(&["delete", "talosoperation", "once-first", "-n", NAMESPACE])
        .await?;

    target
        .request("once-other", upgrade("v1.14.4", None))
        .await?;
    fails("once-other", "may have installed").await?;
    target
        .request("once-again", upgrade("v1.14.3", None))
        .await?;
    target.completed("once-again").await?;
    ensure_eq!(worker.talos_version(), "v1.14.3");
    ensure_eq!(worker.installs().len(), 1);

    // The stream breaks, and the installer goes on.
    worker.fault(Fault::on("Upgrade", Action::DropMidStream { messages: 1 }).times(1));
    target
        .request("once-broken", upgrade("v1.14.4", None))
        .await?;
    eventually("the installation", async || {
        Ok((worker.installs().len() == 2).then_some(()))
    })
    .await?;
    let waits = |it: &ichor_crds::TalosOperation| {
        format!("{:?}", it.status).contains("the installer has not responded")
    };
    target.seen("once-broken", waits).await?;
    worker.power_off();
    worker.power_on();
    target.completed("once-broken").await?;
    ensure_eq!(worker.talos_version(), "v1.14.4");
    ensure_eq!(worker.installs().len(), 2);

    // A machine that is put on hold after a fallback gets its Pods back.
    worker.fail_next_boot();
    target
        .request("once-held", upgrade("v1.14.3", None))
        .await?;
    fails("once-held", "has fallen back").await?;
    let hold = json!({"spec": {"upgradeHold": "it falls back"}});
    kubectl
        .merge("talosmachine", &worker.uuid().to_lowercase(), &hold, &[])
        .await?;
    target.retry("once-held").await?;
    let says_so = |it: &ichor_crds::TalosOperation| {
        format!("{:?}", it.status).contains("0 of 1 selected machines are done, and run")
    };
    target.seen("once-held", says_so).await?;
    ensure!(!target.is_cordoned(&worker).await?, "it stays cordoned");
    Ok(())
}

/// [waits-ask-for-help]
#[tokio::test]
async fn the_printed_advice_completes_the_automatic_upgrade_of_two_control_planes() -> Result<()> {
    let target = start("twins", 2, 0, |node| {
        node.talos_version = "v1.13.9".to_owned();
    })
    .await?;
    let kubectl = target.cluster.kubectl();
    let ichor =
        async |line: &str| run(kubectl, &line.split(' ').collect::<Vec<_>>(), "twins\n").await;
    let policy = json!({"upgradePolicy": "automatic", "talosVersion": "v1.14.3"});
    target.set(policy).await?;
    let item = eventually("the advice", async || {
        let status = ichor("status --cluster twins -o json").await?;
        let status: Value = serde_json::from_str(&status.out)?;
        let mut items = status["items"].as_array().into_iter().flatten();
        Ok(items
            .find(|item| item["reason"] == "TwoControlPlanes")
            .cloned())
    })
    .await?;
    ensure_eq!(item["state"], json!("Waiting"));
    let status = ichor("status --cluster twins").await?;
    check_output(&status, 3, &["etcd would lose its quorum"])?;
    ensure_eq!(target.reboots(), [0, 0]);

    for step in item["next"].as_array().context("the steps")? {
        let command = step["command"].as_str().context("a command")?;
        ensure!(one_line(&status).contains(command), "{status:?}");
        let output = ichor(command.trim_start_matches("ichor ")).await?;
        check_output(&output, 0, &[])?;
    }
    eventually("the end of the upgrade", async || {
        let operations = ichor("operation list --cluster twins").await?;
        check_order(&operations, &["talosUpgrade", "v1.14.3", "Completed"]).map(Some)
    })
    .await?;
    for node in target.cluster.fleet.nodes() {
        ensure_eq!(node.talos_version(), "v1.14.3");
    }
    ensure_eq!(target.reboots(), [1, 1]);
    Ok(())
}

#[tokio::test]
async fn the_remedy_for_a_talos_that_hangs_keeps_the_one_that_works() -> Result<()> {
    let target = start("noboot", 1, 1, |it| it.talos_version = "v1.13.9".to_owned()).await?;
    let (kubectl, worker) = (target.cluster.kubectl(), target.cluster.node("worker-1")?);
    worker.hang_next_boot();
    target.request("noboot", upgrade("v1.14.3", None)).await?;
    target.says("noboot", "does not respond").await?;
    // A change makes Ichor look at the machine before its next check.
    let change = json!({"spec": {"powerCycle": false}});
    kubectl
        .merge("talosmachine", &worker.uuid().to_lowercase(), &change, &[])
        .await?;
    eventually("the remedy", async || {
        let shown = run(kubectl, &["machine", "show", "noboot-worker-1"], "").await?;
        check_order(
            &shown,
            &["off and on", "previous entry", "talosctl rollback"],
        )
        .map(Some)
    })
    .await?;

    worker.boot_previous_entry();
    target
        .says("noboot", "runs v1.13.9 instead of v1.14.3")
        .await?;
    let boot = worker.boot_id();
    worker.roll_back();
    promptly("the old Talos", || {
        worker.boot_id() != boot && worker.serving()
    })
    .await?;
    target.retry("noboot").await?;
    target.completed("noboot").await?;
    ensure_eq!(worker.talos_version(), "v1.14.3");
    worker.boot_previous_entry();
    promptly("the other slot", || worker.serving()).await?;
    ensure_eq!(worker.talos_version(), "v1.13.9");
    Ok(())
}

#[tokio::test]
async fn an_upgrade_waits_for_drains_windows_and_checks_and_keeps_a_cordon_of_somebody_else()
-> Result<()> {
    let target = start("guarded", 1, 2, |it| {
        it.talos_version = "v1.13.9".to_owned();
    })
    .await?;
    let (kubectl, nodes) = (target.cluster.kubectl(), &target.cluster.fleet.nodes()[1..]);
    let set = async |spec: Value| {
        let merged = kubectl
            .merge("taloscluster", "guarded", &json!({"spec": spec}), &[])
            .await?;
        ensure!(merged.ok, "{merged:?}");
        Ok(())
    };
    let says = async |text: &str| {
        target
            .seen("guarded", |it| format!("{:?}", it.status).contains(text))
            .await
    };
    let installs = || {
        nodes
            .iter()
            .map(|it| it.installs().len())
            .collect::<Vec<_>>()
    };
    kubectl.run(&["cordon", "guarded-worker-2"]).await?;
    crate::common::budget::run_needed_pod(&target.cluster, "guarded-worker-1").await?;
    target.request("guarded", upgrade("v1.14.3", None)).await?;
    says("PodDisruptionBudget guarded").await?;
    ensure_eq!(installs(), [0, 0]);

    set(json!({"maintenanceWindows": [{"schedule": "0 0 29 2 *", "duration": "1m"}]})).await?;
    kubectl
        .run(&["delete", "pdb", "guarded", "-n", "default"])
        .await?;
    says("OutsideMaintenanceWindow").await?;
    let check = json!({"apiVersion": "v1", "kind": "Namespace", "name": "default", "expression": "object.metadata.name == 'other'"});
    set(json!({"maintenanceWindows": null, "healthChecks": [check]})).await?;
    says("HealthCheckFailed").await?;
    ensure_eq!(installs(), [1, 0]);

    set(json!({"healthChecks": null})).await?;
    target.completed("guarded").await?;
    ensure_eq!(installs(), [1, 1]);
    ensure_eq!(
        (
            target.is_cordoned(&nodes[0]).await?,
            target.is_cordoned(&nodes[1]).await?
        ),
        (false, true)
    );
    Ok(())
}
