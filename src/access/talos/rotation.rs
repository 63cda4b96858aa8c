//! Reads whether the programs of a control plane use the CAs of a rotation.

use super::failure::ReadError;
use super::machines::{Machine, Machines};
use crate::kit::Key;
use crate::runtime::clock;
use ichor_certs::keys::set_fingerprint;
use ichor_core::operations::steps::Controllers;
use ichor_crds::TalosMachine;
use ichor_machineconfig::{Component, Trust};
use ichor_talos::ApiServer;

impl Machines {
    /// Returns the approved machines of a cluster from the cache.
    pub fn approved(&self, cluster: &str) -> Vec<TalosMachine> {
        let stored = self.store.find(&Key::Cluster(cluster.to_owned()));
        let approved = stored.iter().filter(|machine| machine.is_approved());
        approved
            .map(|machine| TalosMachine::clone(machine))
            .collect()
    }
}

impl Machine {
    /// Whether etcd runs with exactly these CAs, and the API server has them in its files.
    pub async fn uses_etcd_cas(&self, trust: &Trust) -> Result<bool, ReadError> {
        let issuing = set_fingerprint([&trust.issuing]);
        let accepted = set_fingerprint(trust.all());
        Ok(self.connection.uses_etcd_cas(&issuing, &accepted).await?)
    }

    /// Reads whether the controller manager and the scheduler have started after the last change of their
    /// definitions, which have the version of their secrets.
    pub async fn controller_pods(&self) -> Result<Controllers, ReadError> {
        let node = self.description.node_name.as_deref().unwrap_or_default();
        let mut controllers = Controllers::Current;
        for pod in [Component::ControllerManager, Component::Scheduler] {
            let state = self
                .connection
                .static_pod_state(pod.name(), node, clock::now());
            match state.await? {
                None | Some(ApiServer::Ready) => {}
                Some(ApiServer::Unknown) => controllers = Controllers::Unreported,
                Some(
                    ApiServer::NotReady
                    | ApiServer::ImageNotPulled
                    | ApiServer::Exiting
                    | ApiServer::Outdated,
                ) => return Ok(Controllers::Pending(pod)),
            }
        }
        Ok(controllers)
    }
}
