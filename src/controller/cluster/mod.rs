//! Reconciles TalosClusters: reports whether their secrets bundle is usable, their cluster ID, the versions that their machines run, the size of
//! etcd, and outdated manifests. Starts the operations of the policies for upgrades, reboots and defragmentation, and the installation or handover
//! of Cilium.

mod looks;
mod metrics;

pub use metrics::ClusterMetrics as Metrics;

use crate::access::{CredentialUnavailable, Managed};
use crate::controller::services::Services;
use crate::kit::digest::digest;
use crate::kit::events::Events;
use crate::kit::memory::Memory;
use crate::kit::status::{self, Reported};
use crate::kit::{Key, Kind, Manager, Next, Reconciler, Store, Stored, spec_changed};
use crate::runtime::clock;
use ichor_core::Notice;
use ichor_core::backup::wiped::{self, EtcdState};
use ichor_core::cilium::{self, ControlPlane, Found};
use ichor_core::cluster::{Secrets, add_versions, notices, report, versions};
use ichor_core::cluster::{database, vip};
use ichor_core::config::rotation;
use ichor_core::machines::{configures_machines, is_running, keys_differ, keys_hash};
use ichor_core::operations::is_over;
use ichor_core::operations::{defragment_policy, policy, reboot_policy};
use ichor_core::support::text::remote;
use ichor_crds::{ManifestObject, TalosCluster, TalosClusterStatus, TalosMachine, TalosOperation};
use ichor_machineconfig::Keys;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, ResourceExt};
use looks::{AGAIN, Looks};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tracing::Instrument as _;

/// Time between two reads of a valid bundle. Secrets are not watched, because that would require the right to list them. If a reclaim finds
/// a changed bundle, it wakes this reconciler immediately.
const REREAD: Duration = Duration::from_mins(10);
/// Number of clusters that are reconciled at the same time. With more than one, two clusters with the same secrets could both be recorded as
/// the first one.
const WORKERS: u16 = 1;

/// The flags of this reconciler: none.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "cluster")]
pub struct Args {}

/// Name of the controller in metrics.
pub const NAME: &str = TalosCluster::NAME;

/// Adds the reconciler.
pub fn add(_: &Args, metrics: &Metrics, manager: &mut Manager, services: &Arc<Services>) {
    let clusters = manager.store::<TalosCluster>();
    manager.metrics.on_scrape({
        let (metrics, clusters) = (metrics.clone(), clusters.clone());
        move || metrics.count(&clusters.all())
    });
    let (manifests, cilium) = (Looks::new(), Looks::new());
    let reconciler = ClusterReconciler {
        api: manager.api(),
        events: manager.events.clone(),
        machines: manager.store(),
        operations: manager.store(),
        new_operations: manager.api(),
        manifests: Arc::clone(&manifests),
        cilium: Arc::clone(&cilium),
        known: Memory::default(),
        since: clock::now(),
        services: Arc::clone(services),
    };
    let waker = manager.add(Arc::new(reconciler), WORKERS);
    manifests.waker.get_or_init(|| waker.clone());
    cilium.waker.get_or_init(|| waker.clone());
    let has_advanced = |before: &TalosOperation, now: &TalosOperation| {
        is_over(before) != is_over(now) || EtcdState::after(before) != EtcdState::after(now)
    };
    manager.wake_on::<TalosOperation>(&waker, has_advanced, |it| {
        vec![it.spec.cluster_ref.name.clone()]
    });
    manager.wake_on::<TalosMachine>(&waker, running_changed, |machine| {
        // Each reconcile reads the secrets, and discovery may register thousands of machines.
        if machine.status.is_none() && !machine.is_approved() {
            return Vec::new();
        }
        let cluster = machine.spec.cluster_ref.iter();
        cluster.map(|cluster| cluster.name.clone()).collect()
    });
    // When a cluster is deleted, another one with the same secrets takes its place. That one has no ID, but its status may not show the
    // conflict yet.
    let unchanged = |_: &TalosCluster, _: &TalosCluster| false;
    manager.wake_on::<TalosCluster>(&waker, unchanged, move |changed| {
        let stored = clusters.get(&changed.name_any());
        if stored.is_some_and(|stored| stored.metadata.uid == changed.metadata.uid) {
            // It was created, not deleted.
            return Vec::new();
        }
        let all = clusters.all().into_iter();
        all.filter(|cluster| !has_id(cluster))
            .map(|cluster| cluster.name_any())
            .collect()
    });
    services
        .clusters
        .on_bundle_change(move |name| waker.wake(name));
}

