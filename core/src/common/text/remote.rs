//! Makes the text of a verified peer fit for a message: one line of bounded length, without hidden characters and without secrets
//! [never-show-secrets].

use super::shorten;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ichor_machineconfig::{Config, hidden_texts};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Range;

/// Maximum number of characters that are shown.
const REMOTE_MAX: usize = 512;
/// Maximum number of bytes that are searched for secrets. The rest is dropped.
const READ_MAX: usize = 16 << 10;
/// Replaces a secret.
const HIDDEN: &str = "(hidden)";
/// Parts of the names of fields and variables that hold credentials.
const CREDENTIALS: [&str; 6] = ["pass", "secret", "token", "key", "auth", "credential"];
/// The characters in which Talos quotes a value.
const QUOTES: [char; 3] = ['"', '\'', '`'];

/// Returns an error, a warning or a condition of a verified peer that was not sent any secret. Secrets are recognized by their form.
pub fn remote(text: &str) -> String {
    Redactor::default().quote(text)
}

/// Removes the secrets of a configuration from what a machine says about it.
#[derive(Default)]
pub struct Redactor {
    /// The letters and digits of each secret, and whether it may also be a word of a sentence.
    secrets: BTreeMap<String, bool>,
}

impl Redactor {
    /// Treats every text that a diff would hide as a secret. Returns `None` if the configuration cannot be read, so its secrets are unknown.
    pub fn of(configuration: &str) -> Option<Self> {
        let mut redactor = Self::default();
        for (field, text) in hidden_texts(&Config::parse(configuration).ok()?) {
            redactor.add_lines(field, &text);
        }
        Some(redactor)
    }

    /// Treats the values of a document from a Secret as secrets, whatever their fields are called.
    pub fn add_secret(&mut self, document: &Value) {
        for (field, text) in leaves("", document) {
            // A shorter text is also a part of many harmless lines.
            let field = if text.len() < 6 { field } else { "secret" };
            self.add_spellings(field, &text);
        }
    }

    /// Treats those values of a document as secrets whose fields are named like credentials, and the logins of its URLs.
    pub fn add_credentials(&mut self, document: &Value) {
        for (field, text) in leaves("", document) {
            if is_credential(field) {
                self.add_spellings(field, &text);
            } else if let Some(login) = login(&text) {
                self.add_spellings("password", &format!("://{login}@"));
            }
        }
    }

    fn add_spellings(&mut self, field: &str, text: &str) {
        self.add_encodings(field, text);
        if let Ok(Ok(decoded)) = BASE64_STANDARD.decode(text).map(String::from_utf8) {
            self.add_lines(field, &decoded);
        }
        // A client sends the login of a URL decoded, and then in base64.
        if let Some(login) = login(text) {
            let login = percent_decode_str(login).decode_utf8_lossy();
            self.add_encodings("password", &login);
            if let Some((_, password)) = login.split_once(':') {
                self.add_encodings("password", password);
            }
        }
    }

    fn add_encodings(&mut self, field: &str, text: &str) {
        self.add_lines(field, text);
        self.add(field, &BASE64_STANDARD.encode(text));
        // The JSON encoder of Go, and URLs.
        let in_json = escaped(text, |it| "&<>".contains(it), |it| format!("\\u{it:04x}"));
        let in_url = escaped(text, |it| !"-._~".contains(it), |it| format!("%{it:02X}"));
        for spelling in [in_json, in_url].iter().filter(|it| *it != text) {
            self.add_lines(field, spelling);
        }
    }

    fn add_lines(&mut self, field: &str, text: &str) {
        for line in text.lines() {
            self.add(field, line);
            // With `/`, `?` or `#` in the password of a URL, an error quotes only a part of it.
            for part in login(line)
                .iter()
                .flat_map(|login| login.split([':', '/', '?', '#']))
            {
                self.add("password", part);
            }
            // Kubernetes stores and logs the two halves of a bootstrap token apart.
            if let Some((id, secret)) = line.split_once('.')
                && (id.len(), secret.len()) == (6, 16)
                && is_credential(field)
            {
                self.add(field, secret);
            }
            // Such as `PASSWORD=value` or `user:password`.
            if let Some((name, value)) = line.split_once(['=', ':']) {
                self.add(if is_credential(name) { name } else { field }, value);
            }
        }
    }

