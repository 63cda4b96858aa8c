//! Describes an edit of a spec, so that a person can repeat it in Git [git-wins].

use serde_json::Value;
use std::collections::BTreeSet;

/// The fields that contain whole files. Their values are never shown, because they may contain
/// passwords.
const FILE_FIELDS: [&str; 3] = ["patch", "schematic", "values"];
/// Maximum length of a value that is shown. The API server truncates the warnings of a request if
/// they have more than 4,096 characters in total.
const VALUE_MAX: usize = 1024;

/// Returns one instruction for each field under `path` that differs between `old` and `new`.
/// `show_command` is the command that prints the stored object, for values that cannot be shown.
pub fn describe(path: &str, old: &Value, new: &Value, show_command: &str) -> Vec<String> {
    if old == new {
        return Vec::new();
    }
    if let Some(fields) = new.as_object().filter(|fields| !fields.is_empty()) {
        let old_fields = old.as_object().into_iter().flatten();
        let names: BTreeSet<&String> = fields
            .iter()
            .chain(old_fields)
            .map(|(name, _)| name)
            .collect();
        return names
            .into_iter()
            .flat_map(|name| {
                describe(
                    &format!("{path}.{name}"),
                    &old[name],
                    &new[name],
                    show_command,
                )
            })
            .collect();
    }
    let text = new.to_string();
    let is_file = path.split('.').any(|name| FILE_FIELDS.contains(&name));
    let line = if new.is_null() {
        format!("in Git, remove {path}")
    } else if is_file || text.len() > VALUE_MAX || !text.is_ascii() {
        format!(
            "in Git, set {path} to its new value. Once it is stored, this prints it: {show_command}"
        )
    } else {
        format!("in Git, set {path}: {text}")
    };
    vec![line]
}
