//! Decides whether the text of a patch must be stored in a Secret, and why [never-show-secrets].
//!
//! Every command keeps a text with a [`Credential`] out of objects and out of Git. An adoption has
//! a wider rule, because nobody has read the texts that it takes from machines: in case of doubt,
//! the text goes into a Secret.

use crate::config::credential::{Credential, CredentialKind, may_be_random};
use ichor_crds::{PatchSecretRef, TalosConfigPatchSpec};
use ichor_machineconfig::Merging;
use ichor_machineconfig::{
    Allowed, Circumstances, Concealed, Patch, Secrecy, Setting, derive, sample,
};
use serde_json::Value;
use std::fmt;

/// Words that only resemble the name of a credential.
const HARMLESS: [&str; 5] = [
    "author:",
    "bypass",
    "pass through",
    "pass-through",
    "passthrough",
];
/// Substrings that suggest a credential or a user name, if a separator follows later in the
/// comment.
const STEMS: [&str; 6] = ["@", "auth", "key", "pass", "secret", "token"];
/// The separators between the name of a credential and its value.
const SEPARATORS: [&str; 4] = [":", "=", " - ", " is "];

/// The text of a patch that is stored in a Secret. The type has no `Debug`, so that the text cannot
/// end up in a log.
#[derive(Clone)]
pub struct SecretText {
    /// The text of the patch.
    pub text: String,
    /// Why the text is not inline in the TalosConfigPatch.
    pub reason: Reason,
}

/// Why a patch goes into a Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A setting may be secret.
    Setting(Secrecy),
    /// The text has a credential in a setting that is usually harmless.
    Credential(CredentialKind),
    /// A comment in the file looks like a credential. The value is its line number, starting at 1.
    Comment(usize),
    /// The file applies only on top of other files, so its settings could not be checked.
    Unknown,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Setting(secrecy) => secrecy.fmt(f),
            Self::Credential(kind) => write!(f, "it has {kind}"),
            Self::Comment(line) => write!(f, "the comment in line {line} looks like a credential"),
            Self::Unknown => {
                f.write_str("it cannot be searched for credentials without earlier files")
            }
        }
    }
}

/// Returns why one of the user's patch files must go into a Secret, or `None` if it may stay
/// inline. The file is stored with its comments, so the comments are checked too.
pub(super) fn reason_for_file(text: &str, patch: &Patch, contract: &str) -> Option<Reason> {
    let settings = sample(contract, true).and_then(|base| {
        let merging = Merging::of(contract);
        let patched = patch.apply_skipping(base.clone(), merging).ok()?;
        Some(derive(&base, &patched, merging))
    });
    let Some(settings) = settings else {
        return Some(Reason::Unknown);
    };
    settings
        .iter()
        .find_map(Setting::secrecy_in_file)
        .map(Reason::Setting)
        .or_else(|| Credential::first_in(text).map(Reason::Credential))
        .or_else(|| reason_for_comments(text))
}

/// Whether a patch still works if its text moves into a Secret. A patch from a Secret may not set a
/// host name or access to the Talos API. `contract` is that of the cluster.
pub fn fits_in_secret(spec: &TalosConfigPatchSpec, contract: &str) -> bool {
    let contract = spec.contract.as_deref().unwrap_or(contract);
    let in_secret = TalosConfigPatchSpec {
        secret_ref: Some(PatchSecretRef::new("")),
        ..spec.clone()
    };
    let patch = Patch::parse_allowing(&spec.patch, &Allowed::all()).ok();
    let Some(Ok(trial)) = patch.and_then(|patch| patch.try_on_sample(contract, true)) else {
        // The patch applies only on top of other patches, so its words must decide.
        return !["hostname", "TalosAPIAccess"]
            .iter()
            .any(|word| spec.patch.contains(word));
    };
    let forbidden = |patch| {
        trial.forbidden(&Circumstances {
            patch,
            cluster: None,
            has_hostname: false,
            may_read_bundle: true,
        })
    };
    // Only an inline patch may keep the invalid labels that it has [old-defects-may-stay].
    forbidden(&in_secret) == forbidden(spec) && trial.node.problems(true).is_empty()
}

/// Removes the comments that look like credentials. Returns `None` if that would change a value,
/// because such a `#` is within a text.
pub(super) fn without_doubtful_comments(text: &str) -> Option<String> {
    let kept: String = text
        .lines()
        .flat_map(|line| [before_doubtful_comment(line).unwrap_or(line), "\n"])
        .collect();
    let documents = |text: &str| serde_saphyr::from_multiple::<Value>(text).ok();
    (documents(&kept)? == documents(text)?).then_some(kept)
}

fn reason_for_comments(text: &str) -> Option<Reason> {
    let index = text
        .lines()
        .position(|line| before_doubtful_comment(line).is_some())?;
    Some(Reason::Comment(index + 1))
}

/// Returns a line without its comment, if that comment looks like a credential.
fn before_doubtful_comment(line: &str) -> Option<&str> {
    let (before, comment) = line.split_once('#')?;
    looks_like_credential(comment).then_some(before.trim_end())
}

/// Whether a comment contains a PEM block, a user with a password, or the name of a credential
/// followed by a value.
fn looks_like_credential(comment: &str) -> bool {
    let mut comment = comment.to_lowercase();
    for word in HARMLESS {
        comment = comment.replace(word, "");
    }
    let has_name = |text: &str| {
        let mut words = text.split(|character: char| !character.is_alphanumeric());
        words.any(Concealed::names_credential)
    };
    let mut before_separators = SEPARATORS
        .iter()
        .filter_map(|separator| Some(comment.rsplit_once(separator)?.0));
    let words: Vec<&str> = comment.split_whitespace().collect();
    let mut words_from_name = words.iter().skip_while(|word| !has_name(word));
    // The name of a credential followed by exactly one word, such as "password tiger". In "no
    // credentials needed", that word continues the sentence.
    let has_single_value = match words_from_name.clone().collect::<Vec<_>>().as_slice() {
        [name, word] if name.starts_with("credential") => {
            !word.trim_end_matches('.').chars().all(char::is_alphabetic)
        }
        [_, _] => true,
        _ => false,
    };
    let has_pem_block = comment.contains("-----begin");
    let has_assignment = before_separators
        .any(|text| has_name(text) || STEMS.iter().any(|stem| text.contains(stem)));
    let has_user_and_password = words.iter().any(|word| has_login(word));
    let has_credential_flag = words
        .iter()
        .any(|word| word.starts_with('-') && has_name(word));
    let has_random_value = words_from_name.any(|word| may_be_random(word));
    has_pem_block
        || has_single_value
        || has_assignment
        || has_user_and_password
        || has_credential_flag
        || has_random_value
}

/// Whether a word has credentials before an `@`, such as `me:pw@example.com` or a URL with a token
/// as its user.
fn has_login(word: &str) -> bool {
    word.split_once('@')
        .is_some_and(|(user, _)| user.contains(':'))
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
            ("# no credentials needed.", None),
            ("# credentials admin/hunter", Some(1)),
            ("# Author: me@example.com", None),
            ("# see https://example.com/docs/auth", None),
        ] {
            assert_eq!(
                reason_for_comments(text),
                line.map(Reason::Comment),
                "{text}"
            );
        }
    }
}
