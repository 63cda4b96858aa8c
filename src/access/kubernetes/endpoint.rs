//! The client for the API server of a managed cluster. An operator may write the endpoint, so it must not lead to this machine or its local
//! network link. Resolved addresses are therefore checked when the connection is made. The API server is not trusted either: the size of
//! its headers and bodies is limited.

use crate::runtime::api_server;
use http::HeaderValue;
use http::header::USER_AGENT;
use http_body_util::{LengthLimitError, Limited};
use hyper_util::client::legacy::Client as HttpsClient;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::TokioExecutor;
use ichor_crds::NodeAddress;
use kube::client::{Body, ConfigExt};
use kube::{Client, Config};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use tower::{Service, ServiceBuilder};

/// Maximum size of a response body. Only metrics are this large, and they are not kept. A body that is kept has a lower limit.
const BODY_LIMIT: usize = 256 << 20;
/// Maximum size of the response headers.
const HEAD_LIMIT: u32 = 64 << 10;
/// Flow-control window of HTTP/2.
const WINDOW: u32 = 64 << 10;

/// User agent in audit logs. API servers derive the field manager `ichor-controller` from it.
const PROGRAM: &str = concat!("ichor-controller/", env!("CARGO_PKG_VERSION"));

/// The host has only local addresses, or no address of a single machine.
#[derive(Debug, thiserror::Error)]
#[error("the host has no address of another machine")]
pub struct LocalHost;

/// The cause of a request that has reached its time limit.
pub const TIMED_OUT: &str = "the request timed out";

/// Creates a client that dials local addresses only if `allow_local` is set. It keeps at most `idle` connections for later requests.
pub fn client(config: &Config, allow_local: bool, idle: usize) -> Result<Client, kube::Error> {
    let mut http = HttpConnector::new_with_resolver(RemoteResolver { allow_local });
    http.enforce_http(false);
    api_server::probe(&mut http);
    http.set_connect_timeout(config.connect_timeout);
    let https = config.rustls_https_connector_with_connector(http)?;
    let https: HttpsClient<_, Body> = HttpsClient::builder(TokioExecutor::new())
        .pool_max_idle_per_host(idle)
        .http1_max_buf_size(HEAD_LIMIT as usize)
        .http2_max_header_list_size(HEAD_LIMIT)
        .http2_initial_stream_window_size(WINDOW)
        .http2_initial_connection_window_size(WINDOW)
        .build(https);
    let service = ServiceBuilder::new()
        .map_response(|answer: http::Response<_>| answer.map(|body| Limited::new(body, BODY_LIMIT)))
        .map_request(|mut request: http::Request<Body>| {
            let program = HeaderValue::from_static(PROGRAM);
            request.headers_mut().insert(USER_AGENT, program);
            request
        })
        .layer(config.base_uri_layer())
        .service(https);
    Ok(Client::new(service, config.default_namespace.clone()))
}

/// Whether a host may be dialled, if it is an address. Names are checked when they are resolved.
pub fn may_dial(host: &str, allow_local: bool) -> bool {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    // In a URL, `127.1` and `2130706433` are addresses, too.
    let in_url = || {
        let url = reqwest::Url::parse(&format!("http://{bare}")).ok()?;
        url.host_str()?.parse().ok()
    };
    let address = bare.parse::<IpAddr>().ok().or_else(in_url);
    allow_local || address.is_none_or(is_remote)
}

/// Whether the cause of an error is [`LocalHost`].
pub fn is_local(error: &kube::Error) -> bool {
    causes(error).any(|cause| {
        let inner = cause.downcast_ref::<io::Error>();
        let inner = inner.and_then(io::Error::get_ref);
        inner.is_some_and(<dyn std::error::Error + Send + Sync>::is::<LocalHost>)
    })
}

/// Whether the cause of an error is a response that exceeds its limit.
pub fn is_too_large(error: &kube::Error) -> bool {
    causes(error).any(<dyn std::error::Error>::is::<LengthLimitError>)
}

