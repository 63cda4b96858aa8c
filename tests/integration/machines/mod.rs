//! Tests the way of machines from maintenance mode into a new cluster, and how they are kept there.

mod bundle_values;
mod hardware;
mod secrets;
mod storages;
mod twin;
mod upkeep;

use crate::common;
use anyhow::{Context as _, Result, bail, ensure};
use ichor_crds::conditions::machine::{EXISTING_CLUSTER, JOINING, MAINTENANCE_CERTIFICATE_CHANGED};
use ichor_crds::conditions::{BOOTSTRAP_LOST, READY};
use ichor_crds::{RETRY, TalosCluster, TalosMachine};
use ichor_ground::controller::{NAMESPACE, SHORT_DEADLINE};
use ichor_ground::leftovers::{Objects, delete_ended};
use ichor_ground::{
    NEWEST_TALOS, OwnWorld, SharedWorld, TALOS_1_14, World, declared_talos, ensure_eq, eventually,
};
use ichor_simulator::{Action, ClusterSpec, Fault, Fleet, FleetSpec, NodeHandle, NodeSpec, Subnet};
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

/// Flags with which the controller checks machines often.
const INTERVALS: &[(&str, &str)] = &[
    ("--machine-watch-interval", "1s"),
    ("--machine-probe-interval", "3s"),
    ("--machine-quiet-time", "200ms"),
    ("--machine-try-delay", "1s"),
    ("--storage-interval", "3s"),
    ("--operation-watch-interval", "500ms"),
    ("--operation-silence", "1s"),
];

/// Returns the world of the calling test. It is shared, unless the test has called [`own_ground`].
async fn ground() -> Result<&'static World> {
    static GROUND: SharedWorld = SharedWorld::new();
    GROUND
        .get(World::start_with(common::ichor(), INTERVALS))
        .await
}

/// Gives the test of an expiry its own world, in which that deadline is short.
async fn own_ground(deadline: &str, value: &str) -> Result<OwnWorld> {
    let flags = [INTERVALS, &[(deadline, value)]].concat();
    OwnWorld::start(common::ichor(), &flags).await
}

/// The name of a cluster, and the Talos of its machines. With only a name, that is the newest.
#[derive(Clone, Copy)]
struct Site {
    name: &'static str,
    talos: &'static str,
}

impl From<&'static str> for Site {
    fn from(name: &'static str) -> Self {
        Self {
            name,
            talos: NEWEST_TALOS,
        }
    }
}

fn talos_1_14(name: &'static str) -> Site {
    Site {
        name,
        talos: TALOS_1_14,
    }
}

/// Machines in maintenance mode, and the cluster that they become.
struct NewCluster {
    name: &'static str,
    talos: &'static str,
    fleet: Fleet,
    /// Nothing answers there.
    endpoint: String,
    machines: Api<TalosMachine>,
    clusters: Api<TalosCluster>,
    _objects: Objects,
}

impl NewCluster {
    /// Starts machines with these host names. Those with "cp" become control planes, and those with "unnamed" get no `spec.hostname`.
    async fn start(site: impl Into<Site>, hosts: &[&str]) -> Result<Self> {
        Self::start_as(site, hosts, ClusterSpec::default()).await
    }

    /// Does the same for a cluster with other properties.
    async fn start_as(site: impl Into<Site>, hosts: &[&str], spec: ClusterSpec) -> Result<Self> {
        Self::start_with(site, hosts, spec, |_| {}).await
    }

    /// Does the same for machines with other properties.
    async fn start_with(
        site: impl Into<Site>,
        hosts: &[&str],
        spec: ClusterSpec,
        edit: fn(&mut NodeSpec),
    ) -> Result<Self> {
        let Site { name, talos } = site.into();
        let subnet = Subnet::claim()?;
        let nodes = (1_u8..).zip(hosts).map(|(number, host)| {
            let address = subnet.address(number).to_string();
            let mut node = NodeSpec::maintenance(host, &address)?;
            talos.clone_into(&mut node.talos_version);
            edit(&mut node);
            Ok(node)
        });
        let fleet = Fleet::start(FleetSpec {
            clusters: vec![ClusterSpec {
                name: name.to_owned(),
                bootstrapped: Some(false),
                ..spec
            }],
            nodes: nodes.collect::<Result<_>>()?,
            ..FleetSpec::default()
        });
        let plane = &ground().await?.plane;
        if let Err(error) = delete_ended(plane).await {
            // They only slow down this test.
            eprintln!("objects of ended clusters are left: {error:#}");
        }
        let client = plane.client().await?;
        Ok(Self {
            _objects: Objects::new(plane, name),
            name,
            talos,
            fleet: fleet.await?,
            endpoint: format!("https://{}:6443", subnet.address(200)),
            machines: Api::namespaced(client.clone(), NAMESPACE),
            clusters: Api::namespaced(client, NAMESPACE),
        })
    }

