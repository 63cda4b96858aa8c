//! Sanitizes text from a verified peer, such as Talos or the API server, for use in a message.
//!
//! The result is one line of bounded length, without invisible characters and without secrets
//! [never-show-secrets].

use super::shorten;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ichor_machineconfig::{Config, hidden_texts};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Range;

/// Maximum number of characters in a sanitized text.
const REMOTE_MAX: usize = 512;
/// Maximum number of bytes of a text that are searched for secrets. The rest of the text is
/// dropped.
const READ_MAX: usize = 16 << 10;
/// The text that is shown in place of a secret.
pub(crate) const HIDDEN: &str = "(hidden)";
/// The lengths of the two parts of a bootstrap token, such as `abcdef.0123456789abcdef`.
const BOOTSTRAP_TOKEN_LENGTHS: [usize; 2] = [6, 16];
/// A field or variable is taken for a credential if its name contains one of these words.
const CREDENTIALS: [&str; 6] = ["pass", "secret", "token", "key", "auth", "credential"];
/// The quotation marks that Talos puts around a value in its messages.
const QUOTES: [char; 3] = ['"', '\'', '`'];

/// Sanitizes an error, a warning or a condition from a verified peer. Secrets are recognized only
/// by their form, so use a [`Redactor`] instead if the peer was sent any secret.
pub fn remote(text: &str) -> String {
    Redactor::default().sanitize(text)
}

/// Removes the secrets of a configuration from what a machine says about it.
#[derive(Default)]
pub struct Redactor {
    /// Maps each secret, reduced to its letters and digits, to whether it could also be an ordinary
    /// word. Such a word is hidden only where it appears as a value.
    secrets: BTreeMap<String, bool>,
}

impl Redactor {
    /// Creates a redactor for every value of a configuration that a diff would hide. Returns `None`
    /// if the configuration cannot be parsed, because its secrets are then unknown.
    pub fn of(configuration: &str) -> Option<Self> {
        let mut redactor = Self::default();
        for (field, text) in hidden_texts(&Config::parse(configuration).ok()?) {
            redactor.add_lines(field, &text);
        }
        Some(redactor)
    }

    /// Treats the values of a document from a Secret as secrets, whatever their fields are called.
    pub fn add_secret(&mut self, document: &Value) {
        for (field, text) in scalar_values("", document) {
            // A very short value also occurs in many harmless lines, so it is treated as a
            // credential only if its own field is named like one.
            let field = if text.len() < 6 { field } else { "secret" };
            self.add_spellings(field, &text);
        }
    }

    /// Adds the credentials in a document as secrets: the values of fields with names such as
    /// `password`, and the logins in URLs.
    pub fn add_credentials(&mut self, document: &Value) {
        for (field, text) in scalar_values("", document) {
            if is_credential(field) {
                self.add_spellings(field, &text);
            } else if let Some(login) = url_login(&text) {
                self.add_spellings("password", &format!("://{login}@"));
            }
        }
    }

    /// Adds a secret in every form in which a peer may repeat it, whether encoded or decoded.
    fn add_spellings(&mut self, field: &str, text: &str) {
        self.add_encodings(field, text);
        if let Ok(Ok(decoded)) = BASE64_STANDARD.decode(text).map(String::from_utf8) {
            self.add_lines(field, &decoded);
        }
        // An HTTP client percent-decodes the login of a URL, and then sends it in base64.
        if let Some(login) = url_login(text) {
            let login = percent_decode_str(login).decode_utf8_lossy();
            self.add_encodings("password", &login);
            if let Some((_, password)) = login.split_once(':') {
                self.add_encodings("password", password);
            }
        }
    }

    /// Adds a secret as it is, in base64, and with the escapes of JSON and of URLs.
    fn add_encodings(&mut self, field: &str, text: &str) {
        self.add_lines(field, text);
        self.add(field, &BASE64_STANDARD.encode(text));
        // Go's JSON encoder escapes `&`, `<` and `>`. URLs escape most punctuation.
        let in_json = escaped(
            text,
            |sign| "&<>".contains(sign),
            |code| format!("\\u{code:04x}"),
        );
        let in_url = escaped(
            text,
            |sign| !"-._~".contains(sign),
            |code| format!("%{code:02X}"),
        );
        for spelling in [in_json, in_url]
            .iter()
            .filter(|spelling| *spelling != text)
        {
            self.add_lines(field, spelling);
        }
    }

    /// Adds each line of a secret, and the parts of a line that a peer may quote separately.
    fn add_lines(&mut self, field: &str, text: &str) {
        for line in text.lines() {
            self.add(field, line);
            // If the password in a URL contains `/`, `?` or `#`, an error quotes only a part of the
            // password.
            for part in url_login(line)
                .iter()
                .flat_map(|login| login.split([':', '/', '?', '#']))
            {
                self.add("password", part);
            }
            // Kubernetes stores and logs the ID and the secret of a bootstrap token separately.
            if let Some((id, secret)) = line.split_once('.')
                && [id.len(), secret.len()] == BOOTSTRAP_TOKEN_LENGTHS
                && is_credential(field)
            {
                self.add(field, secret);
            }
            // The value in a line such as `PASSWORD=value` or `user:password` is a secret by
            // itself.
            if let Some((name, value)) = line.split_once(['=', ':']) {
                self.add(if is_credential(name) { name } else { field }, value);
            }
        }
    }

