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
use ichor_core::common::version::Feature;
use ichor_core::config::links::Links;
use ichor_core::machines::Servers;
use ichor_core::talos::crash_loop::Exits;
use ichor_core::talos::health::{ApiServer, Etcd, Health, Node};
use ichor_core::talos::readyz::{Probe, Question};
use ichor_crds::{MachineRole, TalosMachine};
use jiff::{SignedDuration, Timestamp};
use std::net::{IpAddr, SocketAddr};

/// Time that a kubelet gets to start the static Pods after its own start.
const POD_START_TIME: SignedDuration = SignedDuration::from_mins(3);

impl Machine {
    /// Reads since when the kubelet has been healthy with the current settings.
    pub(crate) async fn kubelet_healthy_since(&self) -> Result<Option<Timestamp>, ReadError> {
        Ok(self.connection.kubelet_healthy_since().await?)
    }

    /// Checks whether the machine reaches a name server.
    pub(crate) async fn name_servers(&self) -> Servers {
        match self.connection.lacks_name_server().await {
            Ok(true) => Servers::Silent,
            Ok(false) => Servers::Responding,
            Err(_) => Servers::Unreadable,
        }
    }

    /// Compares the links of the machine with those in its configuration.
    pub(crate) async fn links(&self) -> Result<Option<Links>, ReadError> {
        let links = read_links(&self.connection).await?;
        let configuration = self.current_configuration().await?;
        Ok(configuration.map(|(_, config)| Links::of(&config, &links)))
    }

    /// Returns a clause for a message that names the services that have not started. The unmet
    /// conditions that Talos reports do not include the services of extensions.
    async fn waiting_services_clause(&self) -> Option<String> {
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

    /// Reads the health of the machine from Talos alone, without the Kubernetes API.
    pub async fn health(&self, is_control_plane: bool) -> Result<Health, ReadError> {
        let mut health = self.description.health.clone();
        if is_control_plane {
            (health.etcd, health.database) = self.etcd_member().await?;
        }
        if health.etcd == Etcd::Member {
            health.has_outdated_etcd = Feature::EtcdControllers.is_in(&self.description.version)
                && self.connection.has_outdated_etcd().await?;
            let node = self.description.node_name.as_deref().unwrap_or_default();
            health.api_server =
                match Box::pin(self.connection.api_server(node, clock::now())).await? {
                    ichor_talos::ApiServer::Ready => ApiServer::Ready,
                    ichor_talos::ApiServer::Unknown => ApiServer::Unknown,
                    ichor_talos::ApiServer::NotReady | ichor_talos::ApiServer::Exiting => {
                        ApiServer::NotReady
                    }
                    ichor_talos::ApiServer::ImageNotPulled => ApiServer::ImageNotPulled,
                    ichor_talos::ApiServer::Outdated => ApiServer::Outdated,
                };
        }
        Ok(health)
    }
}

impl Machines {
    /// Requests `/readyz` from the API server of a control plane and from the cluster's endpoint,
    /// and adds both results to `health` [ask-the-api-server]. Does nothing unless the machine is a
    /// member of etcd.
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
        let probe = |question| Box::pin(self.kubernetes.probe_readyz(cluster, question));
        let (own, endpoint) = tokio::join!(
            probe(Question::machine(&cluster.object, stored, address)),
            probe(Question::endpoint(&cluster.object, [stored])),
        );
        health.readyz = Some(own);
        health.endpoint = Some(endpoint);
    }

    /// Returns why the API server of a control plane does not work with the credentials of
    /// `cluster`. Returns `None` if it works, or if it has never responded before.
    pub async fn api_server_problem(
        &self,
        cluster: &Managed,
        stored: &TalosMachine,
        address: IpAddr,
    ) -> Option<String> {
        let question = Question::known_machine(&cluster.object, stored, address)?;
        Box::pin(self.kubernetes.probe_readyz(cluster, question))
            .await
            .problem()
    }

