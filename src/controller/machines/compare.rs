//! Compares the configuration that a machine runs with the rendered one, and asks Talos about the change.

use super::context::{Context, uid};
use super::memory::Converged;
use super::turns;
use crate::access::{Machine, Managed, ReadError};
use crate::runtime::clock;
use ichor_core::Parsed;
use ichor_core::config::configuration::hash;
use ichor_core::machines::change::ChangeState;
use ichor_core::machines::patches::{Verified, secret_version};
use ichor_core::machines::{
    Comparison, Facts, Rank, Reading, Upkeep, converged, holds_endpoint, is_trying, may_miss_try,
    needs_addresses, needs_dry_run, needs_staged, reboot_since, responds_unhealthy,
};
use ichor_core::node::calls::Cause;
use ichor_crds::{ALLOW_UNKNOWN, LocalReference, TalosConfigPatch, TalosMachine};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Limits the memory for comparisons. A machine can have any configuration.
static COMPARISONS: Semaphore = Semaphore::const_new(8);

/// Adds what is known about the configuration of a machine that runs, on the connection on which the machine was read.
pub async fn add_upkeep(
    context: &Context,
    facts: &mut Facts,
    cluster: &Managed,
    read: &Machine,
) -> Result<(), ReadError> {
    let mut objects = state(context, cluster, &[]);
    let state = state_of(facts, &objects);
    let reported = objects.clone();
    let comparison = match known(context, facts, &state) {
        Some(known) => known,
        None => Box::pin(compare(context, facts, cluster, read, &mut objects)).await?,
    };
    // The other machines learn of an edited Secret from the status of its patch. Until then, this one must not pass them [order-by-harm].
    let is_ahead = objects != reported;
    let mut upkeep = Upkeep {
        comparison,
        state: state.clone(),
        objects,
        holds_endpoint: false,
        outcome: None,
        staged: None,
        dry_run: None,
    };
    if let Comparison::Update(update) = &upkeep.comparison {
        let outcome = |id: String| context.rollout(&facts.machine, |rollout| rollout.outcome(&id));
        upkeep.outcome = outcome(update.id()).or_else(|| outcome(update.old_id(&upkeep.objects)));
        if !update.risks.keys.is_empty() {
            facts.keys = Some(context.sources.stored(cluster).await?.keys());
        }
    }
    facts.upkeep = Some(upkeep);
    let staged = if needs_staged(facts) {
        if_allowed(read.next_configuration().await)?
    } else {
        None
    };
    if let Some(upkeep) = &mut facts.upkeep {
        upkeep.staged = staged;
    }
    if may_miss_try(facts)
        && let Some(live) = trying(context, facts).await?
    {
        (facts.machine, facts.upkeep, facts.moved_to) = (live, None, None);
        facts.tried_for = Duration::ZERO;
        return Ok(());
    }
    if let Some(rendered) = converged(facts) {
        context.memory.note(uid(&facts.machine), |it| {
            (it.converged, it.waits) = (Some(Converged::new(&state, rendered.hash())), None);
        });
    }
    facts.edits_end_in = context
        .services
        .commits
        .wait(&cluster.name, clock::monotonic())
        .or(is_ahead.then_some(context.settings.watch));
    let needs_dry_run = needs_dry_run(facts, &context.settings);
    // A holder that cannot be read delays nobody.
    let holds = needs_dry_run
        && needs_addresses(facts)
        && read
            .addresses()
            .await
            .is_ok_and(|own| holds_endpoint(facts, &own));
    if let Some(upkeep) = facts.upkeep.as_mut().filter(|_| needs_dry_run)
        && let Comparison::Update(update) = &upkeep.comparison
    {
        upkeep.holds_endpoint = holds;
        upkeep.dry_run = Some(read.dry_run(&update.rendered).await?);
    }
    Ok(())
}

/// Returns the machine if the API server has an open try for it, which the store does not show yet.
async fn trying(context: &Context, facts: &Facts) -> Result<Option<TalosMachine>, ReadError> {
    let name = facts.machine.name_any();
    let live = context.machines_live.get_opt(&name).await;
    let live = live.map_err(|error| ReadError::Transient(error.into()))?;
    Ok(live.and_then(Parsed::into_complete).filter(is_trying))
}

/// Returns nothing if the machine does not allow this read. Then its next configuration is not known, as with Talos 1.9.
fn if_allowed(read: Result<Option<String>, ReadError>) -> Result<Option<String>, ReadError> {
    match read {
        Err(ReadError::Machine(failure)) if failure.cause == Cause::Rejected => Ok(None),
        read => read,
    }
}

