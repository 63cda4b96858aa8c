//! Decides when the Job that runs Helm starts and ends. The steps of an operation and `ichor init` share this.

use super::Found;
use super::job::{HelmJob, objects};
use super::plan::{Request, plan};
use crate::talos::limits::Limits;
use crate::talos::outcome::Outcome;
use serde_json::Value;
use std::time::Duration;

/// What decides whether Helm may run. There is no `Debug`, because it has secrets.
#[derive(Clone)]
pub struct BeforeHelm {
    /// The names of Ichor's Jobs that are not being deleted.
    pub jobs: Vec<String>,
    /// Whether the Pod of such a Job may still run.
    pub has_running_pod: bool,
    /// What the cluster has. It was read after the Pods, so no Job has changed it since.
    pub found: Found,
    /// The kubeconfig for a new Job, or why there is none.
    pub kubeconfig: Result<String, String>,
}

/// What has become of the Job of an attempt.
#[derive(Debug)]
pub enum HelmRun {
    /// It exists.
    Job(HelmJob),
    /// It is gone.
    Gone {
        /// The Job that has made the deployed revision, if Ichor has made one.
        deployed_by: Option<String>,
    },
}

/// What to change in the cluster. Each may be repeated.
pub enum HelmAction {
    /// Nothing.
    None(Outcome),
    /// Delete the Jobs with these names. The outcome follows.
    DeleteJobs(Vec<String>, Outcome),
    /// Create a Job. That is done unless the API server refuses it.
    CreateJob(Box<NewJob>),
    /// Delete the Job with this name, if there is one, and take the certificate out of its Secret. The outcome follows.
    End(Option<String>, Outcome),
}

/// The objects of one run of Helm.
pub struct NewJob {
    /// The namespace and the name of the Secret of a pending revision. A killed Job has left it, and it would block Helm.
    pub abandoned: Option<(String, String)>,
    /// The Secret with the values and the kubeconfig.
    pub secret: Value,
    /// The Job.
    pub job: Value,
}

/// Decides about the start of the Job with this name. All earlier ones end first.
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
    if before
        .found
        .nodes
        .iter()
        .all(|(registered, _)| registered != node)
    {
        return HelmAction::None(Outcome::Waiting(format!(
            "Node {node} is not registered yet"
        )));
    }
    match new_job(name, request, before) {
        Ok(job) => HelmAction::CreateJob(Box::new(job)),
        Err(why) => HelmAction::None(Outcome::Failed(why)),
    }
}

/// Judges the Job with this name. At its end, it loses its certificate, and one that could still start is deleted.
pub fn await_helm(name: &str, run: &HelmRun, waited: Duration, limits: &Limits) -> HelmAction {
    match run {
        HelmRun::Job(job) => match job.outcome(waited, limits) {
            outcome @ Outcome::Waiting(_) => HelmAction::None(outcome),
            outcome @ (Outcome::Done | Outcome::Failed(_)) => {
                HelmAction::End((!job.has_ended()).then(|| name.to_owned()), outcome)
            }
        },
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
