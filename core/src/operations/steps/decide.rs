//! Turns what was read for the current step into one action.

use super::absence::check;
use super::action::{Action, Decided};
use super::effect::judge;
use super::input::Input;
use super::job::{Job, Progress, State};
use super::members::{has_rejoined, leaves_by_itself, may_power_off, may_reboot, member_to_remove};
use super::outcome::Outcome;
use super::reading::{Reading, Running};
use super::step::Step;
use super::{defragment, install, join, kubernetes, volumes};
use crate::cluster::etcd::Etcd;
use crate::node::calls::{EtcdAnswer, Order, Power};
use crate::node::halt::Halt;
use crate::node::presence::Presence;
use crate::support::time::elapsed;
use ichor_crds::MachineRole;
use ichor_crds::conditions::reclaim::NOT_READY;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::time::Duration;

/// Decides about the current step of a machine.
pub fn decide<F>(job: &Job, reading: Reading<F>) -> Action<F> {
    let step = job.step();
    let step = step.ok_or_else(|| Halt::Fail("the operation has no such step".to_owned()));
    let action = step.and_then(|step| action(job, step, reading));
    action.unwrap_or_else(|halt| job.halted(halt).into())
}

fn action<F>(job: &Job, step: Step, reading: Reading<F>) -> Decided<F> {
    match reading {
        reading if step == Step::Join => Ok(join::awaited(job, &reading).into()),
        Reading::Running(_, fresh) if step == Step::ApplyManifests => {
            Ok(Action::ApplyManifests(fresh))
        }
        Reading::Running(seen, fresh) if let Input::Kubernetes(version) = &job.input => {
            kubernetes::decide(job, step, version, &seen, fresh)
        }
        Reading::Running(seen, fresh) if step == Step::Defragment => {
            defragment::defragment(job, &seen.members, fresh)
        }
        Reading::Running(seen, fresh) if step == Step::DisarmAlarms => {
            defragment::disarm(job, &seen.members, fresh)
        }
        Reading::Nothing => Ok(Action::CleanUp(step)),
        // The request of an earlier attempt was carried out later than expected.
        Reading::Silent { silent_for, .. }
            if step == Step::PowerOff
                && silent_for.min(job.waited) >= job.limits.silence
                && step.was_requested(&job.entry) =>
        {
            Ok(done(job, step))
        }
        Reading::Failed(failure) | Reading::Silent { failure, .. } => Err(failure.into()),
        Reading::Running(seen, fresh) => running(job, step, &seen, fresh),
        Reading::Maintenance(etcd) => in_maintenance(job, step, &etcd),
        Reading::Moved(address) => {
            let (entry, state) = (job.entry.clone(), State::Moved(address));
            Ok(Progress { entry, state }.into())
        }
        Reading::Effect {
            presence,
            problem,
            silent_for,
        } => effect(job, step, &presence, problem, silent_for),
        Reading::Member { is_gone: true } => Ok(done(job, step)),
        Reading::Member { .. } if job.waited >= job.limits.observe => {
            let text = "recorded, not observed: the other control planes still list the machine as a member of etcd. etcd may have refused the \
                        removal, because it needs the member for its quorum";
            Err(Halt::Fail(text.to_owned()))
        }
        Reading::Member { .. } => {
            let text = "Ichor waits until the other control planes no longer list the machine as a member of etcd";
            Ok(job.watching(step, text).into())
        }
        Reading::Absence(absence) => {
            check(&absence)?;
            match step {
                Step::LeaveEtcd => remove_member(job, &absence.etcd),
                step => Ok(Action::CleanUp(step)),
            }
        }
    }
}

fn done<F>(job: &Job, step: Step) -> Action<F> {
    job.after(step, None).into()
}

/// Decides about a machine whose request is recorded. `problem` is why it is not healthy after its reboot.
fn effect<F>(
    job: &Job,
    step: Step,
    seen: &Presence,
    problem: Option<String>,
    silent_for: Duration,
) -> Decided<F> {
    match judge(step, &job.entry, seen, job.waited, silent_for, &job.limits) {
        Outcome::Done => match problem {
            Some(problem) => unhealthy(job, step, &problem),
            None => Ok(settled(job, step)),
        },
        Outcome::Waiting(text) => {
            let mut progress = job.watching(step, &text);
            if seen.is_silent() {
                progress.entry.stopped_at.get_or_insert(Time(job.now));
            }
            Ok(progress.into())
        }
        Outcome::Failed(why) => Err(Halt::Fail(why)),
    }
}

