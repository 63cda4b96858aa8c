//! Reads the conditions in a status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// Returns the condition of this type.
pub fn find<'a>(conditions: &'a [Condition], kind: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.type_ == kind)
}

/// Returns the condition of this type if it is true.
pub fn if_true<'a>(conditions: &'a [Condition], kind: &str) -> Option<&'a Condition> {
    find(conditions, kind).filter(|condition| condition.status == "True")
}
