//! Fields that cannot be set, cleared or changed after creation, even while the object is being deleted (record 0136)
//! [immutable-until-gone].

use crate::kinds::machinereclaims::Facts;
use crate::review::field::FieldError;
use ichor_crds::{LocalReference, MachineReclaimSpec};

const AGAIN: &str = "create another MachineReclaim";

/// `address` is immutable.
pub(crate) fn address(facts: &Facts) -> Vec<FieldError> {
    compared(facts, |spec, old| {
        (spec.address != old.address).then(|| {
            let why = format!(
                "cannot change from {:?} after creation; {AGAIN}",
                old.address
            );
            FieldError::invalid("spec.address", &spec.address, why)
        })
    })
}

/// `clusterRef` is immutable.
pub(crate) fn cluster_ref(facts: &Facts) -> Vec<FieldError> {
    compared(facts, |spec, old| {
        let (now, was) = (spec.cluster_ref.as_ref(), old.cluster_ref.as_ref());
        reference("spec.clusterRef", now, was)
    })
}

/// `credentialSecretRef` is immutable.
pub(crate) fn credential_secret_ref(facts: &Facts) -> Vec<FieldError> {
    compared(facts, |spec, old| {
        let (now, was) = (
            spec.credential_secret_ref.as_ref(),
            old.credential_secret_ref.as_ref(),
        );
        reference("spec.credentialSecretRef", now, was)
    })
}

/// `clusterCredentials` is immutable.
pub(crate) fn cluster_credentials(facts: &Facts) -> Vec<FieldError> {
    compared(facts, |spec, old| {
        (spec.cluster_credentials != old.cluster_credentials).then(|| {
            FieldError::forbidden(
                "spec.clusterCredentials",
                format!("cannot be set, cleared or changed after creation; {AGAIN}"),
            )
        })
    })
}

/// Describes the change of a reference.
fn reference(
    path: &'static str,
    now: Option<&LocalReference>,
    was: Option<&LocalReference>,
) -> Option<FieldError> {
    let what = match (now, was) {
        (now, was) if now == was => return None,
        (Some(now), None) => format!("cannot be set to {:?}", now.name),
        (None, Some(_)) => "cannot be cleared".to_owned(),
        (Some(now), Some(was)) => format!("cannot change from {:?} to {:?}", was.name, now.name),
        (None, None) => return None,
    };
    Some(FieldError::forbidden(
        path,
        format!("{what} after creation; {AGAIN}"),
    ))
}

fn compared(
    facts: &Facts,
    rule: impl Fn(&MachineReclaimSpec, &MachineReclaimSpec) -> Option<FieldError>,
) -> Vec<FieldError> {
    let changed = facts.change_of_spec();
    changed
        .and_then(|(spec, old)| rule(spec, old))
        .into_iter()
        .collect()
}
