//! Tests that messages, CRDs and manifests name only existing commands, and mark kinds without a controller.

use crate::admission::policies_and_warnings::{WARNINGS, files};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::fs;

/// If a refusal named a command of a later version, users could not follow it.
#[test]
fn messages_name_only_existing_commands() -> Result<()> {
    let root = ichor_ground::paths::workspace();
    let reference = fs::read_to_string(root.join("docs/reference/cli.md"))?;
    let headings: BTreeSet<&str> = reference
        .lines()
        .filter_map(|line| line.strip_prefix("## "))
        .collect();
    let exists = |command: &str| {
        let (first, _) = command.rsplit_once(' ').unwrap_or((command, ""));
        let below = format!("{first} ");
        let has_commands = headings.iter().any(|heading| heading.starts_with(&below));
        headings.contains(command) || headings.contains(first) && !has_commands
    };
    let mut sources = Vec::new();
    for folder in ["webhook/src", "manifests/base", "manifests/examples"] {
        files(&root.join(folder), &mut sources)?;
    }
    let texts: Result<Vec<String>, _> = sources.iter().map(fs::read_to_string).collect();
    let mut texts = texts?;
    for (_, crd) in ichor_crds::all_crds() {
        texts.push(serde_json::to_string(&crd)?);
    }
    let named: BTreeSet<String> = texts.iter().flat_map(|text| commands(text)).collect();
    ensure!(named.contains("ichor machine reclaim"), "only {named:?}");
    let wrong: Vec<&String> = named.iter().filter(|it| !exists(it)).collect();
    ensure!(wrong.is_empty(), "these commands do not exist: {wrong:?}");
    Ok(())
}

/// Returns each command in a text: the name of the program and the two words after it.
fn commands(text: &str) -> impl Iterator<Item = String> {
    let starts = text.match_indices("ichor ").filter(|(at, _)| {
        let part_of_a_name = |sign: char| sign.is_alphanumeric() || "-./_".contains(sign);
        !text[..*at].ends_with(part_of_a_name)
    });
    starts.map(|(at, _)| {
        let rest = &text[at..];
        let end = rest.find(|sign: char| !sign.is_ascii_lowercase() && sign != ' ');
        let words = rest[..end.unwrap_or(rest.len())].split_whitespace();
        words.take(3).collect::<Vec<_>>().join(" ")
    })
}

/// Without these notes, users might rely on backups that are never taken. Remove both notes when the kind gets a controller.
#[test]
fn kinds_without_a_controller_have_a_warning_and_a_note_in_the_crd() -> Result<()> {
    let mut sources = Vec::new();
    let folder = ichor_ground::paths::workspace().join("src/controller");
    files(&folder, &mut sources)?;
    let mut reconciled = BTreeSet::new();
    for file in sources {
        let text = fs::read_to_string(file)?;
        let kinds = text
            .lines()
            .filter_map(|line| line.strip_prefix("    type Kind = ")?.strip_suffix(';'));
        reconciled.extend(kinds.map(str::to_owned));
    }
    ensure!(reconciled.contains("MachineReclaim"), "only {reconciled:?}");
    for (file, crd) in ichor_crds::all_crds() {
        let kind = &crd.spec.names.kind;
        let schema = crd.spec.versions[0].schema.as_ref();
        let schema = schema.and_then(|schema| schema.open_api_v3_schema.as_ref());
        let text = schema.and_then(|schema| schema.description.as_deref());
        let described = text
            .with_context(|| format!("{file} has no description"))?
            .contains("This version of Ichor does not ");
        let mut warnings = WARNINGS.iter();
        let warned = warnings.any(|row| row.0 == kind && row.1 == "no_controller");
        let without = !reconciled.contains(kind);
        ensure!(warned == without, "{kind}: warning {warned}");
        ensure!(described == without, "{kind}: description {described}");
    }
    Ok(())
}
