//! Keeps the Secrets of a cluster readable, and its tokens valid [keys-never-change]. A control plane reports digests of its encryption and of its
//! issuers, so that a new one can be compared with it.

use ichor_crds::{Acceptance, TalosMachine};
use ichor_machineconfig::{Config, Encryption, Issuers, Secrets};
use std::borrow::Cow;

/// How to get a bundle that has all that a cluster needs.
pub const COMPLETE_BUNDLE: &str =
    "ichor config bundle writes it from a control plane or its saved configuration";

/// Entries of `status.clusterSettings`.
pub(crate) const KEYS: &str = "encryptionKeys";
pub(crate) const RESOURCES: &str = "encryptedResources";
/// The entry of a control plane that also reads unencrypted objects.
pub const IDENTITY: &str = "identityProvider";
const ISSUERS: &str = "serviceAccountIssuers";
/// Maximum length of an entry.
const VALUE_MAX: usize = 512;

/// Returns the entries for the status of a control plane.
pub fn report(config: &Config) -> Vec<Acceptance> {
    let encryption = Encryption::of(config);
    let mut entries = Vec::new();
    for (setting, mut words) in [
        (KEYS, encryption.key_digests()),
        (RESOURCES, encryption.resources()),
    ] {
        let mut length = 0;
        words.retain(|word| {
            length += word.len() + 1;
            length <= VALUE_MAX
        });
        if !words.is_empty() {
            entries.push(Acceptance::new(setting, words.join(" ")));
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

/// Names what a new control plane with this configuration would lack, beside one that has made this [`report`].
pub fn lacking(new: &Config, reported: &[Acceptance]) -> Option<&'static str> {
    let encryption = Encryption::of(new);
    let mut keys = encryption.key_digests().into_iter();
    let resources = encryption.resources();
    let issuers = Issuers::of(new).map(|issuers| issuers.digest());
    // The first key encrypts, so the other control planes could not read what is written with another one.
    let writes_alike = words(reported, KEYS)
        .next()
        .is_none_or(|first| keys.as_slice().first().is_some_and(|own| own == first));
    // Each search goes on after the last match, so the order counts.
    if !writes_alike || !words(reported, KEYS).all(|wanted| keys.any(|own| own == wanted)) {
        Some("the encryption keys, with their names and their order")
    } else if !words(reported, RESOURCES).all(|wanted| covers(&resources, wanted)) {
        Some("the encrypted resources")
    } else if words(reported, IDENTITY).next().is_some() && !encryption.has_identity() {
        Some("the encryption provider identity")
    } else if !words(reported, ISSUERS).all(|wanted| issuers.as_deref() == Some(wanted)) {
        Some("the issuers of service account tokens")
    } else {
        None
    }
}

/// Returns the secrets for a new machine beside these control planes. The old fields imply the provider `identity`, so no bundle records it.
pub fn beside<'a, 'm>(
    secrets: &'a Secrets,
    control_planes: impl Iterator<Item = &'m TalosMachine>,
) -> Cow<'a, Secrets> {
    let statuses = control_planes.flat_map(|machine| &machine.status);
    if statuses
        .flat_map(|status| &status.cluster_settings)
        .any(|entry| entry.setting == IDENTITY)
    {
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
pub(crate) fn words<'a>(
    reported: &'a [Acceptance],
    setting: &'a str,
) -> impl Iterator<Item = &'a str> {
    let entries = reported
        .iter()
        .filter(move |entry| entry.setting == setting);
    entries.flat_map(|entry| entry.value.split(' '))
}

/// Whether a resource such as `widgets.example.com` is among these, which may be `*.*` or `*.GROUP`.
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
