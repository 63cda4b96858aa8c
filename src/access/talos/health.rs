//! Reads what the health check of a machine needs [one-health-check].

use super::failure::ReadError;
use super::machines::{Machine, Machines};
use crate::access::clusters::Managed;
use crate::runtime::clock;
use ichor_core::health::{ApiServer, Etcd, Health, Node};
use ichor_crds::MachineRole;
use std::net::IpAddr;

impl Machine {
    /// Reads the health as far as Talos knows it.
    pub async fn health(&self, is_control_plane: bool) -> Result<Health, ReadError> {
        let mut health = self.description.health.clone();
        if is_control_plane {
            health.etcd = self.etcd_member().await?;
        }
        if health.etcd == Etcd::Member {
            let node = self.description.node_name.as_deref().unwrap_or_default();
            health.api_server = match Box::pin(self.connection.api_server(node, clock::now()))
                .await?
            {
                // The Node still shows whether Kubernetes works.
                ichor_talos::ApiServer::Ready | ichor_talos::ApiServer::Unknown => ApiServer::Ready,
                ichor_talos::ApiServer::NotReady => ApiServer::NotReady,
                ichor_talos::ApiServer::Outdated => ApiServer::Outdated,
            };
        }
        Ok(health)
    }
}

impl Machines {
    /// Adds what Kubernetes reports about the Node of a machine. If Ichor cannot reach the API, the report of Talos stands.
    pub async fn add_node(&self, cluster: &Managed, machine: &Machine, health: &mut Health) {
        let seen = &machine.description;
        let may_answer = health.outage().is_none() && health.node != Node::Unreported;
        let Some(name) = seen.node_name.as_deref().filter(|_| may_answer) else {
            return;
        };
        if let Ok(Some(node)) = Box::pin(self.node(cluster, name)).await {
            health.add_node(seen.boot_id.as_deref(), &node.boot_id, node.not_ready);
        }
    }

    /// Runs the whole check on a machine that was just read. Returns why it is not healthy.
    pub async fn problem(&self, cluster: &Managed, machine: &Machine) -> Option<String> {
        let seen = &machine.description;
        let stage = seen.stage.as_deref().unwrap_or("unknown");
        if stage != "running" {
            return Some(
                seen.health
                    .with_unmet(&format!("the machine is at stage {stage}")),
            );
        }
        let is_control_plane = seen.role == Some(MachineRole::ControlPlane);
        match machine.health(is_control_plane).await {
            Ok(mut health) => {
                self.add_node(cluster, machine, &mut health).await;
                health.problem()
            }
            Err(error) => Some(unread(error)),
        }
    }

    /// Does the same for the machine at an address.
    pub async fn problem_at(&self, cluster: &Managed, address: IpAddr) -> Option<String> {
        let read = async {
            self.read(address, self.minted(cluster, address)?, None)
                .await
        };
        match Box::pin(read).await {
            Ok(machine) => Box::pin(self.problem(cluster, &machine)).await,
            Err(error) => Some(unread(error)),
        }
    }
}

fn unread(error: ReadError) -> String {
    match error {
        ReadError::Machine(failure) => failure.message,
        ReadError::Transient(_) => "the machine could not be read".to_owned(),
    }
}
