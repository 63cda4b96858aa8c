//! Tests the scripts that pack a release and report on it.

use anyhow::{Context as _, Result, ensure};
use ichor_ground::{ensure_eq, paths};
use serde_json::Value;
use std::process::Command;

fn run(script: &str, arguments: &[&str]) -> Result<Vec<u8>> {
    let script = paths::workspace().join("scripts").join(script);
    let output = Command::new(script).args(arguments).output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(output.stdout)
}

#[test]
fn an_image_has_the_full_name_by_which_the_kubelet_finds_it() -> Result<()> {
    let root = tempfile::tempdir()?;
    std::fs::write(root.path().join("ichor"), "")?;
    let platform = format!("amd64={}", root.path().display());
    for (name, full_name) in [
        ("ichor:v1.0", "docker.io/library/ichor:v1.0"),
        ("you/ichor:v1.0", "docker.io/you/ichor:v1.0"),
        ("docker.io/ichor:v1.0", "docker.io/library/ichor:v1.0"),
        ("index.docker.io/you/ichor:v1.0", "docker.io/you/ichor:v1.0"),
        ("localhost/ichor:v1.0", "localhost/ichor:v1.0"),
        ("nas:5000/ichor:v1.0", "nas:5000/ichor:v1.0"),
        ("ghcr.io/you/ichor:v1.0", "ghcr.io/you/ichor:v1.0"),
    ] {
        let archive = run("image", &[name, "/ichor", &platform])?;
        let mut archive = tar::Archive::new(&archive[..]);
        let mut entries = archive.entries()?.flatten();
        let index = entries.find(|entry| *entry.path_bytes() == *b"index.json");
        let index: Value = serde_json::from_reader(index.context("no index")?)?;
        let annotations = &index["manifests"][0]["annotations"];
        ensure_eq!(annotations["io.containerd.image.name"], full_name);
        ensure_eq!(annotations["org.opencontainers.image.ref.name"], "v1.0");
    }
    Ok(())
}

#[test]
fn a_conformance_test_that_skips_itself_does_not_count_as_passed() -> Result<()> {
    let skipped = "skipped on this cluster: audit annotations: why\nskipped on this cluster: the test of an upgrade: why\n";
    let log = tempfile::NamedTempFile::new()?;
    std::fs::write(
        &log,
        format!("{skipped}test result: FAILED. 3 passed; 1 failed; 0 ignored\n"),
    )?;
    let summary = run("conformance-summary", &[&log.path().to_string_lossy()])?;
    ensure_eq!(
        String::from_utf8(summary)?,
        format!("{skipped}2 passed, 1 failed, 1 skipped\n")
    );
    Ok(())
}
