//! Cordons and drains the Kubernetes Node of a machine before a reboot. Each call is one look at the Node and its pods; nothing waits for a
//! pod.

pub(super) mod objects;

use self::objects::{Answer, Labelled, Pod, Refused};
use super::object::NAME_MAX;
use super::own::{CORDON, Cordon, DRAINING};
use super::{AccessRefused, Nodes, OwnNode};
use crate::runtime::clock;
use http::StatusCode;
use ichor_core::cluster::budgets::Budget;
use ichor_core::cluster::drain::{self, Drain, DrainSettings, PodFacts};
use ichor_core::cluster::handover::{self, Handover};
use ichor_crds::text::bounded;
use jiff::Timestamp;
use kube::api::{ListParams, PostParams};
use kube::core::Request;
use serde_json::json;
use std::time::Duration;

/// Time limit for all evictions of one step. The next step continues.
const EVICTIONS: Duration = Duration::from_mins(1);
/// Maximum number of pods that are read. A Node has a few hundred.
pub(super) const PODS_MAX: usize = 4096;
/// Selects the pods that have not finished.
pub(super) const UNFINISHED: &str = "status.phase!=Succeeded,status.phase!=Failed";
/// Selects the Pods of Ichor's controller.
const REPLICAS: &str = "app.kubernetes.io/name=ichor,app.kubernetes.io/component=controller";
/// Maximum number of budgets that are named.
const BUDGETS_MAX: usize = 8;

impl Nodes {
    /// Cordons a Node. Returns whether Ichor must uncordon it, which is false if another client cordoned it before.
    pub async fn cordon(&self, node: &OwnNode) -> Result<bool, AccessRefused> {
        if !node.is_draining
            && let Err(error) = self.add_taint(node, DRAINING).await
        {
            tracing::info!(node = node.name, %error, "the Node is drained without its taint");
        }
        if node.cordon != Cordon::None {
            return Ok(node.cordon == Cordon::Own);
        }
        self.check_unique(node).await?;
        let cordon = json!({"spec": {"unschedulable": true}});
        self.apply(CORDON, node, cordon).await?;
        Ok(true)
    }

    /// Takes back Ichor's cordon and its taint. The cordon of another client stays (SUC#341).
    pub async fn uncordon(&self, node: &OwnNode) -> Result<(), AccessRefused> {
        let untainted = if node.is_draining {
            self.remove_taint(&node.name, &node.uid, DRAINING).await
        } else {
            Ok(())
        };
        if node.cordon == Cordon::Own {
            self.apply(CORDON, node, json!({})).await?;
        }
        untainted
    }

    /// Evicts the pods of a Node that may be evicted now, and returns the state of the drain. `waited` is the time since its start.
    pub async fn drain_step(
        &self,
        node: &OwnNode,
        settings: &DrainSettings,
        waited: Duration,
    ) -> Result<Drain, AccessRefused> {
        let begun = clock::now().checked_sub(waited).unwrap_or(Timestamp::MAX);
        // The cordon of another client may be much older than the drain.
        let since = |at: Timestamp| {
            if node.cordon == Cordon::Own {
                at
            } else {
                at.max(begun)
            }
        };
        let pods = self.pods(&node.name, node.cordoned_at.map(since)).await?;
        let mut plan = drain::plan(&pods, settings, node.is_unreachable);
        if !node.is_unreachable {
            plan.await_volumes(&node.volumes[0], &node.volumes[1]);
        }
        if !plan.evict.is_empty() {
            self.check_unique(node).await?;
        }
        let evictions = tokio::time::timeout(EVICTIONS, self.evict_all(&plan.evict)).await;
        let refusal = evictions.map_err(|_| self.unavailable("the evictions take too long"))??;
        match (plan.state(refusal, waited, settings), plan.leader) {
            (Drain::Done, Some(leader)) => self.hand_over(leader, waited).await,
            (state, _) => Ok(state),
        }
    }

