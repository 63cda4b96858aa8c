//! Reads whether a machine works: the conditions of Talos, and the API server of a control plane [talos-readiness].

use super::MACHINE_STATUS;
use crate::connection::Connection;
use crate::error::TalosError;
use crate::meter::MESSAGE_LIMIT;
use crate::model::Stage;
use crate::proto::cosi::Metadata;
use crate::proto::specs;
use crate::resource::Type;
use jiff::Timestamp;
use serde::Deserialize;

pub(crate) const STATIC_PODS: Type = Type {
    namespace: "k8s",
    name: "StaticPods.kubernetes.talos.dev",
};
const STATIC_POD_STATUSES: Type = Type {
    namespace: "k8s",
    name: "StaticPodStatuses.kubernetes.talos.dev",
};
/// Maximum size of the answer with the status of a Pod, in bytes. It usually has 5 kB.
const POD_STATUS_LIMIT: usize = 128 << 10;
/// Seconds within which Talos reports a new static Pod, if it can read the kubelet. It usually takes less than a minute.
const REPORTED_WITHIN: i64 = 180;
/// Maximum number of unmet conditions that are kept. Talos has five.
const UNMET_MAX: usize = 8;

/// What Talos reports about its own readiness. It checks this only at the stages `booting` and `running`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Readiness {
    /// The stage.
    pub stage: Stage,
    /// Names and reasons of the unmet conditions, as the node wrote them. The one about the Node is not among them.
    pub unmet: Vec<(String, String)>,
    /// Whether the Kubernetes Node is ready; `None` if Talos has not seen it. A kubelet that does not register counts as ready.
    pub node_is_ready: Option<bool>,
}

