//! Formats texts for people. Long lines are wrapped, but commands are not, and hidden characters are escaped.

pub mod diff;
pub mod rows;

use ichor_core::common::requester::Requester;
pub use ichor_core::common::text::ichor_command;
use ichor_crds::TalosMachine;
use ichor_crds::text::{escape, escape_lines};
use kube::ResourceExt as _;
use kube::core::ObjectMeta;
use std::time::Duration;

/// Width of a line of text.
pub const WIDTH: usize = 88;

/// Programs whose commands are never wrapped.
const PROGRAMS: [&str; 3] = ["ichor ", "kubectl ", "talosctl "];

/// Returns the words by which a command finds a machine. Another cluster may have a machine with the same host name.
pub fn machine_words(machine: &TalosMachine) -> String {
    match machine.hostname().zip(machine.spec.cluster_ref.as_ref()) {
        Some((hostname, cluster)) => format!("{hostname} --cluster {}", cluster.name),
        None => machine.name_any(),
    }
}

/// Quotes a value from an object or a machine, so that a shell reads it as one literal word.
pub fn shell_quoted(text: &str) -> String {
    // A terminal may act on a control character despite the quotes. Only NUL makes the quoting fail.
    let text = text.replace(char::is_control, "");
    shlex::try_quote(&text).unwrap_or_default().into_owned()
}

/// Says who has created an object, if that is known.
pub fn requester(metadata: &ObjectMeta) -> Option<String> {
    let words = Requester::of(metadata)?.in_words();
    Some(escape(&words).into_owned())
}

/// Wraps a text to lines of at most `width` columns. If a paragraph with a command is too long, the command gets its own line. It is
/// indented by two columns and never wrapped, so that it can be copied.
pub fn lay_out(text: &str, width: usize) -> Vec<String> {
    escape_lines(text)
        .lines()
        .flat_map(|paragraph| lay_out_paragraph(paragraph.trim_end(), width))
        .collect()
}

fn lay_out_paragraph(paragraph: &str, width: usize) -> Vec<String> {
    if columns(paragraph) <= width || is_command(paragraph) {
        return vec![paragraph.to_owned()];
    }
    let Some((prose, command)) = split_command(paragraph) else {
        return wrap(paragraph, width);
    };
    // Another sentence or clause may follow.
    let (command, rest) = [". ", "; "]
        .into_iter()
        .filter_map(|end| command.split_once(end))
        .min_by_key(|(command, _)| command.len())
        .unwrap_or((command, ""));
    let mut lines = wrap(prose, width);
    lines.push(format!("  {command}"));
    if !rest.is_empty() {
        lines.extend(lay_out_paragraph(rest, width));
    }
    lines
}

/// Splits `do this: ichor …` before the command. The colon stays with the text.
fn split_command(paragraph: &str) -> Option<(&str, &str)> {
    paragraph.match_indices(": ").find_map(|(at, _)| {
        let (prose, rest) = paragraph.split_at(at + 1);
        let command = rest.trim_start();
        is_command(command).then_some((prose, command))
    })
}

fn is_command(text: &str) -> bool {
    let text = text.trim_start();
    PROGRAMS.iter().any(|program| text.starts_with(program))
}

/// Wraps text at spaces. A word that is longer than a line is not split.
fn wrap(prose: &str, width: usize) -> Vec<String> {
    let indent = prose.len() - prose.trim_start().len();
    let mut lines: Vec<String> = Vec::new();
    let mut line = " ".repeat(indent);
    for word in &unbreakable(prose) {
        let empty = line.trim().is_empty();
        if !empty && columns(&line) + 1 + columns(word) > width {
            lines.push(std::mem::replace(&mut line, " ".repeat(indent)));
        } else if !empty {
            line.push(' ');
        }
        line.push_str(word);
    }
    lines.push(line);
    lines
}

/// Splits text into words and commands. Within a sentence, a command ends at the next punctuation mark.
fn unbreakable(prose: &str) -> Vec<String> {
    let mut pieces: Vec<String> = Vec::new();
    let mut is_in_command = false;
    for word in prose.split_whitespace() {
        match pieces.last_mut() {
            Some(command) if is_in_command => command.extend([" ", word]),
            _ => pieces.push(word.to_owned()),
        }
        is_in_command |= PROGRAMS
            .iter()
            .any(|program| program.trim_end() == word.trim_start_matches('('));
        is_in_command &= !word.ends_with([',', ';', ':', '.', ')']);
    }
    pieces
}

/// Joins several results in one line if they fit. Otherwise, each result gets its own line, so that a command at the end of one is not
/// mistaken for a part of the next.
pub fn join(parts: &[&str], width: usize) -> String {
    let line = parts.join("; ");
    if columns(&line) <= width && split_command(&line).is_none() {
        line
    } else {
        line.replace("; ", "\n")
    }
}

/// Says that an object does not exist, and how to list its kind if a command does that.
pub fn not_found(kind: &str, name: &str, namespace: &str) -> String {
    let missing = format!("{kind} {name} not found in namespace {namespace}");
    let (group, objects) = match kind {
        "TalosCluster" => ("cluster", "clusters"),
        "TalosOperation" => ("operation", "operations"),
        "TalosEtcdBackup" => ("backup", "backups"),
        "TalosAccessRequest" => ("access", "requests"),
        _ => return missing,
    };
    let list = ichor_command(&format!("{group} list"), namespace);
    format!("{missing}. To list the {objects}: {list}")
}

