//! Admission of talosconfigpatches [patches-keep-trust]. A patch gives root access to the node; RBAC controls who may
//! write one.

mod installer;
mod render;
#[cfg(test)]
mod tests;
pub(crate) mod trial;

use crate::common::{self, cluster_missing, immutable_cluster};
use crate::denial::FailedLookup;
use crate::field::FieldError;
use crate::lookups::{ClusterLookup, Lookups};
use crate::paths::{Paths, paths};
use crate::ports::Selector;
use crate::rendered::{self, RENDERS, Sources};
use crate::request::{AdmissionKind, FieldRule, Rule, Warning};
use crate::target::labels;
use ichor_core::fleet::{Verdict, may_delete};
use ichor_crds::TalosConfigPatch;
use std::sync::OnceLock;
use tokio::try_join;

type Facts = crate::request::Facts<TalosConfigPatch>;
type Snapshot = crate::request::Snapshot<TalosConfigPatch>;

/// The findings for the rules.
#[derive(Default)]
pub(crate) struct Findings {
    cluster: Option<ClusterLookup>,
    sources: Sources,
    /// Set by the rule, for the warning.
    verdict: OnceLock<Verdict>,
}

impl AdmissionKind for TalosConfigPatch {
    const KIND: &'static str = "TalosConfigPatch";
    const PATHS: Paths = paths!("talosconfigpatches");
    /// A patch is tested on whole configurations.
    const IS_SLOW: bool = true;
    type Findings = Findings;

    const FIELDS: &'static [FieldRule<Self>] = &[references, target];
    const RULES: &'static [Rule<Self>] = &[render::patch];
    const WARNINGS: &'static [Warning<Self>] = &[
        existing_cluster,
        trial::still_broken,
        render::findings,
        installer::installer,
        cluster_missing,
    ];

    async fn gather(facts: &Facts, lookups: &Lookups<'_>) -> Result<Self::Findings, FailedLookup> {
        let Some(spec) = facts.spec() else {
            return Ok(Findings::default());
        };
        let patches = async {
            // A deletion may closely follow the patch that sets the value, which a cache may not have yet.
            if may_delete(&spec.patch) {
                lookups.list(RENDERS, vec![Selector::All]).await
            } else {
                lookups.list_others(RENDERS, vec![Selector::All], &[]).await
            }
        };
        let (cluster, machines, patches, storages) = try_join!(
            lookups.cluster(Some(&spec.cluster_ref)),
            rendered::machines(lookups, Some(&spec.cluster_ref)),
            patches,
            lookups.list_others(RENDERS, vec![Selector::All], &[]),
        )?;
        Ok(Findings {
            cluster,
            sources: Sources {
                machines,
                patches,
                storages,
            },
            verdict: OnceLock::new(),
        })
    }

    fn cluster(findings: &Findings) -> Option<&ClusterLookup> {
        findings.cluster.as_ref()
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
    let cluster = snapshot
        .findings
        .cluster
        .as_ref()
        .and_then(ClusterLookup::found);
    let has_effect = cluster.is_some_and(|cluster| cluster.spec.bootstrap);
    (!has_effect).then(|| "a TalosConfigPatch has no effect in an existing cluster: it changes machines only if their TalosCluster has bootstrap: true".to_owned())
}

fn references(facts: &Facts) -> Vec<FieldError> {
    immutable_cluster(facts, |spec| &spec.cluster_ref)
}

fn target(facts: &Facts) -> Vec<FieldError> {
    labels(facts.spec().and_then(|spec| spec.target.as_ref()))
}
