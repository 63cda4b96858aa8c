//! `ichor cluster rotate-ca`: replaces the CAs of the Talos API, the Kubernetes API and etcd.

use crate::actions::api::cluster::find_cluster;
use crate::actions::operation::rotation::{Origin, Rotation, across_rotation};
use crate::actions::view::plan::Plan;
use crate::cli::operation::{EXIT_CODES, StartArgs, confirm, create, go_on};
use crate::cli::outcome::Outcome;
use crate::cli::scope::{self, ClusterName};
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::{file, names};
use ichor_core::cluster::runs_ichor;
use ichor_crds::ClusterCa;
use kube::ResourceExt as _;
use std::path::PathBuf;

/// Arguments of `ichor cluster rotate-ca`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXIT_CODES, group = clap::ArgGroup::new("cas").required(true).multiple(true))]
#[allow(clippy::struct_excessive_bools, reason = "they are flags")]
pub struct RotateArgs {
    #[command(flatten)]
    cluster: ClusterName,
    /// Rotate the CA of the Talos API. Every talosconfig stops working.
    #[arg(long, group = "cas")]
    talos: bool,
    /// Rotate the CA of the Kubernetes API. Every kubeconfig stops working.
    #[arg(long, group = "cas")]
    kubernetes: bool,
    /// Rotate the CA of etcd, which needs contract v1.15. etcd and the API server restart twice on each control plane.
    #[arg(long, group = "cas")]
    etcd: bool,
    /// Give the Talos CA a post-quantum ML-DSA key, which needs Talos 1.15 on each machine. --with-pqc=false replaces such a key with P-384. By default, only an ML-DSA key is followed by another.
    #[arg(long, value_name = "true|false", hide_possible_values = true, num_args = 0..=1, require_equals = true, default_missing_value = "true",
          conflicts_with_all = ["from", "secret"])]
    with_pqc: Option<bool>,
    /// Take the new CAs from this secrets bundle instead of creating them; "-" reads standard input. If the machines already use these CAs, Ichor starts to use them, too.
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Like --from, but read the secrets bundle from the key "bundle" of this Secret.
    #[arg(long, value_name = "NAME", value_parser = names::object, conflicts_with = "from")]
    secret: Option<String>,
    /// Folder for the new secrets bundle, and with --kubernetes for a new kubeconfig [default: the name of the Secret].
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// Maximum number of workers whose kubelet restarts at the same time [default: 1].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(1..=100), requires = "kubernetes")]
    max_unavailable: Option<i32>,
    /// Do not ask for the name of the cluster, which must then be on the command line.
    #[arg(long, requires = scope::CLUSTER_NAME_GROUP)]
    yes: bool,
    #[command(flatten)]
    start: StartArgs,
}

/// Stores new CAs, and starts their rotation.
pub async fn rotate(args: &RotateArgs) -> anyhow::Result<Outcome> {
    let origin = match (&args.from, &args.secret) {
        (Some(path), _) => Origin::File(file::name(path), file::input(path, "secrets bundle")?),
        (None, Some(name)) => Origin::Secret(name.clone()),
        (None, None) => Origin::New {
            with_pqc: args.with_pqc,
        },
    };
    anyhow::ensure!(
        args.talos || args.with_pqc.is_none(),
        "--with-pqc needs --talos, because only the Talos CA can have an ML-DSA key"
    );
    // The flags are in the order of `ClusterCa::ALL`.
    let cas: Vec<_> = ClusterCa::ALL
        .into_iter()
        .zip([args.talos, args.kubernetes, args.etcd])
        .filter_map(|(ca, is_set)| is_set.then_some(ca))
        .collect();
    let watch = &args.start.watch;
    let kube = &watch.end.kube;
    let mut client = kube.client().await?;
    let cluster = find_cluster(&client, kube.namespace(), args.cluster.given()).await?;
    let rotation = Box::pin(Rotation::prepare(
        &client,
        &cluster,
        &cas,
        origin,
        args.max_unavailable,
    ))
    .await?;
    let mut plan =
        Plan::of_cluster(rotation.operation.clone(), &cluster).without_questions_if(args.yes);
    plan.texts.extend_from_slice(&rotation.kinds);
    let mut screen = Screen::on_stderr_if(watch.end.output.is_some());
    if let Some(outcome) = Box::pin(confirm(&client, &mut plan, &args.start, &mut screen)).await? {
        return Ok(outcome);
    }

    let folder = args
        .out
        .clone()
        .unwrap_or_else(|| rotation.secret.clone().into());
    let (bundle_path, kubeconfig_path) = rotation.write(&folder)?;
    rotation.store(&client).await?;
    let stored_message = format!(
        "Secret {} has the new CAs, and {} is the new secrets bundle. It is NOT ENCRYPTED, so do not commit it. \
         If Secret {} is in Git, encrypt a new one from ichor cluster export --for-git when the rotation is completed: docs/guides/rotate-cas.md#update-git",
        rotation.secret,
        bundle_path.display(),
        cluster.spec.secrets_bundle_ref.name
    );
    screen.print(&[Line::step(Label::Done, stored_message)])?;
    if let Some(path) = kubeconfig_path {
        let text = format!(
            "your kubeconfig of {} stops working in the second pass. For 30 days, this one works from then on: {}",
            cluster.name_any(),
            path.display()
        );
        screen.print(&[Line::step(Label::Warning, text)])?;
    }
    let created = create(&client, &plan.operation, &mut screen).await?;
    // If Ichor runs in the rotated cluster, the user's kubeconfig stops working while this command
    // follows the operation. The client then switches to the new kubeconfig.
    if let Some(config) = &rotation.kubeconfig
        && runs_ichor(&cluster)
    {
        client = across_rotation(client, config.client().await?);
    }
    go_on(&client, created, watch, screen).await
}
