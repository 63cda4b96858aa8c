//! Judges the rollout of a Deployment or a DaemonSet from the bootstrap manifests.
//!
//! Ichor reads the Pods as well, because the status of a workload also counts the Pods on Nodes
//! that are down.

use super::manifests::Id;
use crate::common::time::elapsed;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::jiff::Timestamp;
use kube::core::Selector;
use serde::Deserialize as _;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// The label on a workload that names the operation that waits for its rollout. Ichor sets the
/// label before it changes the workload. Afterwards, a restarted controller could not find out
/// which workloads have changed, or whether they were available before.
pub const AWAITED_BY: &str = "ichor.maesh.dev/awaited-by";
/// The kinds of workloads in the API group `apps` that are judged, each with its resource name.
pub const KINDS: [(&str, &str); 2] = [(DAEMON_SET, "daemonsets"), ("Deployment", "deployments")];

const DAEMON_SET: &str = "DaemonSet";
/// How long a Pod must stay ready before it counts as working. A crashing Pod without a readiness
/// probe is ready for a moment after each start.
const MIN_READY_TIME: Duration = Duration::from_secs(10);
/// Maximum age at which a Pod counts as new. It leaves time to pull the image.
const NEW_POD_AGE_MAX: Duration = Duration::from_mins(5);
/// After a new Pod has begun to work, the rollout counts as advancing for this long.
const PROGRESS_WINDOW: Duration = Duration::from_mins(2);

/// A Deployment or a DaemonSet whose Pods Kubernetes replaces after a change.
#[derive(Clone, Debug)]
pub struct Rollout {
    /// The workload.
    pub id: Id,
    /// The label selector of the workload's Pods.
    pub selector: String,
    /// The workload's Pods. They must be read after the workload, so that the list has every Pod
    /// that the workload's status counts.
    pub pods: Vec<Pod>,
    /// Whether the workload's status describes its current generation.
    is_observed: bool,
    /// The desired number of Pods.
    wanted: usize,
    /// The number of Pods with the current template.
    updated: usize,
    /// The workload's `minReadySeconds`.
    min_ready: Duration,
}

/// A Pod of a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pod {
    /// The Pod is ready.
    Ready {
        /// When the Pod was created.
        created: Timestamp,
        /// When the Pod last became ready.
        since: Timestamp,
    },
    /// The Pod is not ready, or has no Node yet.
    Unready,
    /// The Pod's Node is not ready, so the Pod says nothing about the workload.
    OnUnreadyNode,
}

/// How far a rollout is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutState {
    /// All Pods are new, and those on ready Nodes work.
    Complete,
    /// The Pods on ready Nodes work. Kubernetes replaces no more Pods, because the Pods on unready
    /// Nodes use up `maxUnavailable`.
    AwaitsNodes,
    /// The rollout is unfinished, but a new Pod has recently begun to work.
    Advancing,
    /// The rollout is unfinished, and no new Pod has recently begun to work.
    Unready,
}

impl Rollout {
    /// Reads a workload, without its Pods. `kind` is an argument because the items of a list have
    /// no kind. Returns `None` if a change of the object replaces no Pods, as with a paused
    /// Deployment.
    pub fn of(kind: &str, object: &Value) -> Option<Self> {
        let spec = &object["spec"];
        let status = &object["status"];
        let (wanted, updated) = match kind {
            DAEMON_SET if spec["updateStrategy"]["type"] != "OnDelete" => (
                &status["desiredNumberScheduled"],
                &status["updatedNumberScheduled"],
            ),
            "Deployment" if spec["paused"] != true => {
                (&spec["replicas"], &status["updatedReplicas"])
            }
            _ => return None,
        };
        let selector = LabelSelector::deserialize(&spec["selector"]).ok()?;
        Some(Self {
            id: Id {
                group: "apps".to_owned(),
                kind: kind.to_owned(),
                ..Id::of(object)
            },
            selector: Selector::try_from(selector).ok()?.to_string(),
            pods: Vec::new(),
            is_observed: status["observedGeneration"] == object["metadata"]["generation"],
            // Kubernetes omits a zero.
            wanted: usize::deserialize(wanted).unwrap_or(0),
            updated: usize::deserialize(updated).unwrap_or(0),
            min_ready: Duration::from_secs(spec["minReadySeconds"].as_u64().unwrap_or(0)),
        })
    }

