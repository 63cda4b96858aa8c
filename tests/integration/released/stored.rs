//! An upgrade from each release. Its objects are written to etcd as they were recorded, so that they keep their UIDs, generations and field
//! managers. The current controller must open them whole and finish their work, with every call sent once [at-most-once]
//! [state-in-status], and without a new configuration for any machine [same-input-same-bytes].

use super::offline::{self, Restore};
use super::site::{Awaited, Header, Site, claims, keys_of, talos_client};
use super::versions::{VERSIONS, Version, test_each_version};
use super::{ceph, data, longhorn, names, snapshots};
use crate::common::ichor;
use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::future::try_join_all;
use ichor::runtime::clock;
use ichor_certs::serving::ServingSecret;
use ichor_core::cluster::dead_members;
use ichor_crds as crds;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ControlPlane, Controller, Kubectl, World, ensure_eq, eventually};
use ichor_simulator::{Bundle, StartMode};
use ichor_talos::{ApplyMode, UpgradeApi};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams};
use kube::core::GroupVersionKind;
use kube::{Api, Client};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Only the work of this version makes the controller report every released metric.
const WITH_ALL_CASES: &str = "0.4.0";

/// Opens the objects without machines and without a controller, which is fast enough for all
/// releases.
#[tokio::test]
async fn the_objects_of_every_release_open_whole() -> Result<()> {
    let (plane, _) = World::without_controller(ichor()).await?;
    let client = plane.client().await?;
    for commit in VERSIONS.iter().flat_map(|version| version.commits) {
        for file in recordings(commit)? {
            let text = std::fs::read_to_string(&file)?;
            let (_header, objects) = text.split_once('\n').context("no header")?;
            for line in with_sample_values(objects)?.lines() {
                let object: Value = serde_json::from_str(line)?;
                put(&plane, &object).await?;
                open(&client, &object).await.with_context(|| {
                    format!("{}: {} {}", file.display(), object["kind"], name(&object))
                })?;
            }
        }
    }
    plane.stop().await
}

/// Replaces each placeholder of a recording with a value that its field can hold.
pub(super) fn with_sample_values(text: &str) -> Result<String> {
    let mut pieces = text.split("${");
    let mut filled = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (placeholder, rest) = piece.split_once('}').context("an open placeholder")?;
        filled.push_str(match placeholder.rsplit('.').next() {
            Some("address") => "127.0.0.1",
            // This is valid both as Base64 and as a hexadecimal number.
            _ => "abcd",
        });
        filled.push_str(rest);
    }
    Ok(filled)
}

/// Returns the files with the clusters that a released commit has stored.
pub(super) fn recordings(commit: &str) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(data(&format!("stored/{commit}")))? {
        let path = entry?.path();
        if path
            .extension()
            .is_some_and(|extension| extension == "jsonl")
        {
            files.push(path);
        }
    }
    ensure!(!files.is_empty(), "{commit} has no recording");
    files.sort();
    Ok(files)
}

test_each_version!(work_continues);

/// Continues the work of all releases with this version.
async fn work_continues(version: &Version) -> Result<()> {
    let (plane, options) = World::exclusive(ichor()).await?;
    let claims = claims(&plane);
    let options = options
        .with_watching("1s", "1h")
        .with("--reclaim-overdue", "1h")
        .with("--operation-silence", "1s")
        .with("--backup-claims-dir", &claims.display().to_string());
    let mut clusters = Vec::new();
    for commit in version.commits {
        snapshots::copy_claim(&data(&format!("stored/{commit}")), &claims)?;
        for path in recordings(commit)? {
            let cluster = Box::pin(Cluster::restore(&plane, &path)).await;
            clusters.push(cluster.with_context(|| path.display().to_string())?);
        }
    }
    let machines = clusters.iter().flat_map(|it| it.header.machines.values());
    let sent = machines.filter(|machine| machine.is_sent).count();
    ensure!(sent >= version.sent_calls, "only {sent} calls are recorded");

    let controller = Controller::start(&plane, &options).await?;
    let finished = clusters.iter().map(async |cluster| {
        let finished = Box::pin(cluster.finish()).await;
        finished.with_context(|| cluster.header.cluster.clone())
    });
    let finished = try_join_all(finished).await;
    finished.map_err(|error| controller.explain(&error))?;
    for cluster in &clusters {
        cluster.check_calls()?;
    }
    if version.number != WITH_ALL_CASES {
        return Ok(());
    }
    // Connections to the webhook are counted when they end.
    drop(tokio::net::TcpStream::connect(options.webhook).await?);
    eventually("the released metrics", async || {
        let (_, metrics) = controller.get("/metrics").await?;
        names::check("metrics", &names::metrics(&metrics)).map(Some)
    })
    .await
}

