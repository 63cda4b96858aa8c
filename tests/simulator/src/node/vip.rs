//! The virtual IP address of a cluster's endpoint (read in `network/operator/vip.go` of Talos).
//!
//! The control planes that have it in their configuration elect a holder through etcd. The holder keeps it until it shuts down or loses etcd,
//! also while its API server is down. Connections reach the cluster's Kubernetes API only while the holder's API server is ready.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};

use anyhow::Result;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

use super::listener::behind_firewall;
use super::{Node, Sequence, State};
use crate::fleet::Shared;
use crate::lock;

/// The endpoint of a cluster.
pub(crate) struct Vip {
    address: SocketAddr,
    /// The name and the boot ID of the machine that was elected last.
    holder: Mutex<Option<(String, String)>>,
}

impl Vip {
    /// Forwards the connections to `address` to the Kubernetes API at `server`, until the fleet stops.
    pub(crate) async fn serve(
        shared: &Arc<Shared>,
        address: SocketAddr,
        server: SocketAddr,
    ) -> Result<Arc<Self>> {
        let listener = TcpListener::bind(address).await?;
        let holder = Mutex::default();
        let vip = Arc::new(Self { address, holder });
        let accepting = Arc::clone(&vip).accept(Arc::downgrade(shared), listener, server);
        tokio::spawn(shared.root.clone().run_until_cancelled_owned(accepting));
        Ok(vip)
    }

    async fn accept(
        self: Arc<Self>,
        fleet: Weak<Shared>,
        listener: TcpListener,
        server: SocketAddr,
    ) {
        while let Ok((mut client, peer)) = listener.accept().await {
            let Some(node) = fleet.upgrade().and_then(|it| self.ready_holder(&it)) else {
                continue;
            };
            let forward = Box::pin(async move {
                if let Ok(mut server) = TcpStream::connect(server).await {
                    // The two ends see the errors of their connection.
                    let _ended = tokio::io::copy_bidirectional(&mut client, &mut server).await;
                }
            });
            let api_server = lock(&node.readyz).clone();
            let forward = behind_firewall(node, peer.ip(), self.address.port(), forward);
            tokio::spawn(api_server.run_until_cancelled_owned(forward));
        }
    }

    fn ready_holder(&self, shared: &Shared) -> Option<Arc<Node>> {
        self.elect(shared).filter(|node| {
            node.read(|state| {
                let settings = state.api_server_settings();
                let listens = settings.is_some_and(|it| {
                    it.bind_address.is_unspecified() && it.api_server_port == self.address.port()
                });
                let ready_from = state.api_server.ready_from;
                listens && ready_from.is_some_and(|at| at <= Instant::now())
            })
        })
    }

    fn elect(&self, shared: &Shared) -> Option<Arc<Node>> {
        let key = |node: &Node| {
            let boot = node.read(|state| state.boot_id.clone());
            (node.machine.name.clone(), boot)
        };
        let mut candidates = shared.nodes();
        candidates.retain(|node| {
            node.read(|state| self.campaigns(state))
                && node.with_etcd(|etcd| etcd.leader().is_some())
        });
        let mut holder = lock(&self.holder);
        let kept = candidates.iter().find(|node| Some(key(node)) == *holder);
        let elected = kept.or(candidates.first()).cloned();
        *holder = elected.as_deref().map(key);
        elected
    }

    fn campaigns(&self, state: &State) -> bool {
        let mut own = state.config.iter().flat_map(|it| &it.virtual_addresses);
        let stays = matches!(state.sequence, None | Some(Sequence::Boot));
        stays && state.etcd_running && own.any(|it| *it == self.address.ip())
    }
}

impl Node {
    /// Returns the VIP if it holds it now.
    pub(crate) fn held_vip(&self) -> Option<std::net::IpAddr> {
        let cluster = self.read(State::cluster_id);
        let vip = lock(&self.shared.vips).get(&cluster).cloned()?;
        let holder = vip.elect(&self.shared)?;
        (holder.machine.name == self.machine.name).then(|| vip.address.ip())
    }

    /// Returns whether the endpoint of its cluster leads to an API server. One that is no VIP always does.
    pub(super) fn reaches_endpoint(&self) -> bool {
        let cluster = self.read(State::cluster_id);
        let vip = lock(&self.shared.vips).get(&cluster).cloned();
        vip.is_none_or(|vip| vip.ready_holder(&self.shared).is_some())
    }
}
