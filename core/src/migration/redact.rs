//! Hides what may be secret in the text of a patch [never-show-secrets].

use super::outline::indent_of;
use super::variables::mask_variables;
use ichor_machineconfig::{Concealed, Typos};
use serde_saphyr::granit_parser::{Event, Parser};

/// The top-level fields whose values are shown.
const SHOWN_AT_TOP_LEVEL: [&str; 6] = [
    "auto",
    "backendPort",
    "backendType",
    "name",
    "type",
    "version",
];
/// The fields whose values are shown, with everything below them.
#[rustfmt::skip]
const SHOWN: [&str; 22] = [
    "apiPort", "certExtraSANs", "certSANs", "clusterDNS", "disk", "diskSelector", "dnsDomain", "hostname", "image", "labels", "localAPIServerPort",
    "nameservers", "nodeIP", "nodeLabels", "nodeTaints", "podSubnets", "port", "searchDomains", "servers", "serviceSubnets", "sysctls", "taints",
];
/// The fields in which the user chooses the keys. A key below them may match [`SHOWN`] by chance,
/// so that list does not apply there.
#[rustfmt::skip]
const FREE_FORM: [&str; 14] = [
    "annotations", "config", "configuration", "credentialProviderConfig", "env", "extraArgs", "extraConfig", "extraManifestHeaders", "headers",
    "nodeAnnotations", "pods", "registries", "variables", "webhook",
];

/// A map or list that the parser has entered and not yet left.
enum Open {
    /// A map, with the key whose value comes next.
    Map(Option<String>),
    List,
}

/// Hides the comments and values in a patch, and keeps its lines. Only keys, booleans, and the
/// values of fields that are never secret stay visible.
pub(super) fn redacted(text: &str) -> String {
    // A typo may turn a part of a password into a key, so a patch with a typo is hidden completely.
    let has_typo = Typos::of(text).first().is_some();
    let mut shown = if has_typo {
        hide(text)
    } else {
        hide_values(text).unwrap_or_else(|| hide(text))
    };
    if !shown.is_empty() && !shown.ends_with('\n') {
        shown.push('\n');
    }
    shown
}

/// Hides the comments, and the values that may be secret. Returns `None` if the text is not valid
/// YAML.
fn hide_values(text: &str) -> Option<String> {
    let mut result = String::new();
    let mut end = 0;
    let mut open = Vec::new();
    for next in Parser::new_from_str(&mask_variables(text)) {
        let (event, span) = next.ok()?;
        match event {
            Event::MappingStart(..) => open.push(Open::Map(None)),
            Event::SequenceStart(..) => open.push(Open::List),
            Event::MappingEnd | Event::SequenceEnd => {
                open.pop();
                end_value(&mut open);
            }
            Event::Alias(_) => end_value(&mut open),
            Event::Scalar(value, ..) => {
                if let Some(Open::Map(key @ None)) = open.last_mut() {
                    *key = Some(value.into_owned());
                    continue;
                }
                let range = span.byte_range()?;
                if !range.is_empty() && !is_shown(&open, &value) {
                    result.push_str(text.get(end..range.start)?);
                    end = range.end;
                    result.push_str(&hide(text.get(range)?));
                }
                end_value(&mut open);
            }
            _ => {}
        }
    }
    Some(hide_comments(&(result + text.get(end..)?)))
}

/// Records that a value has ended, so the next scalar in the enclosing map is a key.
fn end_value(open: &mut [Open]) {
    if let Some(Open::Map(key)) = open.last_mut() {
        *key = None;
    }
}

/// Whether a scalar may be shown. `open` has the maps and lists around it.
fn is_shown(open: &[Open], value: &str) -> bool {
    let keys: Vec<_> = open
        .iter()
        .filter_map(|outer| match outer {
            Open::Map(key) => key.as_deref(),
            Open::List => None,
        })
        .collect();
    let is_private =
        Concealed::is_private(value) || keys.iter().any(|key| Concealed::names_credential(key));
    let mut schema_keys = keys.iter().take_while(|key| !FREE_FORM.contains(key));
    let is_boolean = matches!(value, "true" | "false");
    let is_deletion = keys.last() == Some(&"$patch") && value == "delete";
    let is_shown_top_field = matches!(keys.as_slice(), [key] if SHOWN_AT_TOP_LEVEL.contains(key));
    let names_type = matches!(keys.last(), Some(&("apiVersion" | "kind")));
    let is_in_shown_field = schema_keys.any(|key| SHOWN.contains(key));
    is_boolean
        || is_deletion
        || is_shown_top_field
        || (!is_private && (names_type || is_in_shown_field))
}

/// Hides each line, and keeps its indentation.
fn hide(text: &str) -> String {
    let lines = text.split('\n').map(|line| match line.trim() {
        "" => line.to_owned(),
        _ => " ".repeat(indent_of(line)) + Concealed::HIDDEN,
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Hides every comment, because no rule can recognize a password in free text.
fn hide_comments(text: &str) -> String {
    let lines = text.split('\n').map(|line| match line.split_once('#') {
        Some((code, _)) => format!("{code}# {}", Concealed::HIDDEN),
        None => line.to_owned(),
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    #[test]
    fn kinds_are_shown_and_comments_are_hidden() {
        for (text, is_shown) in [
            ("a: {configuration: {apiVersion: ZEBRA/v1}}", true),
            ("pods: [{kind: ZEBRA}]", true),
            ("labels: {psk: ZEBRA}", false),
            ("# docker login -u bob -p ZEBRA\na: b", false),
            ("a: b # for ZEBRA", false),
            ("hostname: a # ZEBRA", false),
            ("a: | # ZEBRA\n  b", false),
            ("a: b\n#ZEBRA", false),
        ] {
            assert_eq!(super::redacted(text).contains("ZEBRA"), is_shown, "{text}");
        }
    }
}
