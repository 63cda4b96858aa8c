//! The optional entries of a secrets bundle: the encryption of etcd, and the issuers of service
//! account tokens [protect-values].
//!
//! An entry exists only if the cluster differs from a newly generated cluster in that setting. Each
//! entry is a YAML scalar, because talosctl ignores unknown scalars and a CA rotation keeps them.

use crate::Error;
use crate::config::{Config, Document};
use crate::parse::limits::MAX_NODES;
use crate::parse::yaml::{self, Node};
use crate::settings::encryption::{self, Encryption};
use crate::settings::network;
use crate::settings::places::Group;
use crate::settings::trust::{decoded, encoded};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

pub(crate) const ENCRYPTION: &str = "secrets.encryptionconfig";
pub(crate) const ISSUER: &str = "certs.k8sserviceaccount.issuerurl";
pub(crate) const ACCEPTED: &str = "certs.k8sserviceaccount.accepted";
const SERVICE_ACCOUNT_KIND: &str = "KubeServiceAccountConfig";

/// The optional entries of one secrets bundle.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Entries {
    pub encryption: Option<Encryption>,
    issuer: Option<String>,
    accepted: Option<Value>,
}

/// The issuers whose service account tokens the API server of a control plane accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issuers {
    url: String,
    /// Whether the issuer's URL differs from the cluster's endpoint. Such a URL stays the same when
    /// the endpoint changes.
    is_pinned: bool,
    /// The additional issuers, audiences and public keys that are accepted.
    accepted: Option<Value>,
}

impl Entries {
    /// Reads the entries of a bundle. `read_field` returns the value of a field, and `keys` are
    /// the bundle's secretbox key and AES-CBC key.
    pub fn read<'a>(
        read_field: impl Fn(&'static str) -> Result<Option<&'a str>, Error>,
        keys: [Option<&str>; 2],
    ) -> Result<Self, Error> {
        let mut entries = Self::default();
        if let Some(text) = read_field(ENCRYPTION)? {
            entries.encryption = Some(read_encryption(text, keys)?);
        }
        if let Some(url) = read_field(ISSUER)? {
            if !url.contains("://")
                || !is_valid_accounts_field("issuer", &json!({"issuerURL": url}))
            {
                return Err(entry_error(ISSUER, "is not a URL"));
            }
            entries.issuer = Some(url.to_owned());
        }
        if let Some(text) = read_field(ACCEPTED)? {
            let accepted = from_base64_yaml(text)
                .filter(|accepted| is_valid_accounts_field("accepted", accepted));
            entries.accepted = Some(accepted.ok_or(entry_error(
                ACCEPTED,
                "is not the field accepted of a KubeServiceAccountConfig in base64",
            ))?);
        }
        Ok(entries)
    }

    /// Returns the entries that a bundle needs to reproduce the configuration of a control plane.
    pub fn of(config: &Config) -> Self {
        let mut entries = Self::default();
        let running = Encryption::of(config);
        if config.find(encryption::DOCUMENT, "").is_some()
            && running != Encryption::generated(running.first_keys())
        {
            entries.encryption = Some(running);
        }
        if let Some(issuers) = Issuers::of(config) {
            entries.issuer = issuers.is_pinned.then_some(issuers.url);
            entries.accepted = issuers.accepted;
        }
        entries
    }

    /// Returns each existing entry as the name of its field in the bundle, and its value.
    pub fn to_fields(&self) -> Vec<(&'static str, Value)> {
        let mut fields: Vec<(&'static str, Value)> = Vec::new();
        if let Some(encryption) = &self.encryption {
            fields.push((ENCRYPTION, to_base64_yaml(&encryption.to_config_field())));
        }
        if let Some(url) = &self.issuer {
            fields.push((ISSUER, url.as_str().into()));
        }
        if let Some(accepted) = &self.accepted {
            fields.push((ACCEPTED, to_base64_yaml(accepted)));
        }
        fields
    }

    pub fn has_issuers(&self) -> bool {
        self.issuer.is_some() || self.accepted.is_some()
    }

    /// Adds the issuers to the settings of a KubeServiceAccountConfig.
    pub fn add_issuers(&self, accounts: &mut Value) {
        if let Some(url) = &self.issuer {
            accounts["issuer"]["issuerURL"] = url.as_str().into();
        }
        if let Some(accepted) = &self.accepted {
            accounts["accepted"] = accepted.clone();
        }
        crate::settings::places::complete_accounts(accounts, None);
    }
}

impl Issuers {
    /// Reads the issuers from a configuration. Returns `None` for a worker.
    pub fn of(config: &Config) -> Option<Self> {
        if config.is_worker() {
            return None;
        }
        let accounts = Group::Accounts.read(config)?;
        let url = accounts["issuer"]["issuerURL"].as_str()?;
        Some(Self {
            url: url.to_owned(),
            is_pinned: network::endpoint(config) != Some(url),
            accepted: accounts.get("accepted").cloned(),
        })
    }

