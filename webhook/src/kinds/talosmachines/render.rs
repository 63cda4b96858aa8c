//! Validates the network settings of an approved machine by rendering its configuration.
//!
//! Problems that come from stored patches are only warnings, because objects may be created in any
//! order [declare-in-any-order].

use super::{Facts, Snapshot, approves, is_approved, unique};
use crate::lookups::{ClusterLookup, Lookups};
use crate::ports::Selector;
use crate::review::denial::FailedLookup;
use crate::review::field::FieldError;
use crate::rules::rendered::{self, Cluster, LOOKUP_SUBJECT, Sources};
use ichor_core::common::warning::Warning;
use ichor_core::config::fleet::Verdict;
use ichor_crds::TalosMachine;
use tokio::try_join;

/// Whether the request approves the machine, or changes the network of an approved one.
pub(super) fn needs_render(facts: &Facts) -> bool {
    let change = facts.change_of_spec();
    approves(facts)
        || change.is_some_and(|(spec, old)| is_approved(spec) && spec.network != old.network)
}

/// Looks up the other objects that the render needs. The machines are left out if the rule for
/// unique values already lists all of them.
pub(super) async fn gather(facts: &Facts, lookups: &Lookups<'_>) -> Result<Sources, FailedLookup> {
    if !needs_render(facts) {
        return Ok(Sources::default());
    }
    let Some(spec) = facts.spec() else {
        return Ok(Sources::default());
    };
    let cluster = if lists_all_machines(facts) {
        None
    } else {
        spec.cluster_ref.as_ref()
    };
    let (machines, patches, storages) = try_join!(
        rendered::list_machines(lookups, cluster),
        lookups.list_others(LOOKUP_SUBJECT, vec![Selector::All], &[]),
        lookups.list_others(LOOKUP_SUBJECT, vec![Selector::All], &[]),
    )?;
    if !patches.is_empty() {
        lookups.expect_slow_rules();
    }
    Ok(Sources {
        machines,
        patches,
        storages,
    })
}

/// Whether the rule for unique values lists all machines for this request.
pub(super) fn lists_all_machines(facts: &Facts) -> bool {
    unique::selectors(facts) == [Selector::All]
}

/// Requires that no other approved machine has the same unique values: first those in the spec,
/// then those in the rendered configuration. The verdict is saved for [`findings`].
pub(super) fn network(snapshot: &Snapshot) -> Vec<FieldError> {
    let errors = unique::among_approved(snapshot);
    if !errors.is_empty() || !needs_render(&snapshot.facts) {
        return errors;
    }
    let facts = &snapshot.facts;
    let is_adopted = approves(facts) && facts.spec().is_some_and(|spec| spec.adopted);
    let verdict = snapshot.findings.verdict.get_or_init(|| {
        rendered::excuse_refusals_if(judge(snapshot), facts.is_restored() || is_adopted)
    });
    rendered::field_errors("spec.network", verdict)
}

/// Returns the warning from the verdict that [`network`] has saved.
pub(super) fn findings(snapshot: &Snapshot) -> Option<Warning> {
    rendered::summary_warning(snapshot.findings.verdict.get()?)
}

/// Compares the machine's configuration with the old and with the new `spec.network`. A machine
/// that was not approved before is compared with having no network settings.
fn judge(snapshot: &Snapshot) -> Option<Verdict> {
    let facts = &snapshot.facts;
    let findings = &snapshot.findings;
    let spec = facts.spec()?;
    let found = findings.cluster.as_ref().and_then(ClusterLookup::found);
    let cluster = Cluster::of(found, &spec.cluster_ref.as_ref()?.name, None)?;
    let mut machine = TalosMachine::new(&facts.name, spec.clone());
    machine.metadata.labels = Some(facts.labels.clone());
    machine.status = facts.status().cloned();
    let mut old_machine = machine.clone();
    let old = facts.old().filter(|old| is_approved(old));
    old_machine.spec.network = old.and_then(|old| old.network.clone());
    let fleet = findings.sources.fleet(&cluster.object);
    Some(cluster.judge([&fleet, &fleet], [(&old_machine, &machine)]))
}
