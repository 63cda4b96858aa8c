//! `ichor upgrade`.

use crate::actions::cluster::find_cluster;
use crate::actions::operation::new_operation;
use crate::actions::text::{WIDTH, lay_out};
use crate::cli::operation::{EXIT_CODES, Plan, Question, RolloutArgs, StartArgs, start};
use crate::cli::outcome::Outcome;
use crate::cli::screen::Line;
use crate::runtime::names;
use ichor_core::version::Minor;
use ichor_crds::{OperationKind, TalosClusterSpec, TalosUpgrade};
use kube::ResourceExt as _;

/// The subcommands for upgrades.
#[derive(Debug, clap::Subcommand)]
pub enum UpgradeCommand {
    /// Upgrade Talos on the machines of a cluster, one batch after the other.
    Talos(TalosArgs),
}

/// Arguments of `ichor upgrade talos`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES)]
pub struct TalosArgs {
    /// Version of Talos, such as v1.14.3.
    #[arg(id = "target_version", value_name = "VERSION", value_parser = version)]
    version: String,
    /// Name of the cluster, if there are several.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    /// Installer image, instead of that of the specs or the schematic that each machine runs. Requires the role ichor-admin.
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
    #[command(flatten)]
    rollout: RolloutArgs,
    /// Do not ask for the name of the cluster.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    start: StartArgs,
}

fn version(text: &str) -> Result<String, String> {
    let version = format!("v{}", text.trim().trim_start_matches('v'));
    let is_valid = Minor::of(&version).is_some();
    is_valid
        .then_some(version)
        .ok_or_else(|| "must be a version with three numbers, such as v1.14.3".to_owned())
}

/// Starts an upgrade.
pub async fn run(UpgradeCommand::Talos(args): &UpgradeCommand) -> anyhow::Result<Outcome> {
    let kube = &args.start.watch.end.kube;
    let client = kube.client().await?;
    let cluster = find_cluster(&client, kube.namespace(), args.cluster.as_deref()).await?;
    let (name, version) = (cluster.name_any(), &args.version);
    let mut operation = new_operation(OperationKind::TalosUpgrade, &name, kube.namespace(), None);
    operation.spec.talos_upgrade = Some(TalosUpgrade {
        version: version.clone(),
        image: args.image.clone(),
        max_unavailable: args.rollout.max_unavailable,
        target: args.rollout.target(),
        no_drain: args.rollout.no_drain.then_some(true),
    });
    let text = format!(
        "Ichor upgrades machines of cluster {name} to Talos {version} in this order. A batch starts when the one before it is back, inside a \
         maintenance window, and while the health checks of the cluster pass.{}",
        spec_change(&cluster.spec, args)
    );
    let question = Question {
        text: format!("Type {name} to upgrade them: "),
        names: vec![name],
    };
    let plan = Plan {
        operation,
        about: lay_out(&text, WIDTH).into_iter().map(Line::Plain).collect(),
        questions: if args.yes { Vec::new() } else { vec![question] },
    };
    Box::pin(start(&client, &plan, &args.start)).await
}

/// Says what to change in the TalosCluster, which may come from Git. An operation never changes a spec.
fn spec_change(spec: &TalosClusterSpec, args: &TalosArgs) -> String {
    let version = (spec.talos_version != args.version)
        .then(|| format!("spec.talosVersion to {}", args.version));
    let image = match (&args.image, &spec.install_image) {
        (Some(image), own) if own.as_ref() != Some(image) => {
            Some("spec.installImage to the image below".to_owned())
        }
        (None, Some(own)) if !own.contains(&args.version) => {
            Some("the tag of spec.installImage".to_owned())
        }
        _ => None,
    };
    match version
        .into_iter()
        .chain(image)
        .collect::<Vec<_>>()
        .as_slice()
    {
        [] => String::new(),
        all => format!(
            " When all machines are upgraded, change {} in the TalosCluster.",
            all.join(" and ")
        ),
    }
}
