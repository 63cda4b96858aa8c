//! Builds the controller's connections to its API server so that a dead server is noticed within
//! seconds [notice-dead-api-servers].
//!
//! The Service `kubernetes` sends each new connection to a random API server, and keeps a dead
//! server among its endpoints for half a minute. A machine that loses power does not close its
//! connections. Without TCP keepalive probes, a watch on that machine would look like a watch on a
//! quiet cluster.

use http::{Request, Response, Uri};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use kube::Config;
use kube::client::retry::RetryPolicy;
use kube::client::{Body, ClientBuilder, ConfigExt as _, DynBody};
use std::time::Duration;
use tokio::net::TcpStream;
use tower::retry::RetryLayer;
use tower::util::BoxService;
use tower::{BoxError, ServiceBuilder, ServiceExt as _};

/// Idle time after which the kernel sends a keepalive probe every second. The peer's kernel
/// responds to the probes, no matter how busy the API server is.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(2);
/// Number of unanswered probes after which a connection is closed.
const KEEPALIVE_PROBES: u32 = 3;
/// Time limits of the first attempts to connect, in milliseconds. They are short because a
/// retransmitted SYN goes to the same dead API server, while a new connection may reach another
/// server.
const QUICK_CONNECT_TIMEOUTS_MS: [u64; 7] = [250, 250, 250, 250, 500, 500, 1000];
/// Time limit of the last attempt to connect. It is long enough for a slow network.
const LAST_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) type Service = BoxService<Request<Body>, Response<Box<DynBody>>, BoxError>;

/// How a client connects.
#[derive(Clone, Copy, Debug)]
pub enum Connections {
    /// Connects like kubectl, without probes. This suits a laptop, which may lose its network for
    /// some seconds.
    Patient,
    /// Probes its connections, and notices a dead API server within seconds.
    Probed,
    /// Like `Probed`, but opens a new connection for each request.
    Fresh,
}

impl Connections {
    /// Returns a builder for a client with this kind of connections. Behind a proxy, no probes are
    /// used, because they would only reach the proxy.
    pub(super) fn builder(self, config: Config) -> kube::Result<ClientBuilder<Service>> {
        match (self, &config.proxy_url) {
            (Self::Patient, _) | (_, Some(_)) => ClientBuilder::try_from(config),
            (Self::Probed, None) => probed_builder(config, usize::MAX),
            (Self::Fresh, None) => probed_builder(config, 0),
        }
    }
}

/// Makes a connector close each connection five seconds after the peer has fallen silent. A request
/// that is sent within that time extends the wait by up to five more seconds.
pub fn probe<R>(connector: &mut HttpConnector<R>) {
    let interval = Duration::from_secs(1);
    connector.set_keepalive(Some(KEEPALIVE_IDLE));
    connector.set_keepalive_interval(Some(interval));
    connector.set_keepalive_retries(Some(KEEPALIVE_PROBES));
    // The kernel sends no keepalive probes while data is unacknowledged. This timeout covers that
    // case.
    #[cfg(target_os = "linux")]
    connector.set_tcp_user_timeout(Some(KEEPALIVE_IDLE + interval * KEEPALIVE_PROBES));
}

/// Returns a builder for a client with probed connections, of which at most `max_idle` stay open
/// for reuse. kube has no socket options, so this rebuilds kube's layers around a custom connector.
fn probed_builder(config: Config, max_idle: usize) -> kube::Result<ClientBuilder<Service>> {
    let https = config.rustls_https_connector_with_connector(tower::service_fn(connect))?;
    let mut connector = TimeoutConnector::new(https);
    connector.set_connect_timeout(config.connect_timeout);
    connector.set_read_timeout(config.read_timeout);
    connector.set_reset_reader_on_write(true);
    let client: Client<_, Body> = Client::builder(TokioExecutor::new())
        .pool_max_idle_per_host(max_idle)
        .build(connector);
    let retry = config.default_retry.then(RetryPolicy::server_retry);
    let service = ServiceBuilder::new()
        .map_response(|response: Response<Incoming>| {
            response.map(|body| Box::new(body.map_err(BoxError::from)) as Box<DynBody>)
        })
        .layer(config.base_uri_layer())
        .option_layer(retry.map(RetryLayer::new))
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(client);
    Ok(ClientBuilder::new(
        BoxService::new(service),
        config.default_namespace,
    ))
}

/// Opens a TCP connection, and retries after a refusal or a timeout. No request has been sent at
/// this point, so the retries are safe for writes too.
async fn connect(uri: Uri) -> Result<TokioIo<TcpStream>, BoxError> {
    let attempt = |limit| {
        let mut connector = HttpConnector::new();
        connector.enforce_http(false);
        connector.set_connect_timeout(Some(limit));
        probe(&mut connector);
        connector.oneshot(uri.clone())
    };
    for millis in QUICK_CONNECT_TIMEOUTS_MS {
        if let Ok(stream) = attempt(Duration::from_millis(millis)).await {
            return Ok(stream);
        }
    }
    Ok(attempt(LAST_CONNECT_TIMEOUT).await?)
}