/// After a change of its configuration, a machine must stay healthy for a while before others follow.
fn settled<F>(job: &Job, step: Step) -> Action<F> {
    let since = job.entry.healthy_since.clone().unwrap_or(Time(job.now));
    let is_changed = matches!(job.input, Input::Staged { .. });
    if !is_changed || elapsed(since.0, job.now) >= job.limits.settle {
        return done(job, step);
    }
    let text = "the machine has rebooted, and must stay healthy before others follow";
    let mut progress = job.watching(step, text);
    progress.entry.healthy_since = Some(since);
    progress.into()
}

/// Waits until a machine that has rebooted is as healthy as before [one-health-check].
fn unhealthy<F>(job: &Job, step: Step, problem: &str) -> Decided<F> {
    if job.entry.was_healthy != Some(true) {
        let left = format!("It is not healthy yet: {problem}");
        return Ok(job.after(step, Some(&left)).into());
    }
    if job.waited >= job.limits.overdue {
        return Err(Halt::Fail(format!(
            "the machine has rebooted, but is not healthy: {problem}. Repair it, and resume the operation to uncordon its Node"
        )));
    }
    Ok(job.watching(step, problem).into())
}

/// Decides about a machine that has rebooted while its step was failed or paused. A resume accepts it as it is, unless other machines follow.
fn returned<F>(job: &Job, seen: &Running) -> Decided<F> {
    let step = Step::Reboot;
    if !job.terms.is_rollout || seen.is_healthy {
        return Ok(done(job, step));
    }
    if seen.stage.as_deref() != Some("running") && job.waited < job.limits.overdue {
        return Ok(job.watching(step, "the machine is starting").into());
    }
    unhealthy(
        job,
        step,
        "it does not pass the health check; ichor machine show says why",
    )
}

/// Decides about a machine in maintenance mode. It runs no pods and has no configuration, as after a wipe [maintenance-is-wiped].
fn in_maintenance<F>(job: &Job, step: Step, etcd: &Etcd) -> Decided<F> {
    if !job.wipes() {
        let text = "the machine is in maintenance mode, so it has no configuration";
        return Err(Halt::Fail(text.to_owned()));
    }
    match step {
        Step::LeaveEtcd => remove_member(job, etcd),
        // It was to leave etcd by itself, and may have been wiped in another way.
        Step::Reset
            if etcd.own.is_some()
                && job.entry.etcd_member_id.is_none()
                && member_to_remove(etcd, &job.terms)?.is_some() =>
        {
            remove_member(job, etcd)
        }
        step => Ok(done(job, step)),
    }
}