    /// Describes another machine in maintenance mode, with the cluster's Talos.
    fn blank(&self, host: &str, address: &str) -> Result<NodeSpec> {
        Ok(NodeSpec {
            talos_version: self.talos.to_owned(),
            ..NodeSpec::maintenance(host, address)?
        })
    }

    /// Creates the cluster from nothing, and approves all machines in the same request.
    async fn approve(&self) -> Result<()> {
        self.approve_in(&json!({"bootstrap": true})).await
    }

    /// Does the same in a cluster with these fields.
    async fn approve_in(&self, fields: &Value) -> Result<()> {
        let name = self.name;
        let mut spec = json!({
            "endpoint": self.endpoint, "talosVersion": declared_talos(self.talos), "kubernetesVersion": "v1.37.2",
            "secretsBundleRef": {"name": name}, "kubernetesAccess": "bundle",
        });
        for (field, value) in fields.as_object().into_iter().flatten() {
            spec[field] = value.clone();
        }
        let mut objects = vec![
            json!({
                "apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": NAMESPACE},
                "stringData": {"bundle": self.fleet.bundle(name)?},
            }),
            json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
                "metadata": {"name": name, "namespace": NAMESPACE},
                "spec": spec,
            }),
        ];
        objects.extend(self.fleet.nodes().iter().map(|node| machine(name, node)));
        let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
        let kubectl = ground().await?.plane.kubectl();
        kubectl.apply(&list.to_string()).await.map(drop)
    }

    /// Returns the condition `Ready` of a machine, once it has one.
    async fn ready(&self, node: &NodeHandle) -> Result<Option<Condition>> {
        let machine = self.machines.get(&node.uuid().to_lowercase()).await?;
        let conditions = machine.status.unwrap_or_default().conditions;
        Ok(conditions.into_iter().find(|one| one.type_ == READY))
    }

    /// Waits until the condition `Ready` of a machine has this reason.
    async fn reports(&self, node: &NodeHandle, reason: &str) -> Result<()> {
        let reported = eventually(reason, async || {
            let ready = self.ready(node).await?;
            Ok(ready.filter(|ready| ready.reason == reason).map(drop))
        });
        let controller = &ground().await?.controller;
        reported.await.map_err(|error| controller.explain(&error))
    }

    /// Waits until a machine's `Ready` message contains `text`.
    async fn wait_for_message(&self, node: &NodeHandle, text: &str) -> Result<()> {
        eventually(text, async || {
            let ready = self.ready(node).await?.context("a condition Ready")?;
            ensure!(ready.message.contains(text), "{ready:?}");
            Ok(Some(()))
        })
        .await
    }

    /// Requests another Bootstrap.
    async fn retry(&self) -> Result<()> {
        let change = json!({"metadata": {"annotations": {RETRY: "true"}}});
        let kubectl = ground().await?.plane.kubectl();
        let merged = kubectl
            .merge("taloscluster", self.name, &change, &[])
            .await?;
        ensure!(merged.ok, "{merged:?}");
        Ok(())
    }

    /// Waits until all machines run as members of the cluster.
    async fn joined(&self) -> Result<()> {
        let joined = eventually("all machines to be ready", async || {
            for node in self.fleet.nodes() {
                let ready = self.ready(node).await?;
                let ready = ready.with_context(|| format!("{} has no status", node.name()))?;
                if ready.status != "True" {
                    bail!("{}: {} {}", node.name(), ready.reason, ready.message);
                }
            }
            Ok(Some(()))
        });
        let controller = &ground().await?.controller;
        joined.await.map_err(|error| controller.explain(&error))
    }

    /// Returns how often each machine got a call.
    fn calls(&self, method: &str) -> Vec<usize> {
        let nodes = self.fleet.nodes().iter();
        nodes.map(|node| node.calls_of(method).len()).collect()
    }
}

/// Changes a status with the account of the controller [only-controller-writes-status].
async fn set_status(kind: &str, name: &str, status: &Value) -> Result<()> {
    let flags = [
        "--subresource=status",
        "--as=system:serviceaccount:ichor-system:ichor-controller",
        "--as-group=system:masters",
    ];
    let kubectl = ground().await?.plane.kubectl();
    let change = json!({"status": status});
    let merged = kubectl.merge(kind, name, &change, &flags).await?;
    ensure!(merged.ok, "{merged:?}");
    Ok(())
}

