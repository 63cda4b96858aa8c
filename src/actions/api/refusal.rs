//! Rewords the API server's field errors for users of forms and flags, who have never seen the
//! spec.

use crate::actions::text::words;
use serde_json::Value;

/// The error types that the API server puts between the path of a field and the reason. They are
/// left out, because the reason already says what is wrong.
const ERROR_TYPES: [&str; 8] = [
    ": Invalid value: ",
    ": Required value: ",
    ": Duplicate value: ",
    ": Unsupported value: ",
    ": Not found: ",
    ": Forbidden: ",
    ": Too long: ",
    ": Too many: ",
];

/// Rewords each error about a field of the spec, and leaves other text unchanged.
///
/// For example, `spec.talosUpgrade.version: Invalid value: "v2": …` becomes `version "v2": …`.
pub fn in_plain_words(text: &str) -> String {
    let earliest = ERROR_TYPES
        .iter()
        .filter_map(|error_type| Some((text.find(error_type)?, *error_type)))
        .min();
    let Some((position, error_type)) = earliest else {
        return text.to_owned();
    };
    let before = &text[..position];
    // The rest of the text may contain more field errors.
    let reason = in_plain_words(&text[position + error_type.len()..]);
    // The path is the last word before the error type. A list of errors starts with a bracket.
    let word = before.rsplit([' ', '\n']).next().unwrap_or(before);
    let path = word.trim_start_matches('[');
    let before_path = &before[..position - path.len()];
    let field = match path.strip_prefix("spec.") {
        Some(path) => field_in_words(path),
        None if path == "spec" => return format!("{before_path}{reason}"),
        None => return format!("{before}{error_type}{reason}"),
    };
    let adjective = match error_type {
        ": Duplicate value: " => "duplicate ",
        ": Not found: " => "unknown ",
        _ => "",
    };
    let colon = if reason.starts_with('"') { "" } else { ":" };
    format!("{before_path}{adjective}{field}{colon} {reason}")
}

/// Puts the rejected values into the API server's message about an object. For a CEL rule, the API
/// server quotes the type of the field instead. The object must have no secrets.
pub fn with_values(text: &str, object: &Value) -> String {
    const TYPE_AS_VALUE: &str = ": Invalid value: \"string\"";
    let with_value = |error: &str| {
        let before = error.strip_suffix(TYPE_AS_VALUE)?;
        let path = before.rsplit([' ', '\n']).next()?.trim_start_matches('[');
        let pointer = format!("/{}", path.replace(['.', '['], "/").replace(']', ""));
        Some(format!(
            "{before}: Invalid value: {}",
            object.pointer(&pointer)?
        ))
    };
    text.split_inclusive(TYPE_AS_VALUE)
        .map(|error| with_value(error).unwrap_or_else(|| error.to_owned()))
        .collect()
}

/// Returns the last field of a path in words. A field inside a list keeps the name of the list and
/// the index, as in `maintenance windows[0] time zone`. A reference is named after its target, so
/// `clusterRef.name` becomes `cluster`.
fn field_in_words(path: &str) -> String {
    let (outer, entry) = path.split_at(path.find('[').unwrap_or(path.len()));
    let outer = outer.strip_suffix("Ref.name").unwrap_or(outer);
    let name = words(outer.rsplit('.').next().unwrap_or(outer));
    // Split at the bracket and not at the last dot, because the key of a map may contain dots.
    match entry.rsplit_once("].") {
        Some((index, inner)) => format!("{name}{index}] {}", words(inner)),
        None => name + entry,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_of_the_spec_is_named_in_words() {
        for (text, want) in [
            (
                r#"spec.talosUpgrade.version: Invalid value: "v2": is no version"#,
                r#"version "v2": is no version"#,
            ),
            (
                r#"spec.clusterRef.name: Not found: "lap": did you mean lab?"#,
                r#"unknown cluster "lap": did you mean lab?"#,
            ),
            (
                r#"[spec.maintenanceWindows[0].timeZone: Required value: set it, spec.network.podCIDRs: Invalid value: "x": no]"#,
                r#"[maintenance windows[0] time zone: set it, pod CIDRs "x": no]"#,
            ),
            (
                r#"spec.labels[example.com/rack]: Invalid value: "b 1": no"#,
                r#"labels[example.com/rack] "b 1": no"#,
            ),
            (
                r#"spec.hostname: Duplicate value: "cp-1": machine a has it"#,
                r#"duplicate hostname "cp-1": machine a has it"#,
            ),
            (
                "is invalid: spec: Invalid value: set one block",
                "is invalid: set one block",
            ),
            (
                "spec.paused: Forbidden: a restore cannot be paused",
                "paused: a restore cannot be paused",
            ),
        ] {
            assert_eq!(in_plain_words(text), want);
        }
    }

    #[test]
    fn the_value_replaces_its_type() {
        let object = serde_json::json!({"spec": {"hostname": "Worker_1", "network": {"addresses": ["a", "b"]}}});
        for (text, want) in [
            (
                r#"is invalid: spec.hostname: Invalid value: "string": no"#,
                r#"is invalid: spec.hostname: Invalid value: "Worker_1": no"#,
            ),
            (
                r#"[spec.network.addresses[1]: Invalid value: "string": no, spec.gone: Invalid value: "string": no]"#,
                r#"[spec.network.addresses[1]: Invalid value: "b": no, spec.gone: Invalid value: "string": no]"#,
            ),
        ] {
            assert_eq!(with_values(text, &object), want);
        }
    }

    #[test]
    fn other_text_stays() {
        for text in [
            r#"metadata.namespace: Invalid value: "default": use another"#,
            "set spec.role first: Forbidden: no",
            "spec.role is missing",
        ] {
            assert_eq!(in_plain_words(text), text);
        }
    }
}
