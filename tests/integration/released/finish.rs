//! Lets the current controller finish the work that a release has left half-way, and checks the result.

use super::site::Awaited;
use super::stored::{Cluster, api, name};
use super::troubles::{Trouble, condition};
use super::{longhorn, snapshots};
use crate::cli::terminal::{check_output, run};
use crate::common::config::{has_only_ca, runs_kubernetes};
use crate::crash::calls::changes_machine;
use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ichor_crds::ClusterCa;
use ichor_crds::conditions::COMPLETE;
use ichor_ground::{ensure_eq, eventually, promptly};
use ichor_simulator::{NodeHandle, Stage};
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl Cluster {
    /// Lets the controller and the command line finish their work.
    pub async fn finish(&self) -> Result<()> {
        let offline = async {
            match &self.offline {
                Some(restore) => restore.finish(&self.site).await,
                None => Ok(()),
            }
        };
        let both = async { tokio::try_join!(Box::pin(self.let_machines_go_on()), offline) };
        let finished = async {
            both.await?;
            self.check_ends().await
        };
        tokio::select! {
            result = Box::pin(finished) => result,
            Err(error) = self.site.keep_following_cas() => Err(error),
        }
    }

    /// Lets the controller see each machine as the last one left it. Then the machines carry out the calls that they got.
    async fn let_machines_go_on(&self) -> Result<()> {
        let mut watched = Vec::new();
        for (short, machine) in &self.header.machines {
            let node = self.site.node(short)?;
            if node.is_on() && (machine.is_sent || machine.config.is_some()) {
                promptly("a visit", || visits(&node) > 0).await?;
                watched.push((visits(&node), node, machine));
            }
        }
        self.check_withdrawals().await?;
        self.label("first").await?;
        self.check_lasting_conditions().await?;
        if let Some(awaited) = self.header.awaits {
            self.check_hold(awaited).await?;
            self.end_hold(awaited).await?;
        }
        let restores = self.offline.is_some() || self.has_running("etcdRestore");
        let mut has_booted = false;
        for (before, node, machine) in watched {
            // A visit begins when the last one has ended. A request has its own visits, besides those of the TalosMachine.
            let enough = before + if machine.is_sent { 3 } else { 1 };
            promptly("more visits", || visits(&node) >= enough).await?;
            match machine.call.as_deref().filter(|_| machine.is_sent) {
                Some("Reset") if restores => node.lose_etcd_data(),
                Some("Reset") => node.wipe(),
                Some("ApplyConfiguration") => node.hold_api_server(false),
                Some("EtcdDefragment") => node.defragment().await?,
                Some("Shutdown") => node.power_off(),
                // Another attempt has installed Talos, which only a new boot shows.
                None if machine.trouble == Some(Trouble::FailedInstaller) => {
                    ensure_eq!(changes(&node), Vec::<String>::new());
                    power_cycle(&node).await?;
                    has_booted = true;
                }
                None => {}
                // The release has requested the reboot.
                Some(_) => {
                    self.check_stage_is_kept(&node, machine)?;
                    power_cycle(&node).await?;
                    has_booted = true;
                }
            }
        }
        if has_booted {
            self.label("second").await?;
        }
        self.reboot_into_pending_changes().await?;
        if !self.header.longhorn.is_empty() {
            let holder = self.site.node("worker")?;
            promptly("visits during the evacuation", || visits(&holder) >= 4).await?;
            longhorn::evacuate(&self.site).await?;
        }
        if self.header.ceph {
            self.check_wait_for_ceph().await?;
        }
        self.power_on_skipped().await
    }

    /// Returns an object as it is now.
    pub(super) async fn current(&self, stored: &Value) -> Result<Value> {
        Ok(api(&self.client, stored)?.get(name(stored)).await?.data)
    }

    pub(super) fn of_kind(&self, kind: &'static str) -> impl Iterator<Item = &Value> {
        self.objects.iter().filter(move |it| it["kind"] == kind)
    }

    /// Returns the stored TalosMachine of a machine.
    pub(super) fn machine_of(&self, node: &NodeHandle) -> Result<&Value> {
        self.of_kind("TalosMachine")
            .find(|machine| machine["spec"]["hostname"] == node.name())
            .with_context(|| format!("{} has no TalosMachine", node.name()))
    }

    /// Wakes the controller several times, and waits until it has read the machines that are on.
    pub(super) async fn wait_for_visits(&self, label: &str) -> Result<()> {
        let nodes = self.site.fleet.nodes();
        let running = nodes.iter().filter(|node| node.is_on()).count();
        for round in 0..3 {
            let before: usize = nodes.iter().map(visits).sum();
            self.label(&format!("{label}-{round}")).await?;
            let is_read = || nodes.iter().map(visits).sum::<usize>() >= before + running;
            promptly("visits after a label", is_read).await?;
        }
        Ok(())
    }

    /// Checks that the current controller reads the machines, and holds what the release has held.
    async fn check_hold(&self, awaited: Awaited) -> Result<()> {
        self.wait_for_visits("held").await?;
        self.check_only_withdrawals()?;
        let record = match awaited {
            Awaited::Trial => "/status/trial",
            Awaited::Acceptance => "/status/unprovenChange/undone",
            Awaited::Confirmation => "/status/findings/0",
            Awaited::Pruning | Awaited::Risk => "/status/awaitingAcceptance/0",
            Awaited::Correction => "/status/unprovenChange",
            Awaited::Unpause => "/spec/paused",
        };
        // The records of a staged change go with its withdrawal.
        let stored = self.objects.iter().find(|object| {
            object.pointer(record).is_some() && object["status"]["reboot"].is_null()
        });
        let stored = stored.with_context(|| format!("the recording lacks {record}"))?;
        let current = self.current(stored).await?;
        ensure!(
            current.pointer(record).is_some(),
            "{record} is gone: {current}"
        );
        Ok(())
    }

    /// Checks that no machine has got a call that changes it, except for the withdrawal of its stage.
    pub(super) fn check_only_withdrawals(&self) -> Result<()> {
        for (short, machine) in &self.header.machines {
            let node = self.site.node(short)?;
            ensure_eq!(
                (node.name(), changes(&node)),
                (node.name(), machine.withdrawal())
            );
        }
        Ok(())
    }

    /// Lets the machine on trial become healthy, or gives the consent of a person.
    async fn end_hold(&self, awaited: Awaited) -> Result<()> {
        let [noun, verb] = match awaited {
            Awaited::Trial => {
                for node in self.site.fleet.nodes() {
                    node.set_pod_network(true);
                }
                return Ok(());
            }
            Awaited::Correction => return self.correct_patch().await,
            Awaited::Unpause => return self.unpause().await,
            Awaited::Acceptance | Awaited::Pruning | Awaited::Risk => ["cluster", "accept"],
            Awaited::Confirmation => ["operation", "confirm"],
        };
        let mut command = vec![noun, verb, &self.site.cluster, "--yes"];
        if awaited == Awaited::Acceptance {
            command.extend(["--only", "tryAgain"]);
        }
        // Admission may time out on a busy machine.
        eventually("the consent", async || {
            check_output(&run(&self.kubectl, &command, "").await?, 0, &[]).map(Some)
        })
        .await
    }

    async fn unpause(&self) -> Result<()> {
        let change = json!({"spec": {"paused": false}});
        eventually("the end of the pause to be admitted", async || {
            let merged = self
                .kubectl
                .merge("taloscluster", &self.site.cluster, &change, &[])
                .await?;
            ensure!(merged.ok, "{merged:?}");
            Ok(Some(()))
        })
        .await
    }

    async fn correct_patch(&self) -> Result<()> {
        let stored = self
            .of_kind("TalosConfigPatch")
            .find(|patch| patch["spec"].to_string().contains("maxPod"))
            .context("no patch has the typo")?;
        let text = stored["spec"]["patch"].as_str().context("no text")?;
        let correction =
            Patch::Merge(json!({"spec": {"patch": text.replace("maxPod", "maxPods")}}));
        let patches = api(&self.client, stored)?;
        eventually("the correction to be admitted", async || {
            patches
                .patch(name(stored), &PatchParams::default(), &correction)
                .await?;
            Ok(Some(()))
        })
        .await
    }

    async fn check_ends(&self) -> Result<()> {
        for (short, machine) in &self.header.machines {
            if machine.trouble == Some(Trouble::NoNameServer) {
                self.check_old_silence_is_excused(&self.site.node(short)?)
                    .await?;
            }
        }
        for object in &self.objects {
            let what = format!("the end of {} {}", object["kind"], name(object));
            eventually(&what, async || self.end(object).await.map(Some)).await?;
        }
        for operation in self.running_operations() {
            self.check_result(operation).await?;
        }
        Ok(())
    }

    /// Returns the specs of the operations that are neither paused by a person nor withdrawn.
    fn running_operations(&self) -> impl Iterator<Item = &Value> {
        self.of_kind("TalosOperation")
            .filter(|it| condition(it, COMPLETE).is_none_or(|end| end["reason"] != "Withdrawn"))
            .map(|it| &it["spec"])
            .filter(|spec| spec["paused"] != true)
    }

    fn has_running(&self, kind: &str) -> bool {
        self.running_operations().any(|spec| spec["kind"] == kind)
    }

    /// Checks on the machines and in Kubernetes that a completed operation has had its effect.
    async fn check_result(&self, spec: &Value) -> Result<()> {
        let nodes = self.site.fleet.nodes();
        let kind = spec["kind"].as_str().unwrap_or_default();
        let version = spec[kind]["version"].as_str().unwrap_or_default();
        match kind {
            "talosUpgrade" => {
                for node in nodes {
                    ensure_eq!(
                        (node.name(), &*node.talos_version()),
                        (node.name(), version)
                    );
                }
            }
            "kubernetesUpgrade" => {
                for node in nodes {
                    let config = node.config().unwrap_or_default();
                    ensure!(runs_kubernetes(&config, version), "{}", node.name());
                }
            }
            "replaceControlPlane" => {
                let wiped = nodes.iter().filter(|node| node.in_maintenance());
                let wiped: Vec<_> = wiped.map(|node| node.uuid().to_lowercase()).collect();
                ensure_eq!(json!(wiped), json!([spec[kind]["machine"]]));
                let members = self.site.fleet.etcd_members(&self.site.cluster)?;
                ensure_eq!(members.len(), nodes.len() - 1);
            }
            "caRotation" => self.check_cas(&spec[kind]["secretRef"]["name"])?,
            "etcdDefragment" => {
                for node in nodes {
                    // The members that the release has defragmented start anew here.
                    let database = node.database()?;
                    let is_compact = database.size == database.size_in_use;
                    ensure!(is_compact || !self.has_work(node), "{}", node.name());
                }
            }
            "reset" if !self.header.longhorn.is_empty() => {
                ensure!(!longhorn::is_evacuating(&self.site).await?);
            }
            "etcdRestore" => snapshots::check_marker(&self.site).await?,
            _ => return Ok(()),
        }
        for node in nodes.iter().filter(|node| !node.in_maintenance()) {
            self.check_uncordoned(node.name()).await?;
        }
        Ok(())
    }

    /// Whether the recording leaves a call to this machine, or the effect of one.
    fn has_work(&self, node: &NodeHandle) -> bool {
        let short = node.name().rsplit('-').next().unwrap_or_default();
        let machine = &self.header.machines[short];
        machine.call.is_some() || !machine.later.is_empty()
    }

    /// Checks that all machines have only the CAs in the Secret with this name.
    fn check_cas(&self, secret: &Value) -> Result<()> {
        let secret = self.objects.iter().find(|object| name(object) == *secret);
        let bundle = secret.and_then(|secret| secret["data"]["bundle"].as_str());
        let bundle = String::from_utf8(STANDARD.decode(bundle.context("no new CAs")?)?)?;
        for node in self.site.fleet.nodes() {
            let config = node.config().unwrap_or_default();
            for ca in [ClusterCa::Talos, ClusterCa::Kubernetes] {
                ensure!(has_only_ca(&config, &bundle, ca)?, "{}: {ca}", node.name());
            }
        }
        Ok(())
    }

    async fn check_uncordoned(&self, name: &str) -> Result<()> {
        let nodes = self.site.nodes().await?;
        let node = nodes.get(name).await?;
        let cordon = node.spec.and_then(|spec| spec.unschedulable);
        ensure!(cordon != Some(true), "the Node {name} is still cordoned");
        eventually("the end of the rollout's taint", async || {
            let taints = nodes.get(name).await?.spec.and_then(|spec| spec.taints);
            let mut keys = taints.iter().flatten().map(|taint| &taint.key);
            ensure!(
                !keys.any(|key| key.starts_with(ichor_crds::GROUP)),
                "{name}: {taints:?}"
            );
            Ok(Some(()))
        })
        .await
    }

    /// Changes each object of Ichor, which admission must allow. This wakes the controller.
    pub(super) async fn label(&self, value: &str) -> Result<()> {
        let label = Patch::Merge(json!({"metadata": {"labels": {"upgraded": value}}}));
        let is_own = |object: &&Value| object["apiVersion"] == "ichor.maesh.dev/v1alpha1";
        for object in self.objects.iter().filter(is_own) {
            let (objects, how) = (api(&self.client, object)?, PatchParams::default());
            eventually("a label to be admitted", async || {
                match objects.patch(name(object), &how, &label).await {
                    // An operation has removed the machine.
                    Err(kube::Error::Api(status)) if status.code == 404 => Ok(Some(())),
                    patched => patched.map(|_| Some(())).map_err(Into::into),
                }
            })
            .await?;
        }
        Ok(())
    }

    /// Fails until the work on an object is done, and does what a person has to do for it.
    pub(super) async fn end(&self, stored: &Value) -> Result<()> {
        let mut machines = self.header.machines.values();
        let is_configured = machines.any(|machine| machine.config.is_some());
        let wanted = match stored["kind"].as_str().unwrap_or_default() {
            "MachineReclaim" => "Complete",
            "TalosOperation" if stored["spec"]["paused"] != true => "Complete",
            "TalosCluster" | "TalosConfigPatch" | "TalosMachine" if is_configured => "Ready",
            _ => return Ok(()),
        };
        let objects = api(&self.client, stored)?;
        let mut operations = self.running_operations();
        if operations.any(|spec| spec["replaceControlPlane"]["machine"] == name(stored)) {
            let left = objects.get_opt(name(stored)).await?;
            ensure!(left.is_none(), "the replaced TalosMachine still exists");
            return Ok(());
        }
        let object = objects.get(name(stored)).await?.data;
        let (status, nodes) = (&object["status"], self.site.fleet.nodes());
        if status["phase"] == "AwaitingConfirmation" && object["spec"]["confirmUUID"].is_null() {
            let uuid = &status["inspection"]["identity"]["uuid"];
            let consent = Patch::Merge(json!({"spec": {"confirmUUID": uuid}}));
            let how = PatchParams::default();
            objects.patch(name(stored), &how, &consent).await?;
        }
        if status["phase"] == "ShutDown" && !nodes.iter().any(NodeHandle::is_on) {
            nodes.iter().for_each(NodeHandle::power_on);
        }
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let is_done = conditions.any(|one| one["type"] == wanted && one["status"] == "True");
        ensure!(is_done && status["reboot"].is_null(), "{status}");
        // Releases before 0.4.0 have not written the condition `Healthy`.
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let has_health = stored["kind"] == "TalosCluster" || stored["kind"] == "TalosMachine";
        ensure!(
            !has_health || conditions.any(|one| one["type"] == "Healthy"),
            "{status}"
        );
        let restarted = [
            &stored["status"]["machines"][0]["hostname"],
            &stored["status"]["nodeName"],
        ];
        if stored["spec"]["kind"] == "reboot" || stored["status"]["reboot"].is_object() {
            for node in restarted.into_iter().filter_map(Value::as_str) {
                self.check_uncordoned(node).await?;
            }
        }
        Ok(())
    }

    /// Checks that each machine has got only the calls that were still missing.
    pub fn check_calls(&self) -> Result<()> {
        for (short, machine) in &self.header.machines {
            let node = self.site.node(short)?;
            let unsent = machine.call.iter().filter(|_| !machine.is_sent);
            let missing = self
                .calls_of_pending_change(&node, machine)
                .unwrap_or_else(|| unsent.chain(&machine.later).cloned().collect());
            ensure_eq!((node.name(), changes(&node)), (node.name(), missing));
        }
        Ok(())
    }
}

/// Switches a machine off and on, and waits until it runs.
async fn power_cycle(node: &NodeHandle) -> Result<()> {
    node.power_off();
    node.power_on();
    let runs = || node.serving() && node.stage() == Stage::Running;
    promptly("the machine to run", runs).await
}

/// Returns the calls that a machine has got and that change it, in their order.
pub fn changes(node: &NodeHandle) -> Vec<String> {
    let mut calls = node.calls();
    calls.retain(|call| changes_machine(call.name()) || call.name() == "EtcdLeaveCluster");
    calls.retain(|call| !call.is_dry_run());
    calls.iter().map(|call| call.name().to_owned()).collect()
}

/// Returns the number of connections on which a machine was read.
fn visits(node: &NodeHandle) -> usize {
    let connections: BTreeSet<_> = node.calls().iter().map(|call| call.connection).collect();
    connections.len()
}
