//! Lets an applied file replace a field with its alternative, such as the text of a
//! TalosConfigPatch with a `secretRef` [git-wins].
//!
//! An apply does not remove a field that another program has set. So a file with `secretRef` would
//! leave the `patch` of `ichor config patch` in place, and the API server would reject the object
//! for having both.

use serde_json::Value;

/// Two fields of a spec that exclude each other.
#[derive(Clone, Copy, Debug)]
pub struct Replacement {
    /// The field that a file sets.
    pub added: &'static str,
    /// The stored field that must go.
    pub replaced: &'static str,
}

/// Whether an update must drop a field of the spec, because an applied file has just replaced it.
///
/// `managed_fields` and the annotation `last_applied` are those of the updated object. A file or an
/// edit that sets both fields drops nothing, so that it is rejected.
pub fn is_replaced(
    Replacement { added, replaced }: Replacement,
    spec: &Value,
    old_spec: &Value,
    managed_fields: &[Value],
    last_applied: Option<&str>,
) -> bool {
    let is_left_over = spec.get(replaced).is_some() && spec.get(replaced) == old_spec.get(replaced);
    if spec.get(added).is_none() || !is_left_over {
        return false;
    }
    let has_only_added = |fields: &Value, prefix: &str| {
        let has = |name: &str| fields.get(format!("{prefix}{name}")).is_some();
        has(added) && !has(replaced)
    };
    let is_applied_on_server = managed_fields.iter().any(|entry| {
        entry["operation"] == "Apply" && has_only_added(&entry["fieldsV1"]["f:spec"], "f:")
    });
    let is_applied_by_client = last_applied
        .and_then(|text| serde_json::from_str::<Value>(text).ok())
        .is_some_and(|file| has_only_added(&file["spec"], ""));
    is_applied_on_server || is_applied_by_client
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    #[rustfmt::skip]
    fn only_a_file_with_one_source_replaces_the_other() {
        let inline = json!({"patch": "a"});
        let from_secret = json!({"secretRef": {"name": "s"}});
        let both = json!({"patch": "a", "secretRef": {"name": "s"}});
        // Columns: the stored spec, the operation and the fields of the caller, the spec in the
        // annotation, and the dropped field.
        for (old, operation, fields, applied, want) in [
            (&inline, "Apply", json!({"f:secretRef": {}}), None, Some("patch")),
            (&from_secret, "Apply", json!({"f:patch": {}}), None, Some("secretRef")),
            (&inline, "Update", json!({"f:secretRef": {}}), Some(&from_secret), Some("patch")),
            (&inline, "Apply", json!({"f:patch": {}, "f:secretRef": {}}), None, None),
            (&inline, "Update", json!({"f:secretRef": {}}), Some(&both), None),
            (&inline, "Update", json!({"f:secretRef": {}}), Some(&inline), None),
            (&inline, "Update", json!({"f:secretRef": {}}), None, None),
        ] {
            let entry = json!({"operation": operation, "fieldsV1": {"f:spec": fields}});
            let annotation = applied.map(|spec| json!({"spec": spec}).to_string());
            let found = [("secretRef", "patch"), ("patch", "secretRef")]
                .into_iter()
                .map(|(added, replaced)| Replacement { added, replaced })
                .find(|pair| is_replaced(*pair, &both, old, std::slice::from_ref(&entry), annotation.as_deref()))
                .map(|pair| pair.replaced);
            assert_eq!(found, want, "{entry} {annotation:?}");
        }
    }
}
