//! URLs that the controller connects to. Users must not reach the controller's own host or its link through them.

use ichor_crds::NodeAddress;
use std::net::IpAddr;

/// Host and port of a URL.
pub(crate) struct Endpoint<'a> {
    host: &'a str,
    port: Option<&'a str>,
}

impl<'a> Endpoint<'a> {
    /// Parses a URL. The CRDs have already validated it.
    pub(crate) fn of(url: &'a str) -> Option<Self> {
        let (_, rest) = url.split_once("://")?;
        let authority = rest.split(['/', '?', '#']).next()?;
        let (host, port) = match authority.strip_prefix('[') {
            Some(rest) => {
                let (host, port) = rest.split_once(']')?;
                (host, port.strip_prefix(':'))
            }
            None => match authority.split_once(':') {
                Some((host, port)) => (host, Some(port)),
                None => (authority, None),
            },
        };
        Some(Self { host, port })
    }

    /// Whether the URL names a port.
    pub(crate) fn has_port(&self) -> bool {
        self.port.is_some()
    }

    /// The address, if the host is one.
    pub(crate) fn address(&self) -> Option<IpAddr> {
        let address: IpAddr = self.host.parse().ok()?;
        Some(address.to_canonical())
    }
}

/// Why the controller would not connect to the URL; `None` if it would.
pub(crate) fn dial_error(url: &str, allow_local: bool) -> Option<String> {
    let Some(Endpoint { host, port }) = Endpoint::of(url).filter(|it| !it.host.is_empty()) else {
        return Some("has no host".to_owned());
    };
    if port.is_some_and(|port| !matches!(port.parse::<u16>(), Ok(1..))) {
        return Some("must have a port from 1 to 65535".to_owned());
    }
    let local = "is a loopback or link-local address, which the controller dials only with --allow-local-addresses";
    let name = host.trim_end_matches('.').to_ascii_lowercase();
    if name == "localhost" || name.ends_with(".localhost") {
        return (!allow_local).then(|| local.to_owned());
    }
    if host.parse::<IpAddr>().is_ok() {
        return match host.parse::<NodeAddress>() {
            Err(error) => Some(error.to_string()),
            Ok(address) if address.is_local() && !allow_local => Some(local.to_owned()),
            Ok(_) => None,
        };
    }
    // Resolvers read 127.1, 2130706433 and 0x7f.1 as IPv4 addresses.
    let last = name.rsplit('.').next().unwrap_or_default();
    let digits = last.strip_prefix("0x").unwrap_or(last);
    let is_number = last.bytes().all(|it| it.is_ascii_digit())
        || digits.len() < last.len() && digits.bytes().all(|it| it.is_ascii_hexdigit());
    is_number.then(|| "must be a host name or a complete IP address, such as 10.5.0.2".to_owned())
}
