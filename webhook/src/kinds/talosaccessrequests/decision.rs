//! Only `approval` can change. Changing it requires verb `approve`, and the requester, identified by name and UID,
//! cannot approve their own request [no-self-approval].

use crate::review::field::FieldError;
use ichor_crds::{
    AccessApproval, REQUESTED_BY, REQUESTED_BY_UID, TalosAccessRequest, TalosAccessRequestSpec,
};

type Facts = crate::request::Facts<TalosAccessRequest>;

const AGAIN: &str = "create another TalosAccessRequest";

pub(super) fn changes_approval(facts: &Facts) -> bool {
    let change = facts.change_of_spec();
    change.is_some_and(|(spec, old)| spec.approval != old.approval)
}

pub(super) fn only_approval_changes(facts: &Facts) -> Vec<FieldError> {
    let Some((spec, old)) = facts.change_of_spec() else {
        return Vec::new();
    };
    // Destructured, so that a new field cannot be forgotten here.
    let TalosAccessRequestSpec {
        cluster_ref,
        role,
        reason,
        duration,
        csr,
        inspect,
        approval: _,
    } = spec;
    [
        ("spec.clusterRef", *cluster_ref == old.cluster_ref),
        ("spec.role", *role == old.role),
        ("spec.reason", *reason == old.reason),
        ("spec.duration", *duration == old.duration),
        ("spec.csr", *csr == old.csr),
        (
            "spec.inspect",
            (*inspect == Some(true)) == old.is_inspection(),
        ),
    ]
    .into_iter()
    .filter(|(_, same)| !same)
    .map(|(path, _)| {
        FieldError::forbidden(
            path,
            format!("only approval can change after creation; {AGAIN}"),
        )
    })
    .collect()
}

pub(super) fn begins_pending(facts: &Facts) -> Vec<FieldError> {
    let created = facts.created();
    let decided = created.filter(|spec| spec.approval != AccessApproval::Pending);
    let why = "must be Pending on create; another person approves or denies the request";
    let error = decided.map(|_| FieldError::forbidden("spec.approval", why));
    error.into_iter().collect()
}

pub(super) fn is_final(facts: &Facts) -> Vec<FieldError> {
    let change = facts.change_of_spec();
    let redone = change.is_some_and(|(spec, old)| {
        spec.approval != old.approval && old.approval != AccessApproval::Pending
    });
    let why = || FieldError::forbidden("spec.approval", format!("a decision is final; {AGAIN}"));
    redone.then(why).into_iter().collect()
}

/// Compares the caller with the requester that admission recorded on create. An equal UID is enough: a renamed account
/// is still the same account.
pub(super) fn no_self_approval(facts: &Facts) -> Vec<FieldError> {
    if !changes_approval(facts) {
        return Vec::new();
    }
    let refuse = |why: String| vec![FieldError::forbidden("spec.approval", why)];
    let Some(requester) = facts.old_annotations.get(REQUESTED_BY) else {
        return refuse(format!(
            "the requester is not recorded, so nobody can approve or deny the request; {AGAIN}"
        ));
    };
    let uid = facts.old_annotations.get(REQUESTED_BY_UID);
    let same_uid = uid.is_some() && uid == facts.caller_uid.as_ref();
    if *requester == facts.caller || same_uid {
        return refuse(format!(
            "{requester:?} created this request and cannot approve or deny it; ask another person with role ichor-approver"
        ));
    }
    Vec::new()
}
