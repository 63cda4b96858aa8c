//! `ichor cluster export`: writes the files that talosctl needs to manage a cluster without Ichor
//! [a-way-out]. With `--for-git`, it writes Ichor's objects instead.

use crate::actions::api::cluster::find_cluster;
use crate::actions::cluster::export::{Export, for_git};
use crate::actions::text::rows::visible;
use crate::cli::connect::{KubeArgs, dialer};
use crate::cli::outcome::Outcome;
use crate::cli::scope::ClusterName;
use crate::cli::screen::{Label, Line, Screen};
use kube::ResourceExt as _;
use std::path::{Path, PathBuf};

/// Arguments of `ichor cluster export`.
#[derive(Debug, clap::Args)]
#[command(
    after_long_help = "It requires permission to read the cluster's secrets bundle. The files are not encrypted."
)]
pub struct ExportArgs {
    /// Write Ichor's objects and their Secrets for Flux or Argo CD, instead of the files for talosctl.
    #[arg(long)]
    for_git: bool,
    #[command(flatten)]
    target: ExportTarget,
}

/// The cluster and the folder of an export.
#[derive(Debug, clap::Args)]
pub struct ExportTarget {
    #[command(flatten)]
    pub(super) cluster: ClusterName,
    /// New folder for the files [default: NAME-export].
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    #[command(flatten)]
    pub(super) kube: KubeArgs,
}

impl ExportTarget {
    /// Returns the folder in `--out`, or else the default folder for the cluster.
    pub(super) fn folder(&self, cluster: &str) -> PathBuf {
        self.out
            .clone()
            .unwrap_or_else(|| format!("{cluster}-export").into())
    }
}

/// Writes the export of a cluster.
pub async fn export(args: &ExportArgs) -> anyhow::Result<Outcome> {
    let target = &args.target;
    let client = target.kube.client().await?;
    let cluster = find_cluster(&client, target.kube.namespace(), target.cluster.given()).await?;
    let folder = target.folder(&cluster.name_any());
    if args.for_git {
        let content = Box::pin(for_git(&client, &cluster)).await?;
        let files = content.write(&folder)?;
        Screen::on_stdout().print(&describe_git_export(&files, &folder, content.warnings()))?;
        return Ok(Outcome::Done);
    }
    let export = Box::pin(Export::read(&client, &cluster, &dialer())).await?;
    export.write(&folder)?;
    Screen::on_stdout().print(&describe_export(&export, &folder))?;
    Ok(Outcome::Done)
}

/// Lists the files that `--for-git` has written, and says how to use them.
fn describe_git_export(files: &[PathBuf], folder: &Path, warnings: Vec<String>) -> Vec<Line> {
    let mut lines = vec![Line::step(Label::Done, "these files have the objects:")];
    for file in files {
        lines.push(Line::Plain(format!("  {}", file.display())));
    }
    for warning in warnings {
        lines.push(Line::step(Label::Warning, warning));
    }
    let warning = "the folder secrets is NOT ENCRYPTED, and Git ignores it. Encrypt its file, and delete the folder";
    lines.push(Line::step(Label::Warning, warning));
    lines.push(Line::Plain(format!(
        "\nWithout Flux or Argo CD, apply the files once before you edit them, so that kubectl owns their fields:\n  kubectl apply --server-side -R -f {}\nIf you edit them first, add --force-conflicts.",
        folder.display()
    )));
    lines
}

/// Reports the warnings of an export for talosctl, and the folder that the export was written to.
pub(super) fn describe_export(export: &Export, folder: &Path) -> Vec<Line> {
    let warnings = export
        .warnings
        .iter()
        .map(|warning| Line::step(Label::Warning, visible(warning)));
    let text = format!(
        "{} has the export, and its README.md has the commands of talosctl. It has the keys of the cluster, and is NOT ENCRYPTED",
        folder.display()
    );
    warnings.chain([Line::step(Label::Done, text)]).collect()
}
