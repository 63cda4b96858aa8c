//! Records a release: its names, and what its controller stores for `scenario.yaml`.

use super::finish::changes;
use super::offline::Restore;
use super::site::{Awaited, Header, Machine, Site, generate_lasting_keys, keys_of};
use super::stored::{api, name};
use super::troubles::Trouble;
use super::{ceph, data, longhorn, names, snapshots};
use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use ichor::runtime::clock;
use ichor_core::git::repeats::Harm;
use ichor_ground::controller::free_address;
use ichor_ground::pki::KubernetesCa;
use ichor_ground::wait::within;
use ichor_ground::{ControlPlane, Controller, ControllerOptions, eventually, promptly};
use ichor_simulator::{Action, Fault, NodeHandle, StartMode};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A cluster in `scenario.yaml`, which explains the fields.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
struct Case {
    machines: BTreeMap<String, Option<String>>,
    calls: BTreeMap<String, Vec<String>>,
    cluster: serde_json::Map<String, Value>,
    talos: Option<String>,
    separate: bool,
    longhorn: bool,
    ceph: bool,
    offline: bool,
    boards: bool,
    dead: Option<String>,
    troubles: BTreeMap<String, Trouble>,
    awaits: Option<Awaited>,
    before: Vec<Value>,
    steps: Vec<Vec<Value>>,
    #[serde(rename = "byHand")]
    by_hand: BTreeMap<String, String>,
}

