//! `ichor cluster accept`: lets Ichor apply changes that could cut off machines
//! [accept-risky-changes].

use crate::actions::api::cluster::find_cluster;
use crate::actions::api::permission;
use crate::actions::operation::acceptance::{self, Pending, describe, untested_talos};
use crate::actions::text::rows::{self, visible};
use crate::actions::view::overview::awaited_command_hint;
use crate::cli::answers::Answers;
use crate::cli::connect::KubeArgs;
use crate::cli::outcome::Outcome;
use crate::cli::scope::{self, ClusterName};
use crate::cli::screen::{Label, Line, Screen};
use ichor_core::common::text::listed;
use ichor_crds::{Acceptance, TalosCluster};
use kube::ResourceExt as _;

/// Arguments of `ichor cluster accept`.
#[derive(Debug, clap::Args)]
pub struct AcceptArgs {
    #[command(flatten)]
    cluster: ClusterName,
    /// Do not ask for the name of the cluster, which must then be on the command line.
    #[arg(long, requires = scope::CLUSTER_NAME_GROUP)]
    yes: bool,
    /// Change nothing, and print spec.accept, to paste into the TalosCluster's manifest.
    #[arg(long, conflicts_with = "yes")]
    print: bool,
    /// Accept only the entries of spec.accept with this setting, such as tryAgain.
    #[arg(long, value_name = "SETTING", conflicts_with = "untested_talos")]
    only: Option<String>,
    /// Allow machines to run this untested minor release of Talos, and accept nothing else. It must be the next release after the newest that Ichor knows.
    #[arg(long, value_name = "RELEASE", value_parser = untested_talos)]
    untested_talos: Option<Acceptance>,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Shows the risky changes that machines are waiting for, and adds them to `spec.accept`.
pub async fn accept(args: &AcceptArgs) -> anyhow::Result<Outcome> {
    let namespace = args.kube.namespace();
    let client = args.kube.client().await?;
    let name = &find_cluster(&client, namespace, args.cluster.given())
        .await?
        .name_any();
    let (cluster, mut pending) = acceptance::pending(&client, namespace, name).await?;
    if let Some(setting) = &args.only
        && !pending.changes.is_empty()
    {
        pending = pending.limited_to_setting(&cluster, setting);
        anyhow::ensure!(
            !pending.changes.is_empty(),
            "no machine waits for {setting:?}. To see the other changes, run the command with --print instead of --only"
        );
    }
    pending = pending.without_stage_among_others();
    let untested_talos_entry = args.untested_talos.as_ref();
    if let Some(entry) = untested_talos_entry {
        pending = Pending::single_entry(&cluster, entry);
    }
    let mut screen = Screen::on_stderr_if(args.print);
    if pending.changes.is_empty() {
        let text = match untested_talos_entry {
            Some(entry) => format!("cluster {name} accepts Talos {} already", entry.value),
            None => format!("no machine of cluster {name} is waiting for an acceptance"),
        };
        screen.print(&[Line::step(Label::Done, text)])?;
        if let Some(text) = Box::pin(awaited_command_hint(&client, namespace, name)).await {
            screen.print(&[Line::step(Label::Waiting, text)])?;
        }
        return Ok(Outcome::Done);
    }
    screen.print(&describe_changes(name, &pending))?;
    for warning in acceptance::warnings(&client, &cluster, &pending).await {
        screen.print(&[Line::step(Label::Warning, visible(&warning))])?;
    }
    if args.print {
        Screen::on_stdout().print(&accept_field_as_yaml(&pending))?;
        return Ok(Outcome::Done);
    }
    permission::require::<TalosCluster>(&client, namespace, &["approve", "patch"], Some(name))
        .await?;
    if !args.yes {
        let question = format!("Type {name} to accept these changes: ");
        let wrong = "this is not the name of the cluster";
        let mut answers = Answers::new();
        let asked = answers.ask(&mut screen, &question, wrong, |typed| typed == name);
        if let Some(outcome) = asked.await? {
            return Ok(outcome);
        }
    }
    acceptance::accept(&client, &cluster, &pending).await?;
    let text = format!("taloscluster/{name} lists the changes in spec.accept");
    screen.print(&[Line::step(Label::Done, text)])?;
    Ok(Outcome::Done)
}

/// Lists each change with the machines that wait for it, and then the entries of `spec.accept` that
/// are no longer needed.
fn describe_changes(cluster: &str, pending: &Pending) -> Vec<Line> {
    let mut lines = vec![format!(
        "These changes could cut off machines of cluster {cluster}:"
    )];
    for (change, machines) in &pending.changes {
        let machines = visible(&listed(machines));
        lines.push(String::new());
        lines.push(format!("  {}", visible(&describe(change).to_string())));
        lines.extend(rows::paragraph("  on", &machines).lines());
    }
    if !pending.dropped.is_empty() {
        lines.push(String::new());
        lines.push(
            "No machine waits for these entries of spec.accept, so they are removed:".to_owned(),
        );
        for entry in &pending.dropped {
            lines.push(format!("  {}", visible(&entry.to_string())));
        }
    }
    lines.push(String::new());
    lines.into_iter().map(Line::Plain).collect()
}

/// Returns the new `spec.accept` as YAML, for a TalosCluster that is kept in a file.
fn accept_field_as_yaml(pending: &Pending) -> Vec<Line> {
    let entries = pending.accept.iter().map(|entry| format!("  - {entry}"));
    let head = ["spec:", "  accept:"].map(str::to_owned);
    head.into_iter().chain(entries).map(Line::Plain).collect()
}
