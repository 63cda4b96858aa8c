//! Decides when the Job that runs Helm starts and ends.
//!
//! Both the steps of an operation and `ichor init` use these decisions.

use super::PodNetwork;
use super::job::{HelmJob, objects};
use super::plan::{Request, plan};
use crate::talos::limits::Limits;
use crate::talos::outcome::Outcome;
use serde_json::Value;
use std::time::Duration;

/// The facts that decide whether a new Helm Job may start. The type has no `Debug`, because it
/// contains secrets.
#[derive(Clone)]
pub struct BeforeHelm {
    /// The names of Ichor's Jobs that are not being deleted.
    pub jobs: Vec<String>,
    /// Whether a Pod of any of Ichor's Jobs may still be running.
    pub has_running_pod: bool,
    /// The state of Cilium in the cluster. The caller reads this state after the Pods. So if no Pod
    /// was running, no Job can have changed the state since.
    pub found: PodNetwork,
    /// The kubeconfig for a new Job, or the reason why it could not be created.
    pub kubeconfig: Result<String, String>,
}

/// The current state of the Job that runs Helm.
#[derive(Debug)]
pub enum HelmRun {
    /// The Job exists.
    Job(HelmJob),
    /// The Job no longer exists.
    Gone {
        /// The name of Ichor's Job in the labels of the deployed revision, if any.
        deployed_by: Option<String>,
    },
}

/// A change to the Helm Jobs of a cluster. Every action is safe to repeat.
pub enum HelmAction {
    /// Change nothing, and report the outcome.
    None(Outcome),
    /// Delete the Jobs with these names, and then report the outcome.
    DeleteJobs(Vec<String>, Outcome),
    /// Create a Job. The outcome is `Done`, unless the API server rejects the Job.
    CreateJob(Box<NewJob>),
    /// Delete the named Job, if any, and remove the kubeconfig from the Job's Secret. Then report
    /// the outcome.
    End(Option<String>, Outcome),
}

/// The objects of one run of Helm.
pub struct NewJob {
    /// The namespace and the name of a Secret to delete first. It holds the pending revision that a
    /// killed Job has left behind, which would block Helm.
    pub abandoned: Option<(String, String)>,
    /// The Secret with the values and the kubeconfig.
    pub secret: Value,
    /// The manifest of the Job.
    pub job: Value,
}

/// Returns the next action towards starting the Job `name`. The Job is created only after all
/// earlier Jobs are deleted and their Pods have stopped.
pub fn start_helm(name: &str, request: Request<'_>, before: &BeforeHelm) -> HelmAction {
    let stopping = || Outcome::Waiting("the Pod of an earlier Job is stopping".to_owned());
    if before.jobs.iter().any(|job| job == name) {
        return HelmAction::None(Outcome::Done);
    }
    if !before.jobs.is_empty() {
        return HelmAction::DeleteJobs(before.jobs.clone(), stopping());
    }
    if before.has_running_pod {
        return HelmAction::None(stopping());
    }
    let node = &request.control_plane.node;
    let is_registered = before
        .found
        .nodes
        .iter()
        .any(|(node_name, _)| node_name == node);
    if !is_registered {
        return HelmAction::None(Outcome::Waiting(format!(
            "Node {node} is not registered yet"
        )));
    }
    match new_job(name, request, before) {
        Ok(job) => HelmAction::CreateJob(Box::new(job)),
        Err(why) => HelmAction::None(Outcome::Failed(why)),
    }
}

/// Returns the next action while waiting for the Job `name`.
///
/// Once the outcome is final, the Job's kubeconfig is removed. A Job that has not ended by then is
/// deleted, too, because it could otherwise still start later.
pub fn await_helm(name: &str, run: &HelmRun, waited: Duration, limits: &Limits) -> HelmAction {
    match run {
        HelmRun::Job(job) => match job.outcome(waited, limits) {
            outcome @ Outcome::Waiting(_) => HelmAction::None(outcome),
            outcome @ (Outcome::Done | Outcome::Failed(_)) => {
                let job_to_delete = if job.has_ended() {
                    None
                } else {
                    Some(name.to_owned())
                };
                HelmAction::End(job_to_delete, outcome)
            }
        },
        // The Job is gone, but the deployed revision shows that the Job has succeeded.
        HelmRun::Gone { deployed_by } if deployed_by.as_deref() == Some(name) => {
            HelmAction::End(None, Outcome::Done)
        }
        HelmRun::Gone { .. } => {
            let why = format!("Job {name} was deleted before Helm had finished");
            HelmAction::End(None, Outcome::Failed(why))
        }
    }
}

fn new_job(name: &str, request: Request<'_>, before: &BeforeHelm) -> Result<NewJob, String> {
    let attempt = plan(request, &before.found)?;
    let [secret, job] = objects(&attempt, name, &before.kubeconfig.clone()?);
    let abandoned = attempt
        .abandoned
        .map(|number| before.found.revision_secret(number));
    Ok(NewJob {
        abandoned,
        secret,
        job,
    })
}
