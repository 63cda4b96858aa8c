//! Tests the reclaim of an orphan by an operator (record 0136), with the program and the roles that the chart installs.

use crate::conformance::admission::annotated;
use crate::conformance::cluster::report_unchecked;
use crate::conformance::release::Release;
use anyhow::{Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::world::operator;
use ichor_ground::{ClusterSetup, GroundCluster, Request, eventually};

pub async fn reclaim_orphan(ichor: &Release<'_>) -> Result<()> {
    wait_for_status(ichor, "running").await?;
    let Some(ground) = &ichor.cluster.ground else {
        report_unchecked(
            "the reclaim of a machine",
            "simulated nodes listen on loopback addresses, which its Pods cannot reach",
        );
        return Ok(());
    };
    let plane = &ground.plane;
    let setup = ClusterSetup::new("conformance");
    let cluster = GroundCluster::start(plane, plane, &setup).await?;
    let orphan = cluster.node("orphan-1")?;
    let alice = operator(plane, "alice").await?;
    let request = Request::create(&alice, orphan.address(), "conformance").await?;
    let seen = request.inspected().await?;
    ensure!(
        cluster.resets() == 0,
        "a machine was wiped before the consent: {seen:?}"
    );
    request.confirm_and_finish(orphan.uuid()).await?;
    ensure!(
        cluster.resets() == 1,
        "{} resets were sent",
        cluster.resets()
    );
    let confirmed = orphan.uuid().to_lowercase();
    annotated(
        plane,
        "alice",
        &[("confirmed-uuid", &confirmed), ("decision", "allowed")],
    )
    .await
}

/// Waits until a reconciler has reported that the bundle of the request's cluster is missing.
async fn wait_for_status(ichor: &Release<'_>, name: &str) -> Result<()> {
    eventually("the status of the request", async || {
        let status = "jsonpath={.status.conditions[*].message}";
        let get = ["get", "machinereclaim", name, "-n", NAMESPACE, "-o", status];
        let output = ichor.kubectl().run(&get).await?;
        ensure!(
            output.contains("prod-bundle"),
            "the condition is {output:?}"
        );
        Ok(Some(()))
    })
    .await
}
