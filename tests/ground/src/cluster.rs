//! A simulated Talos cluster and the objects that make Ichor manage it.

use crate::controller::NAMESPACE;
use crate::etcd::GeneratedSnapshot;
use crate::kubectl::put;
use crate::leftovers::{self, Objects};
use crate::{ControlPlane, Kubectl, control_plane::base64, eventually};
use anyhow::{Context, Result};
use ichor_crds::conditions::READY;
use ichor_crds::{TalosCluster, TalosMachine};
use ichor_simulator::pki::{Algorithm, Authority, Bundle};
use ichor_simulator::{ClusterSpec, Fleet, FleetSpec, NodeHandle, NodeSpec, Role, Subnet, Timings};
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

/// Label of objects that tests exclude from the webhooks.
pub const WITHOUT_WEBHOOK: &str = "stored-before";

/// The newest release of Talos that the simulator knows.
pub const NEWEST_TALOS: &str = "v1.15.0";
/// The release for tests of what Talos did up to 1.14. It is the one of the simulator's recordings.
pub const TALOS_1_14: &str = "v1.14.0-beta.1";

/// Returns the release that a TalosCluster declares for machines with this version, which may be a pre-release.
pub fn declared_talos(version: &str) -> &str {
    version
        .split_once('-')
        .map_or(version, |(release, _)| release)
}

/// The composition of a cluster. Nodes are named `NAME-cp-1`, `NAME-worker-1`, `NAME-orphan-1`, …
#[derive(Clone, Debug)]
pub struct ClusterSetup {
    /// Name of the cluster.
    pub name: String,
    /// Control planes with an approved TalosMachine.
    pub control_planes: u8,
    /// Workers with an approved TalosMachine.
    pub workers: u8,
    /// Workers without a TalosMachine.
    pub orphans: u8,
    /// Control planes without a TalosMachine.
    pub orphan_control_planes: u8,
    /// `kubernetesAccess` of the TalosCluster.
    pub access: &'static str,
    /// `kubernetesVersion` of the TalosCluster.
    pub kubernetes: &'static str,
    /// The version of Talos in the TalosCluster, and on its nodes.
    pub talos: &'static str,
    /// Changes the specification of a node before it starts.
    pub adjust: fn(&mut NodeSpec),
    /// Algorithm of the bundle's Talos API CA.
    pub os_ca: Algorithm,
    /// Durations of operations on the nodes.
    pub timings: Timings,
}

impl ClusterSetup {
    /// Returns a cluster with one control plane, one orphaned worker and nothing else.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            control_planes: 1,
            workers: 0,
            orphans: 1,
            orphan_control_planes: 0,
            access: "self",
            kubernetes: "v1.37.2",
            talos: NEWEST_TALOS,
            adjust: |_| {},
            os_ca: Algorithm::Ed25519,
            timings: Timings::default(),
        }
    }

    /// Returns the same with a P-384 CA, as Talos 1.15 creates it. Its signatures need more processor time.
    pub fn with_p384(name: &str) -> Self {
        Self {
            os_ca: Algorithm::P384,
            ..Self::new(name)
        }
    }

    /// Returns the same with [`TALOS_1_14`].
    pub fn with_talos_1_14(name: &str) -> Self {
        Self {
            talos: TALOS_1_14,
            ..Self::new(name)
        }
    }
}

/// A running simulated cluster. It stops when it is dropped, and its objects are deleted when the next one starts.
pub struct GroundCluster {
    /// Name of the cluster and of its TalosCluster.
    pub name: String,
    /// The nodes.
    pub fleet: Fleet,
    /// The secrets bundle.
    pub bundle: Bundle,
    kubectl: Kubectl,
    client: kube::Client,
    kubernetes: kube::Client,
    _objects: Objects,
}

