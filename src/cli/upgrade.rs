//! `ichor upgrade`.

use crate::actions::cluster::find_cluster;
use crate::actions::operation::new_operation;
use crate::actions::text::{WIDTH, lay_out};
use crate::cli::operation::{EXIT_CODES, Plan, Question, RolloutArgs, StartArgs, start};
use crate::cli::outcome::Outcome;
use crate::cli::screen::Line;
use crate::runtime::names;
use ichor_core::version::Minor;
use ichor_crds::{
    ApplyManifests, KubernetesUpgrade, ManifestState, OperationKind, TalosCluster,
    TalosClusterSpec, TalosOperationSpec, TalosUpgrade,
};
use kube::ResourceExt as _;

/// The subcommands for upgrades.
#[derive(Debug, clap::Subcommand)]
pub enum UpgradeCommand {
    /// Upgrade Talos on the machines of a cluster, one batch after the other.
    Talos(TalosArgs),
    /// Upgrade Kubernetes on a cluster, one component after the other.
    Kubernetes(KubernetesArgs),
    /// Update the objects that Talos creates only once, such as CoreDNS and inline manifests.
    Manifests(ManifestsArgs),
}

/// Arguments of all these commands.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES)]
pub struct CommonArgs {
    /// Name of the cluster, if there are several.
    #[arg(long, value_name = "NAME", value_parser = names::object)]
    cluster: Option<String>,
    /// Do not ask for the name of the cluster.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    start: StartArgs,
}

/// Arguments of `ichor upgrade kubernetes`.
#[derive(Debug, clap::Args)]
pub struct KubernetesArgs {
    /// Version of Kubernetes, such as v1.36.1.
    #[arg(id = "target_version", value_name = "VERSION", value_parser = version)]
    version: String,
    /// Maximum number of workers whose kubelet is upgraded at the same time [default: 1].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(1..=100))]
    max_unavailable: Option<i32>,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `ichor upgrade manifests`.
#[derive(Debug, clap::Args)]
pub struct ManifestsArgs {
    /// Also delete the objects that the plan lists as obsolete.
    #[arg(long, conflicts_with = "yes")]
    prune: bool,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `ichor upgrade talos`.
#[derive(Debug, clap::Args)]
pub struct TalosArgs {
    /// Version of Talos, such as v1.14.3.
    #[arg(id = "target_version", value_name = "VERSION", value_parser = version)]
    version: String,
    /// Installer image, instead of that of the specs or the schematic that each machine runs. Requires the role ichor-admin.
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
    #[command(flatten)]
    rollout: RolloutArgs,
    #[command(flatten)]
    common: CommonArgs,
}

fn version(text: &str) -> Result<String, String> {
    let version = format!("v{}", text.trim().trim_start_matches('v'));
    let is_valid = Minor::of(&version).is_some();
    is_valid.then_some(version).ok_or_else(|| {
        "must be a version with three numbers, such as v1.14.3 or v1.36.1".to_owned()
    })
}

/// When a batch of a rollout starts.
const GATE: &str = "inside a maintenance window, and while the health checks of the cluster pass";

/// Starts an upgrade.
pub async fn run(command: &UpgradeCommand) -> anyhow::Result<Outcome> {
    let (kind, args) = match command {
        UpgradeCommand::Talos(args) => (OperationKind::TalosUpgrade, &args.common),
        UpgradeCommand::Kubernetes(args) => (OperationKind::KubernetesUpgrade, &args.common),
        UpgradeCommand::Manifests(args) => (OperationKind::ApplyManifests, &args.common),
    };
    let kube = &args.start.watch.end.kube;
    let client = kube.client().await?;
    let cluster = find_cluster(&client, kube.namespace(), args.cluster.as_deref()).await?;
    let name = cluster.name_any();
    let mut operation = new_operation(kind, &name, kube.namespace(), None);
    let (text, action) = match command {
        UpgradeCommand::Talos(args) => (talos(&mut operation.spec, &cluster, args), "upgrade them"),
        UpgradeCommand::Kubernetes(args) => (
            kubernetes(&mut operation.spec, &cluster, args),
            "upgrade it",
        ),
        UpgradeCommand::Manifests(args) => (
            manifests(&mut operation.spec, &cluster, args),
            "change these objects",
        ),
    };
    let question = Question {
        text: format!("Type {name} to {action}: "),
        names: vec![name],
    };
    let plan = Plan {
        operation,
        about: lay_out(&text, WIDTH).into_iter().map(Line::Plain).collect(),
        questions: if args.yes { Vec::new() } else { vec![question] },
    };
    Box::pin(start(&client, &plan, &args.start)).await
}

/// Completes the request, and describes it.
fn talos(spec: &mut TalosOperationSpec, cluster: &TalosCluster, args: &TalosArgs) -> String {
    spec.talos_upgrade = Some(TalosUpgrade {
        version: args.version.clone(),
        image: args.image.clone(),
        max_unavailable: args.rollout.max_unavailable,
        target: args.rollout.target(),
        no_drain: args.rollout.no_drain.then_some(true),
    });
    format!(
        "Ichor upgrades machines of cluster {} to Talos {} in this order. A batch starts when the one before it is back, {GATE}.{}",
        cluster.name_any(),
        args.version,
        spec_change(&cluster.spec, args)
    )
}

fn kubernetes(
    spec: &mut TalosOperationSpec,
    cluster: &TalosCluster,
    args: &KubernetesArgs,
) -> String {
    let version = &args.version;
    spec.kubernetes_upgrade = Some(KubernetesUpgrade {
        version: version.clone(),
        max_unavailable: args.max_unavailable,
    });
    let change =
        format!(" Afterwards, change spec.kubernetesVersion to {version} in the TalosCluster.");
    format!(
        "Ichor upgrades cluster {} to Kubernetes {version} in this order, without a drain or a reboot. A batch starts when the one before it is \
         healthy, {GATE}.{}",
        cluster.name_any(),
        if cluster.spec.kubernetes_version == *version {
            ""
        } else {
            &change
        }
    )
}

fn manifests(
    spec: &mut TalosOperationSpec,
    cluster: &TalosCluster,
    args: &ManifestsArgs,
) -> String {
    let objects = cluster.status.iter().flat_map(|it| &it.manifests);
    let obsolete = objects.filter(|it| args.prune && it.state == ManifestState::Obsolete);
    let prune = obsolete.map(|it| it.name.clone()).collect();
    spec.apply_manifests = Some(ApplyManifests { prune });
    let deletes = if args.prune {
        "It DELETES the obsolete ones below, and so everything in such a Namespace, or of such a CustomResourceDefinition."
    } else {
        "It deletes obsolete ones only with --prune."
    };
    let list = if cluster.is_managed() {
        "The list is from its last comparison, at most ten minutes ago."
    } else {
        "It lists them only for a cluster that it has created or adopted."
    };
    format!(
        "Ichor updates the outdated objects of cluster {}, and creates the missing ones. {deletes} {list}",
        cluster.name_any()
    )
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