/// Decides about a machine that runs. The rules about etcd apply before the drain, so that no machine is drained for nothing.
fn running<F>(job: &Job, step: Step, seen: &Running, fresh: F) -> Decided<F> {
    let boots = job.entry.boot_id.as_ref().zip(seen.boot_id.as_ref());
    let is_new_boot = boots.is_some_and(|(last, now)| last != now);
    let was_asked = Step::Reboot.was_requested(&job.entry) || job.upgrade().is_some();
    if is_new_boot && was_asked && matches!(step, Step::Drain | Step::Install | Step::Reboot) {
        return returned(job, seen);
    }
    if matches!(&job.input, Input::Staged { boot } if *boot != seen.boot_id) {
        let text = "the machine has rebooted since its configuration was staged";
        return Err(Halt::wait(NOT_READY, text));
    }
    if let Some(decided) = install::outcome(job, step, seen) {
        return decided;
    }
    // At other stages, Talos ignores the request [reset-when-booting-or-running].
    if !matches!(seen.stage.as_deref(), Some("running" | "booting")) {
        let stage = seen.stage.as_deref().unwrap_or("unknown");
        let text = format!("the machine is at stage {stage}");
        return Err(Halt::wait(NOT_READY, text));
    }
    let mut graceful = false;
    if let Some(etcd) = &seen.etcd {
        let must_leave = match step {
            Step::Reset => has_rejoined(etcd, &job.terms)?,
            step => may_continue(job, etcd).map(|()| step == Step::LeaveEtcd)?,
        };
        // If its own attempt has failed, the machine may fail in the same way again.
        graceful = must_leave && leaves_by_itself(etcd) && !Step::Reset.was_requested(&job.entry);
        if must_leave && !graceful {
            return remove_member(job, etcd);
        }
    }
    let order = match (step, &seen.node_name) {
        (Step::Evacuate, Some(name)) if !lacks_cluster(seen) => {
            let mut wipe = volumes::wipe_of(job, name);
            wipe.add(name.clone(), seen.kept_mounts.clone());
            return Ok(Action::Evacuate(wipe));
        }
        (Step::Drain, Some(name)) if !(job.wipes() && lacks_cluster(seen)) => {
            let (node, boot) = (name.clone(), seen.boot_id.clone());
            return Ok(Action::Drain { node, boot });
        }
        (Step::PullImage, _) => return install::pull(job, seen, fresh),
        (Step::Install | Step::Reboot, _) if let Some(call) = install::call(job, step, seen) => {
            Order::Install {
                fresh,
                record: Box::new(install::record(job, seen)),
                call,
            }
        }
        (Step::Reboot, _) => {
            let cycle = job.cycles_power();
            let forfeits = seen.etcd.as_ref().is_some_and(may_lead_others);
            Order::Power(fresh, Power::Reboot { cycle, forfeits })
        }
        // Its pods were evicted before.
        (Step::PowerOff, _) => Order::Power(fresh, Power::Shutdown { force: true }),
        (Step::Reset, _) => Order::Reset {
            fresh,
            graceful,
            forfeits: graceful,
            wiped: seen.partitions.clone(),
        },
        // It has no Node to drain, reports that it is a worker, leaves etcd in its reset, or installs in its reboot.
        _ => return Ok(done(job, step)),
    };
    if seen.boot_id.is_none() {
        let text = "the machine does not report its boot ID, which is needed to verify the request";
        return Err(Halt::wait(NOT_READY, text));
    }
    let mut progress = job.request(step, order);
    progress.entry.boot_id.clone_from(&seen.boot_id);
    if step == Step::Reset {
        progress.entry.node_identity.clone_from(&seen.node_identity);
    }
    progress.entry.was_healthy = seen.is_healthy.then_some(true);
    Ok(progress.into())
}

/// Whether etcd allows that a control plane stops or leaves.
fn may_continue(job: &Job, etcd: &Etcd) -> Result<(), Halt> {
    let namespace = job.machine.metadata.namespace.as_deref();
    if job.terms.is_rollout && job.machine.spec.role == Some(MachineRole::Worker) {
        let text = "the machine is a control plane, but was approved as a worker, so other control planes could stop at the same time";
        Err(Halt::Fail(text.to_owned()))
    } else if job.wipes() {
        if job.terms.is_replaced {
            may_reboot(etcd, false, namespace)?;
        }
        member_to_remove(etcd, &job.terms).map(drop)
    } else if job.reboots() {
        may_reboot(etcd, job.terms.is_unasked, namespace)
    } else {
        may_power_off(etcd, namespace)
    }
}

/// Whether the machine could be the leader of other members.
fn may_lead_others(etcd: &Etcd) -> bool {
    etcd.answer == EtcdAnswer::Answers && etcd.members.len() > 1
}

/// Whether a control plane boots while etcd runs nowhere, as the first one of a cluster does. No Kubernetes API could drain it. Only `force`
/// wipes such a machine.
fn lacks_cluster(seen: &Running) -> bool {
    let etcd = seen.etcd.as_ref();
    let is_silent = etcd.is_some_and(|it| it.answer == EtcdAnswer::Silent && it.members.is_empty());
    is_silent && seen.stage.as_deref() == Some("booting")
}

/// Records the removal of the machine's member through another one, or continues if there is none.
fn remove_member<F>(job: &Job, etcd: &Etcd) -> Decided<F> {
    let step = Step::LeaveEtcd;
    let Some(member) = member_to_remove(etcd, &job.terms)? else {
        return Ok(done(job, step));
    };
    let order = Order::RemoveMember(Box::new(job.machine.clone()), member.clone());
    let mut progress = job.request(step, order);
    progress.entry.boot_id = None;
    progress.entry.etcd_member_id = Some(member);
    Ok(progress.into())
}
