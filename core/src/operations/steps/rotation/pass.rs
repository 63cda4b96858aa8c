//! Takes one machine through one pass of a CA rotation [rotate-in-passes].
//!
//! A rotation has three passes: all machines accept the new CA, then issue from it, and then drop
//! the old CA. Each pass is recorded in `status.rotatedCAs` of the TalosCluster before it changes
//! any machine. The step sends the machine the CAs of the pass, and then verifies that the machine
//! accepts the credentials of the next pass.
//!
//! A pass changes only the CAs in the configuration that the machine runs. So it also works in a
//! cluster whose configurations Ichor does not manage.

use super::checks::{APPLY_TIME, Checks};
use super::{is_overdue, parse_trust, require_unique_cas};
use crate::MachineExt as _;
use crate::cluster::{authorities, etcd};
use crate::common::time::elapsed;
use crate::config::configuration::Rendered;
use crate::config::rotation::{in_use, needed, next_pass};
use crate::last_change::is_trying;
use crate::operations::steps::action::Decision;
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{ClusterReader, Connection, Contact, NewCas, Proof, Reader};
use crate::operations::steps::rules::CallingStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::talos::calls::{Cause, Method, Order};
use crate::talos::halt::Halt;
use crate::talos::presence::Presence;
use async_trait::async_trait;
use ichor_crds::ClusterCa::{Etcd, Kubernetes, Talos};
use ichor_crds::RotationPass::{Accept, Drop, Issue};
use ichor_crds::conditions::machine::TRYING_NETWORK;
use ichor_crds::conditions::operation::ROTATING;
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{CaRotation, ClusterCa, MachineOperationStatus, RotatedCa, RotationPass};
use ichor_machineconfig::Config;

/// One pass of one CA on one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::struct_field_names, reason = "the status has the same name")]
pub struct Pass {
    /// The CAs to rotate.
    pub rotation: CaRotation,
    /// The CA of this pass.
    pub ca: ClusterCa,
    /// Which of the three passes this is.
    pub pass: RotationPass,
}

