//! The controller's connections to its API server [notice-dead-api-servers].
//!
//! The Service `kubernetes` leads each new connection to a random API server, and keeps a dead one in its list for half a minute. A machine that
//! has lost its power closes nothing, so without probes, a watch on it would look like one on a quiet cluster.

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

/// Time without a packet after which the kernel sends a probe each second. The peer's kernel answers, however busy the API server is.
const IDLE: Duration = Duration::from_secs(2);
/// Number of probes without an answer that end a connection.
const PROBES: u32 = 3;
/// Time limits of the first attempts to connect, in milliseconds. A repeated SYN would go to the same API server, and a new connection may not.
const QUICK_ATTEMPTS: [u64; 7] = [250, 250, 250, 250, 500, 500, 1000];
/// Time limit of the last attempt, for a slow network.
const LAST_ATTEMPT: Duration = Duration::from_secs(5);

pub(super) type Service = BoxService<Request<Body>, Response<Box<DynBody>>, BoxError>;

/// How a client connects.
#[derive(Clone, Copy, Debug)]
pub enum Connections {
    /// As kubectl does. A laptop may lose its network for some seconds.
    Patient,
    /// It notices a dead API server within seconds.
    Probed,
    /// The same, with a new connection for each request.
    Fresh,
}

impl Connections {
    /// Starts to build a client. Behind a proxy, probes would only reach the proxy.
    pub(super) fn builder(self, config: Config) -> kube::Result<ClientBuilder<Service>> {
        match (self, &config.proxy_url) {
            (Self::Patient, _) | (_, Some(_)) => ClientBuilder::try_from(config),
            (Self::Probed, None) => probed(config, usize::MAX),
            (Self::Fresh, None) => probed(config, 0),
        }
    }
}

/// Ends the connections of a connector five seconds after their peer has fallen silent. A request that is sent just before gets as long again.
pub fn probe<R>(connector: &mut HttpConnector<R>) {
    let interval = Duration::from_secs(1);
    connector.set_keepalive(Some(IDLE));
    connector.set_keepalive_interval(Some(interval));
    connector.set_keepalive_retries(Some(PROBES));
    // No probes are sent while data waits for its acknowledgement.
    #[cfg(target_os = "linux")]
    connector.set_tcp_user_timeout(Some(IDLE + interval * PROBES));
}

/// The client library has no setting for its sockets, so this puts its layers around another connector.
fn probed(config: Config, idle: usize) -> kube::Result<ClientBuilder<Service>> {
    let https = config.rustls_https_connector_with_connector(tower::service_fn(connect))?;
    let mut connector = TimeoutConnector::new(https);
    connector.set_connect_timeout(config.connect_timeout);
    connector.set_read_timeout(config.read_timeout);
    connector.set_reset_reader_on_write(true);
    let client: Client<_, Body> = Client::builder(TokioExecutor::new())
        .pool_max_idle_per_host(idle)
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

/// Connects, and tries again after a refusal or a silence. Nothing was sent yet, so this is safe for writes, too.
async fn connect(uri: Uri) -> Result<TokioIo<TcpStream>, BoxError> {
    let attempt = |limit| {
        let mut connector = HttpConnector::new();
        connector.enforce_http(false);
        connector.set_connect_timeout(Some(limit));
        probe(&mut connector);
        connector.oneshot(uri.clone())
    };
    for millis in QUICK_ATTEMPTS {
        if let Ok(stream) = attempt(Duration::from_millis(millis)).await {
            return Ok(stream);
        }
    }
    Ok(attempt(LAST_ATTEMPT).await?)
}
