//! Today's admission accepts the objects of every release [old-defects-may-stay]: when they are restored from a backup of the namespace,
//! when a person edits another field, and when they come back from an export.

use super::data;
use super::site::{Header, Site};
use super::stored::{api, erase, move_times, name, put, recordings, with_sample_values};
use super::versions::VERSIONS;
use crate::common::ichor;
use anyhow::{Context as _, Result, bail, ensure};
use ichor::actions::cluster::export::Declared;
use ichor::runtime::clock;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::wait::within;
use ichor_ground::{ControlPlane, Controller, World};
use ichor_simulator::StartMode;
use k8s_openapi::jiff::SignedDuration;
use kube::Client;
use kube::api::{DynamicObject, Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

/// The order of a restore. Each object comes after those that it refers to.
const KINDS: [&str; 9] = [
    "Secret",
    "TalosCluster",
    "TalosMachine",
    "TalosConfigPatch",
    "TalosStorage",
    "TalosEtcdBackup",
    "TalosOperation",
    "MachineReclaim",
    "TalosAccessRequest",
];

/// The recordings with patches that a new request may not have. The files of `ichor cluster export` are new requests, so only their
/// other objects are created.
const FAULTY: [&str; 2] = ["harmful.jsonl", "withdrawn.jsonl"];

/// How long a refused request is repeated. The webhook's caches may still have objects that the test has replaced in etcd.
const CATCH_UP: Duration = Duration::from_secs(10);

#[tokio::test]
async fn the_objects_of_every_release_can_be_restored_and_edited() -> Result<()> {
    let (plane, mut options) = World::without_controller(ichor()).await?;
    // The objects must not be reconciled, because their machines do not run.
    options.role = "webhook";
    options.flags = vec![
        "--allow-local-addresses".to_owned(),
        "--log-format=text".to_owned(),
    ];
    let _webhook = Controller::start(&plane, &options).await?;
    // The author of an access request may not decide it, so the test acts as another administrator.
    let other_admin = plane.kubectl_as("bob", &["system:masters"])?;
    let client = ichor_ground::control_plane::client(other_admin.kubeconfig()).await?;
    // This site only provides keys and an endpoint.
    let text = std::fs::read_to_string(data("stored/92ed3e6/reboot.jsonl"))?;
    let site = Site::start(&plane, &header(&text)?, StartMode::Configured, None).await?;

    let mut known_specs = BTreeSet::new();
    let mut refusals = Vec::new();
    for version in VERSIONS.iter().rev() {
        for commit in version.commits {
            for (index, file) in recordings(commit)?.iter().enumerate() {
                let recording = Recording::parse(&std::fs::read_to_string(file)?, &site)?;
                // Most releases have stored the same specs, and admission of all copies would take minutes.
                let is_whole = version.is_newest() || index == 0;
                let mut selected = Vec::new();
                for object in &recording.objects {
                    let is_new = known_specs.insert(recording.describe_spec(object));
                    if object["kind"] != "Secret" && (is_new || is_whole) {
                        selected.push(object);
                    }
                }
                if selected.is_empty() {
                    continue;
                }
                let mut result = recording.restore_and_edit(&plane, &client, &selected).await;
                let is_faulty = FAULTY.iter().any(|case| file.ends_with(case));
                if result.is_ok() && version.is_newest() {
                    result = recording
                        .export_and_create(&plane, &client, is_faulty)
                        .await;
                }
                if let Err(error) = result {
                    refusals.push(format!("{}: {error:#}", file.display()));
                }
                recording.erase(&plane).await?;
            }
        }
    }
    ensure!(refusals.is_empty(), "{}", refusals.join("\n"));
    Ok(())
}

fn header(recording: &str) -> Result<Header> {
    let line = recording.lines().next().context("no header")?;
    Ok(serde_json::from_str(line)?)
}

/// The objects of a recorded cluster, in the order of a restore.
struct Recording {
    cluster: String,
    objects: Vec<Value>,
}

impl Recording {
    fn parse(text: &str, site: &Site) -> Result<Self> {
        let header = header(text)?;
        let (_, lines) = text.split_once('\n').context("no objects")?;
        let mut lines = lines.to_owned();
        for (short, number) in header.machines.keys().zip(1..) {
            let placeholder = format!("${{{short}.address}}");
            lines = lines.replace(&placeholder, &format!("127.0.1.{number}"));
        }
        let age = SignedDuration::from_secs(clock::now().as_second() - header.stopped.as_second());
        let mut objects = Vec::new();
        for line in with_sample_values(&site.fill(&lines))?.lines() {
            let mut object: Value = serde_json::from_str(line)?;
            move_times(&mut object, age);
            // The running webhook has its own certificate.
            if object["kind"] != "Lease" && name(&object) != "ichor-webhook-tls" {
                objects.push(object);
            }
        }
        objects.sort_by_key(|object| KINDS.iter().position(|kind| object["kind"] == *kind));
        Ok(Self {
            cluster: header.cluster,
            objects,
        })
    }

    /// Returns the kind and the spec of an object, without the values that differ in each recording.
    fn describe_spec(&self, object: &Value) -> String {
        let mut spec = object["spec"].clone();
        for path in ["/identity", "/maintenanceFingerprint"] {
            spec.pointer_mut(path).map(Value::take);
        }
        format!("{} {spec}", object["kind"]).replace(&self.cluster, "")
    }

    /// Restores the `selected` objects through admission, and then edits them as they were stored.
    async fn restore_and_edit(
        &self,
        plane: &ControlPlane,
        client: &Client,
        selected: &[&Value],
    ) -> Result<()> {
        for object in &self.objects {
            if selected.contains(&object) {
                create(client, "the restore", &as_backed_up(object)).await?;
            } else {
                put(plane, object).await?;
            }
        }
        for object in selected {
            put(plane, object).await?;
        }
        for object in selected {
            edit(client, object).await?;
        }
        Ok(())
    }

    /// Replaces the stored objects with the manifests that `ichor cluster export` writes for them.
    async fn export_and_create(
        &self,
        plane: &ControlPlane,
        client: &Client,
        has_faulty_patches: bool,
    ) -> Result<()> {
        let mut exported = Declared::list(client, NAMESPACE, &self.cluster).await?;
        exported.retain(|it| !has_faulty_patches || it.resource.kind != "TalosConfigPatch");
        ensure!(!exported.is_empty(), "the export has no object");
        for object in self.objects.iter().filter(|it| it["kind"] != "Secret") {
            erase(plane, object).await?;
        }
        for declared in exported {
            let manifest: Value = serde_saphyr::from_str(&declared.text)?;
            create(client, "the export", &manifest).await?;
        }
        Ok(())
    }

    async fn erase(&self, plane: &ControlPlane) -> Result<()> {
        for object in &self.objects {
            erase(plane, object).await?;
        }
        Ok(())
    }
}

/// Returns an object as a backup tool creates it again: with its labels and annotations, and without what the API server has added.
fn as_backed_up(stored: &Value) -> Value {
    let mut object = stored.clone();
    if let Some(metadata) = object["metadata"].as_object_mut() {
        metadata.retain(|key, _| ["name", "namespace", "labels", "annotations"].contains(&&**key));
    }
    // A wipe can be confirmed only after an inspection, so a restored reclaim must come without its consent.
    if let Some(spec) = object["spec"].as_object_mut() {
        spec.remove("confirmUUID");
    }
    object
}

async fn create(client: &Client, source: &str, object: &Value) -> Result<()> {
    let objects = api(client, object)?;
    let manifest: DynamicObject = serde_json::from_value(object.clone())?;
    let how = PostParams {
        field_manager: Some("kubectl-create".to_owned()),
        ..PostParams::default()
    };
    let what = format!("{source} of {} {}", object["kind"], name(object));
    within(CATCH_UP, &what, async || {
        objects.create(&how, &manifest).await?;
        Ok(Some(()))
    })
    .await
}

/// Changes a field of the spec that has nothing to do with the others.
async fn edit(client: &Client, stored: &Value) -> Result<()> {
    let spec = &stored["spec"];
    let change = match stored["kind"].as_str().unwrap_or_default() {
        // After its inspection, only the consent can be added to a reclaim.
        "MachineReclaim" if spec["confirmUUID"].is_string() => return Ok(()),
        "MachineReclaim" => {
            json!({"confirmUUID": stored["status"]["inspection"]["identity"]["uuid"]})
        }
        "TalosAccessRequest" => json!({"approval": "Denied"}),
        "TalosCluster" => json!({"drain": {"timeout": "17m"}}),
        "TalosConfigPatch" => {
            json!({"priority": spec["priority"].as_i64().unwrap_or_default() + 1})
        }
        "TalosEtcdBackup" => json!({"schedule": "45 4 1 1 *"}),
        "TalosMachine" => json!({"upgradeHold": "its disk is replaced"}),
        "TalosOperation" => json!({"paused": false}),
        "TalosStorage" => {
            let mut volumes = spec["volumes"].clone();
            volumes[0]["minSize"] = json!("17GiB");
            json!({"volumes": volumes})
        }
        kind => bail!("no edit of a {kind} is known"),
    };
    let objects = api(client, stored)?;
    let patch = Patch::Merge(json!({"spec": change}));
    let how = PatchParams::default().dry_run();
    let what = format!("the edit of {} {}", stored["kind"], name(stored));
    within(CATCH_UP, &what, async || {
        let edited = json!(objects.patch(name(stored), &how, &patch).await?);
        // Otherwise, admission has seen the restored object, which has no status.
        ensure!(edited["metadata"]["uid"] == stored["metadata"]["uid"]);
        ensure!(
            edited["metadata"]["generation"] != stored["metadata"]["generation"],
            "the edit changes nothing"
        );
        Ok(Some(()))
    })
    .await
}
