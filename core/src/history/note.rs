//! Makes the annotation `kubernetes.io/change-cause` fit for the history, which has more readers than
//! a patch [never-show-secrets].

use crate::common::text::{HIDDEN, Redactor};
use crate::config::credential::is_credential;
use ichor_crds::ClusterChange;
use ichor_crds::text::bounded;

/// The programs with which people edit Ichor's objects, besides those that begin with `kubectl`.
const PROGRAMS: [&str; 5] = ["helm", "ichor", "k", "oc", "talosctl"];

/// Returns a note without its command line and its credentials, or `None` if nothing remains.
pub fn public_note(note: &str) -> Option<String> {
    redacted_note(note, &Redactor::default())
}

/// Does the same, and also hides the values that `redactor` knows.
pub(super) fn redacted_note(note: &str, redactor: &Redactor) -> Option<String> {
    // `kubectl --record` writes its whole command line, under any name of the program.
    if note
        .split_whitespace()
        .any(|word| word.starts_with("--record"))
    {
        return None;
    }
    let note = redactor.sanitize(note);
    let words: Vec<&str> = note.split_whitespace().collect();
    let kept = &words[..command_start(&words).unwrap_or(words.len())];
    // A value may have spaces, so all that follows its name goes.
    let text = match (0..kept.len()).find(|at| assigns_credential(&kept[*at..])) {
        Some(at) => {
            let name = kept[at].split([':', '=']).next().unwrap_or_default();
            format!("{}: {HIDDEN}", [&kept[..at], &[name]].concat().join(" "))
        }
        None => kept.join(" "),
    };
    (!text.is_empty()).then(|| bounded(&text, ClusterChange::TEXT_MAX))
}

/// Returns the position of the word with which a command line begins: a program, its command, and later a flag.
fn command_start(words: &[&str]) -> Option<usize> {
    let is_program = |word: &str| {
        let name = word.rsplit(['/', '\\']).next().unwrap_or_default();
        let name = name.trim_start_matches(['`', '"', '\'']);
        name.starts_with("kubectl") || PROGRAMS.contains(&name.trim_end_matches(".exe"))
    };
    let is_flag = |word: &&str| word.starts_with('-') && word.contains(char::is_alphabetic);
    let is_command = |word: &str| word.chars().all(|letter| letter.is_ascii_lowercase());
    let start = words
        .windows(2)
        .position(|pair| is_program(pair[0]) && (is_command(pair[1]) || is_flag(&pair[1])))?;
    words[start..].iter().any(is_flag).then_some(start)
}

/// Whether the words begin with the name of a credential and its value, such as `password: x` or `--token x`.
fn assigns_credential(words: &[&str]) -> bool {
    let value_after_name = match words {
        [name, value, ..] if name.ends_with([':', '=']) || name.starts_with("--") => Some(value),
        [_, ":" | "=", value, ..] | [_, "is", value] => Some(value),
        // Ordinary words after `is` continue a sentence.
        [_, "is", value, ..] if !value.chars().all(char::is_alphabetic) => Some(value),
        _ => None,
    };
    let pieces: Vec<&str> = words[0]
        .split([':', '='])
        .chain(value_after_name.copied())
        .map(|piece| piece.trim_matches(['"', '\'', '{', '}', ',']))
        .filter(|piece| !piece.is_empty())
        .collect();
    pieces
        .windows(2)
        .any(|pair| is_credential(pair[0], pair[1]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[rustfmt::skip]
    fn a_note_loses_only_command_lines_and_credentials() {
        let hidden = |before: &str| format!("{before}: {HIDDEN}");
        for (note, want) in [
            ("ticket 17", Some("ticket 17".to_owned())),
            ("raise --max-pods for the build nodes", Some("raise --max-pods for the build nodes".to_owned())),
            ("rotate the password of the registry", Some("rotate the password of the registry".to_owned())),
            ("ichor 0.13 needs this - see the changelog", Some("ichor 0.13 needs this - see the changelog".to_owned())),
            (r#"kubectl patch talosconfigpatch a --record=true --patch={"spec":{"patch":"user: hunter2"}}"#, None),
            ("kc edit talosconfigpatch a --record=true", None),
            // An earlier release has cut the note before the flag.
            (r#"/usr/bin/kubectl patch talosconfigpatch a --patch={"spec":…"#, None),
            ("ticket 17, ran `ichor config patch a - --cluster prod`", Some("ticket 17, ran".to_owned())),
            ("ticket 17, password: hunter two", Some(hidden("ticket 17, password"))),
            ("the new password is hunter2", Some(hidden("the new password"))),
            (r#"set {"auth":{"password":"hunter2"}}"#, Some(hidden(r#"set {"auth""#))),
            ("API_TOKEN = hunter2", Some(hidden("API_TOKEN"))),
            ("mirror https://me:hunter2@example.com", Some(format!("mirror https://{HIDDEN}@example.com"))),
            ("./set-registry.sh --password hunter2", Some(hidden("./set-registry.sh --password"))),
            ("kubectl1.34 patch a -p hunter2", None),
            ("fix auth: use OIDC", Some("fix auth: use OIDC".to_owned())),
            ("the token is now in Vault", Some("the token is now in Vault".to_owned())),
            ("helm values: raise --max-pods", Some("helm values: raise --max-pods".to_owned())),
            (" ", None),
        ] {
            assert_eq!(public_note(note), want, "{note}");
            assert_eq!(want.as_deref().and_then(public_note), want, "{note} again");
        }
    }
}
