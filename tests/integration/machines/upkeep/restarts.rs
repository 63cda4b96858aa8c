//! Tests a kubelet that keeps restarting [remember-restarts].

use super::has;
use crate::machines::{NewCluster, metric};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::machine::CONVERGED;
use ichor_ground::{ensure_eq, promptly};
use std::time::Duration;

#[tokio::test]
async fn another_machine_tests_a_change_while_a_kubelet_keeps_restarting() -> Result<()> {
    let cluster = NewCluster::joined_with("flap", &["flap-cp", "flap-a", "flap-b"]).await?;
    let flapping = cluster.fleet.node("flap-a")?;
    let steady = cluster.fleet.node("flap-b")?;
    cluster.has_reason(&flapping, CONVERGED).await?;
    // An exit in the second in which the machine has joined is not counted, so there is one more.
    for _ in 0..4 {
        flapping.kill_kubelet(Duration::from_millis(200));
        tokio::time::sleep(Duration::from_millis(700)).await;
    }
    let report = "the kubelet keeps restarting";
    cluster.wait_for_message(&flapping, report).await?;
    metric(r#"ichor_machines_restarting{reason="KubeletExits"}"#).await?;

    // This setting restarts the service, whose earlier exits no longer count by themselves.
    let setting = "maxPods";
    cluster
        .patch("{apiVersion: v1alpha1, kind: KubeletConfig, config: {maxPods: 117}}")
        .await?;
    promptly("the patch to reach the flapping worker", || {
        has(&flapping, setting).unwrap_or_default()
    })
    .await?;
    ensure!(has(&steady, setting)?, "the flapping worker was first");
    cluster.all_have(setting).await?;
    cluster.wait_for_message(&flapping, report).await?;
    let status = cluster.stored(&flapping).await?.status;
    ensure_eq!(status.context("a status")?.failed_change, None);
    Ok(())
}
