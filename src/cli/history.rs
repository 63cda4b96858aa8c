//! `ichor history`: lists what has happened to a cluster or a machine.

use super::connect::KubeArgs;
use super::objects::{Table, machine_name, remark};
use super::outcome::Outcome;
use super::output::{self, OutputFormat};
use crate::actions::text::ichor_command;
use crate::actions::text::rows::Row;
use crate::actions::view::history::{self, Entry, Query};
use crate::runtime::names;
use anyhow::Context as _;
use ichor_core::overview::minute;

/// The description of the command in its help text.
pub const LONG_ABOUT: &str = "\
List what has happened to a cluster or a machine, newest first.

The list has the last 50 changes of the configuration, corrections of drift and approvals, and all operations and reclaims \
that still exist. If Ichor does not know the author, as for a deletion, it names nobody.";

/// Stands for a cell without a value.
const NONE: &str = "-";

/// Arguments of `ichor history`.
#[derive(Debug, clap::Args)]
pub struct HistoryArgs {
    /// Name of the cluster [default: $ICHOR_CLUSTER, or the only one].
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    /// Only list what concerns this machine, and when the machine got it.
    #[arg(long, value_name = "NAME", value_parser = machine_name)]
    machine: Option<String>,
    /// Show the details of the entry with this ID, and when each machine got it.
    #[arg(long, value_name = "ID")]
    show: Option<String>,
    /// Output format; "json" and "yaml" have all details.
    #[arg(short, long, value_enum, value_name = "table|json|yaml", hide_possible_values = true, default_value_t = Format::Table)]
    output: Format,
    #[command(flatten)]
    kube: KubeArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Table,
    Json,
    Yaml,
}

/// Prints the history, or one of its entries.
pub async fn run(args: &HistoryArgs) -> anyhow::Result<Outcome> {
    let client = args.kube.client().await?;
    let namespace = args.kube.namespace();
    let query = Query {
        cluster: args.cluster.as_deref(),
        machine: args.machine.as_deref(),
        needs_machines: args.show.is_some() || args.output != Format::Table,
    };
    let history = history::read(&client, namespace, query).await?;
    let entries = &history.entries;
    let subject = match &args.machine {
        Some(machine) => format!("machine {machine}"),
        None => format!("cluster {}", history.cluster),
    };
    let list = format!("history --cluster {}", history.cluster);
    let format = match args.output {
        Format::Table => None,
        Format::Json => Some(OutputFormat::Json),
        Format::Yaml => Some(OutputFormat::Yaml),
    };

    if let Some(id) = &args.show {
        let entry = entries
            .iter()
            .find(|entry| entry.id == *id)
            .with_context(|| {
                let machine = args.machine.as_ref();
                let flag = machine.map_or_default(|name| format!(" --machine {name}"));
                let list = ichor_command(&format!("{list}{flag}"), namespace);
                format!("the history of {subject} has no entry {id}. To see the IDs: {list}")
            })?;
        match format {
            Some(format) => output::print(entry, format)?,
            None => print_lines(entry.rows().iter().flat_map(Row::lines))?,
        }
    } else if let Some(format) = format {
        output::print(&history, format)?;
    } else if entries.is_empty() {
        remark(&format!("the history of {subject} is empty"));
    } else {
        let table = match args.machine {
            Some(_) => machine_table(entries),
            None => cluster_table(entries),
        };
        print_lines(table.lines())?;
        if let Some(gap) = &history.gap {
            remark(&format!("\n{gap}."));
        }
        let show = ichor_command(&format!("{list} --show ID"), namespace);
        remark(&format!("\nTo see an entry with all its machines: {show}"));
    }
    Ok(Outcome::Done)
}

fn cluster_table(entries: &[Entry]) -> Table {
    let rows = entries.iter().map(|entry| {
        let [id, when, who, what] = cells(entry);
        [id, when, who, entry.outcome_with_progress(), what]
    });
    Table::new(["ID", "When", "Who", "Outcome", "What"], rows)
}

/// Returns the table of entries that have exactly one machine.
fn machine_table(entries: &[Entry]) -> Table {
    let rows = entries.iter().filter_map(|entry| {
        let [id, when, who, what] = cells(entry);
        let machine = entry.machines.first()?;
        let received = machine.time.map_or_else(|| NONE.to_owned(), minute);
        Some([id, when, who, received, machine.outcome(), what])
    });
    Table::new(["ID", "When", "Who", "Received", "Outcome", "What"], rows)
}

/// Returns the ID, the time, the author and the description of an entry.
fn cells(entry: &Entry) -> [String; 4] {
    let who = entry.author.as_deref().unwrap_or(NONE).to_owned();
    let summary = entry.summary();
    let what = if summary.is_empty() {
        entry.title.clone()
    } else {
        format!("{}: {summary}", entry.title)
    };
    [entry.id.clone(), minute(entry.time), who, what]
}

fn print_lines(lines: impl IntoIterator<Item = String>) -> anyhow::Result<()> {
    output::write(&(Vec::from_iter(lines).join("\n") + "\n"))
}
