//! Admission of machinereclaims (record 0136).

mod rules;
#[cfg(test)]
mod tests;

use crate::lookups::{ClusterLookup, Found, Lookups, Permission, Secret};
use crate::paths::{Paths, paths};
use crate::ports::Selector;
use crate::request::{AdmissionKind, Change, DefaultValue, FieldRule, Rule, WarningRule, warnings};
use crate::review::denial::FailedLookup;
use crate::rules::common::{cluster_exists, keep_stored_spelling};
use crate::rules::copies;
use ichor_crds::{
    MachineReclaim, MachineReclaimSpec, MachineReclaimStatus, NodeAddress, SystemUuid,
};
pub(crate) use rules::conflict::is_unfinished;
use rules::{conflict, consent, immutable, shape, talosconfig, warning};
use tokio::try_join;

type Facts = crate::request::Facts<MachineReclaim>;
type Snapshot = crate::request::Snapshot<MachineReclaim>;

/// The findings for the rules.
#[derive(Default)]
pub(crate) struct Findings {
    cluster: Option<ClusterLookup>,
    /// The Secret with the talosconfig, and its type.
    talosconfig: Option<Secret<Option<String>>>,
    /// Reclaims that may affect the same machine, including finished ones.
    reclaims: Found<MachineReclaim>,
}

impl AdmissionKind for MachineReclaim {
    const KIND: &'static str = "MachineReclaim";
    const PATHS: Paths = paths!("machinereclaims");
    const IS_ACTION: bool = true;
    type Findings = Findings;

    const FIELDS: &'static [FieldRule<Self>] = &[
        shape::address,
        shape::one_credential,
        shape::reference_names,
        shape::confirm_uuid,
        immutable::address,
        immutable::cluster_ref,
        immutable::cluster_credentials,
        immutable::credential_secret_ref,
        consent::follows_inspection,
        consent::fixed_after_inspection,
    ];
    const RULES: &'static [Rule<Self>] = &[
        cluster_exists,
        talosconfig::caller_may_read,
        conflict::one_reclaim_per_machine,
    ];
    const WARNINGS: &'static [WarningRule<Self>] = warnings![
        warning::force,
        warning::confirm_cluster_name,
        warning::force_ungraceful,
        warning::confirm_uuid,
        warning::ended,
        copies::copied,
    ];

    fn permission(facts: &Facts) -> Option<Permission> {
        facts.spec().map(|_| Permission {
            verb: "reclaim",
            resource: Self::RESOURCE,
            name: facts.name.clone(),
            action: "reclaim machines",
            role: "ichor-operator",
        })
    }

    /// A change of metadata requires no lookups: a finalizer must be removable after the referenced objects are deleted
    /// [let-finalizers-go].
    async fn gather(facts: &Facts, lookups: &Lookups<'_>) -> Result<Findings, FailedLookup> {
        let Some(spec) = facts.spec() else {
            return Ok(Findings::default());
        };
        let others = "whether another MachineReclaim acts on this machine";
        let (cluster, talosconfig, reclaims) = try_join!(
            lookups.cluster(spec.cluster_ref.as_ref()),
            lookups.secret_type(spec.credential_secret_ref.as_ref()),
            lookups.list(others, same_machine(facts))
        )?;
        Ok(Findings {
            cluster,
            talosconfig,
            reclaims,
        })
    }

    fn cluster(findings: &Findings) -> Option<&ClusterLookup> {
        findings.cluster.as_ref()
    }

    /// Whether the request sets or changes a confirmation or a force flag.
    fn is_consent(facts: &Facts) -> bool {
        let empty = MachineReclaimSpec::default();
        let old = facts.old().unwrap_or(&empty);
        facts.spec().is_some_and(|spec| {
            spec.confirm_uuid != old.confirm_uuid
                || spec.force != old.force
                || spec.confirm_cluster_name != old.confirm_cluster_name
                || spec.force_ungraceful != old.force_ungraceful
        })
    }

    /// Whether the request confirms the wipe with the right UUID, or adds the name of the cluster to that.
    fn decides(facts: &Facts) -> bool {
        let Change::Spec { spec, old, status } = &facts.change else {
            return false;
        };
        let confirms =
            typed(spec) != typed(old) || spec.confirm_cluster_name != old.confirm_cluster_name;
        confirms && matched(spec, status)
    }

    /// Keeps the stored spelling of an address and a UUID.
    fn defaults(facts: &Facts) -> Vec<DefaultValue> {
        let Some((spec, old)) = facts.change_of_spec() else {
            return Vec::new();
        };
        let (address, stored) = (Some(spec.address.as_str()), Some(old.address.as_str()));
        let (uuid, typed) = (spec.confirm_uuid.as_deref(), old.confirm_uuid.as_deref());
        let texts = [
            (
                "/address",
                keep_stored_spelling::<NodeAddress>(address, stored),
            ),
            (
                "/confirmUUID",
                keep_stored_spelling::<SystemUuid>(uuid, typed),
            ),
        ];
        let texts = texts.into_iter();
        texts
            .filter_map(|(path, text)| Some((path, text?)))
            .collect()
    }

    fn audit(facts: &Facts) -> Vec<(&'static str, String)> {
        let Some(spec) = facts.spec() else {
            return Vec::new();
        };
        let source = match &spec.credential_secret_ref {
            Some(secret) => format!("secret {}", secret.name),
            None if spec.cluster_credentials == Some(true) => "cluster".to_owned(),
            None => "none".to_owned(),
        };
        let flag = |value: Option<bool>| value.unwrap_or(false).to_string();
        let mut audit = vec![
            ("address", spec.address.clone()),
            ("credential-source", source),
            ("force", flag(spec.force)),
            ("force-ungraceful", flag(spec.force_ungraceful)),
        ];
        let cluster = spec.cluster_ref.as_ref();
        audit.extend(cluster.map(|cluster| ("cluster", cluster.name.clone())));
        let uuid = typed(spec).map(|uuid| uuid.to_string());
        let uuid = uuid.or_else(|| spec.confirm_uuid.clone());
        audit.extend(uuid.map(|uuid| ("confirmed-uuid", uuid)));
        audit
    }
}

