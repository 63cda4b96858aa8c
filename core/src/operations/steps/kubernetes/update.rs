//! Changes the image of one Kubernetes component on a machine, and waits until the new image runs.

use super::images::InstalledComponents;
use crate::cluster::etcd::Etcd;
use crate::common::time::in_words;
use crate::config::configuration::Rendered;
use crate::last_change::is_trying;
use crate::operations::steps::action::Decision;
use crate::operations::steps::baseline::Baseline;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Proof, Reader};
use crate::operations::steps::rules::CallingStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::talos::calls::{Method, Order};
use crate::talos::presence::Presence;
use async_trait::async_trait;
use ichor_crds::MachineOperationStatus;
use ichor_crds::conditions::machine::TRYING_NETWORK;
use ichor_crds::conditions::operation::UPGRADING;
use ichor_machineconfig::Component;

/// Updates one Kubernetes component on one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    /// The component to update.
    pub component: Component,
    /// The version of Kubernetes that the component must run afterwards.
    pub version: String,
}

/// What the step reads from the machine, both before and after its call.
pub struct Machine {
    /// Why the machine fails the health check; `None` if it is healthy.
    problem: Option<String>,
    installed: InstalledComponents,
}

#[async_trait]
impl CallingStep for Update {
    const METHODS: &'static [Method] = &[Method::ApplyConfiguration];

    type Facts<F: Proof> = (Machine, F);
    type Evidence = Machine;

    fn declaration(&self) -> Declaration {
        let id = match self.component {
            Component::ApiServer => "updating kube-apiserver",
            Component::ControllerManager => "updating kube-controller-manager",
            Component::Scheduler => "updating kube-scheduler",
            Component::Proxy => "updating kube-proxy",
            Component::Kubelet => "updating the kubelet",
        };
        Declaration::new(id, UPGRADING, Purpose::Disrupt)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let connection = reader.cluster()?.connect(task).await?.required()?;
        let machine = Machine {
            problem: connection.health_problem().await?,
            installed: InstalledComponents::read(&*connection).await?,
        };
        Ok((machine, connection.into_fresh()))
    }

    fn decide<F: Proof>(&self, task: &Task, (machine, fresh): (Machine, F)) -> Decision<F> {
        let Some(image) = self.missing_image(task, &machine.installed)? else {
            return Ok(self.await_ready(task, &machine)?.into());
        };
        if is_trying(&task.machine) {
            // The machine has a change in try mode. Sending it any configuration now would cancel
            // the rollback, and make that unconfirmed change permanent [try-network-changes].
            return Err(StepError::wait(
                TRYING_NETWORK,
                "the machine tries a change of its network, its API server or its kubelet",
            ));
        }
        if let Some(progress) =
            Baseline::from_problem(machine.problem.as_deref()).interim_progress(task)
        {
            return Ok(progress.into());
        }
        // Store the start of the task before the call. From then on, Ichor sends no other
        // configuration to the machine [one-actor-per-machine]. Otherwise, a change could arrive
        // between the reading and the call, and the call would overwrite it.
        if !task.has_begun() {
            return Ok(task.in_progress(State::Advanced).into());
        }
        let text = machine.installed.configuration.text();
        let changed = self.component.with_image(text, &image).ok_or_else(|| {
            let name = self.component.name();
            StepError::Fail(format!(
                "the image of {name} is not a plain text in the configuration"
            ))
        })?;
        let order = Order::Configure(fresh, Box::new(Rendered::of_text(changed)));
        let mut progress = self.record(task, order)?;
        progress.entry.image = Some(image);
        Ok(progress.into())
    }

    async fn read_effect<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Evidence, StepError> {
        let (machine, _) = self.read(task, reader).await?;
        Ok(machine)
    }

    fn judge<F>(&self, task: &Task, machine: Machine) -> Result<Progress<F>, StepError> {
        let Some(image) = self.missing_image(task, &machine.installed)? else {
            return self.await_ready(task, &machine);
        };
        if task.waited >= task.limits.observe {
            return Err(StepError::Fail(format!(
                "recorded, not observed: the configuration of the machine does not have {image}"
            )));
        }
        Ok(task.watching("the request is recorded"))
    }

    /// Talos responds when it has the configuration, and nothing reboots, so the response is
    /// enough.
    fn has_had_effect(entry: &MachineOperationStatus, _: &Presence, _: &Etcd) -> bool {
        entry.accepted_at.is_some()
    }
}

impl Update {
    /// Returns the new image of this step's component; `None` if the configuration already has it.
    ///
    /// Components are upgraded in the order of `Component::ALL`. Fails if an earlier component
    /// still has its old image on this machine.
    fn missing_image(
        &self,
        task: &Task,
        installed: &InstalledComponents,
    ) -> Result<Option<String>, StepError> {
        let images = installed.new_images(task, &self.version)?;
        let skipped = Component::ALL
            .into_iter()
            .take_while(|component| *component != self.component)
            .find(|earlier| images.iter().any(|(component, _)| component == earlier));
        if let Some(skipped) = skipped {
            return Err(StepError::Fail(format!(
                "{} was not upgraded, because the machine has joined or changed since that stage. Cancel the operation, and upgrade again",
                skipped.name()
            )));
        }
        Ok(images
            .into_iter()
            .find(|(component, _)| *component == self.component)
            .map(|(_, image)| image))
    }

    /// Waits until the component is ready with the new version, and the machine is as healthy as
    /// before the update. Fails after `limits.overdue`.
    fn await_ready<F>(&self, task: &Task, machine: &Machine) -> Result<Progress<F>, StepError> {
        let Self { component, version } = self;
        let name = component.name();
        let installed = &machine.installed;
        let is_unready = installed.is_configured(*component)
            && installed.is_ready_with(*component, version) != Some(true);
        let has_become_unhealthy =
            task.entry.was_healthy == Some(true) && machine.problem.is_some();
        let (awaited, why) = if is_unready {
            (
                format!("waiting for {name} to become ready with {version}"),
                format!("{name} is not ready with {version}"),
            )
        } else if has_become_unhealthy {
            (
                format!("waiting for the machine to settle after the restart of {name}"),
                format!("the machine is not healthy with {name} {version}"),
            )
        } else if self.may_restart_api_server(task, installed) {
            let text = "Ichor watches the API server, which the new kubelet may restart";
            return Ok(task.watching(text));
        } else {
            return Ok(task.finished(None));
        };
        if task.waited < task.limits.overdue {
            return Ok(task.watching(&awaited));
        }
        let logs = if *component == Component::Kubelet {
            "talosctl logs kubelet"
        } else {
            "talosctl containers -k, and talosctl logs -k"
        };
        Err(StepError::Fail(format!(
            "after {}, {why}. Find the cause with ichor machine show and {logs}. A corrected patch reaches the machine while the operation is paused",
            in_words(task.limits.overdue)
        )))
    }

    /// Whether the kubelet that this step has just updated may still restart the API server.
    ///
    /// A new minor release of the kubelet recreates all static Pods about 20 seconds after it
    /// starts. Until then, the control plane looks healthy, so the step waits for `limits.settle`.
    fn may_restart_api_server(&self, task: &Task, installed: &InstalledComponents) -> bool {
        self.component == Component::Kubelet
            && installed.report.is_control_plane
            && self.is_recorded(task)
            && task.waited < task.limits.settle
    }
}
