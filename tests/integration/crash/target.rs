//! The cluster on which an operation works, the request, and what the machines show when it is carried out.

use crate::common::budget::run_needed_pod;
use crate::common::config::{has_only_ca, runs_kubernetes};
use crate::crash::new_machine::timings;
use crate::crash::objects::{apply, configure, control_plane, secret};
use crate::crash::points::Scenario;
use crate::crash::work::reject_next;
use crate::crash::{CLAIM, Planes};
use anyhow::{Context as _, Result, bail, ensure};
use ichor_crds::{ClusterCa, OperationKind, TalosCluster, TalosEtcdBackup};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{ClusterSetup, GroundCluster, eventually};
use ichor_simulator::{Action, Bundle, Database, EtcdData, Fault, NodeHandle};
use kube::Api;
use serde_json::{Value, json};
use std::fs::File;
use std::sync::atomic::{AtomicBool, Ordering};

/// A version without the `LifecycleService`.
const OLDER_TALOS: &str = "v1.12.4";
const KUBERNETES: &str = "v1.37.3";

/// A cluster, and the request for an operation on it.
pub struct Target {
    pub kind: OperationKind,
    pub cluster: GroundCluster,
    /// The machines that the operation changes, with their boot IDs before it.
    pub machines: Vec<(NodeHandle, String)>,
    /// The spec of the operation.
    pub spec: Value,
    /// The CA that a rotation replaces.
    rotated: ClusterCa,
    /// The bundle with the new one.
    new_ca: Bundle,
    /// The worker that answers no call, and runs until the battery is empty.
    pub hanging: Option<NodeHandle>,
}

impl Target {
    /// Starts the cluster, and waits until the controller has nothing to do for it.
    pub async fn prepare(
        planes: &Planes,
        scenario: Scenario,
        kind: OperationKind,
        name: &str,
    ) -> Result<Self> {
        let plane = &planes.replicas.plane;
        let setup = setup(scenario, kind, name)?;
        let kubernetes = match setup.access {
            "bundle" => planes.managed().await?,
            _ => plane,
        };
        let cluster = GroundCluster::start(plane, kubernetes, &setup).await?;
        let rotated = if scenario == Scenario::EtcdCa {
            for node in cluster.fleet.nodes() {
                move_etcd_ca_to_document(node, &cluster.bundle)?;
            }
            ClusterCa::Etcd
        } else {
            ClusterCa::Talos
        };
        cluster.settled().await?;
        let mut machines = cluster.fleet.nodes();
        if kind != OperationKind::Shutdown && rotated != ClusterCa::Etcd {
            // The last machine is the worker, if there is one.
            machines = &machines[machines.len() - 1..];
        }
        let machines = machines.iter().map(|node| (node.clone(), node.boot_id()));
        let mut target = Self {
            kind,
            machines: machines.collect(),
            spec: json!({"clusterRef": {"name": name}, "kind": kind}),
            rotated,
            new_ca: Bundle::with_os_ca(setup.os_ca)?,
            hanging: None,
            cluster,
        };
        if let Some((field, block)) = target.block(planes).await? {
            target.spec[field] = block;
        }
        if scenario == Scenario::Deadline {
            target.obstruct().await?;
        }
        let node = &target.machines[0].0;
        match scenario {
            Scenario::Operation(OperationKind::Reboot) => reject_next(node, "Reboot"),
            Scenario::SilentMember => node.stop_etcd(),
            _ => {}
        }
        Ok(target)
    }