    fn add(&mut self, field: &str, text: &str) {
        let letters: String = letters(text).map(|(_, letter)| letter).collect();
        let is_plain = text.trim().chars().all(char::is_alphabetic) && letters.len() <= 12;
        let may_be_word = !is_credential(field) && (is_plain || letters.len() < 4);
        if !letters.is_empty() {
            *self.secrets.entry(letters).or_insert(true) &= may_be_word;
        }
    }

    /// Returns the text as it may be shown.
    pub fn quote(&self, text: &str) -> String {
        let text = beginning(text);
        let mut secrets = self.find(text);
        secrets.extend(blocks(text).chain(keys(text)).chain(values(text)));
        let shown = hide(text, secrets);
        let line = shown.split_whitespace().collect::<Vec<_>>().join(" ");
        // Talos wraps even a single error in lists.
        shorten(&line.replace("1 error occurred: * ", ""), REMOTE_MAX)
    }

    /// Returns a whole file without the known secrets, and without what looks like one. Its lines stay.
    pub fn scrub(&self, text: &str) -> String {
        let (mut secrets, mut start) = (self.find(text), 0);
        for whole in text.split_inclusive('\n') {
            let line = whole.trim_end();
            let found = blocks(line).chain(keys(line)).chain(values(line));
            secrets.extend(found.map(|it| start + it.start..start + it.end));
            start += whole.len();
        }
        hide(text, secrets)
    }

    /// Finds the known secrets. Only letters and digits are compared, because a peer may quote, escape, indent or wrap a value.
    fn find(&self, text: &str) -> Vec<Range<usize>> {
        let (mut plain, mut places) = (String::new(), Vec::new());
        for (at, letter) in letters(text) {
            plain.push(letter);
            places.extend(at..at + letter.len_utf8());
        }
        let mut found = Vec::new();
        for (secret, may_be_word) in &self.secrets {
            for (at, _) in plain.match_indices(secret.as_str()) {
                let place = places[at]..places[at + secret.len() - 1] + 1;
                let (before, after) = (&text[..place.start], &text[place.end..]);
                let is_part = before.ends_with(char::is_alphanumeric) && !before.ends_with("\\n")
                    || after.starts_with(char::is_alphanumeric);
                let is_value = before.trim_end().ends_with(['"', '\'', '`', ':', '=', '-'])
                    && (after.is_empty() || after.starts_with(['"', '\'', '`', '\n']));
                if is_value || !may_be_word && (!is_part || secret.len() >= 8) {
                    found.push(with_signs(text, place));
                }
            }
        }
        found
    }
}

impl std::fmt::Debug for Redactor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Redactor")
    }
}

/// Hides what looks like a key or a token. Assignments stay, because services log many that are harmless.
pub(super) fn without_keys(line: &str) -> String {
    hide(line, blocks(line).chain(keys(line)).collect())
}

fn hide(text: &str, mut secrets: Vec<Range<usize>>) -> String {
    secrets.sort_by_key(|secret| secret.start);
    let (mut shown, mut end) = (String::new(), 0);
    for secret in secrets.into_iter().filter(|secret| !secret.is_empty()) {
        if secret.start >= end {
            shown.push_str(&text[end..secret.start]);
            shown.push_str(HIDDEN);
        }
        end = end.max(secret.end);
    }
    shown.push_str(&text[end..]);
    shown
}

/// Returns the texts and numbers of a document with the names of their fields, except those that say what kind of document it is.
fn leaves<'a>(field: &'a str, value: &'a Value) -> Vec<(&'a str, String)> {
    match value {
        _ if ["apiVersion", "kind", "op"].contains(&field) => Vec::new(),
        Value::String(text) => vec![(field, text.clone())],
        Value::Number(number) => vec![(field, number.to_string())],
        Value::Array(items) => items.iter().flat_map(|it| leaves(field, it)).collect(),
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, it)| leaves(name, it))
            .collect(),
        Value::Null | Value::Bool(_) => Vec::new(),
    }
}

/// Replaces the ASCII signs that an encoder escapes.
fn escaped(text: &str, is_escaped: fn(char) -> bool, escape: fn(u32) -> String) -> String {
    let spelling = |it: char| {
        if it.is_ascii_punctuation() && is_escaped(it) {
            escape(it.into())
        } else {
            it.to_string()
        }
    };
    text.chars().map(spelling).collect()
}

/// Returns the user and the password of a URL.
fn login(text: &str) -> Option<&str> {
    let (_, rest) = text.split_once("://")?;
    Some(rest.rsplit_once('@')?.0).filter(|login| !login.contains('\n'))
}

