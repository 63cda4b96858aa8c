//! A patch that needs a reboot is pending on a control plane and a worker. A person cancels the reboot of the control plane when the patch is
//! staged there, and at once requests a rolling reboot, which begins with the worker. Until a machine has booted the patch, at most one has it
//! on its disk [send-with-reboot].

use crate::crash::objects::{
    apply, configure, control_plane, merge, operation, secret, wait_until_nothing_is_staged,
    wait_until_unlocked,
};
use crate::crash::points::Scenario;
use crate::crash::upkeep::{SETTING, cluster, patch, start};
use crate::crash::work::{End, Work};
use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use ichor_crds::conditions::{READY, machine as reason, operation::STEP_FAILED};
use ichor_crds::{
    DeliveryOutcome, OperationPhase, RETRY, TalosMachine, TalosMachineStatus, TalosOperation,
};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Kubectl, Replicas, ensure_eq, eventually};
use ichor_simulator::{Fleet, NodeHandle, Role};
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use kube::api::DeleteParams;
use serde_json::json;
use std::convert::Infallible;
use std::time::Duration;

/// Name of the operation that is cancelled.
pub const CANCELLED: &str = "cancelled-reboot";

/// The message with which the API server refuses to store the reboot of that operation.
const REFUSAL: &str = "this reboot waits for its cancellation";

/// A cluster with a pending patch. Its rolling reboot has the name of the cluster.
pub struct CancelledReboot {
    cluster: String,
    fleet: Fleet,
    kubectl: Kubectl,
    machines: Api<TalosMachine>,
    operations: Api<TalosOperation>,
    leases: Api<Lease>,
}

impl CancelledReboot {
    /// Starts the cluster, waits until the patch is pending, and creates the first reboot, which is paused.
    pub async fn prepare(replicas: &Replicas, name: &str) -> Result<Self> {
        let plane = &replicas.plane;
        let client = plane.client().await?;
        let machines = [("cp", Role::ControlPlane), ("worker", Role::Worker)];
        let work = Self {
            cluster: name.to_owned(),
            fleet: start(plane, name, &machines).await?,
            kubectl: plane.kubectl(),
            machines: Api::namespaced(client.clone(), NAMESPACE),
            operations: Api::namespaced(client.clone(), NAMESPACE),
            leases: Api::namespaced(client, NAMESPACE),
        };
        work.declare(plane.url()).await?;
        work.wait_for_reason(reason::CONVERGED).await?;
        apply(&work.kubectl, &patch(Scenario::CancelledReboot, name)).await?;
        work.wait_for_reason(reason::REBOOT_REQUIRED).await?;
        let node = json!({"name": work.node("cp")?.name(), "noDrain": true});
        let spec =
            json!({"clusterRef": {"name": name}, "kind": "reboot", "paused": true, "node": node});
        apply(&work.kubectl, &operation(CANCELLED, &spec)).await?;
        work.refuse_record_of_reboot().await?;
        Ok(work)
    }

    /// Creates the objects of machines that already run what they say.
    async fn declare(&self, endpoint: &str) -> Result<()> {
        let name = &self.cluster;
        let cluster = cluster(name, endpoint);
        let bundle = self.fleet.bundle(name)?;
        apply(&self.kubectl, &secret(name, &bundle)).await?;
        apply(&self.kubectl, &cluster).await?;
        for (short, role) in [("cp", "controlplane"), ("worker", "worker")] {
            let node = self.node(short)?;
            let mut machine = control_plane(name, &node);
            machine["spec"]["role"] = json!(role);
            configure(&node, &bundle, &cluster, &machine, None)?;
            apply(&self.kubectl, &machine).await?;
        }
        Ok(())
    }

