//! Rules about fields that are written without content, and so mean "all" or "none" [refuse-likely-typos].
//!
//! The API server removes a null before admission, so CEL cannot see it. The annotation of `kubectl apply` still has it.

use crate::request::{AdmissionKind, Facts, Snapshot};
use crate::review::field::FieldError;
use ichor_core::config::target::blank::{WIDENS_TARGET, widens_target};
use ichor_crds::MachineTarget;
use ichor_crds::text::bounded_bytes;

/// Other fields whose absence removes a protection, by the end of their path, with the result.
const PROTECTIONS: [(&str, &str); 3] = [
    (
        ".maintenanceWindows",
        "rollouts may take machines down at any time",
    ),
    (".healthChecks", "rollouts wait for no check of yours"),
    ("].encryption", "the volume is not encrypted"),
];

/// Refuses a blank field in a target, and an update that leaves a target without fields. A stored or restored object keeps its blank fields
/// [old-defects-may-stay].
pub(crate) fn target<K: AdmissionKind>(facts: &Facts<K>) -> Vec<FieldError> {
    if facts.is_exported {
        return Vec::new();
    }
    let blanks = facts.blank_fields.iter();
    let added = blanks.filter(|path| widens_target(path) && !facts.old_blank_fields.contains(path));
    let errors: Vec<_> = added
        .map(|path| FieldError::required(path.clone(), WIDENS_TARGET))
        .collect();
    let is_emptied = facts.change_of_spec().is_some_and(|(new, old)| {
        K::target(new).is_some_and(is_empty) && K::target(old).is_some_and(|it| !is_empty(it))
    });
    if errors.is_empty() && is_emptied {
        let why = "the update empties the target, so it would match every machine; remove spec.target if you mean that";
        return vec![FieldError::required("spec.target", why)];
    }
    errors
}

/// Warns about a target that may match more machines than its author thinks. Only a client-side apply shows whether it had a blank field.
pub(crate) fn wide_target<K: AdmissionKind>(snapshot: &Snapshot<K>) -> Option<String> {
    let facts = &snapshot.facts;
    let new = K::target(facts.spec()?);
    if let Some(path) = facts.blank_fields.iter().find(|it| widens_target(it)) {
        return Some(format!(
            "{} is empty, so it matches every machine",
            bounded_bytes(path, 128)
        ));
    }
    if new.is_some_and(is_empty) {
        return Some("the target is empty, so it matches every machine of the cluster; remove it if you mean that".to_owned());
    }
    let old = K::target(facts.old()?).filter(|it| !is_empty(it))?;
    let Some(new) = new else {
        return Some("spec.target was removed, so every machine of the cluster matches".to_owned());
    };
    let (before, now) = (limits(old), limits(new));
    let lost = before.iter().find(|it| !now.contains(it))?;
    // A list that takes the place of a selector is a new choice, and no leftover of a comment.
    let has_other = now.iter().any(|it| *it != "role" && !before.contains(it));
    (!has_other).then(|| format!("spec.target no longer has {lost}, so it may match more machines"))
}

/// Returns the fields of a target that are set.
fn limits(target: &MachineTarget) -> Vec<&'static str> {
    let fields = [
        ("machines", !target.machines.is_empty()),
        ("selector", target.selector.is_some()),
        ("role", target.role.is_some()),
    ];
    let set = fields.into_iter().filter(|(_, is_set)| *is_set);
    set.map(|(name, _)| name).collect()
}

/// Warns about a blank field that switches a protection off.
pub(crate) fn blank_protection<K: AdmissionKind>(snapshot: &Snapshot<K>) -> Option<String> {
    snapshot.facts.blank_fields.iter().find_map(|path| {
        let (_, result) = PROTECTIONS.iter().find(|(end, _)| path.ends_with(end))?;
        Some(format!(
            "{} is empty, so {result}; fill it in, or remove it if you mean that",
            bounded_bytes(path, 128)
        ))
    })
}

fn is_empty(target: &MachineTarget) -> bool {
    *target == MachineTarget::default()
}
