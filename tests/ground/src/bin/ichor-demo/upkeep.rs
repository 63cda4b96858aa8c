//! The fifth part of the demo: Ichor keeps the machines of the new cluster at what the objects say.

use crate::person::Person;
use crate::print;
use crate::step::Step;
use anyhow::{Context, Result, ensure};
use ichor_crds::conditions::machine::DRIFT_CORRECTED;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ControlPlane, eventually};
use ichor_simulator::{Fleet, NodeHandle};
use k8s_openapi::api::core::v1::Event;
use kube::Api;
use kube::api::ListParams;

/// The value of the setting in the patch.
const WANTED: &str = "262144";

const FILE: &str = "more-maps.yaml";
const PATCH: &str = r#"apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosConfigPatch
metadata: {name: more-maps}
spec:
  clusterRef: {name: edge}
  patch: |
    machine: {sysctls: {vm.max_map_count: "262144"}}
"#;

/// Runs the steps, and fails at the first one with an unexpected result.
pub(crate) async fn run(alice: &Person, plane: &ControlPlane, fleet: &Fleet) -> Result<()> {
    print("\n=== 5. A change ===");
    let events = Api::namespaced(plane.client().await?, NAMESPACE);
    let worker = fleet.node("edge-worker-1")?;

    write(alice).await?;
    patch(alice, fleet).await?;
    correct(alice, &events, &worker).await
}

/// Writes a patch, at first with a typo.
async fn write(alice: &Person) -> Result<()> {
    print(
        "\nalice needs another kernel setting on all machines, and writes a file for Git. The check for pull requests needs no cluster.",
    );
    let mistyped = PATCH.replace("sysctls", "sysctl");
    print(&mistyped);
    alice.save(FILE, &mistyped)?;
    alice
        .show(
            Step::new(&format!("ichor config validate {FILE}"))
                .exiting(1)
                .showing(&[": error: "]),
        )
        .await?;
    alice.save(FILE, PATCH)
}

/// Changes a setting of all machines.
async fn patch(alice: &Person, fleet: &Fleet) -> Result<()> {
    print("\nShe corrects the typo, and looks at what the file would do to each machine.");

    // The exit code says that there are differences.
    alice
        .show(
            Step::new(&format!("ichor config diff --objects {FILE}"))
                .exiting(1)
                .showing(&["no reboot", "  + "]),
        )
        .await?;

    print(
        "\nIchor changes one machine first. If it keeps running, the others follow, and the control planes one after the other.",
    );
    let nodes = fleet.nodes();
    let boots = || nodes.iter().map(NodeHandle::boot_id).collect::<Vec<_>>();
    let before = boots();
    alice.run(&format!("kubectl apply -f {FILE}")).await?;
    alice
        .run_unseen("kubectl wait talosconfigpatch more-maps --for=condition=Ready --timeout=1h")
        .await?;
    ensure!(boots() == before, "a machine has rebooted");
    for node in nodes {
        ensure!(is_patched(node)?, "{} lacks the setting", node.name());
    }
    check_order(nodes)
}

/// Shows in which order the machines got the patch. Ichor must have read the first machine again before it changed any other, and each control plane before
/// it changed the next one.
fn check_order(nodes: &[NodeHandle]) -> Result<()> {
    let mut changes = Vec::new();
    for node in nodes {
        let mut calls = node.calls_of("ApplyConfiguration");
        calls.retain(|call| call.request["dry_run"].as_bool() != Some(true));
        changes.push((calls.last().context("a change")?.time, node));
    }
    changes.sort_by_key(|(time, _)| *time);
    let (start, first) = *changes.first().context("a machine")?;
    let order: Vec<&str> = changes.iter().map(|(_, node)| node.name()).collect();
    print(&format!(
        "\nThe machines got the patch in this order: {}.",
        order.join(", ")
    ));
    let mut previous = (start, first);
    for (time, node) in changes.into_iter().skip(1) {
        let name = node.name();
        let (since, other) = if name.contains("-cp-") {
            std::mem::replace(&mut previous, (time, node))
        } else {
            (start, first)
        };
        let reads = other.calls_of("Version");
        let has_waited = reads.iter().any(|read| (since..time).contains(&read.time));
        ensure!(has_waited, "{name} did not wait for {}", other.name());
    }
    Ok(())
}

/// Changes the setting on a machine behind Ichor's back.
async fn correct(alice: &Person, events: &Api<Event>, worker: &NodeHandle) -> Result<()> {
    // Any earlier, the edit would count as a repair.
    wait_until_proven(alice).await?;
    print(
        "Then somebody changes the setting on edge-worker-1 by hand, with talosctl. Ichor corrects it.",
    );
    worker.edit_config(&config(worker)?.replace(WANTED, "65530"))?;
    reported(alice, events).await?;
    ensure!(is_patched(worker)?, "the setting was not corrected");
    // The next patch would otherwise join the record of the correction, and Ichor would blame both patches for its failure.
    wait_until_proven(alice).await
}

/// Waits until each machine has stayed healthy with its last change.
async fn wait_until_proven(alice: &Person) -> Result<()> {
    let unproven = "kubectl get talosmachines -o 'jsonpath={.items[*].status.unprovenChange}'";
    eventually("the machines to be healthy with the patch", async || {
        let records = alice.run_unseen(unproven).await?;
        Ok(records.trim().is_empty().then_some(()))
    })
    .await
}

/// Waits until Ichor has reported a correction, and shows the Event.
async fn reported(alice: &Person, events: &Api<Event>) -> Result<()> {
    let selector = format!("reason={DRIFT_CORRECTED}");
    let selected = ListParams::default().fields(&selector);
    eventually("an Event about the correction", async || {
        Ok(events.list_metadata(&selected).await?.items.pop())
    })
    .await?;
    let list = format!(
        "kubectl get events --field-selector={selector} -o custom-columns=:.message --no-headers"
    );
    alice.run(&list).await.map(drop)
}

fn is_patched(node: &NodeHandle) -> Result<bool> {
    Ok(config(node)?.contains(WANTED))
}

fn config(node: &NodeHandle) -> Result<String> {
    let config = node.config();
    config.with_context(|| format!("{} has no configuration", node.name()))
}
