//! Finds typos that leave a text valid YAML, but change its structure.
//!
//! Talos and Helm accept such typos without a warning, and Ichor tolerates them in stored objects.
//! Admission and the command line reject them in new texts [refuse-likely-typos].

use crate::Error;
use crate::parse::yaml;
use granit_parser::{Event, ScalarStyle, StructureStyle};
use std::collections::HashSet;

/// The typos in a text. There is no `Debug`, because a typo may contain part of a password.
#[derive(Default)]
pub struct Typos(Vec<Typo>);

struct Typo {
    cause: Cause,
    line: usize,
    /// The key or the value with the mistake.
    text: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// `{password: green,tiger}` has the password `green`, and the key `tiger`.
    KeyWithoutValue,
    /// YAML treats a no-break space like a letter, so it neither indents a line nor ends a key.
    NoBreakSpace,
}

/// A list or map that is not closed yet.
#[derive(Default)]
struct OpenCollection {
    is_flow_map: bool,
    /// The key whose value follows, with its line.
    key: Option<(usize, String)>,
}

impl Typos {
    /// Finds the typos in all documents of a text. Invalid YAML has no typos, because parsing
    /// reports its error anyway.
    pub fn of(text: &str) -> Self {
        // A typo needs a flow map or an unusual space. Most texts have neither, and checking for
        // them is much faster than parsing.
        if !text.contains(|letter| letter == '{' || is_non_ascii_space(letter)) {
            return Self::default();
        }
        Self(find_typos(text).unwrap_or_default())
    }

    /// Returns an error for the first typo. The error names the line, but quotes nothing from the
    /// text.
    pub fn first(&self) -> Option<Error> {
        self.0.first().map(Typo::error)
    }

    /// Like [`Self::first`], but skips typos that an earlier version of the text already had, even
    /// if they have moved to another line.
    pub fn first_added(&self, earlier: &Self) -> Option<Error> {
        let known: HashSet<&str> = earlier.0.iter().map(|typo| typo.text.as_str()).collect();
        let added = self
            .0
            .iter()
            .find(|typo| !known.contains(typo.text.as_str()));
        added.map(Typo::error)
    }

    /// Returns the line of the first list item without a value. This happens, for example, when
    /// Flux replaces a variable with nothing.
    ///
    /// Talos drops such an item, or reads it as an empty value. Some users intend that, so an empty
    /// item does not count as a typo.
    pub fn empty_item(text: &str) -> Option<usize> {
        // An empty item needs a line that ends with a dash. Most texts have none, and checking for
        // it is much faster than parsing.
        let ends_with_dash = |line: &str| {
            line.split('#')
                .next()
                .is_some_and(|code| code.trim_end().ends_with('-') && !code.contains("---"))
        };
        if !text.lines().any(ends_with_dash) {
            return None;
        }
        // For each collection that is still open: whether it is a list.
        let mut are_lists = Vec::new();
        for next in yaml::events(text) {
            let (event, span) = next.ok()?;
            match &event {
                Event::SequenceStart(..) => are_lists.push(true),
                Event::MappingStart(..) => are_lists.push(false),
                Event::SequenceEnd | Event::MappingEnd => drop(are_lists.pop()),
                // The parser reports a value that was left out as "~".
                Event::Scalar(value, ScalarStyle::Plain, ..)
                    if are_lists.last() == Some(&true)
                        && value == "~"
                        && span.slice(text) != Some("~") =>
                {
                    return Some(span.start.line());
                }
                _ => {}
            }
        }
        None
    }

    /// The keys that are probably parts of values.
    pub(crate) fn stray_keys(self) -> impl Iterator<Item = String> {
        self.0
            .into_iter()
            .filter(|typo| typo.cause == Cause::KeyWithoutValue)
            .map(|typo| typo.text)
    }
}

impl Typo {
    fn error(&self) -> Error {
        let line = self.line;
        match self.cause {
            Cause::KeyWithoutValue => Error::KeyWithoutValue { line },
            Cause::NoBreakSpace => Error::NoBreakSpace { line },
        }
    }
}

