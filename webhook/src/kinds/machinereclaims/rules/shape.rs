//! Validates the fields of the spec. CEL rules in the CRD check most of them too, and also apply without the webhook;
//! the messages here include the remedy.

use crate::kinds::machinereclaims::{Facts, spellings};
use crate::review::field::FieldError;
use crate::review::object_names::validate_reference;
use crate::rules::common::{canonical_address, node_address};
use ichor_crds::SystemUuid;

/// Requires the IP address of one machine. Loopback and link-local addresses require `--allow-local-addresses`
/// [no-local-addresses]. The address cannot change, so it is checked on create only.
pub(crate) fn address(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.created() else {
        return Vec::new();
    };
    let (path, address) = ("spec.address", &spec.address);
    let wrong = node_address(facts, path, address);
    wrong
        .or_else(|| canonical_address(path, address))
        .into_iter()
        .collect()
}

/// Requires exactly one of `credentialSecretRef` and `clusterCredentials: true` with `clusterRef` (record 0136).
pub(crate) fn one_credential(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let cluster = spec.cluster_credentials == Some(true);
    let mut errors = Vec::new();
    match (spec.credential_secret_ref.is_some(), cluster) {
        (true, true) => errors.push(FieldError::forbidden(
            "spec.credentialSecretRef",
            "may not be set together with clusterCredentials: true; set exactly one of them",
        )),
        (false, false) => errors.push(FieldError::required(
            "spec.credentialSecretRef",
            "set either credentialSecretRef, or clusterCredentials: true with clusterRef",
        )),
        _ => {}
    }
    if cluster && spec.cluster_ref.is_none() {
        errors.push(FieldError::required(
            "spec.clusterRef",
            "clusterCredentials: true requires the cluster whose credentials are used",
        ));
    }
    errors
}

/// Rejects invalid names before they are looked up.
pub(crate) fn reference_names(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let cluster = validate_reference("spec.clusterRef.name", spec.cluster_ref.as_ref());
    let secret = spec.credential_secret_ref.as_ref();
    let secret = validate_reference("spec.credentialSecretRef.name", secret);
    cluster.into_iter().chain(secret).collect()
}

/// Requires a UUID in lower or upper case, so that other requests can find it. The controller checks whether it matches
/// the machine (condition `UUIDMismatch`) [wrong-uuid-can-be-corrected].
pub(crate) fn confirm_uuid(facts: &Facts) -> Vec<FieldError> {
    let typed = facts
        .change_of_spec()
        .and_then(|(spec, _)| spec.confirm_uuid.as_ref());
    let error = typed.and_then(|text| {
        let why = match text.parse::<SystemUuid>() {
            Err(_) => "is not a UUID; set it to status.inspection.identity.uuid, such as 4c4c4544-0042-3510-8052-b4c04f463133".to_owned(),
            Ok(uuid) if !spellings(uuid).contains(text) => format!("write this UUID as {uuid}"),
            Ok(_) => return None,
        };
        Some(FieldError::invalid("spec.confirmUUID", text, why))
    });
    error.into_iter().collect()
}
