//! Plays what a test control plane lacks for Cilium: a repository with the chart, a kubelet that runs the Pods of Ichor's Jobs with the real
//! Helm, and the Pods of the agents.

use anyhow::{Context as _, Result, ensure};
use axum::extract::Path as UrlPath;
use ichor_ground::{ControlPlane, paths};
use ichor_simulator::NodeHandle;
use k8s_openapi::api::core::v1::{Container, Pod, Secret};
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tempfile::TempDir;
use tokio::process::Command;
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// What a test sees and changes.
#[derive(Default)]
pub struct State {
    /// The Job of each Pod that was run.
    jobs: Mutex<Vec<String>>,
    /// Kills the container that runs.
    pub kill: Notify,
    /// Whether new agents stay unavailable.
    pub stalls: AtomicBool,
}

pub struct Kubelet {
    /// URL of the repository.
    pub repository: String,
    pub state: Arc<State>,
    home: TempDir,
    kubeconfig: PathBuf,
    _tasks: JoinSet<()>,
}

impl Kubelet {
    /// The Nodes get their pod network when the agents run.
    pub async fn start(plane: &ControlPlane, nodes: &[NodeHandle]) -> Result<Self> {
        let (home, listener) = (
            TempDir::new()?,
            tokio::net::TcpListener::bind("127.0.0.1:0").await?,
        );
        let (repository, folder) = (
            format!("http://{}", listener.local_addr()?),
            home.path().to_owned(),
        );
        let file = async move |UrlPath(name): UrlPath<String>| {
            fs::read(folder.join(name)).map_err(|_| http::StatusCode::NOT_FOUND)
        };
        let router = axum::Router::new().route("/{name}", axum::routing::get(file));
        let (mut tasks, state, client, nodes) = (
            JoinSet::new(),
            Arc::<State>::default(),
            plane.client().await?,
            nodes.to_vec(),
        );
        tasks.spawn(async move {
            axum::serve(listener, router).await.ok();
        });
        let shared = Arc::clone(&state);
        tasks.spawn(async move {
            loop {
                if let Err(error) = Box::pin(round(&client, &shared, &nodes)).await {
                    eprintln!("the kubelet of the test: {error:#}");
                }
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        });
        let kubelet = Self {
            repository,
            state,
            home,
            kubeconfig: plane.admin_kubeconfig().to_owned(),
            _tasks: tasks,
        };
        let chart = paths::workspace().join("tests/integration/cilium/chart");
        for version in ["1.17.1", "1.18.1", "1.19.1"] {
            kubelet
                .helm(&format!("package {} --version {version}", chart.display()))
                .await?;
        }
        kubelet.helm("repo index .").await?;
        Ok(kubelet)
    }

    /// Runs Helm as an administrator, in the folder of the repository.
    pub async fn helm(&self, line: &str) -> Result<String> {
        let mut helm = Command::new(paths::helm()?);
        helm.env_clear()
            .env("HOME", self.home.path())
            .env("KUBECONFIG", &self.kubeconfig)
            .current_dir(self.home.path());
        let output = helm.args(line.split(' ')).output().await?;
        ensure!(
            output.status.success(),
            "helm {line}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Returns the Job of each Pod that was run.
    pub fn jobs(&self) -> Vec<String> {
        self.state
            .jobs
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

async fn round(client: &Client, state: &State, nodes: &[NodeHandle]) -> Result<()> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), "kube-system");
    for pod in pods.list(&ListParams::default().labels("job-name")).await? {
        if pod
            .status
            .as_ref()
            .is_some_and(|it| it.start_time.is_none())
            && pod.metadata.deletion_timestamp.is_none()
        {
            let report = async |status| {
                pods.patch_status(
                    &pod.name_any(),
                    &PatchParams::default(),
                    &Patch::Merge(json!({"status": status})),
                )
                .await
            };
            report(json!({"phase": "Running", "startTime": pod.metadata.creation_timestamp}))
                .await?;
            state
                .jobs
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .extend(pod.labels().get("job-name").cloned());
            report(run(client, state, &pod).await?).await?;
        }
    }
    for pod in Api::<Pod>::all(client.clone())
        .list(&ListParams::default().labels("k8s-app=cilium"))
        .await?
    {
        let (pods, name) = (
            Api::<Pod>::namespaced(client.clone(), &pod.namespace().unwrap_or_default()),
            pod.name_any(),
        );
        // The DaemonSet controller knows the Node of a Pod by its affinity, so no scheduler is needed.
        if pod.status.is_some_and(|it| it.start_time.is_none()) && !state.stalls.load(SeqCst) {
            let since = pod.metadata.creation_timestamp;
            let status = json!({"phase": "Running", "startTime": since, "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": since}]});
            pods.patch_status(
                &name,
                &PatchParams::default(),
                &Patch::Merge(json!({"status": status})),
            )
            .await?;
            for node in nodes {
                node.set_pod_network(true);
            }
        }
    }
    Ok(())
}

