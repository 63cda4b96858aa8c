//! An operation that a person requests. If a call was lost, the operation fails, and the person resumes it. If the last calls of a shutdown were
//! lost, the person deletes it and creates it again, as its condition says.

use crate::crash::new_machine::timings;
use crate::crash::objects::{apply, merge, wait_until_unlocked};
use crate::crash::points::changes_machine;
use crate::crash::work::{End, Work, is_rejected, reject_next};
use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use ichor_crds::conditions::operation as reason;
use ichor_crds::{OperationKind, OperationPhase, RETRY, TalosMachine, TalosOperation};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, GroundCluster, Replicas, ensure_eq, eventually};
use ichor_simulator::{Fleet, NodeHandle};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use serde_json::json;
use std::collections::BTreeSet;

/// Parts of the failures after a call that was recorded and not carried out.
const LOST: [&str; 2] = ["recorded, not observed", "these workers still run"];

/// A cluster, and the operation on it, which has the same name.
pub struct Operation {
    kind: OperationKind,
    cluster: GroundCluster,
    /// The machines that the operation stops, with their boot IDs before it.
    targets: Vec<(NodeHandle, String)>,
    operations: Api<TalosOperation>,
    machines: Api<TalosMachine>,
    nodes: Api<Node>,
    leases: Api<Lease>,
}

impl Operation {
    /// Starts the cluster, and waits until the controller has nothing to do for it.
    pub async fn prepare(replicas: &Replicas, kind: OperationKind, name: &str) -> Result<Self> {
        let (control_planes, workers) = match kind {
            // With fewer, a removal requires `force`.
            OperationKind::Remove => (3, 0),
            _ => (1, 1),
        };
        let setup = ClusterSetup {
            control_planes,
            workers,
            orphans: 0,
            timings: timings(),
            ..ClusterSetup::new(name)
        };
        let cluster = replicas.cluster(&setup).await?;
        cluster.settled().await?;
        let mut targets = cluster.fleet.nodes();
        if kind.is_of_one_machine() {
            // The last machine is the worker, if there is one.
            targets = &targets[targets.len() - 1..];
        }
        let targets: Vec<_> = targets
            .iter()
            .map(|node| (node.clone(), node.boot_id()))
            .collect();
        if kind == OperationKind::Reboot {
            reject_next(&targets[0].0, "Reboot");
        }
        let client = replicas.plane.client().await?;
        Ok(Self {
            kind,
            cluster,
            targets,
            operations: Api::namespaced(client.clone(), NAMESPACE),
            machines: Api::namespaced(client.clone(), NAMESPACE),
            nodes: Api::all(client.clone()),
            leases: Api::namespaced(client, NAMESPACE),
        })
    }

    async fn create(&self) -> Result<()> {
        let name = &self.cluster.name;
        let mut spec = json!({"clusterRef": {"name": name}, "kind": self.kind});
        if self.kind.is_of_one_machine() {
            let node = self.targets[0].0.name();
            spec["node"] = json!({"name": node});
            if self.wipes() {
                spec["node"]["confirm"] = json!(node);
            }
        }
        let operation = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"name": name, "namespace": NAMESPACE}, "spec": spec,
        });
        apply(self.cluster.kubectl(), &operation).await
    }

    /// Runs the failed step again.
    async fn resume(&self) -> Result<()> {
        let retry = json!({"metadata": {"annotations": {RETRY: "true"}}});
        let (kubectl, name) = (self.cluster.kubectl(), &self.cluster.name);
        merge(kubectl, "talosoperation", name, &retry).await
    }

    /// Returns the end. Before that, does what a person has to do, and returns an error with the current status. The person may request a retry
    /// again before the controller has removed the first request.
    async fn end(&self) -> Result<End> {
        let operation = self.operations.get(&self.cluster.name).await?;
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
            let nodes = self.cluster.fleet.nodes();
            if nodes.iter().all(|node| !node.is_on()) {
                nodes.iter().for_each(NodeHandle::power_on);
            }
        }
        bail!("the status is {status:?}")
    }

    /// Returns the calls that change machines and were not rejected, each with the machine that it affects.
    fn requests(&self) -> Vec<String> {
        let mut requests = Vec::new();
        for node in self.cluster.fleet.nodes() {
            let calls = node.calls().into_iter();
            let calls = calls.filter(|call| changes_machine(call.name()) && !is_rejected(call));
            requests.extend(calls.map(|call| match call.name() {
                // Another machine removes the member.
                "EtcdRemoveMemberByID" => format!("{} {}", call.name(), call.request),
                method => format!("{method} {}", node.name()),
            }));
        }
        requests
    }

    fn wipes(&self) -> bool {
        matches!(self.kind, OperationKind::Reset | OperationKind::Remove)
    }

    /// Whether the machines are as the operation leaves them.
    fn is_carried_out(&self) -> bool {
        let mut targets = self.targets.iter();
        targets.all(|(node, boot)| match self.kind {
            OperationKind::PowerOff => !node.is_on(),
            OperationKind::Reset | OperationKind::Remove => node.in_maintenance(),
            _ => node.is_on() && node.boot_id() != *boot,
        })
    }

    /// Checks which objects of a machine exist, and that Ichor's cordon is removed.
    async fn check_objects(&self, target: &NodeHandle, is_done: bool) -> Result<()> {
        let uuid = target.uuid().to_lowercase();
        let machine = self.machines.get_opt(&uuid).await?;
        let node = self.nodes.get_opt(target.name()).await?;
        let keeps_machine = !is_done || self.kind != OperationKind::Remove;
        let keeps_node = !is_done || !self.wipes();
        ensure_eq!(
            (machine.is_some(), node.is_some()),
            (keeps_machine, keeps_node)
        );
        // After a shutdown, Talos uncordons the Node itself.
        if is_done && self.kind != OperationKind::Shutdown {
            let cordoned = node.and_then(|node| node.spec?.unschedulable);
            ensure!(cordoned != Some(true), "the Node is still cordoned");
        }
        Ok(())
    }
}

#[async_trait(?Send)]
impl Work for Operation {
    fn cluster(&self) -> &str {
        &self.cluster.name
    }

    fn fleet(&self) -> &Fleet {
        &self.cluster.fleet
    }

    async fn run(&self) -> Result<End> {
        self.create().await?;
        eventually("the end", async || self.end().await.map(Some)).await
    }

    async fn check(&self, end: End) -> Result<()> {
        let requests = self.requests();
        let different: BTreeSet<_> = requests.iter().collect();
        ensure!(
            different.len() == requests.len(),
            "a request was repeated: {requests:?}"
        );
        let is_done = end == End::Done;
        ensure_eq!(self.is_carried_out(), is_done);
        for (target, _) in &self.targets {
            self.check_objects(target, is_done).await?;
        }
        wait_until_unlocked(&self.leases, &self.cluster.name).await
    }

    async fn start_again(&self, lost: &'static str) -> Result<()> {
        // The next calls are those of another attempt.
        let nodes = self.cluster.fleet.nodes();
        nodes.iter().for_each(NodeHandle::forget_calls);
        if lost == reason::SHUT_DOWN {
            let name = &self.cluster.name;
            let delete = ["delete", "talosoperation", name, "-n", NAMESPACE];
            self.cluster.kubectl().run(&delete).await?;
            self.create().await?;
        } else {
            self.resume().await?;
        }
        eventually("the operation to be completed", async || {
            ensure_eq!(self.end().await?, End::Done);
            Ok(Some(()))
        })
        .await?;
        self.check(End::Done).await
    }
}
