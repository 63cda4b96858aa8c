//! Gives the machine the CAs of a pass, and reaches it with the credentials of the next one.
//!
//! A pass changes only the CAs in the configuration that a machine runs, so it also works for a cluster that Ichor only watches. The status of
//! the cluster records the pass before any machine gets it.

use super::{is_overdue, parse, require_unshared};
use crate::cluster::etcd::Etcd;
use crate::common::time::{elapsed, in_words};
use crate::config::configuration::Rendered;
use crate::config::rotation::{in_use, needed, next_pass};
use crate::last_change::is_trying;
use crate::operations::steps::action::Decision;
use crate::operations::steps::baseline::Baseline;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{
    ClusterReader, Connection, Contact, Credentials, Keychain, NewCas, Proof, Reader,
};
use crate::operations::steps::rules::CallingStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::talos::calls::{Cause, Method, Order};
use crate::talos::halt::Halt;
use crate::talos::presence::Presence;
use async_trait::async_trait;
use ichor_crds::ClusterCa::{Kubernetes, Talos};
use ichor_crds::RotationPass::{Accept, Drop, Issue};
use ichor_crds::conditions::machine::TRYING_NETWORK;
use ichor_crds::conditions::operation::ROTATING;
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{CaRotation, ClusterCa, MachineOperationStatus, RotatedCa, RotationPass};
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Time after a request within which Talos has changed its configuration, and has stopped the old kubelet.
const EFFECT: Duration = Duration::from_secs(10);

const UNTRIED: &str = "Ichor could not try whether it refuses the old Talos CA, which has expired or whose key is gone";

/// One pass of one CA on one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pass {
    /// The CAs to rotate.
    pub rotation: CaRotation,
    /// The CA of this pass.
    pub ca: ClusterCa,
    /// The pass.
    pub pass: RotationPass,
}

pub enum Facts<F> {
    /// The status of the cluster lacks this record of the pass.
    Unrecorded(Box<NewCas>, RotatedCa),
    /// An earlier operation has finished this pass. Its stage would give the machines a later pass in the wrong order.
    Past,
    Maintenance,
    Unreadable(Halt),
    /// The machine has the CAs of the pass.
    Changed(Checks),
    /// It needs this configuration.
    Outdated {
        configuration: Box<Rendered>,
        checks: Checks,
        fresh: F,
    },
}

/// Whether a machine is ready for the next pass.
pub struct Checks {
    /// Why the credentials of the next pass do not work on it.
    unproven: Option<String>,
    api: Api,
}

enum Api {
    Talos(OldClient),
    Kubernetes {
        is_control_plane: bool,
        /// The last heartbeat of its kubelet, if it has sent one; or why the machine is not healthy.
        health: Result<Option<Timestamp>, String>,
    },
}

/// What the machine does with a client of the old Talos CA.
enum OldClient {
    /// It must still accept it in this pass.
    NotDue,
    /// Ichor cannot be such a client, because the CA has expired or its key is gone.
    Untried,
    Refused,
    Accepted,
    /// The attempt has failed for this other reason.
    Unknown(String),
}

#[async_trait]
impl CallingStep for Pass {
    const METHODS: &'static [Method] = &[Method::ApplyConfiguration];

    type Facts<F: Proof> = Facts<F>;
    type Evidence = Facts<()>;

