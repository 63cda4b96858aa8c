//! The static Pod of the API server, as in `controllers/k8s` of Talos. Talos defines it once etcd runs.
//!
//! After a change of its definition, the old container runs until the kubelet has noticed the change. Then the port is refused until the new
//! container starts, while Talos still reports the old one. Talos reports the new one as ready at once, unless the Pod has probes.

use std::sync::Arc;
use std::time::Duration;

use prost_types::Timestamp;
use tokio::time::{Instant, sleep};

use super::Node;
use super::boot::POLL;
use super::controllers::Controller;
use super::state::State;
use crate::spec::ms;

/// The error with which Talos fails to read the Pods of a kubelet that restarts.
const KUBELET_REFUSES: &str = "error refreshing pod status: error fetching pod status: Get \"https://127.0.0.1:10250/pods/?timeout=30s\": \
                               dial tcp 127.0.0.1:10250: connect: connection refused";

/// The API server of a control plane.
#[derive(Clone, Copy, Debug, Default)]
pub struct ApiServer {
    /// Version of its definition on this boot, and the time of that version.
    pub defined: (u64, Timestamp),
    /// The digest of that definition.
    pub pod: Option<u64>,
    /// Time of the last change of its settings.
    pub configured: Timestamp,
    /// Start of the container that Talos reports.
    pub started: Option<Timestamp>,
    /// Whether that container has probes.
    has_probes: bool,
    /// Whether the kubelet starts no new container.
    pub held: bool,
    /// Whether the first one of this kubelet has exited. The kubelet then replaces no static Pod until it restarts.
    pub is_stuck: bool,
    /// The time from which the process says that it is ready; `None` while none runs.
    pub ready_from: Option<Instant>,
    /// Time that a test adds to each start.
    pub delay: Duration,
    /// Number of restarts so far. A restart ends when a later one begins.
    restarts: u64,
}

impl ApiServer {
    /// Returns whether Talos reports the container as not ready.
    pub fn fails_probes(&self) -> bool {
        self.has_probes && self.ready_from.is_some_and(|at| Instant::now() < at)
    }

    /// Returns whether it is defined, but not ready.
    pub(super) fn is_down(&self) -> bool {
        self.pod.is_some() && self.ready_from.is_none_or(|at| Instant::now() < at)
    }
}

impl State {
    /// Returns whether the kubelet cannot pull the image of the API server. Only a patch release 99 is missing here.
    pub fn lacks_api_server_image(&self) -> bool {
        let mut pods = self.static_pods.iter();
        pods.any(|(pod, image)| *pod == "kube-apiserver" && image.ends_with(".99"))
    }
}

impl Node {
    /// Starts a machine whose API server has been ready for a long time.
    pub(crate) fn run_api_server(self: &Arc<Self>) {
        self.change(|state| {
            state.api_server.defined = (1, state.timestamp());
            state.api_server.pod = state.api_server_pod();
        });
        self.start_api_server(Duration::ZERO);
    }

    /// Defines the static Pods from the outputs of the controllers, and lets the kubelet follow. Returns whether the API server restarts.
    pub(super) fn define_static_pods(self: &Arc<Self>) -> bool {
        let is_new = self.change(|state| {
            let pod = state.api_server_pod();
            let is_new = state.etcd_running && pod.is_some() && pod != state.api_server.pod;
            if is_new {
                state.api_server.pod = pod;
                state.api_server.defined = (state.api_server.defined.0 + 1, state.timestamp());
            }
            is_new
        });
        if is_new {
            self.restart_api_server();
        }
        let has_other_images = self.read(|state| {
            let differs = |pod: &(&str, String)| {
                pod.0 != "kube-apiserver" && !state.static_pods.iter().any(|running| running == pod)
            };
            // The first API server starts together with the other Pods.
            let has_started = !state.static_pods.is_empty();
            state.etcd_running && has_started && state.defined_pods().iter().any(differs)
        });
        if has_other_images {
            self.start_static_pods();
        }
        is_new
    }

    /// Lets the kubelet replace the containers of the static Pods that are defined.
    pub(super) fn recreate_static_pods(self: &Arc<Self>) {
        if self.read(|state| state.etcd_running && state.api_server.pod.is_some()) {
            self.restart_api_server();
        }
    }

    /// Lets the kubelet replace the containers of all static Pods.
    fn restart_api_server(self: &Arc<Self>) {
        let (restart, runs) = self.change(|state| {
            let server = &mut state.api_server;
            server.restarts += 1;
            (server.restarts, server.started.is_some())
        });
        let node = Arc::clone(self);
        self.spawn(async move {
            let timings = &node.shared.timings;
            let is_current = || node.read(|state| state.api_server.restarts == restart);
            node.until_kubelet_acts().await;
            sleep(ms(timings.api_server_stop)).await;
            if is_current() {
                node.refuse_clients(&Controller::CLIENTS);
            }
            if runs {
                if is_current() {
                    node.change(|state| state.api_server.ready_from = None);
                    node.serve_readyz();
                }
                sleep(ms(timings.api_server_down)).await;
            }
            if is_current() {
                node.start_api_server(ms(timings.api_server_ready));
            }
        });
    }

    /// Lets the kubelet start the other static Pods with the images of their definitions.
    fn start_static_pods(self: &Arc<Self>) {
        let node = Arc::clone(self);
        self.spawn(async move {
            node.until_kubelet_acts().await;
            node.use_images(|pod| pod != "kube-apiserver");
        });
    }

    /// Restarts the kubelet.
    pub(crate) fn restart_kubelet(self: &Arc<Self>) {
        let reads_pods = self.change(|state| {
            state.kubelet_restart = Some(state.timestamp());
            state.kubelet_hangs_since = None;
            state.api_server.is_stuck = false;
            state.api_server.pod.is_some()
        });
        if reads_pods {
            self.fail_client(Controller::KubeletStaticPod, KUBELET_REFUSES);
        }
        self.shared.kubelets.notify_one();
    }

    async fn until_kubelet_acts(&self) {
        let waits = |state: &State| {
            state.api_server.held || state.api_server.is_stuck || state.kubelet_settings().is_none()
        };
        while self.read(waits) {
            sleep(POLL).await;
        }
    }

    fn start_api_server(self: &Arc<Self>, ready_after: Duration) {
        self.use_images(|_| true);
        // The kubelet reports a container that waits for its image.
        if self.read(State::lacks_api_server_image) {
            return self.change(|state| state.api_server.started = Some(state.timestamp()));
        }
        // Without an API server, the kubelet cannot authorize the request with which Talos reads its Pods.
        if self.read(State::api_server_exits) {
            return self.change(|state| {
                state.api_server.is_stuck = state.api_server.started.take().is_none();
            });
        }
        self.change(|state| {
            let settings = state.api_server_settings();
            state.api_server.has_probes = settings.is_some_and(|settings| settings.has_probes);
            state.api_server.started = Some(state.timestamp());
            state.api_server.ready_from =
                Some(Instant::now() + ready_after + state.api_server.delay);
        });
        self.serve_readyz();
    }

    fn use_images(&self, is_replaced: impl Fn(&str) -> bool) {
        self.change(|state| {
            let pods = state.defined_pods().into_iter();
            for (pod, image) in pods.filter(|(pod, _)| is_replaced(pod)) {
                state.static_pods.retain(|(running, _)| *running != pod);
                state.static_pods.push((pod, image));
            }
        });
    }
}
