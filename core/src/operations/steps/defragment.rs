//! Decides about the steps that defragment a member of etcd, and disarm the alarms.

use super::action::Decided;
use super::job::Job;
use super::step::Step;
use crate::cluster::database::unused;
use crate::cluster::defragment::{Members, RAISE_QUOTA, name};
use crate::node::calls::Order;
use crate::node::halt::Halt;

/// Defragments the member of the job's machine. The call is recorded: if it stalls the API server of Ichor's own cluster, the controller loses its
/// lease, and the next one must not stall it again [at-most-once].
pub(super) fn defragment<F>(job: &Job, members: &Members, fresh: F) -> Decided<F> {
    let step = Step::Defragment;
    let member = members.ready(&name(&job.machine))?;
    if !step.is_recorded(&job.entry) {
        let forfeits = member.must_hand_over();
        let order = Order::Defragment { fresh, forfeits };
        return Ok(job.request(step, order).into());
    }
    // Talos answers when the work is done. Without an answer, only the sizes show it.
    let is_compact = unused(&member.database) <= member.database.size_bytes / 10;
    if job.entry.accepted_at.is_some() || is_compact {
        return Ok(job.after(step, None).into());
    }
    let text = "the database has not shrunk. The disk needs room for a copy of it";
    unobserved(job, step, text)
}

/// Disarms the alarm NOSPACE if etcd has it, and reports the sizes.
pub(super) fn disarm<F>(job: &Job, members: &Members, fresh: F) -> Decided<F> {
    let step = Step::DisarmAlarms;
    if !members.needs_disarming()? {
        let summary = members.summary(step.was_requested(&job.entry));
        return Ok(job.after(step, Some(&summary)).into());
    }
    if !step.is_recorded(&job.entry) {
        return Ok(job.request(step, Order::DisarmAlarms(fresh)).into());
    }
    let text = format!("etcd still has the alarm NOSPACE, or has raised it again. {RAISE_QUOTA}");
    unobserved(job, step, &text)
}

/// Waits for the effect of a recorded call [every-wait-ends].
fn unobserved<F>(job: &Job, step: Step, text: &str) -> Decided<F> {
    if job.waited < job.limits.observe {
        return Ok(job.watching(step, text).into());
    }
    Err(Halt::Fail(format!(
        "recorded, not observed: {text}. A resume sends the request again"
    )))
}
