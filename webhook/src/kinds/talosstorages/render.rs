//! Validates a TalosStorage by rendering the configurations of the machines that it targets,
//! because patches may change its volumes.

use super::{Snapshot, names, sizes};
use crate::lookups::ClusterLookup;
use crate::review::field::FieldError;
use crate::rules::rendered::{self, Cluster};
use ichor_core::common::warning::Warning;
use ichor_core::config::fleet::Verdict;
use ichor_crds::{TalosStorage, TalosStorageSpec};

/// Requires the volumes to be valid on their own, and then in the rendered configurations. The
/// verdict is saved for [`findings`].
pub(super) fn volumes(snapshot: &Snapshot) -> Vec<FieldError> {
    let errors = names::unique_volume_names(snapshot);
    // The rule `sizes` reports its own errors, which a render would only repeat.
    if !errors.is_empty() || !sizes(&snapshot.facts).is_empty() {
        return errors;
    }
    let verdict = snapshot.findings.verdict.get_or_init(|| {
        rendered::excuse_refusals_if(judge(snapshot), snapshot.facts.is_restored())
    });
    rendered::field_errors("spec.volumes", verdict)
}

/// Returns the warning from the verdict that [`volumes`] has saved.
pub(super) fn findings(snapshot: &Snapshot) -> Option<Warning> {
    rendered::summary_warning(snapshot.findings.verdict.get()?)
}

/// Compares the rendered configurations with and without the change of the TalosStorage.
fn judge(snapshot: &Snapshot) -> Option<Verdict> {
    let facts = &snapshot.facts;
    let findings = &snapshot.findings;
    let spec = facts.spec()?;
    let name = facts.name.as_str();
    let found = findings.cluster.as_ref().and_then(ClusterLookup::found);
    let cluster = Cluster::of(found, &spec.cluster_ref.name, None)?;
    let object = |spec: &TalosStorageSpec| TalosStorage::new(name, spec.clone());
    let stored = facts.old().map(object);
    let storage = object(spec);
    let fleet = findings.sources.fleet(&cluster.object);
    let old = fleet.clone().with_storage(name, stored.as_ref());
    let new = fleet.with_storage(name, Some(&storage));
    let machines = rendered::targeted_machines(&new, &spec.cluster_ref, spec.target.as_ref());
    Some(cluster.judge([&old, &new], machines))
}
