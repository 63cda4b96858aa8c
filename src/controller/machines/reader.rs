//! Implements [`Reader`], through which the machine reconciler in `ichor_core` reads machines,
//! renders their configurations, and reads objects from the API server.

use super::compare::{compare, state};
use super::context::Context;
use super::visit::{ReadOn, evidence, read_elsewhere, visit};
use crate::access::{Factory, Machine, Maintenance, Managed};
use crate::kit::live;
use async_trait::async_trait;
use ichor_core::Parsed;
use ichor_core::cluster::etcd::Etcd;
use ichor_core::config::configuration::Rendered;
use ichor_core::config::links::{Links, Network};
use ichor_core::last_change::Content;
use ichor_core::machine_reconciler::{Compared, FirstConfiguration, Reader, Unread, uid};
use ichor_core::machines::change::gate::concerns_others;
use ichor_core::machines::{
    ControllerLog, DryRun, Evidence, Facts, Leader, Reading, Servers, Stored,
};
use ichor_core::operations::is_over;
use ichor_core::talos::controllers::Subnets;
use ichor_core::talos::health::Health;
use ichor_core::talos::volumes::Volumes;
use ichor_crds::{NodeAddress, TalosCluster, TalosMachine, TalosOperation};
use jiff::Timestamp;
use std::net::IpAddr;
use std::sync::Arc;

#[async_trait]
impl Reader for Context {
    type Cluster = Managed;
    type Maintenance = Maintenance;
    type Running = Machine;

    async fn open_cluster(&self, name: &str) -> Result<Managed, Unread> {
        Ok(self.services.machines.visited(name).await?)
    }

    fn cluster_object(cluster: &Managed) -> &TalosCluster {
        &cluster.object
    }

    fn leader_in(&self, cluster: &Managed) -> Option<Leader> {
        let services = &self.services;
        services.machines.runs_in(cluster).then(|| Leader {
            node: services.own_node.clone(),
            pod: services.own_pod.clone(),
            spares_repairs_for: self
                .repair_time
                .saturating_sub(services.leader.steady_for()),
        })
    }

    fn require_lease(&self) -> Result<(), Unread> {
        Ok(self.services.machines.still_leads()?)
    }

    async fn visit(
        &self,
        cluster: &mut Managed,
        machine: &TalosMachine,
        at: Option<NodeAddress>,
    ) -> Result<(Reading, ReadOn), Unread> {
        Ok(visit(self, cluster, machine, at).await?)
    }

    async fn search(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
        tried: Option<NodeAddress>,
    ) -> Option<(NodeAddress, (Reading, ReadOn))> {
        read_elsewhere(self, cluster, machine, tried).await
    }

    async fn add_node(&self, cluster: &Managed, connection: &Machine, health: &mut Health) {
        self.services
            .machines
            .add_node(cluster, connection, health)
            .await;
    }

    async fn controller_log(&self, connection: &Machine) -> ControllerLog {
        connection.controller_log().await
    }

    async fn name_servers(&self, connection: &Machine) -> Servers {
        connection.name_servers().await
    }

    async fn time_servers(&self, connection: &Machine, were_silent: bool) -> Servers {
        connection.time_servers(were_silent).await
    }

    async fn links(&self, connection: &Machine) -> Result<Option<Links>, Unread> {
        Ok(connection.links().await?)
    }

    async fn subnets(&self, connection: &Machine, machine: &TalosMachine) -> Subnets {
        connection.subnets(machine).await
    }

    async fn network(&self, connection: &Machine) -> Result<Network, Unread> {
        Ok(connection.network().await?)
    }

    async fn volumes(&self, connection: &Machine) -> Volumes {
        connection.declared_volumes().await
    }

    async fn etcd_members(
        &self,
        cluster: &Self::Cluster,
        connection: &Machine,
    ) -> Result<Etcd, Unread> {
        let read = self
            .services
            .machines
            .etcd(connection, Some(cluster), None, false);
        Ok(Box::pin(read).await?)
    }

    async fn kubelet_exits(&self, connection: &Machine) -> Result<Vec<Timestamp>, Unread> {
        Ok(connection.kubelet_exits().await?)
    }

