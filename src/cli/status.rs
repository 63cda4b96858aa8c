//! `ichor status`: what is broken, what waits for a person, and what is in progress, in all clusters.

use super::connect::KubeArgs;
use super::outcome::Outcome;
use super::output::{self, OutputFormat};
use super::screen::{Label, Screen};
use crate::actions::find::check_cluster;
use crate::actions::overview;
use crate::actions::rows::visible;
use crate::actions::text::{WIDTH, ichor_command, lay_out};
use crate::actions::view::agenda_lines;
use crate::runtime::{clock, names};
use ichor_core::overview::{Assessment, Inventory, Item, Level};
use serde_json::json;
use std::collections::BTreeMap;

/// The long description of the command.
pub const LONG_ABOUT: &str = "\
Show what is broken, what waits for a person, what is in progress and what comes next, in all clusters or in one.

Exit codes: 0 nothing needs a person, 1 something is broken or not known, 2 wrong usage, 3 something waits for a person.";

/// Arguments of `ichor status`.
#[derive(Debug, clap::Args)]
pub struct StatusArgs {
    /// Only show this cluster, and the controller.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    /// Print the list in this format.
    #[arg(
        short,
        long,
        value_enum,
        value_name = "json|yaml",
        hide_possible_values = true
    )]
    output: Option<Format>,
    #[command(flatten)]
    kube: KubeArgs,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    Json,
    Yaml,
}

/// Prints the list.
pub async fn run(args: &StatusArgs) -> anyhow::Result<Outcome> {
    let client = args.kube.client().await?;
    check_cluster(&client, args.kube.namespace(), args.cluster.as_deref()).await?;
    let inventory = overview::of_namespace(&client, args.kube.namespace()).await?;
    let now = clock::now();
    let mut items = inventory.items(now);
    let mut clusters = inventory.clusters(now);
    if let Some(wanted) = args.cluster.as_deref() {
        items.retain(|item| concerns(item, wanted));
        clusters.retain(|(name, _)| *name == wanted);
    }
    let level = items
        .first()
        .map_or(Level::Working, |it| it.assessment.level);
    let upcoming: BTreeMap<_, _> = clusters
        .iter()
        .map(|(name, _)| (*name, inventory.agenda.of(name, now)))
        .collect();
    if let Some(format) = args.output {
        let clusters: BTreeMap<_, _> = clusters.into_iter().collect();
        let all = json!({"state": level, "controller": inventory.controller, "clusters": clusters, "items": items, "upcoming": upcoming});
        let format = match format {
            Format::Json => OutputFormat::Json,
            Format::Yaml => OutputFormat::Yaml,
        };
        output::print(&all, format)?;
    } else {
        let colours = Screen::new(false).has_colours();
        let mut lines = lines(&items, &inventory, args.kube.namespace(), colours);
        for (name, agenda) in upcoming.iter().filter(|(_, it)| !it.is_empty()) {
            lines.push(visible(&format!("UPCOMING in cluster {name}")));
            lines.extend(agenda_lines(agenda).iter().map(|line| format!("  {line}")));
            lines.push(String::new());
        }
        lines.extend(clusters.iter().map(|(name, cluster)| {
            label(cluster.level).paint(&summary(name, cluster, &items), colours)
        }));
        let is_known = items
            .iter()
            .all(|it| it.assessment.level != Level::NotKnown);
        if clusters.is_empty() && is_known {
            lines.push(format!(
                "No cluster was found in namespace {}.",
                args.kube.namespace()
            ));
        }
        output::write(&(lines.join("\n") + "\n"))?;
    }
    Ok(match level {
        Level::Broken | Level::NotKnown => Outcome::Failed,
        Level::Waiting => Outcome::Waiting,
        Level::PoweredOff | Level::InProgress | Level::Working | Level::Inactive => Outcome::Done,
    })
}

/// Whether an item is about this cluster. Those without names are about the controller, or about objects that cannot be read.
fn concerns(item: &Item, cluster: &str) -> bool {
    item.cluster == cluster || item.names.is_empty()
}

/// Returns the label that has the colour of a state.
fn label(level: Level) -> Label {
    match level {
        Level::Broken | Level::NotKnown => Label::Failed,
        Level::Waiting => Label::Waiting,
        Level::Working => Label::Done,
        Level::PoweredOff | Level::InProgress | Level::Inactive => Label::Wait,
    }
}

