//! Reconciles TalosClusters: reports whether their secrets bundle is usable, their cluster ID, the health and the versions of their machines, the
//! size of etcd, and outdated manifests. Creates the operations of their policies (`ichor_core::policies`).

mod looks;
mod metrics;
mod nodes;

pub use metrics::ClusterMetrics as Metrics;

use crate::access::{CredentialUnavailable, Managed};
use crate::controller::commits::{count_declared, revision};
use crate::controller::services::Services;
use crate::kit::digest::digest;
use crate::kit::events::Events;
use crate::kit::memory::Memory;
use crate::kit::status::{self, Reported};
use crate::kit::{Key, Kind, Manager, Next, Reconciler, Store, Stored, spec_changed};
use crate::runtime::clock;
use ichor_core::Notice;
use ichor_core::backup::wiped::{self, EtcdState};
use ichor_core::cilium::{self, ControlPlane, PodNetwork};
use ichor_core::cluster::dead_members::UnnamedLearners;
use ichor_core::cluster::{Secrets, add_health, affects_health, notices, report, versions};
use ichor_core::cluster::{database, pressure, vip};
use ichor_core::common::applied::is_applied;
use ichor_core::common::text::remote;
use ichor_core::config::rotation;
use ichor_core::git::{pruned, quiet, tools::Tool};
use ichor_core::history;
use ichor_core::machines::is_powered_off;
use ichor_core::machines::{configures_machines, is_running, keys_differ, keys_hash};
use ichor_core::operations::{blocked, is_over, reboot_policy};
use ichor_core::policies::{self, POLICIES};
use ichor_crds::{
    ClusterHistory, MachineReclaim, ManifestObject, TalosCluster, TalosClusterStatus,
    TalosConfigPatch, TalosMachine, TalosOperation, TalosStorage,
};
use ichor_machineconfig::Keys;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, Resource, ResourceExt};
use looks::{BackgroundReads, MAX_RESULT_AGE};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::Instrument as _;

