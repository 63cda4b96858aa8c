//! Tests that messages, CRDs and manifests name only existing commands.

use crate::admission::policies_and_warnings::files;
use anyhow::{Result, ensure};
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
        let end = rest.find(|sign: char| !sign.is_ascii_lowercase() && sign != ' ' && sign != '-');
        let words = rest[..end.unwrap_or(rest.len())].split_whitespace();
        let words = words.take_while(|it| !it.starts_with('-'));
        words.take(3).collect::<Vec<_>>().join(" ")
    })
}
