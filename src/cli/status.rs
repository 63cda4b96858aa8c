//! `ichor status`: shows what is broken, what needs manual action, and what is in progress.
//!
//! Each such finding is an [`Item`]. Items with the same cause are printed as one [`Brief`].

use super::connect::KubeArgs;
use super::outcome::Outcome;
use super::output::{self, OutputFormat};
use super::screen::{Label, Line, Screen};
use super::watch::{self, Ending, Options, Target, WatchArgs};
use crate::actions::api::find::check_cluster;
use crate::actions::text::rows::visible;
use crate::actions::text::{WIDTH, lay_out};
use crate::actions::view::agenda_lines;
use crate::actions::view::overview;
use crate::runtime::{clock, names};
use ichor_core::common::text::listed;
use ichor_core::overview::{Brief, Inventory, Item, Level, SCHEDULED, briefs};
use jiff::Timestamp;
use serde_json::json;
use std::collections::BTreeMap;

/// The long description of the command.
pub const LONG_ABOUT: &str = "\
Show what is broken, what needs manual action, what is in progress and what comes next, in all clusters or in one.

With --watch, first follow the machines and operations until nothing has been in progress for 20 seconds. Work that waits for you, for a maintenance \
window or for a powered-off machine is not in progress. The watch ends early if a change or an operation fails, or if another new fault lasts for \
90 seconds. It continues while the API server restarts, and waits three minutes for it at the start. With --output, only the final status is printed.

Exit codes: 0 nothing needs manual action, 1 something is broken or not known, 2 wrong usage, 3 something needs manual action, 4 --watch has timed out, 130 you pressed Ctrl-C during --watch.";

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
    follow: WatchArgs,
    #[command(flatten)]
    kube: KubeArgs,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Format {
    Json,
    Yaml,
}

/// Runs the command.
pub async fn run(args: &StatusArgs) -> anyhow::Result<Outcome> {
    let client = args.kube.client().await?;
    let target = Target {
        client: &client,
        namespace: args.kube.namespace(),
        cluster: args.cluster.as_deref(),
    };
    if args.follow.watch {
        let options = Options {
            limit: args.follow.timeout,
            is_quiet: args.output.is_some(),
            has_edited: false,
        };
        return watch_and_print(&target, options, args.output).await;
    }
    check_cluster(&client, target.namespace, target.cluster).await?;
    let inventory = overview::inventory_for_namespace(&client, target.namespace).await?;
    print(&inventory, &target, args.output)
}

/// Follows the work in progress, and then prints the status.
pub(super) async fn watch_and_print(
    target: &Target<'_>,
    options: Options,
    format: Option<Format>,
) -> anyhow::Result<Outcome> {
    let watched = watch::follow(target, options).await?;
    if let Ending::Stopped(stop) = watched.ending {
        return Ok(Outcome::Stopped(stop));
    }
    let Some(inventory) = &watched.inventory else {
        let text = "the status is not known, because it could not be read before the timeout";
        Screen::on_stderr().print(&[Line::step(Label::Warning, text)])?;
        return Ok(Outcome::Continues);
    };
    let outcome = print(inventory, target, format)?;
    Ok(match (watched.ending, outcome) {
        (Ending::TimedOut, _) => Outcome::Continues,
        // The record of a failed try is stored before the machine's condition shows the failure.
        (Ending::Failure, Outcome::Done) | (Ending::PausedFailure, _) => Outcome::Failed,
        (Ending::Failure | Ending::Finished | Ending::Stopped(_), outcome) => outcome,
    })
}