/// Whether a machine runs other versions, keys, virtual addresses or manifests, should run another image or reboot, or reports another database of etcd.
fn running_changed(before: &TalosMachine, now: &TalosMachine) -> bool {
    let [old_vips, new_vips] =
        [before, now].map(|it| it.status.iter().flat_map(|it| &it.virtual_addresses));
    let [old_etcd, new_etcd] = [before, now].map(|it| database::of_cluster(&[it]));
    versions(before) != versions(now)
        || old_etcd != new_etcd
        || reboot_policy::affects_policy(before, now)
        || old_vips.ne(new_vips)
        || keys_hash(before) != keys_hash(now)
        || (&before.spec.install, &before.spec.upgrade_hold)
            != (&now.spec.install, &now.spec.upgrade_hold)
        || (keys_hash(now).is_some() && looks::state(before) != looks::state(now))
}

/// Returns the times when the CAs of a cluster expire.
fn ca_expiry(cluster: &Managed) -> BTreeMap<String, Time> {
    let all = cluster.bundle.ca_expiry().iter();
    all.map(|(name, end)| ((*name).to_owned(), Time(*end)))
        .collect()
}

/// Whether the cluster ID is recorded.
fn has_id(cluster: &TalosCluster) -> bool {
    let status = cluster.status.as_ref();
    status.is_some_and(|status| status.cluster_id.is_some())
}

struct ClusterReconciler {
    api: Api<TalosCluster>,
    events: Events,
    machines: Store<TalosMachine>,
    operations: Store<TalosOperation>,
    new_operations: Api<TalosOperation>,
    manifests: Arc<Looks<Vec<ManifestObject>>>,
    cilium: Arc<Looks<(Found, ControlPlane)>>,
    /// The clusters that this process has seen without an automatic handover, and when it began.
    known: Memory<()>,
    since: Timestamp,
    services: Arc<Services>,
}

impl Reconciler for ClusterReconciler {
    type Kind = TalosCluster;

    fn wakes_on(before: &TalosCluster, now: &TalosCluster) -> bool {
        spec_changed(before, now) || before.rotated_cas() != now.rotated_cas()
    }

    async fn reconcile(&self, name: &str) -> anyhow::Result<Next> {
        let Some(cluster) = self.services.clusters.named(name) else {
            // It was deleted, or cannot be decoded.
            self.manifests.forget(name);
            self.cilium.forget(name);
            self.known.forget(name);
            return Ok(Next::OnEvent);
        };
        let request_id = ichor_crds::request_id(&**cluster);
        let span = tracing::info_span!("cluster", request_id, cluster = name);
        self.check(cluster).instrument(span).await
    }
}

impl ClusterReconciler {
    async fn check(&self, cluster: Stored<TalosCluster>) -> anyhow::Result<Next> {
        let now = clock::now();
        let managed = self.services.clusters.managed(Arc::clone(&cluster)).await;
        let ca_expiry = managed.as_ref().ok().map(ca_expiry);
        let secrets = self.secrets(&cluster, managed, now).await?;
        let is_usable = matches!(secrets, Secrets::Usable(_));
        let mut next = Next::After(match secrets {
            Secrets::Usable(_) => REREAD,
            Secrets::Differ(_) | Secrets::Unavailable(_) | Secrets::Conflict(_) => {
                self.services.recheck
            }
        });
        let mut status = report(&cluster, secrets, now);
        // The times stay while the bundle cannot be read.
        status.ca_expiry = ca_expiry.unwrap_or(status.ca_expiry);
        status.controller_node = match &self.services.own_node {
            Some(node) if self.services.machines.may_run_in(&cluster.name_any()).await => {
                Some(node.clone())
            }
            _ => None,
        };
        let stored = self.machines.find(&Key::Cluster(cluster.name_any()));
        let machines: Vec<_> = stored.iter().map(|machine| &***machine).collect();
        let control_planes = self.machines.find(&Key::ControlPlane(cluster.name_any()));
        let control_planes = control_planes.iter().map(|it| &***it);
        let approved: Vec<_> = control_planes.filter(|it| it.is_approved()).collect();
        status.control_planes = i32::try_from(approved.len()).ok().filter(|it| *it > 0);
        status.endpoint_vip = vip::observe(&cluster, &approved);
        status.etcd = database::of_cluster(&approved);
        let operations = self.operations.all();
        let operations = operations.iter().map(|it| &***it);
        let operations: Vec<_> = operations
            .filter(|it| it.spec.cluster_ref.name == cluster.name_any())
            .collect();
        wiped::report(&mut status, &cluster, &operations, &approved, now);
        let mut note = None;
        if is_usable {
            let decision = policy::decide(&cluster, &machines, &operations);
            if let Err(refusal) = self.start(decision.start.as_ref()).await? {
                (note, next) = (
                    Some(format!(
                        "the upgrade policy could not start its operation ({refusal})"
                    )),
                    Next::After(self.services.recheck),
                );
            } else {
                (note, status.automatic_upgrades) = (decision.note, decision.handled);
            }
        }
        // An operation leaves out a machine that cannot be decoded completely.
        let complete = stored.iter().filter(|it| it.is_complete());
        let complete: Vec<_> = complete.map(|it| &***it).collect();
        if !self
            .reboot(&mut status, &cluster, &complete, &operations)
            .await?
        {
            next = Next::After(self.services.recheck);
        }
        if is_usable
            && let Some(due) = self
                .defragment(&mut status, &cluster, &approved, &operations)
                .await?
            && let Next::After(usual) = next
        {
            next = Next::After(usual.min(due));
        }
        add_versions(
            &mut status,
            &cluster,
            machines.into_iter(),
            note.as_deref(),
            now,
        );
        let source = ichor_core::cluster::manifests::source(approved.into_iter())
            .filter(|it| is_usable && cluster.is_managed() && is_running(it));
        self.add_objects(&mut status, &cluster, source, &operations)
            .await?;
        if cilium::is_polled(&cluster, &status) || wiped::deleted_restore(&status).is_some() {
            next = Next::After(self.services.recheck);
        }
        status::write(&self.api, &self.events, &**cluster, status, next).await?;
        if cilium::handover(&cluster) != ichor_crds::CniHandover::Automatic {
            self.known.set(cluster.name_any(), ());
        }
        Ok(next)
    }

