//! The `list` and `show` commands for all kinds of objects.
//!
//! They read the objects with the user's permissions. Besides what kubectl shows, they print the
//! state of each object as `ichor_core::overview` assesses it.

mod people;
mod states;
mod table;

pub use crate::actions::api::find::{find_machine, find_operation};

use super::connect::{KubeArgs, dialer};
use super::outcome::Outcome;
use super::output::{self, OutputFormat};
use super::scope::{self, ClusterName};
use crate::actions::api::find::{check_cluster, find, machines_of, named, stored_machine};
use crate::actions::api::object::{self, Namespaced, of_cluster};
use crate::actions::cluster::export::outside_git;
use crate::actions::machine::live::{self, Keyring, Monitor, Vitals};
use crate::actions::operation::planned_machines;
use crate::actions::text::ichor_command;
use crate::actions::text::rows::{Row, paragraph};
use crate::actions::view::overview::{self, Assessed};
use crate::actions::view::{
    View, cluster_view, direct_view, failing_service_hint, history, machine_view, next_with_logs,
    operation_view, vitals_rows,
};
use crate::runtime::{clock, names};
use ichor_core::Parsed;
use ichor_core::overview::{Assessment, Level};
use ichor_crds::text::escape_lines;
use ichor_crds::{NodeAddress, TalosCluster, TalosMachine, TalosOperation};
use kube::api::{DynamicObject, ListParams};
use kube::{Client, ResourceExt};
use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;
pub use table::Table;

/// The formats of `-o`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// A table.
    Table,
    /// A table with more columns.
    Wide,
    /// The objects as JSON.
    Json,
    /// The objects as YAML.
    Yaml,
    /// The kinds and names of the objects.
    Name,
}

impl Format {
    /// Returns the format in which whole objects are printed, or `None` for a table.
    pub(crate) fn object_format(self) -> Option<OutputFormat> {
        match self {
            Self::Table | Self::Wide => None,
            Self::Json => Some(OutputFormat::Json),
            Self::Yaml => Some(OutputFormat::Yaml),
            Self::Name => Some(OutputFormat::Name),
        }
    }
}

/// Arguments of every `list`.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Output format; "wide" is a table with more columns.
    #[arg(
        short,
        long,
        value_enum,
        value_name = "table|wide|json|yaml|name",
        hide_possible_values = true,
        default_value_t = Format::Table
    )]
    pub output: Format,
    /// Flags of the connection.
    #[command(flatten)]
    pub kube: KubeArgs,
}

/// Arguments of a `list` of objects that belong to clusters.
#[derive(Debug, clap::Args)]
pub struct ClusterListArgs {
    /// Only list the objects of this cluster.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    #[command(flatten)]
    list: ListArgs,
}

/// Arguments of `show`.
#[derive(Debug, clap::Args)]
pub struct ShowArgs {
    /// Name of the object.
    #[arg(value_name = "NAME", value_parser = machine_name)]
    name: String,
    #[command(flatten)]
    view: ViewArgs,
}

/// Arguments of `ichor cluster show`.
#[derive(Debug, clap::Args)]
pub struct ShowClusterArgs {
    #[command(flatten)]
    cluster: ClusterName,
    #[command(flatten)]
    view: ViewArgs,
}

/// Flags of every `show`.
#[derive(Debug, clap::Args)]
struct ViewArgs {
    /// Print the object in this format, instead of a description with the next step.
    #[arg(
        short,
        long,
        value_enum,
        value_name = "table|wide|json|yaml|name",
        hide_possible_values = true
    )]
    output: Option<Format>,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Arguments of `ichor machine show`.
#[derive(Debug, clap::Args)]
pub struct ShowMachineArgs {
    /// Cluster of the machine, if several clusters have a machine with this name.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    /// Connect directly with this talosconfig, without the Kubernetes API. NAME is then the machine's address, and only what the machine reports is shown.
    #[arg(long, value_name = "FILE", conflicts_with = "output")]
    talosconfig: Option<PathBuf>,
    #[command(flatten)]
    show: ShowArgs,
}

/// Parses the name of an object. A machine may be named by its address.
pub fn machine_name(name: &str) -> Result<String, String> {
    match name.parse::<NodeAddress>() {
        Ok(address) => Ok(address.to_string()),
        Err(_) => names::machine(name),
    }
}

/// Lists clusters.
pub async fn list_clusters(args: &ListArgs) -> anyhow::Result<Outcome> {
    let create = "cluster create NAME --endpoint URL";
    let create = ichor_command(create, args.kube.namespace());
    let empty_hint = format!("To create a cluster: {create}");
    list::<TalosCluster>(args, None, &empty_hint).await
}

/// Lists machines.
pub async fn list_machines(args: &ClusterListArgs) -> anyhow::Result<Outcome> {
    let cluster = args.cluster.as_deref();
    let show = format!("cluster show {}", cluster.unwrap_or("NAME"));
    let show = ichor_command(&show, args.list.kube.namespace());
    let empty_hint = format!("To see how to add machines to a cluster: {show}");
    list::<TalosMachine>(&args.list, cluster, &empty_hint).await
}

