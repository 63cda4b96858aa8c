//! Reads patches with `${VARIABLES}`, which Flux or envsubst replace later.

use ichor_machineconfig::{Allowed, Error, Patch};
use std::collections::HashMap;
use std::ops::Range;

/// The number of forms, such as an address or a number, in which [`example_value`] can return a
/// value.
const FORMS: usize = 5;

/// A patch before and after its migration.
pub(super) struct PatchPair {
    pub before: Patch,
    pub after: Patch,
}

/// One of the two texts of a patch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Before,
    After,
}

/// Why one of the two texts of a patch is invalid.
pub(super) struct ParseError {
    pub side: Side,
    pub error: Error,
}

/// Parses a patch before and after its migration.
///
/// If a text is invalid and the patch has variables, each variable is replaced with an example
/// value, which is the same in both texts. After a type error, a variable on that line gets its
/// next form of value, until both texts are valid or no form is left.
pub(super) fn parse(before: &str, after: &str, allowed: &Allowed) -> Result<PatchPair, ParseError> {
    let mut result = parse_both(before, after, allowed);
    if result.is_ok() || !before.contains("${") {
        return result;
    }
    let mut forms = HashMap::<&str, usize>::new();
    loop {
        let value = |name: &str| example_value(name, forms.get(name).copied().unwrap_or_default());
        result = parse_both(
            &replace_variables(before, value),
            &replace_variables(after, value),
            allowed,
        );
        let Err(ParseError {
            side,
            error: Error::WrongType { line, .. },
        }) = &result
        else {
            return result;
        };
        let text = match side {
            Side::Before => before,
            Side::After => after,
        };
        let line = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
        let mut names = variable_ranges(line).map(|range| &line[range]);
        let Some(name) = names.find(|name| forms.get(name).is_none_or(|form| form + 1 < FORMS))
        else {
            return result;
        };
        *forms.entry(name).or_default() += 1;
    }
}

fn parse_both(before: &str, after: &str, allowed: &Allowed) -> Result<PatchPair, ParseError> {
    let parse_side = |text: &str, side: Side| {
        Patch::parse_allowing(text, allowed).map_err(|error| ParseError { side, error })
    };
    let old = parse_side(before, Side::Before)?;
    let new = if before == after {
        old.clone()
    } else {
        parse_side(after, Side::After)?
    };
    Ok(PatchPair {
        before: old,
        after: new,
    })
}

/// Returns an example value for a variable. The value depends on the name, so that the proof
/// notices if two variables change places.
fn example_value(name: &str, form: usize) -> String {
    // A simple hash of the name, small enough for the last byte of an IPv4 address.
    let number = name
        .bytes()
        .fold(0, |sum, byte| (sum * 31 + u32::from(byte)) % 251);
    match form {
        0 => format!("192.0.2.{number}"),
        1 => (number + 1).to_string(),
        2 => "true".to_owned(),
        3 => format!("192.0.2.{number}/32"),
        _ => format!("{number}s"),
    }
}

/// Replaces each variable with a word of the same length, which is valid YAML everywhere.
pub(super) fn mask_variables(text: &str) -> String {
    replace_variables(text, |name| "x".repeat(name.len()))
}

/// Replaces each variable with what `value` returns for its whole `${NAME}`.
fn replace_variables(text: &str, value: impl Fn(&str) -> String) -> String {
    let mut result = String::new();
    let mut end = 0;
    for range in variable_ranges(text) {
        result.push_str(&text[end..range.start]);
        end = range.end;
        result.push_str(&value(&text[range]));
    }
    result + &text[end..]
}

/// Returns the byte ranges of the variables, including `${` and `}`.
fn variable_ranges(text: &str) -> impl Iterator<Item = Range<usize>> {
    text.match_indices("${").filter_map(|(start, _)| {
        let end = start + 2 + text[start + 2..].find(['}', '$', '\n'])?;
        text[end..].starts_with('}').then_some(start..end + 1)
    })
}
