//! Makes the annotation `kubernetes.io/change-cause` fit for the history, which has more readers than
//! a patch [never-show-secrets].

use crate::common::text::{HIDDEN, remote};
use crate::config::credential::Naming;
use ichor_crds::ClusterChange;
use ichor_crds::text::bounded;

/// The programs with which people edit Ichor's objects.
const PROGRAMS: [&str; 6] = ["helm", "ichor", "k", "kubectl", "oc", "talosctl"];

/// Returns a note without its command line and its credentials, or `None` if nothing remains.
pub fn public_note(note: &str) -> Option<String> {
    let note = remote(note);
    let words: Vec<&str> = note.split_whitespace().collect();
    let mut kept = words[..command_start(&words).unwrap_or(words.len())].to_vec();
    // A value may have spaces, so all that follows its name goes.
    if let Some(name_at) = (0..kept.len()).find(|at| assigns_credential(&kept[*at..])) {
        let name = kept[name_at].split([':', '=']).next().unwrap_or_default();
        let hidden = format!("{name}: {HIDDEN}");
        kept.truncate(name_at);
        kept.push(&hidden);
        return Some(bounded(&kept.join(" "), ClusterChange::TEXT_MAX));
    }
    (!kept.is_empty()).then(|| bounded(&kept.join(" "), ClusterChange::TEXT_MAX))
}

/// Returns the position of the word with which a command line begins. `kubectl --record` writes its
/// whole command line, under any name of the program.
fn command_start(words: &[&str]) -> Option<usize> {
    if words.iter().any(|word| word.starts_with("--record")) {
        return Some(0);
    }
    let is_program = |word: &&str| {
        let name = word.rsplit(['/', '\\']).next().unwrap_or_default();
        PROGRAMS.contains(
            &name
                .trim_start_matches(['`', '"', '\''])
                .trim_end_matches(".exe"),
        )
    };
    let is_flag = |word: &&str| word.starts_with('-') && word.contains(char::is_alphabetic);
    let start = words.iter().position(is_program)?;
    words[start..].iter().any(is_flag).then_some(start)
}

/// Whether the words begin with the name of a credential and a value, such as `password: x` or `"token"=x`.
fn assigns_credential(words: &[&str]) -> bool {
    let [first, rest @ ..] = words else {
        return false;
    };
    let mut pieces: Vec<&str> = first.split([':', '=']).collect();
    // The last piece is a value, unless a sign follows it.
    if !rest
        .first()
        .is_some_and(|next| next.starts_with([':', '=']) || *next == "is")
    {
        pieces.pop();
    }
    pieces
        .into_iter()
        .any(|name| Naming::of(name) != Naming::Other)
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
            (" ", None),
        ] {
            assert_eq!(public_note(note), want, "{note}");
            assert_eq!(want.as_deref().and_then(public_note), want, "{note} again");
        }
    }
}
