//! An operation that a person requests. If a call was lost, the operation fails, and the person resumes it. If the last calls of a shutdown were
//! lost, the person deletes it and creates it again, as its condition says.

use crate::crash::Planes;
use crate::crash::calls::{UPLOAD, changes_machine};
use crate::crash::objects::{merge, operation, wait_until_unlocked};
use crate::crash::points::Scenario;
use crate::crash::target::Target;
use crate::crash::work::{End, Work, describe, is_rejected};
use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use ichor_core::operations::shutdown::is_incomplete;
use ichor_crds::conditions::operation as reason;
use ichor_crds::{OperationKind, OperationPhase, RETRY, TalosMachine, TalosOperation};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ensure_eq, eventually};
use ichor_simulator::{Fleet, NodeHandle};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use serde_json::json;

/// Part of the failure of an upgrade after a reboot into the old version.
const NOTHING_INSTALLED: &str = "or has installed nothing";

/// Parts of the failures after a call that was recorded and not carried out.
const LOST: [&str; 4] = [
    "recorded, not observed",
    "these workers still run",
    NOTHING_INSTALLED,
    "etcd has not started from the snapshot",
];

/// A cluster, and the operation on it, which has the same name.
pub struct Operation {
    target: Target,
    /// Whether the interruption keeps a call from its machine.
    is_withheld: bool,
    operations: Api<TalosOperation>,
    machines: Api<TalosMachine>,
    nodes: Api<Node>,
    leases: Api<Lease>,
}

impl Operation {
    /// Starts the cluster, and waits until the controller has nothing to do for it.
    pub async fn prepare(
        planes: &Planes,
        scenario: Scenario,
        kind: OperationKind,
        name: &str,
        is_withheld: bool,
    ) -> Result<Self> {
        let target = Target::prepare(planes, scenario, kind, name).await?;
        let client = planes.replicas.plane.client().await?;
        Ok(Self {
            operations: Api::namespaced(client.clone(), NAMESPACE),
            machines: Api::namespaced(client.clone(), NAMESPACE),
            nodes: Api::all(target.cluster.kubernetes().clone()),
            leases: Api::namespaced(client, NAMESPACE),
            target,
            is_withheld,
        })
    }

    async fn create(&self) -> Result<()> {
        let name = &self.target.cluster.name;
        let operation = operation(name, &self.target.spec);
        // An applied wipe would be a copy, because the cluster is new. The replica that admits it may have just ended.
        eventually("the operation to be admitted", async || {
            if self.operations.get_opt(name).await?.is_none() {
                self.target.cluster.kubectl().create(&operation).await?;
            }
            Ok(Some(()))
        })
        .await
    }

    /// Runs the failed step again.
    async fn resume(&self) -> Result<()> {
        let retry = json!({"metadata": {"annotations": {RETRY: "true"}}});
        let (kubectl, name) = (self.target.cluster.kubectl(), &self.target.cluster.name);
        merge(kubectl, "talosoperation", name, &retry).await
    }

    async fn failure(&self) -> Result<String> {
        let operation = self.operations.get(&self.target.cluster.name).await?;
        let status = operation.status.context("no status")?;
        Ok(status.failure_reason.unwrap_or_default())
    }

    /// Returns the end. Before that, does what a person has to do, and returns an error with the current status. The person may request a retry
    /// again before the controller has removed the first request.
    async fn end(&self) -> Result<End> {
        let operation = self.operations.get(&self.target.cluster.name).await?;
        // On a busy machine, a takeover may last until the deadline.
        if is_incomplete(&operation) {
            let status = format!("{:?}", operation.status);
            ensure!(status.contains("the deadline has passed"), "{status}");
            return Ok(End::Lost(reason::SHUT_DOWN));
        }
        let status = operation.status.context("no status")?;
        if status.phase == OperationPhase::Completed {
            return Ok(End::Done);
        }
        let failure = status.failure_reason.as_deref().unwrap_or_default();
        if LOST.iter().any(|text| failure.contains(text)) {
            return Ok(End::Lost(reason::STEP_FAILED));
        }
        if failure.contains("was not carried out") {
            self.resume().await?;
        }
        if status.phase == OperationPhase::ShutDown {
            let mut conditions = status.conditions.iter();
            if conditions.any(|one| one.message.contains("Ichor sends it only once")) {
                return Ok(End::Lost(reason::SHUT_DOWN));
            }
            let nodes = self.target.cluster.fleet.nodes();
            let hanging = self.target.hanging.as_ref();
            let hangs = |node: &NodeHandle| hanging.is_some_and(|one| one.name() == node.name());
            if nodes.iter().all(|node| !node.is_on() || hangs(node)) {
                if let Some(node) = hanging {
                    node.power_off();
                    node.clear_faults();
                }
                nodes.iter().for_each(NodeHandle::power_on);
            }
        }
        bail!("the status is {status:?}")
    }