/// Sets `spec.paused` of a machine.
async fn set_paused(node: &NodeHandle, paused: bool) -> Result<()> {
    let name = node.uuid().to_lowercase();
    let change = json!({"spec": {"paused": paused}});
    let kubectl = ground().await?.plane.kubectl();
    let merged = kubectl.merge("talosmachine", &name, &change, &[]).await?;
    ensure!(merged.ok, "{merged:?}");
    Ok(())
}

/// Waits for an Event about an object, and returns its text.
async fn event(object: &str, reason: &str) -> Result<String> {
    let World {
        plane, controller, ..
    } = ground().await?;
    let events: Api<Event> = Api::namespaced(plane.client().await?, NAMESPACE);
    let about = format!("involvedObject.name={object},reason={reason}");
    let about = ListParams::default().fields(&about);
    let written = eventually(reason, async || {
        let found = events.list(&about).await?.items;
        Ok(found.into_iter().find_map(|event| event.message))
    });
    written.await.map_err(|error| controller.explain(&error))
}

/// Waits until a series that an alert uses is above zero.
async fn metric(series: &str) -> Result<()> {
    let controller = &ground().await?.controller;
    eventually(series, async || {
        let (_, metrics) = controller.get("/metrics").await?;
        let value = metrics.lines().find_map(|line| line.strip_prefix(series));
        Ok(value.is_some_and(|it| it.trim() != "0").then_some(()))
    })
    .await
}

fn machine(cluster: &str, node: &NodeHandle) -> Value {
    let uuid = node.uuid().to_lowercase();
    let is_control_plane = node.name().contains("cp");
    let mut machine = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
        "metadata": {"name": uuid, "namespace": NAMESPACE},
        "spec": {
            "clusterRef": {"name": cluster}, "approval": "Approved",
            "role": if is_control_plane { "controlplane" } else { "worker" },
            "identity": {"uuid": uuid, "serial": node.serial(), "macs": node.macs()},
            "endpoint": node.address().to_string(), "install": {"disk": "/dev/sda"},
            "maintenanceFingerprint": node.fingerprint(),
        },
    });
    if !node.name().contains("unnamed") {
        machine["spec"]["hostname"] = json!(node.name());
    }
    machine
}

/// [at-most-once] [pin-maintenance-certificate]
#[tokio::test]
async fn machines_approved_in_the_same_second_all_join_with_one_bootstrap() -> Result<()> {
    let hosts = ["new-cp-1", "new-cp-2", "new-cp-3", "new-worker"];
    let cluster = NewCluster::start(talos_1_14("new"), &hosts).await?;
    approve_with_slow_promotion(&cluster).await?;
    cluster.joined().await?;
    ensure_eq!(cluster.fleet.etcd_members("new")?.len(), 3);
    ensure_eq!(cluster.calls("Bootstrap").iter().sum::<usize>(), 1);
    ensure_eq!(cluster.calls("ApplyConfiguration"), [1; 4]);

    // An edit of the cluster upgrades nothing, so a new machine gets the version of the others.
    let kubectl = ground().await?.plane.kubectl();
    let newer = json!({"spec": {"kubernetesVersion": "v1.37.3"}});
    let edited = kubectl.merge("taloscluster", "new", &newer, &[]).await?;
    ensure!(edited.ok, "{edited:?}");

    // Its certificate is new, so a person must approve it again.
    let worker = cluster.fleet.node("new-worker")?;
    worker.wipe();
    cluster
        .reports(&worker, MAINTENANCE_CERTIFICATE_CHANGED)
        .await?;
    ensure_eq!(worker.calls_of("ApplyConfiguration").len(), 1);
    let change = json!({"spec": {"maintenanceFingerprint": worker.fingerprint()}});
    let name = worker.uuid().to_lowercase();
    // The approver sees its current disks, although discovery does not cover its address.
    let status = cluster.machines.get(&name).await?.status;
    let hardware = status.and_then(|it| it.hardware).context("no hardware")?;
    ensure_eq!(hardware.disks.len(), worker.disks().len());
    let approved = kubectl.merge("talosmachine", &name, &change, &[]).await?;
    ensure!(approved.ok, "{approved:?}");
    cluster.joined().await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), [1, 1, 1, 2]);
    let status = cluster.machines.get(&name).await?.status;
    let version = status.and_then(|status| status.kubernetes_version);
    ensure_eq!(version.as_deref(), Some("v1.37.2"));
    restore_while_etcd_is_down(&cluster).await
}

