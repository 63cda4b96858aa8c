//! The changes that a release has left for a reboot. Releases up to 0.11.0 staged them at once. The current controller withdraws such a stage,
//! unless its reboot is recorded, and sends the change again with its own reboot [send-with-reboot].

use super::data;
use super::finish::changes;
use super::site::Machine;
use super::stored::{Cluster, put};
use super::troubles::condition;
use crate::common::ichor;
use anyhow::{Context as _, Result, ensure};
use ichor_crds::conditions::machine::REBOOT_REQUIRED;
use ichor_crds::conditions::{READY, UNSAFE_TO_REBOOT};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Controller, World, ensure_eq, eventually};
use ichor_simulator::NodeHandle;
use serde_json::json;

const APPLY: &str = "ApplyConfiguration";

impl Machine {
    /// Returns the calls that withdraw its stage: one, or none.
    pub(super) fn withdrawal(&self) -> Vec<String> {
        let is_withdrawn = self.staged.is_some() && !self.is_sent;
        Vec::from_iter(is_withdrawn.then(|| APPLY.to_owned()))
    }
}

impl Cluster {
    /// Checks that each stage without a recorded reboot is withdrawn, that its change is pending, and that nothing else has happened to its
    /// machine.
    pub(super) async fn check_withdrawals(&self) -> Result<()> {
        for (short, machine) in &self.header.machines {
            if machine.withdrawal().is_empty() {
                continue;
            }
            let node = self.site.node(short)?;
            let stored = self.machine_of(&node)?;
            eventually("the withdrawal", async || {
                let is_clean = node.persistent_config() == node.config();
                let current = self.current(stored).await?;
                let status = &current["status"];
                let is_pending = status["staged"].is_null() && status["reboot"]["parts"].is_array();
                let is_safe = condition(&current, UNSAFE_TO_REBOOT).is_none();
                ensure!(is_clean && is_pending && is_safe, "{short}: {status}");
                Ok(Some(()))
            })
            .await?;
            let recorded = machine.config.as_ref().map(|text| self.site.fill(text));
            ensure!(
                node.config() == recorded,
                "{short} runs another configuration"
            );
            ensure_eq!(
                node.boot_id(),
                self.site.fill(&format!("${{{short}.bootID}}"))
            );
            ensure_eq!((short, changes(&node)), (short, machine.withdrawal()));
        }
        Ok(())
    }

    /// Checks that a machine whose reboot is recorded still has the stage of the recording, if there is one.
    pub(super) fn check_stage_is_kept(&self, node: &NodeHandle, machine: &Machine) -> Result<()> {
        if let Some(staged) = &machine.staged {
            let is_kept = node.persistent_config() == Some(self.site.fill(staged));
            ensure!(is_kept, "{} has lost its stage", node.name());
        }
        Ok(())
    }

    /// Requests the reboot of each machine that waits for a person to do so.
    pub(super) async fn reboot_into_pending_changes(&self) -> Result<()> {
        if self
            .of_kind("TalosCluster")
            .any(|cluster| cluster["spec"]["rebootPolicy"] == "rolling")
        {
            return Ok(());
        }
        for (short, machine) in &self.header.machines {
            let node = self.site.node(short)?;
            if !self.awaits_reboot(&node, machine) {
                continue;
            }
            let stored = self.machine_of(&node)?;
            eventually("the change to wait only for a reboot", async || {
                let current = self.current(stored).await?;
                let ready = condition(&current, READY).context("no condition Ready")?;
                ensure!(ready["reason"] == REBOOT_REQUIRED, "{}", current["status"]);
                Ok(Some(()))
            })
            .await?;
            ensure_eq!((short, changes(&node)), (short, machine.withdrawal()));
            let reboot = json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation", "metadata": {"name": node.name(), "namespace": NAMESPACE},
                "spec": {"clusterRef": {"name": self.site.cluster}, "kind": "reboot", "node": {"name": node.name()}},
            });
            // Admission may time out on a busy machine.
            eventually("the reboot to be admitted", async || {
                self.kubectl.put(&reboot).await.map(Some)
            })
            .await?;
        }
        Ok(())
    }

    /// Returns the calls that a machine gets if the release has left it with a change that needs a reboot, and has not requested that reboot.
    pub(super) fn calls_of_pending_change(
        &self,
        node: &NodeHandle,
        machine: &Machine,
    ) -> Option<Vec<String>> {
        let delivery = vec![APPLY.to_owned(), "Reboot".to_owned()];
        self.awaits_reboot(node, machine)
            .then(|| [machine.withdrawal(), delivery].concat())
    }

    fn awaits_reboot(&self, node: &NodeHandle, machine: &Machine) -> bool {
        let stored = self.machine_of(node);
        !machine.is_sent
            && stored.is_ok_and(|stored| stored["status"]["reboot"]["configHash"].is_string())
    }
}

#[tokio::test]
async fn a_paused_machine_loses_a_stage_of_0_11_0_with_its_patch() -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let recording = data("stored/0fd02474/unresolved.jsonl");
    let cluster = Box::pin(Cluster::restore(&plane, &recording)).await?;
    for stored in cluster.of_kind("TalosCluster") {
        let mut paused = stored.clone();
        paused["spec"]["paused"] = json!(true);
        put(&plane, &paused).await?;
    }
    let node = cluster.site.node("cp")?;
    let running = node.config();
    let controller = Controller::start(&plane, &options.with_watching("1s", "1h")).await?;
    cluster.wait_for_visits("paused").await?;
    cluster.check_stage_is_kept(&node, &cluster.header.machines["cp"])?;

    let patch = &cluster.site.cluster;
    let delete = ["delete", "talosconfigpatch", patch, "-n", NAMESPACE];
    eventually("the deletion", async || {
        cluster.kubectl.run(&delete).await.map(Some)
    })
    .await?;
    let withdrawn = eventually("the withdrawal", async || {
        Ok((node.persistent_config() == running).then_some(()))
    });
    withdrawn
        .await
        .map_err(|error| controller.explain(&error))?;
    ensure!(node.config() == running, "it runs another configuration");
    ensure_eq!(changes(&node), [APPLY]);
    Ok(())
}
