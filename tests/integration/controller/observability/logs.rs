//! Log lines are JSON objects with the ID of their request. The log filter can change without a restart.

use super::{DEBUG, observed};
use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// Returns the log lines, and the positions at which the filter became [`DEBUG`] and "info" again.
fn lines(log: &str) -> Result<(Vec<Value>, usize, usize)> {
    let lines: Vec<Value> = log
        .lines()
        .map(|line| serde_json::from_str(line).with_context(|| format!("not JSON: {line}")))
        .collect::<Result<_>>()?;
    let changed = |to: &str| {
        let is_change =
            |line: &Value| line["message"] == "the log filter changed" && line["filter"] == to;
        lines.iter().position(is_change)
    };
    let louder = changed(DEBUG).context("never louder")?;
    let quieter = changed("info").context("never quieter")?;
    Ok((lines, louder, quieter))
}

#[tokio::test]
async fn the_log_filter_follows_its_file_unless_it_is_invalid() -> Result<()> {
    let (lines, louder, quieter) = lines(&observed().await?.log)?;
    let debugs = |lines: &[Value]| lines.iter().filter(|line| line["level"] == "DEBUG").count();
    ensure!(
        debugs(&lines[..louder]) == 0,
        "there are debug lines at level info"
    );
    ensure!(
        debugs(&lines[louder..quieter]) > 10,
        "there are too few debug lines"
    );
    ensure!(
        debugs(&lines[quieter..]) == 0,
        "there are debug lines at level info"
    );
    let kept = |line: &Value| line["message"] == "the log filter is invalid and was not changed";
    let mistakes = lines.iter().filter(|line| kept(line)).count();
    ensure!(mistakes == 1, "logged {mistakes} times");
    Ok(())
}

#[tokio::test]
async fn log_lines_have_the_id_of_their_request() -> Result<()> {
    let observed = observed().await?;
    let (lines, ..) = lines(&observed.log)?;
    for target in ["ichor_webhook", "ichor::controller::reclaim", "ichor_talos"] {
        let names = |line: &&Value| {
            let spans = line["spans"].as_array().into_iter().flatten();
            let mut ids = spans.filter_map(|span| span["request_id"].as_str());
            ids.any(|id| id == observed.requests[1])
        };
        let is_of = |line: &&Value| {
            line["target"]
                .as_str()
                .is_some_and(|name| name.starts_with(target))
        };
        let found = lines.iter().filter(is_of).filter(names).count();
        ensure!(found > 0, "no line of {target} has the request ID");
    }
    Ok(())
}
