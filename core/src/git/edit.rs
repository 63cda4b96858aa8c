//! Describes an edit of a spec, so that a person can repeat it in Git [git-wins].

use serde_json::Value;
use std::collections::BTreeSet;

/// The fields with whole files, which may have passwords.
const FILES: [&str; 3] = ["patch", "schematic", "values"];
/// Maximum length of a value. The API server cuts off warnings if they have 4,096 characters together.
const VALUE_MAX: usize = 1024;

/// Returns one line for each changed field. `show` is the command that prints the stored object.
pub fn describe(path: &str, old: &Value, new: &Value, show: &str) -> Vec<String> {
    if old == new {
        return Vec::new();
    }
    if let Some(fields) = new.as_object().filter(|fields| !fields.is_empty()) {
        let all = fields.iter().chain(old.as_object().into_iter().flatten());
        let names: BTreeSet<&String> = all.map(|(name, _)| name).collect();
        return names
            .into_iter()
            .flat_map(|name| describe(&format!("{path}.{name}"), &old[name], &new[name], show))
            .collect();
    }
    let text = new.to_string();
    let line = if new.is_null() {
        format!("in Git, remove {path}")
    } else if path.split('.').any(|name| FILES.contains(&name))
        || text.len() > VALUE_MAX
        || !text.is_ascii()
    {
        format!("in Git, set {path} to its new value. Once it is stored, this prints it: {show}")
    } else {
        format!("in Git, set {path}: {text}")
    };
    vec![line]
}