/// A case while it is recorded.
struct Run {
    file: PathBuf,
    case: Case,
    header: Header,
    site: Site,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes files, and needs the program of a release"]
async fn record_a_release() -> Result<()> {
    let setting = |name: &str| std::env::var(name).with_context(|| name.to_owned());
    let release = setting("ICHOR_RELEASE")?;
    let tree = PathBuf::from(setting("ICHOR_RELEASE_TREE")?);
    let program = PathBuf::from(setting("ICHOR_RELEASE_PROGRAM")?);
    let cases = select(&setting("ICHOR_RELEASE_CASES")?)?;
    let folder = data(&format!("stored/{release}"));
    std::fs::create_dir(&folder).with_context(|| format!("creating {}", folder.display()))?;
    std::fs::create_dir(folder.join(snapshots::CLAIM))?;
    let plane = ControlPlane::start_unaudited(KubernetesCa::generate()?).await?;
    let mut options = ControllerOptions::new(&program, free_address()?)
        .with_watching("1s", "1h")
        .with("--reclaim-overdue", "1h")
        .with("--operation-silence", "1s")
        // The objects of a step are one commit.
        .with("--machine-quiet-time", "3s")
        .with("--backup-claims-dir", &folder.display().to_string());
    // Releases up to 0.10.0 do not have this flag.
    options
        .flags
        .retain(|flag| !flag.starts_with("--machine-readiness-interval"));
    install(&plane, &tree, options.webhook.port()).await?;
    let mut controller = Controller::start(&plane, &options).await?;

    let mut runs = Vec::new();
    for (name, case) in cases {
        let cluster = format!("{name}-{}", release.replace('.', "-"));
        let file = folder.join(format!("{name}.jsonl"));
        runs.push(Box::pin(Run::start(&plane, cluster, file, case)).await?);
    }
    settle(&plane).await?;
    let following = runs.iter().map(|run| run.site.keep_following_cas());
    tokio::select! {
        result = Box::pin(make_steps(&plane, &runs)) => result?,
        Err(error) = try_join_all(following) => return Err(error),
    }
    let (_, metrics) = controller.get("/metrics").await?;
    controller.kill().await?;

    for run in runs.iter_mut().filter(|run| run.case.offline) {
        run.site.note(&run.header)?;
        Restore::record(&program, &run.site, &run.file).await?;
    }
    let (objects, stopped) = (objects(&plane).await?, clock::now());
    for mut run in runs {
        run.header.stopped = stopped;
        run.site.set("claims", folder.display().to_string());
        let text = Box::pin(run.recording(&objects)).await?;
        std::fs::write(&run.file, text)?;
    }
    names::add("commands", names::commands(&program)?)?;
    names::add("api", super::api::names(&tree)?)?;
    names::add("values", names::values(&tree)?)?;
    names::add("metrics", names::metrics(&metrics))
}

/// Returns the cases with these names, which are separated by commas.
fn select(names: &str) -> Result<Vec<(String, Case)>> {
    let text = std::fs::read_to_string(data("scenario.yaml"))?;
    let mut all: BTreeMap<String, Case> = serde_saphyr::from_str(&text)?;
    let cases = names.split(',').map(|name| {
        let case = all.remove_entry(name);
        case.with_context(|| format!("{name:?} is repeated, or is no case of scenario.yaml"))
    });
    cases.collect()
}

/// All cases reach their last step together, so that none waits for long with a call that it has sent.
async fn make_steps(plane: &ControlPlane, runs: &[Run]) -> Result<()> {
    let steps = runs.iter().map(|run| run.case.steps.len()).max();
    let mut repairs = Vec::new();
    for left in (1..=steps.unwrap_or_default()).rev() {
        for run in runs {
            let Some(step) = run.case.steps.len().checked_sub(left) else {
                continue;
            };
            if left == 1 {
                run.hold_calls()?;
                if run.case.awaits == Some(Awaited::Acceptance) {
                    let nodes = run.site.fleet.nodes().iter();
                    repairs.extend(nodes.map(|node| (node, node.config())));
                }
            }
            for object in &run.case.steps[step] {
                run.apply(plane, object.clone()).await?;
            }
        }
        if left > 1 {
            complete_operations(plane).await?;
        }
        settle(plane).await?;
    }
    for (node, before) in repairs {
        if node.config() != before {
            node.edit_config(&before.context("no configuration")?)?;
            node.hold_api_server(false);
            node.forget_calls();
        }
    }
    for run in runs.iter().filter(|run| !run.case.by_hand.is_empty()) {
        run.edit_by_hand(plane).await?;
    }
    settle(plane).await
}

impl Run {
    /// Starts the machines, and creates the Secret, the TalosCluster and the TalosMachines.
    async fn start(
        plane: &ControlPlane,
        cluster: String,
        file: PathBuf,
        case: Case,
    ) -> Result<Self> {
        let machine = || Machine {
            talos: case.talos.clone(),
            ..Machine::default()
        };
        let machines = case.machines.keys().cloned();
        let header = Header {
            cluster: cluster.clone(),
            stopped: clock::now(),
            machines: machines.map(|short| (short, machine())).collect(),
            longhorn: Vec::new(),
            ceph: case.ceph,
            token: (!case.separate).then(|| "record.0123456789abcdef".to_owned()),
            boards: case.boards,
            awaits: case.awaits,
        };
        let mode = if case.cluster.contains_key("bootstrap") {
            StartMode::Maintenance
        } else {
            StartMode::Configured
        };
        let keys = case.separate.then(generate_lasting_keys).transpose()?;
        if let Some(keys) = &keys {
            std::fs::write(keys_of(&file), keys.yaml()?)?;
        }
        let site = Site::start(plane, &header, mode, keys).await?;
        if case.separate {
            snapshots::create_marker(&site).await?;
        }
        if case.longhorn {
            longhorn::create(&site).await?;
        }
        if case.ceph {
            ceph::install(&site, ceph::DOWN_BEFORE).await?;
        }
        for (short, trouble) in &case.troubles {
            trouble.begin(&site.node(short)?);
        }
        if let Some(short) = &case.dead {
            power_off(plane, &site, short).await?;
        }
        let mut spec = json!({
            "endpoint": "${endpoint}", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.2",
            "secretsBundleRef": {"name": cluster}, "kubernetesAccess": "self",
        });
        for (key, value) in &case.cluster {
            spec[key] = value.clone();
        }
        let mut objects = vec![
            json!({"kind": "Secret", "data": {"bundle": "${bundle}"}}),
            json!({"kind": "TalosCluster", "spec": spec}),
        ];
        objects.extend(case.before.iter().cloned());
        for short in case.machines.keys() {
            let role = match short.as_str() {
                short if case.dead.as_deref() == Some(short) => continue,
                short if short.starts_with("worker") => "worker",
                short if short.starts_with("cp") => "controlplane",
                _ => continue,
            };
            let node = site.node(short)?;
            objects.push(json!({"kind": "TalosMachine", "metadata": {"name": uuid(&node)}, "spec": {
                "approval": "Approved", "role": role, "hostname": node.name(), "endpoint": node.address(),
                "identity": {"uuid": uuid(&node), "serial": node.serial(), "macs": node.macs()},
                "install": {"disk": "/dev/sda"}, "maintenanceFingerprint": node.fingerprint(),
            }}));
        }
        let run = Self {
            file,
            case,
            header,
            site,
        };
        for object in objects {
            run.apply(plane, object).await?;
        }
        Ok(run)
    }

    /// Makes the machines take their calls without carrying them out.
    fn hold_calls(&self) -> Result<()> {
        for (short, call) in &self.case.machines {
            let node = self.site.node(short)?;
            node.forget_calls();
            match call.as_deref() {
                Some(method @ ("Shutdown" | "EtcdDefragment")) => {
                    node.fault(Fault::on(method, Action::Hang));
                }
                Some("ApplyConfiguration") => node.hold_api_server(true),
                Some(method) => node.fault(Fault::on(method, Action::Ignore)),
                None => {}
            }
        }
        Ok(())
    }

