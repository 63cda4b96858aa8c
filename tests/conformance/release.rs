//! An installed release of the chart.

use crate::admission::rules::fixtures;
use crate::admission::rules::users::create_users;
use crate::conformance::cluster::{Cluster, environment_variable};
use crate::conformance::pods::{DEPLOYMENT, Pods, SERVICE};
use anyhow::{Context, Result, bail, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Kubectl, eventually, paths};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// Time limit for starting or stopping Pods.
const ROLLOUT: &str = "--timeout=3m";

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
    _forward: Option<Child>,
}

impl<'a> Release<'a> {
    /// Installs the chart as docs/guides/install.md describes, and waits until the webhook responds.
    pub async fn install(cluster: &'a Cluster) -> Result<Self> {
        let mut ichor = Self::without_pods(cluster, &chart()).await?;
        create_users(ichor.kubectl()).await?;
        ichor.wait_until_settled().await?;
        ichor.wait_until_ready().await?;
        Ok(ichor)
    }

    /// Installs a chart. On a control plane of the tests, no replica runs before [`Self::wait_until_settled`].
    pub async fn without_pods(cluster: &'a Cluster, chart: &Path) -> Result<Self> {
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
        ichor.helm("install", chart, &[], &ichor.values()?).await?;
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

    /// Returns flags that allow simulated nodes on loopback and shorten intervals.
    pub fn flags(&self) -> Vec<&'static str> {
        match self.pods {
            Some(_) => vec![
                "--allow-local-addresses",
                "--recheck-interval=1s",
                "--reclaim-watch-interval=200ms",
                "--shutdown-delay=1s",
            ],
            None => Vec::new(),
        }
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

    fn values(&self) -> Result<Value> {
        let mut values = json!({
            "log": {"format": "text", "filter": "info,ichor=debug,ichor_webhook=debug"},
            "monitoring": {"dashboard": {"enabled": true}},
            "extraArgs": self.flags(),
        });
        if self.pods.is_none() {
            let image = environment_variable("CONFORMANCE_IMAGE");
            let image = image.as_deref().and_then(|image| image.rsplit_once(':'));
            let (repository, tag) = image.context(
                "CONFORMANCE_IMAGE is not set: it must be the NAME:TAG of an image that the nodes of the cluster have",
            )?;
            values["image"] = json!({"repository": repository, "tag": tag, "pullPolicy": "Never"});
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

    /// Returns an address of the Service. If the cluster runs Pods, kubectl forwards a port.
    pub async fn service_address(&self) -> Result<ServiceAddress> {
        if let Some(pods) = &self.pods {
            return Ok(ServiceAddress {
                address: pods.service,
                _forward: None,
            });
        }
        let mut forward = Command::new(self.kubectl().bin().join("kubectl"))
            .args(["port-forward", "-n", NAMESPACE, "--address=127.0.0.1"])
            .args([&format!("service/{SERVICE}"), ":443"])
            .env("KUBECONFIG", self.kubectl().kubeconfig())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let out = forward.stdout.take().context("no standard output")?;
        let line = BufReader::new(out).lines().next_line().await?;
        let line = line.context("kubectl port-forward printed nothing")?;
        let address = line
            .strip_prefix("Forwarding from ")
            .and_then(|rest| rest.split(' ').next())
            .with_context(|| format!("kubectl port-forward printed {line:?}"))?
            .parse()?;
        Ok(ServiceAddress {
            address,
            _forward: Some(forward),
        })
    }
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
        let of = "app.kubernetes.io/component=controller";
        return kubectl.run(&[&pods[..], &[of]].concat()).await.map(drop);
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