/// Returns the arguments that show the first machine of an item. Another cluster may have a machine with the same host name.
fn show_machine(item: &Item, inventory: &Inventory) -> Option<String> {
    let name = match item.names.as_slice() {
        [] => return None,
        [_] => item.subject.as_str(),
        [first, ..] => inventory.node(first).unwrap_or(first),
    };
    Some(match item.cluster.as_str() {
        "" => format!("machine show {name}"),
        cluster => format!("machine show {name} --cluster {cluster}"),
    })
}

/// Says how the machines of a cluster are. They may work while its backup, for example, needs a person.
fn summary(name: &str, cluster: &Assessment, items: &[Item]) -> String {
    let needs_person = |it: &Item| {
        it.cluster == name && matches!(it.assessment.level, Level::Broken | Level::Waiting)
    };
    let but = if cluster.level == Level::Working && items.iter().any(needs_person) {
        ", but needs you, as listed above"
    } else {
        ""
    };
    visible(&format!(
        "Cluster {name} is {}{but}: {}",
        cluster.in_words(),
        cluster.message
    ))
}

/// Returns a section for each state, with an empty line after it.
fn lines(items: &[Item], inventory: &Inventory, namespace: &str, colours: bool) -> Vec<String> {
    let mut lines = Vec::new();
    for section in items.chunk_by(|one, other| one.assessment.word == other.assessment.word) {
        let state = &section[0].assessment;
        lines.push(label(state.level).paint(&state.in_words().to_uppercase(), colours));
        for item in section {
            let is_named = item.cluster.is_empty() || item.kind == "TalosCluster";
            let cluster = if is_named {
                String::new()
            } else {
                format!(" in cluster {}", item.cluster)
            };
            // The reason of an operation would be a second word for its state.
            let cause = match item.kind {
                "TalosOperation" => item.assessment.word,
                _ => &item.assessment.reason,
            };
            lines.push(visible(&format!("  {}{cluster}: {cause}", item.subject)));
            let message = lay_out(&item.assessment.message, WIDTH - 4);
            lines.extend(message.iter().map(|line| format!("    {line}")));
            let is_sick = item.kind == "TalosMachine" && item.assessment.level == Level::Broken;
            if is_sick && let Some(show) = show_machine(item, inventory) {
                let show = ichor_command(&show, namespace);
                lines.push(visible(&format!("    To see why: {show}")));
            }
        }
        lines.push(String::new());
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_of_one_cluster_has_its_items_and_the_controller() {
        for (cluster, names, want) in [
            ("prod", vec!["nightly"], true),
            ("lab", vec!["nightly"], false),
            ("", vec!["4c4c4544"], false),
            ("", vec![], true),
        ] {
            let item = Item {
                kind: "",
                names: names.into_iter().map(str::to_owned).collect(),
                cluster: cluster.to_owned(),
                subject: String::new(),
                assessment: Assessment::new(Level::Broken, "Why", ""),
            };
            assert_eq!(concerns(&item, "prod"), want, "{item:?}");
        }
    }

    #[test]
    fn items_are_grouped_by_state_and_stay_text() {
        let item = |kind, subject: &str, level, message: &str| Item {
            kind,
            names: vec!["4c4c4544".to_owned()],
            cluster: "prod".to_owned(),
            subject: subject.to_owned(),
            assessment: Assessment::new(level, "Why", message),
        };
        let items = [
            item(
                "TalosMachine",
                "cp-\u{1b}1",
                Level::Broken,
                "no \u{1b}route",
            ),
            item("TalosEtcdBackup", "Backup nightly", Level::Broken, ""),
            item(
                "TalosCluster",
                "Cluster prod",
                Level::Waiting,
                "it has no backup",
            ),
        ];
        let want = [
            "BROKEN",
            r"  cp-\u{1b}1 in cluster prod: Why",
            r"    no \u{1b}route",
            r"    To see why: ichor machine show cp-\u{1b}1 --cluster prod",
            "  Backup nightly in cluster prod: Why",
            "",
            "WAITING FOR A PERSON",
            "  Cluster prod: Why",
            "    it has no backup",
            "",
        ];
        let working = Assessment::new(Level::Working, "Ready", "every machine is ready");
        let inventory = Inventory::new(working.clone());
        assert_eq!(lines(&items, &inventory, "ichor-system", false), want);
        let coloured = lines(&items, &inventory, "ichor-system", true);
        assert_eq!(coloured[0], "\u{1b}[31mBROKEN\u{1b}[0m");
        assert!(summary("prod", &working, &items).contains("is working, but needs you"));
        assert!(summary("lab", &working, &items).contains("is working: every"));
    }
}
