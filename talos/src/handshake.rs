//! Opens a TCP connection, performs the TLS handshake, and makes sure that the node accepted the client certificate.
//!
//! In TLS 1.3, a node verifies the client certificate after the client has finished the handshake. If the client writes
//! at the same time, it often sees a broken pipe instead of the alert [talos-tls]. An HTTP/2 server sends its preface
//! first, so this client writes nothing until the first byte arrives: the preface or an alert. If the connection is
//! closed without either, it is opened again a few times. This is safe, because no request was sent.

mod errors;

use crate::class;
use crate::connection::{Connection, Peer, Stream, Verified};
use crate::credential::Credential;
use crate::error::{Class, Kind, TalosError};
use crate::guard::{self, Expired};
use crate::options::{DialerOptions, PORT};
use crate::tls::{self, SeenLeaf};
use errors::Attempt;
use ichor_certs::pinned::Fingerprint;
use rustls::ClientConfig;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

/// Number of retries if the connection is closed without an alert.
const ATTEMPTS: usize = 6;
/// Pause between the attempts.
const PAUSE: Duration = Duration::from_millis(20);
/// Maximum number of bytes to read before HTTP/2 starts. Larger reads bypass this buffer.
const READ_BUFFER: usize = 256;
/// Time without data after which TCP asks whether the machine is still there.
const QUIET: Duration = Duration::from_secs(15);

/// Connects to a configured node.
pub(crate) async fn configured(
    options: &Arc<DialerOptions>,
    address: IpAddr,
    credential: &Credential,
) -> Result<Connection, TalosError> {
    let attempt = Attempt {
        address,
        now: (options.clock)(),
        credential: Some(credential),
        pin: None,
    };
    connect(options, &attempt, |seen| {
        tls::configured(credential, &options.clock, seen)
    })
    .await
}

/// Connects to a machine in maintenance mode.
pub(crate) async fn maintenance(
    options: &Arc<DialerOptions>,
    address: IpAddr,
    pin: Option<Fingerprint>,
) -> Result<Connection, TalosError> {
    let attempt = Attempt {
        address,
        now: (options.clock)(),
        credential: None,
        pin,
    };
    connect(options, &attempt, |seen| {
        tls::maintenance(pin, &options.clock, seen)
    })
    .await
}

async fn connect<F>(
    options: &Arc<DialerOptions>,
    attempt: &Attempt<'_>,
    config: F,
) -> Result<Connection, TalosError>
where
    F: Fn(&SeenLeaf) -> Result<ClientConfig, rustls::Error>,
{
    let address = attempt.address;
    let deadline = Instant::now() + options.connect_timeout;
    // The attempts have their own timeout; this one applies only if the lease expires earlier. Boxed, because the TLS
    // state would make the futures of all callers large.
    let attempts = Box::pin(attempts(options, attempt, config, deadline));
    match guard::within(options.guard.as_ref(), deadline + PAUSE, attempts).await {
        Ok(connected) => connected,
        Err(Expired::Lease) => Err(class::lease_lost(address)),
        Err(Expired::Own) => Err(attempt.deadline(true, options.connect_timeout)),
    }
}

async fn attempts<F>(
    options: &Arc<DialerOptions>,
    attempt: &Attempt<'_>,
    config: F,
    deadline: Instant,
) -> Result<Connection, TalosError>
where
    F: Fn(&SeenLeaf) -> Result<ClientConfig, rustls::Error>,
{
    let address = attempt.address;
    let mut last = None;
    for number in 0..ATTEMPTS {
        if number > 0 {
            tokio::time::sleep_until(deadline.min(Instant::now() + PAUSE)).await;
        }
        let seen = SeenLeaf::default();
        let config = config(&seen).map_err(|fault| attempt.handshake(&fault, &seen))?;
        match open(attempt, config, &seen, deadline).await {
            Ok(stream) => {
                let leaf = seen.get().cloned().ok_or_else(|| attempt.no_leaf())?;
                let meter = options.budget.meter(attempt.credential);
                let peer = Peer {
                    leaf,
                    verified: attempt.verified(),
                };
                return Connection::start(options, address, stream, peer, meter, deadline).await;
            }
            Err(Ended::Explained(fault)) => return Err(fault),
            Err(Ended::Silently(fault)) => last = Some(fault),
            Err(Ended::Deadline { accepted }) => {
                return Err(attempt.deadline(accepted, options.connect_timeout));
            }
        }
    }
    Err(attempt.silent(last.as_ref()))
}

/// Why an attempt failed.
enum Ended {
    /// With a specific error.
    Explained(TalosError),
    /// The connection was closed without an alert after this client accepted the node's certificate.
    Silently(io::Error),
    /// The timeout expired, before or after the TCP connection was opened.
    Deadline { accepted: bool },
}

async fn open(
    attempt: &Attempt<'_>,
    config: ClientConfig,
    seen: &SeenLeaf,
    deadline: Instant,
) -> Result<Stream, Ended> {
    let address = attempt.address;
    let target = SocketAddr::new(address, PORT);
    let late = |accepted| move |_| Ended::Deadline { accepted };
    let tcp = tokio::time::timeout_at(deadline, TcpStream::connect(target))
        .await
        .map_err(late(false))?
        .map_err(|fault| Ended::Explained(attempt.tcp(&fault)))?;
    // Nagle's algorithm only delays small frames. Errors are harmless.
    tcp.set_nodelay(true).ok();
    // A client that only reads a log would never learn that the machine has lost its power.
    let probes = TcpKeepalive::new()
        .with_time(QUIET)
        .with_interval(QUIET / 3);
    SockRef::from(&tcp).set_tcp_keepalive(&probes).ok();
    let connector = TlsConnector::from(Arc::new(config));
    let stream =
        tokio::time::timeout_at(deadline, connector.connect(tls::server_name(address), tcp))
            .await
            .map_err(late(true))?
            .map_err(|fault| attempt.ended(fault, seen))?;
    let mut stream = BufReader::with_capacity(READ_BUFFER, stream);
    let first = tokio::time::timeout_at(deadline, stream.fill_buf())
        .await
        .map_err(late(true))?
        .map_err(|fault| attempt.ended(fault, seen))?;
    if first.is_empty() {
        return Err(Ended::Silently(io::ErrorKind::UnexpectedEof.into()));
    }
    Ok(stream)
}

impl Attempt<'_> {
    fn verified(&self) -> Verified {
        match (self.credential, self.pin) {
            (Some(_), _) => Verified::Ca,
            (None, Some(_)) => Verified::Pin,
            (None, None) => Verified::No,
        }
    }

    fn ended(&self, fault: io::Error, seen: &SeenLeaf) -> Ended {
        let tls = fault
            .get_ref()
            .and_then(|inner| inner.downcast_ref::<rustls::Error>());
        match tls {
            Some(reason) => Ended::Explained(self.handshake(reason, seen)),
            // The node closed the connection before it sent its certificate, so it has not rejected the client
            // certificate.
            None if seen.get().is_none() => Ended::Explained(
                TalosError::new(
                    self.address,
                    Class::Unreachable,
                    Kind::Closed,
                    format!(
                        "{} closed the connection during the TLS handshake",
                        self.address
                    ),
                )
                .with_remote(fault.to_string()),
            ),
            None => Ended::Silently(fault),
        }
    }
}
