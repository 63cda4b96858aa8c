//! Finds the names of clusters, machines, operations or backups that can follow the words of a command.

use crate::actions::api::object::{self, of_cluster};
use crate::cli::connect::KubeArgs;
use clap::{Args as _, Command, FromArgMatches as _};
use ichor_crds::{TalosCluster, TalosEtcdBackup, TalosMachine, TalosOperation};
use kube::ResourceExt as _;
use kube::api::ListParams;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A shell is blocked while it waits.
const PATIENCE: Duration = Duration::from_secs(3);
/// The flags that say where the objects are.
const CONNECTION: [&str; 3] = ["namespace", "kubeconfig", "context"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wanted {
    Cluster,
    Machine,
    Operation,
    Backup,
}

/// Returns a line for each name.
pub(super) async fn after(program: Command, words: &[String]) -> anyhow::Result<String> {
    let Some((wanted, flags)) = read(&program, words) else {
        return Ok(String::new());
    };
    let given = CONNECTION
        .iter()
        .filter_map(|it| Some(format!("--{it}={}", flags.get(it)?)));
    let parser = KubeArgs::augment_args(Command::new("ichor").no_binary_name(true));
    let kube = KubeArgs::from_arg_matches(&parser.try_get_matches_from(given)?)?;
    let all = ListParams::default();
    let selector = flags
        .get("cluster")
        .map_or(all.clone(), |name| of_cluster(name));
    let list = async {
        let (client, namespace) = (kube.silent_client(true).await?, kube.namespace());
        anyhow::Ok(match wanted {
            Wanted::Cluster => object::list::<TalosCluster>(&client, namespace, &all).await?,
            Wanted::Machine => object::list::<TalosMachine>(&client, namespace, &selector).await?,
            Wanted::Operation => object::list::<TalosOperation>(&client, namespace, &all).await?,
            Wanted::Backup => object::list::<TalosEtcdBackup>(&client, namespace, &all).await?,
        })
    };
    let objects = tokio::time::timeout(PATIENCE, Box::pin(list)).await??;
    let names = objects.iter().map(|it| {
        let hostname = it.data["spec"]["hostname"].as_str();
        let hostname = hostname.or(it.data["status"]["nodeName"].as_str());
        hostname.map_or_else(|| it.name_any(), str::to_owned)
    });
    // The shell expands what it gets.
    let is_plain = |name: &String| {
        name.chars()
            .all(|it| it.is_ascii_alphanumeric() || "-.".contains(it))
    };
    let lines: BTreeSet<_> = names.filter(is_plain).map(|name| name + "\n").collect();
    Ok(lines.into_iter().collect())
}

/// Returns which kind of name comes next, and the values of the flags so far.
fn read<'a>(
    program: &'a Command,
    words: &'a [String],
) -> Option<(Wanted, BTreeMap<&'a str, &'a str>)> {
    let (mut command, mut path, mut flags) = (program, Vec::new(), BTreeMap::new());
    // Bash makes three words of --flag=value.
    let mut words = words.iter().map(String::as_str).filter(|word| *word != "=");
    let mut has_name = false;
    while let Some(word) = words.next() {
        if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
            path.push(word);
            continue;
        }
        if !word.starts_with('-') {
            has_name = true;
            continue;
        }
        let (flag, value) = word
            .split_once('=')
            .map_or((word, None), |(flag, value)| (flag, Some(value)));
        let argument = command.get_arguments().find(|it| {
            let is_short = it
                .get_short()
                .is_some_and(|short| flag == format!("-{short}"));
            is_short
                || it
                    .get_long()
                    .is_some_and(|long| flag == format!("--{long}"))
        })?;
        if argument.get_action().takes_values() {
            let name = argument.get_long()?;
            match (value.or_else(|| words.next()), name) {
                (Some(value), _) => flags.insert(name, value),
                (None, "cluster") => return Some((Wanted::Cluster, flags)),
                (None, "machine" | "with") => return Some((Wanted::Machine, flags)),
                (None, _) => return None,
            };
        }
    }
    let wanted = match path[..] {
        _ if has_name => return None,
        [_, "list" | "create" | "discover" | "add" | "reclaim"] => return None,
        ["cluster", _] => Wanted::Cluster,
        ["machine" | "node", _] | ["config", "diff" | "render"] => Wanted::Machine,
        ["operation", _] => Wanted::Operation,
        ["backup", _] => Wanted::Backup,
        _ => return None,
    };
    Some((wanted, flags))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn the_words_before_the_cursor_say_which_names_fit() {
        let program = crate::cli::Cli::command();
        for (line, want) in [
            ("machine logs", Some(Wanted::Machine)),
            ("node reboot --yes -n lab", Some(Wanted::Machine)),
            ("machine logs --tail = 5", Some(Wanted::Machine)),
            ("node replace cp-1 --with", Some(Wanted::Machine)),
            ("machine list --cluster", Some(Wanted::Cluster)),
            ("cluster show --namespace=lab", Some(Wanted::Cluster)),
            ("operation cancel", Some(Wanted::Operation)),
            ("backup verify", Some(Wanted::Backup)),
            ("machine logs --tail", None),
            ("machine show cp-1", None),
            ("cluster create", None),
            ("machine", None),
        ] {
            let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(read(&program, &words).map(|it| it.0), want, "{line}");
        }
    }
}