    /// Carries out the reboot policy. Returns false if its operation was refused.
    async fn reboot(
        &self,
        status: &mut TalosClusterStatus,
        cluster: &TalosCluster,
        machines: &[&TalosMachine],
        operations: &[&TalosOperation],
    ) -> Result<bool, kube::Error> {
        let latest = match reboot_policy::unconfirmed(cluster, operations) {
            Some(name) => self.new_operations.get_opt(name).await?,
            None => None,
        };
        let operations: Vec<_> = operations.iter().copied().chain(&latest).collect();
        let decision = reboot_policy::decide(cluster, machines, &operations);
        let Err(refusal) = self.start(decision.start.as_ref()).await? else {
            status.automatic_reboot = decision.record;
            return Ok(true);
        };
        status.automatic_reboot.get_or_insert_default().refusal = Some(refusal);
        Ok(false)
    }

    /// Carries out the defragment policy. Returns the time after which it must decide again.
    async fn defragment(
        &self,
        status: &mut TalosClusterStatus,
        cluster: &TalosCluster,
        control_planes: &[&TalosMachine],
        operations: &[&TalosOperation],
    ) -> Result<Option<Duration>, kube::Error> {
        let now = clock::now();
        let operation =
            match defragment_policy::decide(cluster, status, control_planes, operations, now) {
                defragment_policy::Decision::Nothing => return Ok(None),
                defragment_policy::Decision::After(time) => return Ok(Some(time)),
                defragment_policy::Decision::Start(operation) => operation,
            };
        if let Err(refusal) = self.start(Some(&operation)).await? {
            tracing::warn!(
                refusal,
                "the defragment policy could not start its operation"
            );
            return Ok(Some(self.services.recheck));
        }
        status.last_automatic_defragment = Some(Time(now));
        Ok(None)
    }

    /// Adds what is known about the manifests and about Cilium, which are read through the control plane `source`.
    async fn add_objects(
        &self,
        status: &mut TalosClusterStatus,
        cluster: &TalosCluster,
        source: Option<&TalosMachine>,
        operations: &[&TalosOperation],
    ) -> Result<(), kube::Error> {
        let (name, now, services) = (cluster.name_any(), clock::now(), || {
            Arc::clone(&self.services)
        });
        let ended = operations.iter().filter(|it| is_over(it)).count();
        let mut seen = None;
        if let Some(machine) = source {
            let state = digest((&cluster.metadata.uid, looks::state(machine), ended));
            let read = || looks::manifests(services(), name.clone(), machine.clone());
            if let Some(Ok(objects)) = self
                .manifests
                .look(name.clone(), (state, AGAIN), read)
                .as_deref()
            {
                ichor_core::cluster::manifests::report(status, cluster, objects.clone(), now);
            }
            if cilium::settings(cluster).is_some() {
                let again = if cilium::is_polled(cluster, status) {
                    self.services.recheck
                } else {
                    AGAIN
                };
                let read = || looks::cilium(services(), name.clone(), machine.clone());
                seen = self.cilium.look(
                    name.clone(),
                    (digest((state, cluster.metadata.generation)), again),
                    read,
                );
            }
        }
        let is_new = cluster
            .metadata
            .creation_timestamp
            .as_ref()
            .is_some_and(|it| it.0.as_second() >= self.since.as_second());
        let seen = seen
            .as_deref()
            .map(|it| it.as_ref().map_err(String::as_str));
        let facts = cilium::Facts {
            cluster,
            unfinished: ichor_core::operations::unfinished_cilium_upgrade(operations),
            seen,
            is_known: is_new || self.known.get(&name).is_some(),
        };
        if let Err(why) = self
            .start(cilium::report(status, facts, now).as_ref())
            .await?
        {
            let why = format!("its operation is refused ({why})");
            cilium::report(
                status,
                cilium::Facts {
                    seen: Some(Err(&why)),
                    ..facts
                },
                now,
            );
        }
        Ok(())
    }

