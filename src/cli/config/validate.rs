//! `ichor config validate`: checks files with Ichor's objects, without an API server.

use super::args::ValidateArgs;
use super::{counted, print, remark};
use crate::actions::config::validate::{self, Finding, Report, Severity};
use ichor_crds::text::escape;
use ichor_webhook::Settings;
use std::process::ExitCode;

/// Prints the findings and a summary. The exit code is 1 if there are errors or, with `--strict`,
/// warnings.
pub(super) async fn validate(args: &ValidateArgs) -> anyhow::Result<ExitCode> {
    let mut settings = Settings::new(&args.namespace);
    settings.allow_local_addresses = args.allow_local_addresses;
    let mut sources = validate::read(&args.paths)?;
    sources.extend(validate::refused_by_tools(&args.paths));
    let report = validate::validate(&sources, settings).await?;
    let findings: String = report.findings.iter().map(format_finding).collect();
    print(&findings)?;
    for note in &report.notes {
        remark(format_finding(note).trim_end());
    }
    let has_errors = report.count(Severity::Error) > 0;
    anyhow::ensure!(
        has_errors || report.objects > 0,
        "no object of Ichor was found; check the path, and that the names of the files end with .yaml, .yml or .json"
    );
    print(&format_summary(&report))?;
    let fails = has_errors || (args.strict && !report.findings.is_empty());
    Ok(ExitCode::from(u8::from(fails)))
}

/// Formats a finding as compilers do, so that editors and CI systems can link it to its line.
fn format_finding(finding: &Finding) -> String {
    let Finding {
        file,
        line,
        severity,
        text,
    } = finding;
    let severity = match severity {
        Severity::Error => "error",
        Severity::Warning => "warning",
        Severity::Note => "note",
    };
    format!("{}:{line}: {severity}: {}\n", escape(file), escape(text))
}

fn format_summary(report: &Report) -> String {
    let unchecked = match report.secret_patches {
        0 => String::new(),
        1 => " The patch in a Secret was not checked.".to_owned(),
        count => format!(" The {count} patches in Secrets were not checked."),
    };
    format!(
        "Checked {} and rendered {}: {}, {}.{unchecked}\n",
        counted(report.objects, "object"),
        counted(report.rendered, "machine"),
        counted(report.count(Severity::Error), "error"),
        counted(report.count(Severity::Warning), "warning"),
    )
}