/// Says why a request got no response. The words are Ichor's own, because the peer may not be verified [never-show-secrets].
pub fn cause(error: &kube::Error) -> &'static str {
    let known = causes(error).find_map(|cause| {
        let mut error = cause.downcast_ref::<io::Error>()?;
        // The `source` of an I/O error skips the error that it wraps.
        while let Some(inner) = error.get_ref() {
            if let Some(tls) = inner.downcast_ref::<rustls::Error>() {
                return Some(match tls {
                    rustls::Error::InvalidCertificate(_) => {
                        "its certificate is not valid for this cluster and name"
                    }
                    _ => "the TLS handshake failed",
                });
            }
            error = inner.downcast_ref()?;
        }
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Some("the connection was refused"),
            io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => {
                Some("there is no route to the host")
            }
            io::ErrorKind::TimedOut => Some(TIMED_OUT),
            _ => None,
        }
    });
    let is_name_unknown = causes(error).any(|it| it.to_string().starts_with("dns error"));
    known.unwrap_or(if is_name_unknown {
        "the host name could not be resolved"
    } else {
        "the connection failed"
    })
}

fn causes<'a>(
    error: &'a kube::Error,
) -> impl Iterator<Item = &'a (dyn std::error::Error + 'static)> {
    let first: &'a (dyn std::error::Error + 'static) = error;
    std::iter::successors(Some(first), |error| error.source())
}

fn is_remote(ip: IpAddr) -> bool {
    // Parsing also rejects addresses that are not of a single machine, such as 0.0.0.0.
    let address = ip.to_string().parse::<NodeAddress>();
    address.is_ok_and(|address| !address.is_local())
}

/// Resolves a name like the system, without local addresses.
pub async fn resolve(name: &str, allow_local: bool) -> io::Result<std::vec::IntoIter<SocketAddr>> {
    let all = tokio::net::lookup_host((name, 0)).await?;
    let remote: Vec<_> = all
        .filter(|address| allow_local || is_remote(address.ip()))
        .collect();
    if remote.is_empty() {
        return Err(io::Error::other(LocalHost));
    }
    Ok(remote.into_iter())
}

#[derive(Clone, Debug)]
struct RemoteResolver {
    allow_local: bool,
}

impl Service<Name> for RemoteResolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let allow_local = self.allow_local;
        Box::pin(async move { resolve(name.as_str(), allow_local).await })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_addresses_are_not_dialled() {
        for (host, may) in [
            ("10.5.0.2", true),
            ("[fc00:22::2]", true),
            ("api.example.com", true),
            ("127.0.0.1", false),
            ("127.1", false),
            ("2130706433", false),
            ("0x7f000001", false),
            ("127.0.0.1.", false),
            ("[::1]", false),
            ("[::ffff:127.0.0.1]", false),
            ("169.254.169.254", false),
            ("[fe80::1]", false),
            ("0.0.0.0", false),
            ("224.0.0.1", false),
        ] {
            assert_eq!(may_dial(host, false), may, "{host}");
            assert!(may_dial(host, true), "{host}");
        }
    }

    #[tokio::test]
    async fn names_of_the_local_machine_are_not_dialled() {
        ichor_certs::crypto_provider().install_default().ok();
        for allow_local in [false, true] {
            let url = "https://localhost:1".parse().expect("a URL");
            let client = client(&Config::new(url), allow_local, 0).expect("a client");
            let error = client.apiserver_version().await;
            let error = error.expect_err("nothing listens there");
            assert_eq!(is_local(&error), !allow_local, "{error:?}");
        }
    }

    /// Only a resolver accepts these texts as addresses, so the result is checked.
    #[tokio::test]
    async fn unusual_forms_of_local_addresses_are_not_resolved() {
        for host in ["localhost", "127.1", "0x7f000001", "2130706433"] {
            for allow_local in [false, true] {
                let name: Name = host.parse().expect("a name");
                let found = RemoteResolver { allow_local }.call(name).await;
                assert_eq!(found.is_ok(), allow_local, "{host}");
            }
        }
    }
}
