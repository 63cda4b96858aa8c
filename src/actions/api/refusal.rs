//! Rewords the refusal of a field for a person who has filled in a form or typed a flag, and has never seen the spec.

use crate::actions::text::words;

/// What the API server puts between a field and the reason. The reason says the same.
const CAUSES: [&str; 8] = [
    ": Invalid value: ",
    ": Required value: ",
    ": Duplicate value: ",
    ": Unsupported value: ",
    ": Not found: ",
    ": Forbidden: ",
    ": Too long: ",
    ": Too many: ",
];

/// Turns each `spec.talosUpgrade.version: Invalid value: "v2": …` into `version "v2": …`. Other text stays.
pub fn in_plain_words(text: &str) -> String {
    let causes = CAUSES.iter();
    let first = causes.filter_map(|it| Some((text.find(it)?, *it))).min();
    let Some((at, cause)) = first else {
        return text.to_owned();
    };
    let (before, reason) = (&text[..at], in_plain_words(&text[at + cause.len()..]));
    let word = before.rsplit([' ', '\n']).next().unwrap_or(before);
    let path = word.trim_start_matches('[');
    let head = &before[..at - path.len()];
    let field = match path.strip_prefix("spec.") {
        Some(path) => field(path),
        None if path == "spec" => return format!("{head}{reason}"),
        None => return format!("{before}{cause}{reason}"),
    };
    let adjective = match cause {
        ": Duplicate value: " => "duplicate ",
        ": Not found: " => "unknown ",
        _ => "",
    };
    let colon = if reason.starts_with('"') { "" } else { ":" };
    format!("{head}{adjective}{field}{colon} {reason}")
}

/// Names the last field of a path, after the list that it is in. A reference is named after what it refers to.
fn field(path: &str) -> String {
    let (outer, entry) = path.split_at(path.find('[').unwrap_or(path.len()));
    let outer = outer.strip_suffix("Ref.name").unwrap_or(outer);
    let name = words(outer.rsplit('.').next().unwrap_or(outer));
    // The key of a map may contain dots.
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
