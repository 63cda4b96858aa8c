//! Finds single values that Talos's validator rejects.
//!
//! The findings refuse no change, because a newer Talos may accept more. They never quote a value,
//! which may be secret.

mod rule;
mod table;

pub(super) use table::API_ROLES;
pub use table::DENIED_API_SERVER_ARGUMENTS;

use super::{Finding, VARIABLE, Weight};
use crate::Allowed;
use crate::config::Document;
use crate::parse::decode::below;
use crate::settings::network::items;
use serde_json::Value;

/// Maximum number of findings in one document, because a list may have thousands of wrong items.
pub(super) const PROBLEMS_MAX: usize = 16;

/// The kinds that Talos parses, but does not validate, if they have `enabled: false`.
const OPTIONAL_COMPONENTS: [&str; 3] = [
    "KubeControllerManagerConfig",
    "KubeProxyConfig",
    "KubeSchedulerConfig",
];

pub(super) fn check(document: &Document, allowed: &Allowed, found: &mut Vec<Finding>) {
    let kind = document.kind();
    let is_disabled = OPTIONAL_COMPONENTS.contains(&kind) && document.value()["enabled"] == false;
    let validated = if is_disabled { &[] } else { table::VALIDATED };
    let rules = validated
        .iter()
        .filter(|(kinds, _)| kinds.contains(&kind))
        .flat_map(|(_, rules)| *rules);
    let prefix = document.id.prefix();
    let findings = rules.flat_map(|(pattern, rule)| {
        values_at(document.value(), pattern, &prefix)
            .into_iter()
            .filter(|(path, value)| !has_variable(value) && !allowed.has(path))
            .filter_map(|(path, value)| {
                let mut finding = Finding::rejected(&format!("{path} {}", rule.problem(value)?));
                if value.is_null() {
                    finding.weight = Weight::Lacking;
                }
                Some(finding)
            })
    });
    found.extend(findings.take(PROBLEMS_MAX));
}

/// Returns the values that a pattern such as `peers[].publicKey` selects, each with its path. A
/// missing field is null, and a missing list has no items.
fn values_at<'a>(document: &'a Value, pattern: &str, prefix: &str) -> Vec<(String, &'a Value)> {
    let mut selected = vec![(prefix.to_owned(), document)];
    for part in pattern.split('.') {
        for (path, value) in std::mem::take(&mut selected) {
            match part.strip_suffix("[]") {
                Some(list) => {
                    let path = below(&path, list);
                    let entries = items(&value[list]).iter().enumerate();
                    selected.extend(entries.map(|(at, item)| (format!("{path}[{at}]"), item)));
                }
                None => selected.push((below(&path, part), &value[part])),
            }
        }
    }
    selected
}

pub(super) fn has_variable(value: &Value) -> bool {
    value.as_str().is_some_and(|text| text.contains(VARIABLE))
}

#[cfg(test)]
mod tests {
    use super::table::VALIDATED;
    use crate::talos::schema::{self, Type};

    /// A misspelled name would never match, or would always be missing.
    #[test]
    fn every_kind_and_field_of_the_tables_exists() {
        for (kinds, rules) in VALIDATED {
            for kind in *kinds {
                for (pattern, _) in *rules {
                    let mut ty = &schema::kind(kind).expect(kind).ty;
                    for part in pattern.split('.') {
                        ty = ty.field(part.trim_end_matches("[]")).expect(pattern);
                        if part.ends_with("[]") {
                            ty = ty.item();
                            assert_ne!(ty, &Type::Any, "{kind}: {pattern}");
                        }
                    }
                }
            }
        }
    }
}