    fn add(&mut self, field: &str, text: &str) {
        let letters: String = letters(text).map(|(_, letter)| letter).collect();
        // A short alphabetic value, or any very short one, may also be a word of an ordinary
        // message.
        let is_plain = text.trim().chars().all(char::is_alphabetic) && letters.len() <= 12;
        let may_be_word = !is_credential(field) && (is_plain || letters.len() < 4);
        if !letters.is_empty() {
            *self.secrets.entry(letters).or_insert(true) &= may_be_word;
        }
    }

    /// Returns the text as one line of bounded length, with its secrets hidden.
    pub fn sanitize(&self, text: &str) -> String {
        let text = searchable_prefix(text);
        let mut secrets = self.find_known_secrets(text);
        secrets.extend(
            find_blocks(text)
                .chain(find_keys(text))
                .chain(find_credentials(text)),
        );
        let shown = hide(text, secrets);
        let line = shown.split_whitespace().collect::<Vec<_>>().join(" ");
        // Talos wraps even a single error in lists.
        shorten(&line.replace("1 error occurred: * ", ""), REMOTE_MAX)
    }

    /// Hides the known secrets in a whole file, and everything that looks like a secret. Unlike
    /// [`Self::sanitize`], it neither joins lines nor shortens the text.
    pub fn scrub(&self, text: &str) -> String {
        let mut secrets = self.find_known_secrets(text);
        let mut start = 0;
        for whole in text.split_inclusive('\n') {
            let line = whole.trim_end();
            let found = find_blocks(line)
                .chain(find_keys(line))
                .chain(find_credentials(line));
            secrets.extend(found.map(|range| start + range.start..start + range.end));
            start += whole.len();
        }
        hide(text, secrets)
    }

