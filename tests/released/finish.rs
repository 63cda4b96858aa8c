//! Lets the current controller finish the work that a release has left half-way, and checks the result.

use super::snapshots;
use super::stored::{Cluster, api, name};
use anyhow::{Result, ensure};
use ichor_ground::{ensure_eq, eventually, promptly};
use ichor_simulator::{NodeHandle, Stage};
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl Cluster {
    /// Lets the controller see each machine as the last one left it. Then the machines carry out the calls that they got.
    pub async fn finish(&self) -> Result<()> {
        let mut watched = Vec::new();
        for (short, machine) in &self.header.machines {
            let node = self.site.node(short)?;
            if machine.is_sent || machine.config.is_some() {
                promptly("a visit", || visits(&node) > 0).await?;
                watched.push((visits(&node), node, machine));
            }
        }
        self.label("first").await?;
        let mut is_staged = false;
        for (before, node, machine) in watched {
            // A visit begins when the last one has ended. A request has its own visits, besides those of the TalosMachine.
            let enough = before + if machine.is_sent { 3 } else { 1 };
            promptly("more visits", || visits(&node) >= enough).await?;
            match machine.call.as_deref().filter(|_| machine.is_sent) {
                Some("Reset") if self.has_running("etcdRestore") => node.lose_etcd_data(),
                Some("Reset") => node.wipe(),
                Some("ApplyConfiguration") => node.hold_api_server(false),
                Some("Shutdown") => node.power_off(),
                None if machine.staged.is_none() || !machine.later.is_empty() => {}
                // Ichor has requested the reboot, or waits for a person to do it.
                _ => {
                    node.power_off();
                    node.power_on();
                    let runs = || node.serving() && node.stage() == Stage::Running;
                    promptly("the machine to run", runs).await?;
                    is_staged = true;
                }
            }
        }
        if is_staged {
            self.label("second").await?;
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

    /// Returns the specs of the operations that no person has paused.
    fn running_operations(&self) -> impl Iterator<Item = &Value> {
        let operations = self
            .objects
            .iter()
            .filter(|it| it["kind"] == "TalosOperation");
        let specs = operations.map(|it| &it["spec"]);
        specs.filter(|spec| spec["paused"] != true)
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
                    let mut images = config.lines().filter(|line| line.contains("/kube"));
                    let old =
                        images.find(|line| line.contains("image:") && !line.ends_with(version));
                    ensure!(
                        config.contains(version) && old.is_none(),
                        "{}: {old:?}",
                        node.name()
                    );
                }
            }
            "replaceControlPlane" => {
                let wiped = nodes.iter().filter(|node| node.in_maintenance());
                let wiped: Vec<_> = wiped.map(|node| node.uuid().to_lowercase()).collect();
                ensure_eq!(json!(wiped), json!([spec[kind]["machine"]]));
                let members = self.site.fleet.etcd_members(&self.site.cluster)?;
                ensure_eq!(members.len(), nodes.len() - 1);
            }
            "etcdRestore" => snapshots::check_marker(&self.site).await?,
            _ => return Ok(()),
        }
        for node in nodes.iter().filter(|node| !node.in_maintenance()) {
            self.check_uncordoned(node.name()).await?;
        }
        Ok(())
    }

    async fn check_uncordoned(&self, name: &str) -> Result<()> {
        let node = self.site.nodes().get(name).await?;
        let cordon = node.spec.and_then(|spec| spec.unschedulable);
        ensure!(cordon != Some(true), "the Node {name} is still cordoned");
        Ok(())
    }

    /// Changes each object of Ichor, which admission must allow. This wakes the controller.
    async fn label(&self, value: &str) -> Result<()> {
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
    async fn end(&self, stored: &Value) -> Result<()> {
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
            let missing: Vec<_> = unsent.chain(&machine.later).cloned().collect();
            ensure_eq!((node.name(), changes(&node)), (node.name(), missing));
        }
        Ok(())
    }
}

/// Returns the calls that a machine has got and that change it, in their order.
pub fn changes(node: &NodeHandle) -> Vec<String> {
    let methods = "ApplyConfiguration Bootstrap EtcdLeaveCluster EtcdRecover EtcdRemoveMemberByID Reboot Reset Shutdown Upgrade";
    let mut calls = node.calls();
    calls.retain(|call| methods.split(' ').any(|method| method == call.name()));
    calls.retain(|call| !call.is_dry_run());
    calls.iter().map(|call| call.name().to_owned()).collect()
}

/// Returns the number of connections on which a machine was read.
fn visits(node: &NodeHandle) -> usize {
    let connections: BTreeSet<_> = node.calls().iter().map(|call| call.connection).collect();
    connections.len()
}
