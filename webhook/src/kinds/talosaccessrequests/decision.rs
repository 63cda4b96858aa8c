//! Changing `approval` requires verb `approve`, and the requester, identified by name and UID, cannot approve their own
//! request [no-self-approval]. The CRD's rules keep the other fields immutable, and make a decision final.

use crate::review::field::FieldError;
use ichor_crds::{REQUESTED_BY, REQUESTED_BY_UID, TalosAccessRequest};

type Facts = crate::request::Facts<TalosAccessRequest>;

pub(super) fn changes_approval(facts: &Facts) -> bool {
    let change = facts.change_of_spec();
    change.is_some_and(|(spec, old)| spec.approval != old.approval)
}

/// Compares the caller with the requester that admission recorded on create. An equal UID is enough: a renamed account
/// is still the same account.
pub(super) fn no_self_approval(facts: &Facts) -> Vec<FieldError> {
    if !changes_approval(facts) {
        return Vec::new();
    }
    let refuse = |why: String| vec![FieldError::forbidden("spec.approval", why)];
    let Some(requester) = facts.old_annotations.get(REQUESTED_BY) else {
        let why = "the requester is not recorded, so nobody can approve or deny the request; create another TalosAccessRequest";
        return refuse(why.to_owned());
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