    /// Edits the configuration of each machine, as a person does with talosctl. A label makes the controller read the machine again.
    async fn edit_by_hand(&self, plane: &ControlPlane) -> Result<()> {
        let label = json!({"metadata": {"labels": {"edited": "by-hand"}}});
        for node in self.site.fleet.nodes() {
            let mut config = node.config().context("no configuration")?;
            for (old, new) in &self.case.by_hand {
                ensure!(config.contains(old), "{} lacks {old:?}", node.name());
                config = config.replace(old, new);
            }
            node.edit_config(&config)?;
            let (kubectl, machine) = (plane.kubectl(), uuid(node));
            let merged = kubectl.merge("talosmachine", &machine, &label, &[]).await?;
            ensure!(merged.ok, "{merged:?}");
        }
        Ok(())
    }

    async fn apply(&self, plane: &ControlPlane, mut object: Value) -> Result<()> {
        let is_secret = object["kind"] == "Secret";
        object["apiVersion"] = json!(if is_secret {
            "v1"
        } else {
            "ichor.maesh.dev/v1alpha1"
        });
        if !is_secret && object["kind"] != "TalosCluster" {
            object["spec"]["clusterRef"] = json!({"name": "${cluster}"});
        }
        if name(&object).is_empty() {
            object["metadata"]["name"] = json!("${cluster}");
        }
        let mut text = self.site.fill(&object.to_string());
        for short in self.case.machines.keys() {
            let uuid = uuid(&self.site.node(short)?);
            text = text.replace(&format!("${{{short}.uuid}}"), &uuid);
        }
        if text.contains("${newBundle}") {
            let bundle = json!(generate_lasting_keys()?.yaml()?);
            text = text.replace("\"${newBundle}\"", &bundle.to_string());
        }
        if text.contains("${snapshot}") {
            let store = snapshots::store(&self.file, &self.site.cluster);
            text = text.replace("${snapshot}", &snapshots::only_snapshot(&store)?);
        }
        let object: Value = serde_json::from_str(&text.replace("${cluster}", &self.site.cluster))?;
        let (objects, how) = (
            api(&plane.client().await?, &object)?,
            PatchParams::apply("alice"),
        );
        if object["delete"] == true {
            objects
                .delete(name(&object), &DeleteParams::default())
                .await?;
            return Ok(());
        }
        // An applied wipe would be a copy, because the cluster is new.
        let kind = serde_json::from_value(object["spec"]["kind"].clone()).ok();
        if kind.and_then(Harm::of) == Some(Harm::Wipe) {
            return plane.kubectl().create(&object).await.map(drop);
        }
        let patch = Patch::Apply(&object);
        // Admission may time out on a busy machine.
        let applied = within(Duration::from_secs(20), name(&object), async || {
            Ok(Some(objects.patch(name(&object), &how, &patch).await?))
        });
        applied.await.map(drop)
    }

