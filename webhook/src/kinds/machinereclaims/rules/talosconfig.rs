//! Validates the Secret with the talosconfig [caller-must-read-secret].

use crate::kinds::machinereclaims::Snapshot;
use crate::review::field::FieldError;
use crate::rules::common::caller_may_read_secret;
use ichor_crds::TALOSCONFIG_SECRET_TYPE;

const PATH: &str = "spec.credentialSecretRef.name";

/// Requires that the Secret exists in this namespace with type `ichor.maesh.dev/talosconfig`, and that the caller may
/// `get` it (confused deputy) [caller-must-read-secret]. Other callers do not learn whether it exists.
pub(crate) fn caller_may_read(snapshot: &Snapshot) -> Vec<FieldError> {
    let Some(secret) = &snapshot.findings.talosconfig else {
        return Vec::new();
    };
    let (name, namespace) = (&secret.name, &snapshot.facts.namespace);
    let create = format!(
        "kubectl create secret generic NAME -n {namespace} --type={TALOSCONFIG_SECRET_TYPE} --from-file=talosconfig=FILE"
    );
    let error = match &secret.content {
        Some(None) => {
            let why = format!(
                "no Secret with this name in namespace {namespace}; create it with {create}"
            );
            Some(FieldError::not_found(PATH, name, why))
        }
        Some(Some(kind)) if kind != TALOSCONFIG_SECRET_TYPE => {
            let why = format!(
                "the Secret has type {kind:?}, but a talosconfig requires type {TALOSCONFIG_SECRET_TYPE}; create one with {create}"
            );
            Some(FieldError::invalid(PATH, name, why))
        }
        _ => caller_may_read_secret(&snapshot.facts, PATH, Some(secret)),
    };
    error.into_iter().collect()
}