/// The state of kube-apiserver on a control plane. Talos updates it every 15 seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiServer {
    /// The kubelet has not started it, or it fails its probes.
    NotReady,
    /// It still runs with earlier settings, and the kubelet is about to replace it.
    Outdated,
    /// It is ready with the current settings.
    Ready,
    /// Talos cannot read the kubelet, for example until its serving certificate is approved.
    Unknown,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodStatus {
    container_statuses: Vec<Container>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Container {
    image: String,
    ready: bool,
    state: State,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct State {
    running: Running,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Running {
    started_at: String,
}

impl Connection {
    /// The stage and the unmet conditions; `None` while a booting machine has neither.
    pub async fn readiness(&self) -> Result<Option<Readiness>, TalosError> {
        let spec: Option<specs::MachineStatus> = self.get(MACHINE_STATUS, "machine").await?;
        Ok(spec.map(readiness))
    }

    /// The state of the API server on the control plane with this Node name.
    pub async fn api_server(&self, node: &str, now: Timestamp) -> Result<ApiServer, TalosError> {
        let id = format!("kube-system/kube-apiserver-{node}");
        let (wanted, reported) = tokio::try_join!(
            self.resource(STATIC_PODS, "kube-apiserver", MESSAGE_LIMIT),
            self.resource(STATIC_POD_STATUSES, &id, POD_STATUS_LIMIT),
        )?;
        let Some(wanted) = wanted.and_then(|it| it.metadata) else {
            return Ok(ApiServer::NotReady);
        };
        let status = reported.and_then(|it| it.spec).map(|it| it.yaml_spec);
        api_server(&wanted, status.as_deref(), now)
            .ok_or_else(|| self.invalid_answer(STATIC_POD_STATUSES.name))
    }

    /// The image of a static Pod, such as `kube-scheduler`, on the control plane with this Node name, and whether it is ready.
    /// `None` if Talos has no status of it, as when it cannot read the kubelet.
    pub async fn static_pod(
        &self,
        pod: &str,
        node: &str,
    ) -> Result<Option<(String, bool)>, TalosError> {
        let id = format!("kube-system/{pod}-{node}");
        let reported = self
            .resource(STATIC_POD_STATUSES, &id, POD_STATUS_LIMIT)
            .await?;
        let Some(spec) = reported.and_then(|it| it.spec) else {
            return Ok(None);
        };
        let status: PodStatus = serde_saphyr::from_str(&spec.yaml_spec)
            .map_err(|_| self.invalid_answer(STATIC_POD_STATUSES.name))?;
        let container = status.container_statuses.into_iter().next();
        Ok(Some(
            container.map(|it| (it.image, it.ready)).unwrap_or_default(),
        ))
    }
}

fn readiness(spec: specs::MachineStatus) -> Readiness {
    let mut unmet = spec.status.unwrap_or_default().unmet_conditions;
    unmet.truncate(UNMET_MAX);
    let (node, unmet): (Vec<_>, _) = unmet.into_iter().partition(|it| it.name == "nodeReady");
    Readiness {
        stage: Stage::from_number(spec.stage),
        unmet: unmet.into_iter().map(|it| (it.name, it.reason)).collect(),
        node_is_ready: match node.first() {
            None => Some(true),
            Some(node) => node.reason.ends_with("is not ready").then_some(false),
        },
    }
}

/// Compares the definition of the Pod with its status. Both times come from the clock of the node.
fn api_server(wanted: &Metadata, status: Option<&str>, now: Timestamp) -> Option<ApiServer> {
    let updated = wanted.updated.unwrap_or_default().seconds;
    let is_late = now.as_second().saturating_sub(updated) >= REPORTED_WITHIN;
    let unreported = |state| if is_late { ApiServer::Unknown } else { state };
    let Some(status) = status else {
        return Some(unreported(ApiServer::NotReady));
    };
    let status: PodStatus = serde_saphyr::from_str(status).ok()?;
    let Some(container) = status.container_statuses.first().filter(|it| it.ready) else {
        return Some(ApiServer::NotReady);
    };
    let started: Timestamp = container.state.running.started_at.parse().ok()?;
    // Talos creates the same definition again after etcd was unhealthy, and the kubelet may not notice that.
    if wanted.version != "1" && started.as_second() < updated {
        return Some(unreported(ApiServer::Outdated));
    }
    Some(ApiServer::Ready)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_container_that_started_after_the_last_change_is_the_new_api_server() {
        let runs = |ready: bool, second: u8| {
            format!(
                "phase: Running\ncontainerStatuses:\n- ready: {ready}\n  state:\n    running:\n      startedAt: \"1970-01-01T00:00:{second}Z\"\n"
            )
        };
        let crashes =
            "containerStatuses: [{ready: false, state: {waiting: {reason: CrashLoopBackOff}}}]";
        let (ready, not_ready) = (Some(ApiServer::Ready), Some(ApiServer::NotReady));
        let unknown = Some(ApiServer::Unknown);
        for (version, status, soon, later) in [
            ("2", Some(runs(true, 31)), ready, ready),
            (
                "2",
                Some(runs(true, 29)),
                Some(ApiServer::Outdated),
                unknown,
            ),
            ("1", Some(runs(true, 29)), ready, ready),
            ("2", Some(runs(false, 31)), not_ready, not_ready),
            ("2", Some(crashes.to_owned()), not_ready, not_ready),
            ("2", Some("phase: Pending".to_owned()), not_ready, not_ready),
            ("1", None, not_ready, unknown),
            ("2", Some("[".to_owned()), None, None),
        ] {
            let wanted = Metadata {
                version: version.to_owned(),
                updated: Some(prost_types::Timestamp {
                    seconds: 30,
                    nanos: 0,
                }),
                ..Metadata::default()
            };
            let read = [60, 30 + REPORTED_WITHIN].map(|now| {
                let now = Timestamp::from_second(now).expect("a time");
                api_server(&wanted, status.as_deref(), now)
            });
            assert_eq!(read, [soon, later], "{version} {status:?}");
        }
    }

    #[test]
    fn the_condition_of_the_node_is_kept_apart() {
        for (name, reason, others, want) in [
            ("time", "time is not synced", 1, Some(true)),
            ("nodeReady", "node \"a\" is not ready", 0, Some(false)),
            (
                "nodeReady",
                "node \"a\" status is not available yet",
                0,
                None,
            ),
        ] {
            let (name, reason) = (name.to_owned(), reason.to_owned());
            let status = Some(specs::MachineStatusStatus {
                ready: false,
                unmet_conditions: vec![specs::UnmetCondition { name, reason }],
            });
            let read = readiness(specs::MachineStatus { stage: 4, status });
            assert_eq!((read.unmet.len(), read.node_is_ready), (others, want));
        }
    }
}