pub enum Facts<F> {
    /// The status of the cluster does not record this pass yet. The `RotatedCa` is the record to
    /// write.
    Unrecorded(Box<NewCas>, RotatedCa),
    /// An earlier operation has finished this pass, so the step is skipped. Otherwise, it would
    /// send the CAs of a later pass, to the machines in an order that is wrong for that pass.
    AlreadyFinished,
    /// The machine is in maintenance mode, and so has no CAs.
    Maintenance,
    /// The machine cannot be read, or its configuration cannot be changed.
    Unreadable(Halt),
    /// The machine already has the CAs of the pass.
    UpToDate(Checks),
    /// The machine lacks the CAs of the pass, and must get `configuration`.
    Outdated {
        configuration: Box<Rendered>,
        checks: Checks,
        /// The proof that the machine was just read. It holds the connection for the call.
        fresh: F,
    },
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
            (Etcd, Accept) => "accepting the new etcd CA",
            (Etcd, Issue) => "issuing from the new etcd CA",
            (Etcd, Drop) => "dropping the old etcd CA",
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
        // A new CA of Kubernetes or etcd restarts the kubelet or the API server. So
        // do not begin while the endpoint or another API server is down [ask-the-api-server].
        if self.ca != Talos && !task.has_begun() && matches!(facts, Facts::Outdated { .. }) {
            reader.require_api_servers(task).await?;
        }
        Ok(facts)
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts<F>) -> Decision<F> {
        match facts {
            Facts::Unrecorded(cas, record) => {
                Ok(cas.store_records(vec![(self.ca, record)], task.unchanged(State::Advanced)))
            }
            Facts::AlreadyFinished => Ok(task.finished(None).into()),
            Facts::Maintenance => Ok(skip_in_maintenance(task)?.into()),
            Facts::Unreadable(halt) => Ok(self.handle_unreadable(task, halt)?.into()),
            Facts::UpToDate(checks) => Ok(self.await_checks(task, &checks)?.into()),
            Facts::Outdated {
                configuration,
                checks,
                fresh,
            } => {
                require_no_try_mode(task)?;
                if let Some(progress) = checks.before_call(task)? {
                    return Ok(progress.into());
                }
                // Store the start of the task before the call. From then on, Ichor sends no other
                // configuration to the machine [one-actor-per-machine]. Otherwise, a change could
                // arrive between the reading and the call, and the call would overwrite it.
                if !task.has_begun() {
                    return Ok(task.in_progress(State::Advanced).into());
                }
                let order = Order::Configure(fresh, configuration);
                Ok(self.record(task, order)?.into())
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
            Facts::AlreadyFinished => Ok(task.finished(None)),
            Facts::Maintenance => skip_in_maintenance(task),
            Facts::Unreadable(halt) => self.handle_unreadable(task, halt),
            Facts::UpToDate(checks) => self.await_checks(task, &checks),
            Facts::Outdated { .. } => {
                require_no_try_mode(task)?;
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

    /// Talos responds when it has the configuration, and nothing reboots, so the response is
    /// enough.
    fn has_had_effect(entry: &MachineOperationStatus, _: &Presence, _: &etcd::Etcd) -> bool {
        entry.accepted_at.is_some()
    }

    /// A request that got no response is sent again, because applying the same CAs twice does no
    /// harm.
    fn may_repeat(&self, task: &Task) -> bool {
        task.entry.accepted_at.is_none()
            && task.waited >= APPLY_TIME.min(task.limits.observe)
            && !is_overdue(task)
    }
}

impl Pass {
    /// Reads the cluster, and then the machine if the cluster's status records this pass.
    ///
    /// `finish` consumes the connection. Before the call, it returns the proof that the call needs.
    /// After the call, it drops the connection.
    async fn read_pass<F, P>(
        &self,
        task: &Task,
        reader: &dyn ClusterReader<F>,
        finish: fn(Box<dyn Connection<F> + '_>) -> P,
    ) -> Result<Facts<P>, StepError> {
        let ca = self.ca;
        let keychain = reader.keychain(&self.rotation).await?;
        let cas = keychain.new_cas();
        let record = cas.record_for_pass(ca, Some(self.pass))?;
        // Build the credentials of this pass before the pass is recorded. That fails if Ichor lacks
        // a key, and a recorded pass cannot be taken back.
        let current_credentials = keychain
            .credentials(cas.records_with([(ca, record.clone())]))
            .await?;
        if cas.cluster.rotated_cas().get(ca) != Some(&record) {
            if record.pass == Some(Accept) {
                require_unique_cas(&*keychain).await?;
                cas.require_allowed(ca, &self.rotation)?;
            }
            if ca == Kubernetes {
                // Test that the Kubernetes API accepts the credentials of this pass. Any request
                // will do, so the Node does not have to exist.
                current_credentials.heartbeat("any").await?;
            }
            return Ok(Facts::Unrecorded(Box::new(cas.clone()), record));
        }
        if self.pass != Drop && record.pass != Some(self.pass) {
            return Ok(Facts::AlreadyFinished);
        }
        let next_credentials = keychain
            .credentials(cas.records_with([(ca, next_pass(&record))]))
            .await?;
        let (issuing_certificate, _) = in_use(&record);
        let key = keychain
            .key(ca, issuing_certificate)
            .ok_or_else(|| StepError::wait(NOT_READY, format!("the key of the {ca} is missing")))?;
        let machine = async {
            let connection = match current_credentials.connect(task).await? {
                Contact::Failed(failure) if failure.cause == Cause::Maintenance => {
                    return Ok(Facts::Maintenance);
                }
                contact => contact.required()?,
            };
            let checks = match ca {
                Talos => {
                    Checks::read_for_talos_ca(task, &*next_credentials, &*keychain, &record).await?
                }
                Kubernetes => {
                    Checks::read_for_kubernetes_ca(
                        task,
                        &record,
                        &*next_credentials,
                        &*current_credentials,
                        &*connection,
                    )
                    .await?
                }
                Etcd => Checks::read_for_etcd_ca(&record, &*connection).await?,
            };
            // Read the configuration last, so that it is still current when its changed copy is
            // sent on this connection [same-connection].
            let (running, trust) = parse_trust(connection.configuration().await?.as_ref(), ca)?;
            let mut config = running.clone();
            config.set_trust(ca, &needed(&record, &trust), &key);
            if config == running {
                return Ok(Facts::UpToDate(checks));
            }
            require_unknown_settings_kept(&running, &config)?;
            if cas
                .cas
                .iter()
                .any(|new| new.ca == ca && new.is_post_quantum)
            {
                require_post_quantum(&connection.report().version)?;
            }
            let configuration = Box::new(Rendered::of_text(config.to_yaml()));
            Ok(Facts::Outdated {
                configuration,
                checks,
                fresh: finish(connection),
            })
        };
        Ok(StepError::catch_halt(machine.await)?.unwrap_or_else(Facts::Unreadable))
    }

    /// Handles a machine that cannot be read. The pass cannot end without that machine.
    fn handle_unreadable<F>(&self, task: &Task, halt: Halt) -> Result<Progress<F>, StepError> {
        // Just after the call, a failed read is expected: the machine's API restarts with the new
        // certificate.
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

    fn await_checks<F>(&self, task: &Task, checks: &Checks) -> Result<Progress<F>, StepError> {
        require_no_try_mode(task)?;
        checks.after_call(self.ca, task)
    }
}

fn into_fresh<F>(connection: Box<dyn Connection<F> + '_>) -> F {
    connection.into_fresh()
}

/// Fails for a machine that has joined or gone back since the rotation has begun, and cannot read the new
/// CA [cas-fit-talos].
fn require_post_quantum(version: &str) -> Result<(), StepError> {
    authorities::post_quantum_problem(version).map_or(Ok(()), |why| {
        Err(StepError::Fail(format!(
            "{why}. Upgrade or remove the machine, and resume the operation"
        )))
    })
}

/// Fails if the `changed` configuration lacks a setting that the `running` one has, and that Ichor
/// does not know [keep-unknown-documents].
fn require_unknown_settings_kept(running: &Config, changed: &Config) -> Result<(), StepError> {
    let kept = changed.unknown_settings();
    let lost = running
        .unknown_settings()
        .into_iter()
        .find(|setting| !kept.contains(setting));
    if let Some(lost) = lost {
        return Err(StepError::Fail(format!(
            "the machine would lose {}, which Ichor does not know. Upgrade Ichor, or remove it with talosctl edit machineconfig",
            lost.path
        )));
    }
    Ok(())
}

/// Skips a machine in maintenance mode. It has no CAs, and its first configuration will have those
/// of the current pass.
///
/// A machine that has just got its first configuration is not skipped, because that configuration
/// may have the CAs of an earlier pass.
fn skip_in_maintenance<F>(task: &Task) -> Result<Progress<F>, StepError> {
    let applied_at = task.machine.applied_at();
    if applied_at.is_some_and(|time| elapsed(time, task.now) < task.limits.observe) {
        return Err(StepError::wait(
            NOT_READY,
            "the machine has just got its first configuration",
        ));
    }
    Ok(task.finished(None))
}

/// Waits while the machine has a change in try mode [try-network-changes].
///
/// A rollback of that change would bring back the CAs of an earlier pass. And sending a
/// configuration now would cancel the rollback, and make the unconfirmed change permanent.
fn require_no_try_mode(task: &Task) -> Result<(), StepError> {
    if is_trying(&task.machine) {
        return Err(StepError::wait(
            TRYING_NETWORK,
            "the machine tries a change of its network, its API server or its kubelet",
        ));
    }
    Ok(())
}
