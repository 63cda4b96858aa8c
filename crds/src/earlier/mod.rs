//! Migrates the statuses that earlier releases have stored [migrate-on-read].
//!
//! A TalosCluster, a TalosMachine and a TalosOperation are deserialised through [`Stored`], so no
//! reader can see an old form. A migration is a pure function of its object. It fills the typed
//! fields from the old forms, and removes those that the user docs give no meaning.
//!
//! An earlier release that writes over a migrated status drops `format` with all fields that it does
//! not know. The status is then migrated again, from its conditions. So a missing old form must
//! never lift a hold. It may make a pending change need more: without `ChangeAssessed`, release 0.11.0
//! stages a change that Talos 1.14 could apply at once.
//!
//! The module `earlier` of `ichor-core` has what needs more than the object.

mod cluster;
mod machine;
#[cfg(test)]
mod machine_tests;
mod operation;
#[cfg(test)]
mod tests;

use crate::{
    StatusFormat, TalosCluster, TalosClusterSpec, TalosClusterStatus, TalosMachine,
    TalosMachineSpec, TalosMachineStatus, TalosOperation, TalosOperationSpec, TalosOperationStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};
use serde::Deserialize;

/// An object as the API server has stored it.
#[derive(Deserialize)]
pub(crate) struct Stored<Spec, Status> {
    metadata: ObjectMeta,
    spec: Spec,
    status: Option<Status>,
}

impl From<Stored<TalosClusterSpec, TalosClusterStatus>> for TalosCluster {
    fn from(mut stored: Stored<TalosClusterSpec, TalosClusterStatus>) -> Self {
        if let Some(status) = &mut stored.status
            && status.format == StatusFormat::Unmarked
        {
            cluster::migrate(status);
            status.format = StatusFormat::Migrated;
        }
        Self {
            metadata: stored.metadata,
            spec: stored.spec,
            status: stored.status,
        }
    }
}

impl From<Stored<TalosMachineSpec, TalosMachineStatus>> for TalosMachine {
    fn from(mut stored: Stored<TalosMachineSpec, TalosMachineStatus>) -> Self {
        if let Some(status) = &mut stored.status
            && status.format == StatusFormat::Unmarked
        {
            machine::migrate(status);
            status.format = StatusFormat::Migrated;
        }
        Self {
            metadata: stored.metadata,
            spec: stored.spec,
            status: stored.status,
        }
    }
}

impl From<Stored<TalosOperationSpec, TalosOperationStatus>> for TalosOperation {
    fn from(mut stored: Stored<TalosOperationSpec, TalosOperationStatus>) -> Self {
        if let Some(status) = &mut stored.status
            && status.format == StatusFormat::Unmarked
        {
            operation::migrate(&stored.spec, status);
            status.format = StatusFormat::Migrated;
        }
        Self {
            metadata: stored.metadata,
            spec: stored.spec,
            status: stored.status,
        }
    }
}

/// Returns the condition of a type.
fn find<'a>(conditions: &'a [Condition], kind: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.type_ == kind)
}

/// Removes the condition of a type that Ichor no longer writes, and returns it.
fn take(conditions: &mut Vec<Condition>, kind: &str) -> Option<Condition> {
    let index = conditions
        .iter()
        .position(|condition| condition.type_ == kind)?;
    Some(conditions.remove(index))
}
