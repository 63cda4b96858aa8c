//! YAML as a tree of nodes with limits. It keeps what Go's decoder requires: the text of every scalar, and whether it
//! was quoted. A generic value is not enough: in an image tag, Talos reads `1.10` as text and not as the number 1.1.

mod build;
mod write;

pub(crate) use build::{events, parse};
pub(crate) use write::write;

use crate::parse::limits::MAP;
use serde_json::{Map, Number, Value};

/// A node with its start line.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub line: usize,
    pub data: Data,
}

#[derive(Clone, Debug)]
pub(crate) enum Data {
    Scalar { text: String, plain: bool },
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

/// The value of a scalar without a known type.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Resolved {
    Null,
    Bool(bool),
    Number(Number),
    Text,
}

impl Resolved {
    /// A whole number within limits. `5.0` is one too.
    pub fn integer(&self, min: i64, max: u64) -> Option<Number> {
        let Resolved::Number(number) = self else {
            return None;
        };
        let whole = number
            .as_i128()
            .or_else(|| number.as_f64().and_then(whole))?;
        if whole < i128::from(min) || whole > i128::from(max) {
            return None;
        }
        u64::try_from(whole)
            .map(Number::from)
            .or_else(|_| i64::try_from(whole).map(Number::from))
            .ok()
    }
}

#[allow(
    clippy::cast_possible_truncation,
    reason = "a whole number below 2^64 fits"
)]
fn whole(number: f64) -> Option<i128> {
    (number.fract() == 0.0 && number.abs() < 18_446_744_073_709_551_616.0).then_some(number as i128)
}

impl Node {
    pub fn is_null(&self) -> bool {
        self.resolved() == Some(Resolved::Null)
    }

    pub fn get(&self, key: &str) -> Option<&Self> {
        let Data::Map(entries) = &self.data else {
            return None;
        };
        entries.iter().find(|(name, _)| name == key).map(|it| &it.1)
    }

    /// The text of a scalar, whatever its type.
    pub fn text(&self) -> Option<&str> {
        match &self.data {
            Data::Scalar { text, .. } => Some(text),
            _ => None,
        }
    }

    /// The value of a scalar; `None` for lists and maps.
    pub fn resolved(&self) -> Option<Resolved> {
        match &self.data {
            Data::Scalar { text, plain: true } => Some(resolve(text)),
            Data::Scalar { .. } => Some(Resolved::Text),
            _ => None,
        }
    }

    /// Converts the node to a value without type information.
    pub fn to_value(&self) -> Value {
        match &self.data {
            Data::Scalar { text, .. } => match self.resolved() {
                Some(Resolved::Null) => Value::Null,
                Some(Resolved::Bool(flag)) => flag.into(),
                Some(Resolved::Number(number)) => number.into(),
                _ => text.clone().into(),
            },
            Data::List(items) => items.iter().map(Self::to_value).collect(),
            Data::Map(entries) => {
                let fields = entries.iter().map(|(k, v)| (k.clone(), v.to_value()));
                Value::Object(fields.collect::<Map<_, _>>())
            }
        }
    }

    /// Converts a value to a node, as if it had been written as YAML.
    pub fn from_value(value: &Value) -> Self {
        let scalar = |text: String, plain| Data::Scalar { text, plain };
        let data = match value {
            Value::String(text) => scalar(text.clone(), false),
            Value::Array(items) => Data::List(items.iter().map(Self::from_value).collect()),
            Value::Object(fields) => {
                let entries = fields.iter().map(|(k, v)| (k.clone(), Self::from_value(v)));
                Data::Map(entries.collect())
            }
            other => scalar(other.to_string(), true),
        };
        Self { line: 0, data }
    }

    /// Size of the text in bytes, including keys.
    pub fn bytes(&self) -> usize {
        match &self.data {
            Data::Scalar { text, .. } => text.len(),
            Data::List(items) => items.iter().map(Self::bytes).sum(),
            Data::Map(entries) => entries.iter().map(|(k, v)| k.len() + v.bytes()).sum(),
        }
    }

