//! `ichor config migrate`: converts patches, in files or in a cluster, to a newer contract.

use super::args::MigrateArgs;
use super::{counted, print};
use crate::actions::config::migrate;
use crate::cli::connect::dialer;
use ichor_core::common::version::Minor;
use ichor_core::migration::{Options, PARTS, Report};
use ichor_crds::text::escape_lines;
use std::process::ExitCode;

/// Prints the changes. With `--write`, it also writes them, unless something is refused.
pub(super) async fn migrate(args: &MigrateArgs) -> anyhow::Result<ExitCode> {
    let from = args.from.as_deref().and_then(Minor::of_release);
    anyhow::ensure!(
        from < Minor::of_release(&args.contract),
        "--from must be older than {}",
        args.contract
    );
    let is_kept = |name: &str| args.keep_old.iter().any(|kept| kept == name);
    let options = Options {
        contract: args.contract.clone(),
        from: args.from.clone(),
        keep_old: PARTS.iter().filter(|part| is_kept(part.name)).collect(),
        role: args.role,
        kubernetes_version: args.kubernetes_version.clone(),
    };
    let mut report = Report::default();
    let written = if let Some(cluster) = &args.cluster {
        let client = args.kube.client().await?;
        let namespace = args.kube.namespace();
        let cluster_plan = migrate::Stored::plan(
            &client,
            namespace,
            cluster,
            &dialer(),
            &options,
            &mut report,
        )
        .await?;
        if !print_report(&report, args.write)? {
            return Ok(ExitCode::FAILURE);
        }
        if args.write {
            Some(counted(cluster_plan.write(&client).await?, "object"))
        } else {
            None
        }
    } else {
        let files = migrate::Files::plan(&args.paths, &options, &mut report)?;
        if !print_report(&report, args.write)? {
            return Ok(ExitCode::FAILURE);
        }
        if args.write {
            Some(counted(files.write()?, "file"))
        } else {
            None
        }
    };
    let summary = match written {
        _ if report.diff.is_empty() && !report.unread.is_empty() => {
            "Nothing to change in what was read.\n".to_owned()
        }
        _ if report.diff.is_empty() => "Nothing to change.\n".to_owned(),
        Some(written) => format!("Wrote {written}.\n"),
        None => "Nothing was changed; add --write.\n".to_owned(),
    };
    print(&summary)?;
    Ok(ExitCode::SUCCESS)
}

/// Prints the report, and returns whether the command may continue.
///
/// A refusal means that a patch cannot be migrated, and always stops the command. An obstacle means
/// that a correct migration may not be written yet, and only stops a command with `--write`.
fn print_report(report: &Report, will_write: bool) -> anyhow::Result<bool> {
    let mut text = report.diff.clone();
    let obstacle_label = if will_write {
        "refused: "
    } else {
        "before --write: "
    };
    for (label, lines) in [
        ("note: ", &report.notes),
        ("warning: ", &report.warnings),
        ("not read: ", &report.unread),
        ("refused: ", &report.refusals),
        (obstacle_label, &report.obstacles),
    ] {
        text.extend(lines.iter().flat_map(|line| [label, line, "\n"]));
    }
    let Report {
        converted,
        kept,
        unchanged,
        refused,
        ..
    } = report;
    let counts = format!(
        "Patches: {converted} converted, {kept} kept in the old format, {unchanged} unchanged, {refused} refused.\n"
    );
    let may_continue = report.refusals.is_empty() && (!will_write || report.obstacles.is_empty());
    let result = if may_continue {
        describe_comparison(report)
    } else {
        "Nothing was changed.\n".to_owned()
    };
    print(&escape_lines(&[text, counts, result].concat()))?;
    Ok(may_continue)
}

/// Says for which machines the migrated patches were shown to give the same settings as before.
fn describe_comparison(report: &Report) -> String {
    if !report.unread.is_empty() {
        return "Nothing is proved for a machine that gets a patch that was not read.\n".to_owned();
    }
    let same = if report.has_exceptions {
        "Apart from what is named above, the settings stay the same"
    } else {
        "The settings stay the same"
    };
    match (report.machines, report.roles) {
        (0, 0) => String::new(),
        (0, roles) => format!(
            "{same} for a sample machine of {}.\n",
            counted(roles, "role")
        ),
        (machines, 0) => format!("{same} for {}.\n", counted(machines, "machine")),
        (machines, roles) => format!(
            "{same} for {}, and for {} without machines.\n",
            counted(machines, "machine"),
            counted(roles, "role")
        ),
    }
}
