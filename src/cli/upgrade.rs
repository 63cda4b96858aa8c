//! `ichor upgrade`: starts an upgrade of Talos, Kubernetes, Cilium or the manifests of a cluster.

use crate::actions::api::cluster::{approved_machines, find_cluster};
use crate::actions::operation::ClusterRequest;
use crate::actions::operation::images::talos_versions;
use crate::actions::view::plan::{Plan, obsolete_objects, parse_version};
use crate::cli::answers::Answers;
use crate::cli::objects::remark;
use crate::cli::operation::{EXIT_CODES, RolloutArgs, StartArgs, start};
use crate::cli::outcome::Outcome;
use crate::cli::output::{self, OutputFormat};
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::names;
use anyhow::Context as _;
use ichor_core::cluster::manifests::may_hold_data;
use ichor_core::cluster::skew::{Release, kubernetes_releases, preview_warning};
use ichor_core::common::text::listed;
use ichor_crds::{OperationKind, TalosCluster};
use kube::{Client, ResourceExt as _};

/// The subcommands for upgrades.
#[derive(Debug, clap::Subcommand)]
pub enum UpgradeCommand {
    /// Upgrade Talos on the machines of a cluster, one batch after the other.
    Talos(TalosArgs),
    /// Upgrade Kubernetes on a cluster, one component after the other.
    Kubernetes(KubernetesArgs),
    /// Upgrade Cilium by one minor release at most, or apply changed values at the running version.
    Cilium(CiliumArgs),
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
    /// Version of Kubernetes, such as v1.36.1. Without it, the command lists the minor releases that the cluster can use.
    #[arg(id = "target_version", value_name = "VERSION", value_parser = parse_target_version, required_if_eq("yes", "true"))]
    version: Option<String>,
    /// Maximum number of workers whose kubelet is upgraded at the same time [default: 1].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(1..=100))]
    max_unavailable: Option<i32>,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `ichor upgrade cilium`.
#[derive(Debug, clap::Args)]
pub struct CiliumArgs {
    /// Version of Cilium, such as v1.20.0.
    #[arg(id = "target_version", value_name = "VERSION", value_parser = parse_target_version)]
    version: String,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `ichor upgrade manifests`.
#[derive(Debug, clap::Args)]
pub struct ManifestsArgs {
    /// Also delete the objects that the plan lists as obsolete. The command then always asks for confirmation, so that you see the list. Only an answer at a terminal deletes a Namespace, a CRD or a volume.
    #[arg(long, conflicts_with = "yes")]
    prune: bool,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `ichor upgrade talos`.
#[derive(Debug, clap::Args)]
pub struct TalosArgs {
    /// Version of Talos, such as v1.14.3. Without it, the command lists the versions in the Image Factory that the cluster can use.
    #[arg(id = "target_version", value_name = "VERSION", value_parser = parse_target_version)]
    version: Option<String>,
    /// Installer image. It overrides the image in the TalosCluster and TalosMachines, and the schematic that each machine runs. Requires the role ichor-admin.
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
    /// Go back one minor release. Requires the role ichor-admin.
    #[arg(long, requires = "target_version")]
    downgrade: bool,
    #[command(flatten)]
    rollout: RolloutArgs,
    #[command(flatten)]
    common: CommonArgs,
}

/// Starts an upgrade. For Talos or Kubernetes without a version, lists the versions that fit.
pub async fn run(command: &UpgradeCommand) -> anyhow::Result<Outcome> {
    let (kind, common) = match command {
        UpgradeCommand::Talos(args) => (OperationKind::TalosUpgrade, &args.common),
        UpgradeCommand::Kubernetes(args) => (OperationKind::KubernetesUpgrade, &args.common),
        UpgradeCommand::Cilium(args) => (OperationKind::CiliumUpgrade, &args.common),
        UpgradeCommand::Manifests(args) => (OperationKind::ApplyManifests, &args.common),
    };
    let kube = &common.start.watch.end.kube;
    let client = kube.client().await?;
    let cluster = find_cluster(&client, kube.namespace(), common.cluster.as_deref()).await?;
    let name = cluster.name_any();
    let request = match command {
        UpgradeCommand::Talos(args) => {
            let Some(version) = args.version.clone() else {
                return Box::pin(list_talos_versions(&client, &cluster, common)).await;
            };
            let rollout = args
                .rollout
                .request(&client, kube.namespace(), &name)
                .await?;
            ClusterRequest {
                version,
                image: args.image.clone(),
                downgrade: args.downgrade,
                ..rollout
            }
        }
        UpgradeCommand::Kubernetes(args) => {
            let Some(version) = args.version.clone() else {
                return Box::pin(list_kubernetes_releases(&client, &cluster, common)).await;
            };
            ClusterRequest {
                version,
                max_unavailable: args.max_unavailable,
                ..ClusterRequest::default()
            }
        }
        UpgradeCommand::Cilium(args) => ClusterRequest {
            version: args.version.clone(),
            ..ClusterRequest::default()
        },
        UpgradeCommand::Manifests(args) if args.prune => {
            let prune = obsolete_objects(&cluster);
            if let Some(outcome) = stop_unread_data_loss(&prune, &common.start) {
                return Ok(outcome);
            }
            ClusterRequest {
                prune,
                ..ClusterRequest::default()
            }
        }
        UpgradeCommand::Manifests(_) => ClusterRequest::default(),
    };
    let operation = request.build(kind, &name, kube.namespace());
    let plan = Plan::of_cluster(operation, &cluster).without_questions_if(common.yes);
    Box::pin(start(&client, &plan, &common.start)).await
}

/// Stops a script that would prune objects with data [scripts-name-findings]. They also look
/// obsolete if the download of their manifest has failed.
fn stop_unread_data_loss(prune: &[String], start: &StartArgs) -> Option<Outcome> {
    let mut with_data = prune.to_vec();
    with_data.retain(|id| may_hold_data(id));
    if with_data.is_empty() || start.dry_run || Answers::new().on_terminal() {
        return None;
    }
    let text = format!(
        "nothing was changed, because a piped answer does not confirm the loss of the data in {}. Answer at a terminal, or first delete these objects yourself",
        listed(&with_data)
    );
    Screen::on_stderr_if(start.watch.end.output.is_some())
        .print_last(&[Line::step(Label::Waiting, text)]);
    Some(Outcome::Waiting)
}

/// Prints the versions of Talos to which a cluster can be upgraded, the newest first.
async fn list_talos_versions(
    client: &Client,
    cluster: &TalosCluster,
    args: &CommonArgs,
) -> anyhow::Result<Outcome> {
    // In a script, `ichor upgrade talos $VERSION --yes` must fail if the variable is empty. Listing
    // the versions would look like a successful upgrade.
    if args.yes {
        anyhow::bail!(
            "--yes requires a VERSION. Without both, the command lists the versions that fit"
        );
    }
    let allow_local_addresses = true;
    let versions = talos_versions(client, cluster, allow_local_addresses).await?;
    if let Some(format @ (OutputFormat::Json | OutputFormat::Yaml)) = args.start.watch.end.output {
        output::print(&versions, format)?;
    } else if versions.is_empty() {
        output::write("The Image Factory has no newer release of Talos that fits this cluster.\n")?;
    } else {
        output::write(&format!("{}\n", versions.join("\n")))?;
    }
    // Scripts read the list, so the warning goes to standard error.
    if let Some(warning) = versions.iter().find_map(|version| preview_warning(version)) {
        remark(&format!("note: {warning}"));
    }
    Ok(Outcome::Done)
}

/// Prints the minor releases of Kubernetes to which a cluster can be upgraded, the newest first.
async fn list_kubernetes_releases(
    client: &Client,
    cluster: &TalosCluster,
    args: &CommonArgs,
) -> anyhow::Result<Outcome> {
    let releases = kubernetes_releases(&approved_machines(client, cluster).await?)
        .context("no machine of the cluster reports a version of Kubernetes yet")?;
    if let Some(format @ (OutputFormat::Json | OutputFormat::Yaml)) = args.start.watch.end.output {
        let fitting: Vec<_> = releases
            .iter()
            .filter(|release| release.refusals.is_empty())
            .map(|release| release.minor.to_string())
            .collect();
        output::print(&fitting, format)?;
    } else {
        output::write(&releases.iter().map(release_line).collect::<String>())?;
    }
    Ok(Outcome::Done)
}

fn release_line(release: &Release) -> String {
    let minor = release.minor;
    if release.refusals.is_empty() {
        return format!("{minor} fits. Name one of its patch releases: {minor}.N\n");
    }
    format!("{minor} does not fit: {}\n", release.refusals.join("; "))
}

/// Parses the version argument. Other commands take the name of a cluster in this position, so the
/// error for a word that looks like a name suggests `--cluster`.
fn parse_target_version(text: &str) -> Result<String, String> {
    parse_version(text).map_err(|why| match names::object(text) {
        Ok(name) if !name.contains('.') => {
            format!("{why}. If this is a cluster, write --cluster {name}")
        }
        Ok(_) | Err(_) => why,
    })
}
