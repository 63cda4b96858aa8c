//! Compares the configuration that a machine runs with the rendered one, and asks Talos about the change.

use super::memory::Converged;
use super::process::{Process, cluster_of, uid};
use super::reader::{Compared, Reader, Unread};
use super::turns::{self, with_rollout};
use crate::Parsed;
use crate::config::configuration::hash;
use crate::last_change::ChangeState;
use crate::last_change::is_trying;
use crate::machines::{
    Comparison, Facts, Rank, Reading, Upkeep, converged, holds_endpoint, may_miss_try,
    needs_addresses, needs_dry_run, needs_staged, needs_subnet_check, reboot_since,
    responds_unhealthy,
};
use crate::talos::calls::Cause;
use ichor_crds::TalosMachine;
use kube::ResourceExt as _;
use std::time::Duration;

/// Adds what is known about the configuration of a machine that runs, on the connection on which the machine was read.
pub async fn add_upkeep<R: Reader>(
    process: &R,
    facts: &mut Facts,
    cluster: &R::Cluster,
    read: &R::Running,
) -> Result<(), Unread> {
    let reported = process.objects_state(cluster);
    let state = state_of(facts, &reported);
    let compared = match known(process, facts, &state) {
        Some(comparison) => Compared {
            comparison,
            objects: None,
        },
        None => process.compare(cluster, facts, read).await?,
    };
    let objects = compared.objects.unwrap_or_else(|| reported.clone());
    // The other machines learn of an edited Secret from the status of its patch. Until then, this one must not pass them [order-by-harm].
    let is_ahead = objects != reported;
    let mut upkeep = Upkeep {
        comparison: compared.comparison,
        state: state.clone(),
        objects,
        holds_endpoint: false,
        addresses: None,
        outcome: None,
        staged: None,
        dry_run: None,
    };
    if let Comparison::Update(update) = &upkeep.comparison {
        let outcome =
            |id: String| with_rollout(process, &facts.machine, |rollout| rollout.outcome(&id));
        upkeep.outcome = outcome(update.id()).or_else(|| outcome(update.old_id(&upkeep.objects)));
        if !update.risks.keys.is_empty() {
            facts.objects.keys = Some(process.keys(cluster).await?);
        }
    }
    facts.upkeep = Some(upkeep);
    let staged = if needs_staged(facts) {
        if_allowed(process.next_configuration(read).await)?
    } else {
        None
    };
    if let Some(upkeep) = &mut facts.upkeep {
        upkeep.staged = staged;
    }
    if may_miss_try(facts)
        && let Some(live) = trying(process, facts).await?
    {
        (facts.machine, facts.upkeep, facts.moved_to) = (live, None, None);
        facts.ages.tried = Duration::ZERO;
        return Ok(());
    }
    if needs_subnet_check(facts)
        && let Some(upkeep) = &mut facts.upkeep
    {
        upkeep.addresses = Some(process.network(read).await?);
    }
    if let Some(rendered) = converged(facts) {
        process.memory().machines.note(uid(&facts.machine), |it| {
            (it.converged, it.waits) = (Some(Converged::new(&state, rendered.hash())), None);
        });
    }
    facts.objects.edits_end_in = process
        .edits_end_in(cluster_of(&facts.machine), process.instant())
        .or(is_ahead.then_some(process.settings().watch));
    if !needs_dry_run(facts, process.settings()) {
        return Ok(());
    }
    // A holder that cannot be read delays nobody.
    let holds = needs_addresses(facts)
        && process
            .addresses(read)
            .await
            .is_ok_and(|own| holds_endpoint(facts, &own));
    if let Some(upkeep) = &mut facts.upkeep
        && let Comparison::Update(update) = &upkeep.comparison
    {
        upkeep.holds_endpoint = holds;
        upkeep.dry_run = Some(process.dry_run(read, &update.rendered).await?);
    }
    Ok(())
}

/// Returns the machine if the API server has an open try for it, which the store does not show yet.
async fn trying(process: &impl Reader, facts: &Facts) -> Result<Option<TalosMachine>, Unread> {
    let name = facts.machine.name_any();
    let live = process.live_machine(&name).await.map_err(Unread::Retry)?;
    Ok(live.and_then(Parsed::into_complete).filter(is_trying))
}

/// Returns nothing if the machine does not allow this read. Then its next configuration is not known, as with Talos 1.9.
fn if_allowed(read: Result<Option<String>, Unread>) -> Result<Option<String>, Unread> {
    match read {
        Err(Unread::Failed(failure)) if failure.cause == Cause::Rejected => Ok(None),
        read => read,
    }
}

/// Returns the result of the last comparison if it is still valid. A machine that does not run, or that something else acts on, must not wait
/// because of it.
fn known(process: &impl Process, facts: &Facts, state: &str) -> Option<Comparison> {
    let machine = &facts.machine;
    // Only a render shows whether a failed change is corrected.
    if ChangeState::of(machine).is_judged() {
        return None;
    }
    let (converged, waits) = process
        .memory()
        .machines
        .known(uid(machine), |it| (it.converged, it.waits.clone()))?;
    if converged.is_some_and(|it| it.is_current(state, machine.status.as_ref())) {
        return Some(Comparison::Unchanged);
    }
    let may_wait = facts.requests.actor.is_none()
        && reboot_since(machine).is_none()
        && !responds_unhealthy(facts, process.settings());
    // The VIP may have moved to another machine. This one must then go first.
    let waits =
        waits.filter(|waits| may_wait && waits.state == state && waits.turn.rank != Rank::Last)?;
    let waited = turns::wait(process, machine, &waits.turn, state)?;
    Some(Comparison::Waits(waited))
}

/// Adds the state of the machine. Its labels decide which patches apply. After a boot, another configuration may wait for the next one.
fn state_of(facts: &Facts, objects: &str) -> String {
    let machine = &facts.machine;
    let runs = match &facts.reading {
        Reading::Running(seen) => {
            let hash = seen.configuration.as_ref().map(|it| &it.hash);
            Some((hash, &seen.boot_id))
        }
        _ => None,
    };
    let (generation, labels) = (machine.metadata.generation, machine.labels());
    hash(&format!("{objects} {generation:?} {labels:?} {runs:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::talos::calls::ReadFailure;

    #[test]
    fn a_machine_may_forbid_to_read_its_next_configuration() {
        for (cause, is_allowed) in [(Cause::Rejected, true), (Cause::Unreachable, false)] {
            let failed = Err(Unread::Failed(ReadFailure::new(cause, "no")));
            let read = if_allowed(failed);
            assert_eq!(matches!(read, Ok(None)), is_allowed, "{cause:?}");
        }
    }
}