/// Prints the status. The exit code follows the most urgent item.
fn print(
    inventory: &Inventory,
    target: &Target<'_>,
    format: Option<Format>,
) -> anyhow::Result<Outcome> {
    let now = clock::now();
    let mut items = inventory.items(now);
    let mut clusters = inventory.clusters(now);
    if let Some(wanted) = target.cluster {
        items.retain(|item| concerns_cluster(item, wanted));
        clusters.retain(|(name, _)| *name == wanted);
    }
    // The items are sorted with the most urgent first. An inactive item is only a warning.
    let level = items.first().map_or(Level::Working, |item| {
        item.assessment.level.min(Level::Working)
    });
    let upcoming: BTreeMap<_, _> = clusters
        .iter()
        .map(|(name, _)| (*name, inventory.agenda.of(name, now)))
        .collect();
    if let Some(format) = format {
        let clusters: BTreeMap<_, _> = clusters.into_iter().collect();
        let item_with_steps = |item: &Item| {
            let mut entry = json!(item);
            let steps = inventory.steps(item, now).into_iter().map(|step| {
                let command = step.command(target.namespace);
                json!({"text": step.text, "command": command})
            });
            entry["next"] = steps.collect();
            entry
        };
        let items: Vec<_> = items.iter().map(item_with_steps).collect();
        let document = json!({
            "state": level,
            "controller": inventory.controller(),
            "clusters": clusters,
            "items": items,
            "upcoming": upcoming
        });
        let format = match format {
            Format::Json => OutputFormat::Json,
            Format::Yaml => OutputFormat::Yaml,
        };
        output::print(&document, format)?;
    } else {
        let colours = Screen::on_stdout().has_colours();
        let names: Vec<_> = upcoming.into_keys().collect();
        let lines = lines(inventory, &names, &items, target.namespace, now, colours);
        output::write(&(lines.join("\n") + "\n"))?;
    }
    Ok(match level {
        Level::Broken | Level::NotKnown => Outcome::Failed,
        Level::Waiting => Outcome::Waiting,
        Level::PoweredOff | Level::InProgress | Level::Working | Level::Inactive => Outcome::Done,
    })
}

/// Whether an item belongs in the status of `cluster`. An item that names no object always
/// does, because it is about the controller, or about objects that cannot be read.
fn concerns_cluster(item: &Item, cluster: &str) -> bool {
    item.cluster == cluster || item.names.is_empty()
}

/// Returns the label whose colour is used for a level.
fn colour_label(level: Level) -> Label {
    match level {
        Level::Broken | Level::NotKnown => Label::Failed,
        Level::Waiting => Label::Waiting,
        Level::Working => Label::Done,
        Level::PoweredOff | Level::InProgress | Level::Inactive => Label::Wait,
    }
}

/// Returns the status as text: two lines for each cluster, a section for each state, and the
/// upcoming work.
pub(super) fn lines(
    inventory: &Inventory,
    clusters: &[&str],
    items: &[Item],
    namespace: &str,
    now: Timestamp,
    colours: bool,
) -> Vec<String> {
    let mut lines = Vec::new();
    for name in clusters {
        lines.push(headline(inventory, name, items, now, colours));
        let details = inventory.snapshot_and_expiry(name, now);
        lines.extend(details.map(|line| format!("  {line}")));
    }
    if clusters.is_empty()
        && items
            .iter()
            .all(|item| item.assessment.level != Level::NotKnown)
    {
        lines.push(format!("No cluster was found in namespace {namespace}."));
    }
    let briefs = briefs(items, inventory, now);
    for section in briefs.chunk_by(|left, right| left.heading == right.heading) {
        if !lines.is_empty() {
            lines.push(String::new());
        }
        let first = &section[0];
        lines.push(colour_label(first.level).paint(&first.heading.to_uppercase(), colours));
        for brief in section {
            lines.extend(brief_lines(brief, namespace));
        }
    }
    lines.extend(upcoming_lines(inventory, clusters, items, now));
    lines
}

