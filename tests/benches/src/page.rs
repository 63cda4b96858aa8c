//! Measures the web page in a browser, beside `kubectl get`. It stores only the objects: no controller and no machine runs.

use crate::scale::create;
use anyhow::{Result, ensure};
use ichor_crds::TalosMachine;
use ichor_ground::World;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::paths::workspace;
use kube::Api;
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::PathBuf;
use tokio::process::Command;

/// Arguments of the measurement.
#[derive(clap::Args)]
pub struct Args {
    /// The program to measure.
    #[arg(long)]
    ichor: PathBuf,
    /// Numbers of machines, in ascending order.
    #[arg(long, value_delimiter = ',', default_value = "1000,10000")]
    machines: Vec<u16>,
}

/// Prints a table, whose rows come from `web/e2e/bench.js`.
pub async fn run(args: Args) -> Result<()> {
    let (plane, _) = World::without_controller(&args.ichor).await?;
    let kubectl = plane.kubectl();
    let admission = "validatingwebhookconfigurations,mutatingwebhookconfigurations,validatingadmissionpolicybindings";
    kubectl.run(&["delete", admission, "--all"]).await?;
    // An object then keeps the status with which it is created.
    let change = r#"[{"op": "remove", "path": "/spec/versions/0/subresources"}]"#;
    kubectl
        .run(&[
            "patch",
            "crd",
            "talosmachines.ichor.maesh.dev",
            "--type=json",
            "-p",
            change,
        ])
        .await?;
    let machines: Api<TalosMachine> = Api::namespaced(plane.client().await?, NAMESPACE);
    writeln!(
        std::io::stdout(),
        "| machines | first tab: usable | complete | `kubectl get` | later tab: usable | complete | first load | memory with 50 tabs |\n|---|---|---|---|---|---|---|---|"
    )?;
    let mut stored = 0;
    for count in args.machines {
        create(&machines, (stored..count).map(machine)).await?;
        stored = count;
        let mut node = Command::new("node");
        node.arg(workspace().join("web/e2e/bench.js"))
            .arg(count.to_string())
            .arg(kubectl.kubeconfig());
        let status = node
            .env("ICHOR", &args.ichor)
            .env("KUBECTL", kubectl.bin().join("kubectl"))
            .status()
            .await?;
        ensure!(status.success(), "the measurement in the browser failed");
    }
    plane.stop().await
}

fn machine(number: u16) -> Value {
    let (uuid, [high, low]) = (
        format!("4c4c4544-0042-3510-8052-{number:012}"),
        number.to_be_bytes(),
    );
    let (mac, name, hash) = (
        format!("02:00:00:00:{high:02x}:{low:02x}"),
        format!("node-{number}"),
        "0".repeat(64),
    );
    let ready = json!({"type": "Ready", "status": "True", "reason": "Converged", "message": "the machine runs its configuration", "lastTransitionTime": "2026-01-01T00:00:00Z"});
    json!({
        "metadata": {"name": uuid, "namespace": NAMESPACE},
        "spec": {
            "clusterRef": {"name": "many"}, "approval": "Approved", "role": "worker", "hostname": name, "endpoint": format!("10.5.{high}.{low}"),
            "identity": {"uuid": uuid, "serial": name, "macs": [mac]}, "install": {"disk": "/dev/sda"},
            "maintenanceFingerprint": "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=",
        },
        "status": {
            "nodeName": name, "stage": "running", "bootID": uuid, "talosVersion": "v1.14.3", "kubernetesVersion": "v1.37.2",
            "configHash": hash, "appliedHash": hash, "conditions": [ready],
            "hardware": {"product": "PowerEdge R640", "disks": [{"path": "/dev/sda", "serial": name}], "links": [{"name": "eth0", "mac": mac}]},
        },
    })
}