    async fn recording(&mut self, objects: &[Value]) -> Result<String> {
        self.site.note(&self.header)?;
        if self.case.longhorn {
            self.header.longhorn = longhorn::objects(&self.site).await?;
        }
        for (short, machine) in &mut self.header.machines {
            let (site, call) = (&self.site, self.case.machines[short].clone());
            let (node, registered) = (site.node(short)?, site.registered(short).await?);
            let (metadata, spec) = (registered.metadata, registered.spec.unwrap_or_default());
            let mut managers = metadata.managed_fields.unwrap_or_default();
            managers.retain(|one| one.manager.iter().any(|name| name.starts_with("ichor")));
            let mut taints = spec.taints.unwrap_or_default();
            taints.retain(|taint| taint.key.starts_with(ichor_crds::GROUP));
            let is_configured = self.case.cluster.contains_key("bootstrap");
            let config = || Some(site.generalize(&node.config().filter(|_| is_configured)?));
            let required = self.case.calls.get(short).cloned().unwrap_or_default();
            let received = changes(&node);
            let later = required.strip_prefix(&received[..]);
            ensure!(
                later.is_some() || required.is_empty(),
                "{} has got {received:?}, but the scenario requires {required:?}",
                node.name()
            );
            let trouble = self.case.troubles.get(short).copied();
            let talos = node.talos_version();
            let installed = node
                .installs()
                .pop()
                .filter(|image| !image.contains(&talos));
            *machine = Machine {
                uuid: Some(node.uuid().to_owned()),
                serial: Some(node.serial().to_owned()),
                macs: Some(node.macs()),
                is_sent: call.as_ref().is_some_and(|call| received.contains(call)),
                call,
                later: later.unwrap_or_default().to_vec(),
                talos: Some(talos),
                installed,
                config: config(),
                staged: None,
                trouble,
                node: json!({
                    "metadata": {"labels": metadata.labels, "annotations": metadata.annotations, "managedFields": managers},
                    "spec": {"unschedulable": spec.unschedulable, "taints": taints},
                }),
            };
            if is_configured && trouble.is_none_or(Trouble::allows_boot) {
                node.power_off();
                node.power_on();
                promptly("the next boot", || node.serving()).await?;
                machine.staged = config().filter(|next| machine.config.as_ref() != Some(next));
            }
        }
        self.site.note_hashes(&self.header);
        let cluster = self.site.cluster.as_str();
        let own = objects.iter().filter(|object| {
            let is_serving =
                self.file.ends_with("later.jsonl") && name(object) == "ichor-webhook-tls";
            let lists_requests =
                self.file.ends_with("paused.jsonl") && name(object) == "ichor-requests";
            is_serving
                || lists_requests
                || name(object).contains(cluster)
                || object["spec"]["clusterRef"]["name"] == cluster
        });
        let lines = std::iter::once(json!(self.header)).chain(own.cloned());
        let lines = lines.map(|line| self.site.generalize(&line.to_string()) + "\n");
        Ok(lines.collect())
    }
}

/// Powers a machine off, and marks its Node. The control plane of the tests does not notice a silent kubelet by itself.
async fn power_off(plane: &ControlPlane, site: &Site, short: &str) -> Result<()> {
    site.registered(short).await?;
    let node = site.node(short)?;
    node.power_off();
    let silent = json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}});
    let merged = plane
        .kubectl()
        .merge("node", node.name(), &silent, &["--subresource=status"])
        .await?;
    ensure!(merged.ok, "{merged:?}");
    Ok(())
}

fn uuid(node: &NodeHandle) -> String {
    node.uuid().to_lowercase()
}

/// Installs the manifests of the release.
async fn install(plane: &ControlPlane, tree: &Path, port: u16) -> Result<()> {
    let overlay = tree.join("manifests/overlays/ground").display().to_string();
    let kubectl = plane.kubectl();
    let render = [
        "kustomize",
        "--load-restrictor=LoadRestrictionsNone",
        &overlay,
    ];
    let text = kubectl.run(&render).await?;
    let text = text.replace("port: 9443", &format!("port: {port}"));
    eventually("the manifests", async || {
        kubectl.apply(&text).await.map(Some)
    })
    .await?;
    kubectl.established().await
}

/// Waits for the operations that an earlier step has requested. A rotation changes no object while an API server restarts.
async fn complete_operations(plane: &ControlPlane) -> Result<()> {
    eventually("the operations", async || {
        for object in objects(plane).await? {
            let is_requested = object["kind"] == "TalosOperation"
                && object["metadata"]["labels"][ichor_crds::AUTOMATIC].is_null();
            let is_open = is_requested && object["status"]["phase"] != "Completed";
            ensure!(!is_open, "{}", object["status"]);
        }
        Ok(Some(()))
    })
    .await
}

/// Waits until the controller stops changing objects. Only Leases are renewed all the time.
async fn settle(plane: &ControlPlane) -> Result<()> {
    let mut before = Vec::new();
    loop {
        let mut now = objects(plane).await?;
        now.retain(|object| object["kind"] != "Lease");
        if now == before {
            return Ok(());
        }
        before = now;
        tokio::time::sleep(Duration::from_secs(10)).await;
    }
}

/// Returns all objects as etcd has them, which is without a resourceVersion.
async fn objects(plane: &ControlPlane) -> Result<Vec<Value>> {
    let client = plane.client().await?;
    let version = "ichor.maesh.dev/v1alpha1";
    let mut own = client.list_api_group_resources(version).await?.resources;
    own.retain(|kind| !kind.name.contains('/'));
    let own = own.iter().map(|kind| (version, kind.kind.as_str()));
    let mut objects = Vec::new();
    for (version, kind) in own.chain([("v1", "Secret"), ("coordination.k8s.io/v1", "Lease")]) {
        let all = api(&client, &json!({"apiVersion": version, "kind": kind}))?;
        for object in all.list(&ListParams::default()).await? {
            let mut object = json!(object);
            (object["apiVersion"], object["kind"]) = (json!(version), json!(kind));
            objects.push(object);
        }
    }
    for metadata in objects
        .iter_mut()
        .filter_map(|it| it["metadata"].as_object_mut())
    {
        metadata.remove("resourceVersion");
    }
    Ok(objects)
}