/// Returns a section for each cluster that has upcoming work.
fn upcoming_lines(
    inventory: &Inventory,
    clusters: &[&str],
    items: &[Item],
    now: Timestamp,
) -> Vec<String> {
    let mut lines = Vec::new();
    for name in clusters {
        let mut agenda = inventory.agenda.of(name, now);
        // An operation that is among the items is not repeated here, unless it is only scheduled.
        let is_already_shown = |operation: &String| {
            items.iter().any(|item| {
                item.kind == "TalosOperation"
                    && item.names.contains(operation)
                    && item.assessment.word != SCHEDULED
            })
        };
        agenda.retain(|entry| !entry.operation.as_ref().is_some_and(is_already_shown));
        if !agenda.is_empty() {
            let in_cluster = if clusters.len() > 1 {
                format!(" in cluster {name}")
            } else {
                String::new()
            };
            lines.extend([String::new(), format!("UPCOMING{in_cluster}")]);
            lines.extend(agenda_lines(&agenda).iter().map(|line| format!("  {line}")));
        }
    }
    lines
}

/// Returns the line that sums up a cluster, in the colour of the cluster or of its most urgent
/// item, whichever is worse.
fn headline(
    inventory: &Inventory,
    name: &str,
    items: &[Item],
    now: Timestamp,
    colours: bool,
) -> String {
    let standing = inventory.cluster_standing(name, now);
    let most_urgent = items.iter().find(|item| item.cluster == name);
    let mut level = inventory.cluster(name, now).level;
    if let Some(item) = most_urgent {
        // A more urgent level compares as less.
        level = level.min(item.assessment.level);
    }
    let call_to_action = match (level, most_urgent) {
        // The cluster's own state does not explain the urgency, so say what the item needs.
        (Level::Broken | Level::Waiting, Some(item)) if level < standing.level => {
            format!(". It needs you: {}", item.need())
        }
        (Level::Broken | Level::Waiting, _) => ". It needs you".to_owned(),
        (_, _) => String::new(),
    };
    let text = visible(&format!("Cluster {name}: {standing}{call_to_action}"));
    colour_label(level).paint(&text, colours)
}

/// Returns the subjects of a brief, and indented below them its cause and the next steps.
fn brief_lines(brief: &Brief, namespace: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for line in lay_out(&visible(&listed(&brief.subjects)), WIDTH - 2) {
        lines.push(format!("  {line}"));
    }
    let steps = brief
        .steps
        .iter()
        .map(|step| visible(&step.sentence(namespace)));
    for text in std::iter::once(brief.cause.clone()).chain(steps) {
        for line in lay_out(&text, WIDTH - 4) {
            lines.push(format!("    {line}"));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actions::view::overview::Assessed as _;
    use ichor_core::overview::Assessment;
    use ichor_crds::TalosCluster;

    #[test]
    fn the_status_of_one_cluster_has_its_items_and_the_controller() {
        // The item's cluster, the names of its objects, and whether the status of prod shows it.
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
            assert_eq!(concerns_cluster(&item, "prod"), want, "{item:?}");
        }
    }

    #[test]
    fn equal_items_are_one_and_stay_text() {
        let items = ["a", "b\u{1b}"].map(|name| Item {
            kind: "TalosCluster",
            names: vec![name.to_owned()],
            cluster: name.to_owned(),
            subject: format!("Cluster {name}"),
            assessment: Assessment::new(Level::Broken, "NoBackup", "long")
                .because("no \u{1b}backup"),
        });
        let mut inventory = Inventory::new(Assessment::new(Level::Working, "Ready", ""));
        let cluster = json!({"metadata": {}, "spec": {
            "endpoint": "https://10.5.0.10:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
            "secretsBundleRef": {"name": "bundle"}, "kubernetesAccess": "bundle",
        }});
        let cluster: TalosCluster = serde_json::from_value(cluster).expect("a cluster");
        for item in &items {
            inventory.insert(&item.cluster, cluster.digest(Timestamp::UNIX_EPOCH));
        }
        let want = [
            "\u{1b}[31mBROKEN\u{1b}[0m",
            r"  Cluster a, Cluster b\u{1b}",
            r"    no \u{1b}backup",
            "    To create a backup: ichor backup create --help -n lab",
        ];
        assert_eq!(
            lines(&inventory, &[], &items, "lab", Timestamp::UNIX_EPOCH, true)[2..],
            want
        );
    }
}