/// Turns `timeZone` into `time zone`, and `podCIDRs` into `pod CIDRs`.
pub fn words(name: &str) -> String {
    let letters: Vec<char> = name.chars().collect();
    let mut text = String::new();
    for (at, &letter) in letters.iter().enumerate() {
        let starts_word = letter.is_uppercase() && at > 0 && letters[at - 1].is_lowercase();
        let is_acronym = letters.get(at + 1).is_some_and(|it| it.is_uppercase());
        match (starts_word, is_acronym) {
            (true, true) => text.extend([' ', letter]),
            (true, false) => text.extend([' ', letter.to_ascii_lowercase()]),
            (false, _) => text.push(letter),
        }
    }
    text
}

/// Returns the width of a text. Every character of these texts has a width of one column.
pub fn columns(text: &str) -> usize {
    text.chars().count()
}

/// Formats an elapsed time, such as `1:34` or `1:02:03`.
pub fn clock(elapsed: Duration) -> String {
    let seconds = elapsed.as_secs();
    let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    if hours > 0 {
        format!("{hours}:{minutes:02}:{seconds:02}")
    } else {
        format!("{minutes}:{seconds:02}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_quoted_only_if_a_shell_would_change_it() {
        for (text, want) in [
            ("https://10.5.0.2:6443", "https://10.5.0.2:6443"),
            ("https://[fd00::2]:6443", "'https://[fd00::2]:6443'"),
            ("", "''"),
            ("*", "'*'"),
            ("$(id) `id`; !a", "'$(id) `id`; !a'"),
            ("it's", "\"it's\""),
            ("a\0 \u{1b}b\n", "'a b'"),
        ] {
            assert_eq!(shell_quoted(text), want);
        }
    }

    #[test]
    fn hidden_characters_are_escaped_and_line_breaks_stay() {
        assert_eq!(
            lay_out("\u{1b}[2Jworker\n\u{202e}7-rekrow\r", 60),
            [r"\u{1b}[2Jworker", r"\u{202e}7-rekrow\u{d}"]
        );
    }

    #[test]
    fn a_command_stays_whole() {
        let warning = "this machine still runs the configuration of prod. To keep it instead: \
                       ichor adopt --cluster prod --add-machine 10.5.0.7";
        assert_eq!(
            lay_out(warning, 72),
            [
                "this machine still runs the configuration of prod. To keep it instead:",
                "  ichor adopt --cluster prod --add-machine 10.5.0.7",
            ]
        );
    }

    #[test]
    fn a_command_within_a_sentence_stays_on_one_line() {
        let text =
            "a runs v1.12.11, not v1.13.9; keep b with ichor adopt --cluster home, or wipe it";
        for width in 10..100 {
            let lines = lay_out(text, width);
            assert!(
                lines
                    .iter()
                    .any(|line| line.contains("ichor adopt --cluster home")),
                "{lines:?}"
            );
        }
    }

    #[test]
    fn a_sentence_after_a_command_is_no_part_of_it() {
        let text = "To try again: kubectl annotate taloscluster prod ichor.maesh.dev/retry=true. This is safe";
        let want = [
            "To try again:",
            "  kubectl annotate taloscluster prod ichor.maesh.dev/retry=true",
            "This is safe",
        ];
        assert_eq!(lay_out(text, 60), want);
        assert_eq!(lay_out(&text.replace(". ", "; "), 60), want);
    }

    #[test]
    fn a_command_on_its_own_line_is_never_broken() {
        let text = "Go on with\n  kubectl patch machinereclaim x --type merge";
        assert_eq!(
            lay_out(text, 20),
            [
                "Go on with",
                "  kubectl patch machinereclaim x --type merge"
            ]
        );
    }

    #[test]
    fn short_texts_and_given_lines_stay_as_they_are() {
        assert_eq!(
            lay_out("Use Remove node:  ichor machine remove worker-3", 60),
            ["Use Remove node:  ichor machine remove worker-3"]
        );
        assert_eq!(lay_out("one\n  two", 60), ["one", "  two"]);
        assert_eq!(lay_out("", 60), Vec::<String>::new());
    }

    #[test]
    fn results_are_joined_unless_they_contain_a_command() {
        for (parts, want) in [
            (vec!["node deleted", "added"], "node deleted; added"),
            (
                vec!["wiped; node deleted", "added to discovery"],
                "wiped\nnode deleted\nadded to discovery",
            ),
            (
                vec!["node left: kubectl x", "added"],
                "node left: kubectl x\nadded",
            ),
        ] {
            assert_eq!(join(&parts, 24), want);
        }
    }

    #[test]
    fn prose_breaks_at_spaces() {
        assert_eq!(
            lay_out("aaa bbb ccc https://10.5.0.2:6443/healthz d", 11),
            ["aaa bbb ccc", "https://10.5.0.2:6443/healthz", "d"]
        );
    }

    #[test]
    fn elapsed_times_are_formatted_like_a_clock() {
        for (seconds, want) in [(0, "0:00"), (21, "0:21"), (94, "1:34"), (3723, "1:02:03")] {
            assert_eq!(clock(Duration::from_secs(seconds)), want);
        }
    }
}