/// Returns the result of the last comparison if it is still valid. A machine that does not run, or that something else acts on, must not wait
/// because of it.
fn known(context: &Context, facts: &Facts, state: &str) -> Option<Comparison> {
    let machine = &facts.machine;
    // Only a render shows whether a failed change is corrected.
    if ChangeState::of(machine).is_judged() {
        return None;
    }
    let (converged, waits) = context
        .memory
        .known(uid(machine), |it| (it.converged, it.waits.clone()))?;
    if converged.is_some_and(|it| it.is_current(state, machine.status.as_ref())) {
        return Some(Comparison::Unchanged);
    }
    let may_wait = facts.request.is_none()
        && reboot_since(machine).is_none()
        && !responds_unhealthy(facts, &context.settings);
    // The VIP may have moved to another machine. This one must then go first.
    let waits =
        waits.filter(|waits| may_wait && waits.state == state && waits.turn.rank != Rank::Last)?;
    let waited = turns::wait(context, machine, &waits.turn, state)?;
    Some(Comparison::Waits(waited))
}

/// Corrects the state of the `objects` if a Secret is newer than the status of its patch says.
async fn compare(
    context: &Context,
    facts: &Facts,
    cluster: &Managed,
    read: &Machine,
    objects: &mut String,
) -> Result<Comparison, ReadError> {
    let sources = context.sources.stored(cluster).await?;
    // The semaphore is never closed.
    let _slot = COMPARISONS.acquire().await.ok();
    let Some((hash, current)) = read.current_configuration().await? else {
        return Ok(Comparison::Unreadable);
    };
    // Otherwise, the new configuration would look like one that is staged for the next boot.
    if let Reading::Running(seen) = &facts.reading
        && seen
            .configuration
            .as_ref()
            .is_some_and(|it| it.hash != hash)
    {
        let edited = anyhow::anyhow!("the configuration changed while the machine was read");
        return Err(ReadError::Transient(edited));
    }
    Ok(match sources.update(&facts.machine, &current).await {
        Ok((mut update, used)) => {
            if update.unconfirmed_disk.is_some() {
                update.confirm_disk(&read.disks().await?);
            }
            if used.patches.iter().any(|it| it.spec.secret_ref.is_some()) {
                *objects = state(context, cluster, &used.patches);
            }
            if update.differences.is_empty() {
                let verified = Verified::new(update.rendered.hash(), used.patches.iter())
                    .with_storages(&used.storages);
                let uid = facts.machine.uid().unwrap_or_default();
                context.services.verified.set(uid, verified);
            }
            Comparison::Update(Box::new(update))
        }
        Err(why) => Comparison::NotRendered(why),
    })
}

/// Identifies the state of the objects and secrets that determine the configurations of a cluster's machines. The versions of Secrets are
/// those in the statuses of the patches, unless they were just `read`.
fn state(context: &Context, cluster: &Managed, read: &[TalosConfigPatch]) -> String {
    let is_own = |reference: &LocalReference| reference.name == cluster.name;
    let version = |meta: &ObjectMeta| (meta.uid.clone(), meta.generation);
    let (patches, storages) = (
        context.sources.patches.all(),
        context.sources.storages.all(),
    );
    let patches = patches.iter().filter(|it| is_own(&it.spec.cluster_ref));
    let storages = storages.iter().filter(|it| is_own(&it.spec.cluster_ref));
    let patches = patches.map(|it| {
        let fresh = read.iter().find(|own| own.meta().uid == it.meta().uid);
        let allowed = it.annotations().get(ALLOW_UNKNOWN);
        (
            version(it.meta()),
            secret_version(fresh.unwrap_or(it)),
            allowed,
        )
    });
    let mut all: Vec<_> = patches
        .chain(storages.map(|it| (version(it.meta()), None, None)))
        .collect();
    all.sort_unstable();
    all.push((version(cluster.object.meta()), None, None));
    hash(&format!("{all:?} {:?}", cluster.bundle.fingerprint()))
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
    use ichor_core::node::calls::ReadFailure;

    #[test]
    fn a_machine_may_forbid_to_read_its_next_configuration() {
        for (cause, is_allowed) in [(Cause::Rejected, true), (Cause::Unreachable, false)] {
            let failed = Err(ReadError::Machine(ReadFailure::new(cause, "no")));
            let read = if_allowed(failed);
            assert_eq!(matches!(read, Ok(None)), is_allowed, "{cause:?}");
        }
    }
}
