//! Decides why a patch goes into a Secret [never-show-secrets]. In doubt, it does.

use ichor_machineconfig::{Concealed, Patch, Secrecy, Setting, derive, sample};
use std::fmt;

/// Words that only resemble the name of a credential.
const HARMLESS: [&str; 5] = [
    "author:",
    "bypass",
    "pass through",
    "pass-through",
    "passthrough",
];
/// Parts of what may be the name of a credential or of its user, if a value follows.
const STEMS: [&str; 6] = ["@", "auth", "key", "pass", "secret", "token"];
/// What stands between the name of a credential and its value.
const SEPARATORS: [&str; 4] = [":", "=", " - ", " is "];

/// The text of a patch in a Secret. There is no `Debug`.
#[derive(Clone)]
pub struct SecretText {
    /// The text.
    pub text: String,
    /// Why it is not in the object.
    pub reason: Reason,
}

/// Why a patch goes into a Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A setting may be secret.
    Setting(Secrecy),
    /// The comment in this line of a file looks like a credential.
    Comment(usize),
    /// A file applies only after other files, so its settings are not known.
    Unknown,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Setting(secrecy) => secrecy.fmt(f),
            Self::Comment(line) => write!(f, "the comment in line {line} looks like a credential"),
            Self::Unknown => {
                f.write_str("it cannot be searched for credentials without earlier files")
            }
        }
    }
}

/// Returns the reason for a person's file, which is stored with its comments.
pub(super) fn of_file(text: &str, patch: &Patch, contract: &str) -> Option<Reason> {
    let settings = sample(contract, true).and_then(|base| {
        let patched = patch.apply_skipping(base.clone()).ok()?;
        Some(derive(&base, &patched))
    });
    let Some(settings) = settings else {
        return Some(Reason::Unknown);
    };
    let of_setting = settings.iter().find_map(Setting::secrecy_in_file);
    of_setting
        .map(Reason::Setting)
        .or_else(|| of_comments(text))
}

fn of_comments(text: &str) -> Option<Reason> {
    let index = text.lines().position(|line| {
        let comment = line.split_once('#');
        comment.is_some_and(|(_, comment)| looks_like_credential(comment))
    })?;
    Some(Reason::Comment(index + 1))
}

/// Whether a comment has a key, a user with a password, or the name of a credential before a value.
fn looks_like_credential(comment: &str) -> bool {
    let mut comment = comment.to_lowercase();
    for word in HARMLESS {
        comment = comment.replace(word, "");
    }
    let has_name = |text: &str| {
        let mut words = text.split(|sign: char| !sign.is_alphanumeric());
        words.any(Concealed::names_credential)
    };
    let mut beginnings = SEPARATORS
        .iter()
        .filter_map(|separator| Some(comment.rsplit_once(separator)?.0));
    let words: Vec<&str> = comment.split_whitespace().collect();
    let mut from_name = words.iter().skip_while(|word| !has_name(word));
    // A name with a single word after it, such as "password tiger".
    let is_before_last = from_name.clone().count() == 2;
    comment.contains("-----begin")
        || is_before_last
        || beginnings.any(|text| has_name(text) || STEMS.iter().any(|stem| text.contains(stem)))
        || words.iter().any(|word| has_user(word))
        || words
            .iter()
            .any(|word| word.starts_with('-') && has_name(word))
        || from_name.any(|word| may_be_random(word))
}

/// Such as `me:pw@example.com`, or a URL with a token as its user.
fn has_user(word: &str) -> bool {
    word.split_once('@')
        .is_some_and(|(user, _)| user.contains(':'))
}

fn may_be_random(word: &str) -> bool {
    word.len() >= 6 && word.contains(|sign: char| sign.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_in_a_comment_makes_a_file_secret() {
        for (text, line) in [
            ("a: b\n  # password: hunter2\n", Some(2)),
            ("a: b # was https://me:pw@example.com\n", Some(1)),
            ("# -----BEGIN RSA\n", Some(1)),
            ("# For the big machines: more Pods.\nkey: b\n", None),
            ("# password: x", Some(1)),
            ("a: b\r\n# clientSecret:\r\n#   x\r\n", Some(2)),
            ("# API key of the mirror - x", Some(1)),
            ("# the passphrase is x", Some(1)),
            ("# - TS_AUTHKEY=x", Some(1)),
            ("# login --password x", Some(1)),
            ("# token abcdef.0123456789abcdef", Some(1)),
            ("# for GPU pass-through", None),
            ("# PCI passthrough: needs vfio-pci", None),
            ("# basic auth is admin:hunter", Some(1)),
            ("# keyData: LSAt", Some(1)),
            ("# key1: x", Some(1)),
            ("# authentication: admin/hunter", Some(1)),
            ("# admin@example.com: hunter", Some(1)),
            ("# password correct-horse-battery", Some(1)),
            ("# needed by external-secrets", None),
            ("# Author: me@example.com", None),
            ("# see https://example.com/docs/auth", None),
        ] {
            assert_eq!(of_comments(text), line.map(Reason::Comment), "{text}");
        }
    }
}
