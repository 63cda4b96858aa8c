//! Reads what the current step of a job needs.

use super::Runner;
use super::look::{address, not_ready};
use crate::access::{AccessRefused, Fresh, Managed, ReadError, node_of};
use crate::runtime::fence::Fence;
use futures::future::join_all;
use ichor_core::cluster::defragment::Members;
use ichor_core::cluster::etcd::Etcd;
use ichor_core::machines::addresses;
use ichor_core::node::calls::{Cause, Stage};
use ichor_core::operations::steps::{Absence, Job, Presence, Reading, Running, Step, Visit, visit};
use ichor_crds::{MachineRole, NodeAddress, TalosMachine};
use kube::ResourceExt;
use std::time::Duration;

/// Maximum duration of a visit to a machine. Each call has its own limit, but a machine may answer each one just in time.
const VISIT: Duration = Duration::from_mins(1);

impl Runner<'_> {
    pub(super) async fn reading(
        &self,
        job: &Job,
        lock: Option<&Fence>,
    ) -> anyhow::Result<Reading<Fresh>> {
        let read = tokio::time::timeout(VISIT, Box::pin(self.visit(job, lock))).await;
        let read = read
            .unwrap_or_else(|_| Err(not_ready("the machine could not be read within a minute")));
        let reading = match read {
            Ok(reading) => reading,
            Err(ReadError::Machine(failure)) => Reading::Failed(failure),
            Err(ReadError::Transient(error)) => return Err(error),
        };
        let is_away = match &reading {
            Reading::Silent { .. } => true,
            Reading::Effect { presence, .. } => presence.is_silent(),
            Reading::Failed(failure) => failure.cause == Cause::NotReady,
            _ => false,
        };
        if is_away
            && job.wipes()
            && let Some(address) = self.moved(&job.machine).await
        {
            return Ok(Reading::Moved(address));
        }
        Ok(reading)
    }

    async fn visit(&self, job: &Job, lock: Option<&Fence>) -> Result<Reading<Fresh>, ReadError> {
        let (machines, machine) = (&self.services.machines, &job.machine);
        let managed = || machines.managed(self.cluster);
        match visit(job) {
            Visit::Nothing => Ok(Reading::Nothing),
            Visit::Machine | Visit::Installation => {
                let cluster = managed().await?;
                let read = Box::pin(self.running(job, &cluster, lock)).await;
                let is = |cause| matches!(&read, Err(ReadError::Machine(it)) if it.cause == cause);
                let (is_silent, is_wiped) = (is(Cause::Unreachable), is(Cause::Maintenance));
                let silent_for = self.silence(machine, is_silent);
                match read {
                    Err(ReadError::Machine(failure)) if is_silent => Ok(Reading::Silent {
                        failure,
                        silent_for,
                    }),
                    Err(_) if is_wiped => self.in_maintenance(&cluster, machine).await,
                    read => read,
                }
            }
            Visit::Effect => {
                let cluster = managed().await?;
                let (presence, silent_for) = self.presence(&cluster, machine).await;
                let is_back = matches!(
                    presence,
                    Presence::Running {
                        stage: Stage::Running,
                        ..
                    }
                );
                let problem = if is_back && job.reboots() {
                    Box::pin(machines.problem_at(&cluster, machine, address(machine)?)).await
                } else {
                    None
                };
                Ok(Reading::Effect {
                    presence,
                    problem,
                    silent_for,
                })
            }
            Visit::Member(member) => {
                let address = machines.own_address(self.cluster, machine);
                let is_gone = machines
                    .member_is_gone(self.cluster, &member, address)
                    .await;
                Ok(Reading::Member { is_gone })
            }
            Visit::Absence => {
                let absence = self.absence(&managed().await?, machine).await?;
                Ok(Reading::Absence(Box::new(absence)))
            }
        }
    }

    /// Reads the machine on the connection that will carry the next request [same-connection].
    async fn running(
        &self,
        job: &Job,
        cluster: &Managed,
        lock: Option<&Fence>,
    ) -> Result<Reading<Fresh>, ReadError> {
        let machines = &self.services.machines;
        let seen = Box::pin(self.read(cluster, &job.machine, lock)).await?;
        let role = seen.description.role.ok_or_else(|| {
            not_ready("the machine does not say whether it is a control plane or a worker")
        })?;
        // These may wait for the Kubernetes API, and the members of etcd and the configuration must be read last.
        let mut components = match job.step() {
            Some(Step::Prepare | Step::Update(_)) => {
                Some(Box::pin(machines.components(cluster, &seen)).await?)
            }
            _ => None,
        };
        let is_healthy = (matches!(
            job.step(),
            Some(Step::Install | Step::Reboot | Step::Join | Step::Update(_))
        ) || (job.reboots() && job.entry.boot_id.is_some()))
            && Box::pin(machines.problem(cluster, &job.machine, &seen))
                .await
                .is_none();
        let etcd = if role == MachineRole::ControlPlane && job.needs_etcd() {
            // The machine does not have to leave etcd itself.
            Some(Box::pin(machines.etcd(&seen, Some(cluster), None, true)).await?)
        } else {
            None
        };
        let partitions = if job.wipes() {
            seen.separate_partitions().await?
        } else {
            Vec::new()
        };
        let kept_mounts = match job.step() {
            Some(Step::Evacuate) => seen.kept_mounts().await?,
            _ => Vec::new(),
        };
        let (image, settings) = match job.upgrade() {
            Some(_) => (
                Box::pin(seen.image()).await?,
                Box::pin(seen.install_settings()).await?,
            ),
            None => Default::default(),
        };
        if let Some(components) = &mut components {
            components.configuration = seen.configuration_text().await?;
        }
        let members = match job.step() {
            Some(Step::Defragment | Step::DisarmAlarms) => {
                Box::pin(machines.etcd_databases(cluster)).await
            }
            _ => Members::default(),
        };
        let said = &seen.description;
        let running = Running {
            node_name: said.node_name.clone(),
            boot_id: said.boot_id.clone(),
            node_identity: said.node_identity.clone(),
            stage: said.stage.clone(),
            version: said.version.clone(),
            image,
            settings,
            components: components.unwrap_or_default(),
            is_control_plane: role == MachineRole::ControlPlane,
            partitions,
            kept_mounts,
            etcd,
            is_healthy,
            members,
        };
        Ok(Reading::Running(Box::new(running), seen.into_fresh()))
    }

    /// Reads what is left of a machine in maintenance mode. What answered there has not shown yet that it is this machine.
    async fn in_maintenance(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Result<Reading<Fresh>, ReadError> {
        let address = address(machine)?;
        let seen = self.presence_at(cluster, machine, address).await;
        if !matches!(seen, Presence::Maintenance { .. }) {
            let name = machine.name_any();
            let text = format!(
                "machine {name} is not at {address}, but another machine in maintenance mode"
            );
            return Err(not_ready(text));
        }
        let etcd = self.etcd_without(cluster, machine).await?;
        Ok(Reading::Maintenance(Box::new(etcd)))
    }

    /// Returns the members of etcd as the other control planes see them; none for a worker.
    pub async fn etcd_without(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Result<Etcd, ReadError> {
        if machine.spec.role != Some(MachineRole::ControlPlane) {
            return Ok(Etcd::default());
        }
        let machines = &self.services.machines;
        machines.etcd_without(cluster, machine).await
    }

    /// Looks for signs of a machine that a person says is gone: at all its known addresses, in Kubernetes, and in etcd.
    async fn absence(
        &self,
        cluster: &Managed,
        machine: &TalosMachine,
    ) -> Result<Absence, ReadError> {
        let machines = &self.services.machines;
        let mut known: Vec<NodeAddress> = addresses(machine).collect();
        let mut ready_node = None;
        if let Some((name, uuid)) = node_of(machine).zip(machine.spec.identity.system_uuid()) {
            let nodes = machines.nodes(cluster, None);
            let nodes = nodes.map_err(|refused| not_ready(refused.to_string()))?;
            match nodes.own(&name, uuid).await {
                Ok(node) => {
                    known.extend(node.internal_ips());
                    ready_node = node.is_ready().then_some(name);
                }
                // The Node of another machine says nothing about this one.
                Err(AccessRefused::NoNode { .. } | AccessRefused::NotOwn { .. }) => {}
                Err(refused) => return Err(not_ready(refused.to_string())),
            }
        }
        known.sort_unstable();
        known.dedup();
        let looks = known.into_iter().map(|address| async move {
            let seen = self.presence_at(cluster, machine, address.ip()).await;
            // In maintenance mode, it runs no pods.
            let answers = matches!(seen, Presence::Running { .. } | Presence::Unclear);
            answers.then(|| address.to_string())
        });
        let answers_at = join_all(looks).await.into_iter().flatten().next();
        Ok(Absence {
            answers_at,
            ready_node,
            etcd: self.etcd_without(cluster, machine).await?,
        })
    }
}
