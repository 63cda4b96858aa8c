//! Finds authentication settings that Talos accepts, but with which kube-apiserver exits
//! (`validateAnonymous` in k8s.io/apiserver).

use super::Finding;
use crate::config::Document;
use crate::settings::network::items;

/// Reports conditions for anonymous requests while those requests are disabled. This happens if a
/// patch only sets `enabled: false`: before contract v1.15, Ichor merges the field, so the default conditions remain.
pub(super) fn check(document: &Document, found: &mut Vec<Finding>) {
    let anonymous = &document.value()["configuration"]["anonymous"];
    if document.kind() == "KubeAuthenticationConfig"
        && anonymous["enabled"] != true
        && !items(&anonymous["conditions"]).is_empty()
    {
        found.push(Finding::invalid(
            "KubeAuthenticationConfig: anonymous is not enabled, but has conditions, so the API server would not start; add conditions: {$patch: delete} beside enabled: false"
                .to_owned(),
        ));
    }
}
