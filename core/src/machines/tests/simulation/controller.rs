//! Connects the reconciler of machines to the world of the simulation. Before each request, other reconciles may run.

use super::scenario::Fault;
use super::schedule::let_others_run;
use super::world::FROM_GIT;
use super::world::World;
use crate::cluster::etcd::Etcd;
use crate::config::configuration::Rendered;
use crate::config::links::{Links, Network};
use crate::git::pruned::Count;
use crate::last_change::Content;
use crate::machine_reconciler::reader::ReadOn;
use crate::machine_reconciler::{
    Compared, FirstConfiguration, Process, Reader, Response, SharedMemory, Unread, Writer,
};
use crate::machines::tests::SETTINGS;
use crate::machines::*;
use crate::operations::is_over;
use crate::talos::calls::Answer;
use crate::talos::controllers::Subnets;
use crate::talos::health::Health;
use crate::talos::volumes::Volumes;
use crate::{Next, Parsed};
use async_trait::async_trait;
use ichor_crds::{
    MachineReclaim, MachineRole, NodeAddress, TalosCluster, TalosMachine, TalosMachineStatus,
    TalosOperation,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

pub const LIMITS: Settings = Settings {
    overdue: Duration::from_mins(5),
    ..SETTINGS
};

/// Serves one reconcile of the machine with this index.
pub struct Controller<'a, 'w> {
    pub shared: &'a Mutex<&'w mut World>,
    pub memory: Arc<SharedMemory>,
    pub index: usize,
}

impl<'a, 'w> Controller<'a, 'w> {
    pub fn world(&self) -> MutexGuard<'a, &'w mut World> {
        self.shared.lock().expect("no earlier panic")
    }

    /// Returns the world after the schedule could run something else. A killed process never gets past this.
    async fn request(&self, name: &'static str) -> MutexGuard<'a, &'w mut World> {
        let_others_run().await;
        let mut world = self.world();
        world.serving = name;
        world.trace_call(name, self.index);
        world
    }

    async fn read_talos(
        &self,
        name: &'static str,
        boot: u32,
    ) -> Result<MutexGuard<'a, &'w mut World>, Unread> {
        let mut world = self.request(name).await;
        world.reach(self.index, boot)?;
        Ok(world)
    }

    async fn read_api(&self, name: &'static str) -> anyhow::Result<MutexGuard<'a, &'w mut World>> {
        let mut world = self.request(name).await;
        anyhow::ensure!(!world.fails_read(self.index, 60), "no API server");
        Ok(world)
    }
}

impl Process for Controller<'_, '_> {
    fn settings(&self) -> &Settings {
        &LIMITS
    }

    fn memory(&self) -> &SharedMemory {
        &self.memory
    }

    fn now(&self) -> Timestamp {
        self.world().now()
    }

    fn instant(&self) -> Instant {
        let world = self.world();
        world.start + world.elapsed
    }

    fn wake(&self, _: String) {
        // Each round reconciles all machines.
    }

    fn cluster(&self, _: &str) -> Option<Arc<Parsed<TalosCluster>>> {
        Some(Arc::new(self.world().cluster.clone().into()))
    }

    fn machine(&self, name: &str) -> Option<Stored> {
        self.world()
            .stored(|machine| machine.name_any() == name)
            .pop()
    }

    fn machines(&self, _: &str) -> Vec<Stored> {
        self.world().stored(|_| true)
    }

    fn control_planes(&self, _: &str) -> Vec<Stored> {
        self.world()
            .stored(|machine| machine.spec.role == Some(MachineRole::ControlPlane))
    }

    fn concerning_others(&self, _: &str) -> Vec<Stored> {
        let world = self.world();
        world.stored(|machine| world.has_gate && change::gate::concerns_others(machine))
    }

    fn rivals(&self, _: &TalosMachine) -> Vec<Stored> {
        Vec::new()
    }

    fn reclaims(&self, _: &TalosMachine) -> Vec<Arc<Parsed<MachineReclaim>>> {
        Vec::new()
    }

    fn operations(&self) -> Vec<Arc<Parsed<TalosOperation>>> {
        let world = self.world();
        if world.injected.contains(&Fault::OldOperations(self.index)) {
            return Vec::new();
        }
        let stored = match &world.stale_operations {
            Some(stale) if world.looks_beside => stale,
            Some(_) | None => world.visible_operations(self.index),
        };
        let all = stored.iter().chain(&world.power_offs);
        all.map(|operation| Arc::new(operation.clone().into()))
            .collect()
    }

    fn declared(&self, _: &str) -> Count {
        // A tool may delete its patches, and create them again.
        let mut world = self.world();
        world.serving = "declared";
        if world.fails_read(self.index, 60) {
            Count::default()
        } else {
            FROM_GIT
        }
    }

    fn edits_end_in(&self, _: &str, _: Instant) -> Option<Duration> {
        self.world()
            .fault(Fault::MoreEdits(self.index), 30)
            .then_some(Duration::ZERO)
    }

    fn bootstrap_age(&self, _: &TalosCluster) -> Duration {
        Duration::ZERO
    }
}

#[async_trait]
impl Reader for Controller<'_, '_> {
    type Cluster = TalosCluster;
    type Maintenance = ();
    /// A connection ends with its boot.
    type Running = u32;

    async fn open_cluster(&self, _: &str) -> Result<Self::Cluster, Unread> {
        Ok(self.world().cluster.clone())
    }

    fn cluster_object(cluster: &Self::Cluster) -> &TalosCluster {
        cluster
    }

    fn leader_in(&self, _: &Self::Cluster) -> Option<Leader> {
        None
    }

    fn require_lease(&self) -> Result<(), Unread> {
        Ok(())
    }

    async fn visit(
        &self,
        _: &mut Self::Cluster,
        _: &TalosMachine,
        _: Option<NodeAddress>,
    ) -> Result<(Reading, ReadOn<Self>), Unread> {
        self.request("visit").await.visit(self.index)
    }

    async fn search(
        &self,
        _: &Self::Cluster,
        _: &TalosMachine,
        _: Option<NodeAddress>,
    ) -> Option<(NodeAddress, (Reading, ReadOn<Self>))> {
        None
    }

    async fn add_node(&self, _: &Self::Cluster, _: &Self::Running, _: &mut Health) {
        // The visit has the state of the Node.
    }

    async fn controller_log(&self, connection: &Self::Running) -> ControllerLog {
        match self.read_talos("controller_log", *connection).await {
            Ok(world) => ControllerLog::Read(world.machines[self.index].failed_controllers()),
            Err(_) => ControllerLog::Unreadable,
        }
    }

    async fn name_servers(&self, _: &Self::Running) -> Servers {
        Servers::Responding
    }

    async fn time_servers(&self, _: &Self::Running, _: bool) -> Servers {
        Servers::Responding
    }

    async fn links(&self, connection: &Self::Running) -> Result<Option<Links>, Unread> {
        self.read_talos("links", *connection)
            .await
            .map(|_| Some(Links::Complete))
    }

    async fn subnets(&self, _: &Self::Running, _: &TalosMachine) -> Subnets {
        panic!("no patch has subnets")
    }

    async fn network(&self, _: &Self::Running) -> Result<Network, Unread> {
        panic!("no patch has subnets")
    }

    async fn volumes(&self, _: &Self::Running) -> Volumes {
        panic!("a machine without declared volumes costs no call")
    }

    async fn etcd_members(
        &self,
        _: &Self::Cluster,
        connection: &Self::Running,
    ) -> Result<Etcd, Unread> {
        let world = self.read_talos("etcd_members", *connection).await?;
        Ok(world.etcd(self.index))
    }

    async fn kubelet_exits(&self, _: &Self::Running) -> Result<Vec<Timestamp>, Unread> {
        Ok(Vec::new())
    }

    async fn addresses(&self, connection: &Self::Running) -> Result<Vec<IpAddr>, Unread> {
        let world = self.read_talos("addresses", *connection).await?;
        let endpoint = world.machines[self.index].object.dial_endpoint();
        Ok(Vec::from_iter(endpoint.and_then(|text| text.parse().ok())))
    }

    async fn next_configuration(
        &self,
        connection: &Self::Running,
    ) -> Result<Option<String>, Unread> {
        let world = self.read_talos("next_configuration", *connection).await?;
        let machine = &world.machines[self.index];
        Ok(Some(machine.saved.render(machine.target).hash().to_owned()))
    }

    async fn dry_run(&self, connection: &Self::Running, _: &Rendered) -> Result<DryRun, Unread> {
        Ok(self
            .request("dry_run")
            .await
            .dry_run(self.index, *connection))
    }

    async fn evidence(
        &self,
        _: &Self::Cluster,
        _: &TalosMachine,
        _: &Self::Running,
    ) -> anyhow::Result<Option<Evidence>> {
        panic!("the cluster has etcd")
    }

    fn objects_state(&self, _: &Self::Cluster) -> String {
        self.world().reported_edits.to_string()
    }

    async fn compare(
        &self,
        _: &Self::Cluster,
        _: &Facts,
        connection: &Self::Running,
    ) -> Result<Compared, Unread> {
        let world = self.read_talos("compare", *connection).await?;
        let machine = &world.machines[self.index];
        let update = world
            .wanted(self.index)
            .update(machine.target, machine.runs);
        Ok(Compared {
            comparison: Comparison::Update(Box::new(update)),
            objects: Some(world.edits.to_string()),
        })
    }

    async fn keys(&self, _: &Self::Cluster) -> Result<String, Unread> {
        panic!("no patch changes a key")
    }

    async fn render_first(
        &self,
        _: &Self::Cluster,
        _: &Facts,
    ) -> Result<FirstConfiguration, Unread> {
        Ok(FirstConfiguration {
            keys: String::new(),
            rendered: FirstRender::Rendered(self.request("render_first").await.render(self.index)),
        })
    }

    async fn register_schematic(&self, _: &Facts) -> Result<(), String> {
        Ok(())
    }

    async fn render_declared(&self, _: &Self::Cluster, machine: &TalosMachine) -> Option<Rendered> {
        let world = self.read_api("render_declared").await.ok()?;
        Some(world.render(world.index_of(machine)))
    }

    async fn patches_of_change(
        &self,
        _: &Self::Cluster,
        machine: &TalosMachine,
        change: &Content,
    ) -> Option<Vec<String>> {
        let mut world = self.world();
        world.trace_call("patches_of_last_change", self.index);
        let index = world.index_of(machine);
        let target = world.machines[index].target;
        Some(world.wanted(index).of_change(target, change))
    }

    async fn live_machine(&self, name: &str) -> anyhow::Result<Option<Parsed<TalosMachine>>> {
        let world = self.read_api("live_machine").await?;
        let found = world.objects().find(|machine| machine.name_any() == name);
        Ok(found.cloned().map(Parsed::from))
    }

    async fn live_concerning_others(&self, _: &str) -> anyhow::Result<Vec<Stored>> {
        let world = self.read_api("live_concerning_others").await?;
        let objects = world.existing().map(|index| &world.machines[index].object);
        Ok(objects
            .filter(|machine| change::gate::concerns_others(machine))
            .cloned()
            .collect())
    }

    async fn live_cluster(&self, _: &str) -> anyhow::Result<Option<Parsed<TalosCluster>>> {
        Ok(Some(
            self.read_api("live_cluster").await?.cluster.clone().into(),
        ))
    }

    async fn live_operations(&self, _: &str) -> anyhow::Result<Vec<TalosOperation>> {
        let mut world = self.read_api("live_operations").await?;
        world
            .injected
            .retain(|fault| *fault != Fault::OldOperations(self.index));
        let mut operations = world.visible_operations(self.index).to_vec();
        operations.retain(|operation| !is_over(operation));
        Ok(operations)
    }

    async fn are_sources_current(&self, _: &str) -> anyhow::Result<bool> {
        Ok(!self
            .read_api("are_sources_current")
            .await?
            .fault(Fault::OldSources(self.index), 30))
    }
}

#[async_trait]
impl Writer for Controller<'_, '_> {
    async fn store_record(
        &self,
        machine: &TalosMachine,
        record: TalosMachineStatus,
    ) -> anyhow::Result<TalosMachine> {
        self.request("store_record")
            .await
            .store_record(self.index, machine, record)
    }

    async fn store_report(&self, facts: &Facts, report: Report) -> anyhow::Result<Next> {
        let mut world = self.request("store_report").await;
        world.trace_report(self.index, &report);
        world.store_report(self.index, &facts.machine, report.status)?;
        Ok(report.next)
    }

    async fn publish_warnings(&self, _: &TalosMachine, warnings: Vec<String>) {
        assert_eq!(warnings, [""; 0]);
    }

    async fn settle_node(&self, _: &Facts, report: Report) -> Report {
        report
    }

    async fn configure(
        &self,
        _: &Facts,
        plan: ConfigurationPlan<Self::Maintenance>,
    ) -> anyhow::Result<Next> {
        // The installation begins with this call. A machine that breaks later has not been the first
        // to get the setting, and nothing records what a new machine has got.
        {
            let mut world = self.world();
            let wanted = world.wanted(self.index);
            world.note(&format!("install {}: {wanted:?}", self.index));
            world.expose(self.index, wanted, false);
        }
        self.request("configure").await.install(self.index, &plan);
        Ok(Next::After(LIMITS.watch))
    }

    async fn bootstrap(&self, _: &Facts, _: BootstrapPlan<Self::Running>) -> anyhow::Result<Next> {
        panic!("the cluster has etcd")
    }

    async fn send(&self, plan: &ApplyPlan<Self::Running>) -> Response {
        let mut world = self.request("send").await;
        world.trace_call(
            "configuration",
            (plan.configuration.hash(), plan.staged, plan.timeout),
        );
        Response {
            answer: world.apply(self.index, plan),
            warnings: Vec::new(),
        }
    }

    async fn confirm(&self, connection: &Self::Running, hash: &str) -> Answer {
        let mut world = self.request("confirm").await;
        world.trace_call("configuration", hash);
        world.confirm(self.index, *connection, hash)
    }

    async fn lease_renewed(&self) -> anyhow::Result<()> {
        Ok(())
    }
}
