//! Validates references to objects other than the cluster.

use super::Snapshot;
use crate::lookups::Lookups;
use crate::review::denial::FailedLookup;
use crate::review::field::FieldError;
use crate::review::object_names::{machine_name, named};
use crate::rules::common::caller_may_read_secret;
use ichor_core::Parsed;
use ichor_core::operations::{Kind, Request};
use ichor_crds::{
    AGE_IDENTITY_KEY, MachineRole, TalosEtcdBackup, TalosMachine, TalosOperationSpec,
};
use std::sync::Arc;

/// Requires that both machines of a replacement are approved control planes of the cluster.
pub(super) fn control_planes(snapshot: &Snapshot) -> Vec<FieldError> {
    let Some(spec) = snapshot.facts.created() else {
        return Vec::new();
    };
    let Some(block) = Kind::of(spec).replacement() else {
        return Vec::new();
    };
    let cluster = &spec.cluster_ref.name;
    let machines = &snapshot.findings.machines;
    let errors = [
        ("spec.replaceControlPlane.machine", &block.machine),
        ("spec.replaceControlPlane.replacement", &block.replacement),
    ]
    .into_iter()
    .filter_map(|(path, name)| {
        let own = machine_name(name);
        let is_named = |machine: &&Arc<Parsed<TalosMachine>>| {
            machine.metadata.name.as_ref() == Some(&own)
                && machine.spec.cluster_ref.as_ref() == Some(&spec.cluster_ref)
        };
        match machines.iter().find(is_named) {
            None => {
                let why = format!("cluster {cluster} has no TalosMachine with this name");
                Some(FieldError::not_found(path, name, why))
            }
            Some(machine) if !machine.is_approved() || machine.spec.role != Some(MachineRole::ControlPlane) => {
                let why = if machine.is_approved() {
                    "is a worker, and only control planes are replaced: add another worker, and remove this one".to_owned()
                } else {
                    format!("is not an approved control plane of cluster {cluster}: approve it with role controlplane")
                };
                Some(FieldError::invalid(path, name, why))
            }
            Some(_) => None,
        }
    });
    errors.collect()
}

/// Requires that the TalosEtcdBackup with the snapshot exists.
pub(super) fn backup(snapshot: &Snapshot) -> Vec<FieldError> {
    let name = snapshot.facts.created().and_then(backup_name);
    let missing = name.filter(|_| snapshot.findings.backup.is_none());
    let error = missing.map(|name| {
        let why = format!(
            "no TalosEtcdBackup with this name; list them with kubectl get talosetcdbackups -n {}",
            snapshot.facts.namespace
        );
        FieldError::not_found("spec.etcdRestore.backupRef.name", name, why)
    });
    error.into_iter().collect()
}

pub(super) async fn look_up_backup(
    spec: &TalosOperationSpec,
    lookups: &Lookups<'_>,
) -> Result<Option<TalosEtcdBackup>, FailedLookup> {
    let Some(name) = backup_name(spec) else {
        return Ok(None);
    };
    let found = lookups.get(name).await;
    found.map_err(|error| error.about(format!("TalosEtcdBackup {name:?}")))
}

fn backup_name(spec: &TalosOperationSpec) -> Option<&str> {
    named(Some(&Request::of(spec).restore()?.backup_ref))
}

/// Requires that the Secret with the identity exists and that the caller may `get` it (confused deputy).
pub(super) fn identity(snapshot: &Snapshot) -> Vec<FieldError> {
    let path = "spec.etcdRestore.identitySecretRef.name";
    let Some(secret) = &snapshot.findings.identity else {
        return Vec::new();
    };
    let error = match &secret.content {
        Some(None) => {
            let why = format!(
                "no Secret with this name in namespace {}; create it with the key {AGE_IDENTITY_KEY}",
                snapshot.facts.namespace
            );
            Some(FieldError::not_found(path, &secret.name, why))
        }
        _ => caller_may_read_secret(&snapshot.facts, path, Some(secret)),
    };
    error.into_iter().collect()
}

/// Requires that the caller may `get` the Secret with new CAs. It may be created later [declare-in-any-order].
pub(super) fn new_cas(snapshot: &Snapshot) -> Vec<FieldError> {
    let (path, secret) = (
        "spec.caRotation.secretRef.name",
        snapshot.findings.new_cas.as_ref(),
    );
    Vec::from_iter(caller_may_read_secret(&snapshot.facts, path, secret))
}
