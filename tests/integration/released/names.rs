//! The released commands, flags, environment variables, chart values, routes and metrics still exist. Each line of a file in `names/` is a
//! name, a colon, and what belongs to it.

use super::data;
use super::versions::Version;
use crate::common::{ichor, world};
use anyhow::{Context as _, Result, ensure};
use axum::body::Body;
use ichor_ground::ensure_eq;
use ichor_ground::paths::workspace;
use ichor_webhook::{Caches, LiveCluster, Metrics, Settings, WebhookState, router};
use prometheus_client::registry::Registry;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use tower::ServiceExt as _;

pub type Names = BTreeMap<String, BTreeSet<String>>;

#[test]
fn released_commands_and_flags_exist() -> Result<()> {
    check("commands", &commands(ichor())?)
}

#[test]
fn released_chart_values_exist() -> Result<()> {
    check("values", &values(&workspace())?)
}

#[tokio::test]
async fn released_routes_exist() -> Result<()> {
    let world = world().await?;
    let live = Arc::new(LiveCluster::new(world.plane.client().await?));
    let webhook = router(WebhookState::new(
        Settings::new("ichor-system"),
        live.clone(),
        live,
        Caches::default(),
        Metrics::register(&mut Registry::default()),
    ));
    let mut today = read("routes")?;
    for (path, methods) in &mut today {
        let request = http::Request::post(path).body(Body::empty())?;
        let posted = webhook.clone().oneshot(request).await?.status().as_u16();
        let (got, _) = world.controller.get(path).await?;
        methods.retain(|method| ![404, 405].contains(if method == "GET" { &got } else { &posted }));
    }
    check("routes", &today)
}

/// With the version of a release, the image would have the same tag, and `helm upgrade` would replace no Pod.
#[test]
fn program_chart_and_image_have_one_version_that_no_release_had() -> Result<()> {
    let version = version(ichor())?;
    let text = |file: &str| std::fs::read_to_string(workspace().join(file));
    let chart: Value = serde_saphyr::from_str(&text("manifests/chart/Chart.yaml")?)?;
    ensure_eq!(chart["version"], version);
    ensure_eq!(chart["appVersion"], format!("v{version}"));
    // Without a tag, the chart uses its appVersion.
    let values: Value = serde_saphyr::from_str(&text("manifests/chart/values.yaml")?)?;
    ensure_eq!(values["image"]["tag"], "");
    let image = format!("ichor:v{version}");
    let base = text("manifests/base/deployment.yaml")?;
    let mut words = base.split_whitespace();
    ensure!(words.any(|word| word == image), "the base lacks {image}");
    ensure!(
        Version::find(&version).is_none(),
        "{version} is released: raise the version"
    );
    Ok(())
}

/// Fails if `today` lacks something in a file.
pub fn check(file: &str, today: &Names) -> Result<()> {
    let released = read(file)?;
    ensure!(!released.is_empty(), "no {file} are listed");
    let mut gone = Vec::new();
    for (name, parts) in released {
        match today.get(&name) {
            Some(now) => gone.extend(parts.difference(now).map(|part| format!("{name}: {part}"))),
            None => gone.push(name),
        }
    }
    ensure!(gone.is_empty(), "released {file} are gone: {gone:#?}");
    Ok(())
}

/// Adds names to a file.
pub fn add(file: &str, names: Names) -> Result<()> {
    let mut all = read(file)?;
    for (name, parts) in names {
        all.entry(name).or_default().extend(parts);
    }
    let lines = all.into_iter().map(|(name, parts)| {
        let words: Vec<_> = std::iter::once(name + ":").chain(parts).collect();
        words.join(" ") + "\n"
    });
    let path = data(&format!("names/{file}.txt"));
    Ok(std::fs::write(path, lines.collect::<String>())?)
}

