//! Checks whether a machine has finished a pass of a CA rotation, and so is ready for the next one
//! [rotate-in-passes].

use crate::cluster::etcd::Etcd;
use crate::common::time::{elapsed, in_words};
use crate::common::version::Feature;
use crate::config::rotation::needed;
use crate::operations::steps::baseline::Baseline;
use crate::operations::steps::error::StepError;
use crate::operations::steps::reader::{Connection, Contact, Controllers, Credentials, Keychain};
use crate::operations::steps::task::{Progress, Task};
use crate::talos::calls::Cause;
use ichor_crds::ClusterCa::{self, Talos};
use ichor_crds::RotatedCa;
use ichor_crds::RotationPass::{Accept, Drop, Issue};
use ichor_crds::conditions::machine::CLUSTER_TRANSITIONING;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// The time that Talos needs after a request to apply the configuration and stop the old kubelet.
pub(super) const APPLY_TIME: Duration = Duration::from_secs(10);

/// The note for a machine on which Ichor could not test that the old Talos CA is refused.
const OLD_CA_UNTESTED_NOTE: &str = "Ichor could not try whether it refuses the old Talos CA, which has expired or whose key is gone";

/// The note for a control plane whose static Pods Talos cannot see.
const CONTROLLERS_UNSEEN_NOTE: &str =
    "Talos does not report whether the controller manager has restarted with the new Kubernetes CA";

/// The checks that show whether a machine is ready for the next pass.
pub struct Checks {
    /// Why the credentials of the next pass do not work on the machine; `None` if they work.
    credentials_problem: Option<String>,
    ca_checks: CaChecks,
}

/// The checks that depend on the CA of the pass.
enum CaChecks {
    Talos(OldCaTest),
    Kubernetes {
        is_control_plane: bool,
        /// For a healthy machine, the last heartbeat of its kubelet, if there is one. The error
        /// says why the machine is not healthy.
        health: Result<Option<Timestamp>, String>,
        /// The state of the Pods that must use the new CA before the old one is dropped; `None` if it
        /// does not matter.
        controllers: Option<Controllers>,
    },
    Etcd(EtcdChecks),
}

/// The state of a control plane in a pass for the CA of etcd.
struct EtcdChecks {
    /// Whether etcd and the API server restart in this pass. They read new certificates without a
    /// restart, but not another list of CAs.
    restarts: bool,
    /// Whether they use the CAs of the pass.
    uses_cas: bool,
    members: Etcd,
    /// Why the machine is not healthy.
    problem: Option<String>,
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

impl Checks {
    pub(super) async fn read_for_talos_ca<F>(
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

    pub(super) async fn read_for_kubernetes_ca<F>(
        task: &Task,
        record: &RotatedCa,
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
        // Kubelets lose their certificates with the old CA, and only a controller manager with the new
        // one can sign others (`waitForControlPlane` in Talos).
        let awaits_controllers = is_control_plane
            && record.pass == Some(Issue)
            && Feature::AllRootCas.is_in(&report.version);
        let controllers = if awaits_controllers {
            Some(connection.controllers().await?)
        } else {
            None
        };
        let ca_checks = CaChecks::Kubernetes {
            is_control_plane,
            health,
            controllers,
        };
        Ok(Self {
            credentials_problem,
            ca_checks,
        })
    }

    pub(super) async fn read_for_etcd_ca<F>(
        record: &RotatedCa,
        connection: &dyn Connection<F>,
    ) -> Result<Self, StepError> {
        let configuration = connection.configuration().await?;
        let (_, trust) = super::parse_trust(configuration.as_ref(), ClusterCa::Etcd)?;
        // The health is read after the CAs, so that it is not that of the process before the restart.
        let uses_cas = connection.uses_etcd_cas(&needed(record, &trust)).await?;
        let members = connection.etcd().await?.unwrap_or_default();
        let mut listed = members.members.iter();
        let is_working = listed.any(|it| it.healthy && Some(&it.id) == members.own.as_ref());
        let problem = connection.health_problem().await?.or_else(|| {
            (!is_working).then(|| "its member of etcd has no leader, or has errors".to_owned())
        });
        Ok(Self {
            credentials_problem: None,
            ca_checks: CaChecks::Etcd(EtcdChecks {
                restarts: record.pass != Some(Issue),
                uses_cas,
                members,
                problem,
            }),
        })
    }

    /// Returns the progress to store before the machine may get the pass; `None` if nothing is left.
    ///
    /// A pass for the CA of etcd waits until the other members are healthy [restart-etcd-with-quorum].
    pub(super) fn before_call<F>(&self, task: &Task) -> Result<Option<Progress<F>>, StepError> {
        let namespace = task.machine.metadata.namespace.as_deref();
        if let CaChecks::Etcd(etcd) = &self.ca_checks
            && let Some(why) = etcd.members.unhealthy_other(namespace)
        {
            return Err(StepError::wait(CLUSTER_TRANSITIONING, why));
        }
        Ok(self.ca_checks.baseline().interim_progress(task))
    }

    /// Waits until the machine accepts the credentials of the next pass, and is as healthy as
    /// before. Fails after `limits.overdue`.
    pub(super) fn after_call<F>(
        &self,
        ca: ClusterCa,
        task: &Task,
    ) -> Result<Progress<F>, StepError> {
        let problem = match &self.credentials_problem {
            Some(why) => Some(format!(
                "the credentials of the new {ca} do not work: {why}"
            )),
            None => self.ca_checks.problem(task),
        };
        let Some(why) = problem else {
            return Ok(self.ca_checks.finish_when_settled(task));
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
            Self::Etcd(etcd) => Baseline::from_problem(etcd.problem.as_deref()),
        }
    }

    /// Ends the step for a machine that has passed all checks. A control plane that has just got
    /// new CAs of Kubernetes or etcd is first watched for `limits.settle`, because its API server restarts.
    fn finish_when_settled<F>(&self, task: &Task) -> Progress<F> {
        let is_restarting = task.entry.recorded_at.is_some() && task.waited < task.limits.settle;
        match self {
            Self::Kubernetes {
                is_control_plane: true,
                ..
            }
            | Self::Etcd(EtcdChecks { restarts: true, .. })
                if is_restarting =>
            {
                task.watching("Ichor watches the API server, which restarts with the new CAs")
            }
            Self::Talos(OldCaTest::Untestable) => task.finished(Some(OLD_CA_UNTESTED_NOTE)),
            Self::Kubernetes {
                controllers: Some(Controllers::Unreported),
                ..
            } => task.finished(Some(CONTROLLERS_UNSEEN_NOTE)),
            Self::Talos(_) | Self::Kubernetes { .. } | Self::Etcd(_) => task.finished(None),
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
            Self::Etcd(EtcdChecks {
                uses_cas: false, ..
            }) => Some("etcd or the API server does not use the CAs of this pass yet".to_owned()),
            Self::Kubernetes {
                controllers: Some(Controllers::Pending(pod)),
                ..
            } => Some(format!("{} is not ready with the new CA", pod.name())),
            // A machine that was not healthy before the pass need not be healthy afterwards.
            Self::Kubernetes { .. } | Self::Etcd(_) if task.entry.was_healthy != Some(true) => None,
            Self::Etcd(etcd) => etcd.problem.clone(),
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
