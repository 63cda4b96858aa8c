//! `ichor config diff --objects`: predicts what applying a set of manifests would change.

use super::args::{DiffArgs, ForecastFormat};
use super::print;
use crate::actions::config::forecast::{self, State};
use crate::runtime::{encode, file};
use anyhow::{Context as _, Result, ensure};
use ichor_core::common::schema::Schemas;
use ichor_webhook::Settings;
use std::path::PathBuf;
use std::process::ExitCode;

/// Compares the files in `--objects` with those in `--against`, or else with the objects in the
/// API server.
///
/// The exit code is 0 without differences, 1 with differences, and 2 if the report has errors.
pub(super) async fn forecast(args: &DiffArgs) -> Result<ExitCode> {
    let connect = &args.common.connect;
    let paths = args.objects.iter().chain(&args.against);
    ensure!(
        paths.filter(|path| file::is_standard_input(path)).count() < 2,
        "only one path can be standard input; save the other side as a file"
    );
    let mut schemas = Schemas::default();
    let mut read_state =
        |paths: &[PathBuf]| State::of_paths(paths, &mut schemas, &connect.namespace);
    let new = read_state(&args.objects).context("the files in --objects cannot be used")?;
    // When two sets of files are compared, `--objects` must contain an object. Folders are exempt,
    // because a commit may delete everything in a folder.
    let has_only_folders = || args.objects.iter().all(|path| path.is_dir());
    if !args.against.is_empty() && !has_only_folders() {
        new.require_objects()?;
    }
    let old = if args.against.is_empty() {
        let client = connect
            .client(args.common.kube_context.as_deref())
            .await
            .context("without --against, the files are compared with the stored objects")?;
        State::of_cluster(&client, &connect.namespace, &new).await?
    } else {
        read_state(&args.against).context("the files in --against cannot be used")?
    };
    let mut settings = Settings::new(&connect.namespace);
    settings.allow_local_addresses = args.allow_local_addresses;
    let report = forecast::forecast(old, new, &mut schemas, &settings).await?;
    let text = match args.output.unwrap_or_default() {
        ForecastFormat::Text => forecast::text(&report),
        ForecastFormat::Markdown => forecast::markdown(&report),
        ForecastFormat::Json => encode::json(&report)? + "\n",
    };
    print(&text)?;
    let code = if report.has_errors() {
        2
    } else {
        u8::from(report.differs())
    };
    Ok(ExitCode::from(code))
}
