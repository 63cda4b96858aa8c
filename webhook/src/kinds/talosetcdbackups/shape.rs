//! Validates the other fields of a backup.

use crate::review::field::FieldError;
use crate::review::object_names::validate_reference;
use crate::rules::common::{
    caller_may_read_secret, immutable_cluster, missing_secret_warning, no_credentials_in_url,
};
use crate::rules::endpoint::dial_error;
use ichor_core::common::time::parse_duration;
use ichor_core::common::warning::Warning;
use ichor_crds::{BACKUP_NOW, S3_KEYS, TalosEtcdBackup, TalosEtcdBackupSpec};

type Facts = crate::request::Facts<TalosEtcdBackup>;
type Snapshot = crate::request::Snapshot<TalosEtcdBackup>;

const CREDENTIALS: &str = "spec.destination.s3.credentialsSecretRef.name";

pub(super) fn references(facts: &Facts) -> Vec<FieldError> {
    let mut errors = immutable_cluster(facts, |spec| &spec.cluster_ref);
    let s3 = facts.spec().and_then(|spec| spec.destination.s3.as_ref());
    let secret = s3.map(|s3| &s3.credentials_secret_ref);
    errors.extend(validate_reference(CREDENTIALS, secret));
    errors
}

/// Requires that retention keeps at least one snapshot.
pub(super) fn retention(facts: &Facts) -> Vec<FieldError> {
    let retention = facts.spec().and_then(|spec| spec.retention.as_ref());
    let Some(retention) = retention else {
        return Vec::new();
    };
    let mut errors = Vec::new();
    if retention.count.is_none() && retention.max_age.is_none() {
        let why = "requires count, maxAge or both; remove it to keep every snapshot";
        errors.push(FieldError::required("spec.retention", why));
    }
    if let Some(count) = retention.count.filter(|count| *count < 1) {
        let why = "must be at least 1";
        errors.push(FieldError::invalid(
            "spec.retention.count",
            &count.to_string(),
            why,
        ));
    }
    if let Some(age) = &retention.max_age
        && !parse_duration(age).is_ok_and(|age| age.as_secs() >= 3600)
    {
        let why =
            "must be a duration from 1h to 87600h in days, hours, minutes and seconds, such as 30d";
        errors.push(FieldError::invalid("spec.retention.maxAge", age, why));
    }
    errors
}

/// Requires exactly one destination. It must not be the controller's own host or link, and snapshots must be encrypted
/// in transit or at rest.
pub(super) fn destination(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let destination = &spec.destination;
    let mut errors = Vec::new();
    if destination.s3.is_some() == destination.volume.is_some() {
        let why = "exactly one of s3 and volume is required";
        errors.push(FieldError::required("spec.destination", why));
    }
    let Some(s3) = &destination.s3 else {
        return errors;
    };
    let path = "spec.destination.s3.endpoint";
    if let Some(error) = no_credentials_in_url(path, &s3.endpoint) {
        errors.push(error);
        return errors;
    }
    let old = facts.old().and_then(|old| old.destination.s3.as_ref());
    if old.is_none_or(|old| old.endpoint != s3.endpoint) {
        let why = dial_error(&s3.endpoint, facts.allow_local_addresses);
        errors.extend(why.map(|why| FieldError::invalid(path, &s3.endpoint, why)));
    }
    if !s3.endpoint.starts_with("https://") && spec.encryption.is_none() {
        let why =
            "without https requires encryption: a snapshot contains every Secret of the cluster";
        errors.push(FieldError::invalid(path, &s3.endpoint, why));
    }
    errors
}

/// Requires recipients or `noEncryption`. A stored or restored backup may lack both
/// [old-defects-may-stay].
pub(super) fn encryption(facts: &Facts) -> Vec<FieldError> {
    let is_added = match facts.old() {
        Some(old) => old.encryption.is_some(),
        None => !facts.is_exported,
    };
    if !is_added || !facts.spec().is_some_and(is_unencrypted_by_omission) {
        return Vec::new();
    }
    let why = "a snapshot contains every Secret of the cluster, and the secrets bundle is stored only with an encrypted one; set spec.encryption.recipients to the output of age-keygen -y KEY, or decline with spec.noEncryption: true";
    vec![FieldError::required("spec.encryption", why)]
}

fn is_unencrypted_by_omission(spec: &TalosEtcdBackupSpec) -> bool {
    spec.encryption.is_none() && spec.no_encryption != Some(true)
}

/// Requires verb `get` on the Secret (confused deputy).
pub(super) fn credentials(snapshot: &Snapshot) -> Vec<FieldError> {
    let secret = snapshot.findings.credentials.as_ref();
    let error = caller_may_read_secret(&snapshot.facts, CREDENTIALS, secret);
    error.into_iter().collect()
}

/// A snapshot holds every Secret of the cluster, so only somebody who may read its bundle chooses the destination and the recipients.
pub(super) fn bundle(snapshot: &Snapshot) -> Vec<FieldError> {
    let error = snapshot.findings.forbidden_bundle.as_deref().map(|name| {
        let secret = if name.is_empty() { "every Secret, because the cluster does not exist yet".to_owned() } else { format!("Secret {name:?}") };
        let why = format!(
            "a snapshot contains the secrets of its cluster, so user {:?} may choose the destination and the recipients only with verb \"get\" on {secret}",
            snapshot.facts.caller
        );
        FieldError::forbidden("spec.destination", why)
    });
    error.into_iter().collect()
}

/// Warns about a backup that is declared before its Secret.
pub(super) fn credentials_missing(snapshot: &Snapshot) -> Option<Warning> {
    let secret = snapshot.findings.credentials.as_ref()?;
    let missing = secret.content.as_ref()?.is_none();
    let keys = format!("the keys {}", S3_KEYS.join(" and "));
    missing.then(|| missing_secret_warning(CREDENTIALS, &secret.name, &keys))
}

/// Warns about a stored or restored backup that neither has nor declines encryption.
pub(super) fn unencrypted(snapshot: &Snapshot) -> Option<String> {
    let spec = snapshot.facts.spec()?;
    is_unencrypted_by_omission(spec).then(|| {
        "spec.encryption is not set: anyone who can read the destination can read every Secret of the cluster. Set it, or spec.noEncryption: true".to_owned()
    })
}

/// Warns that the applied file of a restored backup would repeat the request [warn-about-repeated-requests].
pub(super) fn backup_now(snapshot: &Snapshot) -> Option<String> {
    snapshot.facts.applied_annotations.contains(BACKUP_NOW).then(|| {
        format!("{BACKUP_NOW} is set in an applied file, so every apply takes a snapshot. Remove it from the file and use: kubectl annotate talosetcdbackup NAME -n {} {BACKUP_NOW}=true", snapshot.facts.namespace)
    })
}
