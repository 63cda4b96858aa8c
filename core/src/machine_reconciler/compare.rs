//! Compares the configuration that a machine runs with the rendered one, and asks Talos about the
//! change.

use super::memory::{Converged, Timer};
use super::others;
use super::process::{Process, cluster_of, uid};
use super::reader::{Compared, Reader, Unread};
use super::timers;
use super::turns::{self, with_rollout};
use crate::Parsed;
use crate::config::configuration::hash;
use crate::earlier::change::parts_of_inherited_id;
use crate::last_change::{LastChange, is_trying};
use crate::machines::{
    Comparison, Facts, Rank, Reading, Upkeep, adapt_effects, converged, earlier_dry_run,
    holds_endpoint, may_be_in_foreign_try, may_miss_try, needs_addresses, needs_dry_run,
    needs_staged, needs_subnet_check, reboot_since, responds_unhealthy,
};
use crate::talos::calls::Cause;
use ichor_crds::TalosMachine;
use kube::ResourceExt as _;
use std::time::Duration;

/// Fills `facts.upkeep` for a running machine: the comparison, the staged configuration and the dry
/// run. All reads use the `connection` on which the machine's identity was just read.
pub async fn add_upkeep<R: Reader>(
    process: &R,
    facts: &mut Facts,
    cluster: &R::Cluster,
    connection: &R::Running,
) -> Result<(), Unread> {
    let objects_in_statuses = process.objects_state(cluster);
    let state = comparison_state(facts, &objects_in_statuses);
    let mut compared = match remembered_comparison(process, facts, &state) {
        Some(comparison) => Compared {
            comparison,
            objects: None,
        },
        None => process.compare(cluster, facts, connection).await?,
    };
    if let Comparison::Update(update) = &mut compared.comparison {
        adapt_effects(facts, update);
    }
    let objects = compared
        .objects
        .unwrap_or_else(|| objects_in_statuses.clone());
    // The render may have read an edited Secret that the status of its patch does not show yet. The
    // other machines learn of the edit only from that status. This machine waits until then, or it
    // could get the change before machines that should go first [order-by-harm].
    let has_unreported_secret_edit = objects != objects_in_statuses;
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
        // An inherited record has one of two other IDs.
        upkeep.outcome = outcome(update.id())
            .or_else(|| outcome(update.id_of(parts_of_inherited_id(&update.parts))))
            .or_else(|| outcome(update.hash_of_differences(&upkeep.objects)));
        if !update.risks.keys.is_empty() {
            facts.objects.keys = Some(process.keys(cluster).await?);
        }
    }
    facts.upkeep = Some(upkeep);
    let staged = if needs_staged(facts) {
        none_if_forbidden(process.next_configuration(connection).await)?
    } else {
        None
    };
    if let Some(upkeep) = &mut facts.upkeep {
        upkeep.staged = staged;
    }
    if may_be_in_foreign_try(facts) {
        facts.ages.foreign_try = timers::age(process, &facts.machine, Timer::ForeignTry, None);
    } else {
        timers::stop(process, &facts.machine, Timer::ForeignTry);
    }
    if may_miss_try(facts)
        && let Some(live) = live_machine_in_try(process, facts).await?
    {
        // The store was behind. Stop here, because a dry run would cancel the rollback of the try.
        facts.machine = live;
        facts.upkeep = None;
        facts.moved_to = None;
        facts.ages.tried = Duration::ZERO;
        return Ok(());
    }
    if needs_subnet_check(facts)
        && let Some(upkeep) = &mut facts.upkeep
    {
        upkeep.addresses = Some(process.network(connection).await?);
    }
    if let Some(rendered) = converged(facts) {
        process
            .memory()
            .machines
            .with_or_default(uid(&facts.machine), |known| {
                known.converged = Some(Converged::new(&state, rendered.hash()));
                known.waits = None;
            });
    }
    facts.objects.edits_end_in = process
        .edits_end_in(cluster_of(&facts.machine), process.instant())
        .or(has_unreported_secret_edit.then_some(process.settings().watch));
    others::refresh_with_renders(process, facts, cluster, &objects_in_statuses).await;
    let earlier = earlier_dry_run(facts, process.settings());
    if let Some(upkeep) = &mut facts.upkeep {
        upkeep.dry_run = earlier;
    }
    if !needs_dry_run(facts, process.settings()) {
        return Ok(());
    }
    // If the addresses cannot be read, assume that the machine does not hold the endpoint.
    let has_endpoint_address = needs_addresses(facts)
        && process
            .addresses(connection)
            .await
            .is_ok_and(|addresses| holds_endpoint(facts, &addresses));
    if let Some(upkeep) = &mut facts.upkeep
        && let Comparison::Update(update) = &upkeep.comparison
    {
        upkeep.holds_endpoint = has_endpoint_address;
        upkeep.dry_run = Some(process.dry_run(connection, &update.rendered).await?);
    }
    Ok(())
}

