//! Selects the proxy for the API server like kubectl, as a pure function.

use http::Uri;
use ichor_crds::{Cidr, CidrError};
use std::net::IpAddr;

/// Returns the URL of the proxy for the API server at `server`: the one of the kubeconfig (`own`), or else the one of the environment,
/// unless `NO_PROXY` includes the API server.
pub(super) fn choose(
    own: Option<String>,
    server: &Uri,
    variable: impl Fn(&str) -> Option<String>,
) -> Option<String> {
    if own.is_some() {
        return own;
    }
    let either = |name: &str| {
        let mut found = [variable(name), variable(&name.to_lowercase())].into_iter();
        found.find_map(|value| value.filter(|value| !value.is_empty()))
    };
    let (name, default_port) = match server.scheme_str() {
        Some("https") => ("HTTPS_PROXY", 443),
        _ => ("HTTP_PROXY", 80),
    };
    let proxy = either(name)?;
    let host = server.host().unwrap_or_default().to_ascii_lowercase();
    let host = host.trim_matches(['[', ']']);
    let port = server.port_u16().unwrap_or(default_port);
    let exceptions = either("NO_PROXY").unwrap_or_default();
    if is_this_host(host) || is_excepted(&exceptions, host, port) {
        return None;
    }
    Some(if proxy.contains("://") {
        proxy
    } else {
        format!("http://{proxy}")
    })
}

/// Go dials the local host directly, whatever `NO_PROXY` contains.
fn is_this_host(host: &str) -> bool {
    let address = host.parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

/// Whether `NO_PROXY` includes a host, by the rules of Go (`golang.org/x/net/http/httpproxy`). An entry is `*`, a network, or an address or
/// domain with an optional port. A domain includes its subdomains. With a leading dot, it includes only the subdomains.
fn is_excepted(exceptions: &str, host: &str, port: u16) -> bool {
    let address = host.parse::<IpAddr>().ok();
    exceptions.split(',').any(|entry| {
        let entry = entry.trim().to_ascii_lowercase();
        if entry == "*" {
            return true;
        }
        if let Ok(network) | Err(CidrError::HostBits(network)) = entry.parse::<Cidr>() {
            return address.is_some_and(|address| network.contains(address));
        }
        let (name, only) = split_port(&entry);
        if only.is_some_and(|only| only != port.to_string()) {
            return false;
        }
        if let Ok(name) = name.parse::<IpAddr>() {
            return address == Some(name);
        }
        let below = name.strip_prefix('*').unwrap_or(name);
        if below.starts_with('.') {
            return host.ends_with(below);
        }
        !name.is_empty() && (host == name || host.ends_with(&format!(".{name}")))
    })
}

/// Splits an entry into the name and the port.
fn split_port(entry: &str) -> (&str, Option<&str>) {
    let parts = match entry.strip_prefix('[') {
        Some(rest) => rest.split_once("]:"),
        None => entry
            .split_once(':')
            .filter(|(_, port)| !port.contains(':')),
    };
    parts.map_or((entry, None), |(name, port)| (name, Some(port)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proxy_is_the_same_as_for_kubectl() {
        let proxy = ("HTTPS_PROXY", "http://proxy:3128");
        for (own, server, variables, want) in [
            (None, "https://api.example:6443", vec![], None),
            (
                None,
                "https://api.example:6443",
                vec![proxy],
                Some("http://proxy:3128"),
            ),
            (
                None,
                "https://api.example:6443",
                vec![("https_proxy", "proxy:3128")],
                Some("http://proxy:3128"),
            ),
            (
                None,
                "https://api.example:6443",
                vec![("HTTP_PROXY", "http://proxy:3128")],
                None,
            ),
            (
                None,
                "https://api.example:6443",
                vec![proxy, ("NO_PROXY", "other, .example")],
                None,
            ),
            (
                None,
                "https://10.5.0.2:6443",
                vec![proxy, ("no_proxy", "10.5.0.0/16")],
                None,
            ),
            // It does not matter if NO_PROXY includes the proxy.
            (
                None,
                "https://10.5.0.2:6443",
                vec![proxy, ("NO_PROXY", "proxy")],
                Some("http://proxy:3128"),
            ),
            (None, "https://[::1]:6443", vec![proxy], None),
            (None, "https://localhost:6443", vec![proxy], None),
            (
                Some("socks5://jump:1080"),
                "https://api.example:6443",
                vec![proxy, ("NO_PROXY", "*")],
                Some("socks5://jump:1080"),
            ),
        ] {
            let variable = |name: &str| {
                let mut variables = variables.iter();
                let found = variables.find(|(known, _)| *known == name);
                found.map(|(_, value)| (*value).to_owned())
            };
            let server_url = server.parse().expect("a URL");
            let chosen = choose(own.map(str::to_owned), &server_url, variable);
            assert_eq!(chosen.as_deref(), want, "{own:?} {server} {variables:?}");
        }
    }

    #[test]
    fn no_proxy_has_the_same_meaning_as_for_kubectl() {
        for (exceptions, server, direct) in [
            ("*", "https://10.96.0.1", true),
            ("a, *", "https://api.example:6443", true),
            ("10.96.0.0/12", "https://10.96.0.1", true),
            ("10.96.0.1/12", "https://10.96.0.1", true),
            ("10.96.0.0/12", "https://10.244.0.1", false),
            ("FD00:10::/64", "https://[fd00:10::1]:6443", true),
            ("10.96.0.1", "https://10.96.0.1:6443", true),
            ("10.96.0.1:6443", "https://10.96.0.1:6443", true),
            ("10.96.0.1:443", "https://10.96.0.1", true),
            ("10.96.0.1:443", "https://10.96.0.1:6443", false),
            ("[fd00::1]:443", "https://[fd00::1]", true),
            ("[fd00::1]:443", "https://[fd00::1]:6443", false),
            ("fd00::1", "https://[fd00::1]:6443", true),
            ("example", "https://API.example:6443", true),
            ("Example", "https://example", true),
            ("example", "https://notexample", false),
            (".example", "https://api.example", true),
            (".example", "https://example", false),
            ("*.example", "https://api.example", true),
            ("*.example", "https://example", false),
            ("example:6443", "https://api.example:6443", true),
            ("example:6443", "https://api.example", false),
            (",, ,", "https://api.example.", false),
        ] {
            let server_url = server.parse().expect("a URL");
            let variable = |name: &str| match name {
                "HTTPS_PROXY" => Some("http://proxy:3128".to_owned()),
                "NO_PROXY" => Some(exceptions.to_owned()),
                _ => None,
            };
            let chosen = choose(None, &server_url, variable);
            assert_eq!(chosen.is_none(), direct, "{exceptions} {server}");
        }
    }
}
