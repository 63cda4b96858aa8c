//! Reads a machine over the same connection that will carry the step's call, so that the call
//! cannot reach another machine [same-connection].

use super::{Deadline, StepReader};
use crate::access::{Fresh, Machine, Machines, Managed, ReadError, contact};
use crate::controller::runner::look::{address, not_ready};
use async_trait::async_trait;
use ichor_core::cilium::ControlPlane;
use ichor_core::cluster::defragment::Members;
use ichor_core::cluster::etcd::Etcd;
use ichor_core::config::configuration::Rendered;
use ichor_core::config::install_settings::InstallSettings;
use ichor_core::operations::steps::{
    Components, Connection, Contact, Controllers, Presence, Report, StepError, Task,
};
use ichor_core::talos::calls::Cause;
use ichor_core::talos::crash_loop::Exits;
use ichor_crds::{BootImage, MachineRole, TalosCluster, TalosMachine};
use ichor_machineconfig::Trust;
use kube::ResourceExt as _;
use serde_json::Value;

/// An open connection to a machine that has responded and whose identity is verified.
struct Visit<'a> {
    machines: &'a Machines,
    cluster: Managed,
    stored: TalosMachine,
    machine: Machine,
    report: Report,
    deadline: Deadline,
}

impl StepReader<'_> {
    /// Dials the machine of a task with the credentials of `cluster`. All reads on the connection
    /// must finish before `deadline`.
    pub(super) async fn visit(
        &self,
        cluster: Managed,
        task: &Task,
        deadline: Deadline,
    ) -> Result<Contact<Box<dyn Connection<Fresh> + '_>>, StepError> {
        let dialled = contact(deadline.limit(self.dial(&cluster, &task.machine)).await)?;
        Ok(dialled.map(|(machine, report)| {
            let visit = Visit {
                machines: &self.runner.services.machines,
                cluster,
                stored: task.machine.clone(),
                machine,
                report,
                deadline,
            };
            Box::new(visit) as _
        }))
    }

    /// Connects to a machine, verifies its identity, and returns what it reports about itself.
    async fn dial(
        &self,
        cluster: &Managed,
        stored: &TalosMachine,
    ) -> Result<(Machine, Report), ReadError> {
        let machine = match Box::pin(self.runner.read(cluster, stored, self.lock)).await {
            Err(ReadError::Machine(failure)) if failure.cause == Cause::Maintenance => {
                return Err(self.maintenance_error(cluster, stored).await?);
            }
            read => read?,
        };
        let description = &machine.description;
        let role = description.role.ok_or_else(|| {
            not_ready("the machine does not say whether it is a control plane or a worker")
        })?;
        let report = Report {
            node_name: description.node_name.clone(),
            boot_id: description.boot_id.clone(),
            node_identity: description.node_identity.clone(),
            stage: description.stage.clone(),
            version: description.version.clone(),
            is_control_plane: role == MachineRole::ControlPlane,
        };
        Ok((machine, report))
    }

    /// Returns the error to report when a machine in maintenance mode responds at the address. The
    /// identity of that machine is not verified yet, so this checks whether it is the expected
    /// machine. `Err` means that the address is invalid.
    async fn maintenance_error(
        &self,
        cluster: &Managed,
        stored: &TalosMachine,
    ) -> Result<ReadError, ReadError> {
        let address = address(stored)?;
        let presence = self.runner.presence_at(cluster, stored, address).await;
        if matches!(presence, Presence::Maintenance { .. }) {
            return Ok(ReadError::new(
                Cause::Maintenance,
                "the machine is in maintenance mode, so it has no configuration",
            ));
        }
        let name = stored.name_any();
        Ok(not_ready(format!(
            "machine {name} is not at {address}, but another machine in maintenance mode"
        )))
    }
}

impl Visit<'_> {
    /// Runs a read under the deadline of the visit.
    async fn within_deadline<T>(
        &self,
        read: impl Future<Output = Result<T, ReadError>>,
    ) -> Result<T, StepError> {
        Ok(self.deadline.limit(read).await?)
    }
}

#[async_trait]
impl Connection<Fresh> for Visit<'_> {
    fn report(&self) -> &Report {
        &self.report
    }

    fn cluster(&self) -> &TalosCluster {
        &self.cluster.object
    }

    async fn health_problem(&self) -> Result<Option<String>, StepError> {
        self.within_deadline(async {
            Ok(self
                .machines
                .problem(&self.cluster, &self.stored, &self.machine)
                .await)
        })
        .await
    }

    async fn exits(&self) -> Result<Exits, StepError> {
        let read = self
            .machines
            .exits(&self.cluster, &self.stored, &self.machine);
        self.within_deadline(async { Ok(Box::pin(read).await) })
            .await
    }

    async fn etcd(&self) -> Result<Option<Etcd>, StepError> {
        if !self.report.is_control_plane {
            return Ok(None);
        }
        // The machine does not have to leave etcd itself.
        let ungraceful = true;
        let etcd = self
            .machines
            .etcd(&self.machine, Some(&self.cluster), None, ungraceful);
        self.within_deadline(etcd).await.map(Some)
    }

    async fn etcd_databases(&self) -> Result<Members, StepError> {
        self.within_deadline(async { Ok(self.machines.etcd_databases(&self.cluster).await) })
            .await
    }

    async fn separate_partitions(&self) -> Result<Vec<String>, StepError> {
        self.within_deadline(self.machine.separate_partitions())
            .await
    }

    async fn kept_mounts(&self) -> Result<Vec<String>, StepError> {
        self.within_deadline(self.machine.kept_mounts()).await
    }

    async fn image(&self) -> Result<BootImage, StepError> {
        self.within_deadline(self.machine.image()).await
    }

    async fn kernel_command_line(&self) -> Result<String, StepError> {
        self.within_deadline(self.machine.kernel_command_line())
            .await
    }

    async fn install_settings(&self) -> Result<InstallSettings, StepError> {
        self.within_deadline(self.machine.install_settings()).await
    }

    async fn components(&self) -> Result<Components, StepError> {
        self.within_deadline(self.machines.components(&self.cluster, &self.machine))
            .await
    }

    async fn uses_etcd_cas(&self, trust: &Trust) -> Result<bool, StepError> {
        self.within_deadline(self.machine.uses_etcd_cas(trust))
            .await
    }

    async fn controllers(&self) -> Result<Controllers, StepError> {
        self.within_deadline(self.machine.controller_pods()).await
    }

    async fn configuration(&self) -> Result<Option<Rendered>, StepError> {
        self.within_deadline(self.machine.configuration_text())
            .await
    }

    async fn manifests(&self) -> Result<Vec<Value>, StepError> {
        self.within_deadline(self.machine.manifests()).await
    }

    async fn control_plane(&self) -> Result<ControlPlane, StepError> {
        self.within_deadline(self.machine.control_plane()).await
    }

    fn into_fresh(self: Box<Self>) -> Fresh {
        self.machine.into_fresh()
    }
}