/// Lists operations.
pub async fn list_operations(args: &ClusterListArgs) -> anyhow::Result<Outcome> {
    let cluster = args.cluster.as_deref();
    let reboot = ichor_command("machine reboot NAME", args.list.kube.namespace());
    let empty_hint = format!("To start one, for example: {reboot}");
    list::<TalosOperation>(&args.list, cluster, &empty_hint).await
}

/// Lists backups.
pub async fn list_backups(args: &ListArgs, cluster: Option<&str>) -> anyhow::Result<Outcome> {
    list::<ichor_crds::TalosEtcdBackup>(
        args,
        cluster,
        "To see how to create one: ichor backup create --help",
    )
    .await
}

/// Lists requests for access to the Talos API.
pub async fn list_access_requests(args: &ClusterListArgs) -> anyhow::Result<Outcome> {
    let request = ichor_command("talosconfig --reason TEXT", args.list.kube.namespace());
    let empty_hint = format!("To request access: {request}");
    list::<ichor_crds::TalosAccessRequest>(&args.list, args.cluster.as_deref(), &empty_hint).await
}

/// Shows a cluster with its machines.
pub async fn show_cluster(args: &ShowClusterArgs) -> anyhow::Result<Outcome> {
    let client = args.view.kube.client().await?;
    let namespace = args.view.kube.namespace();
    let name = scope::given_or_only_cluster(&client, namespace, args.cluster.given()).await?;
    let found = find::<TalosCluster>(&client, namespace, &name).await?;
    let Some(cluster) = parse_or_print::<TalosCluster>(&client, &args.view, &found).await? else {
        return Ok(Outcome::Done);
    };
    let machines = machines_of(&client, namespace, &cluster.name_any()).await?;
    let inventory = overview::inventory_for_cluster(&client, &cluster, &machines).await?;
    let mut view = cluster_view(&cluster, &machines, &inventory, clock::now());
    view.rows
        .extend(Box::pin(outside_git(&client, &cluster)).await);
    print_view(&view, &inventory.controller())
}

/// Shows a machine: first what Ichor has stored, and then what the machine itself reports. With a
/// talosconfig instead of an API server, only the machine's own report is shown.
pub async fn show_machine(args: &ShowMachineArgs) -> anyhow::Result<Outcome> {
    let mut talosconfig = args.talosconfig.clone();
    if talosconfig.is_none() && args.show.view.output.is_none() {
        talosconfig = Box::pin(super::direct::fallback_talosconfig(
            &args.show.name,
            &args.show.view.kube,
        ))
        .await;
    }
    if let Some(talosconfig) = &talosconfig {
        let connection = super::direct::connect(&args.show.name, talosconfig).await?;
        let view = Box::pin(direct_view(connection, args.show.view.kube.namespace())).await?;
        output::write(&(view.lines().join("\n") + "\n"))?;
        return Ok(Outcome::Done);
    }
    let cluster = args.cluster.as_deref();
    let args = &args.show;
    let client = args.view.kube.client().await?;
    let namespace = args.view.kube.namespace();
    let found = stored_machine(&client, namespace, cluster, &args.name).await?;
    let Some(machine) = parse_or_print::<TalosMachine>(&client, &args.view, &found).await? else {
        return Ok(Outcome::Done);
    };
    let name = machine.name_any();
    let inventory = overview::inventory_for_machine(&client, &machine).await?;
    let assessment = inventory.machine(&name, clock::now());
    let mut view = machine_view(&machine, &inventory, clock::now());
    view.rows
        .extend(Box::pin(history::recent_entries(&client, &machine)).await);
    if !machine.is_approved() || assessment.level == Level::PoweredOff {
        return print_view(&view, &inventory.controller());
    }
    // Print the rows from the API server before asking the machine, because an unreachable machine
    // takes seconds to time out.
    let lines: Vec<_> = view.rows.iter().flat_map(Row::lines).collect();
    output::write(&(lines.join("\n") + "\n\n"))?;
    match Box::pin(read_vitals(&client, &machine)).await {
        Ok(vitals) => {
            let machine_arguments = match cluster {
                Some(cluster) => format!("{} --cluster {cluster}", args.name),
                None => args.name.clone(),
            };
            view.rows = vitals_rows(&vitals, clock::now());
            view.next = next_with_logs(
                &machine,
                &inventory,
                clock::now(),
                failing_service_hint(&vitals, &machine_arguments),
            );
        }
        Err(error) => view.rows = vec![paragraph("not shown", &format!("{error:#}"))],
    }
    print_view(&view, &inventory.controller())
}

async fn read_vitals(client: &Client, machine: &TalosMachine) -> anyhow::Result<Vitals> {
    let access = live::access_to(client, machine, &Keyring::in_home()).await?;
    let connection = access.connect(machine, &dialer()).await?;
    Ok(Monitor::start(connection).await?.read().await?)
}