    /// Creates an operation that follows from the spec. The inner error says why admission has refused it.
    async fn start(
        &self,
        operation: Option<&TalosOperation>,
    ) -> Result<Result<(), String>, kube::Error> {
        let Some(operation) = operation else {
            return Ok(Ok(()));
        };
        match self
            .new_operations
            .create(&PostParams::default(), operation)
            .await
        {
            Ok(_) => Ok(Ok(())),
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(Ok(())),
            Err(kube::Error::Api(status)) if status.code < 500 => {
                // The name differs in each attempt [steady-state-writes-nothing].
                let why = remote(&status.message.replace(&operation.name_any(), "NAME"));
                Ok(Err(why))
            }
            Err(error) => Err(error),
        }
    }

    /// Compares the secrets of a cluster with those of all others.
    async fn secrets(
        &self,
        cluster: &Stored<TalosCluster>,
        managed: Result<Managed, CredentialUnavailable>,
        now: Timestamp,
    ) -> anyhow::Result<Secrets> {
        let managed = match managed {
            Ok(managed) => managed,
            Err(CredentialUnavailable::Kubernetes(error)) => return Err(error.into()),
            Err(error @ CredentialUnavailable::Shared { .. }) => {
                return Ok(Secrets::Conflict(error.to_string()));
            }
            Err(error) => return Ok(Secrets::Unavailable(error.to_string())),
        };
        if let Err(defect) = managed.bundle.os_ca(now) {
            let secret = &cluster.spec.secrets_bundle_ref.name;
            return Ok(Secrets::Unavailable(format!("Secret {secret}: {defect}")));
        }
        let id = managed.bundle.cluster_id();
        let status = cluster.status.as_ref();
        let recorded = status.and_then(|status| status.cluster_id.as_deref());
        if recorded != Some(id) {
            self.is_first(&managed.name, now).await?;
        }
        if self.has_other_keys(&managed).await {
            return Ok(Secrets::Differ(id.to_owned()));
        }
        Ok(Secrets::Usable(id.to_owned()))
    }

    /// Whether the bundle has other keys than the control planes. If it is incomplete, the machines report that.
    async fn has_other_keys(&self, cluster: &Managed) -> bool {
        // A pass of a rotation is recorded before the first control plane gets it.
        if !configures_machines(&cluster.object) || rotation::is_unfinished(&cluster.object) {
            return false;
        }
        let secrets = self.services.clusters.visited_secrets(cluster).await;
        let bundle = secrets.ok().map(|secrets| Keys::of_bundle(&secrets).hash());
        let machines = self.machines.find(&Key::ControlPlane(cluster.name.clone()));
        keys_differ(
            bundle.as_deref(),
            machines.iter().map(|machine| &***machine),
        )
    }

    /// Checks with the API server that a cluster may record its ID. Another cluster with the same secrets may have recorded it already, and
    /// the store may not show this yet.
    async fn is_first(&self, name: &str, now: Timestamp) -> anyhow::Result<()> {
        let (usable, _) = self.services.clusters.readable(now).await?;
        anyhow::ensure!(
            usable.iter().any(|cluster| cluster.name == name),
            "another TalosCluster used the secrets of {name} first"
        );
        Ok(())
    }
}

impl Reported for TalosCluster {
    fn conditions(status: &mut TalosClusterStatus) -> &mut Vec<Condition> {
        &mut status.conditions
    }

    fn notices(old: Option<&TalosClusterStatus>, new: &Self) -> Vec<Notice> {
        let new = new.status.as_ref();
        new.map(|new| notices(old, new)).unwrap_or_default()
    }
}
