//! An installed release of the chart.

use crate::admission::rules::fixtures;
use crate::admission::rules::users::create_users;
use crate::conformance::cluster::{Cluster, image};
use crate::conformance::pods::{DEPLOYMENT, Pods};
use anyhow::{Context, Result, bail, ensure};
use ichor_ground::control_plane::client;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::forward::Forward;
use ichor_ground::{Kubectl, eventually, paths};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// Time limit for starting or stopping Pods.
pub const ROLLOUT: &str = "--timeout=3m";
const REPLICAS: &str = "app.kubernetes.io/component=controller";
/// Flags that shorten intervals.
const QUICK: [&str; 2] = ["--recheck-interval=1s", "--reclaim-watch-interval=200ms"];

/// An installed release.
pub struct Release<'a> {
    pub cluster: &'a Cluster,
    /// The number of audit events from before the installation. Helm removes the roles of an earlier release before its Pods have ended.
    pub earlier_events: usize,
    pods: Option<Pods>,
}

/// An address of the webhook's Service that can be reached from outside the cluster.
pub struct ServiceAddress {
    pub address: SocketAddr,
    /// Each connection reaches the next of them.
    pub replicas: usize,
    _forward: Option<Forward>,
}

impl<'a> Release<'a> {
    /// Installs the chart as docs/guides/install.md describes, and waits until the webhook responds.
    pub async fn install(cluster: &'a Cluster) -> Result<Self> {
        let mut ichor = Self::without_pods(cluster, &chart(), &flags(cluster)).await?;
        create_users(ichor.kubectl()).await?;
        ichor.wait_until_settled().await?;
        ichor.wait_until_ready().await?;
        Ok(ichor)
    }

    /// Installs a chart. On a control plane of the tests, no replica runs before [`Self::wait_until_settled`].
    pub async fn without_pods(cluster: &'a Cluster, chart: &Path, flags: &[&str]) -> Result<Self> {
        let (pods, earlier_events) = match &cluster.ground {
            Some(ground) => (Some(Pods::new()?), ground.plane.audit_events()?.len()),
            None => (None, 0),
        };
        let ichor = Self {
            cluster,
            earlier_events,
            pods,
        };
        let namespace = paths::workspace().join("manifests/base/namespace.yaml");
        let namespace = namespace.to_str().context("a path that is UTF-8")?;
        ichor.kubectl().run(&["apply", "-f", namespace]).await?;
        ichor
            .helm("install", chart, &[], &ichor.values(flags)?)
            .await?;
        ichor.kubectl().established().await?;
        Ok(ichor)
    }

    /// Changes values of the release.
    pub async fn upgrade(&mut self, values: &Value) -> Result<()> {
        self.helm("upgrade", &chart(), &["--reuse-values"], values)
            .await?;
        self.wait_until_settled().await
    }

    pub async fn scale(&mut self, replicas: u8) -> Result<()> {
        let deployment = format!("deployment/{DEPLOYMENT}");
        let replicas = format!("--replicas={replicas}");
        self.kubectl()
            .run(&["scale", &deployment, &replicas, "-n", NAMESPACE])
            .await?;
        self.wait_until_settled().await
    }

    /// Uninstalls the release and waits until its Pods have ended.
    pub async fn uninstall(&mut self) -> Result<()> {
        self.cluster
            .helm(&["uninstall", "ichor", "-n", NAMESPACE], "")
            .await?;
        self.wait_until_settled().await
    }

    pub fn kubectl(&self) -> &Kubectl {
        &self.cluster.kubectl
    }

    pub async fn helm(
        &self,
        verb: &str,
        chart: &Path,
        flags: &[&str],
        values: &Value,
    ) -> Result<()> {
        let chart = chart.to_str().context("a path that is UTF-8")?;
        let args = [verb, "ichor", chart, "-n", NAMESPACE, "-f", "-"];
        let args = [&args, flags].concat();
        self.cluster
            .helm(&args, &values.to_string())
            .await
            .map(drop)
    }

    fn values(&self, flags: &[&str]) -> Result<Value> {
        let mut values = json!({
            "log": {"format": "text", "filter": "info,ichor=debug,ichor_webhook=debug"},
            "monitoring": {"dashboard": {"enabled": true}},
            "extraArgs": flags,
        });
        if self.pods.is_none() {
            let image = image("CONFORMANCE_IMAGE")?;
            let (repository, tag) = image
                .rsplit_once(':')
                .context("CONFORMANCE_IMAGE has no tag")?;
            values["image"] =
                json!({"repository": repository, "tag": tag, "pullPolicy": "IfNotPresent"});
        }
        Ok(values)
    }