impl GroundCluster {
    /// Starts the nodes, which register in `kubernetes`, and creates the objects in `plane`, where Ichor runs. For a cluster that manages
    /// itself, both are the same control plane.
    pub async fn start(
        plane: &ControlPlane,
        kubernetes: &ControlPlane,
        setup: &ClusterSetup,
    ) -> Result<Self> {
        if let Err(error) = leftovers::delete_ended(plane).await {
            // They only slow down this test.
            eprintln!("objects of ended clusters are left: {error:#}");
        }
        let subnet = Subnet::claim()?;
        let kubernetes_ca = Authority {
            certificate: kubernetes.ca.certificate.clone(),
            key: kubernetes.ca.key.clone(),
        };
        // The CA is not new, because certificates are backdated, but never to a time before their CA.
        let now = time::OffsetDateTime::now_utc();
        let (since, until) = (
            now - time::Duration::days(1),
            now + time::Duration::days(3650),
        );
        let os_ca = Authority::valid(setup.os_ca, Some("talos"), since, until)?;
        let bundle = Bundle::around(&os_ca, &kubernetes_ca)?;
        let described = nodes(setup, subnet);
        let fleet = Fleet::start(FleetSpec {
            clusters: vec![ClusterSpec {
                name: setup.name.clone(),
                bundle: Some(bundle.yaml()?),
                endpoint: Some(kubernetes.url().to_owned()),
                kubeconfig: Some(kubernetes.admin_kubeconfig().display().to_string()),
                bootstrapped: Some(true),
                ..ClusterSpec::default()
            }],
            nodes: described.clone(),
            timings: setup.timings.clone(),
            ..FleetSpec::default()
        })
        .await?;
        fleet.set_etcd_data(&setup.name, GeneratedSnapshot::new(&bundle)?)?;
        let cluster = Self {
            name: setup.name.clone(),
            fleet,
            bundle,
            kubectl: plane.kubectl(),
            client: plane.client().await?,
            kubernetes: kubernetes.client().await?,
            _objects: Objects::new(plane, &setup.name),
        };
        cluster.create_objects(setup, kubernetes.url()).await?;
        cluster.registered(&described).await?;
        Ok(cluster)
    }

    /// Like [`Self::start`], but the simulated control planes hold the data of the real etcd of `kubernetes`. It is saved, destroyed and
    /// restored through them, so no other test may use `kubernetes`.
    pub async fn start_with_real_etcd(
        plane: &ControlPlane,
        kubernetes: &ControlPlane,
        setup: &ClusterSetup,
    ) -> Result<Self> {
        let cluster = Self::start(plane, kubernetes, setup).await?;
        cluster
            .fleet
            .set_etcd_data(&setup.name, kubernetes.etcd())?;
        Ok(cluster)
    }

    /// Waits until every kubelet has registered. Otherwise, an inspection might miss a Node.
    async fn registered(&self, described: &[NodeSpec]) -> Result<()> {
        let registers = |node: &&NodeSpec| {
            node.mode == ichor_simulator::StartMode::Configured && !node.kubernetes_node.skip
        };
        let mut names = Vec::new();
        for node in described.iter().filter(registers) {
            let handle = self.fleet.node(&node.name).context("a node")?;
            let name = node.kubernetes_node.name.clone();
            names.push(name.unwrap_or_else(|| handle.hostname()));
        }
        let nodes: Api<Node> = Api::all(self.kubernetes.clone());
        eventually("the Nodes of the cluster", async || {
            let there = nodes.list_metadata(&ListParams::default()).await?;
            let is_there = |name: &String| there.iter().any(|node| node.name_any() == *name);
            Ok(names.iter().all(is_there).then_some(()))
        })
        .await
    }

    /// Waits until the controller has read all approved machines, and has written their statuses and that of the cluster. Afterwards, it does
    /// not read them again by itself (see [`ControllerOptions::new`](crate::ControllerOptions::new)). The cluster needs an approved control
    /// plane.
    pub async fn settled(&self) -> Result<()> {
        let clusters: Api<TalosCluster> = Api::namespaced(self.client.clone(), NAMESPACE);
        let machines: Api<TalosMachine> = Api::namespaced(self.client.clone(), NAMESPACE);
        let own = ListParams::default().fields(&format!("spec.clusterRef.name={}", self.name));
        let is_ready = |machine: &TalosMachine| {
            let mut conditions = machine.status.iter().flat_map(|it| &it.conditions);
            conditions.any(|one| one.type_ == READY && one.status == "True")
        };
        eventually("the approved machines to be ready", async || {
            let cluster = clusters.get(&self.name).await?;
            let status = cluster.status.unwrap_or_default();
            let bootstrap = status.bootstrap.unwrap_or_default();
            let is_written = !status.conditions.is_empty() && bootstrap.completed_at.is_some();
            let machines = machines.list(&own).await?;
            let mut approved = machines.iter().filter(|machine| machine.is_approved());
            Ok((is_written && approved.all(is_ready)).then_some(()))
        })
        .await
    }

    /// Returns the node `NAME-SHORT`, for example with SHORT `orphan-1`.
    pub fn node(&self, short: &str) -> Result<NodeHandle> {
        self.fleet
            .node(&format!("{}-{short}", self.name))
            .with_context(|| format!("node {short}"))
    }

