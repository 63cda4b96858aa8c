//! Waits for a new control plane. The reconciler of its TalosMachine gives it its configuration.

use super::job::{Job, Progress, State};
use super::reading::{Reading, Running};
use super::step::Step;
use crate::node::halt::Halt;
use crate::support::time::in_words;
use ichor_crds::conditions::READY;

pub(super) fn awaited<F>(job: &Job, reading: &Reading<F>) -> Progress<F> {
    let (step, limit) = (Step::Join, job.limits.overdue * 2);
    if matches!(reading, Reading::Running(seen, _) if seen.is_healthy && votes(seen)) {
        return job.after(step, None);
    }
    let conditions = job.machine.status.iter().flat_map(|it| &it.conditions);
    let mut unready = conditions.filter(|it| it.type_ == READY && it.status != "True");
    let why = unready
        .next()
        .map_or("it is not a healthy voting member of etcd yet", |it| {
            &it.message
        });
    if job.waited < limit {
        return job.watching(step, why);
    }
    let text = format!(
        "the new control plane has not joined within {}: {why}",
        in_words(limit)
    );
    let (entry, state) = (job.at(step, None), State::Halted(Halt::Fail(text)));
    Progress { entry, state }
}

fn votes(seen: &Running) -> bool {
    seen.etcd.as_ref().is_some_and(|etcd| {
        let mut members = etcd.members.iter();
        members.any(|it| Some(&it.id) == etcd.own.as_ref() && it.healthy && !it.learner)
    })
}
