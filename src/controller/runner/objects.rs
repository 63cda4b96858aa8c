//! Changes the Kubernetes objects of a machine: drains, uncordons or deletes its Node, and deletes
//! its TalosMachine.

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
    /// Cordons the Node `name`, and evicts the Pods that may be evicted now. An error says why the
    /// Kubernetes API is unavailable.
    pub(super) async fn drain(
        &self,
        task: &Task,
        name: &str,
        boot_id: Option<&str>,
        lock: Option<&Fence>,
    ) -> Result<Drained, String> {
        let cluster = self.services.clusters.named(self.cluster);
        let mut settings = DrainSettings::of(cluster.as_ref().map(|cluster| cluster.object()));
        if self.services.own_node.as_deref() == Some(name) {
            settings.own_namespace = task.machine.namespace();
            settings.own_pod.clone_from(&self.services.own_pod);
        }
        settings.keeps_instance_managers = task
            .entry
            .volumes
            .iter()
            .any(|check| check.has_last_replica == Some(true));
        let this_node = [name.to_owned()];
        let evictions = async {
            let (nodes, node) = self.own_node(&task.machine, name, lock).await?;
            let node = node.on_boot(boot_id);
            let capacity = Box::pin(nodes.capacity(this_node.len())).await?;
            let capacity = self
                .services
                .machines
                .without_powered_off(self.cluster, capacity);
            // The only Node of a cluster has nowhere to send its Pods. Before a reboot, evict only
            // the Pods with CSI volumes, so that the volumes are unmounted while their drivers
            // still run.
            if task.reboots() && !capacity.has_any_outside(&this_node) {
                let administrator = self
                    .services
                    .machines
                    .administrator(self.cluster, None)
                    .await?;
                settings.only_claims = Some(Box::pin(administrator.csi_claims()).await?);
            }
            let lacks_room =
                !capacity.has_room_outside(&this_node) && settings.only_claims.is_none();
            // A drain that waits instead of failing, such as one of the reboot policy, is retried
            // automatically. Each retry would evict the Pods again, although no other Node can run
            // them. So after the time limit, leave the Node uncordoned until another Node has room.
            if lacks_room && !task.fails_if_blocked() && task.waited >= settings.timeout {
                nodes.uncordon(&node).await?;
                let why = "the drain has exceeded its time limit, and goes on when another Node is healthy and has no DiskPressure";
                return Ok(Drained {
                    cordoned: Some(false),
                    drain: Drain::Blocked(why.to_owned()),
                });
            }
            let mut cordoned = nodes.cordon(&node).await?;
            let drain = nodes.drain_step(&node, &settings, task.waited).await?;
            // A failed drain pauses the operation until a user resumes it. If no other Node can run
            // the evicted Pods meanwhile, uncordon this Node. The resume cordons it again.
            let has_failed = matches!(drain, Drain::Blocked(_)) && task.fails_if_blocked();
            if has_failed && lacks_room {
                let is_uncordoned = Box::pin(self.uncordon(&task.machine)).await == Change::Done;
                cordoned = cordoned && !is_uncordoned;
            }
            Ok(Drained {
                cordoned: Some(cordoned),
                drain,
            })
        };
        let drain = match evictions.await {
            Ok(drained) => return Ok(drained),
            Err(AccessRefused::NoNode { .. }) => Drain::Done,
            // The Node does not clearly belong to this machine. A user has to decide which Node is
            // stale.
            Err(refused @ AccessRefused::NotOwn { .. }) => Drain::Blocked(refused.to_string()),
            Err(refused) => return Err(refused.to_string()),
        };
        Ok(Drained {
            cordoned: None,
            drain,
        })
    }

    /// Uncordons the Node of a machine.
    pub async fn uncordon(&self, machine: &TalosMachine) -> Change {
        let Some(name) = node_of(machine) else {
            return Change::Done;
        };
        let uncordon = async {
            let (nodes, node) = self.own_node(machine, &name, None).await?;
            nodes.uncordon(&node).await.map(|()| Change::Done)
        };
        uncordon
            .await
            .unwrap_or_else(|refused| change_from_refusal(&refused))
    }

    /// Uncordons the Node of a machine if no other Node can run Pods. Returns whether the Node was
    /// uncordoned.
    pub(super) async fn uncordon_last(&self, machine: &TalosMachine) -> bool {
        let Some(name) = node_of(machine) else {
            return false;
        };
        let Ok((nodes, node)) = self.own_node(machine, &name, None).await else {
            return false;
        };
        let capacity = Box::pin(nodes.capacity(1)).await;
        capacity.is_ok_and(|capacity| !capacity.has_room_outside(&[name]))
            && nodes.uncordon(&node).await.is_ok()
    }

    /// Deletes the Node of a machine. The change stays pending while the Node has finalizers.
    pub(super) async fn delete_node(&self, machine: &TalosMachine) -> Change {
        let Some(name) = node_of(machine) else {
            return Change::Done;
        };
        let delete = async {
            let (nodes, node) = self.own_node(machine, &name, None).await?;
            nodes.delete_own(&node).await?;
            // Wait until the Node is really gone. Otherwise the machine could join again under the
            // old Node object, and would lose its Node when the finalizers are removed.
            Ok(match node.finalizers() {
                [] => Change::Done,
                finalizers => Change::Pending(format!(
                    "Node {name} is being deleted, but its finalizers keep it: {}. If no controller handles them, remove them with kubectl edit node {name}",
                    listed(finalizers)
                )),
            })
        };
        delete
            .await
            .unwrap_or_else(|refused| change_from_refusal(&refused))
    }

    /// Deletes a TalosMachine. It counts as deleted if it is already gone (404), or if another
    /// object has taken its name (409).
    pub(super) async fn delete_machine(&self, machine: &TalosMachine) -> Result<Change, StepError> {
        let same_uid = DeleteParams::default().preconditions(Preconditions {
            uid: machine.uid(),
            resource_version: None,
        });
        match self
            .services
            .machine_objects
            .delete(&machine.name_any(), &same_uid)
            .await
        {
            Ok(_) => Ok(Change::Done),
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(Change::Done),
            Err(kube::Error::Api(status)) => Ok(Change::Unavailable(status.message)),
            Err(error) => Err(StepError::retry(error)),
        }
    }

    /// Finds the Node that has both this name and the machine's system UUID [never-by-name-alone].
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

/// Returns the outcome of a refused change of a Node. A Node that does not exist needs no change.
fn change_from_refusal(refused: &AccessRefused) -> Change {
    match refused {
        AccessRefused::NoNode { .. } => Change::Done,
        AccessRefused::NotOwn { .. } => Change::Left(refused.to_string()),
        _ => Change::Unavailable(refused.to_string()),
    }
}
