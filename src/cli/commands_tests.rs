//! Tests that the parser accepts each command that a message, a hint or a remedy has [remedies-are-values].

use super::{Cli, scope};
use clap::error::{ContextKind, ErrorKind};
use clap::{Command, CommandFactory as _};
use ichor_core::overview::operation::State;
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};

const SOURCES: [&str; 8] = [
    "src",
    "core/src",
    "webhook/src",
    "crds/src",
    "certs/src",
    "talos/src",
    "machineconfig/src",
    "web/src",
];
/// Stands for a value that a message fills in, or that a person does.
const VALUE: &str = "some-value";

fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        let name = path
            .file_name()
            .and_then(|name| name.to_str())
            .expect("a name");
        if name.contains("test") || name == "generated" || name == "completion" {
            continue;
        }
        if path.is_dir() {
            sources(&path, found);
        } else if path
            .extension()
            .is_some_and(|end| end == "rs" || end == "tsx")
        {
            found.push(path);
        }
    }
}

/// Returns the arguments at the start of a text. A sentence may go on after them.
fn arguments(program: &Command, text: &str) -> Vec<String> {
    let text = text
        .split(['"', '`', '<', '\\', '\''])
        .next()
        .unwrap_or_default();
    let (mut command, mut all) = (program, Vec::<String>::new());
    for token in text.split(' ').filter(|token| !token.is_empty()) {
        let word = token
            .trim_end_matches([',', ';', ':', '.', ')', ']'])
            .trim_start_matches('[');
        let takes_value = all.last().is_some_and(|last| {
            let mut flags = command
                .get_arguments()
                .filter(|flag| flag.get_action().takes_values());
            flags.any(|flag| {
                flag.get_long()
                    .is_some_and(|long| *last == format!("--{long}"))
                    || flag
                        .get_short()
                        .is_some_and(|short| *last == format!("-{short}"))
            })
        });
        // What follows a word without a space is the flag for the namespace.
        let start = word
            .split('{')
            .next()
            .unwrap_or_default()
            .trim_end_matches(':');
        if start == "--" || word == "{flags}" {
            // The rest is not in the text, so the parser must stop here.
            all.push("--help".to_owned());
            break;
        }
        if start.starts_with(['(', '$', '…']) {
            break;
        }
        if let Some(subcommand) = command.find_subcommand(start) {
            command = subcommand;
            all.push(start.to_owned());
        } else if start.starts_with('-') || (all.is_empty() && !start.is_empty()) {
            all.push(start.to_owned());
        } else if word == "OPTIONS" || (start.is_empty() && command.has_subcommands()) {
            break;
        } else if !start.contains(|letter: char| letter.is_ascii_lowercase())
            && word.contains(|letter: char| letter == '{' || letter.is_alphanumeric())
        {
            all.push(VALUE.to_owned());
        } else if takes_value
            || start.contains(|letter: char| !letter.is_ascii_alphabetic())
                && start.contains(char::is_alphanumeric)
        {
            all.push(start.to_owned());
        } else {
            break;
        }
        if token.ends_with([',', ';', ':', '.', ')']) {
            break;
        }
    }
    all
}

/// Returns the program without the checks of values.
fn with_any_values(command: Command) -> Command {
    let command = command.mut_args(|flag| {
        if flag.get_action().takes_values() {
            flag.value_parser(clap::value_parser!(String))
        } else {
            flag
        }
    });
    command.mut_subcommands(with_any_values)
}

/// Returns why the parser refuses a command. One that a sentence only names may lack arguments.
fn refusal(program: &Command, arguments: &[String], is_whole: bool) -> Option<String> {
    let parse = |program: Command| {
        let words = std::iter::once("ichor").chain(arguments.iter().map(String::as_str));
        scope::parse(program, words.map(Into::into).collect(), None).err()
    };
    let mut error = parse(program.clone())?;
    if error
        .get(ContextKind::InvalidValue)
        .is_some_and(|value| value.to_string() == VALUE)
    {
        error = parse(with_any_values(program.clone()))?;
    }
    let lacks_value = error
        .get(ContextKind::InvalidValue)
        .is_some_and(|value| value.to_string().is_empty());
    let is_incomplete = lacks_value
        || matches!(
            error.kind(),
            ErrorKind::MissingRequiredArgument
                | ErrorKind::MissingSubcommand
                | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        );
    let is_accepted = error.kind() == ErrorKind::DisplayHelp || (is_incomplete && !is_whole);
    (!is_accepted).then(|| {
        format!(
            "ichor {}: {}",
            arguments.join(" "),
            error.to_string().lines().next().unwrap_or_default()
        )
    })
}

