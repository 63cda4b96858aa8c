//! Completes the names of clusters, machines, operations and backups on a command line.

use crate::actions::api::object::{self, of_cluster};
use crate::cli::connect::KubeArgs;
use clap::{Arg, Args as _, Command, FromArgMatches as _};
use ichor_crds::{TalosCluster, TalosEtcdBackup, TalosMachine, TalosOperation};
use kube::ResourceExt as _;
use kube::api::{DynamicObject, ListParams};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time limit for listing the objects. It is short, because the user's shell is blocked meanwhile.
const LIST_TIMEOUT: Duration = Duration::from_secs(3);
/// The flags that select the API server and the namespace in which the names are looked up.
const CONNECTION_FLAGS: [&str; 3] = ["namespace", "kubeconfig", "context"];

/// The kind of object whose name comes next on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NameKind {
    Cluster,
    Machine,
    Operation,
    Backup,
}

/// Returns the names that can follow `words`, one name on each line.
pub(super) async fn complete(program: Command, words: &[String]) -> anyhow::Result<String> {
    let Some((kind, flags)) = parse_words(&program, words) else {
        return Ok(String::new());
    };
    let connection_args = CONNECTION_FLAGS
        .iter()
        .filter_map(|flag| Some(format!("--{flag}={}", flags.get(flag)?)));
    let parser = KubeArgs::augment_args(Command::new("ichor").no_binary_name(true));
    let kube = KubeArgs::from_arg_matches(&parser.try_get_matches_from(connection_args)?)?;
    let all = ListParams::default();
    let selector = flags
        .get("cluster")
        .map_or(all.clone(), |name| of_cluster(name));
    let list = async {
        let client = kube.silent_client(true).await?;
        let namespace = kube.namespace();
        anyhow::Ok(match kind {
            NameKind::Cluster => object::list::<TalosCluster>(&client, namespace, &all).await?,
            NameKind::Machine => {
                object::list::<TalosMachine>(&client, namespace, &selector).await?
            }
            NameKind::Operation => object::list::<TalosOperation>(&client, namespace, &all).await?,
            NameKind::Backup => object::list::<TalosEtcdBackup>(&client, namespace, &all).await?,
        })
    };
    let objects = tokio::time::timeout(LIST_TIMEOUT, Box::pin(list)).await??;
    let lines: BTreeSet<_> = objects
        .iter()
        .map(display_name)
        .filter(|name| is_safe_for_shell(name))
        .map(|name| name + "\n")
        .collect();
    Ok(lines.into_iter().collect())
}

/// Returns the host name or the Node name of a machine, and otherwise the name of the object.
fn display_name(object: &DynamicObject) -> String {
    object.data["spec"]["hostname"]
        .as_str()
        .or(object.data["status"]["nodeName"].as_str())
        .map_or_else(|| object.name_any(), str::to_owned)
}

/// Whether a name has no special characters. The shell expands the names that it gets, so a name
/// such as `$(command)` must never be offered.
fn is_safe_for_shell(name: &str) -> bool {
    name.chars()
        .all(|character| character.is_ascii_alphanumeric() || "-.".contains(character))
}

/// Returns which kind of name comes next, and the values of the flags so far, by their long names.
/// Returns `None` if the next word is not the name of an object.
fn parse_words<'a>(
    program: &'a Command,
    words: &'a [String],
) -> Option<(NameKind, BTreeMap<&'a str, &'a str>)> {
    let mut command = program;
    let mut subcommands = Vec::new();
    let mut flags = BTreeMap::new();
    // Bash splits `--flag=value` into three words, so skip the `=`.
    let mut words = words.iter().map(String::as_str).filter(|word| *word != "=");
    let mut has_positional = false;
    while let Some(word) = words.next() {
        if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
            subcommands.push(word);
            continue;
        }
        if !word.starts_with('-') {
            has_positional = true;
            continue;
        }
        let (flag, value) = match word.split_once('=') {
            Some((flag, value)) => (flag, Some(value)),
            None => (word, None),
        };
        let argument = command
            .get_arguments()
            .find(|argument| matches_flag(argument, flag))?;
        if argument.get_action().takes_values() {
            let name = argument.get_long()?;
            // If the last word is a flag without its value, the cursor is at that value.
            match (value.or_else(|| words.next()), name) {
                (Some(value), _) => flags.insert(name, value),
                (None, "cluster") => return Some((NameKind::Cluster, flags)),
                (None, "machine" | "with") => return Some((NameKind::Machine, flags)),
                (None, _) => return None,
            };
        }
    }
    let kind = match subcommands[..] {
        _ if has_positional => return None,
        // These subcommands do not take the name of an existing object.
        [_, "list" | "create" | "discover" | "add" | "reclaim"] => return None,
        ["cluster", _] => NameKind::Cluster,
        ["machine" | "node", _] | ["config", "diff" | "render"] => NameKind::Machine,
        ["operation", _] => NameKind::Operation,
        ["backup", _] => NameKind::Backup,
        _ => return None,
    };
    Some((kind, flags))
}

/// Whether `flag` is the short or the long form of an argument, such as `-n` or `--namespace`.
fn matches_flag(argument: &Arg, flag: &str) -> bool {
    argument
        .get_short()
        .is_some_and(|short| flag == format!("-{short}"))
        || argument
            .get_long()
            .is_some_and(|long| flag == format!("--{long}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn the_words_before_the_cursor_say_which_names_fit() {
        let program = crate::cli::Cli::command();
        for (line, want) in [
            ("machine logs", Some(NameKind::Machine)),
            ("node reboot --yes -n lab", Some(NameKind::Machine)),
            ("machine logs --tail = 5", Some(NameKind::Machine)),
            ("node replace cp-1 --with", Some(NameKind::Machine)),
            ("machine list --cluster", Some(NameKind::Cluster)),
            ("cluster show --namespace=lab", Some(NameKind::Cluster)),
            ("operation cancel", Some(NameKind::Operation)),
            ("backup verify", Some(NameKind::Backup)),
            ("machine logs --tail", None),
            ("machine show cp-1", None),
            ("cluster create", None),
            ("machine", None),
        ] {
            let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
            let found = parse_words(&program, &words).map(|(kind, _)| kind);
            assert_eq!(found, want, "{line}");
        }
    }
}
