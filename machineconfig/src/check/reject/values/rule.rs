//! The requirements that Talos has for a single value.

use crate::check::reject::{VARIABLE, printable};
use crate::parse::leaf;
use crate::parse::yaml::Resolved;
use crate::settings::network::items;
use crate::talos::schema::{Leaf, Type};
use serde_json::Value;
use std::collections::HashSet;

/// A requirement for a value. A missing value meets all of them except [`Rule::Required`].
#[derive(Clone, Copy)]
pub(super) enum Rule {
    /// The value exists, and is neither empty nor zero.
    Required,
    /// A text in one of Talos's formats.
    Format(Leaf),
    /// A duration that is zero, or has at least this number of seconds.
    Seconds(i64),
    /// A whole number from the first to the second.
    Range(i64, i64),
    /// One of these texts, or an empty one.
    OneOf(&'static [&'static str]),
    /// A URL with one of these schemes.
    Scheme(&'static [&'static str]),
    /// A text that is empty or passes a test, with a description of such texts.
    Text(fn(&str) -> bool, &'static str),
    /// A map whose keys pass a test, with a description of such keys.
    Keys(fn(&str) -> bool, &'static str),
    /// A map without keys that pass a test, with the remedy for such a key.
    DeniedKeys(fn(&str) -> bool, &'static str),
    /// A list whose items differ in this field.
    Unique(&'static str),
    /// A list of ports and ascending ranges that do not overlap.
    DisjointPorts,
}

impl Rule {
    /// Returns what is wrong with a value, as the rest of a sentence that starts with its path.
    pub(super) fn problem(self, value: &Value) -> Option<String> {
        if value.is_null() && !matches!(self, Self::Required) {
            return None;
        }
        let text = value.as_str().unwrap_or_default();
        let mut keys = value.as_object().into_iter().flat_map(|map| map.keys());
        match self {
            Self::Required => is_empty(value).then(|| "is required".to_owned()),
            Self::Format(format) => leaf::read(format, &Resolved::Text, text)
                .is_none()
                .then(|| format!("must be {}", leaf::expected(&Type::Leaf(format)))),
            Self::Seconds(least) => duration_problem(text, least),
            Self::Range(min, max) => {
                let fits = value
                    .as_i64()
                    .is_some_and(|number| (min..=max).contains(&number));
                (!fits).then(|| format!("must be from {min} to {max}"))
            }
            Self::OneOf(names) => (!text.is_empty() && !names.contains(&text))
                .then(|| format!("must be {}", names.join(" or "))),
            Self::Scheme(schemes) => {
                let scheme = text.split("://").next().unwrap_or_default().to_lowercase();
                (!text.is_empty() && !schemes.contains(&scheme.as_str()))
                    .then(|| format!("must start with {}://", schemes.join(":// or ")))
            }
            Self::Text(is_valid, expected) => {
                (!text.is_empty() && !is_valid(text)).then(|| format!("must be {expected}"))
            }
            Self::Keys(is_valid, expected) => {
                let fits =
                    value.is_object() && keys.all(|key| is_valid(key) || key.contains(VARIABLE));
                (!fits).then(|| format!("may have only {expected}"))
            }
            Self::DeniedKeys(is_denied, remedy) => {
                let key = printable(keys.find(|key| is_denied(key))?);
                Some(format!("may not have {key}; {remedy}"))
            }
            Self::Unique(field) => {
                let mut seen = HashSet::new();
                items(value)
                    .iter()
                    .any(|item| !seen.insert(item[field].as_str()))
                    .then(|| format!("may not have two items with the same {field}"))
            }
            Self::DisjointPorts => has_overlap(items(value))
                .then(|| "must have ascending ranges, and no port twice".to_owned()),
        }
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(_) => false,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

fn duration_problem(text: &str, least_seconds: i64) -> Option<String> {
    // A text that is no duration has its own finding.
    let nanoseconds = leaf::duration(text)?;
    (nanoseconds != 0 && nanoseconds < least_seconds * 1_000_000_000)
        .then(|| format!("must be at least {least_seconds}s"))
}

fn has_overlap(ports: &[Value]) -> bool {
    let mut ranges: Vec<_> = ports.iter().filter_map(port_range).collect();
    ranges.sort_unstable();
    ranges.iter().any(|(low, high)| low > high)
        || ranges
            .iter()
            .zip(ranges.iter().skip(1))
            .any(|((_, end), (next_start, _))| next_start <= end)
}

/// Returns the first and the last port of `80` or `80-90`.
fn port_range(value: &Value) -> Option<(u64, u64)> {
    if let Some(port) = value.as_u64() {
        return Some((port, port));
    }
    let (low, high) = value.as_str()?.split_once('-')?;
    Some((low.parse().ok()?, high.parse().ok()?))
}
