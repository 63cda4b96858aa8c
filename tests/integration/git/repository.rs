//! An adopted cluster whose objects Flux, Argo CD or kubectl applies.

use crate::cli::terminal::{check_output, run};
use crate::common;
use anyhow::{Context as _, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::{CommandOutput, retry_if_late};
use ichor_ground::{ExistingCluster, ExistingMachine, SharedWorld, World, eventually, paths};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client};
use serde_json::{Value, json};
use tokio::process::Command;

/// The settings that the machines have before their adoption. The password moves into a Secret.
const SETTINGS: &str = "machine: {sysctls: {vm.a: '1'}, kubelet: {extraMounts: [{source: /var/a, destination: /var/a, type: bind}]}, \
    registries: {config: {r.example.com: {auth: {username: puller, password: correct-horse}}}}}";

#[derive(Clone, Copy, PartialEq)]
pub enum Tool {
    Flux,
    Argo,
    Kubectl,
}

pub struct Repository {
    pub cluster: ExistingCluster,
    pub world: &'static World,
    /// The objects of the next commit.
    pub files: Vec<Value>,
    /// Whether the Kustomization has `force: true`.
    pub forces: bool,
    applied: Vec<Value>,
    tool: Tool,
    client: Client,
}

impl Repository {
    /// Adopts a control plane and a worker.
    pub async fn adopt(name: &str, tool: Tool) -> Result<Self> {
        static WORLD: SharedWorld = SharedWorld::new();
        // On a busy machine, the tool needs seconds between two objects.
        let flags = [
            ("--machine-quiet-time", "15s"),
            ("--machine-watch-interval", "1s"),
        ];
        let world = WORLD
            .get(World::start_with(common::ichor(), &flags))
            .await?;
        let machines = ["cp", "worker"].map(|role| {
            ExistingMachine::new(&format!("{name}-{role}"), "v1.13", "v1.13.9", &[SETTINGS])
        });
        let repository = Self {
            cluster: ExistingCluster::start_recorded(&world.plane, name, &machines).await?,
            client: world.plane.client().await?,
            files: Vec::new(),
            forces: false,
            applied: Vec::new(),
            world,
            tool,
        };
        let line = format!(
            "adopt --cluster {name} --yes --talosconfig={}",
            repository.cluster.talosconfig().display()
        );
        repository.ichor(&line, "", &[]).await?;
        Ok(repository)
    }

    /// Exports the cluster, and commits that. Returns the text of the files.
    pub async fn take_over(&mut self) -> Result<String> {
        let folder = self.cluster.folder().join("git");
        self.ichor(
            &format!(
                "cluster export {} --for-git --out {}",
                self.cluster.name,
                folder.display()
            ),
            "",
            &[],
        )
        .await?;
        let mut text = String::new();
        for file in ["secrets/secrets", "cluster", "config-patches", "machines"] {
            text += &std::fs::read_to_string(folder.join(format!("{file}.yaml")))?;
        }
        self.files = serde_saphyr::from_multiple(&text)?;
        self.commit().await?;
        Ok(text)
    }

    /// Runs a command that must succeed, and say these words.
    pub async fn ichor(&self, line: &str, input: &str, words: &[&str]) -> Result<CommandOutput> {
        let output = run(
            &self.world.plane.kubectl(),
            &line.split(' ').collect::<Vec<_>>(),
            input,
        )
        .await?;
        check_output(&output, 0, words)?;
        Ok(output)
    }

