//! Validates `spec.endpoint`, the URL of the cluster's Kubernetes API, which the controller connects to.

use super::{Facts, Snapshot};
use crate::review::field::FieldError;
use crate::rules::common::no_credentials_in_url;
use crate::rules::endpoint::{Endpoint, dial_error};

/// Rejects a URL with a password, because programs print URLs, and a URL with a local host: the host must be a machine
/// or a load balancer.
pub(super) fn endpoint(facts: &Facts) -> Vec<FieldError> {
    let path = "spec.endpoint";
    let old = facts.old().map(|old| &old.endpoint);
    let endpoint = facts.spec().map(|spec| &spec.endpoint);
    let Some(endpoint) = endpoint.filter(|endpoint| old != Some(*endpoint)) else {
        return Vec::new();
    };
    if let Some(error) = no_credentials_in_url(path, endpoint) {
        return vec![error];
    }
    let why = dial_error(endpoint, facts.allow_local_addresses);
    let error = why.map(|why| FieldError::invalid(path, endpoint, why));
    error.into_iter().collect()
}

/// Warns about a URL without a port. A load balancer may listen on port 443, but control planes do not.
pub(super) fn default_port(snapshot: &Snapshot) -> Option<String> {
    let endpoint = &snapshot.facts.spec()?.endpoint;
    let is_new = snapshot
        .facts
        .old()
        .is_none_or(|old| old.endpoint != *endpoint);
    (is_new && !Endpoint::of(endpoint)?.has_port()).then(|| {
        "spec.endpoint has no port, so it means port 443, but control planes listen on port 6443: add :6443, or :443 for a load balancer".to_owned()
    })
}
