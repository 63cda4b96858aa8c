//! `ichor backup list`, `download` and `verify`: the commands that read snapshots. They change
//! neither the stored snapshots nor a cluster.

use super::source::{SnapshotArgs, SourceArgs};
use crate::actions::api::object;
use crate::actions::credentials::write_private;
use crate::actions::etcd::backup::{
    Saved, Source, find_backup, in_units, put_current_cas_into_bundle, warnings,
};
use crate::actions::text::rows::visible;
use crate::cli::connect::KubeArgs;
use crate::cli::objects::{self, Table, list_backups};
use crate::cli::outcome::Outcome;
use crate::cli::output::{self, OutputFormat};
use crate::cli::screen::{Label, Line, Screen};
use crate::runtime::git;
use anyhow::{Context as _, Result, ensure};
use ichor_core::backup::File;
use ichor_core::backup::restored::mark_as_restored;
use ichor_crds::{Snapshot, TalosEtcdBackup};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use kube::api::ListParams;
use std::path::{Path, PathBuf};

/// Arguments of `ichor backup list`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct ListArgs {
    /// Only list the backups of this cluster.
    #[arg(long, value_name = "NAME", value_parser = crate::runtime::names::object, conflicts_with_all = ["name", "from"])]
    cluster: Option<String>,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    list: objects::ListArgs,
}

/// Arguments of `ichor backup verify`.
#[derive(Debug, clap::Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    snapshot: SnapshotArgs,
    #[command(flatten)]
    kube: KubeArgs,
}

/// Arguments of `ichor backup download`.
#[derive(Debug, clap::Args)]
pub struct DownloadArgs {
    /// New file for the snapshot. It contains every Secret of the cluster.
    #[arg(long, value_name = "FILE", required_unless_present = "objects")]
    file: Option<PathBuf>,
    /// New file for the secrets bundle and the objects that are stored with an encrypted snapshot.
    #[arg(long, value_name = "FILE")]
    objects: Option<PathBuf>,
    #[command(flatten)]
    verify: VerifyArgs,
}

/// Lists the snapshots in `--from`, or the snapshots of the named backup, or else all backups.
pub async fn list(args: &ListArgs) -> Result<Outcome> {
    let kube = &args.list.kube;
    let format = args.list.output.object_format();
    let backups_to_check = match (args.source.location()?, &args.source.name) {
        (Some(location), _) => {
            let files = Source::at(&location)?.list().await?;
            print_snapshots(files.iter().map(snapshot_of).collect(), format)?;
            Vec::new()
        }
        (None, Some(name)) => {
            let backup = find_backup(&kube.client().await?, kube.namespace(), name).await?;
            print_snapshots(backup.status.clone().unwrap_or_default().snapshots, format)?;
            vec![backup]
        }
        (None, None) => {
            list_backups(&args.list, args.cluster.as_deref()).await?;
            read_backups(kube, args.cluster.as_deref()).await?
        }
    };
    print_warnings(&backups_to_check);
    Ok(Outcome::Done)
}

/// Returns the details that Ichor has stored beside a snapshot file. If there are none, for example
/// because another program has stored the file, only the name and the time are known.
fn snapshot_of(file: &File) -> Snapshot {
    file.record.clone().unwrap_or_else(|| Snapshot {
        name: file.name.clone(),
        taken_at: Some(Time(file.taken_at())),
        ..Snapshot::default()
    })
}

/// Reads the backups of `cluster`, or of all clusters. Objects that cannot be parsed are skipped.
async fn read_backups(kube: &KubeArgs, cluster: Option<&str>) -> Result<Vec<TalosEtcdBackup>> {
    let client = kube.client().await?;
    let all = ListParams::default();
    let backups = object::list::<TalosEtcdBackup>(&client, kube.namespace(), &all)
        .await?
        .into_iter()
        .filter_map(|stored| stored.try_parse::<TalosEtcdBackup>().ok())
        .filter(|backup| cluster.is_none_or(|name| name == backup.spec.cluster_ref.name))
        .collect();
    Ok(backups)
}

/// Prints snapshots in `format`, or as a table if no format is given.
fn print_snapshots(snapshots: Vec<Snapshot>, format: Option<OutputFormat>) -> Result<()> {
    match format {
        Some(OutputFormat::Name) => {
            let names: String = snapshots
                .iter()
                .map(|snapshot| visible(&snapshot.name) + "\n")
                .collect();
            output::write(&names)
        }
        Some(format) => output::print(&snapshots, format),
        None => {
            let columns = ["Snapshot", "Time", "Size", "Talos", "Kubernetes"];
            let table = Table::new(columns, snapshots.into_iter().map(snapshot_row));
            output::write(&(table.lines().join("\n") + "\n"))
        }
    }
}

