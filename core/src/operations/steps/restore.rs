//! The steps that restore etcd. They need only the machine, the secrets bundle and the snapshot, so the command line runs them as well.

use super::effect::judge;
use super::{Halt, Job, Outcome, Presence, Progress, Restore, State, Step};
use crate::node::calls::{Cause, Order, ReadFailure, Stage};
use crate::node::effect::Call;
use crate::node::health::Etcd;
use crate::support::text::listed;
use crate::support::time::in_words;
use ichor_crds::ABANDON;
use ichor_crds::conditions::reclaim::NOT_READY;
use k8s_openapi::jiff::Timestamp;
use std::time::Duration;

/// Whether the current step of a job may only be made with a verified copy of the snapshot [verify-before-wiping].
pub fn needs_snapshot(job: &Job) -> bool {
    use Restore::{Check, Upload, Wipe, WipeAgain};
    job.step().is_some_and(|step| {
        matches!(step, Step::Restore(Check | Wipe | WipeAgain | Upload))
            && !step.is_recorded(&job.entry)
    })
}

/// What a machine reports.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// Its boot ID.
    pub boot_id: Option<String>,
    /// Its stage.
    pub stage: Stage,
    /// Its member of etcd; `NotRead` for a worker.
    pub etcd: Etcd,
    /// Whether the data folder of etcd is empty.
    pub is_empty: bool,
    /// Whether that folder is a partition [name-what-is-wiped].
    pub is_separate: bool,
    /// Whether it has the type `init`, and so starts an empty etcd by itself.
    pub is_init: bool,
    /// What is wrong with its API server, if that was asked [ask-the-api-server].
    pub api_server: Option<String>,
}

impl Seen {
    /// Whether etcd waits for a Bootstrap, or for members to join.
    fn is_blank(&self) -> bool {
        self.etcd == Etcd::Absent && self.is_empty
    }
}

/// What to carry out. All of it may be repeated, and [`made`] gets its result.
#[derive(Debug)]
pub enum Action<F> {
    /// Nothing.
    None(Box<Progress<F>>),
    /// Upload the snapshot.
    Upload(F),
    /// Mark the restore in the cluster.
    Mark,
    /// Restart the kubelet.
    RestartKubelet(F),
    /// Find the kubelets without a heartbeat since this time, and delete the Pods of the network if [`awaits_kubelets`] allows it.
    RestartNetwork(Timestamp),
}

/// Decides about a step. `F` is the proof of the reading, and holds its connection.
pub fn decide<F>(job: &Job, step: Restore, read: Result<(Seen, F), ReadFailure>) -> Action<F> {
    let whole = Step::Restore(step);
    let progress = match (step, read) {
        (Restore::Mark, _) => return Action::Mark,
        (Restore::RestartNetwork, _) => {
            let since = job.entry.started_at.as_ref().map_or(job.now, |it| it.0);
            return Action::RestartNetwork(since);
        }
        (Restore::RestartKubelet, Ok((_, fresh))) => return Action::RestartKubelet(fresh),
        (Restore::RestartKubelet, Err(failure)) => made(job, step, Err(failure.message)),
        (Restore::Wipe | Restore::WipeAgain, read) if whole.is_recorded(&job.entry) => {
            wiped(job, step, read.map(|it| it.0))
        }
        (Restore::Join, Ok((seen, _))) if seen.etcd == Etcd::Member => match seen.api_server {
            Some(problem) if job.waited < job.limits.overdue => job.watching(whole, &problem),
            // One that stays down needs a patch, which the restore would hold back.
            _ => job.after(whole, None),
        },
        // The Bootstrap may also be that of an earlier attempt, which was carried out later than expected.
        (Restore::Upload | Restore::Recover, Ok((seen, _)))
            if seen.etcd == Etcd::Member && RECOVER.was_requested(&job.entry) =>
        {
            job.after(RECOVER, None)
        }
        (Restore::Recover, read) if whole.is_recorded(&job.entry) => {
            recovering(job, read.ok().map(|it| it.0))
        }
        (Restore::Join, read) => {
            let why = read.map_or_else(|it| it.message, |_| "it is not a voting member of etcd yet. After 30 minutes, Talos tries again only after a reboot".to_owned());
            awaited(job, whole, &why)
        }
        (_, Err(failure)) => job.halted(unreachable(job, step, failure)),
        (_, Ok((seen, _))) if seen.etcd == Etcd::NotRead => {
            failed(job, whole, "the machine is a worker, and has no etcd")
        }
        (Restore::Check, Ok((seen, _))) if seen.is_init => failed(
            job,
            whole,
            "machine.type is init, so it would start an empty etcd after the wipe. Change that to controlplane",
        ),
        (Restore::Check, Ok(_)) => job.after(whole, None),
        (Restore::Wipe | Restore::WipeAgain, Ok((seen, fresh))) => wipe(job, whole, &seen, fresh),
        (Restore::Upload, Ok((seen, fresh))) if seen.is_blank() => return Action::Upload(fresh),
        (Restore::Recover, Ok((seen, fresh))) if seen.is_blank() => {
            requested(job, whole, &seen, Order::RecoverEtcd(fresh))
        }
        (_, Ok((seen, _))) if seen.etcd == Etcd::Starting => {
            awaited(job, whole, "the machine is starting")
        }
        (_, Ok(_)) => failed(job, whole, HAS_DATA),
    };
    Action::None(Box::new(progress))
}

const RECOVER: Step = Step::Restore(Restore::Recover);
const HAS_DATA: &str = "the machine has data of etcd again. A control plane that is not part of the restore may still run: switch it off, \
                        make sure that the store has the snapshot, delete this restore, and start another";

