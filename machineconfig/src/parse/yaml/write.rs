//! Writes documents as YAML. The library defines the text, but it reads each character several times to choose a style.
//! Most documents contain only names and keys in base64, and are written here with the same result.

use serde_json::{Map, Value};
use std::iter::repeat_n;

/// Words that YAML may read as something other than a text.
const RESERVED: [&str; 11] = [
    "y", "n", "yes", "no", "on", "off", "true", "false", "null", "nan", "inf",
];
/// Maximum length of a simple key. Very long keys have another syntax.
const KEY_MAX: usize = 128;

/// Appends a document to `text`.
pub(crate) fn write(text: &mut String, document: &Value) {
    let start = text.len();
    let fields = document.as_object().filter(|fields| !fields.is_empty());
    if fields.and_then(|fields| map(text, fields, 0)).is_none() {
        text.truncate(start);
        text.push_str(&by_library(document));
    }
}

fn by_library(value: &Value) -> String {
    // Keys in base64 stay on the line of their field.
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    // Serializing plain values into memory cannot fail.
    serde_saphyr::to_string_with_options(value, options).unwrap_or_default()
}

/// Appends fields, the first one on the current line. `None` if the library has to write the document.
fn map(text: &mut String, fields: &Map<String, Value>, indent: usize) -> Option<()> {
    for (key, value) in fields {
        if !is_word(key) || key.len() > KEY_MAX {
            return None;
        }
        if text.ends_with('\n') {
            text.extend(repeat_n(' ', indent));
        }
        text.push_str(key);
        match value {
            Value::Object(fields) if !fields.is_empty() => {
                text.push_str(":\n");
                map(text, fields, indent + 2)?;
            }
            Value::Array(items) if !items.is_empty() => {
                text.push_str(":\n");
                list(text, items, indent)?;
            }
            value => {
                text.push_str(": ");
                line(text, value)?;
            }
        }
    }
    Some(())
}

fn list(text: &mut String, items: &[Value], indent: usize) -> Option<()> {
    items.iter().try_for_each(|item| {
        text.extend(repeat_n(' ', indent));
        text.push_str("- ");
        match item {
            Value::Object(fields) if !fields.is_empty() => map(text, fields, indent + 2),
            Value::Array(_) => None,
            item => line(text, item),
        }
    })
}

/// Appends a scalar, an empty map or an empty list, and ends the line. `None` if it needs several lines.
fn line(text: &mut String, value: &Value) -> Option<()> {
    match value {
        Value::String(word) if is_word(word) => text.extend([word.as_str(), "\n"]),
        Value::String(lines) if lines.contains('\n') => return None,
        value => text.push_str(&by_library(value)),
    }
    Some(())
}

/// Whether a text certainly needs no quotes.
fn is_word(text: &str) -> bool {
    let is_plain = |byte: u8| {
        byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.' | b'/' | b'=' | b'_')
    };
    text.starts_with(|first: char| first.is_ascii_alphabetic())
        // Without an early exit, the processor compares many bytes at once.
        && text.bytes().fold(true, |all, byte| all & is_plain(byte))
        && !RESERVED.iter().any(|word| word.eq_ignore_ascii_case(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use serde_json::json;

    fn document() -> impl Strategy<Value = Value> {
        let word = "[a-zA-Z][a-zA-Z0-9+./=_-]{0,6}";
        let special =
            "(?i)y|n|yes|no|on|off|true|false|null|nan|inf|infinity|e1|---|<<|1:20|0x1f|a{130}";
        let key = prop_oneof![20 => word, 1 => special, 1 => "[ -~]{0,3}"];
        let scalar = prop_oneof![
            4 => prop_oneof![word, special, "[ -~\t\né]{0,6}"].prop_map(Value::from),
            1 => any::<Option<bool>>().prop_map(Value::from),
            1 => any::<i64>().prop_map(Value::from),
        ];
        let value = scalar.prop_recursive(4, 24, 3, move |inner| {
            prop_oneof![
                1 => vec(inner.clone(), 0..3).prop_map(Value::from),
                2 => btree_map(key.clone(), inner, 0..4).prop_map(|fields| json!(fields)),
            ]
        });
        btree_map(word, value, 0..3).prop_map(|fields| json!(fields))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        /// [same-input-same-bytes]
        #[test]
        fn the_text_is_that_of_the_library(document in document()) {
            let mut text = String::new();
            write(&mut text, &document);
            prop_assert_eq!(text, by_library(&document));
        }
    }
}
