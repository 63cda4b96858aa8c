//! Changes the Kubernetes objects of a machine: drains, uncordons or deletes its Node, and deletes its TalosMachine.

use super::Runner;
use crate::access::{AccessRefused, Nodes, OwnNode, node_of};
use crate::runtime::fence::Fence;
use ichor_core::cluster::drain::{Drain, DrainSettings};
use ichor_core::common::text::listed;
use ichor_core::operations::steps::{Change, Drained, StepError, Task};
use ichor_crds::TalosMachine;
use kube::ResourceExt;
use kube::api::{DeleteParams, Preconditions};

impl Runner<'_> {
    /// Cordons the Node, and evicts the Pods that may be evicted now. The error says why Kubernetes is unavailable.
    pub(super) async fn drain(
        &self,
        task: &Task,
        name: &str,
        boot_id: Option<&str>,
        lock: Option<&Fence>,
    ) -> Result<Drained, String> {
        let cluster = self.services.clusters.named(self.cluster);
        let mut settings = DrainSettings::of(cluster.as_ref().map(|cluster| &***cluster));
        if self.services.own_node.as_deref() == Some(name) {
            settings.own_namespace = task.machine.namespace();
            settings.own_pod.clone_from(&self.services.own_pod);
        }
        let mut checks = task.entry.volumes.iter();
        settings.keeps_instance_managers = checks.any(|check| check.has_last_replica == Some(true));
        let own = [name.to_owned()];
        let evictions = async {
            let (nodes, node) = self.own_node(&task.machine, name, lock).await?;
            let node = node.on_boot(boot_id);
            let capacity = Box::pin(nodes.capacity(own.len())).await?;
            let capacity = self.services.machines.without_off(self.cluster, capacity);
            if task.reboots() && !capacity.has_any_beside(&own) {
                let administrator = self
                    .services
                    .machines
                    .administrator(self.cluster, None)
                    .await?;
                settings.only_claims = Some(Box::pin(administrator.csi_claims()).await?);
            }
            let is_last = !capacity.has_room_beside(&own) && settings.only_claims.is_none();
            // The reboot policy tries again without a person, which would evict the Pods each time.
            if is_last && !task.fails_if_blocked() && task.waited >= settings.timeout {
                nodes.uncordon(&node).await?;
                let why = "the drain has exceeded its time limit, and goes on when another Node is healthy and has no DiskPressure";
                return Ok(Drained {
                    cordoned: Some(false),
                    drain: Drain::Blocked(why.to_owned()),
                });
            }
            let mut cordoned = nodes.cordon(&node).await?;
            let drain = nodes.drain_step(&node, &settings, task.waited).await?;
            // The evicted Pods must run somewhere until a person comes. A resume cordons the Node again.
            let has_failed = matches!(drain, Drain::Blocked(_)) && task.fails_if_blocked();
            if has_failed && !capacity.has_room_beside(&own) && settings.only_claims.is_none() {
                cordoned &= Box::pin(self.uncordon(&task.machine)).await != Change::Done;
            }
            let cordoned = Some(cordoned);
            Ok(Drained { cordoned, drain })
        };
        let drain = match evictions.await {
            Ok(drained) => return Ok(drained),
            Err(AccessRefused::NoNode { .. }) => Drain::Done,
            // Only a person can know which Node is stale.
            Err(refused @ AccessRefused::NotOwn { .. }) => Drain::Blocked(refused.to_string()),
            Err(refused) => return Err(refused.to_string()),
        };
        Ok(Drained {
            cordoned: None,
            drain,
        })
    }

    /// Takes back the cordon of a machine's Node.
    pub async fn uncordon(&self, machine: &TalosMachine) -> Change {
        let Some(name) = node_of(machine) else {
            return Change::Done;
        };
        let uncordon = async {
            let (nodes, node) = self.own_node(machine, &name, None).await?;
            nodes.uncordon(&node).await.map(|()| Change::Done)
        };
        uncordon.await.unwrap_or_else(|refused| unchanged(&refused))
    }

    /// Does the same if no other Node can run Pods. Returns whether the cordon is gone.
    pub(super) async fn uncordon_last(&self, machine: &TalosMachine) -> bool {
        let Some(name) = node_of(machine) else {
            return false;
        };
        let Ok((nodes, node)) = self.own_node(machine, &name, None).await else {
            return false;
        };
        let capacity = Box::pin(nodes.capacity(1)).await;
        capacity.is_ok_and(|capacity| !capacity.has_room_beside(&[name]))
            && nodes.uncordon(&node).await.is_ok()
    }

    pub(super) async fn delete_node(&self, machine: &TalosMachine) -> Change {
        let Some(name) = node_of(machine) else {
            return Change::Done;
        };
        let delete = async {
            let (nodes, node) = self.own_node(machine, &name, None).await?;
            nodes.delete_own(&node).await?;
            // The machine could join again under this Node, and would lose it later.
            Ok(match node.finalizers() {
                [] => Change::Done,
                all => Change::Pending(format!(
                    "Node {name} is being deleted, but its finalizers keep it: {}. If no controller handles them, remove them with kubectl edit node {name}",
                    listed(all)
                )),
            })
        };
        delete.await.unwrap_or_else(|refused| unchanged(&refused))
    }

    pub(super) async fn delete_machine(&self, machine: &TalosMachine) -> Result<Change, StepError> {
        let exactly = DeleteParams::default().preconditions(Preconditions {
            uid: machine.uid(),
            resource_version: None,
        });
        match self
            .services
            .machine_objects
            .delete(&machine.name_any(), &exactly)
            .await
        {
            Ok(_) => Ok(Change::Done),
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(Change::Done),
            Err(kube::Error::Api(status)) => Ok(Change::Unavailable(status.message)),
            Err(error) => Err(StepError::retry(error)),
        }
    }

    async fn own_node(
        &self,
        machine: &TalosMachine,
        name: &str,
        lock: Option<&Fence>,
    ) -> Result<(Nodes, OwnNode), AccessRefused> {
        let uuid = machine.spec.identity.system_uuid();
        self.services
            .machines
            .own_node(self.cluster, Some(name), uuid, lock.cloned())
            .await
    }
}

fn unchanged(refused: &AccessRefused) -> Change {
    match refused {
        AccessRefused::NoNode { .. } => Change::Done,
        AccessRefused::NotOwn { .. } => Change::Left(refused.to_string()),
        _ => Change::Unavailable(refused.to_string()),
    }
}