/// Returns the commands in a line of source code, and whether each is meant to be pasted.
fn commands(program: &Command, line: &str, adds_program: bool) -> Vec<(Vec<String>, bool)> {
    let mut all = Vec::new();
    for (at, _) in line.match_indices("ichor ") {
        let (before, text) = (&line[..at], &line[at + "ichor ".len()..]);
        let found = arguments(program, text);
        if before.ends_with([' ', '"', '(', '`', '>'])
            && !found.is_empty()
            && !text.starts_with(['=', '{'])
        {
            let is_pasted = before.ends_with(": ") && found.iter().any(|word| word == VALUE);
            all.push((found, is_pasted));
        }
    }
    // `ichor_command` and `Step::ichor` get the arguments alone.
    let literals = if adds_program { line } else { "" };
    for (at, _) in literals.match_indices('"') {
        let found = arguments(program, &line[at + 1..]);
        if let [group, second, ..] = found.as_slice()
            && let Some(group) = program.find_subcommand(group)
            && (group.find_subcommand(second).is_some() || second.starts_with("--"))
        {
            all.push((found, true));
        }
    }
    all
}

#[test]
fn the_parser_accepts_each_command_in_the_texts_of_ichor() {
    let program = Cli::command();
    let mut files = Vec::new();
    for folder in SOURCES {
        sources(
            &Path::new(env!("CARGO_MANIFEST_DIR")).join(folder),
            &mut files,
        );
    }
    let mut all = std::collections::BTreeMap::new();
    for file in &files {
        let text = fs::read_to_string(file).expect("a source file");
        let product = text
            .split("#[cfg(test)]\nmod tests {")
            .next()
            .unwrap_or_default();
        let adds_program = product.contains("ichor_command") || product.contains("Step::ichor");
        let joined: Vec<_> = product.split("\\\n").map(str::trim_start).collect();
        for line in joined
            .concat()
            .lines()
            .filter(|line| !line.trim_start().starts_with("//"))
        {
            all.extend(
                commands(&program, line, adds_program)
                    .into_iter()
                    .map(|command| (command, file)),
            );
        }
    }
    assert!(all.len() > 100, "{}", all.len());
    let refused = all.iter().filter_map(|((arguments, is_whole), file)| {
        Some(format!(
            "{}: {}",
            file.display(),
            refusal(&program, arguments, *is_whole)?
        ))
    });
    assert_eq!(refused.collect::<Vec<_>>(), [""; 0]);
}

/// Their verbs are not in one text with their group.
#[test]
fn the_parser_accepts_the_steps_of_operations() {
    let program = Cli::command();
    let mut steps = Vec::new();
    for reason in ["Unreachable", "OutsideMaintenanceWindow", "ClusterLockHeld"] {
        let waiting = json!({"type": "Waiting", "status": "True", "reason": reason, "message": "", "lastTransitionTime": "2026-12-01T00:00:00Z"});
        let operation = json!({
            "metadata": {"name": "reboot-1", "namespace": "lab"}, "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot"},
            "status": {"phase": "Paused", "conditions": [waiting]},
        });
        let operation = serde_json::from_value(operation).expect("an operation");
        for state in [
            State::Working,
            State::ShutDown,
            State::Paused,
            State::Unconfirmed,
            State::Failed(""),
        ] {
            steps.extend(ichor_core::overview::operation_steps(state, &operation));
        }
    }
    let lines: Vec<_> = steps
        .iter()
        .filter_map(|step| step.command("lab"))
        .collect();
    assert_eq!(lines.len(), 18);
    for line in lines {
        let words: Vec<_> = line.split(' ').skip(1).map(str::to_owned).collect();
        assert_eq!(refusal(&program, &words, true), None);
    }
}

#[test]
fn a_wrong_command_in_a_text_is_found() {
    let program = Cli::command();
    for line in [
        r#""To see it: ichor backup now {name} --cluster {cluster}{flag}""#,
        r#""run ichor machines list, and try again""#,
        r#""To remove it: ichor machine remove --cluster {cluster}""#,
        r#"ichor_command(&format!("cluster reboot {name} --needed"), namespace)"#,
    ] {
        let found = commands(&program, line, true);
        assert!(
            found
                .iter()
                .any(|(arguments, is_whole)| refusal(&program, arguments, *is_whole).is_some()),
            "{line}"
        );
    }
}
