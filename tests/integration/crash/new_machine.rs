//! A machine in maintenance mode. Either discovery finds it, or a person approves it, and it becomes a control plane. If its configuration or
//! the Bootstrap is lost, the person does what the condition says.

use crate::crash::objects::{apply, configure, control_plane, merge, secret};
use crate::crash::points::Scenario;
use crate::crash::work::{End, Work};
use anyhow::{Result, bail, ensure};
use async_trait::async_trait;
use ichor_crds::conditions::{BOOTSTRAP_LOST, READY, machine as reason};
use ichor_crds::{Approval, RETRY, TalosCluster, TalosMachine};
use ichor_ground::NEWEST_TALOS;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Kubectl, Replicas, ensure_eq, eventually};
use ichor_simulator::{ClusterSpec, Fleet, FleetSpec, NodeHandle, NodeSpec, Role, Subnet, Timings};
use kube::Api;
use kube::api::ListParams;
use serde_json::{Value, json};

/// A cluster with one machine in maintenance mode.
pub struct NewMachine {
    scenario: Scenario,
    cluster: String,
    /// Nothing answers there.
    endpoint: String,
    fleet: Fleet,
    node: NodeHandle,
    kubectl: Kubectl,
    machines: Api<TalosMachine>,
    clusters: Api<TalosCluster>,
}

impl NewMachine {
    /// Starts the cluster, and waits until the controller has nothing to do for it.
    pub async fn prepare(replicas: &Replicas, scenario: Scenario, name: &str) -> Result<Self> {
        let subnet = Subnet::claim()?;
        let [new, member] = [1, 2].map(|number| subnet.address(number).to_string());
        let has_etcd = scenario == Scenario::SecondControlPlane;
        let mut nodes = vec![NodeSpec::maintenance(&format!("{name}-new"), &new)?];
        if has_etcd {
            let first = format!("{name}-first");
            nodes.push(NodeSpec::member(&first, &member, name, Role::ControlPlane)?);
        }
        for node in &mut nodes {
            NEWEST_TALOS.clone_into(&mut node.talos_version);
        }
        let fleet = Fleet::start(FleetSpec {
            clusters: vec![ClusterSpec {
                name: name.to_owned(),
                bootstrapped: Some(has_etcd),
                p384: true,
                ..ClusterSpec::default()
            }],
            nodes,
            timings: timings(),
            ..FleetSpec::default()
        })
        .await?;
        let client = replicas.plane.client().await?;
        let machine = Self {
            scenario,
            cluster: name.to_owned(),
            endpoint: format!("https://{}:6443", subnet.address(200)),
            node: fleet.node(&format!("{name}-new"))?,
            fleet,
            kubectl: replicas.plane.kubectl(),
            machines: Api::namespaced(client.clone(), NAMESPACE),
            clusters: Api::namespaced(client, NAMESPACE),
        };
        let bundle = machine.fleet.bundle(name)?;
        machine.apply(&secret(name, &bundle)).await?;
        machine.apply(&machine.described()).await?;
        if has_etcd {
            let first = machine.node("first")?;
            let approved = control_plane(name, &first);
            configure(&first, &bundle, &machine.described(), &approved, None)?;
            machine.apply(&approved).await?;
        }
        eventually("the cluster to be ready", async || {
            let status = machine.clusters.get(name).await?.status.unwrap_or_default();
            let mut conditions = status.conditions.iter();
            let is_ready = conditions.any(|one| one.type_ == READY && one.status == "True");
            let runs = status.bootstrap.is_some_and(|it| it.completed_at.is_some());
            Ok((is_ready && runs == has_etcd).then_some(()))
        })
        .await?;
        Ok(machine)
    }