    /// Reads what keeps exiting on a machine. What cannot be read is left out, so the wait for the machine
    /// goes on.
    pub async fn exits(
        &self,
        cluster: &Managed,
        stored: &TalosMachine,
        machine: &Machine,
    ) -> Exits {
        let connection = &machine.connection;
        let services = connection.service_states().await.unwrap_or_default();
        let node = machine.description.node_name.as_deref().unwrap_or_default();
        let has_kubelet_settled = services.iter().any(|service| {
            service.id == "kubelet"
                && service.state == "Running"
                && service
                    .changed_at
                    .is_some_and(|at| at.duration_until(clock::now()) >= POD_START_TIME)
        });
        // Without an API server, Talos may get no status from the kubelet. It may also lack one for
        // other reasons, so the API server is asked, too.
        let is_suspect = has_kubelet_settled
            && matches!(
                Box::pin(connection.api_server(node, clock::now())).await,
                Ok(ichor_talos::ApiServer::Exiting | ichor_talos::ApiServer::Unknown)
            );
        Exits {
            services: services
                .iter()
                .map(|service| (service.id.clone(), service.failing_for(clock::now())))
                .collect(),
            has_api_server: is_suspect
                && self
                    .api_server_problem(cluster, stored, connection.address())
                    .await
                    .is_some(),
        }
    }

    /// Reads the time of a kubelet's last heartbeat. The request goes to the cluster's endpoint,
    /// with the credentials of `cluster`.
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

    /// Removes the Nodes of powered-off workers from `capacity`, so that no drain waits for them.
    pub fn without_powered_off(&self, cluster: &str, capacity: Capacity) -> Capacity {
        if capacity.sick.is_empty() {
            return capacity;
        }
        let stored = self.store.find(&Key::Cluster(cluster.to_owned()));
        capacity.without_powered_off(stored.iter().map(|machine| machine.object()))
    }

    /// Checks the servers that must work before an operation disrupts `machine`: the endpoint, and
    /// for a control plane the other API servers. Returns the first problem.
    pub async fn outage_before_disruption(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Option<String> {
        let stored = self.store.find(&Key::ControlPlane(cluster.name.clone()));
        let control_planes: Vec<&TalosMachine> = stored
            .iter()
            .map(|control_plane| control_plane.object())
            .collect();
        let questions = Question::before_disruption(&cluster.object, machine, &control_planes);
        let probe = |question| Box::pin(self.kubernetes.probe_readyz(cluster, question));
        let probes = join_all(questions.into_iter().map(probe)).await;
        probes.iter().find_map(Probe::problem)
    }

    /// Adds the state of the machine's Node to `health`. If the Kubernetes API cannot be reached,
    /// `health` keeps what Talos has reported.
    pub async fn add_node(&self, cluster: &Managed, machine: &Machine, health: &mut Health) {
        let description = &machine.description;
        if health.outage().is_some() || health.node == Node::Unreported {
            return;
        }
        let Some(name) = description.node_name.as_deref() else {
            return;
        };
        if let Ok(Some(node)) = Box::pin(self.node(cluster, name)).await {
            health.add_node(
                description.boot_id.as_deref(),
                &node.boot_id,
                node.not_ready,
            );
        }
    }

    /// Runs an operation's health check on a machine that was just read. Returns why the machine is
    /// not healthy, or `None` if it is.
    ///
    /// The cluster's endpoint is not part of this check, because some operations must work without
    /// it. Operations check the endpoint before each batch instead.
    pub async fn problem(
        &self,
        cluster: &Managed,
        stored: &TalosMachine,
        machine: &Machine,
    ) -> Option<String> {
        let description = &machine.description;
        let stage = description.stage.as_deref().unwrap_or("unknown");
        if stage != "running" {
            if Feature::TpmLock.is_in(&description.version)
                && let Some(blocker) = Box::pin(machine.declared_volumes()).await.boot_blocker()
            {
                return Some(blocker);
            }
            let waiting = Box::pin(machine.waiting_services_clause())
                .await
                .unwrap_or_default();
            return Some(
                description
                    .health
                    .with_unmet(&format!("the machine is at stage {stage}{waiting}")),
            );
        }
        let is_control_plane = description.role == Some(MachineRole::ControlPlane);
        match machine.health(is_control_plane).await {
            Ok(mut health) => {
                let address = machine.connection.address();
                let question = Question::known_machine(&cluster.object, stored, address);
                if health.etcd == Etcd::Member
                    && let Some(question) = question
                {
                    health.readyz =
                        Some(Box::pin(self.kubernetes.probe_readyz(cluster, question)).await);
                }
                self.add_node(cluster, machine, &mut health).await;
                health.problem()
            }
            Err(error) => Some(describe_read_error(error)),
        }
    }

    /// Reads the machine at `address`, and then runs [`Self::problem`] on it.
    pub async fn health_problem_at(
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
            Err(error) => Some(describe_read_error(error)),
        }
    }
}

fn describe_read_error(error: ReadError) -> String {
    match error {
        ReadError::Machine(failure) => failure.message,
        ReadError::Transient(_) => "the machine could not be read".to_owned(),
    }
}