/// Selects the reclaims that may conflict: on create those with the same address, on confirmation those with the same
/// confirmed UUID. Reclaims stored in an unsupported spelling are not found here; the controller's mark prevents
/// conflicts with them [one-actor-per-machine].
fn same_machine(facts: &Facts) -> Vec<Selector> {
    match &facts.change {
        Change::Create { spec } => {
            let address = spec.address.parse::<NodeAddress>().ok();
            address
                .map(|address| Selector::Field("spec.address", address.to_string()))
                .into_iter()
                .collect()
        }
        Change::Spec { spec, old, .. } if spec.confirm_uuid != old.confirm_uuid => {
            typed(spec).into_iter().flat_map(of_board).collect()
        }
        _ => Vec::new(),
    }
}

/// Selects the reclaims whose confirmed UUID belongs to the same board, in either byte order.
pub(crate) fn of_board(uuid: SystemUuid) -> impl Iterator<Item = Selector> {
    let texts = [uuid, uuid.swapped()].into_iter().flat_map(spellings);
    texts.map(|text| Selector::Field("spec.confirmUUID", text))
}

/// The accepted spellings of a UUID: lower case, as Ichor shows it, and upper case, as many boards print it.
fn spellings(uuid: SystemUuid) -> [String; 2] {
    let text = uuid.to_string();
    [text.to_uppercase(), text]
}

/// The confirmed UUID, if it is valid.
fn typed(spec: &MachineReclaimSpec) -> Option<SystemUuid> {
    spec.confirm_uuid.as_deref()?.parse().ok()
}

/// The UUID that the inspection found.
fn inspected(status: &MachineReclaimStatus) -> Option<SystemUuid> {
    status.inspection.as_ref()?.identity.system_uuid()
}

/// Whether the wipe is confirmed: the confirmed UUID matches the inspected one, or a reset is recorded, which requires
/// a confirmation.
pub(crate) fn matched(spec: &MachineReclaimSpec, status: &MachineReclaimStatus) -> bool {
    status.reset.is_some() || typed(spec).is_some_and(|uuid| inspected(status) == Some(uuid))
}