    fn declaration(&self) -> Declaration {
        let id = match (self.ca, self.pass) {
            (Talos, Accept) => "accepting the new Talos CA",
            (Talos, Issue) => "issuing from the new Talos CA",
            (Talos, Drop) => "dropping the old Talos CA",
            (Kubernetes, Accept) => "accepting the new Kubernetes CA",
            (Kubernetes, Issue) => "issuing from the new Kubernetes CA",
            (Kubernetes, Drop) => "dropping the old Kubernetes CA",
        };
        Declaration::new(id, ROTATING, Purpose::Change)
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let reader = reader.cluster()?;
        let facts = self.read_pass(task, reader, into_fresh).await?;
        // The change restarts the kubelet, and on a control plane the API server [ask-the-api-server].
        if self.ca == Kubernetes && !task.has_begun() && matches!(facts, Facts::Outdated { .. }) {
            reader.require_api_servers(task).await?;
        }
        Ok(facts)
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts<F>) -> Decision<F> {
        match facts {
            Facts::Unrecorded(cas, record) => {
                Ok(cas.store(vec![(self.ca, record)], task.unchanged(State::Advanced)))
            }
            Facts::Past => Ok(task.finished(None).into()),
            Facts::Maintenance => Ok(in_maintenance(task)?.into()),
            Facts::Unreadable(halt) => Ok(self.unreadable(task, halt)?.into()),
            Facts::Changed(checks) => Ok(self.awaited(task, &checks)?.into()),
            Facts::Outdated {
                configuration,
                checks,
                fresh,
            } => {
                require_no_try(task)?;
                if let Some(progress) = checks.api.baseline().progress(task) {
                    return Ok(progress.into());
                }
                // From now on, no other configuration is sent to the machine, so the next reading stays valid [one-actor-per-machine].
                if !task.has_begun() {
                    return Ok(task.in_progress(State::Advanced).into());
                }
                Ok(self
                    .record(task, Order::Configure(fresh, configuration))?
                    .into())
            }
        }
    }

    async fn read_effect<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Evidence, StepError> {
        self.read_pass(task, reader.cluster()?, |_| ()).await
    }

    fn judge<F>(&self, task: &Task, evidence: Facts<()>) -> Result<Progress<F>, StepError> {
        match evidence {
            Facts::Unrecorded(..) => Err(StepError::fail(
                "the status of the TalosCluster has lost the record of this pass. Resume the operation to write it again",
            )),
            Facts::Past => Ok(task.finished(None)),
            Facts::Maintenance => in_maintenance(task),
            Facts::Unreadable(halt) => self.unreadable(task, halt),
            Facts::Changed(checks) => self.awaited(task, &checks),
            Facts::Outdated { .. } => {
                require_no_try(task)?;
                let is_ignored =
                    task.entry.accepted_at.is_some() && task.waited >= task.limits.observe;
                if is_ignored || is_overdue(task) {
                    return Err(StepError::Fail(format!(
                        "recorded, not observed: the configuration of the machine does not have the {} of this pass",
                        self.ca
                    )));
                }
                Ok(task.watching("the request is recorded"))
            }
        }
    }

    /// The call reboots nothing, and Talos answers when it has the configuration.
    fn has_had_effect(entry: &MachineOperationStatus, _: &Presence, _: &Etcd) -> bool {
        entry.accepted_at.is_some()
    }

    /// Sending the same CAs again does no harm, so a request that got no answer is repeated.
    fn may_repeat(&self, task: &Task) -> bool {
        task.entry.accepted_at.is_none()
            && task.waited >= EFFECT.min(task.limits.observe)
            && !is_overdue(task)
    }
}

