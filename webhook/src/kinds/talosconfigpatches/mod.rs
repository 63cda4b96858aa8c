//! Admission of talosconfigpatches [patches-keep-trust]. A patch gives root access to the node; RBAC controls who may
//! write one.

mod installer;
#[cfg(test)]
mod tests;
pub(crate) mod trial;

use crate::common::{self, cluster_missing, immutable_cluster};
use crate::denial::FailedLookup;
use crate::field::FieldError;
use crate::lookups::{ClusterLookup, Lookups};
use crate::paths::{Paths, paths};
use crate::request::{AdmissionKind, FieldRule, Rule, Warning};
use crate::target::labels;
use ichor_crds::TalosConfigPatch;

type Facts = crate::request::Facts<TalosConfigPatch>;
type Snapshot = crate::request::Snapshot<TalosConfigPatch>;

impl AdmissionKind for TalosConfigPatch {
    const KIND: &'static str = "TalosConfigPatch";
    const PATHS: Paths = paths!("talosconfigpatches");
    /// A patch is tested on whole configurations.
    const IS_SLOW: bool = true;
    /// The cluster of the patch.
    type Findings = Option<ClusterLookup>;

    const FIELDS: &'static [FieldRule<Self>] = &[references, target];
    const RULES: &'static [Rule<Self>] = &[trial::patch];
    const WARNINGS: &'static [Warning<Self>] = &[
        existing_cluster,
        trial::still_broken,
        installer::installer,
        cluster_missing,
    ];

    async fn gather(facts: &Facts, lookups: &Lookups<'_>) -> Result<Self::Findings, FailedLookup> {
        let reference = facts.spec().map(|spec| &spec.cluster_ref);
        lookups.cluster(reference).await
    }

    fn cluster(cluster: &Self::Findings) -> Option<&ClusterLookup> {
        cluster.as_ref()
    }

    /// Does not include the patch, which may contain passwords.
    fn audit(facts: &Facts) -> Vec<(&'static str, String)> {
        let Some(spec) = facts.spec() else {
            return Vec::new();
        };
        let role = spec.target.as_ref().and_then(|target| target.role);
        vec![
            ("cluster", spec.cluster_ref.name.clone()),
            (
                "role",
                role.map_or("all".to_owned(), |role| common::written(&role)),
            ),
            ("priority", spec.priority.to_string()),
            ("bytes", spec.patch.len().to_string()),
        ]
    }
}

/// Warns that a patch has no effect unless Ichor created the cluster.
fn existing_cluster(snapshot: &Snapshot) -> Option<String> {
    snapshot.facts.spec()?;
    let cluster = snapshot.findings.as_ref().and_then(ClusterLookup::found);
    let has_effect = cluster.is_some_and(|cluster| cluster.spec.bootstrap);
    (!has_effect).then(|| "a TalosConfigPatch has no effect in an existing cluster: it changes machines only if their TalosCluster has bootstrap: true".to_owned())
}

fn references(facts: &Facts) -> Vec<FieldError> {
    immutable_cluster(facts, |spec| &spec.cluster_ref)
}

fn target(facts: &Facts) -> Vec<FieldError> {
    labels(facts.spec().and_then(|spec| spec.target.as_ref()))
}