/// Returns the typos in a text, or `None` if the text is not valid YAML.
fn find_typos(text: &str) -> Option<Vec<Typo>> {
    let mut found = Vec::new();
    let mut open: Vec<OpenCollection> = Vec::new();
    for next in yaml::events(text) {
        let (event, span) = next.ok()?;
        let line = span.start.line();
        let mut scalar = "";
        let mut is_omitted = false;
        match &event {
            Event::SequenceStart(..) => {
                open.push(OpenCollection::default());
                continue;
            }
            Event::MappingStart(style, ..) => {
                let is_flow_map = *style == StructureStyle::Flow;
                open.push(OpenCollection {
                    is_flow_map,
                    key: None,
                });
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => drop(open.pop()),
            Event::Scalar(value, style, ..) => {
                let is_plain = *style == ScalarStyle::Plain;
                scalar = value;
                // The parser reports a value that was left out as "~".
                is_omitted = is_plain && scalar == "~" && span.slice(text) != Some("~");
                if is_plain && scalar.contains(is_non_ascii_space) {
                    found.push(Typo {
                        cause: Cause::NoBreakSpace,
                        line,
                        text: scalar.to_owned(),
                    });
                }
            }
            Event::Alias(_) => {}
            _ => continue,
        }
        // The event has completed a key, a value or an item.
        let Some(map) = open.last_mut().filter(|parent| parent.is_flow_map) else {
            continue;
        };
        match map.key.take() {
            None => map.key = Some((line, scalar.to_owned())),
            Some((line, text)) if is_omitted => found.push(Typo {
                cause: Cause::KeyWithoutValue,
                line,
                text,
            }),
            Some(_) => {}
        }
    }
    Some(found)
}

/// Whether a character looks like a space, but YAML does not treat it as white space.
fn is_non_ascii_space(letter: char) -> bool {
    letter.is_whitespace() && !letter.is_ascii()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_that_change_the_structure_are_found() {
        let key = |line| Some(Error::KeyWithoutValue { line });
        let space = |line| Some(Error::NoBreakSpace { line });
        for (text, want) in [
            ("a: {b: green,tiger77}", key(1)),
            ("a: 1\n---\né: {b: [c], d: {e: f},\n  g}", key(4)),
            ("a: {b:green}", key(1)),
            ("a: {b: , c: d}", key(1)),
            ("a: {green}", key(1)),
            ("- {op: add, path: /a, value: green,tiger77}", key(1)),
            ("a:\n  b:\u{a0}1", space(2)),
            ("a:\n\u{a0}\u{a0}b: 1", space(2)),
            ("a: false\u{202f}", space(1)),
            ("a: {b: 'green,tiger77', c: \"\"}", None),
            ("é: {b: ~, c: null, d: {}, e: [f,g]}", None),
            ("a: &x {b: c}\nd: {e: *x, f: g}", None),
            ("a:\n  b:\n  c: green,tiger77 # {d}", None),
            ("a: |\n  {b}\u{a0}\nc: \"\u{a0}\"", None),
            ("a: {b", None),
        ] {
            assert_eq!(Typos::of(text).first(), want, "{text}");
        }
    }

    #[test]
    fn an_empty_list_item_is_found_by_its_line() {
        for (text, want) in [
            ("a:\n  - b\n  -\n  - c\n", Some(3)),
            ("a:\r\n  - \r\nb: c\r\n", Some(2)),
            ("\u{feff}a: 1\n---\nb:\n  - c\n  - # d\n\n# e\n", Some(5)),
            ("a:\n  -\n    b: c\n", None),
            ("a: |\n  -\nb:\n", None),
            ("a:\n  - ~\n  - ''\n  - b-\n", None),
        ] {
            assert_eq!(Typos::empty_item(text), want, "{text}");
            assert_eq!(Typos::of(text).first(), None, "{text}");
        }
    }

    #[test]
    fn a_mistake_that_moves_to_another_line_is_not_new() {
        let earlier = Typos::of("a: {b: c,d}");
        let added = |text| Typos::of(text).first_added(&earlier);
        assert_eq!(added("# why\na: {b: c,d}"), None);
        let want = Error::KeyWithoutValue { line: 2 };
        assert_eq!(added("a: {b: c,d}\ne: {f: g,h}"), Some(want));
    }
}
