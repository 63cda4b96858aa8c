//! Tests operations on machines with a placeholder UUID, separate partitions, or a boot that does not end.

use crate::operations::Target;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::{ClusterSetup, ensure_eq};
use ichor_simulator::{NodeSpec, Role, Timings};
use serde_json::json;

const PLACEHOLDER: &str = "03000200-0400-0500-0006-000700080009";

/// [distrust-shared-uuids]
#[tokio::test]
async fn the_node_of_a_board_with_a_placeholder_uuid_is_drained_but_never_deleted() -> Result<()> {
    drained_but_not_deleted("placeholder", |node| {
        node.uuid = (node.role == Role::Worker).then(|| PLACEHOLDER.to_owned());
    })
    .await
}

/// The kubelet still reports the UUID of the firmware.
#[tokio::test]
async fn the_node_of_a_board_with_a_uuid_from_meta_is_drained_but_never_deleted() -> Result<()> {
    drained_but_not_deleted("overridden", |node| {
        node.kubernetes_node.system_uuid = Some(PLACEHOLDER.to_owned());
    })
    .await
}

async fn drained_but_not_deleted(cluster: &'static str, adjust: fn(&mut NodeSpec)) -> Result<()> {
    let target = Target::start_as(&ClusterSetup {
        workers: 1,
        orphans: 0,
        adjust,
        ..ClusterSetup::new(cluster)
    })
    .await?;
    let worker = target.cluster.node("worker-1")?;
    let name = worker.hostname();
    let is_cordoned = async || {
        let spec = target.nodes.get(&name).await?.spec;
        anyhow::Ok(spec.and_then(|spec| spec.unschedulable) == Some(true))
    };
    let reboot = json!({"kind": "reboot", "node": {"name": name}});
    target.request(&format!("{cluster}-1"), reboot).await?;
    let status = target.completed(&format!("{cluster}-1")).await?.status;
    ensure_eq!(status.context("a status")?.machines[0].cordoned, Some(true));
    ensure!(!is_cordoned().await?);

    let boot = format!(
        "--for=jsonpath={{.status.nodeInfo.bootID}}={}",
        worker.boot_id()
    );
    let reported = ["wait", "node", &name, &boot, "--timeout=60s"];
    target.cluster.kubectl().run(&reported).await?;
    let remove = json!({"kind": "remove", "node": {"name": name, "confirm": name}});
    target.request(&format!("{cluster}-2"), remove).await?;
    let status = target.completed(&format!("{cluster}-2")).await?.status;
    let status = json!(status).to_string();
    ensure!(status.contains("kubectl delete node"), "{status}");
    ensure!(worker.in_maintenance());
    ensure!(is_cordoned().await?);
    Ok(())
}

/// [reset-when-booting-or-running] [name-what-is-wiped]
#[tokio::test]
async fn a_worker_that_is_stuck_in_its_boot_is_removed_with_its_separate_partitions() -> Result<()>
{
    let target = Target::start_as(&ClusterSetup {
        workers: 1,
        orphans: 0,
        adjust: |node| node.separate_partitions = vec!["KUBELET".to_owned()],
        timings: Timings {
            ready: 3_600_000,
            ..Timings::default()
        },
        ..ClusterSetup::new("stuck")
    })
    .await?;
    let worker = target.cluster.node("worker-1")?;
    let name = worker.hostname();
    worker.power_off();
    worker.power_on();
    let remove = json!({"kind": "remove", "node": {"name": name, "confirm": name}});
    target.request("stuck", remove).await?;
    target.completed("stuck").await?;
    ensure_eq!(worker.wiped(), ["STATE", "EPHEMERAL", "KUBELET"]);
    Ok(())
}
