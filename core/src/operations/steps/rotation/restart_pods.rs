//! Restarts kube-proxy, the pod network and the cluster's DNS with the new Kubernetes CA.
//!
//! The step runs once for the whole cluster. It first waits until `kube-root-ca.crt`, from which
//! Pods get the CA, has the new certificate in every namespace. On Talos 1.15, that shows nothing
//! about the controller manager, so the pass has waited for it.

use super::started_at;
use crate::common::text::listed;
use crate::common::time::in_words;
use crate::operations::steps::action::{Action, Decision};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::{ReadResult, StepError};
use crate::operations::steps::reader::{NetworkWorkloads, Proof, Reader, Workload};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::conditions::operation::ROTATING;
use ichor_crds::{CaRotation, ClusterCa, IgnoredProblem, RotationPass};
use k8s_openapi::jiff::Timestamp;

/// Restarts kube-proxy, the pod network and the cluster's DNS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestartPods {
    /// The CAs to rotate.
    pub rotation: CaRotation,
}

pub enum Facts {
    /// An earlier operation has finished this rotation.
    Rotated,
    /// The start time of the step is not stored yet. The step marks each restarted workload with
    /// that time, so that no workload is restarted twice.
    NotStarted,
    /// The start time is stored, and is the value of `restarted_at`.
    Started {
        restarted_at: Timestamp,
        network: ReadResult<NetworkWorkloads>,
    },
}

#[async_trait]
impl PlainStep for RestartPods {
    type Facts<F: Proof> = Facts;

    fn declaration(&self) -> Declaration {
        Declaration::new(
            "restarting kube-proxy, the pod network and CoreDNS",
            ROTATING,
            Purpose::Change,
        )
    }

    async fn read<F: Proof>(
        &self,
        task: &Task,
        reader: &dyn Reader<F>,
    ) -> Result<Self::Facts<F>, StepError> {
        let reader = reader.cluster()?;
        let keychain = reader.keychain(&self.rotation).await?;
        let record = keychain
            .new_cas()
            .record_for_pass(ClusterCa::Kubernetes, Some(RotationPass::Issue))?;
        if record.pass.is_none() {
            return Ok(Facts::Rotated);
        }
        let Some(restarted_at) = started_at(task) else {
            return Ok(Facts::NotStarted);
        };
        let network = StepError::catch_halt(
            reader
                .network_workloads(&record.certificate, restarted_at)
                .await,
        )?;
        Ok(Facts::Started {
            restarted_at,
            network,
        })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        Ok(match facts {
            Facts::Rotated => task.finished(None).into(),
            Facts::NotStarted => task.in_progress(State::Advanced).into(),
            Facts::Started {
                network: Err(halt), ..
            } => wait_or_fail(task, halt.text()).into(),
            Facts::Started {
                restarted_at,
                network: Ok(network),
            } => restart_workloads(task, network, restarted_at),
        })
    }
}

/// Restarts the workloads one at a time, and waits until each has replaced its Pods.
///
/// If that wait has failed and the user has resumed the operation, restarts all workloads at once,
/// and waits for none.
fn restart_workloads<F: Proof>(
    task: &Task,
    network: NetworkWorkloads,
    restarted_at: Timestamp,
) -> Action<F> {
    let mut workloads = network.workloads;
    let mut unfinished = None;
    let left_to_user = workloads
        .iter()
        .find(|workload| {
            workload.manual_selector.is_some() && !(workload.is_restarted && workload.is_rolled_out)
        })
        .map(describe_unfinished);
    let is_resumed_after_failure =
        task.entry.ignored_on_resume == Some(IgnoredProblem::PodsNotRestarted);
    if !is_resumed_after_failure {
        if !network.outdated_namespaces.is_empty() {
            let namespaces = listed(&network.outdated_namespaces);
            let why =
                format!("kube-root-ca.crt still has the old CA in the namespaces {namespaces}");
            return wait_or_fail(task, &why).into();
        }
        // Keep only the first unfinished workload, because each workload needs those before it.
        workloads.retain(|workload| !(workload.is_restarted && workload.is_rolled_out));
        workloads.truncate(1);
        unfinished = workloads.first().map(describe_unfinished);
    }
    workloads.retain(|workload| !workload.is_restarted);
    let then = move |task: &Task, result: Result<(), String>| match result.err().or(unfinished) {
        Some(why) => wait_or_fail(task, &why),
        None => task.finished(left_to_user.as_deref()),
    };
    Action::RestartWorkloads {
        workloads,
        restarted_at,
        then: Box::new(then),
    }
}

fn describe_unfinished(workload: &Workload) -> String {
    let Workload {
        kind,
        namespace,
        name,
        ..
    } = workload;
    match &workload.manual_selector {
        Some(label) => format!(
            "{kind:?} {namespace}/{name} has OnDelete, so you must restart its Pods with the new kubeconfig (kubectl delete pods -n {namespace} -l {label})"
        ),
        None => format!("{kind:?} {namespace}/{name} has not replaced all its Pods"),
    }
}

/// Reports `why` the step waits, and fails after `limits.overdue`.
///
/// The failure is recorded, so that a resume skips the wait. The user needs that way out, because
/// a Node without a TalosMachine can keep a DaemonSet from ever finishing.
fn wait_or_fail<F>(task: &Task, why: &str) -> Progress<F> {
    if task.waited < task.limits.overdue {
        return task.watching(why);
    }
    let mut progress = task.halted(Halt::Fail(format!(
        "after {}, {why}. Repair that, or resume the operation: it then restarts the Pods that it can, and waits for none",
        in_words(task.limits.overdue)
    )));
    progress.entry.ignored_on_resume = Some(IgnoredProblem::PodsNotRestarted);
    progress
}
