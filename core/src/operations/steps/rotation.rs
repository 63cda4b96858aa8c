//! Decides about the steps of a rotation [rotate-in-passes].
//!
//! A pass changes only the CAs in the configuration that a machine runs, so it also works for a cluster that Ichor only watches. Sending the same
//! CAs again does no harm, so a request that got no answer is repeated without a person.

use super::job::{Job, Progress, State};
use super::parts::Rotate;
use super::step::Step;
use crate::config::configuration::Rendered;
use crate::config::rotation::needed;
use crate::node::calls::{Cause, Order, ReadFailure, is_trying};
use crate::node::halt::Halt;
use crate::support::text::listed;
use crate::support::time::{elapsed, in_words};
use ichor_crds::conditions::machine::TRYING_NETWORK;
use ichor_crds::conditions::reclaim::NOT_READY;
use ichor_crds::{ClusterCa, MachineOperationPhase, RotatedCa, RotationPass};
use ichor_machineconfig::Config;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Time after a request within which Talos has changed its configuration, and has stopped the old kubelet.
const EFFECT: Duration = Duration::from_secs(10);

/// What a machine reports during a pass.
#[derive(Debug, Default)]
pub struct Seen {
    /// Its configuration with the CAs of the pass, unless it has them.
    pub change: Option<Rendered>,
    /// Whether it is a control plane.
    pub is_control_plane: bool,
    /// Why the credentials of the next pass do not work on it.
    pub unproven: Option<String>,
    /// Whether it still accepts a client of the CA that it should have dropped.
    pub accepts_old: bool,
    /// Why it does not pass the health check.
    pub problem: Option<String>,
    /// The last heartbeat of its kubelet.
    pub heartbeat: Option<Timestamp>,
}

/// What the Pods of a cluster wait for after the API servers have got new certificates.
#[derive(Debug, PartialEq, Eq)]
pub enum Pods {
    /// `kube-root-ca.crt` has the old CA in these namespaces.
    OldCa(Vec<String>),
    /// This DaemonSet or Deployment is replacing its Pods.
    Restarting(String),
    /// Nothing.
    Done,
}

/// Returns a configuration with the CAs of the current pass; `None` if it has them. `key` is that of the issuing CA.
pub fn changed(
    text: Option<&Rendered>,
    ca: ClusterCa,
    rotation: &RotatedCa,
    key: &str,
) -> Result<Option<Rendered>, ReadFailure> {
    let (current, runs) = running(text, ca)?;
    let mut config = current.clone();
    config.set_trust(ca, &needed(rotation, &runs), key);
    Ok((config != current).then(|| Rendered::of_text(config.to_yaml())))
}

/// Reads the configuration of a machine, and its certificates for one API.
pub fn running(
    text: Option<&Rendered>,
    ca: ClusterCa,
) -> Result<(Config, ichor_machineconfig::Trust), ReadFailure> {
    let config = text.and_then(|it| Config::parse(it.text()).ok());
    let trust = config.as_ref().and_then(|it| it.trust(ca));
    config.zip(trust).ok_or_else(|| {
        let text =
            format!("Ichor cannot read the {ca} in the configuration that the machine returned");
        ReadFailure::new(Cause::NotReady, text)
    })
}

/// Whether an earlier operation has finished this pass. Its stage would give the machines a later pass in the wrong order.
pub fn is_past(pass: RotationPass, recorded: &RotatedCa) -> bool {
    pass != RotationPass::Drop && recorded.pass != Some(pass)
}

/// Decides about the pass of one machine.
pub fn pass<F>(
    job: &Job,
    (ca, pass): (ClusterCa, RotationPass),
    read: Result<(Seen, F), ReadFailure>,
) -> Progress<F> {
    let step = Step::Rotate(Rotate::Pass(ca, pass));
    let (seen, fresh) = match read {
        Ok(read) => read,
        Err(failure) => return unread(job, step, failure),
    };
    // Its rollback would bring back the CAs of an earlier pass, and any other configuration would make it permanent.
    if is_trying(&job.machine) {
        return job.halted(Halt::wait(
            TRYING_NETWORK,
            "the machine tries a change of its network",
        ));
    }
    let Some(change) = seen.change else {
        return awaited(job, step, ca, &seen);
    };
    // From now on, no other configuration is sent to the machine, so the next reading stays valid [one-actor-per-machine].
    if job.entry.phase == MachineOperationPhase::Pending {
        return begun(job, step);
    }
    if step.is_recorded(&job.entry) {
        let is_accepted = job.entry.accepted_at.is_some();
        if (is_accepted && job.waited >= job.limits.observe) || is_overdue(job) {
            let text = format!(
                "recorded, not observed: the configuration of the machine does not have the {ca} of this pass"
            );
            return job.halted(Halt::Fail(text));
        }
        if is_accepted || job.waited < EFFECT.min(job.limits.observe) {
            return job.watching(step, "the request is recorded");
        }
    }
    let mut progress = job.request(step, Order::Configure(fresh, Box::new(change)));
    let is_healthy = ca == ClusterCa::Kubernetes && seen.problem.is_none();
    progress.entry.was_healthy = job.entry.was_healthy.or(is_healthy.then_some(true));
    progress
}

