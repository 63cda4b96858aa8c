//! Tests drains with the real eviction API, the real controller of budgets, and the real rules for kubelets.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use ichor_ground::pki::KubernetesCa;
use ichor_ground::{ControlPlane, eventually};
use ichor_simulator::pki::{Algorithm, Authority, Bundle};
use ichor_simulator::proto::machine::ShutdownRequest;
use ichor_simulator::{
    ClusterSpec, Fleet, FleetSpec, NodeHandle, NodeSpec, Role, Stage, Subnet, Timings,
};

use super::{SHUTDOWN, send};

const HOUR: u64 = 3_600_000;

async fn plane() -> Result<&'static ControlPlane> {
    static PLANE: OnceCell<ControlPlane> = OnceCell::const_new();
    let start = async || ControlPlane::start_unaudited(KubernetesCa::generate()?).await;
    PLANE.get_or_try_init(start).await
}

/// A worker with a pod that its budget does not allow to evict. The namespace of both has the name of the worker.
struct Worker {
    name: &'static str,
    plane: &'static ControlPlane,
    fleet: Fleet,
    node: NodeHandle,
}

impl Worker {
    /// `drain` is the time limit of a drain in milliseconds.
    async fn start(name: &'static str, drain: u64) -> Result<Self> {
        let plane = plane().await?;
        let kubernetes = Authority {
            certificate: plane.ca.certificate.clone(),
            key: plane.ca.key.clone(),
        };
        let talos = Authority::new(Algorithm::Ed25519, Some("talos"))?;
        let address = Subnet::claim()?.address(1).to_string();
        let fleet = Fleet::start(FleetSpec {
            clusters: vec![ClusterSpec {
                name: "prod".to_owned(),
                bundle: Some(Bundle::around(&talos, &kubernetes)?.yaml()?),
                kubeconfig: Some(plane.admin_kubeconfig().display().to_string()),
                ..ClusterSpec::default()
            }],
            nodes: vec![NodeSpec::member(name, &address, "prod", Role::Worker)?],
            timings: Timings {
                cordon: HOUR,
                drain,
                ..Timings::default()
            },
            ..FleetSpec::default()
        })
        .await?;
        let node = fleet.node(name)?;
        let worker = Self {
            name,
            plane,
            fleet,
            node,
        };
        worker.create_pod().await?;
        Ok(worker)
    }

    async fn create_pod(&self) -> Result<()> {
        let kubectl = self.plane.kubectl();
        kubectl.run(&["create", "namespace", self.name]).await?;
        let account = ["wait", "--for=create", "serviceaccount/default"];
        self.run(&[&account[..], &["--timeout=60s"]].concat())
            .await?;
        let labels = json!({"app": "web"});
        let spec = json!({"nodeName": self.name, "containers": [{"name": "main", "image": "example.com/app"}]});
        let set = json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "web", "namespace": self.name},
            "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}},
        });
        kubectl.apply(&set.to_string()).await?;
        let uid = ["get", "sts", "web", "-o", "jsonpath={.metadata.uid}"];
        let owner = json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "name": "web", "uid": self.run(&uid).await?, "controller": true,
        });
        let metadata = json!({"name": "web", "namespace": self.name, "labels": labels, "ownerReferences": [owner]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
        kubectl.apply(&pod.to_string()).await?;
        let budget = json!({
            "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "web", "namespace": self.name},
            "spec": {"minAvailable": 1, "selector": {"matchLabels": labels}},
        });
        kubectl.apply(&budget.to_string()).await?;
        let healthy = "--for=jsonpath={.status.currentHealthy}=1";
        self.run(&["wait", "pdb", "web", healthy, "--timeout=60s"])
            .await?;
        Ok(())
    }

    /// Runs kubectl in the namespace of the pod.
    async fn run(&self, args: &[&str]) -> Result<String> {
        let kubectl = self.plane.kubectl();
        kubectl.run(&[args, &["-n", self.name]].concat()).await
    }

    async fn shut_down(&self, force: bool) {
        send(
            &self.fleet,
            &self.node,
            SHUTDOWN,
            &ShutdownRequest { force },
        )
        .await;
    }

    async fn stops(&self) -> Result<()> {
        eventually("power off", async || Ok((!self.node.is_on()).then_some(()))).await
    }

    /// Waits until the API server has refused an eviction that the kubelet of the worker requested.
    async fn refused_eviction(&self) -> Result<()> {
        let user = format!("system:node:{}", self.name);
        let is_refused = |event: &Value| {
            event["user"]["username"] == user
                && event["objectRef"]["subresource"] == "eviction"
                && event["responseStatus"]["code"] == 429
        };
        eventually("a refused eviction", async || {
            let events = self.plane.audit_events()?;
            Ok(events.iter().any(is_refused).then_some(()))
        })
        .await
    }

    /// Returns whether the Node is cordoned, and whether by Talos.
    async fn cordon(&self) -> Result<(bool, bool)> {
        let node = self.run(&["get", "node", self.name, "-o", "json"]).await?;
        let node: Value = serde_json::from_str(&node)?;
        let by_talos = &node["metadata"]["annotations"]["talos.dev/cordoned"];
        Ok((node["spec"]["unschedulable"] == true, by_talos == "true"))
    }

    /// Returns the names of the pods in the namespace.
    async fn pods(&self) -> Result<String> {
        let pods = ["get", "pods", "-o", "name"];
        Ok(self.run(&pods).await?.trim().to_owned())
    }
}

#[tokio::test]
async fn a_shutdown_waits_while_a_budget_allows_no_disruption() -> Result<()> {
    let worker = Worker::start("waits-for-budget", HOUR).await?;
    worker.shut_down(false).await;
    worker.refused_eviction().await?;
    assert_eq!(worker.cordon().await?, (true, true));
    let ready = ["wait", "node", worker.name, "--for=condition=Ready"];
    worker.run(&ready).await?;
    ensure!(worker.node.serving() && worker.node.stage() == Stage::ShuttingDown);

    worker.run(&["delete", "pdb", "web"]).await?;
    worker.stops().await?;
    assert_eq!(worker.pods().await?, "");
    worker.node.power_on();
    eventually("the end of the cordon", async || {
        let cordon = worker.cordon().await?;
        Ok((cordon == (false, false)).then_some(()))
    })
    .await
}

#[tokio::test]
async fn a_shutdown_leaves_pods_after_the_time_limit() -> Result<()> {
    let worker = Worker::start("leaves-pods", 1000).await?;
    // Talos does not take over the cordon of somebody else.
    worker.run(&["cordon", worker.name]).await?;
    worker.shut_down(false).await;
    worker.stops().await?;
    assert_eq!(worker.pods().await?, "pod/web");
    assert_eq!(worker.cordon().await?, (true, false));
    Ok(())
}

#[tokio::test]
async fn a_forced_shutdown_ends_a_drain() -> Result<()> {
    let worker = Worker::start("is-forced", HOUR).await?;
    worker.shut_down(false).await;
    worker.refused_eviction().await?;
    worker.shut_down(true).await;
    worker.stops().await?;
    assert_eq!(worker.pods().await?, "pod/web");
    Ok(())
}
