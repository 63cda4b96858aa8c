//! Finds labels, annotations and taints for the Kubernetes Node that Talos rejects
//! (`pkg/machinery/labels/validate.go`).

use super::{Finding, shown};
use crate::config::Document;
use crate::talos::schema::MAIN;
use ichor_crds::is_object_name;

/// A function that validates a value, and a description of the valid values.
type Rule = (fn(&str) -> bool, &'static str);

const LABEL: Rule = (
    is_label_value,
    "at most 63 letters, digits, \"-\", \"_\" and \".\", starting and ending with a letter or digit",
);
const TAINT: Rule = (
    is_taint,
    "EFFECT or VALUE:EFFECT, with NoSchedule, PreferNoSchedule or NoExecute",
);
/// An annotation may have any value.
const ANNOTATION: Rule = (|_| true, "");

/// The maps to check: the kind of the document, the path of the map, and the rule for its values.
const FIELDS: [(&str, &str, Rule); 6] = [
    (MAIN, "machine.nodeLabels", LABEL),
    (MAIN, "machine.nodeAnnotations", ANNOTATION),
    (MAIN, "machine.nodeTaints", TAINT),
    ("KubeNodeConfig", "labels", LABEL),
    ("KubeNodeConfig", "annotations", ANNOTATION),
    ("KubeNodeConfig", "taints", TAINT),
];

pub(super) fn check(document: &Document, found: &mut Vec<Finding>) {
    let fields = FIELDS.iter().filter(|(kind, ..)| *kind == document.kind());
    for (_, field, (is_valid, expected)) in fields {
        let entries = super::at(document.value(), field).and_then(|map| map.as_object());
        for (key, value) in entries.into_iter().flatten() {
            let problem = if !is_label_key(key) {
                "is not a valid key; use at most 63 letters, digits, \"-\", \"_\" and \".\", optionally after a DNS name and \"/\"".to_owned()
            } else if !is_valid(value.as_str().unwrap_or_default()) {
                format!("has an invalid value; use {expected}")
            } else {
                continue;
            };
            let place = document.id.prefix();
            let key = shown(key);
            found.push(Finding::invalid(format!("{place}{field}: {key} {problem}")));
        }
    }
}

/// Whether Kubernetes and Talos accept the key of a label, an annotation or a taint.
pub fn is_label_key(key: &str) -> bool {
    match key.split_once('/') {
        Some((prefix, name)) => is_object_name(prefix) && is_label_name(name),
        None => is_label_name(key),
    }
}

/// Whether Kubernetes and Talos accept the value of a label or a taint.
pub fn is_label_value(value: &str) -> bool {
    value.is_empty() || is_label_name(value)
}

fn is_taint(text: &str) -> bool {
    let (value, effect) = text.split_once(':').unwrap_or(("", text));
    is_label_value(value) && matches!(effect, "NoSchedule" | "PreferNoSchedule" | "NoExecute")
}

/// Whether a text has 1 to 63 letters, digits, `-`, `_` and `.`, and starts and ends with a letter
/// or a digit.
fn is_label_name(word: &str) -> bool {
    let is_inner = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    let is_edge = |letter: char| letter.is_ascii_alphanumeric();
    word.len() <= 63
        && word.starts_with(is_edge)
        && word.ends_with(is_edge)
        && word.chars().all(is_inner)
}