/// Decides about a machine that could not be read.
fn unread<F>(job: &Job, step: Step, failure: ReadFailure) -> Progress<F> {
    if failure.cause == Cause::Maintenance {
        let applied = job
            .machine
            .status
            .as_ref()
            .and_then(|it| it.applied_at.as_ref());
        if applied.is_some_and(|at| elapsed(at.0, job.now) < job.limits.observe) {
            return job.halted(Halt::wait(
                NOT_READY,
                "the machine has just got its first configuration",
            ));
        }
        // It has no CA, and its first configuration will have those of the current pass.
        return job.after(step, None);
    }
    // Its API restarts with the new certificate.
    if step.is_recorded(&job.entry) && job.waited < job.limits.observe {
        return job.watching(step, &failure.message);
    }
    job.halted(match Halt::from(failure) {
        Halt::Wait(wait) => Halt::wait(
            wait.reason,
            format!(
                "{}. No pass ends without it: repair the machine, or remove it",
                wait.message
            ),
        ),
        halt @ Halt::Fail(_) => halt,
    })
}

/// Waits until a machine that has the CAs of the pass accepts the credentials of the next one, and is as healthy as before.
fn awaited<F>(job: &Job, step: Step, ca: ClusterCa, seen: &Seen) -> Progress<F> {
    let restarted_at = job
        .entry
        .recorded_at
        .as_ref()
        .filter(|_| ca == ClusterCa::Kubernetes);
    let was_healthy = job.entry.was_healthy == Some(true);
    let is_silent = |at: Timestamp| {
        let margin = EFFECT.min(job.limits.settle);
        seen.heartbeat
            .is_some_and(|last| last <= at || elapsed(at, last) < margin)
    };
    let why = if let Some(why) = &seen.unproven {
        format!("the credentials of the new {ca} do not work: {why}")
    } else if seen.accepts_old {
        format!("the machine still accepts the old {ca}; a worker forgets it at its next boot")
    } else if let Some(problem) = seen.problem.as_ref().filter(|_| was_healthy) {
        problem.clone()
    } else if was_healthy && restarted_at.is_some_and(|at| is_silent(at.0)) {
        "the kubelet has not reported to Kubernetes since its restart".to_owned()
    } else if seen.is_control_plane && restarted_at.is_some() && job.waited < job.limits.settle {
        return job.watching(
            step,
            "Ichor watches the API server, which restarts with the new CAs",
        );
    } else {
        return job.after(step, None);
    };
    if job.waited < job.limits.overdue {
        return job.watching(step, &why);
    }
    job.halted(Halt::Fail(format!(
        "after {}, {why}. Find the cause with ichor machine show. A paused rotation lets you reboot the machine",
        in_words(job.limits.overdue)
    )))
}

/// Returns the start of a step for the whole cluster; `None` until [`begun`] is stored.
pub fn started_at(job: &Job) -> Option<Timestamp> {
    job.entry.started_at.as_ref().map(|it| it.0)
}

/// Stores the start of a step.
pub fn begun<F>(job: &Job, step: Step) -> Progress<F> {
    let (entry, state) = (job.at(step, None), State::Advanced);
    Progress { entry, state }
}

/// Ends a step for the whole cluster. `note` becomes a part of the result.
pub fn done<F>(job: &Job, step: Rotate, note: Option<&str>) -> Progress<F> {
    job.after(Step::Rotate(step), note)
}

/// Determines what follows from a look at the Pods. A Node without a TalosMachine can keep a DaemonSet from ever finishing, so a person may go on.
pub fn restarted<F>(job: &Job, pods: Result<Pods, String>) -> Progress<F> {
    let step = Step::Rotate(Rotate::RestartPods);
    let why = match pods {
        Ok(Pods::Done) => return job.after(step, None),
        Ok(Pods::OldCa(namespaces)) => {
            format!(
                "kube-root-ca.crt still has the old CA in the namespaces {}",
                listed(&namespaces)
            )
        }
        Ok(Pods::Restarting(name)) => format!("{name} has not replaced all its Pods"),
        Err(why) => why,
    };
    if job.waited < job.limits.overdue {
        return job.watching(step, &why);
    }
    let mut progress = job.halted(Halt::Fail(format!(
        "after {}, {why}. Repair that, or resume the operation: it then restarts the Pods again, and waits for none",
        in_words(job.limits.overdue)
    )));
    progress.entry.warned = Some(true);
    progress
}

/// Awaits the last snapshot without a pause, because that would start the step again, and ask for a newer snapshot each time.
pub fn awaits_snapshot<F>(job: &Job, why: &str) -> Progress<F> {
    if is_overdue(job) {
        return job.halted(Halt::Fail(format!("the CAs are rotated, but {why}")));
    }
    job.watching(Step::Rotate(Rotate::Finish), why)
}

/// Whether the attempt has lasted too long, however often its request was repeated.
fn is_overdue(job: &Job) -> bool {
    started_at(job).is_some_and(|at| elapsed(at, job.now) >= job.limits.overdue)
}

#[cfg(test)]
#[path = "rotation_tests.rs"]
mod tests;