/// Reads a file.
fn read(file: &str) -> Result<Names> {
    let text = std::fs::read_to_string(data(&format!("names/{file}.txt")))?;
    let lines = text.lines().map(|line| {
        let (name, parts) = line.split_once(':').with_context(|| line.to_owned())?;
        let parts = parts.split_whitespace().map(str::to_owned);
        Ok((name.to_owned(), parts.collect()))
    });
    lines.collect()
}

/// Returns the version that a program prints.
fn version(program: &Path) -> Result<String> {
    let said = String::from_utf8(Command::new(program).arg("--version").output()?.stdout)?;
    let version = said.split_whitespace().last().context("no version")?;
    Ok(version.to_owned())
}

/// Returns the commands of a program, each with the flags, aliases and environment variables in its help.
pub fn commands(program: &Path) -> Result<Names> {
    let programs = ["ichor", "kubectl-ichor", "kubectl-create-machinereclaim"];
    let mut left: BTreeSet<String> = read("commands")?.into_keys().collect();
    left.extend(programs.map(str::to_owned));
    let mut found = Names::new();
    while let Some(command) = left.pop_first() {
        let mut words = command.split(' ');
        let mut run = Command::new(program);
        run.arg0(words.next().unwrap_or_default());
        let output = run.args(words).arg("--help").output()?;
        if !output.status.success() {
            continue;
        }
        let help = String::from_utf8(output.stdout)?;
        let listed = help.lines().skip_while(|line| *line != "Commands:");
        let listed = listed.take_while(|line| !line.is_empty());
        let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        // The plugin has the same commands as the program.
        let names = names.filter(|name| !["", "help"].contains(name) && command != programs[1]);
        left.extend(names.map(|name| format!("{command} {name}")));
        found.insert(command, flags(&help));
    }
    Ok(found)
}

fn flags(help: &str) -> BTreeSet<String> {
    let mut flags = Vec::new();
    for line in help.lines() {
        if line.starts_with("  -") || line.starts_with("      --") {
            let words = line.split_whitespace();
            flags.extend(words.take_while(|word| word.starts_with('-')));
        }
    }
    for note in help.split('[').filter_map(|rest| rest.split(']').next()) {
        if note.starts_with("alias") || note.starts_with("env:") {
            let names = note.split('=').next().unwrap_or_default();
            flags.extend(names.split_whitespace().skip(1));
        }
    }
    let names = flags
        .iter()
        .filter_map(|flag| flag.split([',', '[', '=', '.']).next());
    names.map(str::to_owned).collect()
}

/// Returns the objects in the schema of the chart in a checkout, each with its keys. The schema rejects other keys.
pub fn values(tree: &Path) -> Result<Names> {
    let schema = std::fs::read(tree.join("manifests/chart/values.schema.json"))?;
    let schema: Value = serde_json::from_slice(&schema)?;
    let (mut left, mut found) = (vec![(".Values".to_owned(), &schema)], Names::new());
    while let Some((path, node)) = left.pop() {
        let target = node["$ref"].as_str().and_then(|to| to.strip_prefix('#'));
        let node = target.and_then(|to| schema.pointer(to)).unwrap_or(node);
        if let Some(keys) = node["properties"].as_object() {
            left.extend(keys.iter().map(|(key, it)| (format!("{path}.{key}"), it)));
            found.insert(path, keys.keys().cloned().collect());
        } else if let Some(items) = node.get("items") {
            left.push((path + "[]", items));
        }
    }
    Ok(found)
}

/// Returns the samples in the text that Prometheus scrapes, each with its labels.
pub fn metrics(text: &str) -> Names {
    let mut found = Names::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let (name, rest) = line.split_once(['{', ' ']).unwrap_or((line, ""));
        let labels = rest.split("\",").filter_map(|pair| pair.split_once("=\""));
        let labels = labels.map(|(label, _)| label.to_owned());
        found.entry(name.to_owned()).or_default().extend(labels);
    }
    // These have samples only after an error or a rotation. Other tests have their names.
    found.remove("workqueue_retries_total");
    found.remove("ichor_serving_certificate_rotations_total");
    found
}
