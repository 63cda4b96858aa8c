//! Finds the line of the file that a message about `spec.patch` refers to.
//!
//! Admission returns only texts, and counts lines from the start of the patch. So this module asks
//! the parser for the same problems, which have their lines as numbers. Nothing here depends on the
//! wording of a message [prose-decides-nothing].

use super::document::Document;
use ichor_core::config::patch_text::{describe_empty_item, shorten_error};
use ichor_crds::ALLOW_UNKNOWN;
use ichor_machineconfig::{Allowed, Error, Patch, Typos};

/// A message, and the line of the file at which it is reported.
pub(super) struct Located {
    pub(super) line: usize,
    pub(super) text: String,
}

/// Locates a message. If it has a line of the patch, the result has the line of the file instead.
pub(super) fn locate(document: &Document, message: &str) -> Option<Located> {
    let patch = document.value["spec"]["patch"].as_str()?;
    let allowed = document.value["metadata"]["annotations"][ALLOW_UNKNOWN]
        .as_str()
        .map_or_default(Allowed::named);
    [
        Typos::of(patch).first(),
        Patch::parse_allowing(patch, &allowed).err(),
    ]
    .into_iter()
    .flatten()
    .find_map(|error| at_error(document, error, message))
    .or_else(|| at_empty_item(document, patch, message))
    .or_else(|| at_setting(document, message))
}

fn at_error(document: &Document, mut error: Error, message: &str) -> Option<Located> {
    let in_patch = error.to_string();
    let number = error.line_mut()?;
    let line = document.file_line_of_patch_line(*number)?;
    *number = line;
    let in_file = error.to_string();
    let text = replace(message, &in_patch, &in_file)
        .or_else(|| replace(message, &shorten_error(&in_patch), &shorten_error(&in_file)))?;
    Some(Located { line, text })
}

fn at_empty_item(document: &Document, patch: &str, message: &str) -> Option<Located> {
    let in_patch = Typos::empty_item(patch)?;
    let line = document.file_line_of_patch_line(in_patch)?;
    let text = replace(
        message,
        &describe_empty_item(in_patch),
        &describe_empty_item(line),
    )?;
    Some(Located { line, text })
}

/// Locates a message at the first setting of the patch whose path it quotes.
fn at_setting(document: &Document, message: &str) -> Option<Located> {
    let line = message
        .split_whitespace()
        .map(|word| word.trim_matches([':', ',', ';', '"']))
        .filter(|word| word.contains('.'))
        .find_map(|field| document.file_line_of_patch_field(field))?;
    Some(Located {
        line,
        text: message.to_owned(),
    })
}

/// Replaces the text of a problem. Returns `None` if the message is about something else.
fn replace(message: &str, old: &str, new: &str) -> Option<String> {
    let (before, after) = message.split_once(old)?;
    Some(format!("{before}{new}{after}"))
}
