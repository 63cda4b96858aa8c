//! The static Pod of the API server, as in `controllers/k8s` of Talos. Talos defines it once etcd runs. After a change of its definition, the old
//! container runs until the kubelet has noticed the change.

use std::sync::Arc;

use prost_types::Timestamp;

use super::Node;
use super::boot::POLL;
use crate::resources::timestamp;

/// The API server of a control plane.
#[derive(Clone, Copy, Debug, Default)]
pub struct ApiServer {
    /// Version of its definition on this boot, and the time of that version.
    pub defined: (u64, Timestamp),
    /// Start of the container that runs.
    pub started: Option<Timestamp>,
    /// Whether the kubelet starts no new container.
    pub held: bool,
}

impl Node {
    /// Writes the next version of the definition, and lets the kubelet start a container for it.
    pub(crate) fn define_api_server(self: &Arc<Self>) {
        self.change(|state| {
            let server = &mut state.api_server;
            server.defined = (server.defined.0 + 1, timestamp());
        });
        self.start_static_pods();
    }

    /// Lets the kubelet start containers with the images of the configuration.
    pub(crate) fn start_static_pods(self: &Arc<Self>) {
        let starts = |node: &Self| {
            node.change(|state| {
                if let Some(config) = state.config.as_ref().filter(|_| !state.api_server.held) {
                    state.static_pods.clone_from(&config.kubernetes.pods);
                }
                let server = &mut state.api_server;
                server.started = (!server.held).then(timestamp).or(server.started);
                !server.held
            })
        };
        if !starts(self) {
            let node = Arc::clone(self);
            self.spawn(async move {
                while !starts(&node) {
                    tokio::time::sleep(POLL).await;
                }
            });
        }
    }
}