impl Pass {
    /// Reads the cluster, and then the machine if the cluster is at this pass. `finish` turns the connection into the proof.
    async fn read_pass<F, P>(
        &self,
        task: &Task,
        reader: &dyn ClusterReader<F>,
        finish: fn(Box<dyn Connection<F> + '_>) -> P,
    ) -> Result<Facts<P>, StepError> {
        let ca = self.ca;
        let keychain = reader.keychain(&self.rotation).await?;
        let cas = keychain.new_cas();
        let record = cas.record_at(ca, Some(self.pass))?;
        // This also proves that Ichor has the keys for the pass, before it is recorded.
        let current = keychain
            .credentials(cas.with([(ca, record.clone())]))
            .await?;
        if cas.cluster.rotated_cas().get(ca) != Some(&record) {
            if record.pass == Some(Accept) {
                require_unshared(&*keychain).await?;
            }
            if ca == Kubernetes {
                current.heartbeat("any").await?;
            }
            return Ok(Facts::Unrecorded(Box::new(cas.clone()), record));
        }
        if self.pass != Drop && record.pass != Some(self.pass) {
            return Ok(Facts::Past);
        }
        let next = keychain
            .credentials(cas.with([(ca, next_pass(&record))]))
            .await?;
        let key = keychain.key(ca, in_use(&record).0);
        let key = key
            .ok_or_else(|| StepError::wait(NOT_READY, format!("the key of the {ca} is missing")))?;
        let machine = async {
            let connection = match current.connect(task).await? {
                Contact::Failed(failure) if failure.cause == Cause::Maintenance => {
                    return Ok(Facts::Maintenance);
                }
                contact => contact.required()?,
            };
            let checks = match ca {
                Talos => Checks::of_talos(task, &*next, &*keychain, &record).await?,
                Kubernetes => Checks::of_kubernetes(task, &*next, &*current, &*connection).await?,
            };
            // The configuration is read last [same-connection].
            let (running, trust) = parse(connection.configuration().await?.as_ref(), ca)?;
            let mut config = running.clone();
            config.set_trust(ca, &needed(&record, &trust), &key);
            if config == running {
                return Ok(Facts::Changed(checks));
            }
            let kept = config.unknown_settings();
            let mut unknown = running.unknown_settings().into_iter();
            if let Some(lost) = unknown.find(|setting| !kept.contains(setting)) {
                return Err(StepError::Fail(format!(
                    "the machine would lose {}, which Ichor does not know. Upgrade Ichor, or remove it with talosctl edit machineconfig",
                    lost.path
                )));
            }
            let configuration = Box::new(Rendered::of_text(config.to_yaml()));
            Ok(Facts::Outdated {
                configuration,
                checks,
                fresh: finish(connection),
            })
        };
        Ok(StepError::as_fact(machine.await)?.unwrap_or_else(Facts::Unreadable))
    }

    fn unreadable<F>(&self, task: &Task, halt: Halt) -> Result<Progress<F>, StepError> {
        // Its API restarts with the new certificate.
        if self.is_recorded(task) && task.waited < task.limits.observe {
            return Ok(task.watching(halt.text()));
        }
        Err(match halt {
            Halt::Wait(wait) => {
                let text = format!(
                    "{}. No pass ends without it: repair the machine, or remove it",
                    wait.message
                );
                StepError::wait(wait.reason, text)
            }
            Halt::Fail(why) => StepError::Fail(why),
        })
    }

    /// Waits until a machine that has the CAs of the pass accepts the credentials of the next one, and is as healthy as before.
    fn awaited<F>(&self, task: &Task, checks: &Checks) -> Result<Progress<F>, StepError> {
        require_no_try(task)?;
        let unproven = checks.unproven.as_ref();
        let unproven = unproven
            .map(|why| format!("the credentials of the new {} do not work: {why}", self.ca));
        let Some(why) = unproven.or_else(|| checks.api.problem(task)) else {
            let is_restarting =
                task.entry.recorded_at.is_some() && task.waited < task.limits.settle;
            if is_restarting
                && matches!(
                    checks.api,
                    Api::Kubernetes {
                        is_control_plane: true,
                        ..
                    }
                )
            {
                return Ok(
                    task.watching("Ichor watches the API server, which restarts with the new CAs")
                );
            }
            let is_untried = matches!(checks.api, Api::Talos(OldClient::Untried));
            return Ok(task.finished(is_untried.then_some(UNTRIED)));
        };
        if task.waited < task.limits.overdue {
            return Ok(task.watching(&why));
        }
        Err(StepError::Fail(format!(
            "after {}, {why}. Find the cause with ichor machine show. A paused rotation lets you reboot the machine",
            in_words(task.limits.overdue)
        )))
    }
}

impl Checks {
    async fn of_talos<F>(
        task: &Task,
        next: &dyn Credentials<F>,
        keychain: &dyn Keychain<F>,
        record: &RotatedCa,
    ) -> Result<Self, StepError> {
        let unproven = match next.connect(task).await? {
            Contact::Made(_) => None,
            Contact::Failed(failure) => Some(failure.message),
        };
        let api = Api::Talos(OldClient::read(task, keychain, record).await?);
        Ok(Self { unproven, api })
    }

