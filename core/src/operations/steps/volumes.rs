//! Keeps a wipe from destroying data that nobody has confirmed [name-lost-claims], and lets Longhorn move its replicas first.

use super::job::{Job, Progress, State};
use super::parts::Restore;
use super::step::Step;
use crate::cluster::volumes::{Fate, Impact, Wipe, unconfirmed};
use crate::node::halt::Halt;
use crate::support::text::listed;
use crate::support::time::in_words;
use ichor_crds::conditions::operation::DATA_LOSS_UNCONFIRMED;
use ichor_crds::{MachineOperationStatus, VolumeCheck};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::slice::from_ref;

/// Returns what the job of a Node wipes.
pub fn wipe_of(job: &Job, node: &str) -> Wipe {
    let fate = match job.entry.warned {
        // The replicas could not be moved, and a person has resumed the operation.
        Some(true) => Fate::Abrupt,
        _ if job.step() != Some(Step::Evacuate) => Fate::Abrupt,
        _ if job.steps.contains(&Step::DeleteMachine) => Fate::Removed,
        _ => Fate::Reset,
    };
    Wipe::of(node, fate)
}

/// Whether the volumes are checked before the request of the current step. Replicas may have failed since the first check. An operation that an
/// earlier release has begun has had none, and goes on.
pub fn needs_recheck(job: &Job) -> bool {
    match job.step() {
        Some(Step::Restore(Restore::Check)) => true,
        Some(step @ (Step::LeaveEtcd | Step::Reset)) => {
            job.entry.volumes.is_some() && !step.is_recorded(&job.entry)
        }
        _ => false,
    }
}

/// Notes the impact in the entry of the job, and returns what the job waits for. Without an `impact`, Kubernetes has not answered, and a dead
/// cluster must stay repairable.
pub fn checked<F>(job: &mut Job, impact: Option<&Impact>) -> Option<Progress<F>> {
    let is_first = job.entry.volumes.is_none();
    let check = job.entry.volumes.get_or_insert_default();
    match impact {
        Some(impact) => (check.lost, check.unknown) = (impact.confirmation(), None),
        None if is_first => check.unknown = Some(true),
        // What was found before still needs its confirmation.
        None => {}
    }
    let open = unconfirmed(&check.lost, &job.terms.confirmed_losses);
    let step = job.step().filter(|_| !open.is_empty())?;
    let certainty = match impact {
        Some(it) if it.is_guessed => {
            "Longhorn does not say where its replicas are, so the wipe may"
        }
        _ => "the wipe would",
    };
    let text = format!(
        "{certainty} destroy the last copy of {}. Save the data, and then add these names to spec.confirmDataLoss",
        listed(&open)
    );
    Some(Progress {
        entry: job.at(step, None),
        state: State::Halted(Halt::wait(DATA_LOSS_UNCONFIRMED, text)),
    })
}

/// Adds the claims that the first check has found, and a person has confirmed. Only that check asks the machine about its volumes.
pub fn with_confirmed(job: &Job, mut impact: Impact) -> Impact {
    let earlier = job.entry.volumes.iter().flat_map(|it| &it.lost);
    let is_confirmed =
        |it: &&String| unconfirmed(from_ref(*it), &job.terms.confirmed_losses).is_empty();
    impact.lost.extend(earlier.filter(is_confirmed).cloned());
    impact.lost.sort_unstable();
    impact.lost.dedup();
    impact
}

/// Decides about the step `Evacuate`. `is_schedulable` says whether Longhorn may put replicas on the machine now. If the step watches, Longhorn
/// must be asked to move them.
pub fn evacuated<F>(job: &mut Job, impact: Option<&Impact>, is_schedulable: bool) -> Progress<F> {
    let step = Step::Evacuate;
    if let Some(waits) = checked(job, impact) {
        return waits;
    }
    let has_asked = evacuation(&job.entry).is_some();
    let text = match impact {
        Some(impact) if !impact.moved.is_empty() => {
            format!("Longhorn moves the replicas of {}", listed(&impact.moved))
        }
        None if has_asked && job.entry.warned.is_none() => {
            "Kubernetes does not say where the replicas are".to_owned()
        }
        _ => {
            let mut progress = job.after(step, None);
            // It takes no time from the drain.
            progress.entry.started_at = Some(Time(job.now));
            return progress;
        }
    };
    let mut progress = job.watching(step, &text);
    if !has_asked {
        // The record comes first, so that a deletion can take the request back.
        let check = progress.entry.volumes.get_or_insert_default();
        check.evacuates = Some(true);
        check.was_schedulable = Some(is_schedulable);
        progress.state = State::Advanced;
    } else if impact.is_some_and(|it| it.is_rebuilding) {
        // A replica may take hours, so only the time without one counts [every-wait-ends].
        progress.entry.started_at = (job.waited >= job.limits.observe)
            .then_some(Time(job.now))
            .or(progress.entry.started_at);
    } else if job.waited >= job.limits.overdue {
        progress.entry.warned = Some(true);
        progress.state = State::Halted(Halt::Fail(format!(
            "no replica was rebuilt for {}: {text}. Make room in Longhorn, and start another operation. A resume goes on without moving them",
            in_words(job.limits.overdue)
        )));
    }
    progress
}

