//! Validates the fields of an operation.

use super::{Facts, kind_name};
use crate::field::FieldError;
use crate::object_names::validate_reference;
use ichor_crds::OperationKind;

pub(super) fn reference_names(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let restore = spec.etcd_restore.as_ref();
    let backup = restore.map(|restore| &restore.backup_ref);
    let identity = restore.and_then(|restore| restore.identity_secret_ref.as_ref());
    let names = [
        validate_reference("spec.clusterRef.name", Some(&spec.cluster_ref)),
        validate_reference("spec.etcdRestore.backupRef.name", backup),
        validate_reference("spec.etcdRestore.identitySecretRef.name", identity),
    ];
    names.into_iter().flatten().collect()
}

/// Requires the block of the kind, and no other one.
pub(super) fn block_of_the_kind(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let kind = spec.kind;
    let rolls =
        kind == OperationKind::Reboot && spec.node.is_none() && spec.rolling_reboot.is_some();
    let blocks = [
        (
            "spec.talosUpgrade",
            kind == OperationKind::TalosUpgrade,
            spec.talos_upgrade.is_some(),
        ),
        (
            "spec.kubernetesUpgrade",
            kind == OperationKind::KubernetesUpgrade,
            spec.kubernetes_upgrade.is_some(),
        ),
        (
            "spec.ciliumUpgrade",
            kind == OperationKind::CiliumUpgrade,
            spec.cilium_upgrade.is_some(),
        ),
        (
            "spec.etcdRestore",
            kind == OperationKind::EtcdRestore,
            spec.etcd_restore.is_some(),
        ),
        (
            "spec.replaceControlPlane",
            kind == OperationKind::ReplaceControlPlane,
            spec.replace_control_plane.is_some(),
        ),
        (
            "spec.applyManifests",
            kind == OperationKind::ApplyManifests && spec.apply_manifests.is_some(),
            spec.apply_manifests.is_some(),
        ),
        ("spec.rollingReboot", rolls, spec.rolling_reboot.is_some()),
        (
            "spec.node",
            kind.is_of_one_machine() && !rolls,
            spec.node.is_some(),
        ),
    ];
    let kind = kind_name(kind);
    let errors = blocks
        .into_iter()
        .filter_map(|(path, needed, there)| match (needed, there) {
            (true, false) => Some(FieldError::required(
                path,
                format!("required for kind {kind}"),
            )),
            (false, true) => Some(FieldError::forbidden(
                path,
                format!("may not be set for kind {kind}; remove it"),
            )),
            _ => None,
        });
    errors.collect()
}