/// Maximum time between two reads of a valid bundle. Secrets are not watched, because that would require the right to list them. If a reclaim finds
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
    let (manifests, cilium) = (BackgroundReads::new(), BackgroundReads::new());
    let nodes = BackgroundReads::new();
    let reconciler = ClusterReconciler {
        api: manager.api(),
        events: manager.events.clone(),
        machines: manager.store(),
        operations: manager.store(),
        reclaims: manager.store(),
        patches: manager.store(),
        storages: manager.store(),
        new_operations: manager.api(),
        manifests: Arc::clone(&manifests),
        cilium: Arc::clone(&cilium),
        nodes: Arc::clone(&nodes),
        learners: Memory::default(),
        known: Memory::default(),
        since: clock::now(),
        services: Arc::clone(services),
    };
    let waker = manager.add(Arc::new(reconciler), WORKERS);
    manifests.waker.get_or_init(|| waker.clone());
    cilium.waker.get_or_init(|| waker.clone());
    nodes.waker.get_or_init(|| waker.clone());
    let has_advanced = |before: &TalosOperation, now: &TalosOperation| {
        is_over(before) != is_over(now)
            || EtcdState::after(before) != EtcdState::after(now)
            || blocked::cause(before) != blocked::cause(now)
    };
    manager.wake_on::<TalosOperation>(&waker, has_advanced, |it| {
        vec![it.spec.cluster_ref.name.clone()]
    });
    let count_changed = |before: &TalosConfigPatch, now: &TalosConfigPatch| {
        tool_changed(before, now)
            || pruned::is_new_and_failed(before) != pruned::is_new_and_failed(now)
    };
    manager.wake_on::<TalosConfigPatch>(&waker, count_changed, |patch| {
        vec![patch.spec.cluster_ref.name.clone()]
    });
    manager.wake_on::<TalosStorage>(&waker, tool_changed, |storage| {
        vec![storage.spec.cluster_ref.name.clone()]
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

fn tool_changed<K: Resource>(before: &K, now: &K) -> bool {
    Tool::of(before.meta()) != Tool::of(now.meta()) || is_applied(before) != is_applied(now)
}

/// Whether a machine has another health, runs other versions, keys, virtual addresses or manifests, should run another image or reboot, reports another database of etcd, or adds to the history.
fn running_changed(before: &TalosMachine, now: &TalosMachine) -> bool {
    let [old_vips, new_vips] =
        [before, now].map(|it| it.status.iter().flat_map(|it| &it.virtual_addresses));
    let [old_etcd, new_etcd] = [before, now].map(|it| database::of_cluster(&[it]));
    versions(before) != versions(now)
        || affects_health(before, now)
        || history::is_affected_by(before, now)
        || is_powered_off(before) != is_powered_off(now)
        || old_etcd != new_etcd
        || reboot_policy::affects_policy(before, now)
        || old_vips.ne(new_vips)
        || keys_hash(before) != keys_hash(now)
        || (&before.spec.install, &before.spec.upgrade_hold)
            != (&now.spec.install, &now.spec.upgrade_hold)
        || (keys_hash(now).is_some()
            && looks::manifests_digest(before) != looks::manifests_digest(now))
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
    reclaims: Store<MachineReclaim>,
    patches: Store<TalosConfigPatch>,
    storages: Store<TalosStorage>,
    new_operations: Api<TalosOperation>,
    manifests: Arc<BackgroundReads<Vec<ManifestObject>>>,
    cilium: Arc<BackgroundReads<(PodNetwork, ControlPlane)>>,
    nodes: Arc<BackgroundReads<looks::NodesAndMembers>>,
    learners: Memory<UnnamedLearners>,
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
            self.nodes.forget(name);
            self.learners.forget(name);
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
        let read_at = clock::monotonic();
        let managed = self.services.clusters.managed(Arc::clone(&cluster)).await;
        let ca_expiry = managed.as_ref().ok().map(ca_expiry);
        let is_post_quantum = managed.as_ref().ok().map(|it| it.bundle.is_post_quantum());
        let secrets = self.secrets(&cluster, managed, now).await?;
        let is_usable = matches!(secrets, Secrets::Usable(_));
        let mut status = report(&cluster, secrets, now);
        // The facts about the CAs stay while the bundle cannot be read.
        status.post_quantum_ca = is_post_quantum.unwrap_or(status.post_quantum_ca);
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
        let mut operations: Vec<_> = operations
            .filter(|it| it.spec.cluster_ref.name == cluster.name_any())
            .collect();
        wiped::report(&mut status, &cluster, &operations, &approved, now);
        blocked::report(&mut status, &cluster, &operations, now);
        let declared = count_declared(&cluster.name_any(), &self.patches, &self.storages);
        let source = ichor_core::cluster::manifests::source_machine(approved.iter().copied())
            .filter(|it| is_usable && cluster.is_managed() && is_running(it));
        let seen = source.and_then(|it| self.read_objects(&mut status, &cluster, it, &operations));
        let reads_nodes = is_usable && approved.iter().copied().any(is_running);
        if reads_nodes {
            self.read_nodes(&mut status, &cluster, &machines, &operations);
        } else {
            pressure::report(&mut status, &cluster, &[], clock::now());
        }
        let latest = match reboot_policy::missing_operation(&cluster, &operations) {
            Some(name) => self.new_operations.get_opt(name).await?,
            None => None,
        };
        operations.extend(&latest);
        let complete = stored.iter().filter(|it| it.is_complete());
        let complete: Vec<_> = complete.map(|it| &***it).collect();
        let facts = policies::Facts {
            cluster: &cluster,
            is_usable,
            machines: &machines,
            complete_machines: &complete,
            control_planes: &approved,
            operations: &operations,
            cilium: seen
                .as_deref()
                .map(|it| it.as_ref().map_err(String::as_str)),
            is_handover_setting_recent: self.is_handover_setting_recent(&cluster),
            first_backoff: self.services.recheck,
            now,
        };
        let mut again = Box::pin(self.follow_policies(&facts, &mut status, read_at)).await?;
        let wait = self
            .services
            .commits
            .remaining_wait(&cluster.name_any(), read_at);
        let edits = match wait {
            Some(_) => pruned::Edits::Ongoing,
            None => pruned::Edits::Stopped,
        };
        let folder = self.folder(&cluster, declared, &machines);
        pruned::report_folder(&mut status, &cluster, &folder, declared, edits, now);
        // The comparisons of the machines may end the loss, but do not wake this reconciler.
        if folder != pruned::Folder::Intact {
            again = again.min(wait.unwrap_or(self.services.recheck));
        }
        if quiet::report(&mut status, &cluster, wait.is_some(), now)
            || pruned::expires_when_edits_stop(&status, declared)
        {
            again = again.min(wait.unwrap_or(again));
        }
        add_health(&mut status, &cluster, &machines, now);
        status.history = self.history(&cluster, &complete);
        if !is_usable
            || cilium::is_polled(&cluster, &status)
            || wiped::deleted_restore(&status).is_some()
        {
            again = again.min(self.services.recheck);
        }
        if reads_nodes {
            again = again.min(self.nodes_interval(&status, &machines));
        }
        let next = Next::After(again);
        status::write(&self.api, &self.events, &**cluster, status, next).await?;
        if cilium::handover(&cluster) != ichor_crds::CniHandover::Automatic {
            self.known.set(cluster.name_any(), ());
        }
        Ok(next)
    }

    /// Returns the history of a cluster, with what its machines have to add.
    fn history(
        &self,
        cluster: &TalosCluster,
        machines: &[&TalosMachine],
    ) -> Option<Arc<ClusterHistory>> {
        let name = cluster.name_any();
        let (patches, storages) = (self.patches.all(), self.storages.all());
        let patches: Vec<_> = patches
            .iter()
            .map(|patch| patch.object())
            .filter(|patch| patch.spec.cluster_ref.name == name)
            .collect();
        let storages: Vec<_> = storages
            .iter()
            .map(|storage| storage.object())
            .filter(|storage| storage.spec.cluster_ref.name == name)
            .collect();
        history::collect(&history::Declarations {
            cluster,
            machines,
            patches: &patches,
            storages: &storages,
        })
    }

    /// Finds out whether the patches and storages of a cluster, and their settings, are gone.
    fn folder(
        &self,
        cluster: &TalosCluster,
        declared: pruned::Count,
        machines: &[&TalosMachine],
    ) -> pruned::Folder {
        let folder = pruned::Folder::of(cluster, declared);
        if folder == pruned::Folder::Intact {
            return folder;
        }
        let lossless: Vec<_> = machines
            .iter()
            .filter(|machine| machine.is_approved())
            .map(|machine| self.services.lossless.get(&machine.uid()?))
            .collect();
        let objects = revision(
            &cluster.name_any(),
            &self.patches.all(),
            &self.storages.all(),
        );
        if objects.restores(cluster, &lossless) {
            pruned::Folder::Intact
        } else {
            folder
        }
    }

    /// Creates the operations that the policies ask for. Returns the time after which they must decide again.
    async fn follow_policies(
        &self,
        facts: &policies::Facts<'_>,
        status: &mut TalosClusterStatus,
        read_at: Instant,
    ) -> Result<Duration, kube::Error> {
        let mut again = REREAD;
        status.upcoming.clear();
        for policy in POLICIES {
            let mut outcome = policy(facts, status, None);
            let wait = self
                .services
                .commits
                .remaining_wait(&facts.cluster.name_any(), read_at);
            if let Some(wait) = wait.filter(|_| outcome.start.is_some()) {
                // The rest of the commit may have a schematic or an upgradeHold [whole-commits].
                again = again.min(wait);
                continue;
            }
            if let Err(refusal) = self.start(outcome.start.as_ref()).await? {
                tracing::warn!(refusal, "a policy could not start its operation");
                outcome = policy(facts, status, Some(&refusal));
                again = again.min(self.services.recheck);
            }
            again = again.min(outcome.again.unwrap_or(REREAD));
            *status = outcome.status;
        }
        Ok(again)
    }

    /// Reports the manifests, and returns what is known about Cilium. Both are read through the control plane `source`.
    fn read_objects(
        &self,
        status: &mut TalosClusterStatus,
        cluster: &TalosCluster,
        source: &TalosMachine,
        operations: &[&TalosOperation],
    ) -> Option<Arc<Result<(PodNetwork, ControlPlane), String>>> {
        let name = cluster.name_any();
        let services = || Arc::clone(&self.services);
        let ended = operations.iter().filter(|it| is_over(it)).count();
        let state = digest((
            &cluster.metadata.uid,
            looks::manifests_digest(source),
            ended,
        ));
        let read = || looks::manifests(services(), name.clone(), source.clone());
        let manifests = self
            .manifests
            .cached_or_start(name.clone(), (state, MAX_RESULT_AGE), read);
        if let Some(Ok(objects)) = manifests.as_deref() {
            ichor_core::cluster::manifests::report(status, cluster, objects.clone(), clock::now());
        }
        cilium::settings(cluster)?;
        let again = if cilium::is_polled(cluster, status) {
            self.services.recheck
        } else {
            MAX_RESULT_AGE
        };
        let state = digest((state, cluster.metadata.generation));
        let read = || looks::cilium(services(), name.clone(), source.clone());
        self.cilium
            .cached_or_start(name.clone(), (state, again), read)
    }

    /// Whether this process has seen the creation of the cluster, or has seen it without an automatic handover.
    fn is_handover_setting_recent(&self, cluster: &TalosCluster) -> bool {
        let created = cluster.metadata.creation_timestamp.as_ref();
        created.is_some_and(|it| it.0.as_second() >= self.since.as_second())
            || self.known.get(&cluster.name_any()).is_some()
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
            Ok(created) => {
                self.services.begin(created.name_any());
                Ok(Ok(()))
            }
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
        new.map_or_default(|new| notices(old, new))
    }
}
