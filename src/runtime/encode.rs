//! Serializes JSON and YAML so that the output is safe for a terminal and still exact for other
//! programs. Hidden characters, such as control characters, are written with the format's own
//! escapes, so the values do not change.

use ichor_crds::text::is_hidden;
use serde::{Serialize, Serializer};
use serde_json::Value;
use serde_saphyr::{DoubleQuoted, SerializerOptions};

/// Returns indented JSON.
pub fn json(object: &impl Serialize) -> serde_json::Result<String> {
    let text = serde_json::to_string_pretty(object)?;
    Ok(escape(&text, |character| {
        let mut buffer = [0; 2];
        let escapes: Vec<_> = character
            .encode_utf16(&mut buffer)
            .iter()
            .map(|unit| format!("\\u{unit:04x}"))
            .collect();
        escapes.concat()
    }))
}

/// Returns a YAML document.
pub fn yaml(object: &impl Serialize, options: SerializerOptions) -> anyhow::Result<String> {
    let text = serde_saphyr::to_string_with_options(object, options.clone())?;
    // Usually nothing needs an escape. Return the direct output then, because the conversion to a
    // `Value` below loses the order of the fields.
    if !text.contains(needs_escape) {
        return Ok(text);
    }
    let value = serde_json::to_value(object)?;
    let text = serde_saphyr::to_string_with_options(&Quoted(&value), options)?;
    Ok(escape(&text, |character| match u32::from(character) {
        code @ ..=0xffff => format!("\\u{code:04x}"),
        code => format!("\\U{code:08x}"),
    }))
}

fn needs_escape(character: char) -> bool {
    character != '\n' && is_hidden(character)
}

/// Replaces each hidden character with the escape that `write` returns for it.
fn escape(text: &str, write: impl Fn(char) -> String) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if needs_escape(character) {
            escaped.push_str(&write(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Serializes a value with double quotes around each string that has hidden characters. In YAML,
/// only double-quoted strings can contain escapes.
struct Quoted<'a>(&'a Value);

impl Serialize for Quoted<'_> {
    fn serialize<S: Serializer>(&self, target: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::String(text) if text.contains(needs_escape) => {
                DoubleQuoted(text).serialize(target)
            }
            Value::Array(items) => target.collect_seq(items.iter().map(Quoted)),
            Value::Object(fields) => {
                target.collect_map(fields.iter().map(|(key, value)| (key, Quoted(value))))
            }
            other => other.serialize(target),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_characters_are_escaped_and_values_stay_the_same() {
        for (text, in_json, in_yaml) in [
            ("\u{1f469}\u{200d}\u{1f4bb}", r"\u200d", r"\u200d"),
            ("a\u{e0041}", r"a\udb40\udc41", r"a\U000e0041"),
            ("a: \"b\"\n\\\u{202e}c\n", r"\\\u202ec", r"\\\u202ec"),
            ("a:\n\tb\n", r"\tb", r"\tb"),
            ("\u{1b}[2J\u{7f}\r\n", r"\u001b[2J\u007f", r"\e[2J\x7F"),
            (r"\u{202e}", r"\\u{202e}", r"\u{202e}"),
        ] {
            let value = serde_json::json!({"a": [{"b": text}, 1, null], "c": "d\ne\n"});
            let json = json(&value).expect("JSON");
            let yaml = yaml(&value, SerializerOptions::default()).expect("YAML");
            assert!(
                json.contains(in_json) && yaml.contains(in_yaml),
                "{json}\n{yaml}"
            );
            assert!(!json.contains(needs_escape) && !yaml.contains(needs_escape));
            assert_eq!(serde_json::from_str::<Value>(&json).expect("JSON"), value);
            assert_eq!(serde_saphyr::from_str::<Value>(&yaml).expect("YAML"), value);
        }
    }
}
