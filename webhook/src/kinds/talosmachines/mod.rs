//! Admission of talosmachines: approval of machines, and immutable fields of approved ones [dedicated-verbs].

mod abandon;
mod deletion;
mod image;
mod in_progress;
mod render;
mod shape;
#[cfg(test)]
mod tests;
mod unique;
mod warning;

use crate::lookups::{ClusterLookup, Found, Lookups, Permission};
use crate::paths::{Paths, paths};
use crate::request::{
    AdmissionKind, Change, DefaultValue, DeletionRule, FieldRule, Rule, WarningRule, warnings,
};
use crate::review::denial::{Denial, FailedLookup};
use crate::rules::common::{cluster_missing, keep_stored_spelling};
use crate::rules::rendered::Sources;
use ichor_core::config::fleet::Verdict;
use ichor_crds::{
    ABANDON, Approval, MachineReclaim, NODE_ROLE, NodeAddress, SystemUuid, TalosMachine,
    TalosMachineSpec, TalosOperation,
};
use serde_json::Value;
use std::sync::OnceLock;
use tokio::try_join;

type Facts = crate::request::Facts<TalosMachine>;
type Snapshot = crate::request::Snapshot<TalosMachine>;

/// The role that grants verb `approve` on machines.
const ROLE: &str = "ichor-approver";
/// Completes `cannot check …`.
const UNDER_WAY: &str = "whether a TalosOperation is under way";
/// The findings for the rules.
#[derive(Default)]
pub(crate) struct Findings {
    cluster: Option<ClusterLookup>,
    /// Machines that may have the same UUID, hostname or address.
    machines: Found<TalosMachine>,
    /// Reclaims that may affect the machine, including finished ones.
    reclaims: Found<MachineReclaim>,
    /// Operations of the cluster, including completed ones.
    operations: Found<TalosOperation>,
    /// Why the caller may not change the installer image.
    image: Option<Denial>,
    /// Whether the namespace is being deleted.
    terminating: bool,
    /// The other objects for rendering the machine.
    sources: Sources,
    /// Set by the rule for its network, for the warning.
    verdict: OnceLock<Verdict>,
}

impl AdmissionKind for TalosMachine {
    const KIND: &'static str = "TalosMachine";
    const PATHS: Paths = paths!("talosmachines");
    const IS_DECLARATION: bool = true;
    type Findings = Findings;

    const FIELDS: &'static [FieldRule<Self>] = &[
        shape::endpoint,
        shape::link,
        shape::addresses,
        shape::labels_and_taints,
        shape::upgrade_hold,
        image::schematic,
        shape::cluster_name,
        shape::complete_when_approved,
        shape::immutable_fields,
        abandon::revocation_requires_annotation,
        abandon::approval_forbids_annotation,
    ];
    const RULES: &'static [Rule<Self>] = &[
        shape::addresses_outside_networks,
        shape::supports_contract,
        render::network,
        in_progress::no_request_in_progress,
        image::needs_update_of_cluster,
    ];
    const DELETION_RULE: Option<DeletionRule<Self>> = Some(deletion::deny_deletion);
    const WARNINGS: &'static [WarningRule<Self>] = warnings![
        warning::fingerprint,
        warning::shared_uuid,
        warning::abandoned,
        warning::installer,
        warning::overlay,
        render::findings,
        cluster_missing,
    ];

    fn permission(facts: &Facts) -> Option<Permission> {
        permission(facts)
    }

    async fn gather(facts: &Facts, lookups: &Lookups<'_>) -> Result<Findings, FailedLookup> {
        if let Change::Delete { old } = &facts.change {
            return deletion::gather(facts, old.as_ref(), lookups).await;
        }
        let Some(spec) = facts.spec() else {
            return Ok(Findings::default());
        };
        let moves = facts.old().is_none_or(|old| {
            old.cluster_ref != spec.cluster_ref || addresses(old) != addresses(spec)
        });
        let cluster = spec.cluster_ref.as_ref();
        let cluster =
            cluster.filter(|_| render::needs_render(facts) || moves || image::changes(facts));
        let (reclaims, operations) = in_progress::selectors(facts);
        let values = Self::compared_values(spec);
        let (cluster, machines, reclaims, operations, image, mut sources) = try_join!(
            lookups.cluster(cluster),
            lookups.list_others(
                "whether another approved machine has the same UUID, hostname or address",
                unique::selectors(facts),
                &values
            ),
            lookups.list("whether a MachineReclaim acts on this machine", reclaims),
            lookups.list(UNDER_WAY, operations),
            image::denial(facts, lookups),
            render::gather(facts, lookups),
        )?;
        if render::lists_all_machines(facts) {
            sources.machines.clone_from(&machines);
        }
        Ok(Findings {
            cluster,
            machines,
            reclaims,
            operations,
            image,
            terminating: false,
            sources,
            verdict: OnceLock::new(),
        })
    }

    fn cluster(findings: &Findings) -> Option<&ClusterLookup> {
        findings.cluster.as_ref()
    }

    fn compared_values(spec: &TalosMachineSpec) -> Vec<(&'static str, String)> {
        unique::values(spec)
    }

    /// Whether the machine becomes approved. A restored machine was approved earlier, perhaps by somebody else.
    fn decides(facts: &Facts) -> bool {
        let is_approved = |spec: &TalosMachineSpec| spec.approval == Approval::Approved;
        facts.spec().is_some_and(is_approved)
            && !facts.old().is_some_and(is_approved)
            && !facts.is_exported
    }

    /// Keeps the stored spelling of a UUID, an address and a MAC address.
    fn defaults(facts: &Facts) -> Vec<DefaultValue> {
        let Some((spec, old)) = facts.change_of_spec() else {
            return Vec::new();
        };
        let (uuid, stored) = (&spec.identity.uuid, &old.identity.uuid);
        let (endpoint, was) = (spec.endpoint.as_deref(), old.endpoint.as_deref());
        let link = interface(spec).zip(interface(old));
        let link = link.filter(|(given, stored)| given.eq_ignore_ascii_case(stored));
        let texts = [
            (
                "/identity/uuid",
                keep_stored_spelling::<SystemUuid>(Some(uuid), Some(stored)),
            ),
            (
                "/endpoint",
                keep_stored_spelling::<NodeAddress>(endpoint, was),
            ),
            (
                "/network/interface",
                link.map(|(_, stored)| Value::from(stored)),
            ),
        ];
        let texts = texts.into_iter();
        texts
            .filter_map(|(path, text)| Some((path, text?)))
            .collect()
    }

    fn audit(facts: &Facts) -> Vec<(&'static str, String)> {
        let spec = match &facts.change {
            Change::Delete { old } => old.as_ref(),
            _ => facts.spec(),
        };
        let mut audit = vec![("abandon", facts.is_annotated(ABANDON).to_string())];
        let Some(spec) = spec else {
            return audit;
        };
        audit.push(("approval", format!("{:?}", spec.approval)));
        let cluster = spec
            .cluster_ref
            .as_ref()
            .map(|cluster| cluster.name.clone());
        let role = spec.role.map(|role| format!("{role:?}").to_lowercase());
        for (key, value) in [
            ("cluster", cluster),
            ("role", role),
            ("endpoint", spec.endpoint.clone()),
            ("fingerprint", spec.maintenance_fingerprint.clone()),
        ] {
            audit.extend(value.map(|value| (key, value)));
        }
        audit
    }
}

