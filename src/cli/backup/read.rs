//! `ichor backup list`, `download` and `verify`. They change nothing in a store or a cluster.

use super::source::{SnapshotArgs, SourceArgs};
use crate::actions::api::object;
use crate::actions::credentials::write_private;
use crate::actions::etcd::backup::{Saved, Source, find_backup, in_units, warnings};
use crate::actions::text::rows::visible;
use crate::cli::connect::KubeArgs;
use crate::cli::objects::{self, Table, list_backups};
use crate::cli::outcome::Outcome;
use crate::cli::output::{self, OutputFormat};
use crate::cli::screen::{Label, Line, Screen};
use anyhow::{Context as _, Result, ensure};
use ichor_core::backup::File;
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

/// Lists backups or snapshots.
pub async fn list(args: &ListArgs) -> Result<Outcome> {
    let (kube, format) = (&args.list.kube, args.list.output.object_format());
    let (snapshots, backups): (Vec<Snapshot>, Vec<TalosEtcdBackup>) =
        match (args.source.location()?, &args.source.name) {
            (Some(location), _) => {
                let unrecorded = |it: &File| Snapshot {
                    name: it.name.clone(),
                    taken_at: Some(Time(it.taken_at())),
                    ..Snapshot::default()
                };
                let files = Source::at(&location)?.list().await?;
                (
                    files
                        .iter()
                        .map(|it| it.record.clone().unwrap_or_else(|| unrecorded(it)))
                        .collect(),
                    Vec::new(),
                )
            }
            (None, Some(name)) => {
                let backup = find_backup(&kube.client().await?, kube.namespace(), name).await?;
                (
                    backup.status.clone().unwrap_or_default().snapshots,
                    vec![backup],
                )
            }
            (None, None) => {
                list_backups(&args.list, args.cluster.as_deref()).await?;
                let all = object::list::<TalosEtcdBackup>(
                    &kube.client().await?,
                    kube.namespace(),
                    &ListParams::default(),
                )
                .await?;
                warn(
                    &all.into_iter()
                        .filter_map(|it| it.try_parse().ok())
                        .filter(|backup: &TalosEtcdBackup| {
                            args.cluster
                                .iter()
                                .all(|name| *name == backup.spec.cluster_ref.name)
                        })
                        .collect::<Vec<_>>(),
                );
                return Ok(Outcome::Done);
            }
        };
    match format {
        Some(OutputFormat::Name) => output::write(
            &snapshots
                .iter()
                .map(|it| visible(&it.name) + "\n")
                .collect::<String>(),
        )?,
        Some(format) => output::print(&snapshots, format)?,
        None => {
            let rows = snapshots.into_iter().map(|it| {
                let time = it.taken_at.map(|it| format!("{:.0}", it.0));
                let size = it.size.and_then(|it| it.try_into().ok()).map(in_units);
                [
                    Some(it.name),
                    time,
                    size,
                    it.talos_version,
                    it.kubernetes_version,
                ]
                .map(Option::unwrap_or_default)
            });
            output::write(
                &(Table::new(["Snapshot", "Time", "Size", "Talos", "Kubernetes"], rows)
                    .lines(false)
                    .join("\n")
                    + "\n"),
            )?;
        }
    }
    warn(&backups);
    Ok(Outcome::Done)
}

fn warn(backups: &[TalosEtcdBackup]) {
    let lines = backups.iter().flat_map(|backup| {
        warnings(backup)
            .map(|it| Line::step(Label::Warning, format!("{}: {it}", backup.name_any())))
    });
    Screen::new(true).print_last(&lines.collect::<Vec<_>>());
}

/// Verifies a snapshot.
pub async fn verify(args: &VerifyArgs) -> Result<Outcome> {
    let mut snapshot = args.snapshot.find(&args.kube).await?;
    let objects = Saved::text_of(&snapshot).await?;
    let had_objects = snapshot
        .record
        .as_ref()
        .is_some_and(|record| record.snapshot.encrypted);
    ensure!(
        objects.is_some() || !had_objects,
        "the file with the secrets bundle and the objects of {} is missing; take another snapshot",
        snapshot.name
    );
    snapshot.owner = objects
        .map(|text| Saved::parse(&[text], None, None)?.owner())
        .transpose()?;
    let content = snapshot.read(std::io::sink()).await?;
    let with = if snapshot.owner.is_some() {
        "It matches the secrets bundle that is stored with it"
    } else {
        "No secrets bundle is stored with it, so a restore with --from needs --bundle"
    };
    let text = format!(
        "{} is whole: {}, SHA-256 {:.16}. {with}",
        snapshot.name,
        in_units(content.size),
        content.hash
    );
    Screen::new(false).print(&[Line::step(Label::Done, text)])?;
    Ok(Outcome::Done)
}

/// Saves a snapshot. The file appears only if the snapshot is whole.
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
    let (snapshot, mut screen) = (
        args.verify.snapshot.find(&args.verify.kube).await?,
        Screen::new(false),
    );
    let failed = |path: &Path| format!("writing {}", path.display());
    if let Some(path) = &args.objects {
        let text = Saved::text_of(&snapshot).await?;
        let text = text.with_context(|| {
            format!(
                "no objects are stored with {}; only encrypted snapshots of Ichor have them",
                snapshot.name
            )
        })?;
        let pretty = serde_json::to_string_pretty(
            &serde_json::from_str::<serde_json::Value>(&text)
                .ok()
                .context("the objects are not JSON")?,
        )?;
        write_private(path, &pretty).with_context(|| failed(path))?;
        screen.print(&[Line::step(
            Label::Done,
            format!("the objects of {} are in {}", snapshot.name, path.display()),
        )])?;
    }
    if let Some(path) = &args.file {
        let folder = path
            .parent()
            .filter(|it| !it.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        let file = tempfile::NamedTempFile::new_in(folder).with_context(|| failed(path))?;
        snapshot.read(file.reopen()?).await?;
        file.persist_noclobber(path).with_context(|| failed(path))?;
        screen.print(&[Line::step(
            Label::Done,
            format!("{} is in {}", snapshot.name, path.display()),
        )])?;
    }
    Ok(Outcome::Done)
}
