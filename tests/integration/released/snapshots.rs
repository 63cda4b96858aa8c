//! The snapshots that releases have stored. `stored` restores them with the controller, and this file opens them with the command line.

use super::data;
use super::site::{Site, keys_of};
use crate::common::ichor;
use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ichor_ground::ensure_eq;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::PostParams;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;
use walkdir::WalkDir;

/// The claim of the backup in `scenario.yaml`. It is a folder beside the recordings.
pub const CLAIM: &str = "snapshots";
/// A ConfigMap that is created only while a release is recorded. So a test finds it only after a restore.
const MARKER: &str = "in-the-snapshot";

#[test]
fn a_released_snapshot_and_its_objects_open_without_a_cluster() -> Result<()> {
    let kinds = "TalosCluster TalosEtcdBackup TalosMachine TalosMachine";
    // A rotated cluster also needs the Secret with its new CAs.
    for (release, case, secrets) in [
        ("904dacf5", "restore", "Secret"),
        ("d0b98f3f", "restore", "Secret"),
        ("d0b98f3f", "rotated", "Secret Secret"),
    ] {
        let opened = open(release, case, &format!("{secrets} {kinds}"));
        opened.with_context(|| format!("{case} of {release}"))?;
    }
    Ok(())
}

/// Downloads the snapshot of a recording, which must come with objects of the `wanted` kinds.
fn open(release: &str, case: &str, wanted: &str) -> Result<()> {
    let recording = data(&format!("stored/{release}/{case}.jsonl"));
    let store = store(&recording, &format!("{case}-{release}"));
    let folder = TempDir::new()?;
    std::fs::write(folder.path().join("key.txt"), identity()?)?;
    let output = Command::new(ichor())
        .current_dir(folder.path())
        .args(["backup", "download", "--identity=key.txt"])
        .args(["--file=etcd.snapshot", "--objects=objects.json", "--from"])
        .arg(&store)
        .output()?;
    ensure!(output.status.success(), "{output:?}");

    let snapshot = std::fs::read(folder.path().join("etcd.snapshot"))?;
    let key = format!("/registry/configmaps/default/{MARKER}");
    ensure!(String::from_utf8_lossy(&snapshot).contains(&key));
    let objects: Value =
        serde_json::from_slice(&std::fs::read(folder.path().join("objects.json"))?)?;
    let items = objects["items"].as_array().context("a list")?;
    let mut kinds: Vec<_> = items.iter().filter_map(|it| it["kind"].as_str()).collect();
    kinds.sort_unstable();
    ensure_eq!(kinds.join(" "), wanted);
    let mut bundles = Vec::new();
    for encoded in items.iter().filter_map(|it| it["data"]["bundle"].as_str()) {
        bundles.push(String::from_utf8(STANDARD.decode(encoded)?)?);
    }
    let original = std::fs::read_to_string(keys_of(&recording))?;
    let [bundle, rotation] = bundles.as_slice() else {
        ensure!(bundles == [original], "the bundle has changed");
        return Ok(());
    };
    // The bundle gets the two rotated CAs, and keeps all other values.
    let rotation: Value = serde_saphyr::from_str(rotation)?;
    let mut expected: Value = serde_saphyr::from_str(&original)?;
    for ca in ["os", "k8s"] {
        expected["certs"][ca] = rotation["certs"][ca].clone();
    }
    ensure!(serde_saphyr::from_str::<Value>(bundle)? == expected);
    Ok(())
}

/// Returns the age identity of all recorded snapshots, from the Secret of the first one.
pub fn identity() -> Result<Vec<u8>> {
    let recording = data("stored/904dacf5/restore.jsonl");
    for line in std::fs::read_to_string(&recording)?.lines() {
        let object: Value = serde_json::from_str(line)?;
        if let Some(identity) = object["data"]["identity"].as_str() {
            return Ok(STANDARD.decode(identity)?);
        }
    }
    bail!("{} has no identity", recording.display())
}

/// Returns the folder with the snapshots of a recorded cluster.
pub fn store(recording: &Path, cluster: &str) -> PathBuf {
    recording.with_file_name(CLAIM).join(cluster)
}

/// Returns the name of the snapshot in a store that has one.
pub fn only_snapshot(store: &Path) -> Result<String> {
    for file in std::fs::read_dir(store)? {
        let name = file?.file_name().to_string_lossy().into_owned();
        if name.contains(".snap") {
            return Ok(name);
        }
    }
    bail!("{} has no snapshot", store.display())
}

/// Copies the claim of a release, if it has one, so that the controller cannot change the recording.
pub fn copy_claim(release: &Path, claims: &Path) -> Result<()> {
    let claim = release.join(CLAIM);
    if !claim.exists() {
        return Ok(());
    }
    copy_folder(&claim, &claims.join(CLAIM))
}

/// Copies a folder without the files that would keep it out of Git.
pub fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    for entry in WalkDir::new(from) {
        let entry = entry?;
        let copy = to.join(entry.path().strip_prefix(from)?);
        if entry.file_type().is_dir() {
            std::fs::create_dir_all(copy)?;
        } else if entry.file_name() != ".gitignore" {
            std::fs::copy(entry.path(), copy)?;
        }
    }
    Ok(())
}

pub async fn create_marker(site: &Site) -> Result<()> {
    let marker = json!({"metadata": {"name": MARKER}, "data": {"cluster": site.cluster}});
    let marker = serde_json::from_value(marker)?;
    config_maps(site)
        .await?
        .create(&PostParams::default(), &marker)
        .await?;
    Ok(())
}

pub async fn check_marker(site: &Site) -> Result<()> {
    let marker = config_maps(site).await?.get(MARKER).await;
    let marker = marker.context("etcd lacks the content of the snapshot")?;
    ensure_eq!(json!(marker.data), json!({"cluster": site.cluster}));
    Ok(())
}

async fn config_maps(site: &Site) -> Result<Api<ConfigMap>> {
    Ok(Api::namespaced(site.kubernetes().await?, "default"))
}
