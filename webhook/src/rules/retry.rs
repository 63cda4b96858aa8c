//! Rejects a retry that every apply of a file would request again [git-repeats-nothing].

use crate::request::{AdmissionKind, Facts};
use crate::review::field::FieldError;
use ichor_core::git::repeats::retry::Retried;
use ichor_crds::{RETRY, TalosCluster, TalosOperation};

/// Rejects the annotation `retry` in the applied file of a cluster.
pub(crate) fn of_cluster(facts: &Facts<TalosCluster>) -> Vec<FieldError> {
    Vec::from_iter(applied(facts, Retried::Cluster))
}

/// Rejects the annotation `retry` in the applied file of a wipe or a restore.
pub(crate) fn of_wipe(facts: &Facts<TalosOperation>) -> Vec<FieldError> {
    let stored = facts.retried.as_deref().map(|(spec, _)| spec);
    let spec = facts.created().or(stored);
    let retried = spec.and_then(|spec| Retried::of_operation(spec.kind));
    Vec::from_iter(retried.and_then(|retried| applied(facts, retried)))
}

/// A restored object only gets a warning [old-defects-may-stay].
fn applied<K: AdmissionKind>(facts: &Facts<K>, retried: Retried) -> Option<FieldError> {
    let is_applied = facts.annotates(RETRY) && facts.applied_annotations.contains(RETRY);
    if !is_applied || facts.is_exported {
        return None;
    }
    let refusal = retried.refusal(&facts.namespace);
    Some(FieldError::forbidden(refusal.path, refusal.text))
}
