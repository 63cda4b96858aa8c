//! Takes one machine through one pass of a CA rotation [rotate-in-passes].
//!
//! A rotation has three passes: all machines accept the new CA, then issue from it, and then drop
//! the old CA. Each pass is recorded in `status.rotatedCAs` of the TalosCluster before it changes
//! any machine. The step sends the machine the CAs of the pass, and then verifies that the machine
//! accepts the credentials of the next pass.
//!
//! A pass changes only the CAs in the configuration that the machine runs. So it also works in a
//! cluster whose configurations Ichor does not manage.

use super::{is_overdue, parse_trust, require_unique_cas};
use crate::MachineExt as _;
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
use ichor_machineconfig::Config;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// The time that Talos needs after a request to apply the configuration and stop the old kubelet.
const APPLY_TIME: Duration = Duration::from_secs(10);

/// The note for a machine on which Ichor could not test that the old Talos CA is refused.
const OLD_CA_UNTESTED_NOTE: &str = "Ichor could not try whether it refuses the old Talos CA, which has expired or whose key is gone";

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

/// The checks that show whether a machine is ready for the next pass.
pub struct Checks {
    /// Why the credentials of the next pass do not work on the machine; `None` if they work.
    credentials_problem: Option<String>,
    ca_checks: CaChecks,
}

/// The checks that depend on whether the pass is for the Talos CA or the Kubernetes CA.
enum CaChecks {
    Talos(OldCaTest),
    Kubernetes {
        is_control_plane: bool,
        /// For a healthy machine, the last heartbeat of its kubelet, if there is one. The error
        /// says why the machine is not healthy.
        health: Result<Option<Timestamp>, String>,
    },
}