    /// Returns the recorded calls that were not rejected, each with the machine that it affects.
    fn requests(&self) -> Vec<String> {
        let mut requests = Vec::new();
        for node in self.target.cluster.fleet.nodes() {
            let calls = node.calls().into_iter();
            let calls = calls.filter(|call| changes_machine(&describe(call)));
            let calls = calls.filter(|call| call.name() != UPLOAD && !is_rejected(call));
            requests.extend(calls.map(|call| match call.name() {
                // Another machine removes the member.
                "EtcdRemoveMemberByID" => format!("{} {}", call.name(), call.request),
                method => format!("{method} {}", node.name()),
            }));
        }
        requests
    }

    /// Checks which objects of a machine exist, and that Ichor's cordon is removed.
    async fn check_objects(&self, target: &NodeHandle, is_done: bool) -> Result<()> {
        let uuid = target.uuid().to_lowercase();
        let machine = self.machines.get_opt(&uuid).await?;
        let node = self.nodes.get_opt(target.name()).await?;
        let keeps_machine = !is_done || !self.target.removes();
        let keeps_node = !is_done || !self.target.wipes();
        ensure_eq!(
            (machine.is_some(), node.is_some()),
            (keeps_machine, keeps_node)
        );
        // After a shutdown, Talos uncordons the Node itself.
        if is_done && self.target.kind != OperationKind::Shutdown {
            let cordoned = node.and_then(|node| node.spec?.unschedulable);
            ensure!(cordoned != Some(true), "the Node is still cordoned");
        }
        Ok(())
    }
}

#[async_trait(?Send)]
impl Work for Operation {
    fn cluster(&self) -> &str {
        &self.target.cluster.name
    }

    fn fleet(&self) -> &Fleet {
        &self.target.cluster.fleet
    }

    async fn run(&self) -> Result<End> {
        self.create().await?;
        eventually("the end", async || self.end().await.map(Some)).await
    }

    async fn check(&self, end: End) -> Result<()> {
        let requests = self.requests();
        for request in &requests {
            let same = requests.iter().filter(|other| *other == request);
            ensure!(
                same.count() <= self.target.most_calls(self.is_withheld),
                "a request was repeated: {requests:?}"
            );
        }
        // Without these, Talos would start an empty etcd, or one from a part of the snapshot.
        for call in self
            .fleet()
            .nodes()
            .iter()
            .flat_map(|node| node.calls_of("Bootstrap"))
        {
            let is_checked = call.request["recover_skip_hash_check"] != true;
            ensure!(
                call.request["recover_etcd"] == true && is_checked,
                "{call:?}"
            );
        }
        let is_done = end == End::Done;
        ensure_eq!(self.target.is_carried_out()?, is_done);
        for (target, _) in &self.target.machines {
            self.check_objects(target, is_done).await?;
        }
        wait_until_unlocked(&self.leases, &self.target.cluster.name).await
    }

    async fn start_again(&self, lost: &'static str) -> Result<()> {
        // The next calls are those of another attempt.
        let nodes = self.target.cluster.fleet.nodes();
        nodes.iter().for_each(NodeHandle::forget_calls);
        let has_rebooted = self.failure().await?.contains(NOTHING_INSTALLED);
        if lost == reason::SHUT_DOWN {
            let name = &self.target.cluster.name;
            let delete = ["delete", "talosoperation", name, "-n", NAMESPACE];
            self.target.cluster.kubectl().run(&delete).await?;
            if self.target.hanging.is_some() {
                // A shutdown with a deadline ends as incomplete if no control plane answers.
                let off: Vec<_> = nodes.iter().filter(|node| !node.is_on()).collect();
                off.iter().copied().for_each(NodeHandle::power_on);
                eventually("the machines to answer", async || {
                    Ok(off.iter().all(|node| node.serving()).then_some(()))
                })
                .await?;
            }
            self.create().await?;
        } else {
            self.resume().await?;
        }
        let end = eventually("the operation to be completed", async || {
            // The older call may have installed the image, so a resume only reboots. The failure after that asks for another resume.
            if !has_rebooted && self.failure().await?.contains(NOTHING_INSTALLED) {
                return Ok(Some(End::Lost(lost)));
            }
            ensure_eq!(self.end().await?, End::Done);
            Ok(Some(End::Done))
        })
        .await?;
        self.check(end).await?;
        if end == End::Done {
            return Ok(());
        }
        let upgrades = self.target.machines[0].0.calls_of("Upgrade");
        ensure!(upgrades.is_empty(), "a second installation on one boot");
        self.start_again(lost).await
    }
}
