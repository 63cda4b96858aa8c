//! Admission of talosconfigpatches [patches-keep-trust]. A patch gives root access to the node; RBAC controls who may
//! write one.

mod containers;
mod ignored;
mod installer;
mod render;
mod roles;
mod secret;
#[cfg(test)]
mod tests;
pub(crate) mod trial;

use crate::lookups::{ClusterLookup, Lookups};
use crate::paths::{Paths, paths};
use crate::ports::Selector;
use crate::request::{AdmissionKind, FieldRule, Rule, WarningRule, warnings};
use crate::review::denial::FailedLookup;
use crate::review::field::FieldError;
use crate::review::object_names::validate_reference;
use crate::rules::blank;
use crate::rules::common::{self, cluster_missing, immutable_cluster};
use crate::rules::rendered::{self, LOOKUP_SUBJECT, Sources};
use crate::rules::target::labels;
use ichor_core::config::fleet::{BlockVerdicts, Verdict, may_delete};
use ichor_core::git::source::Replacement;
use ichor_core::machines::patches::hostnames;
use ichor_crds::{LocalReference, MachineTarget, TalosConfigPatch, TalosConfigPatchSpec};
use ichor_machineconfig::CONTRACTS;
use std::sync::{Arc, OnceLock};
use tokio::try_join;

type Facts = crate::request::Facts<TalosConfigPatch>;
type Snapshot = crate::request::Snapshot<TalosConfigPatch>;

/// The findings for the rules.
#[derive(Default)]
pub(crate) struct Findings {
    cluster: Option<ClusterLookup>,
    source: secret::Source,
    sources: Sources,
    block_verdicts: Option<Arc<BlockVerdicts>>,
    /// Whether the caller may read the secrets bundle. Only asked if the patch mentions access to the Talos API, or a container.
    may_read_bundle: bool,
    /// Set by the rule, for the warnings.
    verdict: OnceLock<Verdict>,
    notes: OnceLock<trial::Notes>,
}

impl AdmissionKind for TalosConfigPatch {
    const KIND: &'static str = "TalosConfigPatch";
    const PATHS: Paths = paths!("talosconfigpatches");
    const IS_DECLARATION: bool = true;
    /// A patch is tested on whole configurations.
    const IS_SLOW: bool = true;
    const REPLACEMENTS: &'static [Replacement] = &[
        Replacement {
            added: "secretRef",
            replaced: "patch",
        },
        Replacement {
            added: "patch",
            replaced: "secretRef",
        },
    ];
    type Findings = Findings;

    const FIELDS: &'static [FieldRule<Self>] = &[references, contract, target, blank::target];
    const RULES: &'static [Rule<Self>] = &[secret::readable, containers::api_access, render::patch];
    const WARNINGS: &'static [WarningRule<Self>] = warnings![
        existing_cluster,
        blank::wide_target,
        secret::missing,
        trial::waits_for_contract,
        trial::still_broken,
        trial::api_access,
        trial::worker_taint,
        trial::kubelet_taints,
        render::empty_item,
        render::findings,
        installer::installer,
        ignored::value,
        ignored::schematic,
        cluster_missing,
    ];

    async fn gather(facts: &Facts, lookups: &Lookups<'_>) -> Result<Self::Findings, FailedLookup> {
        let Some(spec) = facts.spec() else {
            return Ok(Findings::default());
        };
        let source = secret::Source::read(facts, lookups).await?;
        let spec = source.spec(facts).unwrap_or(spec);
        let patches = async {
            // A cache may not have a patch yet that sets the deleted value, or the same host name.
            if hostnames::may_assign(spec) || may_delete(&spec.patch) {
                lookups.list(LOOKUP_SUBJECT, vec![Selector::All]).await
            } else {
                lookups
                    .list_others(LOOKUP_SUBJECT, vec![Selector::All], &[])
                    .await
            }
        };
        let (cluster, machines, patches, storages) = try_join!(
            lookups.cluster(Some(&spec.cluster_ref)),
            rendered::list_machines(lookups, Some(&spec.cluster_ref)),
            patches,
            lookups.list_others(LOOKUP_SUBJECT, vec![Selector::All], &[]),
        )?;
        // Before the cluster exists, any Secret may become its bundle.
        let found = cluster.as_ref().and_then(ClusterLookup::found);
        let bundle = found.map_or("", |it| &it.spec.secrets_bundle_ref.name);
        let grants_access = ["TalosAPIAccess", containers::KIND]
            .iter()
            .any(|word| spec.patch.contains(word));
        let may_read_bundle = grants_access && lookups.may_get_secret(bundle).await?;
        Ok(Findings {
            cluster,
            source,
            may_read_bundle,
            block_verdicts: lookups.block_verdicts(),
            sources: Sources {
                machines,
                patches,
                storages,
            },
            verdict: OnceLock::new(),
            notes: OnceLock::new(),
        })
    }

    fn target(spec: &TalosConfigPatchSpec) -> Option<&MachineTarget> {
        spec.target.as_ref()
    }

    fn cluster(findings: &Findings) -> Option<&ClusterLookup> {
        findings.cluster.as_ref()
    }

    async fn has_original(facts: &Facts, lookups: &Lookups<'_>) -> Result<bool, FailedLookup> {
        crate::rules::copies::has_original(facts, lookups).await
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
            match &spec.secret_ref {
                Some(secret) => ("secret", secret.name.clone()),
                None => ("bytes", spec.patch.len().to_string()),
            },
        ]
    }
}

/// Warns that a patch has no effect unless Ichor has created or adopted the cluster.
fn existing_cluster(snapshot: &Snapshot) -> Option<String> {
    snapshot.facts.spec()?;
    let cluster = snapshot
        .findings
        .cluster
        .as_ref()
        .and_then(ClusterLookup::found)?;
    (!cluster.is_managed()).then(|| "a TalosConfigPatch has no effect in an existing cluster: it changes machines only if their TalosCluster has bootstrap: true or manage: true".to_owned())
}

fn references(facts: &Facts) -> Vec<FieldError> {
    let secret = facts.spec().and_then(|spec| spec.secret_ref.as_ref());
    let secret = secret.map(|it| LocalReference::new(&it.name));
    let mut errors = immutable_cluster(facts, |spec| &spec.cluster_ref);
    errors.extend(validate_reference("spec.secretRef.name", secret.as_ref()));
    errors
}

fn contract(facts: &Facts) -> Vec<FieldError> {
    let named = facts.spec().and_then(|spec| spec.contract.as_ref());
    let unknown = named.filter(|it| !CONTRACTS.contains(&it.as_str()));
    let why = format!("Ichor supports the contracts {}", CONTRACTS.join(", "));
    let error = unknown.map(|it| FieldError::invalid("spec.contract", it, why));
    error.into_iter().collect()
}

/// The field of errors about the text of a patch.
fn text_field(spec: &TalosConfigPatchSpec) -> &'static str {
    if spec.secret_ref.is_some() {
        "spec.secretRef"
    } else {
        "spec.patch"
    }
}

fn target(facts: &Facts) -> Vec<FieldError> {
    labels(facts.spec().and_then(|spec| spec.target.as_ref()))
}
