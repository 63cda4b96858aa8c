//! `ichor status`: what is broken, what waits for a person, and what is in progress, in all clusters.

use super::connect::KubeArgs;
use super::outcome::Outcome;
use super::output::{self, OutputFormat};
use crate::actions::overview;
use crate::actions::rows::visible;
use crate::actions::text::{WIDTH, ichor_command, lay_out};
use crate::runtime::clock;
use ichor_core::overview::{Assessment, Item, Level};
use serde_json::json;

/// The long description of the command.
pub const LONG_ABOUT: &str = "\
Show what is broken, what waits for a person, and what is in progress, in all clusters.

Exit codes: 0 nothing needs a person, 1 something is broken or not known, 2 wrong usage, 3 something waits for a person.";

/// Arguments of `ichor status`.
#[derive(Debug, clap::Args)]
pub struct StatusArgs {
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
    let inventory = overview::of_namespace(&client, args.kube.namespace()).await?;
    let now = clock::now();
    let (items, clusters) = (inventory.items(now), inventory.clusters(now));
    let level = items
        .first()
        .map_or(Level::Working, |it| it.assessment.level);
    if let Some(format) = args.output {
        let clusters: std::collections::BTreeMap<_, _> = clusters.into_iter().collect();
        let all = json!({"state": level, "controller": inventory.controller, "clusters": clusters, "items": items});
        let format = match format {
            Format::Json => OutputFormat::Json,
            Format::Yaml => OutputFormat::Yaml,
        };
        output::print(&all, format)?;
    } else {
        let mut lines = lines(&items, args.kube.namespace());
        lines.extend(clusters.iter().map(|(name, it)| summary(name, it, &items)));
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
fn lines(items: &[Item], namespace: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for section in items.chunk_by(|one, other| one.assessment.level == other.assessment.level) {
        lines.push(section[0].assessment.level.in_words().to_uppercase());
        for item in section {
            let is_named = item.cluster.is_empty() || item.kind == "TalosCluster";
            let cluster = if is_named {
                String::new()
            } else {
                format!(" in cluster {}", item.cluster)
            };
            lines.push(visible(&format!(
                "  {}{cluster}: {}",
                item.subject, item.assessment.reason
            )));
            let message = lay_out(&item.assessment.message, WIDTH - 4);
            lines.extend(message.iter().map(|line| format!("    {line}")));
            let is_sick = item.kind == "TalosMachine" && item.assessment.level == Level::Broken;
            if let Some(name) = item.names.first().filter(|_| is_sick) {
                let show = ichor_command(&format!("machine show {name}"), namespace);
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
            "    To see why: ichor machine show 4c4c4544",
            "  Backup nightly in cluster prod: Why",
            "",
            "WAITING FOR A PERSON",
            "  Cluster prod: Why",
            "    it has no backup",
            "",
        ];
        assert_eq!(lines(&items, "ichor-system"), want);
        let working = Assessment::new(Level::Working, "Ready", "every machine is ready");
        assert!(summary("prod", &working, &items).contains("is working, but needs you"));
        assert!(summary("lab", &working, &items).contains("is working: every"));
    }
}
