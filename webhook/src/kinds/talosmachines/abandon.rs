//! The annotation `ichor.maesh.dev/abandon` and the approval. A machine can be deleted and reclaimed after its approval
//! is revoked, so revoking requires the same annotation as deletion. The policy `ichor-approve` enforces the same rule
//! with the same messages when the webhook is not running.

use super::{Facts, approves, revokes_approval};
use crate::request::Change;
use crate::review::field::FieldError;
use ichor_core::common::text::namespace_flag;
use ichor_crds::ABANDON;

pub(super) fn revocation_requires_annotation(facts: &Facts) -> Vec<FieldError> {
    if !revokes_approval(facts) || facts.is_annotated(ABANDON) {
        return Vec::new();
    }
    let (name, namespace) = (&facts.name, &facts.namespace);
    let flag = namespace_flag(Some(namespace));
    let why = format!(
        "the approval of a machine cannot be revoked without the annotation {ABANDON}: the machine keeps running with the keys of the cluster. To remove it: ichor machine remove {name}{flag}. To revoke only the approval: kubectl annotate talosmachine {name} -n {namespace} {ABANDON}=true, then change spec.approval"
    );
    vec![FieldError::forbidden("spec.approval", why)]
}

/// Rejects an approval while the annotation `abandon` is set.
pub(super) fn approval_forbids_annotation(facts: &Facts) -> Vec<FieldError> {
    if !approves(facts) || !facts.is_annotated(ABANDON) {
        return Vec::new();
    }
    let (name, namespace) = (&facts.name, &facts.namespace);
    let remedy = match facts.change {
        Change::Create { .. } => "create it without the annotation".to_owned(),
        _ => {
            format!("kubectl annotate talosmachine {name} -n {namespace} {ABANDON}-, then approve")
        }
    };
    let why = format!(
        "a machine with the annotation {ABANDON}=true cannot be approved, because it could be deleted while it runs with the keys of its cluster: {remedy}"
    );
    vec![FieldError::forbidden("spec.approval", why)]
}
