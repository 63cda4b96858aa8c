//! Reads what the health check of a machine needs [one-health-check].

use super::controllers::read_links;
use super::failure::ReadError;
use super::machines::{Machine, Machines};
use crate::access::AccessRefused;
use crate::access::clusters::Managed;
use crate::kit::Key;
use crate::runtime::clock;
use futures::future::join_all;
use ichor_core::cluster::nodes::Capacity;
use ichor_core::common::text::{field, listed};
use ichor_core::config::links::Links;
use ichor_core::machines::{NameServers, Servers};
use ichor_core::talos::health::{ApiServer, Etcd, Health, Node};
use ichor_core::talos::readyz::{Probe, Question};
use ichor_crds::{MachineRole, TalosMachine};
use jiff::Timestamp;
use std::net::{IpAddr, SocketAddr};

impl Machine {
    /// Reads since when the kubelet has been healthy with the current settings.
    pub async fn kubelet_healthy_since(&self) -> Result<Option<Timestamp>, ReadError> {
        Ok(self.connection.kubelet_healthy_since().await?)
    }

    /// Lets the machine ask its name servers and time servers.
    pub async fn servers(&self) -> Result<Servers, ReadError> {
        Ok(if self.connection.lacks_name_server().await? {
            Servers::NoNameServer
        } else if self.connection.lacks_time_server().await? {
            Servers::NoTimeServer
        } else {
            Servers::NoProblemFound
        })
    }

    /// Lets the machine ask only its name servers.
    pub async fn name_servers(&self) -> NameServers {
        match self.connection.lacks_name_server().await {
            Ok(true) => NameServers::Silent,
            Ok(false) => NameServers::Responding,
            Err(_) => NameServers::Unreadable,
        }
    }

    /// Compares the links of the machine with those in its configuration.
    pub async fn links(&self) -> Result<Option<Links>, ReadError> {
        let links = read_links(&self.connection).await?;
        let configuration = self.current_configuration().await?;
        Ok(configuration.map(|(_, config)| Links::of(&config, &links)))
    }

    /// Names the services that have not come up. The conditions of Talos leave out those of extensions.
    async fn waiting_services(&self) -> Option<String> {
        let mut services = self.connection.service_states().await.ok()?;
        services.retain(|service| {
            !matches!(service.state.as_str(), "Running" | "Finished" | "Skipped")
        });
        let names: Vec<String> = services
            .iter()
            .filter_map(|service| field(&service.id, 64))
            .collect();
        (!names.is_empty()).then(|| format!(", and these services wait: {}", listed(&names)))
    }

    /// Reads the health as far as Talos knows it.
    pub async fn health(&self, is_control_plane: bool) -> Result<Health, ReadError> {
        let mut health = self.description.health.clone();
        if is_control_plane {
            (health.etcd, health.database) = self.etcd_member().await?;
        }
        if health.etcd == Etcd::Member {
            let node = self.description.node_name.as_deref().unwrap_or_default();
            health.api_server =
                match Box::pin(self.connection.api_server(node, clock::now())).await? {
                    ichor_talos::ApiServer::Ready => ApiServer::Ready,
                    ichor_talos::ApiServer::Unknown => ApiServer::Unknown,
                    ichor_talos::ApiServer::NotReady => ApiServer::NotReady,
                    ichor_talos::ApiServer::Outdated => ApiServer::Outdated,
                };
        }
        Ok(health)
    }
}

impl Machines {
    /// Adds what the API server of a control plane and the endpoint of its cluster say [ask-the-api-server].
    pub async fn add_readyz(
        &self,
        cluster: &Managed,
        stored: &TalosMachine,
        address: SocketAddr,
        health: &mut Health,
    ) {
        if health.etcd != Etcd::Member {
            return;
        }
        let ask = |question| Box::pin(self.kubernetes.ask(cluster, question));
        let (own, endpoint) = tokio::join!(
            ask(Question::machine(&cluster.object, stored, address)),
            ask(Question::endpoint(&cluster.object, [stored])),
        );
        health.readyz = Some(own);
        health.endpoint = Some(endpoint);
    }

    /// Says why the API server of a control plane does not work with the credentials of `cluster`, if it has ever answered.
    pub async fn refuses(
        &self,
        cluster: &Managed,
        stored: &TalosMachine,
        address: IpAddr,
    ) -> Option<String> {
        let question = Question::known_machine(&cluster.object, stored, address)?;
        Box::pin(self.kubernetes.ask(cluster, question))
            .await
            .problem()
    }

    /// Returns the last heartbeat of a kubelet, through the endpoint and with the credentials of `cluster`.
    pub async fn heartbeat(
        &self,
        cluster: &Managed,
        node: &str,
    ) -> Result<Option<Timestamp>, AccessRefused> {
        self.kubernetes
            .as_administrator(cluster)?
            .heartbeat(node)
            .await
    }

    /// Leaves out the Nodes of the workers of a cluster that are powered off.
    pub fn without_off(&self, cluster: &str, capacity: Capacity) -> Capacity {
        if capacity.sick.is_empty() {
            return capacity;
        }
        let stored = self.store.find(&Key::Cluster(cluster.to_owned()));
        capacity.without_off(stored.iter().map(|machine| &***machine))
    }

    /// Names a server that must work before an operation disrupts this machine, and does not.
    pub async fn outage_beside(&self, cluster: &Managed, machine: &TalosMachine) -> Option<String> {
        let stored = self.store.find(&Key::ControlPlane(cluster.name.clone()));
        let control_planes: Vec<&TalosMachine> = stored.iter().map(|it| &***it).collect();
        let questions = Question::before_disruption(&cluster.object, machine, &control_planes);
        let ask = |question| Box::pin(self.kubernetes.ask(cluster, question));
        let probes = join_all(questions.into_iter().map(ask)).await;
        probes.iter().find_map(Probe::problem)
    }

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

    /// Runs the check on a machine that was just read, for an operation. Returns why it is not healthy. Operations ask the endpoint before each
    /// batch instead, because some of them must work without it.
    pub async fn problem(
        &self,
        cluster: &Managed,
        stored: &TalosMachine,
        machine: &Machine,
    ) -> Option<String> {
        let seen = &machine.description;
        let stage = seen.stage.as_deref().unwrap_or("unknown");
        if stage != "running" {
            let waiting = Box::pin(machine.waiting_services())
                .await
                .unwrap_or_default();
            return Some(
                seen.health
                    .with_unmet(&format!("the machine is at stage {stage}{waiting}")),
            );
        }
        let is_control_plane = seen.role == Some(MachineRole::ControlPlane);
        match machine.health(is_control_plane).await {
            Ok(mut health) => {
                let address = machine.connection.address();
                let question = Question::known_machine(&cluster.object, stored, address);
                if let Some(question) = question.filter(|_| health.etcd == Etcd::Member) {
                    health.readyz = Some(Box::pin(self.kubernetes.ask(cluster, question)).await);
                }
                self.add_node(cluster, machine, &mut health).await;
                health.problem()
            }
            Err(error) => Some(unread(error)),
        }
    }

    /// Does the same for the machine at an address.
    pub async fn problem_at(
        &self,
        cluster: &Managed,
        stored: &TalosMachine,
        address: IpAddr,
    ) -> Option<String> {
        let read = async {
            self.read(address, self.minted(cluster, address)?, None)
                .await
        };
        match Box::pin(read).await {
            Ok(machine) => Box::pin(self.problem(cluster, stored, &machine)).await,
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
