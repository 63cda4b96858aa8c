//! Writes a schematic byte for byte as the Image Factory does, because its ID is the hash of that
//! text. The text has its fields in a fixed order, four spaces of indentation, no empty fields, and
//! the quoting of Go's YAML library. Ichor compares its own ID with the factory's response before
//! it uses the ID.

use super::Schematic;
use regex::Regex;
use serde_json::Value;
use std::fmt::Write as _;
use std::sync::LazyLock;

const INDENT: usize = 4;

/// Texts that YAML would read as another type without quotes: null, booleans, numbers and dates.
static NON_STRING_PATTERN: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(concat!(
        r"^(|~|null|Null|NULL|true|True|TRUE|false|False|FALSE|y|Y|yes|Yes|YES|n|N|no|No|NO|on|On|ON|off|Off|OFF",
        r"|[-+]?(0x[0-9a-fA-F_]+|0o[0-7_]+|0b[01_]+|\.(inf|Inf|INF))|\.(nan|NaN|NAN)",
        r"|[-+]?(\.[0-9]+|[0-9][0-9_]*(\.[0-9_]*)?)([eE][-+]?[0-9]+)?",
        r"|[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+(\.[0-9_]*)?|[0-9]{4}-[0-9]{1,2}-[0-9]{1,2})$"
    ))
    .ok()
});

/// A YAML value whose maps keep the order of their fields.
enum Node {
    Value(Value),
    Map(Vec<(String, Node)>),
}

/// Returns the canonical text of a schematic.
pub(super) fn text(schematic: &Schematic) -> String {
    let overlay = schematic.overlay.clone().unwrap_or_default();
    let custom = schematic.customization.clone().unwrap_or_default();
    let secure_boot = custom.secureboot.unwrap_or_default();
    let mut root = without_empty([("owner", to_node(schematic.owner.clone()))]);
    let options = Value::from_iter(overlay.options.unwrap_or_default());
    let options = without_empty([("options", to_node(options))]);
    if !(overlay.image.is_empty() && overlay.name.is_empty() && options.is_empty()) {
        let mut fields = vec![
            ("image".to_owned(), to_node(overlay.image)),
            ("name".to_owned(), to_node(overlay.name)),
        ];
        fields.extend(options);
        root.push(("overlay".to_owned(), Node::Map(fields)));
    }
    let extensions = without_empty([("officialExtensions", to_node(schematic.extensions()))]);
    let secure_boot = without_empty([
        ("enrollKeys", to_node(secure_boot.enroll_keys)),
        (
            "includeWellKnownCertificates",
            to_node(secure_boot.include_well_known_certificates),
        ),
    ]);
    let sector_size = custom.disk_image.unwrap_or_default().sector_size;
    let disk_image = without_empty([("sectorSize", to_node(sector_size))]);
    let customization = without_empty([
        ("extraKernelArgs", to_node(schematic.kernel_arguments())),
        ("systemExtensions", Node::Map(extensions)),
        (
            "bootloader",
            to_node(custom.bootloader.filter(|bootloader| bootloader != "none")),
        ),
        ("secureboot", Node::Map(secure_boot)),
        ("diskImage", Node::Map(disk_image)),
    ]);
    root.push(("customization".to_owned(), Node::Map(customization)));
    let mut text = String::new();
    write_map(&mut text, &root, 0);
    text
}

/// Converts a JSON value, and sorts the keys of its maps.
fn to_node(value: impl Into<Value>) -> Node {
    match value.into() {
        Value::Object(fields) => {
            let mut fields: Vec<_> = fields.into_iter().collect();
            fields.sort_by(|(left, _), (right, _)| left.cmp(right));
            Node::Map(
                fields
                    .into_iter()
                    .map(|(key, field)| (key, to_node(field)))
                    .collect(),
            )
        }
        other => Node::Value(other),
    }
}

/// Drops the fields that have a zero value, like `omitempty` in Go.
fn without_empty<const N: usize>(fields: [(&str, Node); N]) -> Vec<(String, Node)> {
    let is_empty = |node: &Node| match node {
        Node::Map(fields) => fields.is_empty(),
        Node::Value(Value::Array(items)) => items.is_empty(),
        Node::Value(value) => value.is_null() || *value == false || *value == 0 || *value == "",
    };
    fields
        .into_iter()
        .filter(|(_, node)| !is_empty(node))
        .map(|(key, node)| (key.to_owned(), node))
        .collect()
}

fn write_map(out: &mut String, fields: &[(String, Node)], indent: usize) {
    let margin = " ".repeat(indent);
    let inner = indent + INDENT;
    for (key, node) in fields {
        let _ = write!(out, "{margin}{}:", string_scalar(key, inner));
        match node {
            Node::Map(fields) if fields.is_empty() => out.push_str(" {}\n"),
            Node::Map(fields) => {
                out.push('\n');
                write_map(out, fields, inner);
            }
            Node::Value(Value::Array(items)) if !items.is_empty() => {
                out.push('\n');
                for item in items {
                    let _ = writeln!(out, "{:inner$}- {}", "", scalar(item, inner + 2));
                }
            }
            Node::Value(value) => {
                let _ = writeln!(out, " {}", scalar(value, inner));
            }
        }
    }
}

fn scalar(value: &Value, indent: usize) -> String {
    match value {
        Value::String(text) => string_scalar(text, indent),
        other => other.to_string(),
    }
}

/// Formats a string as a YAML scalar: double-quoted, as a literal block, single-quoted or plain.
fn string_scalar(text: &str, indent: usize) -> String {
    let has_control = text
        .chars()
        .any(|character| character.is_control() && character != '\n');
    let has_space_at_line_end =
        text.contains('\n') && (text.contains(" \n") || text.ends_with(' '));
    let looks_like_non_string = NON_STRING_PATTERN
        .as_ref()
        .is_some_and(|pattern| pattern.is_match(text));
    if has_control || has_space_at_line_end || looks_like_non_string {
        Value::from(text).to_string()
    } else if text.contains('\n') {
        literal_block(text, indent)
    } else if needs_quotes(text) {
        format!("'{}'", text.replace('\'', "''"))
    } else {
        text.to_owned()
    }
}

/// Formats a text of several lines as a literal block (`|`).
fn literal_block(text: &str, indent: usize) -> String {
    let (chomping, body) = match text.strip_suffix('\n') {
        None => ("-", text),
        Some(body) if body.is_empty() || body.ends_with('\n') => ("+", body),
        Some(body) => ("", body),
    };
    let mut out = if text.starts_with([' ', '\n']) {
        format!("|{INDENT}{chomping}")
    } else {
        format!("|{chomping}")
    };
    for line in body.split('\n') {
        let margin = if line.is_empty() { 0 } else { indent };
        let _ = write!(out, "\n{:margin$}{line}", "");
    }
    out
}

/// Whether YAML would read a part of the text as its own syntax.
fn needs_quotes(text: &str) -> bool {
    let starts_with_indicator = text
        .starts_with(|character| " #,[]{}&*!|>'\"%@`".contains(character))
        || ["-", "?"].contains(&text)
        || ["- ", "? ", "---", "..."]
            .iter()
            .any(|prefix| text.starts_with(prefix));
    starts_with_indicator
        || text.ends_with([' ', ':'])
        || text.contains(": ")
        || text.contains(" #")
}
