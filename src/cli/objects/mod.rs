//! The commands `list` and `show`. They read objects with the rights of the user, so they show what kubectl shows.

mod table;

use super::connect::KubeArgs;
use super::outcome::Outcome;
use super::output::{self, OutputFormat};
use crate::actions::object::{self, Namespaced, of_cluster};
use crate::actions::text::ichor_command;
use crate::actions::view::{View, cluster_view, machine_view_with_change, operation_view};
use crate::runtime::{clock, names};
use anyhow::Context as _;
use ichor_core::{InPart, Parsed};
use ichor_crds::{NodeAddress, TalosCluster, TalosMachine, TalosOperation};
use kube::api::{DynamicObject, ListParams};
use kube::{Client, Resource as _, ResourceExt};
use std::io::Write as _;
use table::Table;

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
    /// Returns the format of an object; `None` for tables.
    fn object_format(self) -> Option<OutputFormat> {
        match self {
            Self::Table | Self::Wide => None,
            Self::Json => Some(OutputFormat::Json),
            Self::Yaml => Some(OutputFormat::Yaml),
            Self::Name => Some(OutputFormat::Name),
        }
    }
}

/// Arguments of `ichor cluster list` and `ichor access list`.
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
    output: Format,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Arguments of `ichor machine list` and `ichor operation list`.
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
    let next = format!("To create a cluster: {create}");
    list::<TalosCluster>(args, None, &next).await
}

/// Lists machines.
pub async fn list_machines(args: &ClusterListArgs) -> anyhow::Result<Outcome> {
    let cluster = args.cluster.as_deref();
    let show = format!("cluster show {}", cluster.unwrap_or("NAME"));
    let show = ichor_command(&show, args.list.kube.namespace());
    let next = format!("To see how to add machines to a cluster: {show}");
    list::<TalosMachine>(&args.list, cluster, &next).await
}

/// Lists operations.
pub async fn list_operations(args: &ClusterListArgs) -> anyhow::Result<Outcome> {
    let cluster = args.cluster.as_deref();
    let reboot = ichor_command("node reboot NAME", args.list.kube.namespace());
    let next = format!("To start one, for example: {reboot}");
    list::<TalosOperation>(&args.list, cluster, &next).await
}

/// Lists requests for access to the Talos API.
pub async fn list_access_requests(args: &ListArgs) -> anyhow::Result<Outcome> {
    let request = ichor_command("talosconfig --reason TEXT", args.kube.namespace());
    let next = format!("To request access: {request}");
    list::<ichor_crds::TalosAccessRequest>(args, None, &next).await
}

/// Shows a cluster with its machines.
pub async fn show_cluster(args: &ShowArgs) -> anyhow::Result<Outcome> {
    let client = args.kube.client().await?;
    let (name, namespace) = (&args.name, args.kube.namespace());
    let found = find::<TalosCluster>(&client, namespace, name).await?;
    let Some(cluster) = describable::<TalosCluster>(&client, args, &found).await? else {
        return Ok(Outcome::Done);
    };
    let selector = of_cluster(&cluster.name_any());
    let machines = object::list::<TalosMachine>(&client, args.kube.namespace(), &selector).await?;
    let machines = machines.iter().filter_map(object::parsed::<TalosMachine>);
    let machines: Vec<_> = machines.collect();
    describe(&cluster_view(&cluster, &machines))
}

/// Shows a machine.
pub async fn show_machine(args: &ShowMachineArgs) -> anyhow::Result<Outcome> {
    let (cluster, args) = (args.cluster.as_deref(), &args.show);
    let client = args.kube.client().await?;
    let found = stored_machine(&client, args.kube.namespace(), cluster, &args.name).await?;
    match describable::<TalosMachine>(&client, args, &found).await? {
        Some(machine) => describe(&machine_view_with_change(&client, &machine).await),
        None => Ok(Outcome::Done),
    }
}

/// Shows an operation with the progress of its machines.
pub async fn show_operation(args: &ShowArgs) -> anyhow::Result<Outcome> {
    let client = args.kube.client().await?;
    let (name, namespace) = (&args.name, args.kube.namespace());
    let found = find::<TalosOperation>(&client, namespace, name).await?;
    match describable::<TalosOperation>(&client, args, &found).await? {
        Some(operation) => describe(&operation_view(&operation, clock::now())),
        None => Ok(Outcome::Done),
    }
}

/// Finds an operation by its name.
pub async fn find_operation(
    client: &Client,
    namespace: &str,
    name: &str,
) -> anyhow::Result<TalosOperation> {
    let found = find::<TalosOperation>(client, namespace, name).await?;
    Ok(found.try_parse()?)
}

/// Finds a machine by one of its names: "the TalosMachine name first; otherwise the machine whose `spec.hostname` is that name; otherwise the
/// machine whose Kubernetes Node has that name (or the address match)" (record 0095). With a `cluster`, other machines are ignored.
pub async fn find_machine(
    client: &Client,
    namespace: &str,
    cluster: Option<&str>,
    name: &str,
) -> anyhow::Result<TalosMachine> {
    let found = stored_machine(client, namespace, cluster, name).await?;
    Ok(found.try_parse()?)
}

/// Finds a machine that is to join `cluster`. It may have been discovered by another one.
pub async fn find_new_machine(
    client: &Client,
    namespace: &str,
    cluster: Option<&str>,
    name: &str,
) -> anyhow::Result<TalosMachine> {
    match machine_named(client, namespace, cluster, name).await? {
        Some(found) => Ok(found.try_parse()?),
        None => find_machine(client, namespace, None, name).await,
    }
}