    /// Finds the known secrets. Only letters and digits are compared, because a peer may quote,
    /// escape, indent or wrap a value.
    fn find_known_secrets(&self, text: &str) -> Vec<Range<usize>> {
        let mut plain = String::new();
        // For each byte of `plain`, its position in `text`.
        let mut positions = Vec::new();
        for (at, letter) in letters(text) {
            plain.push(letter);
            positions.extend(at..at + letter.len_utf8());
        }
        let mut found = Vec::new();
        for (secret, may_be_word) in &self.secrets {
            for (at, _) in plain.match_indices(secret.as_str()) {
                let range = positions[at]..positions[at + secret.len() - 1] + 1;
                let before = &text[..range.start];
                let after = &text[range.end..];
                let is_inside_word = before.ends_with(char::is_alphanumeric)
                    && !before.ends_with("\\n")
                    || after.starts_with(char::is_alphanumeric);
                let is_value = before.trim_end().ends_with(['"', '\'', '`', ':', '=', '-'])
                    && (after.is_empty() || after.starts_with(['"', '\'', '`', '\n']));
                // A match that is quoted or assigned like a value is always hidden. Elsewhere, an
                // ordinary word stays visible, and so does a short secret inside a longer word.
                let is_short_part_of_word = is_inside_word && secret.len() < 8;
                if is_value || !(*may_be_word || is_short_part_of_word) {
                    found.push(with_adjacent_punctuation(text, range));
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

/// Hides what looks like a key or a token. Assignments such as `key=value` stay visible, because
/// services log many harmless ones.
pub(super) fn without_keys(line: &str) -> String {
    hide(line, find_blocks(line).chain(find_keys(line)).collect())
}

/// Replaces these byte ranges of a text with [`HIDDEN`]. The ranges may overlap.
fn hide(text: &str, mut secrets: Vec<Range<usize>>) -> String {
    secrets.sort_by_key(|secret| secret.start);
    let mut shown = String::new();
    let mut end = 0;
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

/// Returns the strings and numbers of a document, each with the name of its field. Skips
/// `apiVersion`, `kind` and `op`, which only say what type of document it is.
fn scalar_values<'a>(field: &'a str, value: &'a Value) -> Vec<(&'a str, String)> {
    match value {
        _ if ["apiVersion", "kind", "op"].contains(&field) => Vec::new(),
        Value::String(text) => vec![(field, text.clone())],
        Value::Number(number) => vec![(field, number.to_string())],
        Value::Array(items) => items
            .iter()
            .flat_map(|element| scalar_values(field, element))
            .collect(),
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, child)| scalar_values(name, child))
            .collect(),
        Value::Null | Value::Bool(_) => Vec::new(),
    }
}

/// Applies `escape` to each ASCII punctuation character that `is_escaped` selects.
fn escaped(text: &str, is_escaped: fn(char) -> bool, escape: fn(u32) -> String) -> String {
    let spelling = |character: char| {
        if character.is_ascii_punctuation() && is_escaped(character) {
            escape(character.into())
        } else {
            character.to_string()
        }
    };
    text.chars().map(spelling).collect()
}

/// Returns the `user:password` part of a URL.
fn url_login(text: &str) -> Option<&str> {
    let (_, rest) = text.split_once("://")?;
    Some(rest.rsplit_once('@')?.0).filter(|login| !login.contains('\n'))
}

fn is_credential(name: &str) -> bool {
    let name = name.to_lowercase();
    CREDENTIALS.iter().any(|part| name.contains(part))
}

/// Returns at most [`READ_MAX`] bytes of a text. Cuts between words, because half of a secret would
/// not be recognized.
fn searchable_prefix(text: &str) -> &str {
    if text.len() <= READ_MAX {
        return text;
    }
    let spaces = text.match_indices(char::is_whitespace).map(|(at, _)| at);
    &text[..spaces.take_while(|at| *at <= READ_MAX).last().unwrap_or(0)]
}

/// Returns the letters and digits of a text with their positions, without the letters of the
/// escapes `\n`, `\r` and `\t`.
fn letters(text: &str) -> impl Iterator<Item = (usize, char)> {
    text.char_indices().filter(|(at, letter)| {
        letter.is_alphanumeric() && !("nrt".contains(*letter) && text[..*at].ends_with('\\'))
    })
}

/// Extends the range of a secret over the adjacent punctuation, which may belong to the secret.
fn with_adjacent_punctuation(text: &str, range: Range<usize>) -> Range<usize> {
    let is_sign = |sign: char| "!#$%&*+?@^_~".contains(sign);
    let after = text[range.end..].trim_start_matches(|sign| is_sign(sign) || sign == '=');
    text[..range.start].trim_end_matches(is_sign).len()..text.len() - after.len()
}

/// Finds PEM blocks, and the truncated values that the YAML decoder of Talos quotes in its errors.
fn find_blocks(text: &str) -> impl Iterator<Item = Range<usize>> {
    let pem = text.match_indices("-----BEGIN ").map(|(start, _)| {
        let footer = text[start..].split_once("-----END ");
        let after = footer.and_then(|(_, label)| label.split_once("-----"));
        start..text.len() - after.map_or(0, |(_, after)| after.len())
    });
    let cut = text.match_indices("...`");
    pem.chain(cut.filter_map(|(end, _)| Some(text[..end].rfind('`')? + 1..end)))
}

/// Finds keys in base64, and tokens such as `abcdef.0123456789abcdef`.
fn find_keys(text: &str) -> impl Iterator<Item = Range<usize>> {
    let base64 = runs(text, "+/-_").filter_map(|run| {
        let word = &text[run.clone()];
        // Unlike random base64, names and paths have few capital letters.
        let capitals = word.matches(char::is_uppercase).count();
        let is_random = capitals * 5 >= word.len() && word.contains(char::is_lowercase);
        // A key of 32 bytes is 43 characters of base64, followed by `=`.
        let is_key = word.len() == 43 && text[run.end..].starts_with('=');
        (is_key || is_random && word.len() >= 32).then(|| with_adjacent_punctuation(text, run))
    });
    let tokens = runs(text, ".").filter(|run| {
        let parts = text[run.clone()].trim_end_matches('.').split('.');
        parts.map(str::len).eq(BOOTSTRAP_TOKEN_LENGTHS)
    });
    base64.chain(tokens)
}

/// Finds the unbroken runs of ASCII letters, digits and the characters in `signs`.
fn runs<'a>(text: &'a str, signs: &'a str) -> impl Iterator<Item = Range<usize>> {
    let is_other = |sign: char| !sign.is_ascii_alphanumeric() && !signs.contains(sign);
    let ends = text.match_indices(is_other).chain([(text.len(), "")]);
    ends.scan(0, |start, (end, sign)| {
        Some(std::mem::replace(start, end + sign.len())..end)
    })
}

/// Finds credentials in URLs, and the values in assignments such as `token=value`.
fn find_credentials(text: &str) -> impl Iterator<Item = Range<usize>> {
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
        let name = &text[name];
        let value = word(start);
        // Some names only look like credentials. The services of Talos log the host of each call as
        // `authority`, and flags whose values are booleans or paths.
        let is_harmless = name == "authority"
            || ["true", "false"].contains(&value)
            || ["/system/", "/etc/", "/var/"]
                .iter()
                .any(|folder| value.starts_with(folder));
        (is_credential(name) && !is_harmless).then(|| start..start + value.len())
    });
    in_urls.chain(assigned)
}

#[cfg(test)]
#[path = "remote_tests.rs"]
mod tests;
