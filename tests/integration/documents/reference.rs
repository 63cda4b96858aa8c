//! Compares the written lists of reasons, limits and versions with the code.

use super::read;
use anyhow::{Context as _, Result, ensure};
use ichor_core::common::version::Minor;
use ichor_core::setup::discovery::Reason;
use ichor_crds::conditions::{self, machine, reclaim};

const REASONS: &str = "docs/guides/condition-reasons.md";

/// Returns the cells of all rows of the tables in a text, without the headers.
fn rows(text: &str) -> impl Iterator<Item = Vec<&str>> {
    let blocks = text.split("\n\n").map(str::trim);
    let tables = blocks.filter(|block| block.starts_with("| "));
    let rows = tables.flat_map(|table| table.lines().skip(2));
    rows.map(|row| row.trim_matches(['|', ' ']).split(" | ").collect())
}

/// Returns the values of the string constants in a source.
fn constants(source: &str) -> Vec<&str> {
    let lines = source.lines().filter(|line| line.contains("pub const "));
    lines.filter_map(|line| line.split('"').nth(1)).collect()
}

/// Whether a row in the section with this heading begins with the reason.
fn has_entry(page: &str, heading: &str, reason: &str) -> bool {
    let section = page.split(&format!("\n## {heading}\n")).nth(1);
    let section = section.and_then(|rest| rest.split("\n## ").next());
    let quoted = format!("`{reason}`");
    rows(section.unwrap_or_default()).any(|cells| cells[0].contains(&quoted))
}

#[test]
fn every_reason_has_an_entry() -> Result<()> {
    let (page, source) = (read(REASONS)?, read("crds/src/conditions.rs")?);
    // Patches and storages use constants of the other kinds.
    let borrowed = vec![
        conditions::READY,
        conditions::WAITING,
        conditions::FAILED,
        machine::EXISTING_CLUSTER,
        machine::NOT_RUNNING,
        reclaim::UNREACHABLE,
    ];
    let mut wanted = vec![
        ("TalosConfigPatch and TalosStorage", borrowed),
        ("Events", Reason::ALL.map(Reason::as_str).to_vec()),
    ];
    for module in source.split("\npub mod ").skip(1) {
        let heading = match module.split(' ').next().unwrap_or_default() {
            "access" => "TalosAccessRequest",
            "backup" => "TalosEtcdBackup",
            "change" => "The condition ChangeFailed",
            "cluster" => "TalosCluster",
            "controller" => "The condition ControllerWarning",
            "health" => "The condition Healthy",
            "machine" | "restart" | "volume" => "TalosMachine",
            "operation" => "TalosOperation",
            "reclaim" => "MachineReclaim",
            "storage" => "TalosConfigPatch and TalosStorage",
            other => anyhow::bail!("name the section of {REASONS} for the module {other} here"),
        };
        wanted.push((heading, constants(module)));
    }
    let (mut count, mut missing) = (0, Vec::new());
    for (heading, mut reasons) in wanted {
        count += reasons.len();
        reasons
            .retain(|one| !has_entry(&page, heading, one) && !has_entry(&page, "Any object", one));
        missing.extend(reasons.iter().map(|one| format!("{heading}: {one}")));
    }
    ensure!(count > 80, "only {count} reasons were found");
    ensure!(missing.is_empty(), "{REASONS} lacks {missing:?}");
    Ok(())
}

#[test]
fn every_phase_of_a_reclaim_is_explained() -> Result<()> {
    let page = read("docs/guides/reclaim.md")?;
    let crd: serde_json::Value = serde_saphyr::from_str(&read("crds/yaml/machinereclaims.yaml")?)?;
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let phases = schema["properties"]["status"]["properties"]["phase"]["enum"].as_array();
    let phases = phases.context("the CRD has no phases")?;
    for phase in phases.iter().filter_map(serde_json::Value::as_str) {
        ensure!(has_entry(&page, "Phases", phase), "{phase} is missing");
    }
    Ok(())
}

#[test]
fn every_limit_is_that_of_its_constant() -> Result<()> {
    let page = read("docs/reference/limits.md")?;
    ensure!(rows(&page).count() > 10, "the table was not found");
    for cells in rows(&page) {
        let [limit, value, effect] = cells[..] else {
            anyhow::bail!("a row needs three cells: {cells:?}");
        };
        let comment = effect.trim_end_matches("` -->").split_once("<!-- `");
        let names = comment.and_then(|(_, constant)| constant.split_once("` in `"));
        let (name, file) = names.with_context(|| format!("{limit}: no constant"))?;
        let source = read(file)?;
        let definition = source.split(&format!("const {name}: ")).nth(1);
        let found = definition.and_then(|rest| rest.split(['=', ';']).nth(1));
        let found = found.with_context(|| format!("{file} has no {name}"))?;
        let found = found.trim().replace('_', "").replace("<< 20", "MiB");
        ensure!(found == value.replace(',', ""), "{limit}: it is {found}");
    }
    Ok(())
}

#[test]
fn the_supported_versions_are_those_of_the_code_and_the_chart() -> Result<()> {
    let page = read("docs/reference/versions.md")?;
    let all = (0..100).map(|minor| Minor::new(1, minor));
    let want = all.filter(|talos| talos.is_known_talos()).map(|talos| {
        let (oldest, newest) = talos.kubernetes();
        format!("{talos}: {oldest} to {newest}")
    });
    let want: Vec<String> = want.collect();
    let found: Vec<String> = rows(&page).map(|cells| cells.join(": ")).collect();
    ensure!(found == want, "the table must be {want:?}");

    let chart = read("manifests/chart/Chart.yaml")?;
    let oldest = chart.split("kubeVersion: \">=").nth(1);
    let oldest = oldest.and_then(|rest| rest.split(".0-0").next());
    let sentence = format!("Kubernetes {} or later", oldest.context("no kubeVersion")?);
    ensure!(page.contains(&sentence), "the page must say: {sentence}");
    Ok(())
}
