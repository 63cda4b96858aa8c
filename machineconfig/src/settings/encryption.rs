//! Reads how Kubernetes encrypts its objects in etcd [keys-never-change].
//!
//! Talos has these settings either in the old fields of the main document, or in a
//! `KubeEtcdEncryptionConfig`. Each object in etcd names the provider and the key that encrypted
//! it. So renaming a key makes these objects unreadable, just like deleting the key.

use crate::Config;
use crate::settings::network::items;
use crate::talos::schema::MAIN;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::fmt;

pub(crate) const DOCUMENT: &str = "KubeEtcdEncryptionConfig";
/// The providers that fields of the main document, such as `cluster.secretboxEncryptionSecret`,
/// configure. They are in the order in which Talos lists them, each with the name that Talos gives
/// its key (`k8stemplates/apiserver.go`).
const OLD_PROVIDERS: [(&str, &str); 2] = [("secretbox", "key2"), ("aescbc", "key1")];

/// The encrypted resources with their providers and keys, as in an `EncryptionConfiguration` of
/// Kubernetes. `Debug` shows none of these values.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Encryption(Vec<Value>);

impl Encryption {
    /// Returns the encryption that a configuration gives the API server. With the old fields, Talos
    /// appends the provider `identity` to the keys.
    pub fn of(config: &Config) -> Self {
        if let Some(written) = config.find(DOCUMENT, "/config") {
            return Self::read(written);
        }
        let key =
            |provider: &str| config.text(MAIN, &format!("/cluster/{provider}EncryptionSecret"));
        Self::generated(OLD_PROVIDERS.map(|(provider, _)| key(provider))).with_identity()
    }

    /// Reads the field `config` of a `KubeEtcdEncryptionConfig`.
    pub(crate) fn read(config: &Value) -> Self {
        Self(items(&config["resources"]).to_vec())
    }

    /// Returns the encryption of a new cluster with a secretbox key, an AES-CBC key, or both.
    pub(crate) fn generated(keys: [Option<&str>; 2]) -> Self {
        let mut providers = Vec::new();
        for ((provider, name), key) in OLD_PROVIDERS.into_iter().zip(keys) {
            if let Some(secret) = key {
                providers.push(json!({(provider): {"keys": [{"name": name, "secret": secret}]}}));
            }
        }
        if providers.is_empty() {
            return Self::default();
        }
        Self(vec![
            json!({"providers": providers, "resources": ["secrets"]}),
        ])
    }

    /// Returns the value for the field `config` of a `KubeEtcdEncryptionConfig`.
    pub(crate) fn to_config_field(&self) -> Value {
        json!({"resources": self.0})
    }

    /// Whether nothing is encrypted.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether all resources have the provider `identity`, which reads objects that were stored
    /// without encryption.
    pub fn has_identity(&self) -> bool {
        !self.is_empty() && *self == self.with_identity()
    }

    /// Whether two encryptions have the same resources, providers and keys in the same order. A
    /// trailing provider `identity` is ignored.
    pub fn has_same_keys(&self, other: &Self) -> bool {
        self.with_identity() == other.with_identity()
    }

    /// Returns a copy in which each list of providers has `identity`, appended where it is missing.
    pub(crate) fn with_identity(&self) -> Self {
        let mut groups = self.0.clone();
        for group in &mut groups {
            if let Some(Value::Array(providers)) = group.get_mut("providers")
                && !providers.iter().any(is_identity)
            {
                providers.push(json!({"identity": {}}));
            }
        }
        Self(groups)
    }

    /// Returns the first secretbox key and the first AES-CBC key in the first group of resources.
    /// Stored hashes depend on which keys are picked, so this choice must not change.
    pub(crate) fn first_keys(&self) -> [Option<&str>; 2] {
        OLD_PROVIDERS.map(|(name, _)| {
            let mut providers = items(&self.0.first()?["providers"]).iter();
            providers.find_map(|provider| provider[name]["keys"][0]["secret"].as_str())
        })
    }

    /// Returns each key with the name of its provider. A KMS provider counts as one key, which has
    /// a name but no secret.
    pub(crate) fn keys(&self) -> Vec<(&str, &Value)> {
        let providers = self.0.iter().flat_map(|group| items(&group["providers"]));
        let mut keys = Vec::new();
        for (provider, settings) in providers.filter_map(Value::as_object).flatten() {
            if provider == "kms" {
                keys.push((provider.as_str(), settings));
            }
            keys.extend(
                items(&settings["keys"])
                    .iter()
                    .map(|key| (provider.as_str(), key)),
            );
        }
        keys
    }

    /// Returns the provider and the name of each key, such as `secretbox/key2`, in their order.
    pub fn key_names(&self) -> Vec<String> {
        self.keys()
            .into_iter()
            .map(|(provider, key)| {
                format!("{provider}/{}", key["name"].as_str().unwrap_or_default())
            })
            .collect()
    }

    /// Returns a digest of each key, in order, which covers its provider, its name and its value.
    /// Snapshots store these digests, so their computation must not change.
    pub fn key_digests(&self) -> Vec<String> {
        self.keys()
            .into_iter()
            .map(|(provider, key)| digest(&json!([provider, key["name"], key["secret"]])))
            .collect()
    }

    /// Returns the names of the encrypted resources, which may be wildcards.
    pub fn resources(&self) -> Vec<String> {
        self.0
            .iter()
            .flat_map(|group| items(&group["resources"]))
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect()
    }

    /// Returns the hash of each key's value, in the form of
    /// [`Keys::encryption_hash`](crate::Keys::encryption_hash).
    pub fn value_hashes(&self) -> Vec<String> {
        self.keys()
            .into_iter()
            .filter_map(|(_, key)| key["secret"].as_str())
            .map(|secret| secret.split_ascii_whitespace().collect::<String>())
            .map(|secret| hex::encode(Sha256::digest(secret)))
            .collect()
    }
}

impl fmt::Debug for Encryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Encryption")
    }
}

fn is_identity(provider: &Value) -> bool {
    provider.get("identity").is_some()
}

fn digest(value: &Value) -> String {
    hex::encode(&Sha256::digest(value.to_string())[..6])
}
