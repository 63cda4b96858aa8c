//! Changes Kubernetes objects: drains, uncordons or deletes the Node of a machine, deletes its TalosMachine, and applies its manifests. Also
//! registers its schematic.

use super::Runner;
use crate::access::{
    AccessRefused, Factory, FactoryError, Fresh, ManifestMode, drain_settings, node_of,
};
use crate::runtime::fence::Fence;
use futures::future::try_join_all;
use ichor_core::cluster::drain::Drain;
use ichor_core::cluster::manifests;
use ichor_core::config::image::Registration;
use ichor_core::operations::steps::{Change, Halt, Input, Job, Progress, Step, drained};
use ichor_core::support::text::listed;
use ichor_crds::TalosMachine;
use ichor_crds::conditions::reclaim::{KUBERNETES_UNAVAILABLE, NOT_READY};
use kube::ResourceExt;
use kube::api::{DeleteParams, Preconditions};

impl Runner<'_> {
    /// Cordons the Node, and evicts the pods that may be evicted now.
    pub(super) async fn drain(
        &self,
        job: &Job,
        name: &str,
        boot: Option<&str>,
        lock: Option<&Fence>,
    ) -> Progress<Fresh> {
        let (services, uuid) = (self.services, job.machine.spec.identity.system_uuid());
        let cluster = services.clusters.named(self.cluster);
        let mut how = drain_settings(cluster.as_ref().map(|it| &***it));
        if services.own_node.as_deref() == Some(name) {
            how.own_namespace = job.machine.namespace();
        }
        let looked = async {
            let found = services
                .machines
                .own_node(self.cluster, Some(name), uuid, lock.cloned());
            let (nodes, node) = found.await?;
            let node = node.on_boot(boot);
            let cordoned = nodes.cordon(&node).await?;
            Ok((cordoned, nodes.drain_step(&node, &how, job.waited).await?))
        };
        match looked.await {
            Ok((cordoned, state)) => drained(job, Some(cordoned), Ok(state)),
            Err(AccessRefused::NoNode { .. }) => drained(job, None, Ok(Drain::Done)),
            // Only a person can know which Node is stale.
            Err(refused @ AccessRefused::NotOwn { .. }) => {
                drained(job, None, Ok(Drain::Blocked(refused.to_string())))
            }
            Err(refused) => drained(job, None, Err(refused.to_string())),
        }
    }

    /// Checks that the extensions of an upgrade exist for its version, and sends a new schematic to its Image Factory.
    pub(super) async fn register(
        &self,
        job: &Job,
        registration: Option<&Registration>,
    ) -> Result<(), Halt> {
        let Input::Talos {
            upgrade,
            schematics,
        } = &job.input
        else {
            return Ok(());
        };
        let allow_local = self.services.allow_local_addresses;
        let all = schematics.iter();
        let checks = all.map(|it| Factory::look_ahead(it, &upgrade.version, allow_local));
        try_join_all(checks)
            .await
            .map_err(|it| Halt::Fail(it.to_string()))?;
        let Some(registration) = registration else {
            return Ok(());
        };
        match Factory::prepare(registration, &upgrade.version, allow_local).await {
            Ok(()) => Ok(()),
            Err(error @ FactoryError::Unavailable { .. }) => {
                Err(Halt::wait(NOT_READY, error.to_string()))
            }
            Err(error) => Err(Halt::Fail(error.to_string())),
        }
    }

    /// Applies the bootstrap manifests of a control plane. Returns what has changed.
    pub(super) async fn apply_manifests(
        &self,
        job: &Job,
        fresh: Fresh,
        lock: Option<&Fence>,
    ) -> Result<Option<String>, Halt> {
        let manifests = fresh
            .manifests()
            .await
            .map_err(|it| Halt::wait(NOT_READY, it.message()))?;
        let mode = match &job.input {
            Input::Prune(obsolete) => ManifestMode::Apply(obsolete),
            _ => ManifestMode::Update,
        };
        let access = self.services.machines.administrator(self.cluster, lock);
        let outcome = async { access.await?.manifests(manifests, mode).await }.await;
        let outcome = outcome.map_err(|it| Halt::wait(KUBERNETES_UNAVAILABLE, it.to_string()))?;
        manifests::result(&outcome.objects, &outcome.rejected, &outcome.skipped).map_err(Halt::Fail)
    }

    /// Makes a step that changes only a Kubernetes object of the machine.
    pub async fn clean_up(&self, machine: &TalosMachine, step: Step) -> anyhow::Result<Change> {
        if step == Step::DeleteMachine {
            return self.delete_machine(machine).await;
        }
        let Some(name) = node_of(machine) else {
            return Ok(Change::Done);
        };
        let (machines, uuid) = (&self.services.machines, machine.spec.identity.system_uuid());
        let changed = async {
            let (nodes, node) = machines
                .own_node(self.cluster, Some(&name), uuid, None)
                .await?;
            if step != Step::DeleteNode {
                return nodes.uncordon(&node).await.map(|()| Change::Done);
            }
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
        Ok(match changed.await {
            Ok(change) => change,
            Err(AccessRefused::NoNode { .. }) => Change::Done,
            Err(refused @ AccessRefused::NotOwn { .. }) => Change::Left(refused.to_string()),
            Err(refused) => Change::Unavailable(refused.to_string()),
        })
    }

    async fn delete_machine(&self, machine: &TalosMachine) -> anyhow::Result<Change> {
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
            Err(error) => Err(error.into()),
        }
    }
}