    /// Number of nodes (maps as in [`MAP`]) and depth of the tree; `None` if there are too many nodes.
    pub fn measure(&self, allowed: usize) -> Option<(usize, usize)> {
        let has_entries = matches!(&self.data, Data::Map(entries) if !entries.is_empty());
        let mut sum = (if has_entries { 1 + MAP } else { 1 }, 1);
        let mut add = |node: &Self| -> Option<()> {
            let (nodes, depth) = node.measure(allowed.checked_sub(sum.0)?)?;
            sum = (sum.0 + nodes, sum.1.max(depth + 1));
            Some(())
        };
        match &self.data {
            Data::Scalar { .. } => {}
            Data::List(items) => items.iter().try_for_each(&mut add)?,
            Data::Map(entries) => entries.iter().try_for_each(|(_, node)| add(node))?,
        }
        (sum.0 <= allowed).then_some(sum)
    }
}

/// Interprets an unquoted scalar like Go's decoder: only `true` and `false` are booleans, a leading zero means octal,
/// underscores in numbers are ignored, and there are no base 60 numbers.
pub(crate) fn resolve(text: &str) -> Resolved {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Resolved::Null,
        "true" | "True" | "TRUE" => return Resolved::Bool(true),
        "false" | "False" | "FALSE" => return Resolved::Bool(false),
        _ => {}
    }
    if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) {
        return Resolved::Text;
    }
    let plain = text.replace('_', "");
    integer(&plain)
        .or_else(|| float(if text.starts_with('.') { text } else { &plain }))
        .map_or(Resolved::Text, Resolved::Number)
}

fn integer(text: &str) -> Option<Number> {
    let (negative, digits) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let lower = digits.to_ascii_lowercase();
    let (radix, digits) = [("0x", 16), ("0o", 8), ("0b", 2)]
        .into_iter()
        .find_map(|(prefix, radix)| lower.strip_prefix(prefix).map(|rest| (radix, rest)))
        .unwrap_or(match lower.strip_prefix('0') {
            Some(rest) if !rest.is_empty() => (8, rest),
            _ => (10, lower.as_str()),
        });
    if digits.starts_with(['+', '-']) {
        return None;
    }
    if negative {
        return i64::from_str_radix(&format!("-{digits}"), radix)
            .ok()
            .map(Number::from);
    }
    u64::from_str_radix(digits, radix).ok().map(Number::from)
}

fn float(text: &str) -> Option<Number> {
    let body = text.strip_prefix(['+', '-']).unwrap_or(text);
    let shaped = body.starts_with(|c: char| c.is_ascii_digit() || c == '.')
        && body.contains(|c: char| c.is_ascii_digit())
        && body
            .chars()
            .all(|c| c.is_ascii_digit() || "+-.eE".contains(c));
    // No field of a configuration accepts infinities or NaN, and neither does JSON.
    shaped
        .then(|| text.parse().ok().and_then(Number::from_f64))
        .flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::limits::MAX_NODES;

    /// Follows go-yaml for plain scalars, especially booleans and octal numbers.
    #[test]
    fn plain_scalars_are_read_as_in_go() {
        for (text, want) in [
            ("yes", Resolved::Text),
            ("on", Resolved::Text),
            ("True", Resolved::Bool(true)),
            ("tRue", Resolved::Text),
            ("~", Resolved::Null),
            ("", Resolved::Null),
            ("0644", Resolved::Number(420.into())),
            ("0o644", Resolved::Number(420.into())),
            ("0x1F", Resolved::Number(31.into())),
            ("0b101", Resolved::Number(5.into())),
            ("-0x10", Resolved::Number((-16).into())),
            ("089", Resolved::Number(Number::from_f64(89.0).unwrap())),
            ("1_000", Resolved::Number(1000.into())),
            ("+5", Resolved::Number(5.into())),
            ("18446744073709551615", Resolved::Number(u64::MAX.into())),
            ("1.5", Resolved::Number(Number::from_f64(1.5).unwrap())),
            (".5", Resolved::Number(Number::from_f64(0.5).unwrap())),
            ("1e3", Resolved::Number(Number::from_f64(1000.0).unwrap())),
            ("1:30", Resolved::Text),
            ("1.2.3", Resolved::Text),
            ("10.0.0.1", Resolved::Text),
            ("--5", Resolved::Text),
            ("-", Resolved::Text),
            (".", Resolved::Text),
            ("2026-11-30", Resolved::Text),
        ] {
            assert_eq!(resolve(text), want, "{text}");
        }
    }

    #[test]
    fn merge_keys_add_missing_entries() {
        let nodes = parse("a: &a {x: 1, y: 2}\nb: {y: 3, <<: *a}\n", MAX_NODES).unwrap();
        let value = nodes[0].to_value();
        assert_eq!(value["b"], serde_json::json!({"x": 1, "y": 3}));
    }
}
