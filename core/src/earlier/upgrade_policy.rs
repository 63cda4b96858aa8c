//! Recognises an upgrade that the upgrade policy of release 0.2.0 has refused.

use crate::HasConditions as _;
use ichor_crds::TalosCluster;
use ichor_crds::conditions::VERSIONS_DIFFER;

/// Parts of the messages of that release. They must match stored statuses, so do not reword them.
const REFUSALS: [&str; 2] = [
    "the upgrade policy cannot start its operation",
    "the upgrade policy waits, because Talos and Kubernetes would not be compatible",
];

/// Whether release 0.2.0 has refused to upgrade to the current spec, because it could not let a
/// machine catch up. Upgrading Ichor must not start an operation, so a person has to start this one.
///
/// The policy records the goals of the spec as handled, for which it needs the machines.
pub(crate) fn is_left_to_person(cluster: &TalosCluster) -> bool {
    cluster.condition(VERSIONS_DIFFER).is_some_and(|differs| {
        differs.observed_generation == cluster.metadata.generation
            && REFUSALS.iter().any(|text| differs.message.contains(text))
    })
}
