//! `ichor config diff --objects`.

use super::args::{DiffArgs, ForecastFormat};
use super::print;
use crate::actions::config::forecast::{self, State};
use crate::runtime::{encode, file};
use anyhow::{Context as _, Result, ensure};
use ichor_core::common::schema::Schemas;
use ichor_webhook::Settings;
use std::path::PathBuf;
use std::process::ExitCode;

/// Prints what a commit would do, and returns the exit code for that.
pub(super) async fn forecast(args: &DiffArgs) -> Result<ExitCode> {
    let connect = &args.common.connect;
    let paths = args.objects.iter().chain(&args.against);
    ensure!(
        paths.filter(|path| file::is_standard_input(path)).count() < 2,
        "only one path can be standard input; save the other side as a file"
    );
    let mut schemas = Schemas::default();
    let mut read = |paths: &[PathBuf]| State::of_paths(paths, &mut schemas, &connect.namespace);
    let new = read(&args.objects).context("the files in --objects cannot be used")?;
    // A commit may empty a folder.
    if !args.against.is_empty() && !args.objects.iter().all(|path| path.is_dir()) {
        new.require_objects()?;
    }
    let old = if args.against.is_empty() {
        let client = connect.client(args.common.kube_context.as_deref()).await;
        let client =
            client.context("without --against, the files are compared with the stored objects")?;
        State::of_cluster(&client, &connect.namespace, &new).await?
    } else {
        read(&args.against).context("the files in --against cannot be used")?
    };
    let mut settings = Settings::new(&connect.namespace);
    settings.allow_local_addresses = args.allow_local_addresses;
    let report = forecast::forecast(old, new, &mut schemas, &settings).await?;
    print(&match args.output.unwrap_or_default() {
        ForecastFormat::Text => forecast::text(&report),
        ForecastFormat::Markdown => forecast::markdown(&report),
        ForecastFormat::Json => encode::json(&report)? + "\n",
    })?;
    Ok(ExitCode::from(if report.has_errors() {
        2
    } else {
        u8::from(report.differs())
    }))
}
