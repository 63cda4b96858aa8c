//! Rejects a one-time action that every apply of a file would request again [git-repeats-nothing].

use crate::request::{AdmissionKind, Facts};
use crate::review::field::FieldError;
use ichor_core::git::repeats::annotations::OneTimeAction;
use ichor_crds::{TalosCluster, TalosEtcdBackup, TalosOperation};

/// Rejects the annotation `retry` in the applied file of a cluster.
pub(crate) fn of_cluster(facts: &Facts<TalosCluster>) -> Vec<FieldError> {
    Vec::from_iter(applied(facts, OneTimeAction::Bootstrap))
}

/// Rejects the annotation `retry` in the applied file of a wipe or a restore.
pub(crate) fn of_wipe(facts: &Facts<TalosOperation>) -> Vec<FieldError> {
    let stored = facts.retried.as_deref().map(|(spec, _)| spec);
    let spec = facts.created().or(stored);
    let retry = spec.and_then(|spec| OneTimeAction::retry_of(spec.kind));
    Vec::from_iter(retry.and_then(|retry| applied(facts, retry)))
}

/// Rejects the annotation `backup-now` in the applied file of a backup.
pub(crate) fn of_backup(facts: &Facts<TalosEtcdBackup>) -> Vec<FieldError> {
    Vec::from_iter(applied(facts, OneTimeAction::Snapshot))
}

/// A restored object only gets a warning [old-defects-may-stay].
fn applied<K: AdmissionKind>(facts: &Facts<K>, action: OneTimeAction) -> Option<FieldError> {
    let annotation = action.annotation();
    let is_applied = facts.annotates(annotation) && facts.applied_annotations.contains(annotation);
    if !is_applied || facts.is_exported {
        return None;
    }
    let refusal = action.refusal(&facts.name, &facts.namespace);
    Some(FieldError::forbidden(refusal.path, refusal.text))
}
