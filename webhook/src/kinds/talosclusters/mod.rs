//! Admission of talosclusters.

mod bundle;
mod cilium;
mod deletion;
mod discovery;
mod endpoint;
pub(crate) mod networks;
mod power;
mod rollouts;
mod shape;
mod shared_secrets;
#[cfg(test)]
mod tests;
mod upgrade;
mod warning;

pub use shared_secrets::{ClusterSecrets, SharedSecrets};

use crate::lookups::{Found, Lookups, Permission, Secret};
use crate::paths::{Paths, paths};
use crate::ports::{BundleLookup, Selector};
use crate::request::{
    AdmissionKind, Change, DefaultValue, DeletionRule, FieldRule, Rule, WarningRule, warnings,
};
use crate::review::denial::FailedLookup;
use crate::rules::applied_annotations;
use crate::rules::blank;
use crate::rules::versions::{Minor, NEWEST_TALOS};
use ichor_certs::bundle::ValueError;
use ichor_crds::{
    ABANDON, ADOPTED, RETRY, TalosCluster, TalosClusterSpec, TalosConfigPatch, TalosMachine,
};
use serde_json::Value;
use std::collections::HashMap;
use tokio::join;

type Facts = crate::request::Facts<TalosCluster>;
type Snapshot = crate::request::Snapshot<TalosCluster>;

/// The findings for the rules.
#[derive(Default)]
pub(crate) struct Findings {
    /// The secrets bundle of a new cluster.
    bundle: Option<Secret<BundleLookup>>,
    /// Why no machine may be installed with this bundle.
    bundle_defect: Option<ValueError>,
    /// All clusters, to compare a new one with.
    clusters: Found<TalosCluster>,
    /// The cluster IDs by cluster name.
    cluster_ids: HashMap<String, String>,
    /// The machines of the cluster.
    machines: Found<TalosMachine>,
    /// Patches that a new contract may invalidate. They only cause a warning, so a failed lookup does not deny the
    /// request.
    patches: Option<Result<Found<TalosConfigPatch>, FailedLookup>>,
    /// Whether the namespace is being deleted.
    terminating: bool,
    /// Whether the request needs the right to write patches, and the caller lacks it.
    lacks_patch_permission: bool,
}

impl AdmissionKind for TalosCluster {
    const KIND: &'static str = "TalosCluster";
    const PATHS: Paths = paths!("talosclusters");
    const IS_DECLARATION: bool = true;
    type Findings = Findings;