fn snapshot_row(snapshot: Snapshot) -> [String; 5] {
    let time = snapshot.taken_at.map(|time| format!("{:.0}", time.0));
    let size = snapshot
        .size
        .and_then(|bytes| bytes.try_into().ok())
        .map(in_units);
    [
        snapshot.name,
        time.unwrap_or_default(),
        size.unwrap_or_default(),
        snapshot.talos_version.unwrap_or_default(),
        snapshot.kubernetes_version.unwrap_or_default(),
    ]
}

/// Prints the problems of each backup on standard error.
fn print_warnings(backups: &[TalosEtcdBackup]) {
    let lines = backups.iter().flat_map(|backup| {
        warnings(backup)
            .map(|warning| Line::step(Label::Warning, format!("{}: {warning}", backup.name_any())))
    });
    Screen::on_stderr().print_last(&lines.collect::<Vec<_>>());
}

/// Reads a whole snapshot to check that it is intact. If a secrets bundle is stored with the
/// snapshot, the two must also match.
pub async fn verify(args: &VerifyArgs) -> Result<Outcome> {
    let mut snapshot = args.snapshot.find(&args.kube).await?;
    let objects = Saved::text_of(&snapshot).await?;
    // Beside every encrypted snapshot, Ichor stores the secrets bundle and the cluster's objects.
    let expects_objects = snapshot
        .record
        .as_ref()
        .is_some_and(|record| record.snapshot.encrypted);
    ensure!(
        objects.is_some() || !expects_objects,
        "the file with the secrets bundle and the objects of {} is missing; take another snapshot",
        snapshot.name
    );
    // With an owner, `read` also checks that the snapshot belongs to the cluster of the bundle.
    snapshot.owner = objects
        .map(|text| Saved::parse(&[text], None, None)?.owner())
        .transpose()?;
    let content = snapshot.read(std::io::sink()).await?;
    let bundle_note = if snapshot.owner.is_some() {
        "It matches the secrets bundle that is stored with it"
    } else {
        "No secrets bundle is stored with it, so a restore with --from needs --bundle"
    };
    let text = format!(
        "{} is whole: {}, SHA-256 {:.16}. {bundle_note}",
        snapshot.name,
        in_units(content.size),
        content.hash
    );
    Screen::on_stdout().print(&[Line::step(Label::Done, text)])?;
    Ok(Outcome::Done)
}

/// Saves a snapshot, the objects that are stored with it, or both.
pub async fn download(args: &DownloadArgs) -> Result<Outcome> {
    for path in args.file.iter().chain(&args.objects) {
        ensure!(!path.exists(), "{} exists; name a new file", path.display());
        ensure!(
            path != Path::new("-"),
            "the output has secrets, and must go to a file; name one"
        );
    }
    ensure!(
        args.file != args.objects,
        "--file and --objects need different files"
    );
    let snapshot = args.verify.snapshot.find(&args.verify.kube).await?;
    for path in args.file.iter().chain(&args.objects) {
        git::keep_out(path)?;
    }
    let mut screen = Screen::on_stdout();
    let writing_context = |path: &Path| format!("writing {}", path.display());
    if let Some(path) = &args.objects {
        let text = Saved::text_of(&snapshot).await?.with_context(|| {
            format!(
                "no objects are stored with {}; only encrypted snapshots of Ichor have them",
                snapshot.name
            )
        })?;
        let mut json = serde_json::from_str::<serde_json::Value>(&text)
            .ok()
            .context("the objects are not JSON")?;
        mark_as_restored(&mut json);
        put_current_cas_into_bundle(&mut json)?;
        let pretty = serde_json::to_string_pretty(&json)?;
        write_private(path, &pretty).with_context(|| writing_context(path))?;
        screen.print(&[Line::step(
            Label::Done,
            format!("the objects of {} are in {}", snapshot.name, path.display()),
        )])?;
    }
    if let Some(path) = &args.file {
        let folder = path
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        // Download into a temporary file, so that `path` only ever holds a verified snapshot.
        let file =
            tempfile::NamedTempFile::new_in(folder).with_context(|| writing_context(path))?;
        snapshot.read(file.reopen()?).await?;
        file.persist_noclobber(path)
            .with_context(|| writing_context(path))?;
        screen.print(&[Line::step(
            Label::Done,
            format!("{} is in {}", snapshot.name, path.display()),
        )])?;
    }
    Ok(Outcome::Done)
}
