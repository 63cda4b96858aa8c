//! Table tests of the rules, each with an accepted and a rejected example.

mod consent;
mod gates;
mod malformed;
mod mutation;
mod references;
mod requests;
mod shape;
mod warnings;

use super::*;
use crate::admission::evaluate::{Gathered, Verdict, evaluate};
use crate::request::Change as ChangeOf;
use crate::review::denial::Denial;
use crate::review::object_names::named;
use ichor_crds::{
    LocalReference, REQUESTED_BY, ReclaimInspection, ReclaimPhase, TALOSCONFIG_SECRET_TYPE,
};
use std::sync::Arc;

type Change = ChangeOf<MachineReclaim>;

pub(super) const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";
pub(super) const SWAPPED: &str = "44454c4c-4200-1035-8052-b4c04f463133";
/// UID of the review.
pub(super) const REVIEW: &str = "5f8f6c0e-2d1f-4f0a-9c53-0a5b3d7c9e11";
pub(super) const OTHER_UUID: &str = "9f0c0000-0042-3510-8052-b4c04f463134";

/// A spec with the credentials of cluster `prod`.
pub(super) fn orphan() -> MachineReclaimSpec {
    MachineReclaimSpec {
        address: "10.5.0.7".to_owned(),
        cluster_ref: Some(LocalReference::new("prod")),
        cluster_credentials: Some(true),
        ..MachineReclaimSpec::default()
    }
}

/// A spec with a pasted talosconfig.
pub(super) fn pasted() -> MachineReclaimSpec {
    MachineReclaimSpec {
        address: "10.5.0.7".to_owned(),
        credential_secret_ref: Some(LocalReference::new("pasted")),
        ..MachineReclaimSpec::default()
    }
}

/// `spec` with a change.
pub(super) fn with(
    mut spec: MachineReclaimSpec,
    change: impl FnOnce(&mut MachineReclaimSpec),
) -> MachineReclaimSpec {
    change(&mut spec);
    spec
}

/// `spec` with a confirmed UUID.
pub(super) fn confirmed(spec: MachineReclaimSpec, uuid: &str) -> MachineReclaimSpec {
    with(spec, |spec| spec.confirm_uuid = Some(uuid.to_owned()))
}

/// A status whose inspection found [`UUID`].
pub(super) fn inspected_status() -> MachineReclaimStatus {
    let mut inspection = ReclaimInspection::default();
    inspection.identity.uuid = UUID.to_owned();
    MachineReclaimStatus {
        phase: ReclaimPhase::AwaitingConfirmation,
        inspection: Some(inspection),
        ..MachineReclaimStatus::default()
    }
}

pub(super) fn create(spec: MachineReclaimSpec) -> Change {
    Change::Create { spec }
}

pub(super) fn update(
    old: MachineReclaimSpec,
    status: MachineReclaimStatus,
    spec: MachineReclaimSpec,
) -> Change {
    Change::Spec {
        spec,
        old,
        status: Box::new(status),
    }
}

/// A valid request of alice, with successful lookups.
pub(super) fn snapshot(change: Change) -> Snapshot {
    let by_alice = [(REQUESTED_BY.to_owned(), "alice".to_owned())];
    let facts = Facts {
        caller: "alice".to_owned(),
        review: REVIEW.to_owned(),
        caller_uid: None,
        reviewed_at: "2026-12-01T12:00:00Z".to_owned(),
        requested_at: None,
        namespace: "ichor-system".to_owned(),
        name: "reclaim-x7k2p".to_owned(),
        annotations: by_alice.clone().into(),
        old_annotations: by_alice.into(),
        is_started: false,
        retried: None,
        applied_annotations: std::collections::BTreeSet::new(),
        labels: std::collections::BTreeMap::new(),
        blank_fields: Vec::new(),
        old_blank_fields: Vec::new(),
        origin: None,
        is_adopted: false,
        is_exported: false,
        relabels: false,
        adds_owner: false,
        ichor_namespace: "ichor-system".to_owned(),
        allow_local_addresses: false,
        change,
    };
    let spec = facts.spec();
    let cluster = spec.and_then(|spec| named(spec.cluster_ref.as_ref()));
    let secret = spec.and_then(|spec| named(spec.credential_secret_ref.as_ref()));
    let findings = Findings {
        cluster: cluster.map(found),
        talosconfig: secret.map(|name| Secret {
            name: name.to_owned(),
            content: Some(Some(TALOSCONFIG_SECRET_TYPE.to_owned())),
        }),
        reclaims: Vec::new(),
    };
    Snapshot { facts, findings }
}

/// A found cluster.
pub(super) fn found(name: &str) -> ClusterLookup {
    let cluster = serde_json::from_value(crate::stub::cluster(name)).expect("a cluster");
    ClusterLookup::Found(Arc::new(cluster))
}

/// The result for a caller with the verb.
pub(super) fn verdict(snapshot: Snapshot) -> Verdict {
    let Snapshot { facts, findings } = snapshot;
    let gathered = Gathered {
        permission: Ok(()),
        owner: Ok(()),
        findings: Some(Ok(findings)),
    };
    evaluate(facts, gathered).1
}

/// The field errors of a request; empty if it is allowed.
pub(super) fn field_errors(snapshot: Snapshot) -> Vec<String> {
    match verdict(snapshot).outcome {
        Ok(_) => Vec::new(),
        Err(Denial::Invalid(errors)) => errors.iter().map(ToString::to_string).collect(),
        Err(other) => panic!("no field errors but {other:?}"),
    }
}

/// Asserts that there are as many errors as `want`s, and that each error contains its text.
pub(super) fn assert_errors(snapshot: Snapshot, want: &[&str]) {
    let errors = field_errors(snapshot);
    let all = errors.len() == want.len()
        && errors
            .iter()
            .zip(want)
            .all(|(error, want)| error.contains(want));
    assert!(all, "{errors:#?}\ninstead of {want:#?}");
}
