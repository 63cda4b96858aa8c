//! Checks that a machine is really gone when a user says so. Looks for the machine at all its known
//! addresses, in Kubernetes, and in etcd.

use super::StepReader;
use crate::access::{AccessRefused, node_of};
use futures::future::join_all;
use ichor_core::machines::addresses;
use ichor_core::operations::steps::{Presence, SignsOfLife, StepError};
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{NodeAddress, TalosMachine};

impl StepReader<'_> {
    /// Collects the signs that a machine is still alive: an address that responds, a ready Node,
    /// and the members of etcd.
    pub(super) async fn signs_of_life(
        &self,
        machine: &TalosMachine,
    ) -> Result<SignsOfLife, StepError> {
        let cluster = &self.runner.managed().await?;
        let unavailable = |refused: AccessRefused| StepError::wait(NOT_READY, refused.to_string());
        let mut known_addresses: Vec<NodeAddress> = addresses(machine).collect();
        let mut ready_node = None;
        if let Some((name, uuid)) = node_of(machine).zip(machine.spec.identity.system_uuid()) {
            let nodes = self
                .runner
                .services
                .machines
                .nodes(cluster, None)
                .map_err(unavailable)?;
            match nodes.own(&name, uuid).await {
                Ok(node) => {
                    known_addresses.extend(node.internal_ips());
                    ready_node = node.is_ready().then_some(name);
                }
                // There is no Node, or it belongs to another machine. Neither is a sign of life.
                Err(AccessRefused::NoNode { .. } | AccessRefused::NotOwn { .. }) => {}
                Err(refused) => return Err(unavailable(refused)),
            }
        }
        known_addresses.sort_unstable();
        known_addresses.dedup();
        let probes = known_addresses.into_iter().map(|address| async move {
            let presence = self
                .runner
                .presence_at(cluster, machine, address.ip())
                .await;
            // A machine in maintenance mode runs no Pods, so it does not count as alive.
            let responds = matches!(presence, Presence::Running { .. } | Presence::Unclear);
            responds.then(|| address.to_string())
        });
        Ok(SignsOfLife {
            responding_address: join_all(probes).await.into_iter().flatten().next(),
            ready_node,
            etcd: self.runner.etcd_without(cluster, machine).await?,
        })
    }
}
