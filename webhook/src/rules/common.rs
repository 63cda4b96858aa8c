//! Rules and texts that several kinds share.

use crate::lookups::{ClusterLookup, Secret};
use crate::request::{AdmissionKind, Change, Facts, Snapshot};
use crate::review::field::FieldError;
use crate::review::object_names::validate_reference;
use crate::rules::copies;
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_crds::text::{is_hidden, quoted};
use ichor_crds::{
    COPIED, DECIDED_AT, DECIDED_BY, DECISION_ID, EDITED_AT, EDITED_BY, LocalReference, NodeAddress,
    REQUEST_ID, REQUESTED_AT, REQUESTED_BY, REQUESTED_BY_UID, is_request_id,
};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::Value;
use std::collections::{HashMap, HashSet};
use std::str::FromStr;

/// The annotations that only admission writes [record-the-requester]: name and UID of the creator, time of the creation,
/// who has last edited and decided and when, ID of the decision and of the last request that changed the spec, and the mark of a copy.
pub(crate) fn recorded_annotations<K: AdmissionKind>(
    facts: &Facts<K>,
    spec_changes: bool,
) -> [(&'static str, Option<&str>); 10] {
    let was = |key: &str| facts.old_annotations.get(key).map(String::as_str);
    let (caller, uid) = (Some(facts.caller.as_str()), facts.caller_uid.as_deref());
    let (by, by_uid, at, copied) = if let Change::Create { .. } = facts.change {
        let at = facts.requested_at.as_deref();
        (caller, uid, at, copies::new_mark(facts))
    } else {
        let kept = was(COPIED).filter(|_| !facts.is_started);
        let (by, by_uid) = (was(REQUESTED_BY), was(REQUESTED_BY_UID));
        (by, by_uid, was(REQUESTED_AT), kept)
    };
    let now = Some(facts.reviewed_at.as_str());
    let (edited_by, edited_at) = if is_edit(facts, spec_changes) {
        (caller, now)
    } else {
        (was(EDITED_BY), was(EDITED_AT))
    };
    let decides = K::decides(facts);
    let (decided_by, decided_at) = if decides {
        (caller, now)
    } else {
        (was(DECIDED_BY), was(DECIDED_AT))
    };
    let decision = if decides && K::HAS_DECISION_ID {
        Some(facts.review.as_str())
    } else {
        was(DECISION_ID)
    };
    let request = if spec_changes {
        Some(facts.review.as_str())
    } else {
        was(REQUEST_ID)
    };
    [
        (REQUESTED_BY, by),
        (REQUESTED_BY_UID, by_uid),
        (REQUESTED_AT, at),
        (EDITED_BY, edited_by),
        (EDITED_AT, edited_at),
        (DECIDED_BY, decided_by),
        (DECIDED_AT, decided_at),
        (DECISION_ID, decision),
        (REQUEST_ID, request),
        (COPIED, copied),
    ]
}

/// Whether the caller is the author of the new spec of a declaration. The author of a restored object is not known.
pub(crate) fn is_edit<K: AdmissionKind>(facts: &Facts<K>, spec_changes: bool) -> bool {
    K::IS_DECLARATION && spec_changes && !facts.is_exported
}

/// Rejects changes of the annotations that admission records. They may be missing if the mutating webhook did not run.
pub(crate) fn only_admission_records<K: AdmissionKind>(facts: &Facts<K>) -> Vec<FieldError> {
    if matches!(facts.change, Change::Delete { .. }) {
        return Vec::new();
    }
    let spec_changes = facts.spec().is_some();
    let edits = is_edit(facts, spec_changes);
    let decides = K::decides(facts);
    let forged = |(key, want): &(&str, Option<&str>)| {
        let (now, was) = (facts.annotations.get(*key), facts.old_annotations.get(*key));
        // Each webhook gets its own review, so the ID from the mutating webhook is unknown here.
        if *key == REQUEST_ID && spec_changes {
            return now.is_some_and(|id| !is_request_id(id));
        }
        if *key == DECISION_ID && K::HAS_DECISION_ID && decides {
            return now.is_some() && now != facts.annotations.get(REQUEST_ID);
        }
        // The mutating webhook of an earlier release leaves these as they are, during an upgrade.
        if [EDITED_BY, EDITED_AT, DECIDED_BY, DECIDED_AT].contains(key)
            && !K::HAS_DECISION_ID
            && now == was
        {
            return false;
        }
        // The mutating webhook has its own time, and may have run on a replica with another clock.
        if (*key == EDITED_AT && edits) || (*key == DECIDED_AT && decides) {
            return now.map_or(was.is_some(), |at| at.parse::<Timestamp>().is_err());
        }
        now.map(String::as_str) != *want && !(now.is_none() && was.is_none())
    };
    let errors = recorded_annotations(facts, spec_changes)
        .into_iter()
        .filter(forged)
        .map(|(key, _)| {
            let why = format!("{key} is set by admission and cannot be set or changed by hand");
            FieldError::forbidden("metadata.annotations", why)
        });
    errors.collect()
}

/// Maximum number of clusters in a message.
const NAMED: usize = 10;

/// Requires that the cluster in `spec.clusterRef` exists (record 0136). This is for requests only: declared objects get
/// the warning [`cluster_missing`].
pub(crate) fn cluster_exists<K: AdmissionKind>(snapshot: &Snapshot<K>) -> Vec<FieldError> {
    let Some(ClusterLookup::Missing { name, existing }) = K::cluster(&snapshot.findings) else {
        return Vec::new();
    };
    let mut names = existing.clone();
    names.sort();
    let names = match names.as_slice() {
        [] => "none".to_owned(),
        [first @ .., _] if names.len() > NAMED => format!("{} and more", first.join(", ")),
        all => all.join(", "),
    };
    let namespace = &snapshot.facts.namespace;
    let why = format!("no TalosCluster with this name in namespace {namespace}; existing: {names}");
    vec![FieldError::not_found("spec.clusterRef.name", name, why)]
}

/// Warns about a declared object whose cluster does not exist yet. Flux and Argo CD validate all objects of a folder
/// before they store any [declare-in-any-order]. Until the kind has a reconciler, which reports `ClusterNotFound`, this
/// warning is the only report.
pub(crate) fn cluster_missing<K: AdmissionKind>(snapshot: &Snapshot<K>) -> Option<Warning> {
    let ClusterLookup::Missing { name, .. } = K::cluster(&snapshot.findings)? else {
        return None;
    };
    let (name, namespace) = (short(name), short(&snapshot.facts.namespace));
    let text = format!(
        "TalosCluster {name} does not exist yet in namespace {namespace}; this {} waits for it",
        K::KIND
    );
    Some(Warning::at(
        "spec.clusterRef.name",
        WarningKind::Mistake,
        text,
    ))
}

/// The stored spelling of a value, if the given one has the same meaning, so that applying a file again changes
/// nothing. A new value is stored as written [reapply-changes-nothing]: server-side apply compares texts, and a
/// rewritten value would conflict with the same file of another person.
pub(crate) fn keep_stored_spelling<T: FromStr + PartialEq>(
    given: Option<&str>,
    stored: Option<&str>,
) -> Option<Value> {
    let (given, stored) = (given?, stored?);
    let same = given.parse::<T>().ok()? == stored.parse::<T>().ok()?;
    same.then(|| Value::from(stored))
}

/// Rejects an address that is not in its canonical form, by which objects are found.
pub(crate) fn canonical_address(path: &'static str, text: &str) -> Option<FieldError> {
    let address = text.parse::<NodeAddress>().ok()?.to_string();
    let why = format!("write this address as {address}");
    (address != text).then(|| FieldError::invalid(path, text, why))
}

/// Rejects two spellings of one address in a list: lists are compared by address. `lists` has the new and the stored
/// list; items may have prefix lengths.
pub(crate) fn unique_addresses(
    path: &'static str,
    [list, old]: [&[String]; 2],
) -> impl Iterator<Item = FieldError> {
    let address = |text: &str| text.split('/').next()?.parse::<NodeAddress>().ok();
    let old: HashSet<&String> = old.iter().collect();
    // The first two spellings of each address are enough to find a different one for any spelling.
    let mut texts: HashMap<NodeAddress, [Option<&String>; 2]> = HashMap::new();
    for text in list {
        let Some(address) = address(text) else {
            continue;
        };
        let [first, second] = texts.entry(address).or_default();
        if first.is_none() {
            *first = Some(text);
        } else if second.is_none() && *first != Some(text) {
            *second = Some(text);
        }
    }
    let new = list.iter().filter(move |text| !old.contains(text));
    new.filter_map(move |text| {
        let mut others = texts.get(&address(text)?)?.iter().flatten();
        let other = others.find(|other| **other != text)?;
        let why = format!(
            "is the same address as {other}, which is also in the list; remove one of them"
        );
        Some(FieldError::duplicate(path, text, why))
    })
}

/// Rejects a URL with a user name or password. The message does not repeat the URL. URLs of services never need an `@`.
pub(crate) fn no_credentials_in_url(path: &'static str, url: &str) -> Option<FieldError> {
    let why = "a URL may not contain a user name or password (\"@\"): everyone who can read the object would see it";
    url.contains('@').then(|| FieldError::forbidden(path, why))
}

/// Rejects line breaks and hidden characters in a text by which other people decide: they can change how it looks. The
/// last line break is allowed, because a block in YAML ends with one.
pub(crate) fn readable_text(path: &'static str, text: &str) -> Option<FieldError> {
    /// Joiners and a variation selector, which emoji and the scripts of some languages need.
    const NEEDED: [char; 3] = ['\u{200c}', '\u{200d}', '\u{fe0f}'];
    let line = text.strip_suffix('\n').unwrap_or(text);
    let mut hidden = line.chars().filter(|character| is_hidden(*character));
    let why = match hidden.find(|character| !NEEDED.contains(character))? {
        '\n' => {
            "may not contain line breaks; in YAML, start a text of several lines with >-".to_owned()
        }
        other => format!(
            "may not contain hidden characters: remove {}",
            other.escape_unicode()
        ),
    };
    Some(FieldError::invalid(path, text, why))
}

/// Validates the address of a node. Local addresses require `--allow-local-addresses` [no-local-addresses].
pub(crate) fn node_address<K: AdmissionKind>(
    facts: &Facts<K>,
    path: &'static str,
    text: &str,
) -> Option<FieldError> {
    let why = match text.parse::<NodeAddress>() {
        Err(error) => error.to_string(),
        Ok(address) if address.is_local() && !facts.allow_local_addresses => {
            "is a loopback or link-local address (or maps to one), which the controller dials only with --allow-local-addresses".to_owned()
        }
        Ok(_) => return None,
    };
    Some(FieldError::invalid(path, text, why))
}

/// Validates `spec.clusterRef` of a declared object, which cannot change after creation.
pub(crate) fn immutable_cluster<K: AdmissionKind>(
    facts: &Facts<K>,
    reference: impl Fn(&K::Spec) -> &LocalReference,
) -> Vec<FieldError> {
    let Some(now) = facts.spec().map(&reference) else {
        return Vec::new();
    };
    let moved = facts.old().is_some_and(|old| reference(old) != now);
    let fixed = moved.then(|| {
        let why = format!("cannot change after creation; create another {}", K::KIND);
        FieldError::forbidden("spec.clusterRef", why)
    });
    let name = validate_reference("spec.clusterRef.name", Some(now));
    fixed.into_iter().chain(name).collect()
}

/// The text of an API enum, as in an object.
pub(crate) fn written<T: Serialize>(value: &T) -> String {
    let value = serde_json::to_value(value).unwrap_or_default();
    value.as_str().unwrap_or_default().to_owned()
}

/// Requires that the caller may `get` a Secret that the controller will read for them (confused deputy)
/// [caller-must-read-secret]. The message does not reveal whether the Secret exists. This check requires only the name,
/// so it also applies to a Secret that does not exist yet: later, a reconciler has no caller to check.
pub(crate) fn caller_may_read_secret<K: AdmissionKind, T>(
    facts: &Facts<K>,
    path: &'static str,
    secret: Option<&Secret<T>>,
) -> Option<FieldError> {
    let Secret { name, .. } = secret.filter(|secret| secret.content.is_none())?;
    let (caller, namespace) = (&facts.caller, &facts.namespace);
    let why = format!(
        "user {caller:?} cannot get Secret {name:?} in namespace {namespace}, which Ichor would read for them: requires verb \"get\" on secrets"
    );
    Some(FieldError::forbidden(path, why))
}

/// Warns that the Secret of an object does not exist yet. Only for callers who may get that Secret.
pub(crate) fn missing_secret_warning(path: &'static str, name: &str, keys: &str) -> Warning {
    let name = short(name);
    let text = format!(
        "Secret {name} does not exist yet; this object has no effect until it exists with {keys}"
    );
    Warning::at(path, WarningKind::Mistake, text)
}

/// Shortens a name for a warning.
pub(crate) fn short(text: &str) -> String {
    quoted(text, 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_for_decisions_are_one_readable_line() {
        for (text, readable) in [
            ("disk 3 fails", true),
            ("a block in YAML\n", true),
            ("one\ntwo", false),
            ("two at the end\n\n", false),
            ("from the right \u{202e}", false),
            ("an emoji: \u{26a0}\u{fe0f}", true),
            ("two in one: \u{1f469}\u{200d}\u{1f4bb}", true),
            ("Persian: \u{645}\u{6cc}\u{200c}\u{631}\u{648}\u{62f}", true),
        ] {
            assert_eq!(
                readable_text("spec.reason", text).is_none(),
                readable,
                "{text:?}"
            );
        }
    }
}