    const FIELDS: &'static [FieldRule<Self>] = &[
        shape::secret_name,
        endpoint::endpoint,
        shape::versions,
        shape::contract,
        shape::etcd_partition,
        shape::schematic,
        discovery::addresses,
        discovery::networks,
        networks::networks,
        networks::fit_contract,
        networks::endpoint_outside_networks,
        rollouts::windows,
        rollouts::health_checks,
        cilium::fields,
        power::ups,
        applied_annotations::of_cluster,
    ];
    const RULES: &'static [Rule<Self>] = &[
        upgrade::one_minor_at_a_time,
        shape::machines_support_contract,
        shape::keeps_authentication,
        shape::immutable_networks,
        networks::machines_outside_networks,
        bundle::caller_may_read,
        bundle::is_valid,
        bundle::is_not_shared,
        cilium::caller_may_patch,
    ];
    const DELETION_RULE: Option<DeletionRule<Self>> = Some(deletion::deny_deletion);
    const WARNINGS: &'static [WarningRule<Self>] = warnings![
        warning::contract,
        warning::unaccepted_endpoint,
        warning::misspelt_acceptance,
        warning::patches,
        blank::blank_protection,
        warning::abandoned,
        warning::retry,
        warning::discover_now,
        bundle::missing,
        bundle::malformed,
        warning::installer,
        warning::overlays,
        endpoint::default_port,
        networks::unfit_for_next_contract,
        upgrade::not_upgraded,
    ];

    /// The annotation `ichor.maesh.dev/abandon` allows the deletion of a cluster with machines, which are then
    /// unmanaged, and `ichor.maesh.dev/retry` sends another Bootstrap. `spec.accept` lets risky changes through
    /// [accept-risky-changes], and `spec.manage` lets Ichor change machines that it only watched. `spec.powerCut` lets a server switch
    /// the cluster off. Therefore they require the verb. The policy `ichor-abandon` enforces the same rule when the webhook is not running.
    fn permission(facts: &Facts) -> Option<Permission> {
        let actions = [
            (facts.annotates(ABANDON), "abandon clusters"),
            (facts.annotates(RETRY), "retry the Bootstrap of clusters"),
            (accepts(facts), "accept changes of clusters"),
            (takes_over(facts), "let Ichor manage clusters"),
            (
                power::is_added_or_changed(facts),
                "let a UPS shut clusters down",
            ),
        ];
        let mut actions = actions.into_iter();
        let (_, action) = actions.find(|(is_requested, _)| *is_requested)?;
        Some(Permission {
            verb: "approve",
            resource: Self::RESOURCE,
            name: facts.name.clone(),
            action,
            role: "ichor-admin",
        })
    }

    async fn gather(facts: &Facts, lookups: &Lookups<'_>) -> Result<Findings, FailedLookup> {
        if let Change::Delete { .. } = &facts.change {
            return deletion::gather(facts, lookups).await;
        }
        // The bundle is immutable, so it is validated on create only.
        let findings = async {
            match facts.created() {
                Some(spec) => bundle::gather(spec, lookups).await,
                None => Ok(Findings::default()),
            }
        };
        let machines = async {
            let changes = upgrade::needs_machines(facts)
                || shape::raised_contract(facts).is_some()
                || warning::changes_image(facts);
            if changes && !is_corrected(facts) {
                machines(facts, lookups).await
            } else {
                Ok(Vec::new())
            }
        };
        let patches = async {
            warning::new_contract(facts)?;
            // Patches are filtered by cluster later, because clusterRef is not a selectable field.
            let all = vec![Selector::All];
            let patches: Result<Found<_>, _> =
                lookups.list("the stored TalosConfigPatches", all).await;
            if patches.as_ref().is_ok_and(|patches| !patches.is_empty()) {
                lookups.expect_slow_rules();
            }
            Some(patches)
        };
        let (findings, machines, patches) = join!(findings, machines, patches);
        Ok(Findings {
            machines: machines?,
            lacks_patch_permission: cilium::needs_patch_permission(facts)
                && !lookups.may_create("talosconfigpatches").await?,
            patches,
            ..findings?
        })
    }

    /// Sets `versionContract` from `talosVersion` on create. Afterwards it changes only when a person edits it:
    /// upgrading Talos must not change the rendered configuration [contract-changes-by-hand].
    fn defaults(facts: &Facts) -> Vec<DefaultValue> {
        let Some(spec) = facts.spec().filter(|spec| spec.version_contract.is_none()) else {
            return Vec::new();
        };
        // A file without the field does not remove it. An object stored without the field gets the contract that it was
        // rendered with.
        let contract = match facts.old() {
            Some(old) => old
                .version_contract
                .clone()
                .or_else(|| contract(&old.talos_version)),
            None => contract(&spec.talos_version),
        };
        let contract = contract.map(|text| ("/versionContract", Value::String(text)));
        contract.into_iter().collect()
    }

    async fn has_original(facts: &Facts, lookups: &Lookups<'_>) -> Result<bool, FailedLookup> {
        crate::rules::copies::has_original(facts, lookups).await
    }

    fn audit(facts: &Facts) -> Vec<(&'static str, String)> {
        let mut audit = vec![("abandon", facts.is_annotated(ABANDON).to_string())];
        if let Some(spec) = facts.spec() {
            audit.push(("bundle", spec.secrets_bundle_ref.name.clone()));
            audit.push(("talos-version", spec.talos_version.clone()));
            audit.push(("kubernetes-version", spec.kubernetes_version.clone()));
            audit.extend(
                spec.version_contract
                    .clone()
                    .map(|text| ("version-contract", text)),
            );
            audit.extend(
                spec.install_image
                    .clone()
                    .map(|image| ("install-image", image)),
            );
        }
        audit
    }
}

/// Whether `spec.accept` is set to a new list that is not empty.
fn accepts(facts: &Facts) -> bool {
    let new = facts.spec().map(|spec| &spec.accept);
    new.is_some_and(|new| !new.is_empty()) && new != facts.old().map(|spec| &spec.accept)
}

/// Whether `spec.manage` is switched on.
fn takes_over(facts: &Facts) -> bool {
    facts.spec().is_some_and(|spec| spec.manage) && !facts.old().is_some_and(|old| old.manage)
}

/// Whether an adoption corrects the spec of a cluster that Ichor only watches. Nobody had to keep that spec up to date.
fn is_corrected(facts: &Facts) -> bool {
    facts.labels.contains_key(ADOPTED) && !facts.old().is_some_and(TalosClusterSpec::is_managed)
}

/// The machines of the cluster. They may have been created before it [declare-in-any-order].
async fn machines(
    facts: &Facts,
    lookups: &Lookups<'_>,
) -> Result<Found<TalosMachine>, FailedLookup> {
    if facts.name.is_empty() {
        return Ok(Vec::new()); // no machine can refer to it yet [expect-empty-names]
    }
    let its = Selector::Field("spec.clusterRef.name", facts.name.clone());
    lookups
        .list("which machines the cluster has", vec![its])
        .await
}

/// The newest contract that a version supports.
fn contract(version: &str) -> Option<String> {
    Minor::of(version).map(|minor| minor.min(NEWEST_TALOS).to_string())
}
