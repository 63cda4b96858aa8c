//! Shortens texts to the limits of a status, and formats parts of messages.

mod log;
mod remote;

pub use log::LogLines;
pub(crate) use remote::HIDDEN;
pub use remote::{Redactor, remote};

use ichor_crds::text::{bounded, escape};
use sha2::{Digest as _, Sha256};

/// Maximum length of a warning or refusal in the CRD.
pub(crate) const LINE_MAX: usize = 1024;

/// The cause and the remedy for an outgoing connection that times out. A NetworkPolicy sees the port after a Service has translated it.
pub const NO_RESPONSE: &str = "it did not respond in time. For a request from Ichor's Pods, their NetworkPolicy must allow its port (chart value networkPolicy.egressPorts). \
                               Behind a Service or a gateway of the same cluster, that is the port of the Pod, such as 10443, and not that of the address";

/// Returns ` -n NAMESPACE` for an `ichor` command in a message; nothing for the default namespace of the CLI.
pub fn namespace_flag(namespace: Option<&str>) -> String {
    match namespace {
        None | Some("ichor-system") => String::new(),
        Some(other) => format!(" -n {other}"),
    }
}

/// Returns the command `ichor …` for objects in this namespace. The default namespace is omitted.
pub fn ichor_command(arguments: &str, namespace: &str) -> String {
    format!("ichor {arguments}{}", namespace_flag(Some(namespace)))
}

/// Shortens warnings or refusals for a status.
pub(crate) fn lines(texts: &[String]) -> Vec<String> {
    texts.iter().map(|text| shorten(text, LINE_MAX)).collect()
}

/// Escapes a text and shortens it to at most `max` characters. A shortened text ends with the number of missing characters.
pub(crate) fn shorten(text: &str, max: usize) -> String {
    let text = escape(text);
    let all = text.chars().count();
    if all <= max {
        return text.into_owned();
    }
    // Leaves room for these words and any number.
    let cut = bounded(&text, max.saturating_sub(40));
    // The ellipsis at the end of the shortened text is not a part of the original.
    let missing = all + 1 - cut.chars().count();
    format!("{cut} and {missing} more characters")
}

/// Returns a text that begins with a capital, if it begins with an ASCII letter.
pub fn capitalized(mut text: String) -> String {
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

/// Lists the first names, and the number of the others.
pub fn listed(names: &[String]) -> String {
    const NAMED: usize = 8;
    let shown = names
        .iter()
        .take(NAMED)
        .cloned()
        .collect::<Vec<_>>()
        .join(", ");
    match names.len().saturating_sub(NAMED) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// Escapes and shortens a text from a machine for a field of a status; `None` if it is empty.
pub fn field(text: &str, max: usize) -> Option<String> {
    Some(bounded(text, max)).filter(|text| !text.is_empty())
}

/// Returns how many entries do not fit into a list; `None` if all do.
pub fn not_listed(count: usize) -> Option<i32> {
    i32::try_from(count).ok().filter(|count| *count > 0)
}

/// Returns a message without the details after a colon or in a bracket, if they were `said` just
/// before. Several conditions end with the same cause. The message is never cut inside a bracket.
pub fn without_repetition<'a>(text: &'a str, said: &str) -> &'a str {
    let mut open_brackets = 0_usize;
    for (at, character) in text.char_indices() {
        let rest = &text[at..];
        let details = if rest.starts_with(" (") {
            Some(rest)
        } else {
            rest.strip_prefix(": ")
        };
        if open_brackets == 0 && details.is_some_and(|details| said.contains(details)) {
            return &text[..at];
        }
        match character {
            '(' => open_brackets += 1,
            ')' => open_brackets = open_brackets.saturating_sub(1),
            _ => {}
        }
    }
    text
}

/// Returns the hash by which a status identifies the text of a configuration. Talos returns the text as it was sent.
pub fn hash(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

/// Returns the host of a URL, without the brackets of an IPv6 address; `None` for an invalid URL.
pub fn host_of(url: &str) -> Option<String> {
    let url: http::Uri = url.parse().ok()?;
    Some(url.host()?.trim_matches(['[', ']']).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_of_a_url_has_no_port_and_no_brackets() {
        for (url, want) in [
            ("https://10.5.0.2:6443", Some("10.5.0.2")),
            ("https://Api.example/a:b", Some("Api.example")),
            ("https://[fd00::2]:6443/", Some("fd00::2")),
            ("https://[fd00::2]", Some("fd00::2")),
            ("https://a example", None),
            ("", None),
        ] {
            assert_eq!(host_of(url).as_deref(), want, "{url}");
        }
    }

    #[test]
    fn a_repetition_is_never_cut_inside_a_bracket() {
        let whole = "no: not ready (unmet in Talos: staticPods: down)";
        for (said, want) in [
            ("failed: not ready (unmet in Talos: staticPods: down)", "no"),
            (
                "Read its log (unmet in Talos: staticPods: down)",
                "no: not ready",
            ),
            ("failed (staticPods: down)", whole),
            ("something else", whole),
        ] {
            assert_eq!(without_repetition(whole, said), want, "{said}");
        }
        let after_bracket = without_repetition("cp-1 (a: b) has failed: why", "why");
        assert_eq!(after_bracket, "cp-1 (a: b) has failed");
    }

    #[test]
    fn a_text_that_is_cut_says_how_much_is_missing() {
        assert_eq!(shorten("short", 5), "short");
        let cut = shorten(&"x".repeat(5_000), 2_048);
        assert!(cut.ends_with("x… and 2993 more characters"), "{cut}");
        assert!(cut.chars().count() <= 2_048);
        let names: Vec<String> = (1..=10).map(|number| format!("u-{number}")).collect();
        assert!(listed(&names).ends_with("u-8 and 2 more"));
        assert_eq!(listed(&names[..2]), "u-1, u-2");
    }
}
