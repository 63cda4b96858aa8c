//! Tests that the documents agree with the code. Every test that they cite must exist, so that a renamed test is noticed.

mod cycles;
mod layers;
mod links;
mod objects;
mod reference;

use anyhow::{Context as _, Result, ensure};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Adds the files in `folder`, without build output and hidden folders.
fn files(folder: &Path, found: &mut Vec<PathBuf>) -> Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        if !entry.file_type()?.is_dir() {
            found.push(entry.path());
        } else if !["target", "node_modules", "dist"]
            .iter()
            .any(|it| name == *it)
            && !name.to_string_lossy().starts_with('.')
        {
            files(&entry.path(), found)?;
        }
    }
    Ok(())
}

fn has_extension(file: &Path, extension: &str) -> bool {
    file.extension().is_some_and(|found| found == extension)
}

/// Adds the Rust sources and the Go tests in `folder`.
fn sources(folder: &Path, found: &mut Vec<PathBuf>) -> Result<()> {
    let mut all = Vec::new();
    files(folder, &mut all)?;
    all.retain(|file| has_extension(file, "rs") || file.to_string_lossy().ends_with("_test.go"));
    found.append(&mut all);
    Ok(())
}

/// Returns README.md and all pages in the folder `docs`.
pub fn pages() -> Result<Vec<PathBuf>> {
    let root = ichor_ground::paths::workspace();
    let mut pages = vec![root.join("README.md")];
    files(&root.join("docs"), &mut pages)?;
    pages.retain(|file| has_extension(file, "md"));
    Ok(pages)
}

/// Reads a file of the repository.
fn read(path: &str) -> Result<String> {
    let file = ichor_ground::paths::workspace().join(path);
    std::fs::read_to_string(file).with_context(|| format!("reading {path}"))
}

/// Returns the names of all Rust and Go tests.
fn tests() -> Result<BTreeSet<String>> {
    let mut files = Vec::new();
    sources(&ichor_ground::paths::workspace(), &mut files)?;
    let mut names = BTreeSet::new();
    for file in files {
        let text = std::fs::read_to_string(&file)?;
        let mut is_test = false;
        for line in text.lines().map(str::trim_start) {
            let function = line.strip_prefix("async fn ").or(line.strip_prefix("fn "));
            let name = |text: &str| text.split('(').next().unwrap_or_default().to_owned();
            if line.starts_with("#[test]") || line.starts_with("#[tokio::test") {
                is_test = true;
            } else if let Some(function) = function {
                if is_test {
                    names.insert(name(function));
                }
                is_test = false;
            } else if let Some(function) = line.strip_prefix("func Test") {
                names.insert(format!("Test{}", name(function)));
            }
        }
    }
    Ok(names)
}

/// Returns whether a word in backticks is the name of a test.
fn is_name(word: &str) -> bool {
    let rust = word.matches('_').count() >= 2
        && word
            .chars()
            .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    let go = word.strip_prefix("Test").is_some_and(|rest| {
        rest.starts_with(|c: char| c.is_ascii_uppercase())
            && rest.chars().all(char::is_alphanumeric)
    });
    rust || go
}

#[test]
fn every_row_of_records_and_security_cites_an_existing_test() -> Result<()> {
    let known = tests()?;
    let slow = read("tests/integration/slow.txt")?;
    // The threat model is for auditors, so it cites its tests in comments.
    for (document, last_columns, before_tests, rows_at_least) in [
        ("docs/records.md", &["| test |"][..], " | ", 40),
        (
            "docs/development/threat-model.md",
            &["| protection |", "| answer |"],
            "<!--",
            30,
        ),
    ] {
        let is_header = |line: &str| last_columns.iter().any(|it| line.ends_with(it));
        let text = std::fs::read_to_string(ichor_ground::paths::workspace().join(document))?;
        // Other tables have no column with tests.
        let tables = text.split("\n\n").filter(|block| {
            let header = block.lines().find(|line| line.starts_with("| "));
            header.is_some_and(is_header)
        });
        let rows = tables
            .flat_map(str::lines)
            .filter(|line| line.starts_with("| ") && !is_header(line) && !line.starts_with("|---"));
        let mut count = 0;
        for row in rows {
            count += 1;
            let cited = row.trim_end_matches(" |").rsplit_once(before_tests);
            let last = cited.unwrap_or_default().1;
            let names: Vec<&str> = last
                .split('`')
                .skip(1)
                .step_by(2)
                .filter(|word| is_name(word))
                .collect();
            ensure!(
                !names.is_empty() || last.contains("waits for"),
                "{document}: no test is cited in {row:?}"
            );
            for name in names {
                ensure!(
                    known.contains(name),
                    "{document} cites {name}, which does not exist"
                );
                ensure!(
                    !slow
                        .lines()
                        .any(|line| line.rsplit("::").next() == Some(name)),
                    "{document} cites {name}, so it must stay in the tiers; remove it from slow.txt"
                );
            }
        }
        ensure!(
            count >= rows_at_least,
            "{document}: only {count} rows were read"
        );
    }
    Ok(())
}

/// Returns all texts between `before` and `after`.
fn between<'a>(text: &'a str, before: &str, after: char) -> BTreeSet<&'a str> {
    let found = text.split(before).skip(1);
    found
        .filter_map(|rest| Some(rest.split_once(after)?.0))
        .collect()
}

/// The types, labels and descriptions are compared with a running process in tests/integration/controller/observability.
#[test]
fn the_pages_list_exactly_the_existing_metrics_and_alerts() -> Result<()> {
    let root = ichor_ground::paths::workspace();
    let metrics = read("docs/reference/metrics.md")?;
    let guide = read("docs/guides/alerts.md")?;
    let mut files = Vec::new();
    sources(&root.join("src"), &mut files)?;
    sources(&root.join("webhook/src"), &mut files)?;
    let mut registered = BTreeSet::new();
    for file in files {
        let text = std::fs::read_to_string(file)?;
        for call in text.split(".register(").skip(1) {
            let name = call.trim_start().strip_prefix('"');
            registered.extend(name.and_then(|rest| Some(rest.split_once('"')?.0.to_owned())));
        }
    }
    let suffix = |name: &str| {
        let base = name.strip_suffix("_total").or(name.strip_suffix("_info"));
        base.unwrap_or(name).to_owned()
    };
    let documented = between(&metrics, "\n| `", '`').into_iter().map(suffix);
    let documented: BTreeSet<String> = documented.collect();
    ensure!(registered.len() > 30, "only {registered:?} were found");
    let differ: Vec<_> = registered.symmetric_difference(&documented).collect();
    ensure!(
        differ.is_empty(),
        "these metrics are only in the sources or only in the document: {differ:?}"
    );

    let rules = std::fs::read_to_string(root.join("manifests/monitoring/alerts.yaml"))?;
    let (alerts, remedies) = (
        between(&rules, "- alert: ", '\n'),
        between(&guide, "\n### Ichor", '\n'),
    );
    let remedies: BTreeSet<String> = remedies
        .into_iter()
        .map(|name| format!("Ichor{name}"))
        .collect();
    let alerts: BTreeSet<String> = alerts.into_iter().map(str::to_owned).collect();
    ensure!(
        !alerts.is_empty() && alerts == remedies,
        "the alerts are {alerts:?}, but the document has sections about {remedies:?}"
    );
    Ok(())
}
