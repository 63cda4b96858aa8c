//! Checks that a new control plane can read the Secrets of its cluster, and accepts the cluster's
//! service account tokens [keys-never-change].
//!
//! The status of each control plane has digests of its encryption keys and token issuers. The
//! configuration of a new control plane is compared with these digests.

use ichor_crds::{EncryptionRecord, TalosMachine};
use ichor_machineconfig::{Config, Encryption, Issuers, Secrets};
use std::borrow::Cow;

/// Advice on how to get a complete secrets bundle, for messages about an incomplete one.
pub const COMPLETE_BUNDLE: &str =
    "ichor config bundle writes it from a control plane or its saved configuration";

/// Returns `status.encryption` of a control plane with this configuration; `None` if it would be
/// empty.
pub fn report(config: &Config) -> Option<Box<EncryptionRecord>> {
    let encryption = Encryption::of(config);
    let issuers = Issuers::of(config).filter(|issuers| !issuers.are_default());
    let mut record = EncryptionRecord {
        keys: encryption.key_digests(),
        resources: encryption.resources(),
        identity: encryption.has_identity().then_some(true),
        issuers: issuers.map(|issuers| issuers.digest()),
    };
    // The API server would refuse a status beyond its limits, and the machine would make no progress.
    record
        .resources
        .retain(|resource| resource.len() <= EncryptionRecord::RESOURCE_MAX);
    record.resources.truncate(EncryptionRecord::ITEMS_MAX);
    record.keys.truncate(EncryptionRecord::ITEMS_MAX);
    (record != EncryptionRecord::default()).then(|| Box::new(record))
}

/// Returns the [`report`] in the status of a control plane.
pub fn reported(machine: &TalosMachine) -> Option<&EncryptionRecord> {
    machine.status.as_ref()?.encryption.as_deref()
}

/// Names what a new control plane with the configuration `new` would lack, compared with the
/// [`report`] of an existing control plane.
pub fn lacking(new: &Config, reported: &EncryptionRecord) -> Option<&'static str> {
    let encryption = Encryption::of(new);
    let mut keys = encryption.key_digests().into_iter();
    let resources = encryption.resources();
    let issuers = Issuers::of(new).map(|issuers| issuers.digest());
    // The API server encrypts with its first key. If the new control plane had a different first
    // key, the other control planes could not read what it writes.
    let has_same_first_key = reported
        .keys
        .first()
        .is_none_or(|first| keys.as_slice().first().is_some_and(|own| own == first));
    // `keys.any` continues after the previous match, so the keys must also be in the same order.
    let has_keys_in_order = reported
        .keys
        .iter()
        .all(|wanted| keys.any(|own| own == *wanted));
    if !has_same_first_key || !has_keys_in_order {
        Some("the encryption keys, with their names and their order")
    } else if !reported
        .resources
        .iter()
        .all(|wanted| covers(&resources, wanted))
    {
        Some("the encrypted resources")
    } else if reported.identity == Some(true) && !encryption.has_identity() {
        Some("the encryption provider identity")
    } else if reported.issuers.is_some() && issuers != reported.issuers {
        Some("the issuers of service account tokens")
    } else {
        None
    }
}

/// Returns the secrets for a new machine that joins these control planes. They include the
/// encryption provider `identity` if a control plane reports it. No secrets bundle records that
/// provider, because the old encryption fields only imply it.
pub fn secrets_for_joining<'a, 'm>(
    secrets: &'a Secrets,
    control_planes: impl Iterator<Item = &'m TalosMachine>,
) -> Cow<'a, Secrets> {
    let has_identity = control_planes
        .filter_map(reported)
        .any(|record| record.identity == Some(true));
    if has_identity {
        Cow::Owned(secrets.with_identity())
    } else {
        Cow::Borrowed(secrets)
    }
}

/// Whether a control plane lacks a key that `wanted` has.
pub(crate) fn lacks_key(config: &Config, wanted: &Encryption) -> bool {
    let own = Encryption::of(config).key_digests();
    !config.is_worker() && wanted.key_digests().iter().any(|key| !own.contains(key))
}

/// Whether `resources` include a resource such as `widgets.example.com`, either by name or through
/// the wildcards `*.*` and `*.GROUP`.
pub(crate) fn covers(resources: &[String], wanted: &str) -> bool {
    let group = wanted.split_once('.').map_or("", |(_, group)| group);
    resources
        .iter()
        .any(|own| own == wanted || own == "*.*" || own.strip_prefix("*.") == Some(group))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_new_control_plane_must_encrypt_with_the_key_of_the_others() {
        let config = |names: &str| {
            let provider =
                |name: &str| json!({(name): {"keys": [{"name": "key", "secret": name}]}});
            let providers: Vec<_> = names.split(' ').map(provider).collect();
            let resources = json!([{"resources": ["secrets"], "providers": providers}]);
            let document = json!({"apiVersion": "v1alpha1", "kind": "KubeEtcdEncryptionConfig", "config": {"resources": resources}});
            Config::parse(&document.to_string()).expect("a configuration")
        };
        let reported = report(&config("secretbox")).expect("a key");
        // The providers of the new control plane, and whether it lacks something.
        for (new, want) in [
            ("secretbox", false),
            ("secretbox aesgcm", false),
            ("aesgcm secretbox", true),
            ("kms secretbox", true),
            ("aesgcm", true),
        ] {
            assert_eq!(lacking(&config(new), &reported).is_some(), want, "{new}");
        }
    }
}