/// Finds the same machine as [`find_machine`], with all fields that the API server has.
async fn stored_machine(
    client: &Client,
    namespace: &str,
    cluster: Option<&str>,
    name: &str,
) -> anyhow::Result<DynamicObject> {
    if let Some(found) = machine_named(client, namespace, cluster, name).await? {
        return Ok(found);
    }
    let within = cluster.map_or(String::new(), |name| format!("cluster {name} of "));
    let missing = format!("TalosMachine {name} not found in {within}namespace {namespace}");
    let checked = check_cluster(client, namespace, cluster).await;
    checked.with_context(|| missing.clone())?;
    anyhow::bail!(missing)
}

async fn machine_named(
    client: &Client,
    namespace: &str,
    cluster: Option<&str>,
    name: &str,
) -> anyhow::Result<Option<DynamicObject>> {
    let cluster = cluster.map_or(String::new(), |name| {
        format!(",spec.clusterRef.name={name}")
    });
    for field in [
        "metadata.name",
        "spec.hostname",
        "status.nodeName",
        "status.observedEndpoint",
        "spec.endpoint",
    ] {
        let selector = ListParams::default().fields(&format!("{field}={name}{cluster}"));
        let mut found = object::list::<TalosMachine>(client, namespace, &selector).await?;
        if found.len() > 1 {
            anyhow::bail!("{name} is ambiguous; {}", choices(&found));
        }
        if let Some(found) = found.pop() {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Says how to select one of several machines.
fn choices(machines: &[DynamicObject]) -> String {
    let cluster = |machine: &DynamicObject| {
        let name = machine.data["spec"]["clusterRef"]["name"].as_str();
        name.map_or("no cluster".to_owned(), |name| format!("cluster {name}"))
    };
    let is_one_cluster = machines
        .windows(2)
        .all(|two| cluster(&two[0]) == cluster(&two[1]));
    let flag = if is_one_cluster {
        ""
    } else {
        "add --cluster, or "
    };
    let names = machines
        .iter()
        .map(|it| format!("{} ({})", it.name_any(), cluster(it)));
    format!(
        "{flag}use one of these names: {}",
        names.collect::<Vec<_>>().join(", ")
    )
}

/// Lists objects, or only those of a cluster. If there are none, it prints the next step.
async fn list<K: Namespaced>(
    args: &ListArgs,
    cluster: Option<&str>,
    next: &str,
) -> anyhow::Result<Outcome> {
    let (client, namespace) = (args.kube.client().await?, args.kube.namespace());
    let selector = cluster.map_or_else(ListParams::default, of_cluster);
    let Some(format) = args.output.object_format() else {
        if !print_table::<K>(&client, namespace, &selector, args.output).await? {
            check_cluster(&client, namespace, cluster).await?;
            let kind = K::plural(&());
            remark(&format!("no {kind} found in namespace {namespace}\n{next}"));
        }
        return Ok(Outcome::Done);
    };
    let objects = object::list::<K>(&client, namespace, &selector).await?;
    if objects.is_empty() {
        check_cluster(&client, namespace, cluster).await?;
    }
    let objects: Result<Vec<_>, _> = objects.iter().map(serde_json::to_value).collect();
    output::print(&output::list(objects?), format)?;
    Ok(Outcome::Done)
}

/// Fails if a cluster is known not to exist. The user may not be allowed to read clusters.
async fn check_cluster(client: &Client, namespace: &str, name: Option<&str>) -> anyhow::Result<()> {
    let Some(name) = name else {
        return Ok(());
    };
    let found = object::list::<TalosCluster>(client, namespace, &named(name)).await;
    anyhow::ensure!(
        !found.is_ok_and(|found| found.is_empty()),
        "TalosCluster {name} not found in namespace {namespace}. To list the clusters: {}",
        ichor_command("cluster list", namespace)
    );
    Ok(())
}

/// Prints a table of objects. Returns whether there are any.
async fn print_table<K: Namespaced>(
    client: &Client,
    namespace: &str,
    selector: &ListParams,
    format: Format,
) -> anyhow::Result<bool> {
    let mut table = Table::read::<K>(client, namespace, selector).await?;
    if table.is_empty() {
        return Ok(false);
    }
    // The names of machines mean nothing to people.
    if K::kind(&()) == TalosMachine::kind(&()) {
        table.sort_by(&["Cluster", "Hostname", "Address"]);
        table.show_if_different("Cluster");
    }
    let lines = table.lines(format == Format::Wide);
    output::write(&(lines.join("\n") + "\n"))?;
    Ok(true)
}

/// Finds the object with this name.
async fn find<K: Namespaced>(
    client: &Client,
    namespace: &str,
    name: &str,
) -> anyhow::Result<DynamicObject> {
    let found = object::list::<K>(client, namespace, &named(name))
        .await?
        .pop();
    found.with_context(|| format!("{} {name} not found in namespace {namespace}", K::kind(&())))
}

fn named(name: &str) -> ListParams {
    ListParams::default().fields(&format!("metadata.name={name}"))
}

/// Prints the object if `-o` is set. Otherwise, returns it for its description.
async fn describable<K: Namespaced + InPart>(
    client: &Client,
    args: &ShowArgs,
    found: &DynamicObject,
) -> anyhow::Result<Option<Parsed<K>>> {
    let Some(format) = args.output else {
        let object = object::parsed::<K>(found);
        if let Some(incomplete) = object.as_ref().filter(|object| !object.is_complete()) {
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
        print_table::<K>(client, args.kube.namespace(), &selector, format).await?;
    }
    Ok(None)
}

/// Prints a text on standard error. If that is closed, the text is lost.
pub(super) fn remark(text: &str) {
    writeln!(std::io::stderr(), "{text}").ok();
}

fn describe(view: &View) -> anyhow::Result<Outcome> {
    output::write(&(view.lines().join("\n") + "\n"))?;
    Ok(Outcome::Done)
}
