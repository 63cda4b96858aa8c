//! The port of a control plane's API server. It serves only `/readyz`, and closes the connection after any other request.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, Result};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

use super::listener::{behind_firewall, bind};
use super::{Node, tls};
use crate::lock;

const STARTING: &str =
    "[+]ping ok\n[-]informer-sync failed: reason withheld\nreadyz check failed\n";
const NO_ETCD: &str = "[+]ping ok\n[-]etcd failed: reason withheld\nreadyz check failed\n";

impl Node {
    /// Closes the port, and opens it again if the process of the API server runs and listens at the address of the machine.
    pub(super) fn serve_readyz(self: &Arc<Self>) {
        let token = lock(&self.power).child_token();
        std::mem::replace(&mut *lock(&self.readyz), token.clone()).cancel();
        let address = self.read(|state| {
            state.api_server.ready_from?;
            let settings = state.api_server_settings()?;
            let bound = settings.bind_address;
            let listens = bound.is_unspecified() || bound == state.address;
            let is_served = listens && state.is_control_plane() && state.address.is_loopback();
            is_served.then(|| SocketAddr::new(state.address, settings.api_server_port))
        });
        let Some(address) = address else {
            return;
        };
        let node = Arc::clone(self);
        tokio::spawn(async move {
            if let Some(Err(error)) = token.run_until_cancelled(node.listen(address)).await {
                tracing::debug!(node = node.machine.name, %error, "the API server does not listen");
            }
        });
    }

    async fn listen(self: &Arc<Self>, address: SocketAddr) -> Result<()> {
        let (config, now) = self.read(|state| (state.config.clone(), state.now()));
        let config = config.context("no configuration")?;
        let authority = self.shared.kubernetes_ca(&config).context("no CA")?;
        let accepted = &config.accepted_kubernetes_cas;
        let acceptor = TlsAcceptor::from(Arc::new(tls::api_server(
            &authority,
            accepted,
            address.ip(),
            now,
        )?));
        let listener = bind(address).await?;
        let mut connections = JoinSet::new();
        loop {
            let (stream, peer) = listener.accept().await?;
            let (node, acceptor) = (Arc::clone(self), acceptor.clone());
            let connection = Box::pin(async move {
                // The caller sees the errors of its connection.
                node.answer(&acceptor, stream).await.ok();
            });
            let node = Arc::clone(self);
            connections.spawn(behind_firewall(node, peer.ip(), address.port(), connection));
            while connections.try_join_next().is_some() {}
        }
    }

    async fn answer(&self, acceptor: &TlsAcceptor, stream: TcpStream) -> std::io::Result<()> {
        stream.set_nodelay(true)?;
        let stream = acceptor.accept(stream).await?;
        let is_anonymous = stream.get_ref().1.peer_certificates().is_none();
        let mut lines = BufReader::new(stream).lines();
        let request = lines.next_line().await?.unwrap_or_default();
        while lines.next_line().await?.is_some_and(|it| !it.is_empty()) {}
        if !request.starts_with("GET /readyz ") {
            return Ok(());
        }
        let ready_from = self.read(|state| state.api_server.ready_from);
        let (status, body) = if is_anonymous {
            ("401 Unauthorized", "Unauthorized")
        } else if ready_from.is_none_or(|at| Instant::now() < at) {
            ("500 Internal Server Error", STARTING)
        } else if self.with_etcd(|etcd| etcd.leader().is_none()) {
            ("500 Internal Server Error", NO_ETCD)
        } else {
            ("200 OK", "ok")
        };
        let length = body.len();
        let response = format!(
            "HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        );
        let mut stream = lines.into_inner();
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await
    }
}