    /// Keeps the first operation between its stage and its reboot, under any leader. Otherwise, a cancellation would have to arrive within
    /// milliseconds.
    async fn refuse_record_of_reboot(&self) -> Result<()> {
        let rule = json!({
            "apiGroups": [ichor_crds::GROUP], "apiVersions": ["*"], "operations": ["UPDATE"],
            "resources": ["talosoperations/status"], "resourceNames": [CANCELLED],
        });
        let expression = "!has(object.status.machines) || object.status.machines.all(entry, !has(entry.recordedRequest))";
        let check = json!({"expression": expression, "message": REFUSAL});
        for (kind, spec) in [
            (
                "ValidatingAdmissionPolicy",
                json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [check]}),
            ),
            (
                "ValidatingAdmissionPolicyBinding",
                json!({"policyName": CANCELLED, "validationActions": ["Deny"]}),
            ),
        ] {
            let object = json!({
                "apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": CANCELLED}, "spec": spec,
            });
            self.kubectl.apply(&object.to_string()).await?;
        }
        let entry = json!({"name": "any", "phase": "InProgress", "recordedRequest": "Reboot"});
        let record = json!({"status": {"phase": "InProgress", "machines": [entry]}});
        let controller = format!("--as=system:serviceaccount:{NAMESPACE}:ichor-controller");
        let flags = [
            "--subresource=status",
            "--dry-run=server",
            &controller,
            "--as-group=system:masters",
        ];
        eventually("the policy to take effect", async || {
            let output = self
                .kubectl
                .merge("talosoperation", CANCELLED, &record, &flags)
                .await?;
            ensure!(output.err.contains(REFUSAL), "{output:?}");
            Ok(Some(()))
        })
        .await
    }

    async fn status(&self, node: &NodeHandle) -> Result<TalosMachineStatus> {
        let machine = self.machines.get(&node.uuid().to_lowercase()).await?;
        machine.status.context("no status")
    }

    /// Waits until the condition `Ready` of both machines has this reason.
    async fn wait_for_reason(&self, wanted: &str) -> Result<()> {
        eventually(wanted, async || {
            for node in self.fleet.nodes() {
                let conditions = self.status(node).await?.conditions;
                let ready = conditions.iter().find(|one| one.type_ == READY);
                ensure!(
                    ready.is_some_and(|ready| ready.reason == wanted),
                    "{}: {ready:?}",
                    node.name()
                );
            }
            Ok(Some(()))
        })
        .await
    }

    /// Lets the first operation stage the patch, and cancels it.
    async fn stage_and_cancel(&self) -> Result<()> {
        let resume = json!({"spec": {"paused": false}});
        merge(&self.kubectl, "talosoperation", CANCELLED, &resume).await?;
        let node = self.node("cp")?;
        eventually("the stage", async || {
            let status = self.status(&node).await?;
            let outcome = status.delivery.as_ref().map(|delivery| delivery.outcome);
            let is_staged = outcome == Some(DeliveryOutcome::Staged) && has_patch_on_disk(&node);
            ensure!(is_staged, "{status:?}");
            Ok(Some(()))
        })
        .await?;
        // The replica that admits the deletion may have just ended.
        eventually("the cancellation to be admitted", async || {
            if self.operations.get_opt(CANCELLED).await?.is_some() {
                self.operations
                    .delete(CANCELLED, &DeleteParams::default())
                    .await?;
            }
            Ok(Some(()))
        })
        .await
    }

    /// Returns the end of the rolling reboot. Before that, returns an error with its status.
    async fn end(&self) -> Result<End> {
        let operation = self.operations.get(&self.cluster).await?;
        let status = operation.status.context("no status")?;
        let failure = status.failure_reason.as_deref().unwrap_or_default();
        if failure.contains("recorded, not observed") {
            return Ok(End::Lost(STEP_FAILED));
        }
        ensure!(
            status.phase == OperationPhase::Completed,
            "the status is {status:?}"
        );
        Ok(End::Done)
    }

    /// Runs `work`, and fails as soon as the patch is on two disks before a machine has booted it.
    async fn watching_disks<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            result = work => result,
            Err(error) = self.watch_disks() => Err(error),
        }
    }

    async fn watch_disks(&self) -> Result<Infallible> {
        let nodes = self.fleet.nodes();
        let has_spread = || nodes.iter().all(has_patch_on_disk) && !nodes.iter().any(runs_patch);
        loop {
            // The disks are read one after the other, so a single reading may mix two moments.
            if (0..2).all(|_| has_spread()) {
                bail!("both machines have the patch on their disks, and none has booted it");
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

fn has_patch_on_disk(node: &NodeHandle) -> bool {
    node.persistent_config()
        .is_some_and(|config| config.contains(SETTING))
}

fn runs_patch(node: &NodeHandle) -> bool {
    node.config().is_some_and(|config| config.contains(SETTING)) && node.waits_for_boot().is_empty()
}

#[async_trait(?Send)]
impl Work for CancelledReboot {
    fn cluster(&self) -> &str {
        &self.cluster
    }

    fn fleet(&self) -> &Fleet {
        &self.fleet
    }

    async fn run(&self) -> Result<End> {
        let block = json!({"onlyRequired": true, "noDrain": true});
        let spec =
            json!({"clusterRef": {"name": self.cluster}, "kind": "reboot", "rollingReboot": block});
        self.watching_disks(async {
            self.stage_and_cancel().await?;
            apply(&self.kubectl, &operation(&self.cluster, &spec)).await?;
            eventually("the end", async || self.end().await.map(Some)).await
        })
        .await
    }

    async fn check(&self, end: End) -> Result<()> {
        let nodes = self.fleet.nodes();
        for node in nodes {
            let reboots = node.calls_of("Reboot");
            ensure!(
                reboots.len() <= 1,
                "more than one reboot was requested: {reboots:?}"
            );
        }
        ensure_eq!(nodes.iter().all(runs_patch), end == End::Done);
        wait_until_nothing_is_staged(nodes).await?;
        if end == End::Done {
            self.wait_for_reason(reason::CONVERGED).await?;
        }
        wait_until_unlocked(&self.leases, &self.cluster).await
    }

    async fn start_again(&self, _: &'static str) -> Result<()> {
        // The next calls are those of another attempt.
        self.fleet.nodes().iter().for_each(NodeHandle::forget_calls);
        let retry = json!({"metadata": {"annotations": {RETRY: "true"}}});
        self.watching_disks(async {
            merge(&self.kubectl, "talosoperation", &self.cluster, &retry).await?;
            eventually("the operation to be completed", async || {
                ensure_eq!(self.end().await?, End::Done);
                Ok(Some(()))
            })
            .await
        })
        .await?;
        self.check(End::Done).await
    }
}
