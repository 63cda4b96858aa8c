//! Validates the fields of an operation.

use super::{Facts, kind_name};
use crate::review::field::FieldError;
use crate::review::object_names::validate_reference;
use ichor_core::operations::{Request, blocks};

pub(super) fn reference_names(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let restore = Request::of(spec).restore();
    let backup = restore.map(|restore| &restore.backup_ref);
    let identity = restore.and_then(|restore| restore.identity_secret_ref.as_ref());
    let names = [
        validate_reference("spec.clusterRef.name", Some(&spec.cluster_ref)),
        validate_reference("spec.etcdRestore.backupRef.name", backup),
        validate_reference("spec.etcdRestore.identitySecretRef.name", identity),
        validate_reference(
            "spec.caRotation.secretRef.name",
            Request::of(spec).rotation().map(|it| &it.secret_ref),
        ),
    ];
    names.into_iter().flatten().collect()
}

/// Requires the block of the kind, and no other one.
pub(super) fn block_of_the_kind(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let (request, kind) = (Request::of(spec), kind_name(spec.kind));
    let mut errors = Vec::new();
    if let Request::Incomplete(block) = request {
        errors.push(FieldError::required(
            format!("spec.{block}"),
            format!("required for kind {kind}"),
        ));
    }
    for block in blocks(spec).keys() {
        if request.kind().block != Some(block) {
            errors.push(FieldError::forbidden(
                format!("spec.{block}"),
                format!("may not be set for kind {kind}; remove it"),
            ));
        }
    }
    errors
}