    /// Reads a Pod that the selector matches. Returns `None` if the Pod has another owner, or is an
    /// ended or terminating Pod of a Deployment.
    pub fn pod(&self, object: &Value, ready_nodes: &BTreeSet<String>) -> Option<Pod> {
        let metadata = &object["metadata"];
        let status = &object["status"];
        // The name of a ReplicaSet begins with that of its Deployment.
        let is_own = metadata["ownerReferences"][0]["name"]
            .as_str()?
            .starts_with(&self.id.name);
        if !is_own {
            return None;
        }
        let node = object["spec"]["nodeName"].as_str();
        if node.is_some_and(|node| !ready_nodes.contains(node)) {
            return Some(Pod::OnUnreadyNode);
        }
        if matches!(status["phase"].as_str(), Some("Succeeded" | "Failed"))
            || !metadata["deletionTimestamp"].is_null()
        {
            // Only a DaemonSet waits until the old Pod is gone.
            return (self.id.kind == DAEMON_SET).then_some(Pod::Unready);
        }
        let time = |value: &Value| value.as_str()?.parse::<Timestamp>().ok();
        let ready = status["conditions"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|condition| condition["type"] == "Ready" && condition["status"] == "True");
        if let Some(ready) = ready
            && let Some(created) = time(&metadata["creationTimestamp"])
        {
            let since = time(&ready["lastTransitionTime"]).unwrap_or(created);
            return Some(Pod::Ready { created, since });
        }
        Some(Pod::Unready)
    }

    /// Whether the workload works now, and so must also work after a change. A stuck rollout counts
    /// as available while its old Pods still serve, so that the change that corrects it is checked,
    /// too.
    pub fn is_available(&self) -> bool {
        let has_all_pods = self.pods.len() >= self.wanted;
        let has_old_pods = self.updated < self.pods.len();
        let has_unready_pod = self.pods.contains(&Pod::Unready);
        let has_ready_pod = self.pods.iter().any(|pod| matches!(pod, Pod::Ready { .. }));
        has_all_pods && has_ready_pod && (has_old_pods || !has_unready_pod)
    }

