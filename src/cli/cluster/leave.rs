//! `ichor cluster leave`: ends Ichor's management of a cluster, without changing a machine
//! [a-way-out].

use super::export::{ExportTarget, describe_export};
use crate::actions::api::cluster::find_cluster;
use crate::actions::api::permission;
use crate::actions::cluster::export::{Declared, Export};
use crate::actions::cluster::leave;
use crate::actions::text::not_found;
use crate::actions::text::rows::visible;
use crate::cli::answers::Answers;
use crate::cli::connect::dialer;
use crate::cli::outcome::Outcome;
use crate::cli::scope;
use crate::cli::screen::{Label, Line, Screen};
use anyhow::{Context as _, bail, ensure};
use ichor_crds::TalosCluster;
use kube::Client;
use std::path::Path;

/// Arguments of `ichor cluster leave`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "\
It requires the role ichor-admin, and a route to port 50000 of each machine. After an interruption, run it again with the name of the cluster.
Secrets and snapshots are not deleted.")]
pub struct LeaveArgs {
    #[command(flatten)]
    export: ExportTarget,
    /// Confirm that Flux or Argo CD no longer applies the objects.
    #[arg(long)]
    detached: bool,
    /// Do not ask for the name of the cluster, which must then be on the command line.
    #[arg(long, requires = scope::CLUSTER_NAME_GROUP)]
    yes: bool,
}

/// Exports a cluster, and removes its objects.
pub async fn leave(args: &LeaveArgs) -> anyhow::Result<Outcome> {
    let kube = &args.export.kube;
    let client = kube.client().await?;
    let namespace = kube.namespace();
    let name =
        scope::given_or_only_cluster(&client, namespace, args.export.cluster.given()).await?;
    permission::require::<TalosCluster>(&client, namespace, &["delete", "approve"], Some(&name))
        .await?;
    let folder = args.export.folder(&name);
    let objects = Declared::list(&client, namespace, &name).await?;
    // This command deletes the TalosCluster before the other objects. If the TalosCluster is gone
    // but the export folder exists, an earlier run was interrupted, and this run continues it.
    let cluster_exists = objects
        .iter()
        .any(|object| object.resource.kind == "TalosCluster");
    ensure!(
        cluster_exists || folder.is_dir(),
        not_found("TalosCluster", &name, namespace)
    );
    let mut screen = Screen::on_stdout();
    if objects.is_empty() {
        let text = format!("Ichor has no object of cluster {name} any more");
        screen.print(&[Line::step(Label::Done, text)])?;
        return Ok(Outcome::Done);
    }
    if !args.detached {
        require_not_in_git(&objects)?;
    }
    let mut shown_warnings = Vec::new();
    if cluster_exists {
        let cluster = find_cluster(&client, namespace, Some(&name)).await?;
        leave::require_idle(&client, &cluster).await?;
        // Read the export before the question, so that the user sees its warnings in time.
        if !args.yes {
            shown_warnings = Box::pin(Export::read(&client, &cluster, &dialer()))
                .await?
                .warnings;
        }
    }
    for warning in &shown_warnings {
        screen.print(&[Line::step(Label::Warning, visible(warning))])?;
    }
    if !args.yes {
        let plan = format!(
            "Ichor exports cluster {name} to {}, and deletes its {} objects. The machines keep running, without Ichor's backups and upgrades.",
            folder.display(),
            objects.len()
        );
        screen.print(&[Line::Plain(plan)])?;
        let question = format!("Type {name} to leave: ");
        let wrong = "this is not the name of the cluster";
        if let Some(outcome) = Answers::new()
            .ask(&mut screen, &question, wrong, |typed| typed == name)
            .await?
        {
            return Ok(outcome);
        }
    }
    if cluster_exists {
        let exported = export_and_verify(
            &client,
            namespace,
            &name,
            &folder,
            &shown_warnings,
            &mut screen,
        );
        Box::pin(exported).await?;
    }
    let objects = Declared::list(&client, namespace, &name).await?;
    let removed = leave::remove(&client, &objects, &folder).await;
    removed.inspect_err(|_| {
        let text = format!("Ichor has not left cluster {name} completely. No machine was changed; run the command again with this name");
        screen.print_last(&[Line::step(Label::Failed, text)]);
    })?;
    screen.print(&[Line::step(
        Label::Done,
        format!("Ichor has left cluster {name}; no machine was changed"),
    )])?;
    let secrets: Vec<_> = leave::secret_names(&objects, &folder).into_iter().collect();
    if !secrets.is_empty() {
        let names = secrets.join(" ");
        let text = format!(
            "\nWhen the export is in a safe place, delete the Secrets that nothing else uses:\n  kubectl delete secret {names} -n {namespace}"
        );
        screen.print(&[Line::Plain(text)])?;
    }
    Ok(Outcome::Done)
}

/// Writes the export, unless an earlier run has written it, and checks that its talosconfig reaches
/// every machine. The `shown_warnings` are not printed again.
///
/// The export is read again here, because the cluster may have changed while the command waited for
/// the user's confirmation.
async fn export_and_verify(
    client: &Client,
    namespace: &str,
    name: &str,
    folder: &Path,
    shown_warnings: &[String],
    screen: &mut Screen,
) -> anyhow::Result<()> {
    let read_cluster = async || find_cluster(client, namespace, Some(name)).await;
    let cluster = read_cluster().await?;
    let mut export = Export::read(client, &cluster, &dialer()).await?;
    export
        .warnings
        .retain(|warning| !shown_warnings.contains(warning));
    if !export.is_in(folder) {
        let failed = "no object was removed, because there is no current export";
        export.write(folder).context(failed)?;
    }
    screen.print(&describe_export(&export, folder))?;
    let machines = leave::require_idle(client, &cluster).await?;
    leave::require_access(folder, &machines, &dialer()).await?;
    // Connecting to every machine can take a while, and Ichor may have started work meanwhile.
    leave::require_idle(client, &read_cluster().await?)
        .await
        .map(drop)
}

/// Fails if Flux or Argo CD manages one of the objects, because that tool would create the object
/// again.
fn require_not_in_git(objects: &[Declared]) -> anyhow::Result<()> {
    for object in objects {
        if let Some(tool) = object.tool() {
            bail!(
                "{tool} manages {}, and would create it again. {}",
                object.name(),
                how_to_detach(tool)
            );
        }
    }
    Ok(())
}

/// Explains how to stop a GitOps tool from applying the objects, without deleting them.
fn how_to_detach(tool: &str) -> String {
    let how = match tool {
        "Flux" => {
            "set spec.prune of its Kustomization to false, wait until that is applied, and delete the Kustomization"
        }
        _ => "delete its Application without pruning: argocd app delete NAME --cascade=false",
    };
    format!(
        "Do not delete the files first, because the machines would lose their patches. Instead, {how}. Then add --detached"
    )
}
