//! The TLS server. `axum::serve` with a TLS listener performs the handshake inside accept, so that one silent client
//! blocks all others. Here each handshake has its own task and timeout.
//!
//! Slow clients cannot block others, because the number of connections is limited, and a new connection replaces one of
//! the address that has the most. Timeouts end handshakes, headers and idle connections. The router limits the time and
//! the memory for bodies.
//!
//! After the shutdown signal, the listener accepts connections for a grace period, because API servers learn late that
//! an endpoint is removed. During this time, HTTP/1.1 answers contain `Connection: close`. Then the listener is closed,
//! HTTP/2 connections get GOAWAY, and all connections may finish their requests until the drain timeout.

mod accept;
mod client_ca;
mod connection;
mod error;
mod open_files;
mod sources;
#[cfg(test)]
mod tests;
mod tls;

pub use client_ca::ClientAuthorities;
pub use error::ServeError;
pub use tls::server_config;

use crate::Metrics;
use axum::Router;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// API servers use HTTP/1.1, and close idle connections after 90 s, even those that they have never used. If this
/// server closed them earlier, it could lose a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(100);

/// Maximum number of evicted connections that still answer their requests. The others are closed at once.
const MAX_FINISHING: usize = 64;

/// Timeouts and limits of the server.
#[derive(Clone, Debug)]
pub struct ServeOptions {
    /// Maximum number of open connections, including those in a handshake; fewer if the process may open few files. At
    /// the limit, a new connection replaces one of the address that has the most.
    ///
    /// A client can make the server use 160 KiB for a connection. Rustls buffers up to 64 KiB of an unfinished handshake
    /// message, even after the handshake.
    pub max_connections: usize,
    /// Timeout for a TLS handshake.
    pub handshake_timeout: Duration,
    /// How long a connection may take to send the headers of its first request.
    pub header_timeout: Duration,
    /// How long a connection may be idle at least, before it is closed.
    pub idle_timeout: Duration,
    /// How long new connections are accepted after the shutdown signal.
    pub shutdown_grace: Duration,
    /// How long connections may take to finish their requests.
    pub drain_timeout: Duration,
}

impl Default for ServeOptions {
    fn default() -> Self {
        Self {
            max_connections: 1_024,
            handshake_timeout: Duration::from_secs(5),
            header_timeout: IDLE_TIMEOUT,
            idle_timeout: IDLE_TIMEOUT,
            shutdown_grace: Duration::ZERO,
            drain_timeout: Duration::from_secs(10),
        }
    }
}

/// The state that all connections share.
struct Shared {
    /// `None` for plain HTTP/1.1.
    tls: Option<tokio_rustls::TlsAcceptor>,
    router: Router,
    options: ServeOptions,
    metrics: Option<Metrics>,
    /// Cancelled when the process starts to shut down.
    shutting_down: CancellationToken,
    /// Cancelled when connections must finish.
    draining: CancellationToken,
    /// Permits for evicted connections that still answer their requests.
    finishing: Semaphore,
}

impl Shared {
    /// Without TLS and metrics.
    fn new(router: Router, options: ServeOptions, shutdown: &CancellationToken) -> Self {
        Self {
            tls: None,
            router,
            options,
            metrics: None,
            shutting_down: shutdown.clone(),
            draining: CancellationToken::new(),
            finishing: Semaphore::new(MAX_FINISHING),
        }
    }
}

/// Serves `router` on `listener` until `shutdown` is cancelled and the connections are drained.
///
/// `tls` is a configuration from [`server_config`]. Its certificate resolver may change the certificate at any time,
/// which does not affect open connections.
pub async fn serve(
    listener: TcpListener,
    tls: Arc<rustls::ServerConfig>,
    router: Router,
    options: ServeOptions,
    metrics: Metrics,
    shutdown: CancellationToken,
) -> Result<(), ServeError> {
    let shared = Shared {
        tls: Some(tokio_rustls::TlsAcceptor::from(tls)),
        metrics: Some(metrics),
        ..Shared::new(router, options, &shutdown)
    };
    run(listener, shared, shutdown).await
}

/// Serves `router` on `listener` over plain HTTP/1.1, with the same limits as [`serve`] and without metrics.
pub async fn serve_plain(
    listener: TcpListener,
    router: Router,
    options: ServeOptions,
    shutdown: CancellationToken,
) -> Result<(), ServeError> {
    let shared = Shared::new(router, options, &shutdown);
    run(listener, shared, shutdown).await
}

async fn run(
    listener: TcpListener,
    shared: Shared,
    shutdown: CancellationToken,
) -> Result<(), ServeError> {
    let shared = Arc::new(shared);
    let most = open_files::most_connections(shared.options.max_connections);
    let mut connections = JoinSet::new();
    let stop = async {
        shutdown.cancelled().await;
        tokio::time::sleep(shared.options.shutdown_grace).await;
    };
    let ended = accept::accept(&listener, most, &shared, &mut connections, stop).await;
    drop(listener);
    shared.draining.cancel();
    let drained = accept::drain(&mut connections, shared.options.drain_timeout).await;
    ended.and(drained)
}
