//! Looks for signs of a machine that a person says is gone: at all its known addresses, in Kubernetes, and in etcd.

use super::StepReader;
use crate::access::{AccessRefused, node_of};
use futures::future::join_all;
use ichor_core::machines::addresses;
use ichor_core::operations::steps::{Absence, Presence, StepError};
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{NodeAddress, TalosMachine};

impl StepReader<'_> {
    pub(super) async fn signs_of(&self, machine: &TalosMachine) -> Result<Absence, StepError> {
        let cluster = &self.runner.managed().await?;
        let unavailable = |refused: AccessRefused| StepError::wait(NOT_READY, refused.to_string());
        let mut known: Vec<NodeAddress> = addresses(machine).collect();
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
                    known.extend(node.internal_ips());
                    ready_node = node.is_ready().then_some(name);
                }
                // The Node of another machine says nothing about this one.
                Err(AccessRefused::NoNode { .. } | AccessRefused::NotOwn { .. }) => {}
                Err(refused) => return Err(unavailable(refused)),
            }
        }
        known.sort_unstable();
        known.dedup();
        let looks = known.into_iter().map(|address| async move {
            let presence = self
                .runner
                .presence_at(cluster, machine, address.ip())
                .await;
            // In maintenance mode, it runs no Pods.
            let answers = matches!(presence, Presence::Running { .. } | Presence::Unclear);
            answers.then(|| address.to_string())
        });
        Ok(Absence {
            answers_at: join_all(looks).await.into_iter().flatten().next(),
            ready_node,
            etcd: self.runner.etcd_without(cluster, machine).await?,
        })
    }
}
