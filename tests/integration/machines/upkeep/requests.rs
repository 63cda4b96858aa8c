//! Requests operations and acceptances for the tests of changes that need a reboot.

use crate::machines::{NewCluster, ground};
use anyhow::{Context as _, Result, ensure};
use ichor_crds::{Acceptance, OperationPhase, TalosOperation, TalosOperationStatus};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ControlPlane, eventually};
use ichor_simulator::NodeHandle;
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

/// A TalosOperation that a test has created.
pub(super) struct Operation {
    pub(super) name: String,
    api: Api<TalosOperation>,
}

impl Operation {
    /// Creates an operation on a cluster in any control plane.
    pub(super) async fn create(
        plane: &ControlPlane,
        cluster: &str,
        mut spec: Value,
    ) -> Result<Self> {
        spec["clusterRef"] = json!({"name": cluster});
        let operation: TalosOperation = serde_json::from_value(json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"generateName": format!("{cluster}-"), "namespace": NAMESPACE}, "spec": spec,
        }))?;
        let api: Api<TalosOperation> = Api::namespaced(plane.client().await?, NAMESPACE);
        let created = api.create(&PostParams::default(), &operation).await?;
        let name = created.metadata.name.context("a name")?;
        Ok(Self { name, api })
    }

    /// Waits until the status contains a text.
    pub(super) async fn says(&self, text: &str) -> Result<()> {
        eventually(text, async || {
            let status = serde_json::to_string(&self.api.get(&self.name).await?.status)?;
            ensure!(status.contains(text), "{status}");
            Ok(Some(()))
        })
        .await
    }

    /// Waits for a phase, and returns the status.
    pub(super) async fn reaches(&self, phase: OperationPhase) -> Result<TalosOperationStatus> {
        eventually(&format!("{} to be {phase:?}", self.name), async || {
            let status = self.api.get(&self.name).await?.status.unwrap_or_default();
            ensure!(status.phase == phase, "{}", json!(status));
            Ok(Some(status))
        })
        .await
    }

    pub(super) async fn completes(&self) -> Result<TalosOperationStatus> {
        self.reaches(OperationPhase::Completed).await
    }

    pub(super) async fn set_paused(&self, paused: bool) -> Result<()> {
        let change = Patch::Merge(json!({"spec": {"paused": paused}}));
        self.api
            .patch(&self.name, &PatchParams::default(), &change)
            .await?;
        Ok(())
    }

    /// Deletes the operation, without waiting for its clean-up.
    pub(super) async fn cancel(&self) -> Result<()> {
        self.api
            .delete(&self.name, &DeleteParams::default())
            .await?;
        Ok(())
    }
}

impl NewCluster {
    pub(super) async fn request(&self, spec: Value) -> Result<Operation> {
        Operation::create(&ground().await?.plane, self.name, spec).await
    }

    /// Requests the reboot of one machine, without a drain.
    pub(super) async fn request_reboot(&self, node: &NodeHandle) -> Result<Operation> {
        let node = json!({"name": node.hostname(), "noDrain": true});
        self.request(json!({"kind": "reboot", "node": node})).await
    }

    /// Reboots a machine with its pending change, and keeps it from starting until `hold_restart(false)`. The
    /// operation is cancelled, because the change gets no verdict while an operation expects the machine back.
    pub(super) async fn stop_in_reboot(&self, node: &NodeHandle) -> Result<()> {
        node.hold_restart(true);
        let reboot = self.request_reboot(node).await?;
        reboot.says("acceptedAt").await?;
        eventually("the machine to stop", async || {
            Ok((!node.serving()).then_some(()))
        })
        .await?;
        reboot.cancel().await
    }

    /// Returns the entry for `spec.accept` that stages the pending change of a machine.
    pub(super) async fn stage_acceptance(&self, node: &NodeHandle) -> Result<Acceptance> {
        eventually("a pending change", async || {
            let status = self.stored(node).await?.status.unwrap_or_default();
            let change = status.reboot.and_then(|reboot| reboot.change);
            Ok(change.map(|change| Acceptance::new(Acceptance::STAGE, change)))
        })
        .await
    }

    /// Lets Ichor save the pending change of a machine, which contains `text`, for a reboot by the test.
    pub(super) async fn stage(&self, node: &NodeHandle, text: &str) -> Result<()> {
        let entry = self.stage_acceptance(node).await?;
        self.set(&json!({"accept": [entry]})).await?;
        self.is_saved(node, text).await
    }
}
