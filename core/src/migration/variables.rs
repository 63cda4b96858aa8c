//! Reads patches with `${VARIABLES}`, which Flux or envsubst replace later.

use ichor_machineconfig::{Allowed, Error, Patch};
use std::collections::HashMap;
use std::ops::Range;

/// The number of forms in [`example`].
const FORMS: usize = 5;

/// Parses a patch before and after its move. If a variable is not valid in its place, each gets an example value that is valid in both texts.
pub(super) fn parse(texts: [&str; 2], allowed: &Allowed) -> Result<[Patch; 2], (usize, Error)> {
    let mut forms = HashMap::<&str, usize>::new();
    let mut result = parse_both(texts.map(str::to_owned), allowed);
    if result.is_ok() || !texts[0].contains("${") {
        return result;
    }
    loop {
        let value = |name: &str| example(name, forms.get(name).copied().unwrap_or_default());
        result = parse_both(texts.map(|it| replaced(it, value)), allowed);
        let Err((which, Error::WrongType { line, .. })) = &result else {
            return result;
        };
        let line = texts[*which].lines().nth(line.saturating_sub(1));
        let line = line.unwrap_or_default();
        let mut names = places(line).map(|it| &line[it]);
        let Some(name) = names.find(|it| forms.get(it).is_none_or(|form| form + 1 < FORMS)) else {
            return result;
        };
        *forms.entry(name).or_default() += 1;
    }
}

fn parse_both(
    [before, after]: [String; 2],
    allowed: &Allowed,
) -> Result<[Patch; 2], (usize, Error)> {
    let old = Patch::parse_allowing(&before, allowed).map_err(|error| (0, error))?;
    if before == after {
        return Ok([old.clone(), old]);
    }
    Ok([
        old,
        Patch::parse_allowing(&after, allowed).map_err(|error| (1, error))?,
    ])
}

/// Returns a value that depends on the name, so that the proof notices if two variables change places.
fn example(name: &str, form: usize) -> String {
    let number = name
        .bytes()
        .fold(0, |sum, it| (sum * 31 + u32::from(it)) % 251);
    match form {
        0 => format!("192.0.2.{number}"),
        1 => (number + 1).to_string(),
        2 => "true".to_owned(),
        3 => format!("192.0.2.{number}/32"),
        _ => format!("{number}s"),
    }
}

/// Replaces each variable with a word of the same length, which is valid YAML everywhere.
pub(super) fn blanked(text: &str) -> String {
    replaced(text, |name| "x".repeat(name.len()))
}

fn replaced(text: &str, value: impl Fn(&str) -> String) -> String {
    let (mut result, mut end) = (String::new(), 0);
    for place in places(text) {
        result.push_str(&text[end..place.start]);
        end = place.end;
        result.push_str(&value(&text[place]));
    }
    result + &text[end..]
}

/// Returns the places of the variables, with their brackets.
fn places(text: &str) -> impl Iterator<Item = Range<usize>> {
    text.match_indices("${").filter_map(|(start, _)| {
        let end = start + 2 + text[start + 2..].find(['}', '$', '\n'])?;
        text[end..].starts_with('}').then_some(start..end + 1)
    })
}