    async fn addresses(&self, connection: &Machine) -> Result<Vec<IpAddr>, Unread> {
        Ok(connection.addresses().await?)
    }

    async fn next_configuration(&self, connection: &Machine) -> Result<Option<String>, Unread> {
        Ok(connection.next_configuration().await?)
    }

    async fn dry_run(&self, connection: &Machine, rendered: &Rendered) -> Result<DryRun, Unread> {
        Ok(connection.dry_run(rendered).await?)
    }

    async fn evidence(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
        connection: &Machine,
    ) -> anyhow::Result<Option<Evidence>> {
        evidence(self, cluster, machine, connection).await
    }

    fn objects_state(&self, cluster: &Managed) -> String {
        state(self, cluster, &[])
    }

    async fn compare(
        &self,
        cluster: &Managed,
        facts: &Facts,
        connection: &Machine,
    ) -> Result<Compared, Unread> {
        Ok(compare(self, facts, cluster, connection).await?)
    }

    async fn keys(&self, cluster: &Managed) -> Result<String, Unread> {
        Ok(self.sources.read_cached(cluster).await?.keys_hash())
    }

    async fn render_first(
        &self,
        cluster: &Managed,
        facts: &Facts,
    ) -> Result<FirstConfiguration, Unread> {
        let sources = self.sources.read_cached(cluster).await?;
        Ok(FirstConfiguration {
            keys: sources.keys_hash(),
            rendered: Box::pin(sources.render_first(&facts.machine, facts)).await,
        })
    }

    async fn register_schematic(&self, facts: &Facts) -> Result<(), String> {
        let Some((registration, version)) = facts.schematic_to_register() else {
            return Ok(());
        };
        // A machine may be reconciled many times before it may be installed. Remember the
        // registration, so that the Image Factory is not asked again each time.
        let memory = &self.memory.machines;
        let uid = uid(&facts.machine);
        let key = format!(
            "{} {} {version}",
            registration.factory,
            registration.schematic.id()
        );
        let is_registered = memory
            .with_existing(uid, |known| known.registered.as_deref() == Some(&key))
            == Some(true);
        if !is_registered {
            let allow_local = self.services.allow_local_addresses;
            let prepared = Factory::prepare(&registration, &version, allow_local).await;
            prepared.map_err(|error| error.to_string())?;
            memory.with_or_default(uid, |known| known.registered = Some(key.into()));
        }
        Ok(())
    }

    async fn render_declared(&self, cluster: &Managed, machine: &TalosMachine) -> Option<Rendered> {
        let sources = self.sources.read_cached(cluster).await.ok()?;
        Box::pin(sources.render_declared(machine)).await.ok()
    }

    async fn patches_of_change(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
        change: &Content,
    ) -> Option<Vec<String>> {
        let sources = self.sources.read_cached(cluster).await.ok()?;
        Box::pin(sources.patches_of_change(machine, change)).await
    }

    async fn live_machine(&self, name: &str) -> anyhow::Result<Option<Parsed<TalosMachine>>> {
        Ok(self.machines_live.get_opt(name).await?)
    }

    async fn live_concerning_others(&self, cluster: &str) -> anyhow::Result<Vec<Stored>> {
        let selector = format!("spec.clusterRef.name={cluster}");
        let machines = live::list(&self.machines_live, Some(&selector), |machine| {
            concerns_others(&machine).then(|| Arc::new(machine))
        });
        Ok(machines.await?)
    }

    async fn live_cluster(&self, name: &str) -> anyhow::Result<Option<Parsed<TalosCluster>>> {
        Ok(self.clusters_live.get_opt(name).await?)
    }

    async fn live_operations(&self, cluster: &str) -> anyhow::Result<Vec<TalosOperation>> {
        let selector = format!("spec.clusterRef.name={cluster}");
        let unfinished = live::list(&self.operations_live, Some(&selector), |operation| {
            (!is_over(&operation)).then(|| TalosOperation::clone(&operation))
        });
        Ok(unfinished.await?)
    }

    async fn are_sources_current(&self, cluster: &str) -> anyhow::Result<bool> {
        Ok(self.sources.are_current(cluster).await? && !self.sources.is_being_removed().await?)
    }
}
