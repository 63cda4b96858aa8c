//! Reads the readiness conditions of Talos, and the state of the static Pods on a control plane
//! [talos-readiness].

use super::MACHINE_STATUS;
use crate::connection::Connection;
use crate::error::TalosError;
use crate::model::Stage;
use crate::proto::cosi::Metadata;
use crate::proto::specs;
use crate::resource::Type;
use jiff::Timestamp;
use serde::Deserialize;

const STATIC_PODS: Type = Type {
    namespace: "k8s",
    name: "StaticPods.kubernetes.talos.dev",
};
const STATIC_POD_STATUSES: Type = Type {
    namespace: "k8s",
    name: "StaticPodStatuses.kubernetes.talos.dev",
};
/// Maximum size of a response with the status of a Pod, in bytes. The usual size is 5 kB.
const POD_STATUS_LIMIT: usize = 128 << 10;
/// Seconds within which Talos reports a new static Pod, if it can reach the kubelet. It usually
/// takes less than a minute.
const REPORT_DELAY_MAX_SECONDS: i64 = 180;
/// The reasons with which the kubelet reports a container that waits for its image
/// (`pkg/kubelet/images/types.go` of Kubernetes).
const PULL_FAILURES: [&str; 4] = [
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "RegistryUnavailable",
];
/// Maximum number of unmet conditions that are kept. Talos has five.
const UNMET_MAX: usize = 8;

/// The readiness that Talos reports. Talos checks its conditions only at the stages `booting` and
/// `running`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readiness {
    /// The stage.
    pub stage: Stage,
    /// The name and the reason of each unmet condition, as the node wrote them. The condition
    /// `nodeReady` is reported in [`Self::node_is_ready`] instead.
    pub unmet: Vec<(String, String)>,
    /// Whether the Kubernetes Node is ready, or `None` if Talos has not seen the Node yet. A
    /// machine whose kubelet registers no Node counts as ready.
    pub node_is_ready: Option<bool>,
}

