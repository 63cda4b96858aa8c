//! Rejects or warns about fields that are written without content, and therefore mean "all" or
//! "none" [refuse-likely-typos].
//!
//! The API server removes null fields before admission, so CEL rules cannot see them. They remain
//! visible in the annotation that a client-side `kubectl apply` writes.

use crate::request::{AdmissionKind, Facts, Snapshot};
use crate::review::field::FieldError;
use ichor_core::config::target::blank::{WIDENS_TARGET, widens_target};
use ichor_crds::text::bounded_bytes;
use ichor_crds::{MachineTarget, TalosStorage, TalosStorageSpec};

/// The fields outside a target whose absence removes a protection. Each entry has the end of the
/// field's path, and the consequence.
const PROTECTIONS: [(&str, &str); 3] = [
    (
        ".maintenanceWindows",
        "rollouts may take machines down at any time",
    ),
    (".healthChecks", "rollouts wait for no check of yours"),
    ("].encryption", "the volume is not encrypted"),
];

/// Rejects a blank field in a target, and an update that leaves a target without fields. A stored
/// or restored object may keep its blank fields [old-defects-may-stay].
pub(crate) fn target<K: AdmissionKind>(facts: &Facts<K>) -> Vec<FieldError> {
    if facts.is_exported {
        return Vec::new();
    }
    let errors: Vec<_> = facts
        .blank_fields
        .iter()
        .filter(|path| widens_target(path) && !facts.old_blank_fields.contains(path))
        .map(|path| FieldError::required(path.clone(), WIDENS_TARGET))
        .collect();
    let is_emptied = facts.change_of_spec().is_some_and(|(new, old)| {
        K::target(new).is_some_and(is_empty)
            && K::target(old).is_some_and(|target| !is_empty(target))
    });
    if errors.is_empty() && is_emptied {
        let why = "the update empties the target, so it would match every machine; remove spec.target if you mean that";
        return vec![FieldError::required("spec.target", why)];
    }
    errors
}

/// Rejects a volume whose `encryption` is blank. A stored or restored volume may keep it
/// [old-defects-may-stay]. Volumes are compared by name, because an edit may move them in the list.
pub(crate) fn encryption(facts: &Facts<TalosStorage>) -> Vec<FieldError> {
    let Some(spec) = facts.spec().filter(|_| !facts.is_exported) else {
        return Vec::new();
    };
    let stored = facts
        .old()
        .map_or_default(|old| blank_encryptions(old, &facts.old_blank_fields));
    let why =
        "is empty, so the volume would not be encrypted; fill it in, or remove it if you mean that";
    blank_encryptions(spec, &facts.blank_fields)
        .into_iter()
        .filter(|(name, _)| stored.iter().all(|(stored_name, _)| stored_name != name))
        .map(|(_, path)| FieldError::required(path, why))
        .collect()
}

/// Returns the name of each volume whose `encryption` is among `blank_fields`, and the path of that
/// field.
fn blank_encryptions<'a>(
    spec: &'a TalosStorageSpec,
    blank_fields: &[String],
) -> Vec<(&'a str, String)> {
    spec.volumes
        .iter()
        .enumerate()
        .map(|(index, volume)| {
            (
                volume.name.as_str(),
                format!("spec.volumes[{index}].encryption"),
            )
        })
        .filter(|(_, path)| blank_fields.contains(path))
        .collect()
}

/// Warns about a target that may match more machines than its author thinks.
///
/// Only a client-side apply shows that a field was blank. With other clients the field is simply
/// gone, so a target that loses a field gets a warning, too.
pub(crate) fn wide_target<K: AdmissionKind>(snapshot: &Snapshot<K>) -> Option<String> {
    let facts = &snapshot.facts;
    let new = K::target(facts.spec()?);
    if let Some(path) = facts.blank_fields.iter().find(|path| widens_target(path)) {
        return Some(format!(
            "{} is empty, so it matches every machine",
            bounded_bytes(path, 128)
        ));
    }
    if new.is_some_and(is_empty) {
        return Some("the target is empty, so it matches every machine of the cluster; remove it if you mean that".to_owned());
    }
    let old = K::target(facts.old()?).filter(|target| !is_empty(target))?;
    let Some(new) = new else {
        return Some("spec.target was removed, so every machine of the cluster matches".to_owned());
    };
    let old_fields = names_of_set_fields(old);
    let new_fields = names_of_set_fields(new);
    let lost = old_fields
        .iter()
        .find(|field| !new_fields.contains(field))?;
    // If a machine list replaces a selector, or the reverse, the author has chosen a new target.
    // The old field was then not lost by commenting out its content.
    let is_replaced = new_fields
        .iter()
        .any(|field| *field != "role" && !old_fields.contains(field));
    (!is_replaced)
        .then(|| format!("spec.target no longer has {lost}, so it may match more machines"))
}

/// Returns the fields of a target that are set.
fn names_of_set_fields(target: &MachineTarget) -> Vec<&'static str> {
    let fields = [
        ("machines", !target.machines.is_empty()),
        ("selector", target.selector.is_some()),
        ("role", target.role.is_some()),
    ];
    fields
        .into_iter()
        .filter(|(_, is_set)| *is_set)
        .map(|(name, _)| name)
        .collect()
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