    /// Returns how far the rollout is.
    pub fn state(&self, now: Timestamp) -> RolloutState {
        let required_ready_time = MIN_READY_TIME.saturating_add(self.min_ready);
        let mut are_pods_settled = self.is_observed && self.pods.len() >= self.wanted;
        let mut is_advancing = false;
        for pod in &self.pods {
            match *pod {
                Pod::Ready { created, since } if elapsed(since, now) >= required_ready_time => {
                    is_advancing |= elapsed(since, now)
                        < PROGRESS_WINDOW.saturating_add(required_ready_time)
                        && elapsed(created, now)
                            < NEW_POD_AGE_MAX.saturating_add(required_ready_time);
                }
                Pod::Ready { .. } | Pod::Unready => are_pods_settled = false,
                Pod::OnUnreadyNode => {}
            }
        }
        if are_pods_settled && self.updated >= self.wanted {
            RolloutState::Complete
        } else if are_pods_settled
            && self.id.kind == DAEMON_SET
            && self.pods.contains(&Pod::OnUnreadyNode)
        {
            RolloutState::AwaitsNodes
        } else if is_advancing {
            RolloutState::Advancing
        } else {
            RolloutState::Unready
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::RolloutState::{Advancing, AwaitsNodes, Complete, Unready};
    use super::*;
    use crate::operations::tests::at;
    use serde_json::json;

    fn object(updated: usize) -> Value {
        json!({
            "metadata": {"namespace": "kube-system", "name": "dns", "generation": 2},
            "spec": {"replicas": 2, "selector": {"matchLabels": {"app": "dns"}}},
            "status": {"observedGeneration": 2, "desiredNumberScheduled": 2, "updatedNumberScheduled": updated, "updatedReplicas": updated},
        })
    }

    fn pod(word: &str) -> Value {
        let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": at(980)});
        let mut pod = json!({
            "metadata": {"creationTimestamp": at(0), "ownerReferences": [{"name": "dns-1"}]},
            "spec": {"nodeName": "up"}, "status": {"conditions": [ready]},
        });
        match word {
            "ready" => {}
            "recent" => pod["metadata"]["creationTimestamp"] = json!(at(970)),
            "slow" => pod["metadata"]["creationTimestamp"] = json!(at(800)),
            "restarted" => pod["status"]["conditions"][0]["lastTransitionTime"] = json!(at(999)),
            "crashed" => pod["status"]["conditions"][0]["status"] = json!("False"),
            "unscheduled" => pod = json!({"metadata": pod["metadata"]}),
            "down" => pod = json!({"metadata": pod["metadata"], "spec": {"nodeName": "down"}}),
            "evicted" => pod["status"] = json!({"phase": "Failed"}),
            "deleted" => pod["metadata"]["deletionTimestamp"] = json!(at(999)),
            "foreign" => pod = json!({"metadata": {"ownerReferences": [{"name": "other"}]}}),
            _ => panic!("{word}"),
        }
        pod
    }

    /// Returns a workload that wants two Pods, at second 1000.
    pub(crate) fn rollout(kind: &str, updated: usize, pods: &str) -> Rollout {
        let mut rollout = Rollout::of(kind, &object(updated)).expect("a rollout");
        let nodes = BTreeSet::from(["up".to_owned()]);
        rollout.pods = pods
            .split(' ')
            .filter_map(|word| rollout.pod(&pod(word), &nodes))
            .collect();
        rollout
    }

    #[test]
    fn a_rollout_is_judged_by_the_pods_of_ready_nodes() {
        // Columns: the kind, the number of updated Pods, the Pods, whether the workload is
        // available, and the state of the rollout.
        for (kind, updated, pods, is_available, want) in [
            ("DaemonSet", 2, "ready ready foreign", true, Complete),
            ("DaemonSet", 2, "ready down", true, Complete),
            ("DaemonSet", 0, "ready down", true, AwaitsNodes),
            ("DaemonSet", 0, "deleted down", false, Unready),
            ("DaemonSet", 1, "crashed down", false, Unready),
            ("DaemonSet", 0, "ready ready", true, Unready),
            ("DaemonSet", 2, "ready restarted", true, Unready),
            ("DaemonSet", 2, "ready", false, Unready),
            ("DaemonSet", 1, "recent deleted", true, Advancing),
            ("DaemonSet", 1, "slow deleted", true, Advancing),
            ("DaemonSet", 2, "ready crashed", false, Unready),
            (
                "Deployment",
                2,
                "ready ready evicted deleted",
                true,
                Complete,
            ),
            ("Deployment", 2, "ready down", true, Complete),
            ("Deployment", 0, "ready down", true, Unready),
            ("Deployment", 2, "ready ready unscheduled", true, Unready),
        ] {
            let rollout = rollout(kind, updated, pods);
            assert_eq!(
                (rollout.is_available(), rollout.state(at(1000))),
                (is_available, want),
                "{kind} {updated} {pods}"
            );
        }
    }

    #[test]
    fn a_status_from_before_the_change_proves_nothing() {
        let mut changed = object(2);
        changed["metadata"]["generation"] = json!(3);
        let mut stale = Rollout::of(DAEMON_SET, &changed).expect("a rollout");
        stale.pods = rollout(DAEMON_SET, 2, "ready ready").pods;
        assert_eq!(stale.state(at(1000)), Unready);
    }

    #[test]
    fn a_workload_that_keeps_its_pods_has_no_rollout() {
        let mut kept = object(0);
        kept["spec"]["paused"] = json!(true);
        kept["spec"]["updateStrategy"] = json!({"type": "OnDelete"});
        for (kind, _) in KINDS {
            assert!(Rollout::of(kind, &kept).is_none(), "{kind}");
        }
    }
}