/// A cluster as a release left it.
pub struct Cluster {
    pub(super) header: Header,
    pub(super) site: Site,
    pub(super) objects: Vec<Value>,
    pub(super) client: Client,
    pub(super) kubectl: Kubectl,
    /// The restore that the command line has begun.
    pub(super) offline: Option<Restore>,
}

impl Cluster {
    /// Starts the machines of a recording, stores its objects, and checks that they open.
    pub async fn restore(plane: &ControlPlane, file: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(file)?;
        let (header, objects) = text.split_once('\n').context("no header")?;
        let header: Header = serde_json::from_str(header)?;
        let keys = std::fs::read_to_string(keys_of(file)).ok();
        let keys = keys.as_deref().map(Bundle::parse).transpose()?;
        let site = Site::start(plane, &header, StartMode::Configured, keys).await?;
        let mut cluster = Self {
            objects: Vec::new(),
            client: plane.client().await?,
            kubectl: plane.kubectl(),
            offline: None,
            header,
            site,
        };
        cluster.restore_machines().await?;
        cluster.site.follow_cas().await?;
        if !cluster.header.longhorn.is_empty() {
            longhorn::restore(&cluster.site, &cluster.header.longhorn).await?;
        }
        if cluster.header.ceph {
            // The OSD of the rebooting machine is down, too.
            ceph::install(&cluster.site, ceph::DOWN_BEFORE + 1).await?;
        }
        let age = clock::now().as_second() - cluster.header.stopped.as_second();
        let age = SignedDuration::from_secs(age);
        if offline::state_of(file).exists() {
            cluster.offline = Some(Restore::open(&cluster.site, file, age)?);
        }
        for line in cluster.site.fill(objects).lines() {
            let mut object: Value = serde_json::from_str(line)?;
            move_times(&mut object, age);
            put(plane, &object).await?;
            let opened = open(&cluster.client, &object).await;
            opened.with_context(|| format!("{} {}", object["kind"], name(&object)))?;
            cluster.objects.push(object);
        }
        Ok(cluster)
    }

    async fn restore_machines(&self) -> Result<()> {
        let site = &self.site;
        let nodes = site.nodes().await?;
        let (dialer, admin) = talos_client(&site.fleet, &site.cluster)?;
        for (short, machine) in &self.header.machines {
            let node = site.node(short)?;
            site.registered(short).await?;
            let patch: Value = serde_json::from_str(&site.fill(&machine.node.to_string()))?;
            let how = PatchParams::default();
            // The first patch takes over the fields that it changes, and the second one restores their managers.
            for _ in 0..2 {
                nodes
                    .patch(node.name(), &how, &Patch::Merge(&patch))
                    .await?;
            }
            if machine.is_sent && machine.call.as_deref() == Some("ApplyConfiguration") {
                node.hold_api_server(true);
            }
            // The old API server still answers, so the trial would pass before the test has seen the hold.
            if machine.is_sent && self.header.awaits == Some(Awaited::Trial) {
                node.set_pod_network(false);
                let object = format!("node/{}", node.name());
                let wait = [
                    "wait",
                    &object,
                    "--for=condition=Ready=false",
                    "--timeout=4m",
                ];
                self.kubectl.run(&wait).await?;
            }
            if let Some(config) = &machine.config {
                node.edit_config(&site.fill(config))?;
            }
            if let Some(staged) = &machine.staged {
                let to = dialer.connect(node.address(), &admin).await?;
                let staged = site.fill(staged);
                let applied = to.apply_configuration(staged.as_bytes(), ApplyMode::Staged);
                applied.await?;
            }
            if let Some(image) = &machine.installed {
                let to = dialer.connect(node.address(), &admin).await?;
                let (tagged, _digest) = image.split_once('@').unwrap_or((image, ""));
                let pulled = to.pull_image(UpgradeApi::Lifecycle, tagged).await?;
                ensure_eq!(to.install(&pulled).await?.exit_code, 0);
            }
            if let Some(trouble) = machine.trouble {
                trouble.restore(site, short).await?;
            }
            node.forget_calls();
        }
        Ok(())
    }

