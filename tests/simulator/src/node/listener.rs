//! Listens on port 50000, with the TLS settings of the machine's current state.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, Result};
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::{Node, tls};
use crate::calls::Action;
use crate::lock;
use crate::pki::Leaf;
use crate::serve::{Connection, serve};

impl Node {
    /// Starts to listen with the TLS settings for the current state, and stops the previous listener.
    pub(crate) async fn api_up(self: &Arc<Self>) -> Result<()> {
        self.api_down();
        self.renew_tls()?;
        let address = SocketAddr::new(self.read(|state| state.address), self.machine.port);
        if !address.ip().is_loopback() && address.ip() != self.machine.spec.address {
            // The API runs in a network that no caller can reach.
            self.change(|state| state.serving = true);
            return Ok(());
        }
        let listener = bind(address).await?;
        let token = self.shared.root.child_token();
        *lock(&self.api) = token.clone();
        self.change(|state| state.serving = true);
        let node = Arc::clone(self);
        tokio::spawn(async move {
            let accepting = accept(&node, listener, &token);
            tokio::select! {
                () = token.cancelled() => {}
                () = accepting => {}
            }
        });
        Ok(())
    }

    /// Stops listening and closes every connection.
    pub(crate) fn api_down(&self) {
        lock(&self.api).cancel();
        self.change(|state| state.serving = false);
    }

    /// Changes the address of the API. Connections to the old one are closed.
    pub(super) async fn change_address(self: &Arc<Self>, address: IpAddr) -> Result<()> {
        let serving = self.read(|state| state.serving);
        self.api_down();
        self.change(|state| state.address = address);
        self.serve_readyz();
        if !serving {
            return Ok(());
        }
        let listening = self.api_up().await;
        // If another machine has the address, the API is unreachable until the next change.
        self.change(|state| state.serving = true);
        listening
    }

    /// Returns whether a new connection from this address gets an answer.
    pub(crate) fn is_reachable_from(&self, source: IpAddr) -> bool {
        let listens = self.read(|state| state.serving) && !lock(&self.api).is_cancelled();
        listens && self.firewall.borrow().admits(source, self.machine.port)
    }

    /// Creates a new key and certificate. Existing connections continue with the old one.
    pub(crate) fn renew_tls(&self) -> Result<()> {
        let (leaf, config) = self.tls_config()?;
        let fingerprint = tls::fingerprint(&leaf)?;
        self.change(|state| state.set_fingerprint(fingerprint));
        *lock(&self.tls) = Some(Arc::new(config));
        Ok(())
    }

    fn tls_config(&self) -> Result<(Leaf, ServerConfig)> {
        let (names, now, offset, config, maintenance_ca) = self.read(|state| {
            let extra = state
                .config
                .as_ref()
                .map_or_default(|config| config.cert_sans.clone());
            let names = tls::Names {
                hostname: state.hostname(&self.machine),
                address: state.address,
                extra,
            };
            (
                names,
                state.now(),
                state.clock_offset,
                state.config.clone(),
                state.maintenance_ca.clone(),
            )
        });
        let Some(config) = config else {
            let authority = maintenance_ca.context("there is no maintenance CA")?;
            let leaf = tls::maintenance_leaf(&authority, &names, now)?;
            let config = tls::maintenance(&leaf)?;
            return Ok((leaf, config));
        };
        let authority = self
            .shared
            .signer_for(&config)
            .context("no control plane has signed this worker's certificate yet")?;
        let leaf = tls::configured_leaf(&authority, &names, now)?;
        let config = tls::configured(&leaf, &self.shared.accepted_by(&config), offset)?;
        Ok((leaf, config))
    }
}

/// Binds the address, and waits for a short time if the port is still being closed.
pub(super) async fn bind(address: SocketAddr) -> Result<TcpListener> {
    let mut last = None;
    for _ in 0..50 {
        match TcpListener::bind(address).await {
            Ok(listener) => return Ok(listener),
            Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => last = Some(error),
            Err(error) => return Err(error).with_context(|| format!("listening on {address}")),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Err(anyhow::anyhow!(
        "listening on {address}: {}",
        last.map_or_default(|error| error.to_string())
    ))
}

async fn accept(node: &Arc<Node>, listener: TcpListener, api: &CancellationToken) {
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            continue;
        };
        let Some(config) = lock(&node.tls).clone() else {
            continue;
        };
        let token = api.child_token();
        let connection = handshake(Arc::clone(node), stream, config, token.clone());
        let port = node.machine.port;
        let connection = behind_firewall(Arc::clone(node), peer.ip(), port, Box::pin(connection));
        tokio::spawn(async move {
            tokio::select! {
                () = token.cancelled() => {}
                () = connection => {}
            }
        });
    }
}

/// Drives a connection only while the firewall passes its packets. TCP repeats those that were dropped, so it continues afterwards.
///
/// The kernel has already accepted the connection. A blocked caller therefore waits for the TLS handshake, and not for that of TCP.
pub(super) async fn behind_firewall(
    node: Arc<Node>,
    source: IpAddr,
    port: u16,
    mut connection: impl Future<Output = ()> + Unpin,
) {
    let mut firewall = node.firewall.subscribe();
    let mut established = false;
    loop {
        established |= firewall.borrow_and_update().admits(source, port);
        let passes = established && firewall.borrow().keeps(source, port);
        tokio::select! {
            biased;
            _changed = firewall.changed() => {}
            () = &mut connection, if passes => return,
        }
    }
}

async fn handshake(
    node: Arc<Node>,
    stream: TcpStream,
    config: Arc<ServerConfig>,
    token: CancellationToken,
) {
    match node.ledger.connection() {
        Some(Action::BlackHole) => return token.cancelled().await,
        Some(_) => return,
        None => {}
    }
    if stream.set_nodelay(true).is_err() {
        return;
    }
    let Ok(stream) = TlsAcceptor::from(config).accept(stream).await else {
        return;
    };
    let certificate = stream
        .get_ref()
        .1
        .peer_certificates()
        .and_then(<[_]>::first);
    let subject = certificate.map_or_default(|der| tls::organizations(der));
    let certificate = certificate.map(|der| tls::serial(der));
    let number = node.connections.fetch_add(1, Ordering::Relaxed) + 1;
    serve(
        stream,
        Connection {
            node,
            subject,
            certificate,
            number,
            token,
        },
    )
    .await;
}