    /// Returns the fields of the bundle that have another value in `new`. An issuer's URL that only
    /// changes together with the endpoint does not count.
    pub fn replaced_in(&self, new: &Self) -> Vec<&'static str> {
        let mut fields = Vec::new();
        if (self.is_pinned || new.is_pinned) && self.url != new.url {
            fields.push(ISSUER);
        }
        if self.accepted != new.accepted {
            fields.push(ACCEPTED);
        }
        fields
    }

    /// Whether the only issuer is the endpoint.
    pub fn are_default(&self) -> bool {
        !self.is_pinned && self.accepted.is_none()
    }

    /// Returns a digest of the issuer's URL and of the additionally accepted issuers.
    pub fn digest(&self) -> String {
        hex::encode(&Sha256::digest(json!([self.url, self.accepted]).to_string())[..6])
    }
}

fn read_encryption(text: &str, plain_keys: [Option<&str>; 2]) -> Result<Encryption, Error> {
    let encryption = Encryption::read(&from_base64_yaml(text).unwrap_or_default());
    let keys = encryption.keys();
    if keys.is_empty() {
        return Err(entry_error(
            ENCRYPTION,
            "is not the field config of a KubeEtcdEncryptionConfig in base64, with a key",
        ));
    }
    if !keys
        .iter()
        .all(|(provider, key)| is_usable_key(provider, key))
    {
        return Err(entry_error(
            ENCRYPTION,
            "has a key without a name, or with a value that its provider rejects",
        ));
    }
    // The bundle also has its keys in plain fields. If the entry lacks one of these keys, either
    // the field or the entry was edited, and Ichor cannot know which is right.
    let is_listed = |plain: &str| {
        keys.iter()
            .any(|(_, key)| key["secret"].as_str().map(str::trim) == Some(plain))
    };
    if !plain_keys.into_iter().flatten().all(is_listed) {
        return Err(entry_error(
            ENCRYPTION,
            "lacks the secretbox or AES-CBC key that the bundle has beside it",
        ));
    }
    Ok(encryption)
}

/// Whether a key has a name, and a value of a size that its provider accepts.
fn is_usable_key(provider: &str, key: &Value) -> bool {
    let secret = key["secret"].as_str().unwrap_or_default();
    let size = BASE64_STANDARD
        .decode(secret.trim())
        .map_or(0, |bytes| bytes.len());
    key["name"].is_string()
        && matches!(
            (provider, size),
            ("kms", _) | ("secretbox", 32) | ("aescbc" | "aesgcm", 16 | 24 | 32)
        )
}

/// Whether a field of a KubeServiceAccountConfig may have this value.
fn is_valid_accounts_field(field: &str, value: &Value) -> bool {
    let document = json!({"apiVersion": "v1alpha1", "kind": SERVICE_ACCOUNT_KIND, field: value});
    value.is_object() && Document::read_known(&Node::from_value(&document)).is_ok()
}

fn entry_error(field: &'static str, problem: &'static str) -> Error {
    Error::BundleEntry { field, problem }
}

fn to_base64_yaml(value: &Value) -> Value {
    let mut text = String::new();
    yaml::write(&mut text, value);
    encoded(&text)
}

fn from_base64_yaml(text: &str) -> Option<Value> {
    let nodes = yaml::parse(&decoded(&text.into())?, MAX_NODES).ok()?;
    nodes
        .iter()
        .find(|node| !node.is_null())
        .map(Node::to_value)
}
