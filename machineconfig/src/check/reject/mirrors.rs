//! Finds registry mirrors that Talos cannot use (`cri/containerd/hosts.go` and `image/resolver.go`
//! in `internal/pkg/containers`).
//!
//! A finding has the same text for the main document and for a separate document, so that moving a
//! mirror does not look like a new problem. It never quotes a URL, which may contain a password.

use super::{Finding, VARIABLE, Weight, shown};
use crate::config::{Config, Document};
use crate::parse::leaf::is_url;
use crate::settings::network::items;
use crate::talos::schema::MAIN;
use serde_json::Value;
use std::collections::BTreeSet;

/// What is wrong with an endpoint of a mirror.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Problem {
    /// The endpoint starts with neither `http://` nor `https://`.
    NoScheme,
    /// The endpoint has no scheme, but Talos still accepts it. See [`is_bare_host`].
    BareHost,
    /// The endpoint uses `http://`, although its host has TLS settings.
    TlsForHttp,
}

pub(super) fn check(config: &Config, found: &mut Vec<Finding>) {
    let documents = || {
        config
            .documents()
            .iter()
            .filter(|document| document.is_known())
    };
    let tls_hosts: BTreeSet<&str> = documents().flat_map(hosts_with_tls).collect();
    for document in documents() {
        for (registry, urls) in mirrors(document) {
            let problems: BTreeSet<_> = urls
                .into_iter()
                .filter_map(Value::as_str)
                .filter_map(|url| endpoint_problem(document, url, &tls_hosts))
                .collect();
            found.extend(
                problems
                    .into_iter()
                    .map(|problem| describe(registry, problem)),
            );
        }
    }
}

/// Returns each registry with the URLs of its mirror.
fn mirrors(document: &Document) -> Vec<(&str, Vec<&Value>)> {
    match document.kind() {
        MAIN => registry_entries(document, "mirrors")
            .map(|(registry, mirror)| {
                (
                    registry.as_str(),
                    Vec::from_iter(items(&mirror["endpoints"])),
                )
            })
            .collect(),
        "RegistryMirrorConfig" => {
            let entries = items(&document.value()["endpoints"]).iter();
            let urls = entries.map(|entry| &entry["url"]).collect();
            vec![(document.name().unwrap_or_default(), urls)]
        }
        _ => Vec::new(),
    }
}

fn hosts_with_tls(document: &Document) -> Vec<&str> {
    match document.kind() {
        MAIN => registry_entries(document, "config")
            .filter(|(_, settings)| settings["tls"].is_object())
            .map(|(host, _)| host.as_str())
            .collect(),
        "RegistryTLSConfig" => Vec::from_iter(document.name()),
        _ => Vec::new(),
    }
}

fn registry_entries<'a>(
    main: &'a Document,
    field: &str,
) -> impl Iterator<Item = (&'a String, &'a Value)> {
    let entries = main.value()["machine"]["registries"][field].as_object();
    entries.into_iter().flatten()
}

fn endpoint_problem(document: &Document, url: &str, tls_hosts: &BTreeSet<&str>) -> Option<Problem> {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    if url.starts_with(VARIABLE) || scheme.eq_ignore_ascii_case("https") {
        None
    } else if scheme.eq_ignore_ascii_case("http") {
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let host = authority.rsplit('@').next().unwrap_or_default();
        tls_hosts.contains(host).then_some(Problem::TlsForHttp)
    } else if document.kind() == MAIN && is_bare_host(url) {
        // Talos's validator requires a scheme only in the separate document.
        Some(Problem::BareHost)
    } else {
        Some(Problem::NoScheme)
    }
}

/// Whether an endpoint is a host without a scheme that Go still parses as a URL. Go parses
/// `mirror.example:5000`, but not `192.0.2.9:5000`, which makes Talos's controller fail.
fn is_bare_host(url: &str) -> bool {
    let authority = url.split('/').next().unwrap_or_default();
    let (host, port) = authority.split_once(':').unwrap_or((authority, "443"));
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    !host.is_empty()
        && host.bytes().all(is_plain)
        && port.parse::<u16>().is_ok()
        && !url.contains("//")
        && is_url(url)
}

fn describe(registry: &str, problem: Problem) -> Finding {
    let (weight, text) = match problem {
        Problem::NoScheme => (
            Weight::Invalid,
            "has no valid scheme, so pulls could fail; begin it with http:// or https://",
        ),
        Problem::BareHost => (
            Weight::Advice,
            "has no scheme, so Talos cannot pull its own images from it; begin it with http:// or https://",
        ),
        Problem::TlsForHttp => (
            Weight::Advice,
            "uses http:// and has TLS settings, so Talos's own pulls fail; remove the TLS settings of its host, or use https://",
        ),
    };
    let text = format!("an endpoint of the mirror for {} {text}", shown(registry));
    Finding { text, weight }
}
