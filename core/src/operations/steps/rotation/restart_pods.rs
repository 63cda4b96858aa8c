//! For the whole cluster: waits until Pods get the new Kubernetes CA, and restarts those of the network.

use super::started_at;
use crate::common::text::listed;
use crate::common::time::in_words;
use crate::operations::steps::action::{Action, Decision};
use crate::operations::steps::declaration::{Declaration, Purpose};
use crate::operations::steps::error::{Read, StepError};
use crate::operations::steps::reader::{Pods, Proof, Reader};
use crate::operations::steps::rules::PlainStep;
use crate::operations::steps::task::{Progress, State, Task};
use crate::talos::halt::Halt;
use async_trait::async_trait;
use ichor_crds::conditions::operation::ROTATING;
use ichor_crds::{CaRotation, ClusterCa, RotationPass};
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
    /// The start of the step is not stored yet. It marks the workloads, so that each is restarted once.
    NotStarted,
    Started {
        restarted_at: Timestamp,
        pods: Read<Pods>,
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
            .record_at(ClusterCa::Kubernetes, Some(RotationPass::Issue))?;
        if record.pass.is_none() {
            return Ok(Facts::Rotated);
        }
        let Some(restarted_at) = started_at(task) else {
            return Ok(Facts::NotStarted);
        };
        let pods = StepError::as_fact(reader.pods(&record.certificate, restarted_at).await)?;
        Ok(Facts::Started { restarted_at, pods })
    }

    fn decide<F: Proof>(&self, task: &Task, facts: Facts) -> Decision<F> {
        Ok(match facts {
            Facts::Rotated => task.finished(None).into(),
            Facts::NotStarted => task.in_progress(State::Advanced).into(),
            Facts::Started {
                pods: Err(halt), ..
            } => awaited(task, halt.text()).into(),
            Facts::Started {
                restarted_at,
                pods: Ok(pods),
            } => restart(task, pods, restarted_at),
        })
    }
}

/// Restarts one workload after the other. After a resume, it restarts all of them at once, and waits for none.
fn restart<F: Proof>(task: &Task, pods: Pods, restarted_at: Timestamp) -> Action<F> {
    let mut workloads = pods.workloads;
    let mut unfinished = None;
    if task.entry.warned.is_none() {
        if !pods.outdated_namespaces.is_empty() {
            let namespaces = listed(&pods.outdated_namespaces);
            return awaited(
                task,
                &format!("kube-root-ca.crt still has the old CA in the namespaces {namespaces}"),
            )
            .into();
        }
        workloads.retain(|workload| !(workload.is_restarted && workload.is_rolled_out));
        workloads.truncate(1);
        unfinished = workloads.first().map(|workload| {
            format!(
                "{:?} {}/{} has not replaced all its Pods",
                workload.kind, workload.namespace, workload.name
            )
        });
    }
    workloads.retain(|workload| !workload.is_restarted);
    let then = move |task: &Task, result: Result<(), String>| match result.err().or(unfinished) {
        Some(why) => awaited(task, &why),
        None => task.finished(None),
    };
    Action::RestartWorkloads {
        workloads,
        restarted_at,
        then: Box::new(then),
    }
}

/// A Node without a TalosMachine can keep a DaemonSet from ever finishing, so a person may go on.
fn awaited<F>(task: &Task, why: &str) -> Progress<F> {
    if task.waited < task.limits.overdue {
        return task.watching(why);
    }
    let mut progress = task.halted(Halt::Fail(format!(
        "after {}, {why}. Repair that, or resume the operation: it then restarts the Pods again, and waits for none",
        in_words(task.limits.overdue)
    )));
    progress.entry.warned = Some(true);
    progress
}
