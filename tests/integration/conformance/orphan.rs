//! A simulated orphan that the installed Ichor can dial: in a Pod, or in this process if the cluster has no kubelets.

use crate::conformance::cluster::{Cluster, image};
use crate::conformance::release::ROLLOUT;
use anyhow::{Result, ensure};
use ichor_ground::control_plane::client;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::forward::Forward;
use ichor_ground::{ControlPlane, Kubectl, eventually};
use ichor_simulator::pki::{Algorithm, Authority, Bundle};
use ichor_simulator::{Fleet, FleetSpec, Subnet, bind_control, serve_control};
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::task::JoinSet;

/// Name of its cluster.
pub const CLUSTER: &str = "conformance";
/// Its system UUID.
pub const UUID: &str = "7d1e5a90-0042-3510-8052-b4c04f463140";
const FLEET: &str = "clusters: [{name: conformance, bootstrapped: true, p384: true}]";
const CONTROL_PORT: u16 = 8080;

pub struct Orphan {
    pub address: String,
    control: SocketAddr,
    _forward: Option<Forward>,
    _server: JoinSet<Result<()>>,
}

impl Orphan {
    pub async fn start(cluster: &Cluster) -> Result<Self> {
        let orphan = match &cluster.ground {
            Some(ground) => Self::in_process(&ground.plane).await?,
            None => Self::in_pod(&cluster.kubectl).await?,
        };
        eventually("the simulator", async || {
            orphan.get("nodes").await.map(Some)
        })
        .await?;
        let node = json!({
            "name": "orphan", "address": orphan.address, "routable": true, "uuid": UUID,
            "mode": "configured", "role": "worker", "cluster": CLUSTER, "talosVersion": ichor_ground::NEWEST_TALOS,
        });
        orphan
            .send(http::Method::POST, "nodes", node.to_string())
            .await?;
        // A Node that registers between the inspection and the consent makes Ichor refuse the wipe.
        if let Some(ground) = &cluster.ground {
            let nodes: Api<Node> = Api::all(ground.plane.client().await?);
            eventually("the orphan's Node", async || {
                Ok(nodes.get_opt("orphan").await?)
            })
            .await?;
        }
        Ok(orphan)
    }

    /// Returns the secrets bundle of its cluster.
    pub async fn bundle(&self) -> Result<String> {
        self.get(&format!("clusters/{CLUSTER}/bundle")).await
    }

    /// Returns the roles in the client certificate of each Reset.
    pub async fn resets(&self) -> Result<Value> {
        let calls = self.get("nodes/orphan/calls?method=Reset").await?;
        let calls: Vec<Value> = serde_json::from_str(&calls)?;
        Ok(calls.iter().map(|call| call["subject"].clone()).collect())
    }

    async fn in_process(plane: &ControlPlane) -> Result<Self> {
        let kubernetes_ca = Authority {
            certificate: plane.ca.certificate.clone(),
            key: plane.ca.key.clone(),
        };
        let bundle = Bundle::around(
            &Bundle::with_os_ca(Algorithm::P384)?.os_ca()?,
            &kubernetes_ca,
        )?;
        let mut spec = FleetSpec::parse(FLEET)?;
        spec.clusters[0].bundle = Some(bundle.yaml()?);
        spec.clusters[0].kubeconfig = Some(plane.admin_kubeconfig().display().to_string());
        let fleet = Fleet::start(spec).await?;
        let listener = bind_control("127.0.0.1:0".parse()?).await?;
        let control = listener.local_addr()?;
        let mut server = JoinSet::new();
        server.spawn(serve_control(listener, Arc::new(fleet.into())));
        Ok(Self {
            address: Subnet::claim()?.address(1).to_string(),
            control,
            _forward: None,
            _server: server,
        })
    }

    /// The Pod is deleted with the namespace.
    async fn in_pod(kubectl: &Kubectl) -> Result<Self> {
        let metadata =
            json!({"name": "simulator", "namespace": NAMESPACE, "labels": {"app": "simulator"}});
        let fleet = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"fleet.yaml": FLEET}});
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": metadata,
            "spec": {
                "automountServiceAccountToken": false,
                "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
                "tolerations": [{"key": "node-role.kubernetes.io/control-plane", "operator": "Exists"}],
                "volumes": [{"name": "fleet", "configMap": {"name": "simulator"}}],
                "containers": [{
                    "name": "simulator", "image": image("CONFORMANCE_SIMULATOR_IMAGE")?, "imagePullPolicy": "IfNotPresent",
                    "args": ["--fleet=/fleet/fleet.yaml", format!("--control=127.0.0.1:{CONTROL_PORT}")],
                    "volumeMounts": [{"name": "fleet", "mountPath": "/fleet"}],
                    "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
                }],
            },
        });
        kubectl.put(&fleet).await?;
        kubectl.put(&pod).await?;
        let name = "pod/simulator";
        kubectl
            .run(&[
                "wait",
                "--for=condition=Ready",
                name,
                "-n",
                NAMESPACE,
                ROLLOUT,
            ])
            .await?;
        let address = kubectl
            .run(&["get", name, "-n", NAMESPACE, "-o=jsonpath={.status.podIP}"])
            .await?;
        let client = client(kubectl.kubeconfig()).await?;
        let forward = Forward::start(client, "app=simulator", CONTROL_PORT).await?;
        Ok(Self {
            address,
            control: forward.address,
            _forward: Some(forward),
            _server: JoinSet::new(),
        })
    }

    async fn get(&self, path: &str) -> Result<String> {
        self.send(http::Method::GET, path, String::new()).await
    }

    async fn send(&self, method: http::Method, path: &str, body: String) -> Result<String> {
        let client = reqwest::Client::builder().no_proxy().build()?;
        let request = client.request(method, format!("http://{}/{path}", self.control));
        let response = request
            .header("content-type", "application/json")
            .body(body)
            .send()
            .await?;
        let status = response.status();
        let text = response.text().await?;
        ensure!(status.is_success(), "{path}: {status}: {text}");
        Ok(text)
    }
}