    /// Checks that each object is still the stored one.
    pub async fn check_objects(&self) -> Result<()> {
        for object in &self.objects {
            open(&self.client, object)
                .await
                .with_context(|| name(object).to_owned())?;
        }
        Ok(())
    }
}

/// Checks that the current CRD prunes nothing, and that the current type loses nothing.
async fn open(client: &Client, stored: &Value) -> Result<()> {
    let served = json!(api(client, stored)?.get(name(stored)).await?);
    contains(&served, stored, "").context("the API server pruned a field")?;
    let kind = stored["kind"].as_str().unwrap_or_default();
    let round_trip = match kind {
        "Lease" => round_trip::<Lease>,
        "MachineReclaim" => round_trip::<crds::MachineReclaim>,
        "Secret" => round_trip::<Secret>,
        "TalosAccessRequest" => round_trip::<crds::TalosAccessRequest>,
        "TalosCluster" => round_trip::<crds::TalosCluster>,
        "TalosConfigPatch" => round_trip::<crds::TalosConfigPatch>,
        "TalosEtcdBackup" => round_trip::<crds::TalosEtcdBackup>,
        "TalosMachine" => round_trip::<crds::TalosMachine>,
        "TalosOperation" => round_trip::<crds::TalosOperation>,
        "TalosStorage" => round_trip::<crds::TalosStorage>,
        _ => bail!("the kind is unknown"),
    };
    let kept = without_migrated_forms(stored);
    contains(&round_trip(stored)?, &kept, "").context("the type lost a field")?;
    if name(stored) == "ichor-webhook-tls" {
        let secret: Secret = serde_json::from_value(served)?;
        let files = secret.data.into_iter().flatten();
        ServingSecret::from_data(&files.map(|(key, bytes)| (key, bytes.0)).collect())?;
    }
    Ok(())
}

/// Returns an object without the parts of its status that the migration may replace. The module `earlier` of `ichor-crds` tests those.
fn without_migrated_forms(stored: &Value) -> Value {
    let fields: &[&str] = match stored["kind"].as_str() {
        Some("TalosCluster") => &["conditions"],
        Some("TalosMachine") => &["conditions", "clusterSettings"],
        Some("TalosOperation") => &["conditions", "storageBaseline"],
        _ => &[],
    };
    let mut object = stored.clone();
    if let Some(Value::Object(status)) = object.get_mut("status") {
        status.retain(|field, _| !fields.contains(&field.as_str()));
        if let Some(Value::Array(entries)) = status.get_mut("machines") {
            for entry in entries.iter_mut().filter_map(Value::as_object_mut) {
                entry.remove("warned");
            }
        }
    }
    object
}

/// Returns access to the objects of the same kind as `object`.
pub fn api(client: &Client, object: &Value) -> Result<Api<DynamicObject>> {
    let kind = resource(object)?;
    Ok(Api::namespaced_with(client.clone(), NAMESPACE, &kind))
}

fn resource(object: &Value) -> Result<ApiResource> {
    let types: kube::core::TypeMeta = serde_json::from_value(object.clone())?;
    Ok(ApiResource::from_gvk(&GroupVersionKind::try_from(&types)?))
}

pub fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

/// Writes an object to the etcd of the test's control plane.
pub(super) async fn put(plane: &ControlPlane, object: &Value) -> Result<()> {
    let body = json!({"key": etcd_key(object)?, "value": STANDARD.encode(object.to_string())});
    call_etcd(plane, "put", &body).await
}

/// Deletes an object from that etcd, whatever its finalizers and admission would say.
pub(super) async fn erase(plane: &ControlPlane, object: &Value) -> Result<()> {
    call_etcd(plane, "deleterange", &json!({"key": etcd_key(object)?})).await
}

