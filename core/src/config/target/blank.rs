//! Finds the fields of a spec that are written but have no content [refuse-likely-typos].
//!
//! This happens in YAML when all items below a key are commented out. Kubernetes then treats the
//! field as absent.

use serde_json::{Map, Value};

/// The paths of the targets in the specs of all kinds.
pub(crate) const TARGETS: [&str; 3] = [
    "spec.target",
    "spec.rollingReboot.target",
    "spec.talosUpgrade.target",
];

/// Maximum number of fields that are listed.
const FIELDS_MAX: usize = 64;
/// Fields with a longer key than this are skipped. The longest valid key is that of a label.
const KEY_MAX: usize = 317;

/// Returns the paths of the fields that are null, an empty list or an empty map, such as
/// `spec.target.machines`. A whole target that is an empty map is not listed, because that is a
/// valid way to select all machines.
pub fn fields(spec: &Value) -> Vec<String> {
    let mut found = Vec::new();
    // Search the targets first. Otherwise other blank fields could fill the list up to
    // `FIELDS_MAX`, and hide a blank target.
    for (path, target) in targets(spec) {
        collect(target, &mut path.to_owned(), &mut found);
    }
    collect(spec, &mut "spec".to_owned(), &mut found);
    found
}

/// Returns the paths of the targets that are an empty map.
pub fn empty_targets(spec: &Value) -> Vec<String> {
    targets(spec)
        .filter(|(_, target)| target.as_object().is_some_and(Map::is_empty))
        .map(|(path, _)| path.to_owned())
        .collect()
}

/// Returns the path and the value of each target that a spec has.
fn targets(spec: &Value) -> impl Iterator<Item = (&'static str, &Value)> {
    TARGETS.into_iter().filter_map(move |path| {
        let mut keys = path.split('.').skip(1);
        Some((path, keys.try_fold(spec, |value, key| value.get(key))?))
    })
}

/// Adds the paths of the blank fields in `value` to `found`. `path` is the path of `value`.
fn collect(value: &Value, path: &mut String, found: &mut Vec<String>) {
    if found.len() >= FIELDS_MAX {
        return;
    }
    let length = path.len();
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            for (key, field) in fields.iter().filter(|(key, _)| key.len() <= KEY_MAX) {
                path.extend([".", key]);
                collect(field, path, found);
                path.truncate(length);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for (index, item) in items.iter().enumerate() {
                path.extend(["[", &index.to_string(), "]"]);
                collect(item, path, found);
                path.truncate(length);
            }
        }
        Value::Object(_) if TARGETS.contains(&path.as_str()) => {}
        Value::Null | Value::Object(_) | Value::Array(_) if !found.contains(path) => {
            found.push(path.clone());
        }
        _ => {}
    }
}

/// Whether a spec lacks the field at `path`, which has the form that [`fields`] returns.
pub fn is_absent(spec: &Value, path: &str) -> bool {
    let mut keys = path
        .split(['.', '[', ']'])
        .filter(|key| !key.is_empty())
        .skip(1);
    let found = keys.try_fold(spec, |value, key| match value {
        Value::Array(items) => items.get(key.parse::<usize>().ok()?),
        _ => value.get(key),
    });
    found.is_none()
}

/// Whether a target selects more machines because the field at `path` is blank. Fields inside list
/// items do not count: in `matchExpressions`, the operator decides whether `values` is needed.
pub fn widens_target(path: &str) -> bool {
    TARGETS
        .iter()
        .filter_map(|target| path.strip_prefix(target))
        .any(|rest| !rest.contains('['))
}

/// The problem of a field that [`widens_target`], and the remedy.
pub const WIDENS_TARGET: &str =
    "is empty, so it would match every machine; fill it in, or remove it if you mean that";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_other_blank_fields_do_not_hide_a_target() {
        let spec = serde_json::json!({"a": vec![Value::Null; 100], "target": {"machines": null}});
        assert_eq!(fields(&spec)[0], "spec.target.machines");
    }

    #[test]
    fn blank_fields_widen_a_target() {
        #[rustfmt::skip]
        let cases = [
            ("target:", "spec.target"),
            ("target: {machines: null}", "spec.target.machines"),
            ("target: {role: worker, machines: []}", "spec.target.machines"),
            ("target: {role: null}", "spec.target.role"),
            ("target: {selector: {}}", "spec.target.selector"),
            ("target: {selector: {matchLabels: {a: b, c: null}}}", "spec.target.selector.matchLabels.c"),
            ("rollingReboot: {target: {selector: {matchExpressions: []}}}", "spec.rollingReboot.target.selector.matchExpressions"),
            ("talosUpgrade: {target: {machines: []}}", "spec.talosUpgrade.target.machines"),
            ("target: {}", ""),
            ("rollingReboot: {}", ""),
            ("target: {selector: {matchLabels: {a: ''}}}", ""),
            ("target: {selector: {matchExpressions: [{key: a, operator: Exists, values: []}]}}", ""),
        ];
        for (spec, want) in cases {
            let mut found = fields(&serde_saphyr::from_str(spec).expect("YAML"));
            found.retain(|path| widens_target(path));
            assert_eq!(found.concat(), want, "{spec}");
        }
    }
}
