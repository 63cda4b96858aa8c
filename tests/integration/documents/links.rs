//! Links between pages must work, and so must the paths of pages in messages, help texts, manifests and comments.

use super::{files, has_extension, pages, read};
use anyhow::{Result, ensure};
use ichor_ground::paths::workspace;
use std::path::Path;

/// Pages and headings that released programs and manifests name.
const RELEASED: [&str; 27] = [
    "docs/guides/accept-changes.md#change-the-endpoint",
    "docs/guides/add-existing-cluster.md#protect-machines-in-use",
    "docs/guides/add-extension.md",
    "docs/guides/add-volumes.md",
    "docs/guides/alerts.md",
    "docs/guides/cilium.md",
    "docs/guides/create-cluster.md",
    "docs/guides/grant-access.md",
    "docs/guides/init.md",
    "docs/guides/install.md",
    "docs/guides/own-cluster-down.md",
    "docs/guides/reboot-or-remove.md",
    "docs/guides/reclaim.md",
    "docs/guides/restrict-webhook.md",
    "docs/guides/rotate-cas.md#update-git",
    "docs/guides/sick-machine.md#free-a-full-disk",
    "docs/guides/troubleshooting.md",
    "docs/guides/troubleshooting.md#a-drain-is-blocked",
    "docs/guides/troubleshooting.md#failed-calling-webhook",
    "docs/guides/try-with-qemu.md",
    "docs/guides/validate.md",
    "docs/guides/web-page.md",
    "docs/reference/admission.md",
    "docs/reference/cli.md",
    "docs/reference/metrics.md",
    "docs/reference/runtime.md#traces",
    "docs/reference/security.md",
];

/// Returns the lines of a page that are not in a code block.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").step_by(2).flat_map(str::lines)
}

/// Returns the anchor of a heading, as GitHub creates it.
fn anchor(heading: &str) -> String {
    let mut anchor = heading.trim().to_lowercase().replace(' ', "-");
    anchor.retain(|sign| sign.is_alphanumeric() || "-_".contains(sign));
    anchor
}

/// Returns the targets of the links in a page, except those to other sites.
fn links(page: &str) -> impl Iterator<Item = &str> {
    let rests = prose(page).flat_map(|line| line.split("](").skip(1));
    let targets = rests.filter_map(|rest| Some(rest.split_once(')')?.0));
    targets.filter(|target| !target.contains("://"))
}

/// Returns the pages in the folder `docs` that a text names. A quoted heading after the path is returned as its anchor.
fn mentions(text: &str) -> Vec<String> {
    let is_part = |sign: char| sign.is_ascii_alphanumeric() || "-_./#".contains(sign);
    let mut found = Vec::new();
    for (at, _) in text.match_indices("docs/") {
        let rest = &text[at..];
        let (word, after) = rest.split_at(rest.find(|sign| !is_part(sign)).unwrap_or(rest.len()));
        let target = word.trim_end_matches('.');
        if text[..at].ends_with(is_part) || !target.contains(".md") {
            continue;
        }
        let quoted = after.strip_prefix(", \"").or(after.strip_prefix(", \\\""));
        found.push(match quoted.and_then(|rest| rest.split('"').next()) {
            Some(heading) => format!("{target}#{}", anchor(heading)),
            None => target.to_owned(),
        });
    }
    found
}

/// Whether the file and the heading of a link in `page` exist.
fn exists(page: &Path, target: &str) -> bool {
    let (path, wanted) = target.split_once('#').unwrap_or((target, ""));
    let file = match path {
        "" => page.to_owned(),
        path => page.with_file_name(path),
    };
    if wanted.is_empty() {
        return file.exists();
    }
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let mut headings = prose(&text).filter(|line| line.starts_with('#'));
    headings.any(|line| anchor(line.trim_start_matches('#')) == wanted)
}

#[test]
fn every_link_and_every_named_page_exists() -> Result<()> {
    let readme = workspace().join("README.md");
    let mut all = Vec::new();
    files(&workspace(), &mut all)?;
    let (mut count, mut broken) = (0, Vec::new());
    for file in all {
        // Binary files have no links.
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        let (base, targets) = if has_extension(&file, "md") {
            (&file, links(&text).map(str::to_owned).collect())
        } else {
            (&readme, mentions(&text))
        };
        count += targets.len();
        let missing = targets.iter().filter(|target| !exists(base, target));
        broken.extend(missing.map(|target| format!("{}: {target}", file.display())));
    }
    ensure!(count > 200, "only {count} links were found");
    ensure!(broken.is_empty(), "not found:\n{}", broken.join("\n"));
    Ok(())
}

#[test]
fn the_index_lists_every_page_and_released_paths_remain() -> Result<()> {
    let (root, index) = (workspace(), read("docs/README.md")?);
    let readme = root.join("README.md");
    for path in RELEASED {
        ensure!(exists(&readme, path), "a release names {path}");
    }
    let listed = links(&index).map(|path| root.join("docs").join(path));
    let others = ["README.md", "docs/README.md"];
    let listed: Vec<_> = listed.chain(others.map(|path| root.join(path))).collect();
    let mut missing = pages()?;
    missing.retain(|page| !listed.contains(page));
    ensure!(missing.is_empty(), "docs/README.md lacks {missing:?}");
    Ok(())
}

#[test]
fn a_missing_page_or_heading_is_noticed() {
    let readme = workspace().join("README.md");
    let text =
        r#"see docs/design.md. (docs/design.md, \"How Talos behaves\") example.com/docs/other.md"#;
    let found = mentions(text);
    assert_eq!(
        found,
        ["docs/design.md", "docs/design.md#how-talos-behaves"]
    );
    assert!(found.iter().all(|target| exists(&readme, target)));
    assert!(exists(&readme, "#limits"));
    assert!(!exists(&readme, "#no-such-heading"));
    assert!(!exists(&readme, "no-such-page.md"));
}