/// Only the disks show that the cluster has etcd. It gets no Bootstrap, even on request [do-not-trust-status].
async fn restore_while_etcd_is_down(cluster: &NewCluster) -> Result<()> {
    let changes = ["ApplyConfiguration", "Bootstrap"];
    let before = changes.map(|method| cluster.calls(method));
    let control_planes = &cluster.fleet.nodes()[..3];
    control_planes.iter().for_each(NodeHandle::stop_etcd);
    for node in control_planes {
        cluster
            .wait_for_message(node, "etcd is not running")
            .await?;
    }
    for node in control_planes {
        set_status("talosmachine", &node.uuid().to_lowercase(), &Value::Null).await?;
    }
    set_status("taloscluster", cluster.name, &json!({"bootstrap": null})).await?;
    cluster.retry().await?;
    for node in control_planes {
        cluster.wait_for_message(node, "/var/lib/etcd").await?;
    }
    control_planes[1..].iter().for_each(NodeHandle::power_off);
    let silent = "does not respond, so it may have etcd data";
    cluster.wait_for_message(&control_planes[0], silent).await?;
    ensure_eq!(changes.map(|method| cluster.calls(method)), before);
    Ok(())
}

/// Approves all machines, and delays the promotion of a learner until its machine reports it.
async fn approve_with_slow_promotion(cluster: &NewCluster) -> Result<()> {
    for node in cluster.fleet.nodes() {
        node.hold_promotion(true);
    }
    cluster.approve().await?;
    let learner = eventually("a control plane to be a learner", async || {
        for node in cluster.fleet.nodes() {
            if let Some(ready) = cluster.ready(node).await?
                && ready.message.contains("copying etcd data")
            {
                return Ok(Some(ready));
            }
        }
        Ok(None)
    })
    .await?;
    ensure_eq!(learner.reason.as_str(), JOINING);
    metric(r#"ichor_machine_wait_seconds{reason="Joining",joined="false"}"#).await?;
    for node in cluster.fleet.nodes() {
        node.hold_promotion(false);
    }
    Ok(())
}

/// Nobody has stated that the cluster is new, so a second Bootstrap could destroy its data.
#[tokio::test]
async fn a_machine_of_an_existing_cluster_gets_no_configuration() -> Result<()> {
    let cluster = NewCluster::start("existing", &["existing-cp"]).await?;
    cluster.approve_in(&json!({})).await?;
    let node = cluster.fleet.node("existing-cp")?;
    cluster.reports(&node, EXISTING_CLUSTER).await?;
    ensure_eq!(cluster.calls("ApplyConfiguration"), [0]);
    ensure_eq!(cluster.calls("Bootstrap"), [0]);
    Ok(())
}

/// Talos accepts the Bootstrap and loses it.
#[tokio::test]
async fn a_lost_bootstrap_is_sent_again_only_on_request() -> Result<()> {
    let _ground = own_ground("--machine-bootstrap-timeout", SHORT_DEADLINE).await?;
    let cluster = NewCluster::start("lost", &["lost-cp"]).await?;
    let node = cluster.fleet.node("lost-cp")?;
    node.fault(Fault::on("Bootstrap", Action::Ignore).times(1));
    cluster.approve().await?;
    let is_lost = |cluster: &TalosCluster| {
        let mut conditions = cluster.status.iter().flat_map(|it| &it.conditions);
        conditions.any(|one| one.type_ == BOOTSTRAP_LOST)
    };
    eventually("the condition BootstrapLost", async || {
        let seen = cluster.clusters.get("lost").await?;
        Ok(is_lost(&seen).then_some(()))
    })
    .await?;
    ensure_eq!(cluster.calls("Bootstrap"), [1]);
    metric(r#"ichor_clusters{reason="BootstrapLost"}"#).await?;

    node.set_etcd_files(true);
    cluster.retry().await?;
    cluster.wait_for_message(&node, "/var/lib/etcd").await?;
    ensure_eq!(cluster.calls("Bootstrap"), [1]);

    // A person pauses the machine during the last reading before the Bootstrap [read-live-before-acting].
    let members = "Members.cluster.talos.dev";
    node.fault(Fault::always(Action::Hold).resource(members));
    eventually("the reading to be held", async || {
        let mut open = node.calls().into_iter().filter(|it| it.code.is_none());
        Ok(open.any(|it| it.request["type"] == members).then_some(()))
    })
    .await?;
    set_paused(&node, true).await?;
    node.set_etcd_files(false);
    node.clear_faults();
    cluster
        .wait_for_message(&node, "does not bootstrap etcd")
        .await?;
    ensure_eq!(cluster.calls("Bootstrap"), [1]);

    set_paused(&node, false).await?;
    cluster.joined().await?;
    ensure_eq!(cluster.calls("Bootstrap"), [2]);
    eventually("the end of the request", async || {
        let seen = cluster.clusters.get("lost").await?;
        let has_ended = !is_lost(&seen) && !seen.annotations().contains_key(RETRY);
        Ok(has_ended.then_some(()))
    })
    .await
}
