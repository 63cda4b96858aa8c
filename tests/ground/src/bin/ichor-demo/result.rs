//! The last part of the demo: the health of the clusters, and something left to do in the web UI.

use crate::person::Person;
use crate::print;
use crate::reclaim::LEFT_ORPHAN;
use anyhow::{Result, ensure};
use ichor_ground::eventually;
use ichor_simulator::Fleet;

const SHOW: &str = "ichor cluster show edge";

const PAUSED: &str = "kubectl create -f - <<'EOF'
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosOperation
metadata: {name: reboot-workers}
spec: {clusterRef: {name: prod}, kind: reboot, paused: true, rollingReboot: {target: {role: worker}}}
EOF";

/// Shows that all machines are ready. Then leaves a pending machine, an orphan and a paused operation.
pub(crate) async fn run(alice: &Person, edge: &Fleet, prod: &Fleet) -> Result<()> {
    print("\n=== 7. The result ===");
    print("\nOne worker of home still runs an older Talos.");
    for cluster in ["home", "edge", "prod"] {
        alice.wait_until_ready(cluster).await?;
    }
    eventually("the cluster edge to be healthy", async || {
        let shown = alice.run_unseen(SHOW).await?;
        ensure!(shown.contains("healthy, up to date"), "{shown}");
        Ok(Some(()))
    })
    .await?;
    alice.run("ichor cluster list").await?;
    print("\nSome work is left for you: machines to approve, an orphan, and a paused operation.");
    let removed = edge.node("edge-worker-1")?;
    let found = alice
        .run_unseen(&format!(
            "ichor machine add {} --cluster edge",
            removed.address()
        ))
        .await?;
    ensure!(
        found.contains(removed.uuid()),
        "the removed machine was not found again"
    );
    let address = prod.node(LEFT_ORPHAN)?.address();
    let discovery = format!(r#"{{"spec":{{"discovery":{{"addresses":["{address}"]}}}}}}"#);
    alice
        .run_unseen(&format!(
            "kubectl patch taloscluster prod --type=merge -p '{discovery}'"
        ))
        .await?;
    // The status offers to keep the orphan, so that must be possible.
    let keep = format!("ichor adopt --cluster prod --add-machine {address} --dry-run");
    alice.run_unseen(&keep).await?;
    alice.run_unseen(PAUSED).await.map(drop)
}

/// Fills the disk of a worker, and checks that the commands of "Explore the demo" find that.
pub(crate) async fn leave_a_fault(alice: &Person, home: &Fleet) -> Result<()> {
    home.node("home-worker-1")?.set_disk_full(true);
    let shown = alice.run_unseen("ichor machine show home-worker-1").await?;
    let logs = "ichor machine logs home-worker-1 kubelet --tail 50";
    ensure!(shown.contains(logs), "{shown}");
    let log = alice.run_unseen(logs).await?;
    ensure!(log.contains("no space left"), "{log}");
    print("A service of home-worker-1 has just begun to fail. You can find out why.");
    Ok(())
}
