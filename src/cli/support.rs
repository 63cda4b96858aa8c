//! `ichor support`: writes an archive with logs and objects for a bug report.

use super::connect::KubeArgs;
use super::objects::{find_machine, machine_name};
use super::outcome::Outcome;
use super::screen::{Label, Line, Screen};
use crate::actions::view::support::{self, Archive, Scope, WARNING};
use crate::runtime::{clock, names};
use std::path::PathBuf;

/// The description of the command in its help text.
pub const LONG_ABOUT: &str = "\
Write an archive for a bug report.

It has the logs and some resources of each machine, Ichor's objects and its log, and a list of the machines that did not respond. \
It has no Secrets, configurations or texts of patches. Known keys and tokens are removed, but logs may hold other secrets.";

/// Arguments of `ichor support`.
#[derive(Debug, clap::Args)]
pub struct SupportArgs {
    /// Only include this cluster.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    /// Only read this machine; may be given several times.
    #[arg(long = "machine", value_name = "NAME", value_parser = machine_name)]
    machines: Vec<String>,
    /// File to write [default: ichor-support-TIME.tar.gz].
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Writes the archive.
pub async fn run(args: &SupportArgs) -> anyhow::Result<Outcome> {
    let client = args.kube.client().await?;
    let namespace = args.kube.namespace();
    let cluster = args.cluster.as_deref();
    let mut machines = Vec::new();
    for name in &args.machines {
        let machine = find_machine(&client, namespace, cluster, name).await?;
        anyhow::ensure!(
            machine.is_approved(),
            "{name} is not approved, so Ichor cannot read it; leave it out"
        );
        machines.push(machine);
    }
    let path = args.file.clone().unwrap_or_else(default_path);
    let mut archive = Archive::create(&path)?;
    let mut screen = Screen::on_stdout();
    screen.print(&[Line::step(Label::Wait, "reading objects and machines")])?;
    let scope = Scope {
        namespace,
        cluster,
        machines: &machines,
    };
    let report = Box::pin(support::collect(&client, scope, &mut archive)).await?;
    archive.finish()?;
    let mut lines: Vec<_> = report
        .unanswered
        .iter()
        .chain(&report.problems)
        .map(|problem| Line::step(Label::Warning, problem.clone()))
        .collect();
    let done = format!(
        "wrote {}; machines in it: {}, unreachable: {}",
        path.display(),
        report.machines,
        report.unanswered.len()
    );
    lines.extend([
        Line::step(Label::Done, done),
        Line::step(Label::Warning, WARNING),
    ]);
    screen.print(&lines)?;
    Ok(Outcome::Done)
}

fn default_path() -> PathBuf {
    clock::now()
        .strftime("ichor-support-%Y%m%d-%H%M%S.tar.gz")
        .to_string()
        .into()
}
