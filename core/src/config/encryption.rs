//! Checks that a new control plane can read the Secrets of its cluster, and accepts the cluster's
//! service account tokens [keys-never-change].
//!
//! The status of each control plane has digests of its encryption keys and token issuers. The
//! configuration of a new control plane is compared with these digests.

use ichor_crds::{Acceptance, TalosMachine};
use ichor_machineconfig::{Config, Encryption, Issuers, Secrets};
use std::borrow::Cow;

/// Advice on how to get a complete secrets bundle, for messages about an incomplete one.
pub const COMPLETE_BUNDLE: &str =
    "ichor config bundle writes it from a control plane or its saved configuration";

/// The entry in `status.clusterSettings` with the digests of the encryption keys.
pub(crate) const KEYS: &str = "encryptionKeys";
/// The entry in `status.clusterSettings` with the encrypted resources.
pub(crate) const RESOURCES: &str = "encryptedResources";
/// The entry in `status.clusterSettings` of a control plane that also reads unencrypted objects.
pub const IDENTITY: &str = "identityProvider";
/// The entry in `status.clusterSettings` with a digest of the service account token issuers.
const ISSUERS: &str = "serviceAccountIssuers";
/// Maximum length of an entry.
const VALUE_MAX: usize = 512;

/// Returns the entries for `status.clusterSettings` of a control plane with this configuration.
pub fn report(config: &Config) -> Vec<Acceptance> {
    let encryption = Encryption::of(config);
    let mut entries = Vec::new();
    for (setting, mut items) in [
        (KEYS, encryption.key_digests()),
        (RESOURCES, encryption.resources()),
    ] {
        // Keep as many items as fit into one entry, with a space after each.
        let mut length = 0;
        items.retain(|word| {
            length += word.len() + 1;
            length <= VALUE_MAX
        });
        if !items.is_empty() {
            entries.push(Acceptance::new(setting, items.join(" ")));
        }
    }
    if encryption.has_identity() {
        entries.push(Acceptance::new(IDENTITY, "true"));
    }
    if let Some(issuers) = Issuers::of(config).filter(|issuers| !issuers.are_default()) {
        entries.push(Acceptance::new(ISSUERS, issuers.digest()));
    }
    entries
}

/// Names what a new control plane with the configuration `new` would lack, compared with the
/// [`report`] of an existing control plane.
pub fn lacking(new: &Config, reported: &[Acceptance]) -> Option<&'static str> {
    let encryption = Encryption::of(new);
    let mut keys = encryption.key_digests().into_iter();
    let resources = encryption.resources();
    let issuers = Issuers::of(new).map(|issuers| issuers.digest());
    // The API server encrypts with its first key. If the new control plane had a different first
    // key, the other control planes could not read what it writes.
    let has_same_first_key = reported_items(reported, KEYS)
        .next()
        .is_none_or(|first| keys.as_slice().first().is_some_and(|own| own == first));
    // `keys.any` continues after the previous match, so the keys must also be in the same order.
    let has_keys_in_order =
        reported_items(reported, KEYS).all(|wanted| keys.any(|own| own == wanted));
    if !has_same_first_key || !has_keys_in_order {
        Some("the encryption keys, with their names and their order")
    } else if !reported_items(reported, RESOURCES).all(|wanted| covers(&resources, wanted)) {
        Some("the encrypted resources")
    } else if reported_items(reported, IDENTITY).next().is_some() && !encryption.has_identity() {
        Some("the encryption provider identity")
    } else if !reported_items(reported, ISSUERS).all(|wanted| issuers.as_deref() == Some(wanted)) {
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
        .flat_map(|machine| &machine.status)
        .flat_map(|status| &status.cluster_settings)
        .any(|entry| entry.setting == IDENTITY);
    if has_identity {
        Cow::Owned(secrets.with_identity())
    } else {
        Cow::Borrowed(secrets)
    }
}

/// Whether a control plane lacks a key that `wanted` has.
pub fn lacks_key(config: &Config, wanted: &Encryption) -> bool {
    let own = Encryption::of(config).key_digests();
    !config.is_worker() && wanted.key_digests().iter().any(|key| !own.contains(key))
}

/// Returns the items of an entry in a [`report`].
pub(crate) fn reported_items<'a>(
    reported: &'a [Acceptance],
    setting: &'a str,
) -> impl Iterator<Item = &'a str> {
    reported
        .iter()
        .filter(move |entry| entry.setting == setting)
        .flat_map(|entry| entry.value.split(' '))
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
        let reported = report(&config("secretbox"));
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
