//! Authentication settings that Talos accepts, although kube-apiserver then exits (`validateAnonymous` in k8s.io/apiserver).

use super::Finding;
use crate::config::Document;
use crate::network::items;

/// A patch that only switches anonymous requests off keeps the default conditions, because Ichor merges this field.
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