    /// Evicts the Pod of this process if another replica can finish the drain.
    async fn hand_over(&self, leader: &PodFacts, waited: Duration) -> Result<Drain, AccessRefused> {
        let which = ListParams::default().labels(REPLICAS).fields(UNFINISHED);
        let keep = |pod: Pod| Some((pod.facts(Timestamp::MAX), pod.is_ready()));
        let replicas = self
            .list_all(&pods_of(&leader.namespace), which, PODS_MAX, keep)
            .await?;
        let mut next = handover::decide(leader, &replicas, waited);
        if next == Handover::Leave && self.evict(leader).await?.is_some() {
            next = handover::wait_or_stay(waited);
        }
        Ok(match next {
            Handover::Leave | Handover::Wait => {
                Drain::Waiting("Ichor hands over to its replica on another Node".to_owned())
            }
            Handover::Stay => Drain::Done,
        })
    }

    /// Returns the pods of a Node that have not finished.
    pub async fn pods(
        &self,
        node: &str,
        cordoned_at: Option<Timestamp>,
    ) -> Result<Vec<PodFacts>, AccessRefused> {
        let which = ListParams::default().fields(&format!("spec.nodeName={node},{UNFINISHED}"));
        let keep = |pod: Pod| Some(pod.facts(cordoned_at.unwrap_or(Timestamp::MAX)));
        self.list_all("/api/v1/pods", which, PODS_MAX, keep).await
    }

    /// Evicts pods. Returns why the first of those that were not evicted was not.
    async fn evict_all(&self, pods: &[&PodFacts]) -> Result<Option<String>, AccessRefused> {
        let mut refusal = None;
        for pod in pods {
            let refused = self.evict(pod).await?;
            if refusal.is_none()
                && let Some(refused) = refused
            {
                refusal = Some(self.explain(pod, &refused).await?);
            }
        }
        Ok(refusal)
    }

    async fn evict(&self, pod: &PodFacts) -> Result<Option<Refused>, AccessRefused> {
        let eviction = json!({
            "apiVersion": "policy/v1", "kind": "Eviction",
            "metadata": {"namespace": pod.namespace, "name": pod.name},
            // A new pod with this name may run on another Node.
            "deleteOptions": {"preconditions": {"uid": pod.uid}},
        });
        let request = Request::new(pods_of(&pod.namespace)).create_subresource(
            "eviction",
            &pod.name,
            &PostParams::default(),
            eviction.to_string().into_bytes(),
        );
        let (status, body) = self.write(request).await?;
        // The pod no longer exists.
        if matches!(status, StatusCode::NOT_FOUND | StatusCode::CONFLICT) {
            return Ok(None);
        }
        // Not every error is JSON.
        let answer: Answer = self.parse(&body).unwrap_or_default();
        Ok(answer.refusal(status, || self.reason(status, &body)))
    }

    async fn explain(&self, pod: &PodFacts, refused: &Refused) -> Result<String, AccessRefused> {
        // An internal error may mean that several budgets apply to the pod.
        let may_be_several = refused.status == StatusCode::INTERNAL_SERVER_ERROR;
        let mut budgets = Vec::new();
        if refused.by_budget || may_be_several {
            budgets = self.budgets(pod).await?;
        }
        if !refused.by_budget && budgets.len() < 2 {
            budgets.clear();
        }
        Ok(drain::refusal(pod, &refused.reason, &budgets))
    }

    /// Returns the names of the budgets that apply to a pod.
    async fn budgets(&self, pod: &PodFacts) -> Result<Vec<String>, AccessRefused> {
        let only = ListParams::default().fields(&format!("metadata.name={}", pod.name));
        let labels = |pod: Labelled| Some(pod.metadata.labels);
        let labels = self.list(&pods_of(&pod.namespace), only, 1, labels).await?;
        let labels = labels.into_iter().next().unwrap_or_default();
        let path = format!(
            "/apis/policy/v1/namespaces/{}/poddisruptionbudgets",
            pod.namespace
        );
        let applies = |budget: Budget| {
            budget
                .selects(&labels)
                .then(|| bounded(budget.name(), NAME_MAX))
        };
        self.list(&path, ListParams::default(), BUDGETS_MAX, applies)
            .await
    }
}

fn pods_of(namespace: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/pods")
}