/// Returns the record of an entry whose replicas Longhorn was asked to move.
pub fn evacuation(entry: &MachineOperationStatus) -> Option<&VolumeCheck> {
    entry
        .volumes
        .as_ref()
        .filter(|it| it.evacuates == Some(true))
}

/// Says what a wipe has done to the volumes, for the result.
pub(in crate::operations) fn result(entry: &MachineOperationStatus) -> Option<String> {
    let check = entry.volumes.as_ref()?;
    if check.unknown == Some(true) {
        return Some(
            ". Kubernetes did not answer, so it is not known whether a volume was lost".to_owned(),
        );
    }
    (!check.lost.is_empty()).then(|| {
        format!(
            ". These claims have lost their data: {}",
            listed(&check.lost)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::steps::{Input, Terms};
    use crate::operations::tests::{LIMITS, UUID, at, begun, machine};
    use std::time::Duration;

    fn job(step: Step) -> Job {
        Job {
            machine: machine(UUID, "worker-7", "worker"),
            steps: vec![Step::Evacuate, Step::Drain, Step::Reset],
            entry: begun(step.id()),
            input: Input::None,
            terms: Terms::default(),
            limits: LIMITS,
            now: at(100),
            waited: Duration::ZERO,
        }
    }

    /// Makes the step, stores its entry, and names what follows.
    fn look(job: &mut Job, impact: Option<&Impact>) -> &'static str {
        let Progress { entry, state } = evacuated::<()>(job, impact, true);
        job.entry = entry;
        match state {
            State::Advanced if job.step() == Some(Step::Drain) => "goes on",
            State::Advanced => "recorded",
            State::Halted(Halt::Wait(_)) => "waits",
            State::Halted(Halt::Fail(_)) => "fails",
            _ => "moves",
        }
    }

    fn claims(names: &[&str]) -> Vec<String> {
        names.iter().map(|it| (*it).to_owned()).collect()
    }

    #[test]
    fn a_wipe_waits_until_each_lost_claim_is_confirmed() {
        let impact = Impact {
            lost: claims(&["shop/db", "shop/files"]),
            ..Impact::default()
        };
        for (confirmed, want) in [
            (&[][..], "waits"),
            (&["shop/db"], "waits"),
            (&["shop/files", "shop/db", "x/y"], "goes on"),
            (&["*"], "goes on"),
        ] {
            let mut job = job(Step::Evacuate);
            job.terms.confirmed_losses = claims(confirmed);
            assert_eq!(look(&mut job, Some(&impact)), want, "{confirmed:?}");
        }
        let mut known = job(Step::Evacuate);
        look(&mut known, Some(&impact));
        assert_eq!(
            look(&mut known, None),
            "waits",
            "a lost answer confirms nothing"
        );
    }

    #[test]
    fn a_dead_cluster_stays_repairable_and_the_result_says_that_the_loss_is_unknown() {
        let mut job = job(Step::Evacuate);
        assert_eq!(look(&mut job, None), "goes on");
        assert!(result(&job.entry).is_some_and(|it| it.contains("not known")));
    }

    #[test]
    fn an_evacuation_is_recorded_first_and_ends_if_nothing_is_rebuilt() {
        let mut impact = Impact {
            moved: claims(&["shop/db"]),
            is_rebuilding: true,
            ..Impact::default()
        };
        let mut job = job(Step::Evacuate);
        assert_eq!(look(&mut job, Some(&impact)), "recorded");
        assert_eq!(look(&mut job, None), "moves");
        job.waited = LIMITS.overdue;
        assert_eq!(look(&mut job, Some(&impact)), "moves");
        impact.is_rebuilding = false;
        assert_eq!(look(&mut job, Some(&impact)), "fails");
        assert_eq!(
            wipe_of(&job, "worker-7").fate,
            Fate::Abrupt,
            "its last copies need a confirmation then"
        );
    }

    #[test]
    fn only_a_wipe_that_had_its_first_check_gets_another() {
        let mut job = job(Step::Reset);
        assert!(!needs_recheck(&job));
        job.entry.volumes = Some(VolumeCheck::default());
        assert!(needs_recheck(&job));
    }
}
