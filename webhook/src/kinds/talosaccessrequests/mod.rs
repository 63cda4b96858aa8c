//! Admission of talosaccessrequests: one person requests access, another one approves it [no-self-approval]. The verb
//! `inspect` replaces the approval of a short request for `os:reader` [inspect-only-reads].

mod decision;
mod shape;
#[cfg(test)]
mod tests;

use crate::lookups::{ClusterLookup, Lookups, Permission};
use crate::paths::{Paths, paths};
use crate::request::{AdmissionKind, FieldRule, WarningRule, warnings};
use crate::review::denial::FailedLookup;
use crate::rules::common::{self, cluster_missing};
use ichor_crds::{REQUESTED_BY, TalosAccessRequest, TalosAccessRequestSpec};

type Facts = crate::request::Facts<TalosAccessRequest>;

impl AdmissionKind for TalosAccessRequest {
    const KIND: &'static str = "TalosAccessRequest";
    const PATHS: Paths = paths!("talosaccessrequests");
    const HAS_DECISION_ID: bool = true;
    /// The cluster of the request.
    type Findings = Option<ClusterLookup>;

    const FIELDS: &'static [FieldRule<Self>] = &[
        shape::cluster_name,
        shape::reason,
        shape::csr,
        decision::no_self_approval,
    ];
    const WARNINGS: &'static [WarningRule<Self>] = warnings![shape::admin, cluster_missing];

    fn permission(facts: &Facts) -> Option<Permission> {
        if let Some(spec) = facts.created().filter(|spec| spec.is_inspection()) {
            return Some(Permission {
                verb: "inspect",
                resource: "talosclusters",
                name: spec.cluster_ref.name.clone(),
                action: "inspect machines",
                role: "ichor-inspector",
            });
        }
        decision::changes_approval(facts).then(|| Permission {
            verb: "approve",
            resource: Self::RESOURCE,
            name: facts.name.clone(),
            action: "approve or deny access to the Talos API",
            role: "ichor-approver",
        })
    }

    async fn gather(facts: &Facts, lookups: &Lookups<'_>) -> Result<Self::Findings, FailedLookup> {
        let reference = facts.created().map(|spec| &spec.cluster_ref);
        lookups.cluster(reference).await
    }

    fn cluster(cluster: &Self::Findings) -> Option<&ClusterLookup> {
        cluster.as_ref()
    }

    fn decides(facts: &Facts) -> bool {
        // A copy would give new access to whoever has kept the old key.
        let inspects = facts
            .created()
            .is_some_and(TalosAccessRequestSpec::is_inspection);
        decision::changes_approval(facts) || inspects && !facts.is_restored()
    }

    fn audit(facts: &Facts) -> Vec<(&'static str, String)> {
        let Some(spec) = facts.spec() else {
            return Vec::new();
        };
        let requester = facts.annotations.get(REQUESTED_BY).cloned();
        vec![
            ("cluster", spec.cluster_ref.name.clone()),
            ("role", spec.role.as_str().to_owned()),
            ("duration", spec.duration.clone()),
            ("approval", common::written(&spec.approval)),
            ("requester", requester.unwrap_or_default()),
        ]
    }
}