/// The changes that require verb `approve` [dedicated-verbs] [pin-maintenance-certificate]. The policy `ichor-approve`
/// enforces the same rules when the webhook is not running:
///
/// 1. `spec.approval` changes to `Approved`, or has this value on create.
/// 2. `spec.approval` changes from `Approved` to another value, after which a reclaim can wipe the machine.
/// 3. A field changes that is a part of what is approved: it decides which machine gets which configuration, or which
///    Pods its Node gets, or a reclaim recognizes the machine by it (`ichor_core::talos::identity`). This includes machines that
///    are not approved yet, because their fields stay when a person or a script approves them.
/// 4. The labels of the object change. They decide which patches and volumes the machine gets.
/// 5. The annotation `ichor.maesh.dev/abandon` changes to `true`.
fn permission(facts: &Facts) -> Option<Permission> {
    let action = if approves(facts) {
        "approve machines"
    } else if revokes_approval(facts) {
        "revoke the approval of machines"
    } else if changes_what_is_approved(facts) {
        "change clusterRef, role, endpoint, hostname, network, install, maintenanceFingerprint, adopted, taints or node-role labels of machines"
    } else if facts.relabels {
        "change metadata.labels of machines"
    } else if facts.annotates(ABANDON) {
        "abandon machines"
    } else {
        return None;
    };
    Some(Permission {
        verb: "approve",
        resource: TalosMachine::RESOURCE,
        name: facts.name.clone(),
        action,
        role: ROLE,
    })
}

/// Whether the request approves the machine.
fn approves(facts: &Facts) -> bool {
    let was = facts.old().is_some_and(is_approved);
    facts.spec().is_some_and(is_approved) && !was
}

/// Whether the request revokes the approval of the machine.
fn revokes_approval(facts: &Facts) -> bool {
    let change = facts.change_of_spec();
    change.is_some_and(|(spec, old)| is_approved(old) && !is_approved(spec))
}

/// Whether the request changes a field that an approval covers.
fn changes_what_is_approved(facts: &Facts) -> bool {
    let Some((spec, old)) = facts.change_of_spec() else {
        return false;
    };
    let [new, old] = [spec, old].map(|spec| {
        let labels = spec.labels.iter();
        let roles: Vec<_> = labels
            .filter(|(key, _)| key.starts_with(NODE_ROLE))
            .collect();
        (
            &spec.cluster_ref,
            spec.role,
            &spec.endpoint,
            &spec.hostname,
            &spec.network,
            &spec.install,
            &spec.maintenance_fingerprint,
            spec.adopted,
            &spec.taints,
            roles,
        )
    });
    new != old
}

fn is_approved(spec: &TalosMachineSpec) -> bool {
    spec.approval == Approval::Approved
}

/// The name of the machine for people: its hostname, if it has one.
fn called<'a>(spec: &'a TalosMachineSpec, name: &'a str) -> &'a str {
    spec.hostname.as_deref().unwrap_or(name)
}

/// The MAC address of the configured link.
fn interface(spec: &TalosMachineSpec) -> Option<&str> {
    spec.network.as_ref()?.interface.as_deref()
}

/// The static addresses of the link, without prefix lengths.
pub(crate) fn link_addresses(spec: &TalosMachineSpec) -> impl Iterator<Item = NodeAddress> {
    let link = spec.network.iter().flat_map(|network| &network.addresses);
    link.filter_map(|address| address.split('/').next()?.parse().ok())
}

/// All addresses of the machine: its endpoint and those of its link.
fn addresses(spec: &TalosMachineSpec) -> Vec<NodeAddress> {
    let endpoint = spec.endpoint.as_deref().and_then(|text| text.parse().ok());
    let mut all: Vec<_> = endpoint.into_iter().chain(link_addresses(spec)).collect();
    all.sort_unstable();
    all.dedup();
    all
}

/// The UUID in both byte orders, because a board may report either.
fn uuids(spec: &TalosMachineSpec) -> Option<[SystemUuid; 2]> {
    let uuid = spec.identity.system_uuid()?;
    Some([uuid, uuid.swapped()])
}
