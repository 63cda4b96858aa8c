//! Keeps other sites from using the web UI or its API, and keeps the web UI from loading content of
//! other sites.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use http::header::{
    CONTENT_SECURITY_POLICY, HOST, ORIGIN, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use http::uri::Authority;
use http::{HeaderValue, StatusCode};
use std::sync::Arc;

const CONTENT_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
    form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";
const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

/// Rejects a request for an unknown host or from another origin, and adds the security headers to
/// every response.
pub async fn check(
    State(hosts): State<Arc<Vec<String>>>,
    request: Request,
    next: Next,
) -> Response {
    let refused = {
        let header = |name| Some(request.headers().get(name)?.to_str().unwrap_or_default());
        // HTTP/2 has the host in the URI.
        let host = header(HOST).or(request.uri().authority().map(Authority::as_str));
        refusal(&hosts, host.unwrap_or_default(), header(ORIGIN))
    };
    let mut response = match refused {
        Some(text) => (StatusCode::FORBIDDEN, text).into_response(),
        None => next.run(request).await,
    };
    for (name, value) in [
        (CONTENT_SECURITY_POLICY, CONTENT_POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "same-origin"),
    ] {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Returns why a request is rejected, or `None` if it is allowed.
///
/// Checking the origin is not enough. Another site can point its own DNS name at this server, and
/// its requests then have a matching origin. So the host is checked, too.
fn refusal(hosts: &[String], host: &str, origin: Option<&str>) -> Option<&'static str> {
    let authority = host.parse::<Authority>().ok();
    let name = authority
        .as_ref()
        .map_or("", Authority::host)
        .to_ascii_lowercase();
    let is_loopback = LOOPBACK_HOSTS.contains(&name.as_str())
        || name
            .parse::<std::net::Ipv4Addr>()
            .is_ok_and(|address| address.is_loopback());
    if !is_loopback && !hosts.contains(&name) {
        return Some(
            "This server does not have this host name. Add it to ui.hosts of the chart, or with --host.",
        );
    }
    // A request without an `Origin` header is allowed.
    let origin = origin?;
    let is_own = match origin.split_once("://") {
        Some(("http" | "https", from)) if from.eq_ignore_ascii_case(host) => true,
        // A proxy may replace the `Host` header, so the configured hosts are valid origins, too.
        Some(("https", from)) => hosts.iter().any(|allowed| allowed == from),
        _ => false,
    };
    (!is_own).then_some("Requests from other sites are refused.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_own_names_and_origins_are_served() {
        let hosts = ["ichor.example.com".to_owned()];
        // Columns: the `Host` header, the `Origin` header, and whether the request is served.
        for (host, origin, is_served) in [
            ("127.0.0.1:7443", None, true),
            ("[::1]:7443", Some("http://[::1]:7443"), true),
            ("Ichor.example.com", Some("https://ichor.example.com"), true),
            ("localhost:7443", Some("https://ichor.example.com"), true),
            ("localhost:7443", Some("http://ichor.example.com"), false),
            ("localhost:7443", Some("http://localhost:3000"), false),
            ("localhost:7443", Some("null"), false),
            ("localhost:7443", Some(""), false),
            ("localhost.example.org", None, false),
            ("example.org:7443", Some("http://example.org:7443"), false),
            ("", None, false),
        ] {
            assert_eq!(
                refusal(&hosts, host, origin).is_none(),
                is_served,
                "{host} {origin:?}"
            );
        }
    }
}