/// Reads the machine from the API server, and returns it if it has an open try.
async fn live_machine_in_try(
    process: &impl Reader,
    facts: &Facts,
) -> Result<Option<TalosMachine>, Unread> {
    let name = facts.machine.name_any();
    let live = process.live_machine(&name).await.map_err(Unread::Retry)?;
    Ok(live.and_then(Parsed::into_complete).filter(is_trying))
}

/// Treats a rejected read of the staged configuration as `None`. That configuration is then
/// unknown, as with Talos 1.9, which never returns it.
fn none_if_forbidden(read: Result<Option<String>, Unread>) -> Result<Option<String>, Unread> {
    match read {
        Err(Unread::Failed(failure)) if failure.cause == Cause::Rejected => Ok(None),
        read => read,
    }
}

/// Returns the result of the last comparison if its inputs have not changed. This saves a render.
///
/// A machine that waited for its turn is compared again if it is unhealthy or rebooting, or if a
/// request acts on it. The remembered wait must not delay such a machine.
fn remembered_comparison(process: &impl Process, facts: &Facts, state: &str) -> Option<Comparison> {
    let machine = &facts.machine;
    // Only a render shows whether a failed change is corrected, and which parts a boot has proven.
    let last = LastChange::of(machine);
    if last.state().is_judged() || last.was_staged() {
        return None;
    }
    let (converged, waits) = process
        .memory()
        .machines
        .with_existing(uid(machine), |known| (known.converged, known.waits.clone()))?;
    if converged.is_some_and(|converged| converged.is_current(state, machine.status.as_ref())) {
        return Some(Comparison::Unchanged);
    }
    let may_wait = facts.requests.actor.is_none()
        && reboot_since(machine).is_none()
        && !responds_unhealthy(facts, process.settings());
    let waits = waits?;
    // A machine goes last because it holds the endpoint. Its VIP may have moved to another machine
    // meanwhile, so its rank is always determined again.
    if !may_wait || waits.state != state || waits.turn.rank == Rank::Last {
        return None;
    }
    let waited = turns::check_wait(process, machine, &waits.turn, state)?;
    Some(Comparison::Waits(waited))
}

/// Returns a hash of all inputs of a comparison. `objects` identifies those that the whole cluster
/// shares. The machine's labels are included because they select its patches. The boot ID is
/// included because the staged configuration may be a different one after a boot.
fn comparison_state(facts: &Facts, objects: &str) -> String {
    let machine = &facts.machine;
    let runs = match &facts.reading {
        Reading::Running(seen) => {
            let hash = seen
                .configuration
                .as_ref()
                .map(|configuration| &configuration.hash);
            Some((hash, &seen.boot_id))
        }
        _ => None,
    };
    let generation = machine.metadata.generation;
    let labels = machine.labels();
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
            let read = none_if_forbidden(failed);
            assert_eq!(matches!(read, Ok(None)), is_allowed, "{cause:?}");
        }
    }
}