    /// Waits until the running replicas match the Deployment.
    pub async fn wait_until_settled(&mut self) -> Result<()> {
        let cluster = self.cluster;
        match (&mut self.pods, &cluster.ground) {
            (Some(pods), Some(ground)) => pods.apply_deployment(ground).await,
            _ => rolled_out(&cluster.kubectl).await,
        }
    }

    /// Waits until the webhook responds. Only the webhook reports a cluster that does not exist.
    pub async fn wait_until_ready(&self) -> Result<()> {
        eventually("the webhook to respond", async || {
            let mut example = fixtures::example("MachineReclaim");
            example["spec"]["clusterRef"]["name"] = json!("nowhere");
            let args = ["create", "--dry-run=server", "-f", "-"];
            let output = self.kubectl().pipe(&args, &example.to_string()).await?;
            let unknown =
                "spec.clusterRef.name: Not found: \"nowhere\": no TalosCluster with this name";
            ensure!(output.err.contains(unknown), "{output:?}");
            Ok(Some(()))
        })
        .await
    }

    /// Returns an address of the Service. If the cluster runs Pods, their port is forwarded.
    pub async fn service_address(&self) -> Result<ServiceAddress> {
        if let Some(pods) = &self.pods {
            return Ok(ServiceAddress {
                address: pods.service,
                replicas: pods.count(),
                _forward: None,
            });
        }
        let client = client(self.kubectl().kubeconfig()).await?;
        let forward = Forward::start(client, REPLICAS, 9443).await?;
        Ok(ServiceAddress {
            address: forward.address,
            replicas: forward.pods,
            _forward: Some(forward),
        })
    }
}

/// Returns the flags of an installation. Admission has the same rules on every cluster.
fn flags(cluster: &Cluster) -> Vec<&'static str> {
    let mut flags = QUICK.to_vec();
    if cluster.ground.is_some() {
        // No kube-proxy has to learn that a replica stops.
        flags.push("--shutdown-delay=1s");
    } else {
        // The orphan's bundle lacks the CA of a real cluster. Its Node cannot be deleted, so its reclaim ends only at this deadline.
        flags.push("--reclaim-overdue=20s");
    }
    flags
}

/// Returns the flags with which Ichor reaches simulated machines. Without kubelets, these listen on loopback.
pub fn flags_for_machines(cluster: &Cluster) -> Vec<&'static str> {
    let mut flags = flags(cluster);
    if cluster.ground.is_some() {
        flags.push("--allow-local-addresses");
    }
    flags
}

pub fn chart() -> PathBuf {
    paths::workspace().join("manifests/chart")
}

/// Waits for the rollout of the Deployment. If it has no replicas or does not exist, waits for the end of its Pods.
async fn rolled_out(kubectl: &Kubectl) -> Result<()> {
    let deployment = format!("deployment/{DEPLOYMENT}");
    let get = ["get", &deployment, "-n", NAMESPACE, "-o"];
    let found = kubectl
        .try_run(&[&get[..], &["jsonpath={.spec.replicas}"]].concat())
        .await?;
    if !found.ok || found.out == "0" {
        let pods = [
            "wait",
            "--for=delete",
            "pod",
            "-n",
            NAMESPACE,
            ROLLOUT,
            "-l",
        ];
        return kubectl
            .run(&[&pods[..], &[REPLICAS]].concat())
            .await
            .map(drop);
    }
    let output = kubectl
        .try_run(&["rollout", "status", &deployment, "-n", NAMESPACE, ROLLOUT])
        .await?;
    if output.ok {
        return Ok(());
    }
    let conditions = "jsonpath={range .status.conditions[*]}{.type}={.status} {.reason}: {.message}{\"\\n\"}{end}";
    let mut why = kubectl.run(&[&get[..], &[conditions]].concat()).await?;
    if why.is_empty() {
        why.push_str("it has no conditions: this cluster has no Deployment controller\n");
    }
    for look in [
        &["get", "replicasets,pods", "-n", NAMESPACE, "-o", "wide"][..],
        &["get", "events", "-n", NAMESPACE, "--sort-by=.lastTimestamp"],
        &[
            "logs",
            &deployment,
            "-n",
            NAMESPACE,
            "--tail=40",
            "--all-pods",
        ],
    ] {
        let seen = kubectl.try_run(look).await?;
        why = format!(
            "{why}\nkubectl {}:\n{}{}",
            look.join(" "),
            seen.out,
            seen.err
        );
    }
    bail!(
        "the Deployment {DEPLOYMENT} does not become available: {}{}\n{why}",
        output.out,
        output.err
    )
}