fn is_credential(name: &str) -> bool {
    let name = name.to_lowercase();
    CREDENTIALS.iter().any(|part| name.contains(part))
}

/// Cuts a long text between words, so that no half of a secret remains.
fn beginning(text: &str) -> &str {
    if text.len() <= READ_MAX {
        return text;
    }
    let spaces = text.match_indices(char::is_whitespace).map(|(at, _)| at);
    &text[..spaces.take_while(|at| *at <= READ_MAX).last().unwrap_or(0)]
}

/// Returns the letters and digits of a text with their positions, without the letters of the escapes `\n`, `\r` and `\t`.
fn letters(text: &str) -> impl Iterator<Item = (usize, char)> {
    text.char_indices().filter(|(at, letter)| {
        letter.is_alphanumeric() && !("nrt".contains(*letter) && text[..*at].ends_with('\\'))
    })
}

/// Extends a secret to the signs at its ends, which may be a part of it.
fn with_signs(text: &str, place: Range<usize>) -> Range<usize> {
    let is_sign = |sign: char| "!#$%&*+?@^_~".contains(sign);
    let after = text[place.end..].trim_start_matches(|sign| is_sign(sign) || sign == '=');
    text[..place.start].trim_end_matches(is_sign).len()..text.len() - after.len()
}

/// Finds PEM blocks, and the beginnings of values that the YAML decoder of Talos quotes.
fn blocks(text: &str) -> impl Iterator<Item = Range<usize>> {
    let pem = text.match_indices("-----BEGIN ").map(|(start, _)| {
        let footer = text[start..].split_once("-----END ");
        let after = footer.and_then(|(_, label)| label.split_once("-----"));
        start..text.len() - after.map_or(0, |(_, after)| after.len())
    });
    let cut = text.match_indices("...`");
    pem.chain(cut.filter_map(|(end, _)| Some(text[..end].rfind('`')? + 1..end)))
}

/// Finds keys in base64, and tokens such as `abcdef.0123456789abcdef`.
fn keys(text: &str) -> impl Iterator<Item = Range<usize>> {
    let base64 = runs(text, "+/-_").filter_map(|run| {
        let word = &text[run.clone()];
        // Names and paths have few capitals.
        let capitals = word.matches(char::is_uppercase).count();
        let is_random = capitals * 5 >= word.len() && word.contains(char::is_lowercase);
        let is_key = word.len() == 43 && text[run.end..].starts_with('=');
        (is_key || is_random && word.len() >= 32).then(|| with_signs(text, run))
    });
    let tokens = runs(text, ".").filter(|run| {
        let parts = text[run.clone()].trim_end_matches('.').split('.');
        parts.map(str::len).eq([6, 16])
    });
    base64.chain(tokens)
}

/// Finds the longest sequences of ASCII letters, digits and these signs.
fn runs<'a>(text: &'a str, signs: &'a str) -> impl Iterator<Item = Range<usize>> {
    let is_other = |sign: char| !sign.is_ascii_alphanumeric() && !signs.contains(sign);
    let ends = text.match_indices(is_other).chain([(text.len(), "")]);
    ends.scan(0, |start, (end, sign)| {
        Some(std::mem::replace(start, end + sign.len())..end)
    })
}

/// Finds credentials in URLs, and the values in assignments such as `token=value`.
fn values(text: &str) -> impl Iterator<Item = Range<usize>> {
    let word = |start: usize| {
        let mut words = text[start..].split(|sign: char| sign.is_whitespace() || sign == '"');
        words.next().unwrap_or_default()
    };
    let in_urls = text.match_indices("://").filter_map(move |(at, _)| {
        let host = word(at + 3).split('/').next()?;
        Some(at + 3..at + 3 + host.rfind('@')?)
    });
    let assigned = runs(text, "_-").filter_map(move |name| {
        let value = text[name.end..].strip_prefix('=')?;
        let start = text.len() - value.trim_start_matches(QUOTES).len();
        let (name, value) = (&text[name], word(start));
        // The services of Talos log the host of each call, and flags with switches and paths.
        let is_harmless = name == "authority"
            || ["true", "false"].contains(&value)
            || ["/system/", "/etc/", "/var/"]
                .iter()
                .any(|it| value.starts_with(it));
        (is_credential(name) && !is_harmless).then(|| start..start + value.len())
    });
    in_urls.chain(assigned)
}

#[cfg(test)]
#[path = "remote_tests.rs"]
mod tests;