/// Determines what follows from an [`Action`].
pub fn made<F>(job: &Job, step: Restore, result: Result<(), String>) -> Progress<F> {
    let whole = Step::Restore(step);
    match (step, result) {
        (_, Ok(())) => job.after(whole, None),
        (Restore::RestartKubelet, Err(why)) => job.after(
            whole,
            Some(&format!(
                "its kubelet was not restarted, so reboot it: {why}"
            )),
        ),
        (Restore::Upload, Err(why)) => failed(
            job,
            whole,
            &format!("the snapshot could not be uploaded: {why}"),
        ),
        (_, Err(why)) => awaited(job, whole, &why),
    }
}

/// Says why the Pods of the network are not deleted yet: a kubelet that has not reconnected would miss it. `silent` are the names of their Nodes.
pub fn awaits_kubelets(job: &Job, silent: &[String]) -> Option<String> {
    let is_awaited = !silent.is_empty() && job.waited < job.limits.settle * 2;
    is_awaited.then(|| format!("the kubelets of {} have not reconnected", listed(silent)))
}

/// Ends a restore. Its snapshot may have brought back the Nodes of machines that were removed since.
pub fn network_restarted<F>(job: &Job, silent: &[String]) -> Progress<F> {
    let left = format!(
        "the kubelets of {} have not reconnected. Reboot these machines. If one was removed after the snapshot, delete its Node: kubectl delete node NAME",
        listed(silent)
    );
    let left = (!silent.is_empty()).then_some(left.as_str());
    job.after(Step::Restore(Restore::RestartNetwork), left)
}

fn failed<F>(job: &Job, step: Step, why: &str) -> Progress<F> {
    let state = State::Halted(Halt::Fail(format!("{}: {why}", job.machine.label())));
    Progress {
        entry: job.at(step, None),
        state,
    }
}

fn awaited<F>(job: &Job, step: Step, why: &str) -> Progress<F> {
    // The time of the step includes that of the steps before it.
    let limit = job.limits.overdue * 2;
    if job.waited < limit {
        return job.watching(step, why);
    }
    failed(
        job,
        step,
        &format!(
            "{} has not ended within {}: {why}",
            step.label(),
            in_words(limit)
        ),
    )
}

/// A control plane that keeps its data never joins, and could revive the old etcd. So none is wiped until all of them answer.
fn unreachable(job: &Job, step: Restore, failure: ReadFailure) -> Halt {
    let (name, why) = (job.machine.label(), &failure.message);
    match (step, failure.cause) {
        (_, Cause::Maintenance) => Halt::wait(
            NOT_READY,
            format!("{name} is in maintenance mode, and must get its configuration first"),
        ),
        (Restore::Check, Cause::Unreachable) => Halt::wait(
            NOT_READY,
            format!(
                "{name} does not answer: {why}. If it is gone, set the annotation {ABANDON}=true on its TalosMachine, and delete that"
            ),
        ),
        _ => failure.into(),
    }
}

fn requested<F>(job: &Job, step: Step, seen: &Seen, order: Order<F>) -> Progress<F> {
    let mut progress = job.request(step, order);
    progress.entry.boot_id.clone_from(&seen.boot_id);
    progress
}

fn wipe<F>(job: &Job, step: Step, seen: &Seen, fresh: F) -> Progress<F> {
    // The first wipe also reboots a blank machine, because Talos gives up joining etcd after 30 minutes.
    let has_rebooted = step.was_requested(&job.entry) && seen.boot_id != job.entry.boot_id;
    if seen.is_blank() && (has_rebooted || step == Step::Restore(Restore::WipeAgain)) {
        return job.after(step, None);
    }
    // At other stages, Talos ignores the request [reset-when-booting-or-running].
    if !matches!(seen.stage, Stage::Running | Stage::Booting) || seen.boot_id.is_none() {
        return awaited(job, step, "the machine is stopping or starting");
    }
    requested(job, step, seen, Order::WipeEtcd(fresh, seen.is_separate))
}

/// Judges a recorded wipe [verify-the-effect].
fn wiped<F>(job: &Job, step: Restore, read: Result<Seen, ReadFailure>) -> Progress<F> {
    let whole = Step::Restore(step);
    let presence = match &read {
        Ok(seen) => Presence::Running {
            boot_id: seen.boot_id.clone(),
            node_identity: None,
            stage: seen.stage,
        },
        Err(failure) if failure.cause == Cause::Maintenance => {
            Presence::Maintenance { boot_id: None }
        }
        Err(_) => Presence::Silence,
    };
    match read {
        Ok(seen)
            if Call::from(&job.entry).judge(&presence).is_new_boot()
                && seen.etcd != Etcd::Starting =>
        {
            if seen.is_blank() || step == Restore::Wipe {
                job.after(whole, None)
            } else {
                failed(job, whole, HAS_DATA)
            }
        }
        _ => match judge(
            whole,
            &job.entry,
            &presence,
            job.waited,
            Duration::ZERO,
            &job.limits,
        ) {
            Outcome::Failed(why) => failed(job, whole, &why),
            Outcome::Waiting(text) => job.watching(whole, &text),
            Outcome::Done => job.after(whole, None),
        },
    }
}

/// Waits for etcd after a recorded Bootstrap. A reboot loses that request, so a resume begins with the upload.
fn recovering<F>(job: &Job, seen: Option<Seen>) -> Progress<F> {
    let is_lost = seen.is_some_and(|it| it.is_blank() && it.boot_id != job.entry.boot_id);
    if !is_lost && job.waited < job.limits.overdue {
        return job.watching(
            RECOVER,
            "the Bootstrap is recorded, and Ichor waits until etcd runs",
        );
    }
    let text = "etcd has not started from the snapshot; talosctl service etcd says why. Resume the restore to upload it and start etcd again";
    failed(job, Step::Restore(Restore::Upload), text)
}
