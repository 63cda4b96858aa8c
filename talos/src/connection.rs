//! A single HTTP/2 connection to one node.

use crate::class;
use crate::error::{Class, Kind, TalosError};
use crate::guard::{self, Expired};
use crate::meter::{Meter, Metered};
use crate::observer;
use crate::options::{DialerOptions, PORT};
use crate::tls;
use crate::wire::Wire;
use http::Uri;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use ichor_certs::CertificateAuthority;
use ichor_certs::pinned::Fingerprint;
use rustls::RootCertStore;
use rustls_pki_types::CertificateDer;
use std::fmt;
use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_rustls::client::TlsStream;
use tonic::{Code, Status};
use tracing::Instrument as _;
use tracing::field::Empty;

/// Flow control window of one stream, in bytes. Answers of Talos arrive within one or two round trips.
const STREAM_WINDOW: u32 = 64 << 10;
/// Flow control window of a connection, in bytes. h2 derives the number of buffered small frames from it: a list has
/// one frame per resource, and 4,096 must fit.
const CONNECTION_WINDOW: u32 = 2 << 20;
/// Maximum size of the headers or trailers of an answer, in bytes. They contain the error text of a call.
const HEAD_LIMIT: u32 = 16 << 10;

/// A TLS stream whose first bytes were already read.
pub(crate) type Stream = BufReader<TlsStream<TcpStream>>;

/// A single connection to one node, and so to the same machine for every call. It never reconnects and never repeats a
/// call [same-connection]. After it is closed, every call fails with [`Class::Unreachable`].
#[derive(Clone)]
pub struct Connection(Arc<Inner>);

struct Inner {
    address: IpAddr,
    origin: Uri,
    peer: Peer,
    options: Arc<DialerOptions>,
    wire: Wire,
    _driver: Driver,
    meter: Meter,
}

/// The certificate of a node.
pub(crate) struct Peer {
    pub(crate) leaf: CertificateDer<'static>,
    pub(crate) verified: Verified,
}

/// How the certificate of a node was verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verified {
    /// With the CA of the credential.
    Ca,
    /// With a pinned fingerprint, in maintenance mode.
    Pin,
    /// Not at all, in maintenance mode.
    No,
}

/// The task that transfers the data. It ends with the connection.
struct Driver(JoinHandle<()>);

impl Drop for Driver {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Connection {
    /// Starts HTTP/2 on an accepted stream.
    pub(crate) async fn start(
        options: &Arc<DialerOptions>,
        address: IpAddr,
        stream: Stream,
        peer: Peer,
        meter: Meter,
        deadline: Instant,
    ) -> Result<Self, TalosError> {
        let closed = |text: String| {
            TalosError::new(
                address,
                Class::Unreachable,
                Kind::Closed,
                format!("{address} closed the connection before HTTP/2 began"),
            )
            .with_remote(text)
        };
        let stream = Metered::new(stream, meter.clone());
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_header_list_size(HEAD_LIMIT);
        let handshake = builder.handshake(TokioIo::new(stream));
        let (send, connection) = tokio::time::timeout_at(deadline, handshake)
            .await
            .map_err(|_| closed("deadline".to_owned()))?
            .map_err(|fault| closed(fault.to_string()))?;
        let driver = Driver(tokio::spawn(async move {
            // Calls notice the end of the connection, so only the reason is logged.
            if let Err(fault) = connection.await {
                tracing::debug!(%address, %fault, "connection ended");
            }
        }));
        let origin = format!("https://{}", SocketAddr::new(address, PORT))
            .parse()
            .map_err(|fault: http::uri::InvalidUri| closed(fault.to_string()))?;
        Ok(Self(Arc::new(Inner {
            address,
            origin,
            peer,
            options: Arc::clone(options),
            wire: Wire::new(send),
            _driver: driver,
            meter,
        })))
    }

    /// The address of the node.
    pub fn address(&self) -> IpAddr {
        self.0.address
    }

    /// Fingerprint of the node's certificate; `None` if it cannot be the certificate of a machine in maintenance mode.
    pub fn fingerprint(&self) -> Option<Fingerprint> {
        Fingerprint::of_certificate(&self.0.peer.leaf)
    }

    /// How the node's certificate was verified.
    pub(crate) fn verified(&self) -> Verified {
        self.0.peer.verified
    }

    /// Whether `ca` issued the node's certificate for this address. Only then does the node belong to that cluster,
    /// whatever it claims [ca-decides].
    pub fn peer_verified_by(&self, ca: &CertificateAuthority) -> bool {
        let mut roots = RootCertStore::empty();
        let now = (self.0.options.clock)();
        ca.trusted_der().all(|it| roots.add(it.clone()).is_ok())
            && tls::verifies(&self.0.peer.leaf, roots, self.0.address, now)
    }

    /// Default timeout of a call.
    pub(crate) fn usual(&self) -> Duration {
        self.0.options.call_timeout
    }

    pub(crate) fn meter(&self) -> &Meter {
        &self.0.meter
    }

    pub(crate) fn wire(&self) -> Wire {
        self.0.wire.clone()
    }

    pub(crate) fn origin(&self) -> Uri {
        self.0.origin.clone()
    }

    /// Runs one call in its own span, until its timeout or the end of the lease. Nothing is sent after the lease has
    /// expired, and a running call is cancelled.
    pub(crate) async fn call<T, F>(
        &self,
        method: &'static str,
        limit: Duration,
        call: F,
    ) -> Result<T, TalosError>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let address = self.0.address;
        let span = tracing::info_span!("talos call", %address, method, class = Empty, otel.status_code = Empty);
        let begun = Instant::now();
        // Boxed, because the futures of callers with several calls would become large.
        let work = Box::pin(self.bounded(method, limit, call));
        let outcome = work.instrument(span.clone()).await;
        let class = observer::tell(&span, outcome.as_ref().err());
        self.0.options.observer.call(method, class, begun.elapsed());
        outcome
    }

    async fn bounded<T, F>(
        &self,
        method: &'static str,
        limit: Duration,
        call: F,
    ) -> Result<T, TalosError>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let address = self.0.address;
        let guard = self.0.options.guard.as_ref();
        let now = Instant::now();
        let lease = guard.deadline().map_err(|_| class::lease_lost(address))?;
        if Instant::from_std(lease) <= now {
            return Err(class::lease_lost(address));
        }
        let _measured = self.0.meter.begin();
        let error = match guard::within(guard, now + limit, call).await {
            Ok(Ok(answer)) => {
                tracing::debug!(%address, method, "call answered");
                return Ok(answer);
            }
            Ok(Err(_)) if self.0.meter.exceeded() => {
                class::too_large(address, method, self.0.meter.most(), "bytes")
            }
            Ok(Err(status)) if self.verified() == Verified::No => {
                class::status(address, method, &status)
            }
            Ok(Err(status)) => class::verified_status(address, method, &status),
            Err(Expired::Lease) => class::lease_lost(address).outcome_unknown(),
            Err(Expired::Own) => {
                class::status(address, method, &Status::new(Code::DeadlineExceeded, ""))
            }
        };
        tracing::debug!(%address, method, class = ?error.class(), kind = ?error.kind(), "call failed");
        Err(error)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("address", &self.0.address)
            .finish_non_exhaustive()
    }
}
