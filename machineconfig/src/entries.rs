//! The optional entries of a secrets bundle, which say what its keys mean [protect-values]. Each exists only where a cluster differs from a
//! generated one. They are scalars, because talosctl ignores those, and a rotation keeps them.

use crate::config::{Config, Document};
use crate::encryption::{self, Encryption};
use crate::limits::MAX_NODES;
use crate::places::Group;
use crate::trust::{decoded, encoded};
use crate::yaml::{self, Node};
use crate::{Error, network};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

pub(crate) const ENCRYPTION: &str = "secrets.encryptionconfig";
pub(crate) const ISSUER: &str = "certs.k8sserviceaccount.issuerurl";
pub(crate) const ACCEPTED: &str = "certs.k8sserviceaccount.accepted";
const ACCOUNTS: &str = "KubeServiceAccountConfig";

#[derive(Clone, Default, PartialEq)]
pub(crate) struct Entries {
    pub encryption: Option<Encryption>,
    issuer: Option<String>,
    accepted: Option<Value>,
}

/// Whose service account tokens the API server of a control plane accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issuers {
    url: String,
    /// Whether the URL differs from the endpoint, and so does not follow it.
    is_pinned: bool,
    /// The further issuers, audiences and public keys.
    accepted: Option<Value>,
}

impl Entries {
    /// Reads the entries of a bundle. `keys` are its secretbox key and its AES-CBC key.
    pub fn read<'a>(
        text: impl Fn(&'static str) -> Result<Option<&'a str>, Error>,
        keys: [Option<&str>; 2],
    ) -> Result<Self, Error> {
        let mut entries = Self::default();
        if let Some(text) = text(ENCRYPTION)? {
            entries.encryption = Some(read_encryption(text, keys)?);
        }
        if let Some(url) = text(ISSUER)? {
            if !url.contains("://") || !fits("issuer", &json!({"issuerURL": url})) {
                return Err(wrong(ISSUER, "is not a URL"));
            }
            entries.issuer = Some(url.to_owned());
        }
        if let Some(text) = text(ACCEPTED)? {
            let accepted = unpacked(text).filter(|accepted| fits("accepted", accepted));
            entries.accepted = Some(accepted.ok_or(wrong(
                ACCEPTED,
                "is not the field accepted of a KubeServiceAccountConfig in base64",
            ))?);
        }
        Ok(entries)
    }

    /// Returns the entries that a control plane needs.
    pub fn of(config: &Config) -> Self {
        let mut entries = Self::default();
        let runs = Encryption::of(config);
        if config.find(encryption::DOCUMENT, "").is_some()
            && runs != Encryption::generated(runs.first_keys())
        {
            entries.encryption = Some(runs);
        }
        if let Some(issuers) = Issuers::of(config) {
            entries.issuer = issuers.is_pinned.then_some(issuers.url);
            entries.accepted = issuers.accepted;
        }
        entries
    }

    /// Returns each entry with its field.
    pub fn written(&self) -> Vec<(&'static str, Value)> {
        let encryption = self
            .encryption
            .iter()
            .map(|encryption| (ENCRYPTION, packed(&encryption.written())));
        let issuer = self.issuer.iter().map(|url| (ISSUER, url.as_str().into()));
        let accepted = self
            .accepted
            .iter()
            .map(|accepted| (ACCEPTED, packed(accepted)));
        encryption.chain(issuer).chain(accepted).collect()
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
        crate::places::complete_accounts(accounts, None);
    }
}

impl Issuers {
    /// Reads them; `None` for a worker.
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

    /// Returns the fields of the bundle that have another value in `new`. An issuer may follow the endpoint.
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

    /// Returns a digest of all of them.
    pub fn digest(&self) -> String {
        format!(
            "{:.12x}",
            Sha256::digest(json!([self.url, self.accepted]).to_string())
        )
    }
}

fn read_encryption(text: &str, plain_keys: [Option<&str>; 2]) -> Result<Encryption, Error> {
    let encryption = Encryption::read(&unpacked(text).unwrap_or_default());
    let keys = encryption.keys();
    if keys.is_empty() {
        return Err(wrong(
            ENCRYPTION,
            "is not the field config of a KubeEtcdEncryptionConfig in base64, with a key",
        ));
    }
    if !keys.iter().all(|(provider, key)| is_usable(provider, key)) {
        return Err(wrong(
            ENCRYPTION,
            "has a key without a name, or with a value that its provider rejects",
        ));
    }
    // One of the two was edited, and nothing says which is right.
    let is_listed = |plain: &str| {
        keys.iter()
            .any(|(_, key)| key["secret"].as_str().map(str::trim) == Some(plain))
    };
    if !plain_keys.into_iter().flatten().all(is_listed) {
        return Err(wrong(
            ENCRYPTION,
            "lacks the secretbox or AES-CBC key that the bundle has beside it",
        ));
    }
    Ok(encryption)
}

fn is_usable(provider: &str, key: &Value) -> bool {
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
fn fits(field: &str, value: &Value) -> bool {
    let document = json!({"apiVersion": "v1alpha1", "kind": ACCOUNTS, field: value});
    value.is_object() && Document::read_known(&Node::from_value(&document)).is_ok()
}

fn wrong(field: &'static str, problem: &'static str) -> Error {
    Error::BundleEntry { field, problem }
}

fn packed(value: &Value) -> Value {
    let mut text = String::new();
    yaml::write(&mut text, value);
    encoded(&text)
}

fn unpacked(text: &str) -> Option<Value> {
    let nodes = yaml::parse(&decoded(&text.into())?, MAX_NODES).ok()?;
    nodes
        .iter()
        .find(|node| !node.is_null())
        .map(Node::to_value)
}
