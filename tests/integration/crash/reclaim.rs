//! The reclaim that is interrupted: a user requests it, confirms the UUID, and creates another request if the result says so.

use crate::crash::points::Scenario;
use crate::crash::work::{End, Work, is_rejected, reject_next};
use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use ichor_crds::conditions::reclaim as reason;
use ichor_crds::{MachineReclaim, MachineReclaimStatus, ReclaimPhase};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::wait::within;
use ichor_ground::{
    ClusterSetup, GroundCluster, Kubectl, Replicas, Request, ensure_eq, eventually,
};
use ichor_simulator::{Call, Fleet, NodeHandle};
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use std::time::Duration;

/// Time limit for a reclaim. It includes a takeover, the time until a recorded reset is reported as not observed, and a slow machine.
const LONGEST: Duration = Duration::from_mins(2);

/// A cluster with one machine to reclaim.
pub struct Reclaim {
    cluster: GroundCluster,
    target: NodeHandle,
    short: &'static str,
    alice: Kubectl,
    requests: Api<MachineReclaim>,
    nodes: Api<Node>,
}

impl Reclaim {
    /// Starts the cluster, and waits until the controller has nothing to do for it.
    pub async fn prepare(
        replicas: &Replicas,
        alice: &Kubectl,
        scenario: Scenario,
        name: &str,
    ) -> Result<Self> {
        let mut setup = ClusterSetup::with_p384(name);
        let mut short = "orphan-1";
        if scenario == Scenario::ControlPlane {
            short = "orphan-cp-1";
            setup.control_planes = 2;
            setup.orphans = 0;
            setup.orphan_control_planes = 1;
        }
        let cluster = replicas.cluster(&setup).await?;
        let client = replicas.plane.client().await?;
        let reclaim = Self {
            target: cluster.node(short)?,
            short,
            alice: alice.clone(),
            requests: Api::namespaced(client.clone(), NAMESPACE),
            nodes: Api::all(client),
            cluster,
        };
        eventually("the Node", async || {
            Ok(reclaim.node_exists().await?.then_some(()))
        })
        .await?;
        reclaim.cluster.settled().await?;
        if scenario == Scenario::Busy {
            reject_next(&reclaim.target, "Reset");
        }
        Ok(reclaim)
    }

    /// Waits until a request has ended, and confirms the UUID when it is asked for.
    async fn ended(&self, request: &Request) -> Result<MachineReclaimStatus> {
        let ended = within(LONGEST, "the end of the reclaim", async || {
            let seen = self.requests.get(&request.name).await?;
            let status = seen.status.unwrap_or_default();
            if status.phase.is_final() {
                return Ok(Some(status));
            }
            if status.phase == ReclaimPhase::AwaitingConfirmation
                && seen.spec.confirm_uuid.is_none()
            {
                request.confirm(self.target.uuid()).await?;
            }
            Ok(None)
        })
        .await;
        match ended {
            Ok(status) => Ok(status),
            Err(error) => {
                let now = request.status().await;
                Err(error.context(format!("the status is {now:?}")))
            }
        }
    }

    /// Returns the resets that were not rejected.
    fn resets(&self) -> Vec<Call> {
        let nodes = self.cluster.fleet.nodes().iter();
        let calls = nodes.flat_map(|node| node.calls_of("Reset"));
        calls.filter(|call| !is_rejected(call)).collect()
    }

    async fn node_exists(&self) -> Result<bool> {
        let name = format!("{}-{}", self.cluster.name, self.short);
        let found = self.nodes.get_opt(&name).await;
        Ok(found.context("get the Node")?.is_some())
    }
}

#[async_trait(?Send)]
impl Work for Reclaim {
    fn cluster(&self) -> &str {
        &self.cluster.name
    }

    fn fleet(&self) -> &Fleet {
        &self.cluster.fleet
    }

    async fn run(&self) -> Result<End> {
        let address = self.target.address();
        let request = eventually("the request to be admitted", async || {
            let created = Request::create(&self.alice, address, &self.cluster.name).await;
            created.map(Some)
        })
        .await?;
        let status = self.ended(&request).await?;
        if status.phase == ReclaimPhase::Done {
            return Ok(End::Done);
        }
        let mut conditions = status.conditions.iter();
        let not_observed = status.phase == ReclaimPhase::Failed
            && conditions.any(|condition| condition.reason == reason::RECORDED_NOT_OBSERVED)
            && status
                .result
                .as_deref()
                .is_some_and(|text| text.contains("recorded, not observed; ask again"));
        ensure!(not_observed, "the end is not valid: {status:?}");
        Ok(End::Lost(reason::RECORDED_NOT_OBSERVED))
    }

    async fn check(&self, end: End) -> Result<()> {
        let resets = self.resets();
        ensure!(
            resets.len() <= 1,
            "more than one reset was sent: {resets:?}"
        );
        let is_done = end == End::Done;
        let (is_wiped, has_node) = (self.target.in_maintenance(), self.node_exists().await?);
        ensure_eq!((is_wiped, has_node), (is_done, !is_done));
        ensure!(!is_done || resets.len() == 1, "no reset was sent");
        Ok(())
    }

    /// The result recommends another request, so another request must succeed, with one more reset.
    async fn start_again(&self, _: &'static str) -> Result<()> {
        self.target.forget_calls();
        ensure_eq!(self.run().await?, End::Done);
        self.check(End::Done).await
    }
}