    /// Returns the TalosCluster.
    fn described(&self) -> Value {
        json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
            "metadata": {"name": self.cluster, "namespace": NAMESPACE},
            "spec": {
                "endpoint": self.endpoint, "talosVersion": NEWEST_TALOS, "kubernetesVersion": "v1.37.2",
                "secretsBundleRef": {"name": format!("{}-bundle", self.cluster)},
                "kubernetesAccess": "bundle", "bootstrap": true,
            },
        })
    }

    /// Approves the new machine with its current certificate.
    async fn approve(&self) -> Result<()> {
        self.apply(&control_plane(&self.cluster, &self.node)).await
    }

    async fn apply(&self, object: &Value) -> Result<()> {
        apply(&self.kubectl, object).await
    }

    /// Returns the end. Before that, returns an error with the current state.
    async fn end(&self) -> Result<End> {
        let uuid = self.node.uuid().to_lowercase();
        let machine = self.machines.get(&uuid).await?.status.unwrap_or_default();
        let cluster = self.clusters.get(&self.cluster).await?;
        let cluster = cluster.status.unwrap_or_default();
        let mut conditions = cluster.conditions.iter();
        let is_lost = conditions.any(|one| one.type_ == BOOTSTRAP_LOST);
        let bootstrap = cluster.bootstrap.as_ref();
        let has_etcd = bootstrap.is_some_and(|it| it.completed_at.is_some());
        let mut conditions = machine.conditions.iter();
        let ready = conditions.find(|one| one.type_ == READY);
        match ready.map(|ready| ready.reason.as_str()) {
            Some(reason::AWAITING_APPROVAL) if machine.hardware.is_some() => Ok(End::Done),
            Some(reason::CONVERGED) if has_etcd && !is_lost => Ok(End::Done),
            Some(reason::RECORDED_NOT_OBSERVED) => Ok(End::Lost(reason::RECORDED_NOT_OBSERVED)),
            Some(reason::BOOTSTRAP_LOST) if is_lost => Ok(End::Lost(reason::BOOTSTRAP_LOST)),
            _ => bail!("the machine is {machine:?}, and its cluster {cluster:?}"),
        }
    }

    /// Checks that the machine was registered once, and waits for a person who can compare its certificate.
    async fn check_registration(&self) -> Result<()> {
        let own = format!("spec.clusterRef.name={}", self.cluster);
        let own = ListParams::default().fields(&own);
        let stored = self.machines.list(&own).await?.items;
        let [machine] = stored.as_slice() else {
            bail!("not one TalosMachine, but {stored:?}");
        };
        let status = machine.status.clone().unwrap_or_default();
        let (address, fingerprint) = (self.node.address().to_string(), self.node.fingerprint());
        ensure_eq!(machine.spec.approval, Approval::Pending);
        ensure_eq!(machine.dial_endpoint(), Some(address.as_str()));
        ensure_eq!(status.maintenance_fingerprint, Some(fingerprint));
        Ok(())
    }
}

/// Returns short durations. The machine is ready for its next step before the controller reads it again, so all runs have the same writes.
pub fn timings() -> Timings {
    Timings {
        install: 20,
        boot: 20,
        runtime: 20,
        etcd: 20,
        stop: 20,
        down: 20,
        ..Timings::default()
    }
}

#[async_trait(?Send)]
impl Work for NewMachine {
    fn cluster(&self) -> &str {
        &self.cluster
    }

    fn fleet(&self) -> &Fleet {
        &self.fleet
    }

    async fn run(&self) -> Result<End> {
        if self.scenario == Scenario::Discovery {
            let mut cluster = self.described();
            let address = self.node.address().to_string();
            cluster["spec"]["discovery"] = json!({"addresses": [address], "interval": "30s"});
            self.apply(&cluster).await?;
        } else {
            self.approve().await?;
        }
        eventually("the end", async || self.end().await.map(Some)).await
    }

    async fn check(&self, end: End) -> Result<()> {
        let (configurations, bootstraps, joins) = match self.scenario {
            Scenario::FirstControlPlane => (1, 1, end == End::Done),
            Scenario::SecondControlPlane => (1, 0, end == End::Done),
            _ => (0, 0, false),
        };
        for (method, most) in [
            ("ApplyConfiguration", configurations),
            ("Bootstrap", bootstraps),
        ] {
            let nodes = self.fleet.nodes().iter();
            let sent: Vec<_> = nodes.flat_map(|node| node.calls_of(method)).collect();
            ensure!(sent.len() <= most, "more than {most} calls: {sent:?}");
        }
        ensure_eq!(self.node.etcd_member_id().is_some(), joins);
        if self.scenario == Scenario::Discovery {
            self.check_registration().await?;
        }
        Ok(())
    }

    async fn start_again(&self, lost: &'static str) -> Result<()> {
        // The next calls are those of another boot, or of another attempt.
        self.node.forget_calls();
        if lost == reason::BOOTSTRAP_LOST {
            let retry = json!({"metadata": {"annotations": {RETRY: "true"}}});
            merge(&self.kubectl, "taloscluster", &self.cluster, &retry).await?;
        } else {
            self.node.power_off();
            self.node.power_on();
            eventually("the machine to start again", async || {
                Ok(self.node.in_maintenance().then_some(()))
            })
            .await?;
            self.approve().await?;
        }
        eventually("the work to be done", async || {
            ensure_eq!(self.end().await?, End::Done);
            Ok(Some(()))
        })
        .await?;
        self.check(End::Done).await
    }
}
