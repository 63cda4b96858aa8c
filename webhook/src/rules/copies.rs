//! Copies of requests start nothing [copies-start-nothing]. The annotations of admission show them: a new object that
//! already has some comes from a backup or an export. Nothing else distinguishes it, because the API server gives it a new
//! creation time and no status. A wipe that an applied file creates again is a copy, too [git-repeats-nothing].

use crate::lookups::Lookups;
use crate::ports::Selector;
use crate::request::{AdmissionKind, Facts, Origin, Snapshot};
use crate::review::denial::FailedLookup;
use ichor_core::InPart;
use ichor_core::git::repeats::WHY_COPY;
use ichor_crds::{
    COPIED, DECIDED_AT, DECIDED_BY, DECISION_ID, EDITED_AT, EDITED_BY, EDITED_FIELDS, REQUEST_ID,
    REQUESTED_AT, REQUESTED_BY, REQUESTED_BY_UID, YES,
};
use jiff::Timestamp;
use kube::ResourceExt as _;
use std::collections::BTreeMap;
use std::time::Duration;

/// The annotations that only admission writes.
pub(crate) const ADMISSION_RECORDS: [&str; 11] = [
    REQUESTED_BY,
    REQUESTED_BY_UID,
    REQUESTED_AT,
    EDITED_BY,
    EDITED_AT,
    EDITED_FIELDS,
    DECIDED_BY,
    DECIDED_AT,
    DECISION_ID,
    REQUEST_ID,
    COPIED,
];

/// The API server calls the mutating webhook again if another one changed the object. Annotations of the same caller that
/// are not older than this come from the first call.
const REINVOCATION: Duration = Duration::from_mins(1);

/// The mark of a new object; `None` if it is not a copy.
pub(crate) fn new_mark<K: AdmissionKind>(facts: &Facts<K>) -> Option<&'static str> {
    let has = |key: &str| facts.annotations.contains_key(key);
    let is_recorded = ADMISSION_RECORDS.into_iter().any(has);
    let is_copy = has(COPIED) || (is_recorded && !is_reinvocation(facts));
    (K::IS_ACTION && is_copy).then_some(YES)
}

/// Whether the annotations of a new object were written for this request.
fn is_reinvocation<K: AdmissionKind>(facts: &Facts<K>) -> bool {
    let value = |key: &str| facts.annotations.get(key).map(String::as_str);
    let (written, now) = (value(REQUESTED_AT), facts.requested_at.as_deref());
    value(REQUESTED_BY) == Some(facts.caller.as_str())
        && value(REQUESTED_BY_UID) == facts.caller_uid.as_deref()
        && (written == now || is_recent(written, now))
}

fn is_recent(written: Option<&str>, now: Option<&str>) -> bool {
    let time = |text: Option<&str>| text?.parse::<Timestamp>().ok();
    let times = time(written).zip(time(now));
    times.is_some_and(|(written, now)| now.duration_since(written).unsigned_abs() < REINVOCATION)
}

/// Whether an object with another name has the request ID that a new declaration has brought along.
pub(crate) async fn has_original<K: AdmissionKind + InPart>(
    facts: &Facts<K>,
    lookups: &Lookups<'_>,
) -> Result<bool, FailedLookup> {
    let Some(id) = facts.annotations.get(REQUEST_ID) else {
        return Ok(false);
    };
    let all = lookups.list::<K>("whether it is a copy", vec![Selector::All]);
    Ok(all.await?.iter().any(|other| {
        other.name_any() != facts.name && other.annotations().get(REQUEST_ID) == Some(id)
    }))
}

/// Whether an update removes the mark, which starts the request. An update with another time comes from another file, such
/// as the backup: it starts nothing, and the mark stays.
pub(crate) fn is_started(
    annotations: &BTreeMap<String, String>,
    old: &BTreeMap<String, String>,
) -> bool {
    old.contains_key(COPIED)
        && !annotations.contains_key(COPIED)
        && annotations.get(REQUESTED_AT) == old.get(REQUESTED_AT)
}

/// Warns that a new object is a copy.
pub(crate) fn copied<K: AdmissionKind>(snapshot: &Snapshot<K>) -> Option<String> {
    let facts = &snapshot.facts;
    let is_copy = facts.created().is_some() && facts.annotations.contains_key(COPIED);
    is_copy.then(|| {
        let (resource, namespace) = (K::RESOURCE, &facts.namespace);
        let remedy = match facts.origin {
            Some(Origin::Git) => Some("Remove its file from Git"),
            Some(Origin::AppliedFile) if !facts.is_exported => Some("Remove its file"),
            Some(Origin::AppliedFile | Origin::Command | Origin::Controller) | None => None,
        };
        let advice = match remedy {
            Some(remedy) => format!("this is a copy that starts nothing: {WHY_COPY}. {remedy}. To start it instead"),
            None => "this is a copy from a backup or an export, so Ichor does not carry it out. To start it".to_owned(),
        };
        format!("{advice}: kubectl annotate {resource} NAME -n {namespace} {COPIED}-")
    })
}
