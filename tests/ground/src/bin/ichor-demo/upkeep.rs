//! The second part of the demo: Ichor keeps the machines of the new cluster at what the objects say, and follows them.

use crate::new_cluster::approval;
use crate::person::Person;
use crate::print;
use anyhow::{Context, Result, ensure};
use ichor_crds::conditions::machine::{APPLIED, DRIFT_CORRECTED, MAINTENANCE_CERTIFICATE_CHANGED};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ControlPlane, eventually};
use ichor_simulator::{Fleet, NodeHandle, Subnet};
use k8s_openapi::api::core::v1::Event;
use kube::Api;
use kube::api::ListParams;

/// The value of the setting in the patch.
const WANTED: &str = "262144";

const PREVIEW: &str = r#"ichor config diff --cluster edge --patch - <<'EOF'
machine:
  sysctls:
    vm.max_map_count: "262144"
EOF"#;

const PATCH: &str = r#"kubectl apply -f - <<'EOF'
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosConfigPatch
metadata:
  name: more-maps
spec:
  clusterRef:
    name: edge
  patch: |
    machine:
      sysctls:
        vm.max_map_count: "262144"
EOF"#;

/// Runs the steps, and fails at the first one with an unexpected result.
pub(crate) async fn run(alice: &Person, plane: &ControlPlane, fleet: &Fleet) -> Result<()> {
    print("\n=== 2. Changes ===");
    let events = Api::namespaced(plane.client().await?, NAMESPACE);
    let worker = fleet.node("edge-worker-1")?;
    patch(alice, &events, fleet).await?;
    correct(alice, &events, &worker).await?;
    follow(alice, &worker).await?;
    approve_again(alice, &worker).await
}

/// Changes a setting of all machines.
async fn patch(alice: &Person, events: &Api<Event>, fleet: &Fleet) -> Result<()> {
    print(
        "\nalice needs another kernel setting on all machines. First, she looks at what would change.",
    );
    // The exit code says that there are differences.
    alice.run_with_code(PREVIEW, 1).await?;

    print(
        "\nIchor changes one machine first. If it keeps running, the others follow, and the control planes one after the other.",
    );
    let nodes = fleet.nodes();
    let boots = || nodes.iter().map(NodeHandle::boot_id).collect::<Vec<_>>();
    let before = boots();
    alice.run(PATCH).await?;
    reported(alice, events, APPLIED, nodes.len()).await?;
    ensure!(boots() == before, "a machine has rebooted");
    for node in nodes {
        ensure!(is_patched(node)?, "{} lacks the setting", node.name());
    }
    check_order(nodes)
}

/// Shows when the machines got the patch. Ichor must have read the first machine again before it changed any other, and each control plane before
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
    print(&format!("\n{} got the patch first.", first.name()));
    let mut previous = (start, first);
    for (time, node) in changes.into_iter().skip(1) {
        let (name, seconds) = (node.name(), time.duration_since(start).as_secs_f64());
        print(&format!("{name} got it {seconds:.1} s later."));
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
    print(
        "\nSomebody changes the setting on edge-worker-1 by hand, with talosctl. Ichor corrects it.",
    );
    worker.edit_config(&config(worker)?.replace(WANTED, "65530"))?;
    reported(alice, events, DRIFT_CORRECTED, 1).await?;
    ensure!(is_patched(worker)?, "the setting was not corrected");
    Ok(())
}

/// Moves a machine to another address.
async fn follow(alice: &Person, worker: &NodeHandle) -> Result<()> {
    let address = Subnet::claim()?.address(4);
    print(&format!(
        "\nedge-worker-1 gets the address {address} from DHCP. Ichor finds this address in the Kubernetes Node, and checks that the same machine answers there."
    ));
    worker.move_to(address).await?;
    let field = ".status.observedEndpoint";
    reaches(alice, worker, field, &address.to_string()).await?;
    alice.run("ichor machine show edge-worker-1").await?;
    Ok(())
}

/// Wipes a machine, and adds it to the cluster again.
async fn approve_again(alice: &Person, worker: &NodeHandle) -> Result<()> {
    print(
        "\nSomebody wipes edge-worker-1. It starts without a configuration and with a new certificate, so Ichor sends it no keys.",
    );
    worker.wipe();
    let field = r#".status.conditions[?(@.type=="Ready")].reason"#;
    reaches(alice, worker, field, MAINTENANCE_CERTIFICATE_CHANGED).await?;
    alice.run("ichor machine show edge-worker-1").await?;

    print(
        "\nalice compares the fingerprint with the console, and approves the machine again. It gets its configuration with the patch.",
    );
    alice.run(&approval(worker)?).await?;
    ensure!(is_patched(worker)?, "the machine lacks the setting");
    alice.run("ichor machine list --cluster edge").await?;
    Ok(())
}

/// Waits until Ichor has reported this about so many machines, and lists the Events.
async fn reported(
    alice: &Person,
    events: &Api<Event>,
    reason: &str,
    machines: usize,
) -> Result<()> {
    let selector = format!("reason={reason}");
    let selected = ListParams::default().fields(&selector);
    let what = format!("{machines} Events with the reason {reason}");
    eventually(&what, async || {
        let found = events.list_metadata(&selected).await?;
        Ok((found.items.len() >= machines).then_some(()))
    })
    .await?;
    let list = format!(
        "kubectl get events --field-selector={selector} --sort-by=.eventTime \\\n    -o custom-columns=TIME:.eventTime,MACHINE:.involvedObject.name,MESSAGE:.message"
    );
    alice.run(&list).await.map(drop)
}

/// Waits until a field of a TalosMachine has this value.
async fn reaches(alice: &Person, machine: &NodeHandle, field: &str, value: &str) -> Result<()> {
    let name = machine.uuid();
    let wait = format!(
        "kubectl wait talosmachine/{name} --timeout=60s \\\n    --for='jsonpath={{{field}}}={value}'"
    );
    alice.run(&wait).await.map(drop)
}

fn is_patched(node: &NodeHandle) -> Result<bool> {
    Ok(config(node)?.contains(WANTED))
}

fn config(node: &NodeHandle) -> Result<String> {
    let config = node.config();
    config.with_context(|| format!("{} has no configuration", node.name()))
}