    async fn of_kubernetes<F>(
        task: &Task,
        next: &dyn Credentials<F>,
        current: &dyn Credentials<F>,
        connection: &dyn Connection<F>,
    ) -> Result<Self, StepError> {
        let report = connection.report();
        let unproven = next.api_server_problem(task).await?;
        let health = match (connection.problem().await?, &report.node_name) {
            (Some(problem), _) => Err(problem),
            (None, None) => Err("the machine does not report the name of its Node".to_owned()),
            (None, Some(node)) => StepError::as_fact(current.heartbeat(node).await)?
                .map_err(|halt| halt.text().to_owned()),
        };
        let is_control_plane = report.is_control_plane;
        let api = Api::Kubernetes {
            is_control_plane,
            health,
        };
        Ok(Self { unproven, api })
    }
}

impl OldClient {
    async fn read<F>(
        task: &Task,
        keychain: &dyn Keychain<F>,
        record: &RotatedCa,
    ) -> Result<Self, StepError> {
        if record.pass != Some(Drop) {
            return Ok(Self::NotDue);
        }
        if !keychain.can_issue(Talos, &record.previous) {
            return Ok(Self::Untried);
        }
        let first = RotatedCa {
            pass: Some(Accept),
            ..record.clone()
        };
        let rotated = keychain.new_cas().with([(Talos, first)]);
        let retired = keychain.credentials(rotated).await?;
        Ok(match retired.connect(task).await? {
            Contact::Failed(failure) if failure.cause == Cause::Rejected => Self::Refused,
            Contact::Failed(failure) => Self::Unknown(failure.message),
            Contact::Made(_) => Self::Accepted,
        })
    }
}

impl Api {
    /// A new Talos CA restarts nothing of Kubernetes.
    fn baseline(&self) -> Baseline {
        match self {
            Self::Talos(_) => Baseline::Unneeded,
            Self::Kubernetes { health, .. } => {
                Baseline::of(health.as_ref().err().map(String::as_str))
            }
        }
    }

    /// Says why the machine has not finished the pass, although the next credentials work.
    fn problem(&self, task: &Task) -> Option<String> {
        match self {
            Self::Talos(OldClient::NotDue | OldClient::Untried | OldClient::Refused) => None,
            Self::Talos(OldClient::Accepted) => Some(format!(
                "the machine still accepts the old {Talos}; a worker forgets it at its next boot"
            )),
            Self::Talos(OldClient::Unknown(why)) => Some(format!(
                "it is not known whether the machine refuses the old {Talos}: {why}"
            )),
            Self::Kubernetes { .. } if task.entry.was_healthy != Some(true) => None,
            Self::Kubernetes {
                health: Err(problem),
                ..
            } => Some(problem.clone()),
            Self::Kubernetes {
                health: Ok(heartbeat),
                ..
            } => {
                let restarted_at = task.entry.recorded_at.as_ref()?.0;
                let last = (*heartbeat)?;
                let is_silent = last <= restarted_at
                    || elapsed(restarted_at, last) < EFFECT.min(task.limits.settle);
                is_silent.then(|| {
                    "the kubelet has not reported to Kubernetes since its restart".to_owned()
                })
            }
        }
    }
}

fn into_fresh<F>(connection: Box<dyn Connection<F> + '_>) -> F {
    connection.into_fresh()
}

/// A machine in maintenance mode has no CA, and its first configuration will have those of the current pass.
fn in_maintenance<F>(task: &Task) -> Result<Progress<F>, StepError> {
    let applied_at = task
        .machine
        .status
        .as_ref()
        .and_then(|status| status.applied_at.as_ref());
    if applied_at.is_some_and(|time| elapsed(time.0, task.now) < task.limits.observe) {
        return Err(StepError::wait(
            NOT_READY,
            "the machine has just got its first configuration",
        ));
    }
    Ok(task.finished(None))
}

/// The rollback of a try would bring back the CAs of an earlier pass, and any other configuration would make the try permanent.
fn require_no_try(task: &Task) -> Result<(), StepError> {
    if is_trying(&task.machine) {
        return Err(StepError::wait(
            TRYING_NETWORK,
            "the machine tries a change of its network, its API server or its kubelet",
        ));
    }
    Ok(())
}