/// Runs the containers of a Pod, and returns its status.
async fn run(client: &Client, state: &State, pod: &Pod) -> Result<serde_json::Value> {
    let (spec, root) = (pod.spec.clone().context("a spec")?, TempDir::new()?);
    ensure!(
        spec.host_network == Some(true),
        "the Pod needs a pod network"
    );
    let first = spec.init_containers.unwrap_or_default();
    for (field, container) in first
        .iter()
        .map(|it| ("initContainerStatuses", it))
        .chain(spec.containers.iter().map(|it| ("containerStatuses", it)))
    {
        for mount in container.volume_mounts.iter().flatten() {
            let path = root.path().join(mount.mount_path.trim_start_matches('/'));
            fs::create_dir_all(if mount.sub_path.is_some() {
                path.parent().context("a folder")?
            } else {
                &path
            })?;
            let volume = spec
                .volumes
                .iter()
                .flatten()
                .find(|it| it.name == mount.name)
                .context("a volume")?;
            let Some(name) = volume
                .secret
                .as_ref()
                .and_then(|it| it.secret_name.as_ref())
            else {
                continue;
            };
            for (key, content) in Api::<Secret>::namespaced(client.clone(), "kube-system")
                .get(name)
                .await?
                .data
                .unwrap_or_default()
            {
                match &mount.sub_path {
                    None => fs::write(path.join(key), content.0)?,
                    Some(wanted) if *wanted == key => fs::write(&path, content.0)?,
                    Some(_) => {}
                }
            }
        }
        let (code, log) = tokio::select! {
            output = command(container, root.path())?.output() => output.map(|it| (it.status.code(), [it.stdout, it.stderr].concat()))?,
            () = state.kill.notified() => (Some(137), Vec::new()),
        };
        if code != Some(0) {
            let ended = json!({"exitCode": code, "reason": "Error", "message": String::from_utf8_lossy(&log[log.len().saturating_sub(2048)..])});
            let status = json!({"name": container.name, "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": {"terminated": ended}});
            return Ok(json!({"phase": "Failed", field: [status]}));
        }
    }
    Ok(json!({"phase": "Succeeded"}))
}

/// Returns the command of a container. Only its paths change: they begin at `root`.
fn command(container: &Container, root: &Path) -> Result<Command> {
    ensure!(
        container.command.as_deref() == Some(&["helm".to_owned()]),
        "{:?} is not Helm",
        container.command
    );
    // The container gets an administrator's key, and anyone who controls a registry can move a tag.
    let image = container.image.as_deref().unwrap_or_default();
    ensure!(image.contains("@sha256:"), "{image} is not pinned");
    let is_remote = |word: &String| word.contains("://") && !word.contains("://127.0.0.1:");
    ensure!(
        !container.args.iter().flatten().any(is_remote),
        "Helm would leave loopback"
    );
    let root = root.display();
    let moved = |text: &String| {
        if text.starts_with('/') {
            format!("{root}{text}")
        } else {
            text.replace("=/", &format!("={root}/"))
        }
    };
    let mut helm = Command::new(paths::helm()?);
    helm.env_clear().envs(
        container
            .env
            .iter()
            .flatten()
            .filter_map(|it| Some((&it.name, moved(it.value.as_ref()?)))),
    );
    helm.args(container.args.iter().flatten().map(moved))
        .kill_on_drop(true);
    Ok(helm)
}
