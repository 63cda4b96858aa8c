//! Recognizes a new operation that may have run before [git-repeats-nothing].

use super::Facts;
use crate::lookups::Lookups;
use crate::ports::LookupError;
use crate::request::Origin;
use crate::review::denial::FailedLookup;
use crate::review::object_names::named;
use ichor_core::backup::restored::MARK_LEASE;
use ichor_core::git::repeats::{self, Harm};
use ichor_core::operations::Request;
use ichor_crds::{AUTOMATIC, TalosCluster, TalosOperationSpec};

pub(super) async fn is_repeated(
    facts: &Facts,
    lookups: &Lookups<'_>,
) -> Result<bool, FailedLookup> {
    let Some(spec) = facts.created() else {
        return Ok(false);
    };
    // The shutdown for a power cut usually skips the webhook, so its export lacks the
    // annotations that show other copies [copies-start-nothing].
    if Request::of(spec).has_deadline() && facts.labels.contains_key(AUTOMATIC) {
        return Ok(facts.origin != Some(Origin::Controller));
    }
    // A request with `generateName` has no name yet. Its author asks for a new operation each time.
    if facts.name.is_empty() || !facts.is_in_ichor_namespace() {
        return Ok(false);
    }
    let answer = match (Harm::of(spec.kind), facts.origin) {
        (Some(Harm::Wipe), Some(Origin::Git | Origin::AppliedFile)) => tokio::try_join!(
            is_recorded(facts, spec, lookups),
            may_lack_record(facts, spec, lookups)
        )
        .map(|(is_recorded, may_lack_record)| is_recorded || may_lack_record),
        (Some(Harm::Outage), Some(Origin::Git)) => is_recorded(facts, spec, lookups).await,
        (Some(Harm::Outage), Some(Origin::AppliedFile))
        | (_, Some(Origin::Command | Origin::Controller) | None)
        | (None, _) => Ok(false),
    };
    answer.map_err(|error| error.about("whether this request has run before"))
}

async fn is_recorded(
    facts: &Facts,
    spec: &TalosOperationSpec,
    lookups: &Lookups<'_>,
) -> Result<bool, LookupError> {
    let lease = lookups.lease(repeats::LEASE).await?;
    Ok(lease.is_some_and(|lease| repeats::is_recorded(&lease, &facts.name, spec)))
}

async fn may_lack_record(
    facts: &Facts,
    spec: &TalosOperationSpec,
    lookups: &Lookups<'_>,
) -> Result<bool, LookupError> {
    // The cluster is read live, because caches keep no managed fields.
    let cluster: Option<TalosCluster> = match named(Some(&spec.cluster_ref)) {
        Some(name) => lookups.get(name).await?,
        None => None,
    };
    let now = facts
        .requested_at
        .as_deref()
        .and_then(|time| time.parse().ok());
    // The validating webhook rejects an operation without a cluster. But a tool that applies files
    // in parallel may create the cluster between the two webhooks.
    if cluster.is_none_or(|cluster| repeats::may_lack_record(&cluster, now)) {
        return Ok(true);
    }
    let mark = lookups.lease(MARK_LEASE).await?;
    Ok(mark.is_some_and(|mark| repeats::is_record_restored(&mark, now)))
}
