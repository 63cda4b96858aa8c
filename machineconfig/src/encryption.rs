//! How Kubernetes encrypts its objects in etcd, in either format of Talos [keys-never-change]. Each stored object names its provider and its
//! key, so a renamed key is as lost as a deleted one.

use crate::Config;
use crate::schema::MAIN;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::fmt;

pub(crate) const DOCUMENT: &str = "KubeEtcdEncryptionConfig";
/// The providers of the old fields in their order, each with the name that Talos gives its key (`k8stemplates/apiserver.go`).
const OLD_PROVIDERS: [(&str, &str); 2] = [("secretbox", "key2"), ("aescbc", "key1")];

/// The encrypted resources with their providers and keys, as in an `EncryptionConfiguration`. `Debug` shows none of them.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Encryption(Vec<Value>);

impl Encryption {
    /// Returns what the API server of a control plane gets. Talos appends the provider `identity` to the keys of the old fields.
    pub fn of(config: &Config) -> Self {
        if let Some(written) = config.find(DOCUMENT, "/config") {
            return Self::read(written);
        }
        let key =
            |provider: &str| config.text(MAIN, &format!("/cluster/{provider}EncryptionSecret"));
        Self::generated(OLD_PROVIDERS.map(|(provider, _)| key(provider))).with_identity()
    }

    /// Reads the field `config` of the document.
    pub(crate) fn read(config: &Value) -> Self {
        Self(items(&config["resources"]).to_vec())
    }

    /// Returns the encryption of a new cluster with a secretbox key, an AES-CBC key, or both.
    pub(crate) fn generated(keys: [Option<&str>; 2]) -> Self {
        let mut providers = Vec::new();
        for ((provider, name), key) in OLD_PROVIDERS.into_iter().zip(keys) {
            providers.extend(
                key.map(|secret| json!({(provider): {"keys": [{"name": name, "secret": secret}]}})),
            );
        }
        if providers.is_empty() {
            return Self::default();
        }
        Self(vec![
            json!({"providers": providers, "resources": ["secrets"]}),
        ])
    }

    /// Returns the field `config` of the document.
    pub(crate) fn written(&self) -> Value {
        json!({"resources": self.0})
    }

    /// Whether nothing is encrypted.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether all resources have the provider `identity`, which reads the objects from before the encryption.
    pub fn has_identity(&self) -> bool {
        !self.is_empty() && *self == self.with_identity()
    }

    /// Whether both have the same resources, providers and keys in the same order, except for a last `identity`.
    pub fn has_same_keys(&self, other: &Self) -> bool {
        self.with_identity() == other.with_identity()
    }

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

    /// Returns the first secretbox key and the first AES-CBC key of the first resources. Stored hashes depend on this choice.
    pub(crate) fn first_keys(&self) -> [Option<&str>; 2] {
        OLD_PROVIDERS.map(|(name, _)| {
            let mut providers = items(&self.0.first()?["providers"]).iter();
            providers.find_map(|provider| provider[name]["keys"][0]["secret"].as_str())
        })
    }

    /// Returns each key with the name of its provider. A KMS has a name, but no secret.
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
        let keys = self.keys().into_iter();
        keys.map(|(provider, key)| {
            format!("{provider}/{}", key["name"].as_str().unwrap_or_default())
        })
        .collect()
    }

    /// Returns a digest of the provider, the name and the value of each key, in their order. Snapshots store them, so they never change.
    pub fn key_digests(&self) -> Vec<String> {
        let keys = self.keys().into_iter();
        keys.map(|(provider, key)| digest(&json!([provider, key["name"], key["secret"]])))
            .collect()
    }

    /// Returns the names of the encrypted resources, which may be wildcards.
    pub fn resources(&self) -> Vec<String> {
        let resources = self.0.iter().flat_map(|group| items(&group["resources"]));
        resources
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect()
    }

    /// Returns the hash of each key's value, in the form of [`Keys::encryption_hash`](crate::Keys::encryption_hash).
    pub fn value_hashes(&self) -> Vec<String> {
        let secrets = self
            .keys()
            .into_iter()
            .filter_map(|(_, key)| key["secret"].as_str());
        let compact = secrets.map(|secret| secret.split_ascii_whitespace().collect::<String>());
        compact
            .map(|secret| format!("{:x}", Sha256::digest(secret)))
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

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn digest(value: &Value) -> String {
    format!("{:.12x}", Sha256::digest(value.to_string()))
}
