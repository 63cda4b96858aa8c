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
use ichor_core::machines::accept_command;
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
    /// Accept only the entries of spec.accept with this setting. tryAgain and stage are accepted only in this way.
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
    pending = pending.select(&cluster, args.only.as_deref());
    let untested_talos_entry = args.untested_talos.as_ref();
    if let Some(entry) = untested_talos_entry {
        pending = Pending::single_entry(&cluster, entry);
    }
    let mut screen = Screen::on_stderr_if(args.print);
    let other_commands = commands_for_left_out(&cluster, &pending);
    if pending.changes.is_empty() && !other_commands.is_empty() {
        let (text, outcome) = match &args.only {
            Some(setting) => (format!("no machine waits for {setting:?}"), Outcome::Failed),
            None => (
                "nothing was accepted, because tryAgain and stage need --only".to_owned(),
                Outcome::Waiting,
            ),
        };
        screen.print(&[Line::step(Label::Refused, visible(&text))])?;
        screen.print(&other_commands)?;
        return Ok(outcome);
    }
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
    screen.print(&other_commands)?;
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

/// Returns the commands that accept the changes which wait, too.
fn commands_for_left_out(cluster: &TalosCluster, pending: &Pending) -> Vec<Line> {
    let command = accept_command(cluster);
    let mut texts: Vec<String> = pending
        .left_out
        .iter()
        .map(|setting| match setting.as_str() {
            Acceptance::TRY_AGAIN => format!(
                "a change has failed. Revert it, or only if it is not the cause, send it again: {command} --only {setting}"
            ),
            Acceptance::STAGE => format!(
                "only if a pending change is the repair of a control plane, stage it: {command} --only {setting}"
            ),
            _ => format!("for the other changes: {command}"),
        })
        .collect();
    texts.sort();
    texts.dedup();
    let lines = texts.into_iter();
    lines.map(|text| Line::step(Label::Waiting, text)).collect()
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