    /// Adds an object. Its name begins with that of the cluster.
    pub fn add(&mut self, kind: &str, name: &str, mut spec: Value) {
        spec["clusterRef"] = json!({"name": self.cluster.name});
        let metadata =
            json!({"name": format!("{}-{name}", self.cluster.name), "namespace": NAMESPACE});
        self.files.push(json!({"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec}));
    }

    pub fn add_patch(&mut self, name: &str, text: &str) {
        self.add("TalosConfigPatch", name, json!({"patch": text}));
    }

    pub fn file(&mut self, name: &str) -> Result<&mut Value> {
        self.files
            .iter_mut()
            .find(|file| file["metadata"]["name"] == name)
            .with_context(|| format!("no object {name}"))
    }

    /// Returns what `config diff` predicts for the next commit, and requires its exit code. The stored objects must give the same prediction.
    pub async fn predict(&self, code: i32) -> Result<Value> {
        let root = tempfile::tempdir()?;
        let mut line = ["config", "diff", "--allow-local-addresses", "--output=json"]
            .map(String::from)
            .to_vec();
        for (flag, objects) in [("objects", &self.files), ("against", &self.applied)] {
            let folder = root.path().join(flag);
            std::fs::create_dir(&folder)?;
            std::fs::write(
                folder.join("all.yaml"),
                json!({"kind": "List", "items": objects}).to_string(),
            )?;
            line.push(format!("--{flag}={}", folder.display()));
        }
        let line: Vec<&str> = line.iter().map(String::as_str).collect();
        let groups = async |line: &[&str]| {
            let output = run(&self.world.plane.kubectl(), line, "").await?;
            check_output(&output, code, &[])?;
            anyhow::Ok(
                serde_json::from_str::<Value>(&output.out)?
                    .pointer("/clusters/0/groups")
                    .cloned()
                    .unwrap_or_default(),
            )
        };
        let predicted = groups(&line).await?;
        if !self.files.is_empty() {
            ichor_ground::ensure_eq!(groups(&line[..line.len() - 1]).await?, predicted);
        }
        Ok(predicted)
    }

    pub async fn commit(&mut self) -> Result<()> {
        self.apply().await.map(drop)
    }

    /// Applies the files. Returns a line for each object that Flux has changed.
    pub async fn apply(&mut self) -> Result<String> {
        let output = self.sync().await?;
        check_output(&output, 0, &[])?;
        self.applied.clone_from(&self.files);
        Ok(output.out)
    }

    /// Requires that the commit is refused with these words, and reverts it.
    pub async fn is_refused(&mut self, words: &[&str]) -> Result<()> {
        check_output(&self.sync().await?, 1, words)?;
        self.files.clone_from(&self.applied);
        Ok(())
    }

    async fn sync(&self) -> Result<CommandOutput> {
        if self.tool == Tool::Kubectl {
            let list = json!({"apiVersion": "v1", "kind": "List", "items": self.files});
            let apply = ["apply", "--server-side", "-f", "-"];
            return self
                .world
                .plane
                .kubectl()
                .pipe(&apply, &list.to_string())
                .await;
        }
        let commit = json!({"argo": self.tool == Tool::Argo, "force": self.forces, "old": self.applied, "new": self.files});
        retry_if_late(|| self.run_tool(&["sync"], &commit)).await
    }

    async fn run_tool(&self, arguments: &[&str], input: &Value) -> Result<CommandOutput> {
        self.world
            .plane
            .kubectl()
            .exec(
                Command::new(paths::gitops()?),
                arguments,
                &input.to_string(),
            )
            .await
    }

    pub async fn stored(&self, kind: &str, name: &str) -> Result<Value> {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(
            ichor_crds::GROUP,
            ichor_crds::VERSION,
            kind,
        ));
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), NAMESPACE, &resource);
        Ok(json!(api.get(name).await?))
    }

    /// Waits until the status of each machine has a text.
    pub async fn machines_say(&self, text: &str) -> Result<()> {
        eventually(text, async || {
            for node in self.cluster.fleet.nodes() {
                let conditions = self
                    .stored("TalosMachine", &node.uuid().to_lowercase())
                    .await?["status"]["conditions"]
                    .to_string();
                ensure!(conditions.contains(text), "{conditions}");
            }
            Ok(Some(()))
        })
        .await
    }

    /// Waits until the shipped checks of both tools find all objects healthy.
    pub async fn is_healthy(&self) -> Result<()> {
        self.health(|lines| lines.lines().all(|line| line.ends_with(" Current Healthy")))
            .await
    }

    /// Waits until they find that an object of this kind has failed.
    pub async fn has_failed(&self, kind: &str) -> Result<()> {
        self.health(|lines| lines.contains(&format!("{kind} Failed Degraded")))
            .await
    }

    async fn health(&self, is_expected: impl Fn(&str) -> bool) -> Result<()> {
        let checks = paths::workspace()
            .join("manifests/gitops")
            .display()
            .to_string();
        eventually("the verdicts of the health checks", async || {
            let mut objects = Vec::new();
            for file in self.applied.iter().filter(|file| file["kind"] != "Secret") {
                objects.push(
                    self.stored(
                        file["kind"].as_str().context("a kind")?,
                        file["metadata"]["name"].as_str().context("a name")?,
                    )
                    .await?,
                );
            }
            let output = self.run_tool(&["health", &checks], &json!(objects)).await?;
            let conditions: Value = objects
                .iter()
                .map(|object| object["status"]["conditions"].clone())
                .collect();
            ensure!(
                output.ok && is_expected(&output.out),
                "{output:?} {conditions}"
            );
            Ok(Some(()))
        })
        .await
    }

    /// Returns the number of calls that have changed a machine.
    pub fn changes(&self) -> usize {
        let calls = self
            .cluster
            .fleet
            .nodes()
            .iter()
            .flat_map(ichor_simulator::NodeHandle::calls);
        calls
            .filter(|call| {
                ["ApplyConfiguration", "Reboot", "Reset", "Upgrade"].contains(&call.name())
                    && !call.is_dry_run()
            })
            .count()
    }
}