    /// Sets the deadline of a shutdown, and everything that would hold up a shutdown without one.
    async fn obstruct(&mut self) -> Result<()> {
        self.spec["shutdown"] = json!({"within": "40s"});
        let name = &self.cluster.name;
        let upgraded = self.cluster.node("worker-1")?;
        let hanging = self.cluster.node("worker-2")?;
        run_needed_pod(&self.cluster, &hanging.hostname()).await?;
        upgraded.fault(Fault::on("Upgrade", Action::Hang).times(1));
        let block =
            json!({"version": "v1.15.1", "target": {"machines": [upgraded.uuid().to_lowercase()]}});
        let upgrade = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
            "metadata": {"name": format!("{name}-upgrade"), "namespace": NAMESPACE},
            "spec": {"clusterRef": {"name": name}, "kind": "talosUpgrade", "talosUpgrade": block},
        });
        apply(self.cluster.kubectl(), &upgrade).await?;
        eventually("the installation", async || {
            Ok((!upgraded.calls_of("Upgrade").is_empty()).then_some(()))
        })
        .await?;
        hanging.fault(Fault::always(Action::Hang));
        self.hanging = Some(hanging);
        Ok(())
    }

    /// Creates what the operation needs, and returns the block of its kind.
    async fn block(&self, planes: &Planes) -> Result<Option<(&'static str, Value)>> {
        let name = &self.cluster.name;
        let node = &self.machines[0].0;
        Ok(Some(match self.kind {
            OperationKind::Reboot | OperationKind::PowerOff => {
                ("node", json!({"name": node.name()}))
            }
            OperationKind::Reset | OperationKind::Remove => {
                ("node", json!({"name": node.name(), "confirm": node.name()}))
            }
            OperationKind::ReplaceControlPlane => {
                let old = node.uuid().to_lowercase();
                let new = self.cluster.node("cp-2")?.uuid().to_lowercase();
                let block = json!({"machine": old, "replacement": new, "confirm": old});
                ("replaceControlPlane", block)
            }
            OperationKind::TalosUpgrade => {
                let is_older = node.talos_version() == OLDER_TALOS;
                let version = if is_older { "v1.13.9" } else { "v1.15.1" };
                ("talosUpgrade", json!({"version": version}))
            }
            OperationKind::KubernetesUpgrade => {
                self.render(planes).await?;
                ("kubernetesUpgrade", json!({"version": KUBERNETES}))
            }
            OperationKind::CaRotation => {
                let secret = secret(&format!("{name}-new"), &self.new_ca.yaml()?);
                apply(self.cluster.kubectl(), &secret).await?;
                let reference = json!({"name": secret["metadata"]["name"]});
                (
                    "caRotation",
                    json!({"secretRef": reference, self.rotated.field(): true}),
                )
            }
            OperationKind::EtcdRestore => {
                let snapshot = self.back_up(planes).await?;
                let block =
                    json!({"backupRef": {"name": name}, "snapshot": snapshot, "confirm": name});
                ("etcdRestore", block)
            }
            OperationKind::EtcdDefragment => {
                self.cluster.fleet.set_etcd_data(name, Full::default())?;
                ("etcdDefragment", json!({"now": true}))
            }
            OperationKind::Shutdown
            | OperationKind::ApplyManifests
            | OperationKind::CiliumUpgrade => return Ok(None),
        }))
    }

    /// Gives the machine a configuration as Ichor renders it, because that of the simulator names no images.
    async fn render(&self, planes: &Planes) -> Result<()> {
        let client = planes.replicas.plane.client().await?;
        let clusters: Api<TalosCluster> = Api::namespaced(client, NAMESPACE);
        let cluster = json!(clusters.get(&self.cluster.name).await?);
        let node = &self.machines[0].0;
        let machine = control_plane(&self.cluster.name, node);
        configure(node, &self.cluster.bundle.yaml()?, &cluster, &machine, None)
    }

    /// Takes a snapshot, and returns its name.
    async fn back_up(&self, planes: &Planes) -> Result<String> {
        let name = &self.cluster.name;
        let backup = json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosEtcdBackup",
            "metadata": {"name": name, "namespace": NAMESPACE},
            "spec": {"clusterRef": {"name": name}, "schedule": "15 3 1 1 *", "destination": {"volume": {"claimName": CLAIM}}, "noEncryption": true},
        });
        apply(self.cluster.kubectl(), &backup).await?;
        let backups: Api<TalosEtcdBackup> =
            Api::namespaced(planes.replicas.plane.client().await?, NAMESPACE);
        eventually("a snapshot", async || {
            let status = backups.get(name).await?.status.context("no status")?;
            ensure!(!status.snapshots.is_empty(), "{status:?}");
            Ok(Some(status.snapshots[0].name.clone()))
        })
        .await
    }

    pub fn wipes(&self) -> bool {
        self.kind == OperationKind::Reset || self.removes()
    }

    pub fn removes(&self) -> bool {
        matches!(
            self.kind,
            OperationKind::Remove | OperationKind::ReplaceControlPlane
        )
    }

    /// Returns how many calls of one method a machine may get in an attempt. `is_withheld` says whether one of them has not reached it.
    pub fn most_calls(&self, is_withheld: bool) -> usize {
        match self.kind {
            // One for each component.
            OperationKind::KubernetesUpgrade => 5,
            // One for each pass. A pass that the machine does not show is sent again [rotate-in-passes].
            OperationKind::CaRotation => 3 + usize::from(is_withheld),
            _ => 1,
        }
    }

    /// Whether the machines are as the operation leaves them. Fails if a rotation has cost the quorum.
    pub fn is_carried_out(&self) -> Result<bool> {
        if self.rotated == ClusterCa::Etcd {
            let outages = self.cluster.fleet.etcd_outages(&self.cluster.name)?;
            ensure!(outages == 0, "etcd has lost its quorum");
        }
        for (node, boot) in &self.machines {
            let has_rebooted = node.is_on() && node.boot_id() != *boot;
            let config = node.config().unwrap_or_default();
            let shows_result = match self.kind {
                OperationKind::PowerOff => !node.is_on(),
                OperationKind::Reset
                | OperationKind::Remove
                | OperationKind::ReplaceControlPlane => node.in_maintenance(),
                OperationKind::Reboot | OperationKind::Shutdown => has_rebooted,
                OperationKind::TalosUpgrade => {
                    self.spec["talosUpgrade"]["version"] == node.talos_version()
                }
                OperationKind::KubernetesUpgrade => runs_kubernetes(&config, KUBERNETES),
                OperationKind::CaRotation => {
                    let bundle = self.new_ca.yaml()?;
                    has_only_ca(&config, &bundle, self.rotated)?
                }
                OperationKind::EtcdRestore => has_rebooted && node.etcd_member_id().is_some(),
                OperationKind::EtcdDefragment => {
                    let database = node.database()?;
                    database.size == database.size_in_use && database.alarms.is_empty()
                }
                kind @ (OperationKind::ApplyManifests | OperationKind::CiliumUpgrade) => {
                    bail!("{kind:?} changes no machine")
                }
            };
            if !shows_result {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Gives a control plane the `EtcdCAConfig` that the configuration of the simulator lacks.
fn move_etcd_ca_to_document(node: &NodeHandle, bundle: &Bundle) -> Result<()> {
    let mut main: Value = serde_saphyr::from_str(&node.config().context("no configuration")?)?;
    let cluster = main["cluster"].as_object_mut().context("no cluster")?;
    cluster.remove("etcd");
    let ca = bundle.etcd_ca()?;
    let document = json!({"apiVersion": "v1alpha1", "kind": "EtcdCAConfig", "issuingCA": {"cert": ca.certificate, "key": ca.key}});
    node.edit_config(&format!("{main}\n---\n{document}\n"))
}

fn setup(scenario: Scenario, kind: OperationKind, name: &str) -> Result<ClusterSetup> {
    let mut setup = ClusterSetup {
        orphans: 0,
        timings: timings(),
        ..ClusterSetup::with_p384(name)
    };
    match kind {
        OperationKind::Reboot
        | OperationKind::Shutdown
        | OperationKind::PowerOff
        | OperationKind::Reset => setup.workers = 1,
        // With fewer, a removal requires `force`.
        OperationKind::Remove | OperationKind::ReplaceControlPlane => setup.control_planes = 3,
        OperationKind::EtcdRestore => setup.access = "bundle",
        OperationKind::TalosUpgrade
        | OperationKind::KubernetesUpgrade
        | OperationKind::CaRotation
        | OperationKind::EtcdDefragment => {}
        OperationKind::ApplyManifests | OperationKind::CiliumUpgrade => {
            bail!("{kind:?} changes no machine")
        }
    }
    if scenario == Scenario::Deadline {
        setup.workers = 2;
    }
    if scenario == Scenario::EtcdCa {
        setup.control_planes = 3;
        // Two restarts would overlap if the second did not wait for the first.
        setup.timings.etcd = 2000;
    }
    if scenario == Scenario::OlderUpgrade {
        setup.kubernetes = "v1.35.0";
        setup.talos = ichor_ground::TALOS_1_14;
        setup.adjust = |node| OLDER_TALOS.clone_into(&mut node.talos_version);
    }
    Ok(setup)
}

/// An etcd that has raised the alarm NOSPACE, and of which one half is unused.
#[derive(Default)]
struct Full {
    is_defragmented: AtomicBool,
    is_disarmed: AtomicBool,
}

impl EtcdData for Full {
    fn snapshot(&self) -> Result<File> {
        bail!("the cluster has no backup")
    }

    fn database(&self) -> Result<Option<Database>> {
        let size_in_use = 1 << 30;
        let is_defragmented = self.is_defragmented.load(Ordering::SeqCst);
        let is_armed = !self.is_disarmed.load(Ordering::SeqCst);
        let alarm = is_armed.then(|| "memberID:1 alarm:NOSPACE".to_owned());
        Ok(Some(Database {
            size: size_in_use * if is_defragmented { 1 } else { 2 },
            size_in_use,
            alarms: alarm.into_iter().collect(),
        }))
    }

    fn defragment(&self) -> Result<()> {
        self.is_defragmented.store(true, Ordering::SeqCst);
        Ok(())
    }

    fn disarm(&self) -> Result<()> {
        self.is_disarmed.store(true, Ordering::SeqCst);
        Ok(())
    }
}