/// Returns the key of an object, in Base64.
fn etcd_key(object: &Value) -> Result<String> {
    let ApiResource { group, plural, .. } = resource(object)?;
    // Only the keys of custom resources contain their group.
    let folder = if group == crds::GROUP {
        format!("{group}/{plural}")
    } else {
        plural
    };
    let key = format!("/registry/{folder}/{NAMESPACE}/{}", name(object));
    Ok(STANDARD.encode(key))
}

async fn call_etcd(plane: &ControlPlane, method: &str, body: &Value) -> Result<()> {
    let flags = std::fs::read_to_string(format!("/proc/{}/cmdline", plane.api_server()?))?;
    let mut flags = flags.split('\0');
    let etcd = flags.find_map(|flag| flag.strip_prefix("--etcd-servers=http://"));
    let body = body.to_string();
    let request = format!(
        "POST /v3/kv/{method} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = tokio::net::TcpStream::connect(etcd.context("no etcd")?).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    ensure!(answer.starts_with("HTTP/1.1 200"), "etcd answered {answer}");
    Ok(())
}

/// Moves every time in `value`, and keeps its fraction of a second.
pub fn move_times(value: &mut Value, by: SignedDuration) {
    match value {
        Value::String(text) => {
            if let (Ok(time), Some(rest)) = (text.parse::<Timestamp>(), text.get(19..)) {
                *text = format!("{}{rest}", (time + by).strftime("%Y-%m-%dT%H:%M:%S"));
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| move_times(item, by)),
        Value::Object(fields) => fields.values_mut().for_each(|it| move_times(it, by)),
        _ => {}
    }
}

fn round_trip<K: DeserializeOwned + Serialize>(object: &Value) -> Result<Value> {
    Ok(serde_json::to_value(K::deserialize(object)?)?)
}

/// Fails unless `now` has every field of `stored` with the same value. It may have new defaults.
fn contains(now: &Value, stored: &Value, path: &str) -> Result<()> {
    match (now, stored) {
        (Value::Object(_), Value::Object(fields)) => fields
            .iter()
            .try_for_each(|(key, field)| contains(&now[key], field, &format!("{path}.{key}"))),
        (Value::Array(now), Value::Array(items)) if now.len() == items.len() => {
            let mut pairs = now.iter().zip(items);
            pairs.try_for_each(|(now, item)| contains(now, item, &format!("{path}[]")))
        }
        _ if now == stored => Ok(()),
        _ => bail!("{path} is {now}, not {stored}"),
    }
}

/// The Lease has its requests in an annotation, which a round trip of its type does not decode.
#[test]
fn a_request_from_git_that_a_release_has_listed_is_still_known() -> Result<()> {
    let text = std::fs::read_to_string(data("stored/6c0c1eae/paused.jsonl"))?;
    let line_with = |words: &'static str| {
        text.lines()
            .find(|line| line.contains(words))
            .context(words)
    };
    let lease: Lease = serde_json::from_str(line_with(ichor_core::git::repeats::LEASE)?)?;
    let request: crds::TalosOperation =
        serde_json::from_str(line_with(r#""kind":"TalosOperation""#)?)?;
    ensure!(ichor_core::git::repeats::is_recorded(
        &lease,
        "paused-6c0c1eae",
        &request.spec
    ));
    Ok(())
}

/// The condition has the members as JSON in its message, from which they are migrated.
#[test]
fn a_dead_member_that_a_release_has_reported_is_still_known() -> Result<()> {
    let text = std::fs::read_to_string(data("stored/c0df6efe/dead.jsonl"))?;
    let text = with_sample_values(&text)?;
    let line = text
        .lines()
        .find(|line| line.contains(r#""kind":"TalosCluster""#));
    let cluster: crds::TalosCluster = serde_json::from_str(line.context("no cluster")?)?;
    let dead = dead_members::of(&cluster).context("no dead members")?;
    let names: Vec<&str> = dead.members.iter().map(|member| &*member.name).collect();
    ensure_eq!(names, ["dead-c0df6efe-cp3"]);
    ensure_eq!(dead.voters, 3);
    Ok(())
}