/// How the machine responds to a client certificate from the old Talos CA.
enum OldCaTest {
    /// Not tested, because the machine must accept the old CA until the pass `Drop`.
    NotDue,
    /// Not tested, because the old CA has expired or its key is gone, so Ichor cannot issue a
    /// certificate from it.
    Untestable,
    /// The machine refuses the certificate, as it should.
    Refused,
    /// The machine still accepts the certificate.
    Accepted,
    /// The connection has failed for this reason, which is not a refusal of the certificate.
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
        // A new Kubernetes CA restarts the kubelet, and on a control plane also the API server. So
        // do not begin while the endpoint or another API server is down [ask-the-api-server].
        if self.ca == Kubernetes && !task.has_begun() && matches!(facts, Facts::Outdated { .. }) {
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
                if let Some(progress) = checks.ca_checks.baseline().interim_progress(task) {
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
    fn has_had_effect(entry: &MachineOperationStatus, _: &Presence, _: &Etcd) -> bool {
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
                        &*next_credentials,
                        &*current_credentials,
                        &*connection,
                    )
                    .await?
                }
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

    /// Waits until the machine accepts the credentials of the next pass, and is as healthy as
    /// before. Fails after `limits.overdue`.
    fn await_checks<F>(&self, task: &Task, checks: &Checks) -> Result<Progress<F>, StepError> {
        require_no_try_mode(task)?;
        let problem = match &checks.credentials_problem {
            Some(why) => Some(format!(
                "the credentials of the new {} do not work: {why}",
                self.ca
            )),
            None => checks.ca_checks.problem(task),
        };
        let Some(why) = problem else {
            return Ok(checks.ca_checks.finish_when_settled(task));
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
    async fn read_for_talos_ca<F>(
        task: &Task,
        next_credentials: &dyn Credentials<F>,
        keychain: &dyn Keychain<F>,
        record: &RotatedCa,
    ) -> Result<Self, StepError> {
        let credentials_problem = match next_credentials.connect(task).await? {
            Contact::Made(_) => None,
            Contact::Failed(failure) => Some(failure.message),
        };
        let ca_checks = CaChecks::Talos(OldCaTest::read(task, keychain, record).await?);
        Ok(Self {
            credentials_problem,
            ca_checks,
        })
    }

    async fn read_for_kubernetes_ca<F>(
        task: &Task,
        next_credentials: &dyn Credentials<F>,
        current_credentials: &dyn Credentials<F>,
        connection: &dyn Connection<F>,
    ) -> Result<Self, StepError> {
        let report = connection.report();
        let credentials_problem = next_credentials.api_server_problem(task).await?;
        let health = match (connection.health_problem().await?, &report.node_name) {
            (Some(problem), _) => Err(problem),
            (None, None) => Err("the machine does not report the name of its Node".to_owned()),
            (None, Some(node)) => StepError::catch_halt(current_credentials.heartbeat(node).await)?
                .map_err(|halt| halt.text().to_owned()),
        };
        let is_control_plane = report.is_control_plane;
        let ca_checks = CaChecks::Kubernetes {
            is_control_plane,
            health,
        };
        Ok(Self {
            credentials_problem,
            ca_checks,
        })
    }
}

impl OldCaTest {
    async fn read<F>(
        task: &Task,
        keychain: &dyn Keychain<F>,
        record: &RotatedCa,
    ) -> Result<Self, StepError> {
        if record.pass != Some(Drop) {
            return Ok(Self::NotDue);
        }
        if !keychain.can_issue(Talos, &record.previous) {
            return Ok(Self::Untestable);
        }
        // The credentials of the first pass are issued by the old CA.
        let first_pass = RotatedCa {
            pass: Some(Accept),
            ..record.clone()
        };
        let rotated = keychain.new_cas().records_with([(Talos, first_pass)]);
        let retired = keychain.credentials(rotated).await?;
        Ok(match retired.connect(task).await? {
            Contact::Failed(failure) if failure.cause == Cause::Rejected => Self::Refused,
            Contact::Failed(failure) => Self::Unknown(failure.message),
            Contact::Made(_) => Self::Accepted,
        })
    }
}

impl CaChecks {
    /// Returns the health of the machine before the change. A pass for the Talos CA needs no health
    /// check, because it restarts no Kubernetes component.
    fn baseline(&self) -> Baseline {
        match self {
            Self::Talos(_) => Baseline::Unneeded,
            Self::Kubernetes { health, .. } => {
                Baseline::from_problem(health.as_ref().err().map(String::as_str))
            }
        }
    }

    /// Ends the step for a machine that has passed all checks. A control plane that has just got
    /// new Kubernetes CAs is first watched for `limits.settle`, because its API server restarts.
    fn finish_when_settled<F>(&self, task: &Task) -> Progress<F> {
        let is_restarting = task.entry.recorded_at.is_some() && task.waited < task.limits.settle;
        match self {
            Self::Kubernetes {
                is_control_plane: true,
                ..
            } if is_restarting => {
                task.watching("Ichor watches the API server, which restarts with the new CAs")
            }
            Self::Talos(OldCaTest::Untestable) => task.finished(Some(OLD_CA_UNTESTED_NOTE)),
            Self::Talos(_) | Self::Kubernetes { .. } => task.finished(None),
        }
    }

    /// Returns why the machine has not finished the pass, even though the credentials of the next
    /// pass work; `None` if it has finished.
    fn problem(&self, task: &Task) -> Option<String> {
        match self {
            Self::Talos(OldCaTest::NotDue | OldCaTest::Untestable | OldCaTest::Refused) => None,
            Self::Talos(OldCaTest::Accepted) => Some(format!(
                "the machine still accepts the old {Talos}; a worker forgets it at its next boot"
            )),
            Self::Talos(OldCaTest::Unknown(why)) => Some(format!(
                "it is not known whether the machine refuses the old {Talos}: {why}"
            )),
            // A machine that was not healthy before the pass need not be healthy afterwards.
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
                let last_heartbeat = (*heartbeat)?;
                // A heartbeat shortly after the request may still come from the old kubelet.
                let is_silent = last_heartbeat <= restarted_at
                    || elapsed(restarted_at, last_heartbeat) < APPLY_TIME.min(task.limits.settle);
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