/// Shows an operation with the progress of its machines.
pub async fn show_operation(args: &ShowArgs) -> anyhow::Result<Outcome> {
    let client = args.view.kube.client().await?;
    let namespace = args.view.kube.namespace();
    let found = find::<TalosOperation>(&client, namespace, &args.name).await?;
    let Some(operation) = parse_or_print::<TalosOperation>(&client, &args.view, &found).await?
    else {
        return Ok(Outcome::Done);
    };
    let installation = overview::read_installation(&client, namespace).await;
    let planned = planned_machines(&client, &operation).await;
    let mut view = operation_view(&operation, &planned, clock::now());
    view.rows
        .extend(Box::pin(history::delivered_changes(&client, &operation)).await);
    print_view(&view, &installation.controller)
}

/// Lists all objects of a kind, or only those of `cluster`. Instead of an empty table, it prints
/// `empty_hint`.
async fn list<K: Assessed + Namespaced>(
    args: &ListArgs,
    cluster: Option<&str>,
    empty_hint: &str,
) -> anyhow::Result<Outcome> {
    let client = args.kube.client().await?;
    let namespace = args.kube.namespace();
    // Only machines and operations have a field selector for their cluster. Other kinds are listed
    // in full, and filtered afterwards.
    let has_cluster_selector = [TalosMachine::KIND, TalosOperation::KIND].contains(&K::KIND);
    let selector = match cluster {
        Some(name) if has_cluster_selector => of_cluster(name),
        _ => ListParams::default(),
    };
    let Some(format) = args.output.object_format() else {
        let has_objects =
            print_table::<K>(&client, namespace, &selector, cluster, args.output).await?;
        if !has_objects {
            check_cluster(&client, namespace, cluster).await?;
            let kind = K::plural(&());
            let scope = cluster.map_or(String::new(), |name| format!(" for cluster {name}"));
            remark(&format!(
                "no {kind} found in namespace {namespace}{scope}\n{empty_hint}"
            ));
        }
        return Ok(Outcome::Done);
    };
    let mut objects = object::list::<K>(&client, namespace, &selector).await?;
    objects.retain(|object| {
        cluster.is_none_or(|name| object.data["spec"]["clusterRef"]["name"] == name)
    });
    if objects.is_empty() {
        check_cluster(&client, namespace, cluster).await?;
    }
    let objects: Result<Vec<_>, _> = objects.iter().map(serde_json::to_value).collect();
    output::print(&output::list(objects?), format)?;
    Ok(Outcome::Done)
}

/// Prints a table of objects. Returns whether there are any.
async fn print_table<K: Assessed + Namespaced>(
    client: &Client,
    namespace: &str,
    selector: &ListParams,
    cluster: Option<&str>,
    format: Format,
) -> anyhow::Result<bool> {
    let mut table = Table::read::<K>(client, namespace, selector).await?;
    if let Some(cluster) = cluster {
        table.keep_rows_where("Cluster", cluster);
    }
    if table.is_empty() {
        return Ok(false);
    }
    let inventory = overview::inventory_for_kind::<K>(client, namespace, selector).await?;
    if format == Format::Table && std::io::stdout().is_terminal() {
        people::arrange::<K>(
            &mut table,
            &inventory,
            people::terminal_width(),
            clock::now(),
        );
    } else {
        states::arrange::<K>(&mut table, &inventory, format == Format::Wide);
    }
    let lines = if format == Format::Wide {
        table.wide_lines()
    } else {
        table.lines()
    };
    output::write(&(lines.join("\n") + "\n"))?;
    warn_unless_controller_runs(&inventory.controller());
    Ok(true)
}

/// Returns the parsed object, so that the caller can describe it. If `-o` is set, prints the object
/// in that format instead, and returns `None`.
async fn parse_or_print<K: Assessed + Namespaced>(
    client: &Client,
    args: &ViewArgs,
    found: &DynamicObject,
) -> anyhow::Result<Option<Parsed<K>>> {
    let Some(format) = args.output else {
        let object = object::parsed::<K>(found);
        if let Some(incomplete) = object.as_ref().filter(|object| !object.is_complete()) {
            // The note begins with a semicolon, because it is usually appended to a message. After
            // the word "Warning", it needs a colon instead.
            remark(&format!(
                "Warning{}",
                incomplete.note().replacen(';', ":", 1)
            ));
        }
        return Ok(object);
    };
    if let Some(format) = format.object_format() {
        output::print(found, format)?;
    } else {
        let selector = named(&found.name_any());
        print_table::<K>(client, args.kube.namespace(), &selector, None, format).await?;
    }
    Ok(None)
}

/// Prints a line on standard error, and ignores write errors.
pub(super) fn remark(text: &str) {
    writeln!(std::io::stderr(), "{text}").ok();
}

fn print_view(view: &View, controller: &Assessment) -> anyhow::Result<Outcome> {
    output::write(&(view.lines().join("\n") + "\n"))?;
    warn_unless_controller_runs(controller);
    Ok(Outcome::Done)
}

/// Warns unless the controller is known to run, because the statuses may be stale without it.
fn warn_unless_controller_runs(controller: &Assessment) {
    if controller.level != Level::Working {
        remark(&format!("Warning: {}", escape_lines(&controller.message)));
    }
}
