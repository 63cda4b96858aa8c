//! Tests an automatic upgrade whose first machine keeps crashing [remember-restarts].

use super::{Target, ground};
use crate::cli::terminal::{check_output, run};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::machine::HEALTH_CHECK_FAILED;
use ichor_crds::conditions::operation::MACHINE_RESTARTS;
use ichor_crds::{MachineHealth, TalosMachineStatus};
use ichor_ground::{ClusterSetup, ensure_eq, eventually, promptly};
use ichor_simulator::NodeHandle;
use kube::ResourceExt as _;
use kube::api::ListParams;
use serde_json::json;

const OLD: &str = "v1.13.9";
const CRASHING: &str = "v1.14.3";
const CORRECTED: &str = "v1.14.4";

impl Target {
    /// Waits until the status of a machine is as wanted. Healthy machines are read only once an hour
    /// here, so a new label wakes the reconciler each time.
    async fn read_until(
        &self,
        node: &NodeHandle,
        wanted: impl Fn(&TalosMachineStatus) -> bool,
    ) -> Result<TalosMachineStatus> {
        let name = node.uuid().to_lowercase();
        eventually(node.name(), async || {
            let machine = self.machines.get(&name).await?;
            let version = machine.resource_version();
            let status = machine.status.context("a status")?;
            if wanted(&status) {
                return Ok(Some(status));
            }
            let label = json!({"metadata": {"labels": {"read": version}}});
            let kubectl = self.cluster.kubectl();
            kubectl.merge("talosmachine", &name, &label, &[]).await?;
            anyhow::bail!("{status:?}")
        })
        .await
    }

    /// Cuts the power of these machines, and waits until Ichor has seen each one healthy again.
    async fn cut_power(&self, nodes: &[NodeHandle]) -> Result<()> {
        let boots: Vec<_> = nodes.iter().map(NodeHandle::boot_id).collect();
        nodes.iter().for_each(NodeHandle::power_off);
        nodes.iter().for_each(NodeHandle::power_on);
        for (node, boot) in nodes.iter().zip(boots) {
            self.read_until(node, |status| {
                status.boot_id.as_ref() != Some(&boot) && is_healthy(status)
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until `ichor status` exits with this code, and prints these words.
    async fn status_says(&self, code: i32, words: &[&str]) -> Result<()> {
        let arguments = ["status", "--cluster", &self.cluster.name];
        eventually("the status", async || {
            let status = run(self.cluster.kubectl(), &arguments, "").await?;
            check_output(&status, code, words).map(Some)
        })
        .await
    }

    fn versions(&self) -> Vec<String> {
        let nodes = self.cluster.fleet.nodes();
        nodes.iter().map(NodeHandle::talos_version).collect()
    }
}

fn is_healthy(status: &TalosMachineStatus) -> bool {
    status
        .health
        .as_ref()
        .is_some_and(MachineHealth::is_healthy)
}

#[tokio::test]
async fn three_crashes_stop_an_automatic_upgrade_and_a_corrected_version_gets_through() -> Result<()>
{
    let setup = ClusterSetup {
        control_planes: 1,
        workers: 2,
        orphans: 0,
        adjust: |node| node.talos_version = OLD.to_owned(),
        kubernetes: "v1.35.0",
        ..ClusterSetup::with_talos_1_14("crashy")
    };
    let target = Target::start_as(&setup).await?;
    let upgrade = upgrade_only_the_control_plane(&target).await?;
    let first = [target.cluster.node("cp-1")?];

    // The reboot of the upgrade is not counted, so these are two boots.
    target.cut_power(target.cluster.fleet.nodes()).await?;
    target.cut_power(&first).await?;
    let status = target.read_until(&first[0], is_healthy).await?;
    let boots = status.restarts.and_then(|restarts| restarts.boots);
    ensure_eq!(boots.map(|boots| boots.count), Some(2));
    target
        .waits(&upgrade, HEALTH_CHECK_FAILED, "no ConfigMap matches")
        .await?;

    target.cut_power(&first).await?;
    target.says(&upgrade, MACHINE_RESTARTS).await?;
    target.set(json!({"healthChecks": null})).await?;
    let held = format!("crashy-cp-1 has got Talos {CRASHING}, and the machine has booted 3 times");
    target
        .status_says(3, &["degraded", &held, "put a corrected one"])
        .await?;
    let (_, metrics) = ground().await?.controller.get("/metrics").await?;
    let series =
        r#"node="crashy-cp-1",role="controlplane",state="Restarting",reason="UnexplainedBoots""#;
    ensure!(metrics.contains(series), "{metrics}");
    ensure_eq!(target.versions(), [CRASHING, OLD, OLD]);

    target.set(json!({"talosVersion": CORRECTED})).await?;
    for node in target.cluster.fleet.nodes() {
        let status = target
            .read_until(node, |status| {
                status.talos_version.as_deref() == Some(CORRECTED) && is_healthy(status)
            })
            .await?;
        ensure_eq!(status.restarts, None);
    }
    ensure_eq!(target.reboots(), [2, 1, 1]);
    Ok(())
}

/// Starts the automatic upgrade, and delays it with a health check after its first machine. Returns
/// the name of the operation.
async fn upgrade_only_the_control_plane(target: &Target) -> Result<String> {
    let first = target.cluster.node("cp-1")?;
    first.hold_restart(true);
    let policy = json!({"upgradePolicy": "automatic", "talosVersion": CRASHING});
    target.set(policy).await?;
    promptly("the control plane to be down", || !first.is_on()).await?;
    let check = json!({"apiVersion": "v1", "kind": "ConfigMap", "namespace": "default", "name": "crashy", "expression": "has(object.data)"});
    target.set(json!({"healthChecks": [check]})).await?;
    first.hold_restart(false);
    first.power_on();
    let own = ListParams::default().fields("spec.clusterRef.name=crashy");
    let operations = target.operations.list(&own).await?;
    let name = operations.items.first().context("an upgrade")?.name_any();
    target
        .waits(&name, HEALTH_CHECK_FAILED, "no ConfigMap matches")
        .await?;
    target
        .read_until(&first, |status| {
            status.talos_version.as_deref() == Some(CRASHING)
        })
        .await?;
    Ok(name)
}