    /// Registers a node as an approved machine of the cluster.
    pub async fn approve(&self, short: &str, role: &str) -> Result<()> {
        let node = self.node(short)?;
        self.apply(&machine(&self.name, &node, role, "Approved"))
            .await
    }

    /// Like [`Self::approve`], without the webhook: see [`WITHOUT_WEBHOOK`].
    pub async fn approve_without_webhook(&self, short: &str, role: &str) -> Result<()> {
        let mut machine = machine(&self.name, &self.node(short)?, role, "Approved");
        machine["metadata"]["labels"] = json!({WITHOUT_WEBHOOK: "yes"});
        self.apply(&machine).await
    }

    /// Creates a TalosMachine for a node with this approval.
    pub async fn register(&self, short: &str, approval: &str) -> Result<()> {
        let node = self.node(short)?;
        self.apply(&machine(&self.name, &node, "worker", approval))
            .await
    }

    /// Replaces the content of the bundle Secret with `yaml`.
    pub async fn replace_bundle(&self, yaml: &str) -> Result<()> {
        self.apply(&bundle_secret(&self.name, yaml)).await
    }

    /// Returns kubectl as an administrator of the control plane where Ichor runs.
    pub fn kubectl(&self) -> &Kubectl {
        &self.kubectl
    }

    /// Returns an administrator's client for the Kubernetes API that has its Nodes.
    pub fn kubernetes(&self) -> &kube::Client {
        &self.kubernetes
    }

    /// Returns the number of resets that were requested from all nodes, including rejected ones.
    pub fn resets(&self) -> usize {
        self.fleet
            .nodes()
            .iter()
            .map(|node| node.calls_of("Reset").len())
            .sum()
    }

    async fn apply(&self, object: &Value) -> Result<()> {
        put(self.client.clone(), object).await
    }

    async fn create_objects(&self, setup: &ClusterSetup, endpoint: &str) -> Result<()> {
        let mut objects = vec![
            bundle_secret(&self.name, &self.bundle.yaml()?),
            json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
                "metadata": {"name": self.name, "namespace": NAMESPACE},
                "spec": {
                    "endpoint": endpoint, "talosVersion": declared_talos(setup.talos), "kubernetesVersion": setup.kubernetes,
                    "secretsBundleRef": {"name": secret_name(&self.name)}, "kubernetesAccess": setup.access,
                },
            }),
        ];
        for (prefix, count, role) in [
            ("cp", setup.control_planes, "controlplane"),
            ("worker", setup.workers, "worker"),
        ] {
            for number in 1..=count {
                objects.push(machine(
                    &self.name,
                    &self.node(&format!("{prefix}-{number}"))?,
                    role,
                    "Approved",
                ));
            }
        }
        for object in &objects {
            self.apply(object).await?;
        }
        Ok(())
    }
}

fn nodes(setup: &ClusterSetup, subnet: Subnet) -> Vec<NodeSpec> {
    let groups = [
        ("cp", setup.control_planes, Role::ControlPlane),
        ("orphan-cp", setup.orphan_control_planes, Role::ControlPlane),
        ("worker", setup.workers, Role::Worker),
        ("orphan", setup.orphans, Role::Worker),
    ];
    let names = groups.into_iter().flat_map(|(prefix, count, role)| {
        (1..=count).map(move |number| (format!("{prefix}-{number}"), role))
    });
    (1_u8..)
        .zip(names)
        .map(|(number, (short, role))| {
            let mut node = NodeSpec {
                name: format!("{}-{short}", setup.name),
                address: subnet.address(number),
                mode: ichor_simulator::StartMode::Configured,
                role,
                cluster: Some(setup.name.clone()),
                talos_version: setup.talos.to_owned(),
                ..NodeSpec::default()
            };
            (setup.adjust)(&mut node);
            node
        })
        .collect()
}

fn secret_name(cluster: &str) -> String {
    format!("{cluster}-bundle")
}

fn bundle_secret(cluster: &str, yaml: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": {"name": secret_name(cluster), "namespace": NAMESPACE},
        "data": {"bundle": base64(yaml)},
    })
}

fn machine(cluster: &str, node: &NodeHandle, role: &str, approval: &str) -> Value {
    let uuid = node.uuid().to_lowercase();
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
        "metadata": {"name": uuid, "namespace": NAMESPACE},
        "spec": {
            "clusterRef": {"name": cluster}, "approval": approval, "role": role,
            "identity": {"uuid": uuid, "serial": node.serial(), "macs": node.macs()},
            "endpoint": node.address().to_string(), "hostname": node.hostname(),
            "install": {"disk": "/dev/sda"},
            "maintenanceFingerprint": "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=",
        },
    })
}
