//! The static Pod of the API server, as in `controllers/k8s` of Talos. Talos defines it once etcd runs.
//!
//! After a change of its definition, the old container runs until the kubelet has noticed the change. Then the port is refused until the new
//! container starts, while Talos still reports the old one. Talos reports the new one as ready at once, because the Pod has no probes.

use std::sync::Arc;
use std::time::Duration;

use prost_types::Timestamp;
use tokio::time::{Instant, sleep};

use super::Node;
use super::boot::POLL;
use super::state::State;
use crate::resources::timestamp;
use crate::spec::ms;

/// The API server of a control plane.
#[derive(Clone, Copy, Debug, Default)]
pub struct ApiServer {
    /// Version of its definition on this boot, and the time of that version.
    pub defined: (u64, Timestamp),
    /// Time of the last change of its settings.
    pub configured: Timestamp,
    /// Start of the container that Talos reports.
    pub started: Option<Timestamp>,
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

impl Node {
    /// Starts a machine whose API server has been ready for a long time.
    pub(crate) fn run_api_server(self: &Arc<Self>) {
        self.change(|state| state.api_server.defined = (1, timestamp()));
        self.start_api_server(Duration::ZERO);
    }

    /// Writes the next version of the definition, and lets the kubelet start a container for it.
    pub(crate) fn define_api_server(self: &Arc<Self>) {
        self.change(|state| state.api_server.configured = timestamp());
        if self.read(|state| {
            state
                .config
                .iter()
                .any(|it| it.kubernetes.has_reserved_flag)
        }) {
            return;
        }
        self.change(|state| {
            let server = &mut state.api_server;
            server.defined = (server.defined.0 + 1, timestamp());
        });
        self.restart_api_server();
    }

    /// Lets the kubelet replace the containers of all static Pods.
    pub(crate) fn restart_api_server(self: &Arc<Self>) {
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

    /// Lets the kubelet start the other static Pods with the images of the configuration.
    pub(crate) fn start_static_pods(self: &Arc<Self>) {
        let node = Arc::clone(self);
        self.spawn(async move {
            node.until_kubelet_acts().await;
            node.use_images(|pod| pod != "kube-apiserver");
        });
    }

    /// Restarts the kubelet.
    pub(crate) fn restart_kubelet(&self) {
        self.change(|state| {
            state.kubelet_restart = Some(timestamp());
            state.api_server.is_stuck = false;
        });
        self.shared.kubelets.notify_one();
    }

    async fn until_kubelet_acts(&self) {
        while self.read(|state| state.api_server.held || state.api_server.is_stuck) {
            sleep(POLL).await;
        }
    }

    fn start_api_server(self: &Arc<Self>, ready_after: Duration) {
        self.use_images(|_| true);
        // Without an API server, the kubelet cannot authorize the request with which Talos reads its Pods.
        if self.read(State::api_server_exits) {
            return self.change(|state| {
                state.api_server.is_stuck = state.api_server.started.take().is_none();
            });
        }
        self.change(|state| {
            state.api_server.started = Some(timestamp());
            state.api_server.ready_from =
                Some(Instant::now() + ready_after + state.api_server.delay);
        });
        self.serve_readyz();
    }

    fn use_images(&self, is_replaced: impl Fn(&str) -> bool) {
        self.change(|state| {
            let pods = state.config.iter().flat_map(|it| &it.kubernetes.pods);
            for (pod, image) in pods.filter(|it| is_replaced(it.0)) {
                state.static_pods.retain(|it| it.0 != *pod);
                state.static_pods.push((pod, image.clone()));
            }
        });
    }
}