/// The state of kube-apiserver on a control plane. Talos updates it every 15 seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiServer {
    /// The kubelet has not started the API server, or the API server fails its probes.
    NotReady,
    /// The kubelet cannot pull the image of the API server.
    ImageNotPulled,
    /// The API server keeps exiting, minutes after Talos has defined it. Before that, it may only have
    /// waited for etcd.
    Exiting,
    /// The API server still runs with earlier settings, and the kubelet is about to replace it.
    Outdated,
    /// The API server is ready with the current settings.
    Ready,
    /// Talos cannot get the status from the kubelet, for example until the kubelet's serving
    /// certificate is approved.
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
    state: ContainerState,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ContainerState {
    running: RunningState,
    waiting: WaitingState,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WaitingState {
    reason: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct RunningState {
    started_at: String,
}

impl Connection {
    /// Returns the stage and the unmet conditions, or `None` if a booting machine does not report
    /// them yet.
    pub async fn readiness(&self) -> Result<Option<Readiness>, TalosError> {
        let spec: Option<specs::MachineStatus> = self.get(MACHINE_STATUS, "machine").await?;
        Ok(spec.map(readiness))
    }

    /// The state of the API server on the control plane with this Node name.
    pub async fn api_server(&self, node: &str, now: Timestamp) -> Result<ApiServer, TalosError> {
        let state = self.static_pod_state("kube-apiserver", node, now).await?;
        Ok(state.unwrap_or(ApiServer::NotReady))
    }

    /// The same for any static Pod of the control plane. Returns `None` if Talos defines no such Pod.
    pub async fn static_pod_state(
        &self,
        pod: &str,
        node: &str,
        now: Timestamp,
    ) -> Result<Option<ApiServer>, TalosError> {
        let id = format!("kube-system/{pod}-{node}");
        let (definition, reported) = tokio::try_join!(
            self.metadata(STATIC_PODS, pod),
            self.resource(STATIC_POD_STATUSES, &id, POD_STATUS_LIMIT),
        )?;
        let Some(definition) = definition else {
            return Ok(None);
        };
        let status = reported
            .and_then(|resource| resource.spec)
            .map(|spec| spec.yaml_spec);
        api_server_state(&definition, status.as_deref(), now)
            .map(Some)
            .ok_or_else(|| self.invalid_answer(STATIC_POD_STATUSES.name))
    }

    /// Returns the image of a static Pod such as `kube-scheduler`, and whether the Pod is ready.
    /// `node` is the Node name of the control plane.
    ///
    /// Returns `None` if Talos has no status for the Pod, for example because it cannot reach the
    /// kubelet.
    pub async fn static_pod(
        &self,
        pod: &str,
        node: &str,
    ) -> Result<Option<(String, bool)>, TalosError> {
        let id = format!("kube-system/{pod}-{node}");
        let reported = self
            .resource(STATIC_POD_STATUSES, &id, POD_STATUS_LIMIT)
            .await?;
        let Some(spec) = reported.and_then(|resource| resource.spec) else {
            return Ok(None);
        };
        let status: PodStatus = serde_saphyr::from_str(&spec.yaml_spec)
            .map_err(|_| self.invalid_answer(STATIC_POD_STATUSES.name))?;
        let container = status
            .container_statuses
            .into_iter()
            .next()
            .unwrap_or_default();
        Ok(Some((container.image, container.ready)))
    }
}

fn readiness(spec: specs::MachineStatus) -> Readiness {
    let mut unmet = spec.status.unwrap_or_default().unmet_conditions;
    unmet.truncate(UNMET_MAX);
    let (about_node, others): (Vec<_>, Vec<_>) = unmet
        .into_iter()
        .partition(|condition| condition.name == "nodeReady");
    Readiness {
        stage: Stage::from_number(spec.stage),
        unmet: others
            .into_iter()
            .map(|condition| (condition.name, condition.reason))
            .collect(),
        node_is_ready: match about_node.first() {
            None => Some(true),
            Some(condition) if condition.reason.ends_with("is not ready") => Some(false),
            Some(_) => None,
        },
    }
}

/// Determines the state of the API server from the definition of its Pod and the Pod's status.
/// Returns `None` if the status cannot be parsed.
///
/// The update time of the definition and the start time of the container are comparable, because
/// both come from the clock of the node.
fn api_server_state(
    definition: &Metadata,
    status: Option<&str>,
    now: Timestamp,
) -> Option<ApiServer> {
    let updated = definition.updated.unwrap_or_default().seconds;
    let is_late = now.as_second().saturating_sub(updated) >= REPORT_DELAY_MAX_SECONDS;
    let unknown_if_late = |state| if is_late { ApiServer::Unknown } else { state };
    let Some(status) = status else {
        return Some(unknown_if_late(ApiServer::NotReady));
    };
    let status: PodStatus = serde_saphyr::from_str(status).ok()?;
    let container = status.container_statuses.first();
    if container.is_some_and(|container| PULL_FAILURES.contains(&&*container.state.waiting.reason))
    {
        return Some(ApiServer::ImageNotPulled);
    }
    if is_late
        && container.is_some_and(|container| container.state.waiting.reason == "CrashLoopBackOff")
    {
        return Some(ApiServer::Exiting);
    }
    let Some(container) = container.filter(|container| container.ready) else {
        return Some(ApiServer::NotReady);
    };
    let started: Timestamp = container.state.running.started_at.parse().ok()?;
    // A container that started before the last update of the definition has earlier settings.
    // Version 1 is an exception: after etcd was unhealthy, Talos creates the same definition anew,
    // and the kubelet may keep the container running.
    if definition.version != "1" && started.as_second() < updated {
        return Some(unknown_if_late(ApiServer::Outdated));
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
        let waits = |reason| Some(crashes.replace("CrashLoopBackOff", reason));
        let not_pulled = Some(ApiServer::ImageNotPulled);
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
            (
                "2",
                Some(crashes.to_owned()),
                not_ready,
                Some(ApiServer::Exiting),
            ),
            ("2", Some("phase: Pending".to_owned()), not_ready, not_ready),
            ("2", waits("ErrImagePull"), not_pulled, not_pulled),
            ("2", waits("ImagePullBackOff"), not_pulled, not_pulled),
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
            let read = [60, 30 + REPORT_DELAY_MAX_SECONDS].map(|now| {
                let now = Timestamp::from_second(now).expect("a time");
                api_server_state(&wanted, status.as_deref(), now)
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
