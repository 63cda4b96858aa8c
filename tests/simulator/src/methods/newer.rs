//! What later releases of Talos refuse, although the recorded one allows it. This is from their source.

use tonic::Status;

use super::not_authorized;
use crate::node::Node;
use crate::roles::{ADMIN, OPERATOR};
use crate::serve::Request;

/// The resource types that are sensitive since Talos 1.15. Both can be redacted.
const SENSITIVE: [&str; 2] = [
    "Manifests.kubernetes.talos.dev",
    "StaticPods.kubernetes.talos.dev",
];

/// Rejects a call that the role may no longer make.
pub fn check(node: &Node, request: &Request) -> Result<(), Status> {
    let release = node.release();
    let guards_time = release.is_from(14, 3) || (release.minor() == 13 && release.is_from(13, 11));
    let accepts_redaction = request.metadata.contains_key("x-talos-dev-redact");
    let is_sensitive = request
        .resource()
        .is_some_and(|kind| SENSITIVE.contains(&kind));
    let needs = if guards_time && request.method() == "TimeCheck" {
        ADMIN.or(OPERATOR)
    } else if release.minor() >= 15 && is_sensitive && !accepts_redaction {
        ADMIN
    } else {
        return Ok(());
    };
    if request.roles.meets(needs) {
        Ok(())
    } else {
        Err(not_authorized())
    }
}
