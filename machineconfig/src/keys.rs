//! Compares the keys and tokens of a cluster, wherever a contract has them [keys-never-change].

use crate::entries::{ACCEPTED, ENCRYPTION, Entries, ISSUER};
use crate::schema::MAIN;
use crate::secrets::Pem;
use crate::{Config, Encryption, Secrets};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fmt;

const SECRETBOX: &str = "secrets.secretboxencryptionsecret";
const AESCBC: &str = "secrets.aescbcencryptionsecret";

/// A field of the secrets bundle, its value there, and its places in configurations. [`Encryption`] reads its own keys.
type Row = (
    &'static str,
    fn(&Secrets) -> Option<&str>,
    &'static [(&'static str, &'static str)],
);

#[rustfmt::skip]
const TABLE: [Row; 15] = [
    ("cluster.id", |it| Some(&it.cluster_id), &[(MAIN, "/cluster/id"), ("DiscoveryIdentityConfig", "/clusterID")]),
    ("cluster.secret", |it| Some(&it.cluster_secret), &[(MAIN, "/cluster/secret"), ("DiscoveryIdentityConfig", "/clusterSecret")]),
    ("trustdinfo.token", |it| Some(&it.machine_token), &[(MAIN, "/machine/token")]),
    ("secrets.bootstraptoken", |it| Some(&it.bootstrap_token), &[(MAIN, "/cluster/token")]),
    (SECRETBOX, |it| it.secretbox.as_deref(), &[]),
    (AESCBC, |it| it.aescbc.as_deref(), &[]),
    ("certs.os.crt", |it| Some(text(&it.talos.crt)), &[(MAIN, "/machine/ca/crt")]),
    ("certs.os.key", |it| Some(text(&it.talos.key)), &[(MAIN, "/machine/ca/key")]),
    ("certs.k8s.crt", |it| Some(text(&it.kubernetes.crt)), &[(MAIN, "/cluster/ca/crt"), ("KubeAPIServerCAConfig", "/issuingCA/cert"), ("KubeAPIServerCAConfig", "/acceptedCAs/0")]),
    ("certs.k8s.key", |it| Some(text(&it.kubernetes.key)), &[(MAIN, "/cluster/ca/key"), ("KubeAPIServerCAConfig", "/issuingCA/key")]),
    ("certs.k8saggregator.crt", |it| Some(text(&it.aggregator.crt)), &[(MAIN, "/cluster/aggregatorCA/crt"), ("KubeAggregatorCAConfig", "/issuingCA/cert")]),
    ("certs.k8saggregator.key", |it| Some(text(&it.aggregator.key)), &[(MAIN, "/cluster/aggregatorCA/key"), ("KubeAggregatorCAConfig", "/issuingCA/key")]),
    ("certs.etcd.crt", |it| Some(text(&it.etcd.crt)), &[(MAIN, "/cluster/etcd/ca/crt"), ("EtcdCAConfig", "/issuingCA/cert")]),
    ("certs.etcd.key", |it| Some(text(&it.etcd.key)), &[(MAIN, "/cluster/etcd/ca/key"), ("EtcdCAConfig", "/issuingCA/key")]),
    ("certs.k8sserviceaccount.key", |it| Some(text(&it.service_account)), &[(MAIN, "/cluster/serviceAccount/key"), ("KubeServiceAccountConfig", "/issuer/privateKey")]),
];

fn text(pem: &Pem) -> &str {
    &pem.text
}

/// The keys and tokens of a cluster, by their fields in the secrets bundle. A worker has only some. `Debug` shows none.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    values: BTreeMap<&'static str, String>,
    /// With the provider `identity`, which is no key. `None` for a worker.
    encryption: Option<Encryption>,
}

impl Keys {
    /// Returns the keys in a secrets bundle.
    pub fn of_bundle(secrets: &Secrets) -> Self {
        Self::of(values_of(secrets), Some(secrets.encryption()))
    }

    /// Returns the keys in a configuration.
    pub fn of_config(config: &Config) -> Self {
        Self::of(
            values_in(config),
            (!config.is_worker()).then(|| Encryption::of(config)),
        )
    }

    /// Returns the secrets bundle in the configuration of a control plane, in the format of `talosctl gen secrets`, with the entries that
    /// the control plane needs. The error is a field that it lacks.
    pub fn bundle_in(config: &Config) -> Result<String, &'static str> {
        let values = values_in(config);
        let is_encrypted = !Encryption::of(config).keys().is_empty();
        let is_missing = |field: &&str| {
            if Self::is_encryption(field) {
                !is_encrypted
            } else {
                !values.contains_key(field)
            }
        };
        match TABLE.iter().map(|row| row.0).find(is_missing) {
            Some(field) => Err(field),
            None => Ok(bundle(values, &Entries::of(config))),
        }
    }

    fn of(mut values: BTreeMap<&'static str, String>, encryption: Option<Encryption>) -> Self {
        for value in values.values_mut() {
            *value = canonical(value);
        }
        Self {
            values,
            encryption: encryption.map(|encryption| encryption.with_identity()),
        }
    }

    /// Returns the fields that have another value in `new`. On a control plane that encrypts its Secrets in etcd, no key for them may come, go,
    /// move or get another name. A worker does not use these keys.
    pub fn replaced_in(&self, new: &Self) -> Vec<&'static str> {
        let both = self.encryption.as_ref().zip(new.encryption.as_ref());
        let changes_encryption = both.is_some_and(|(old, new)| !old.is_empty() && old != new);
        let is_replaced = |field: &&str| match (self.values.get(field), new.values.get(field)) {
            (old, new) if Self::is_encryption(field) => changes_encryption && old != new,
            (Some(old), Some(new)) => old != new,
            (None, _) | (_, None) => false,
        };
        let mut fields: Vec<_> = TABLE.iter().map(|row| row.0).filter(is_replaced).collect();
        if changes_encryption && !fields.iter().any(|field| Self::is_encryption(field)) {
            fields.push(ENCRYPTION);
        }
        fields
    }

    /// Whether a field of the bundle belongs to the encryption of the Secrets in etcd.
    fn is_encryption(field: &str) -> bool {
        [SECRETBOX, AESCBC, ENCRYPTION].contains(&field)
    }

    /// Whether Kubernetes may have written Secrets or issued tokens that depend on this field of the bundle.
    pub fn protects_data(field: &str) -> bool {
        Self::is_encryption(field) || [ISSUER, ACCEPTED].contains(&field)
    }

    /// Whether `all` has each of these keys.
    pub(crate) fn are_in(&self, all: &Self) -> bool {
        self.values
            .iter()
            .all(|(field, value)| all.values.get(field) == Some(value))
    }

    /// Returns a hash of the key with which Kubernetes encrypts its Secrets in etcd.
    pub fn encryption_hash(&self) -> Option<String> {
        let key = self.values.get(SECRETBOX).or(self.values.get(AESCBC))?;
        Some(format!("{:x}", Sha256::digest(key)))
    }

    /// Returns a hash of all keys. It is the same for a bundle and for the configuration of a control plane that has its keys. Statuses store it,
    /// so it leaves out the optional entries.
    pub fn hash(&self) -> String {
        let lines = self
            .values
            .iter()
            .map(|(field, value)| [field, value.as_str()].join("="));
        format!("{:x}", Sha256::digest(lines.collect::<Vec<_>>().join("\n")))
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keys")
    }
}

impl Secrets {
    /// Returns the bundle in the format of `talosctl gen secrets`, with its optional entries.
    pub fn to_yaml(&self) -> String {
        bundle(values_of(self), &self.entries)
    }

    /// Returns the secrets that a machine runs, and placeholders for the others. They serve for a comparison without the bundle.
    pub fn assumed_for(config: &Config) -> Self {
        let placeholders = Self::placeholders("unknown");
        let mut values = values_of(&placeholders);
        if !Encryption::of(config).is_empty() {
            values.retain(|field, _| !Keys::is_encryption(field));
        }
        values.extend(values_in(config));
        Self::parse(&bundle(values, &Entries::of(config))).unwrap_or(placeholders)
    }
}

fn bundle(values: BTreeMap<&'static str, String>, entries: &Entries) -> String {
    let values = values.into_iter().map(|(field, value)| {
        let is_pem = value.contains("-----BEGIN ");
        (
            field,
            Value::from(if is_pem {
                BASE64_STANDARD.encode(value)
            } else {
                value
            }),
        )
    });
    let mut bundle = Value::Null;
    for (field, value) in values.chain(entries.written()) {
        *field
            .split('.')
            .fold(&mut bundle, |parent, name| &mut parent[name]) = value;
    }
    let mut text = String::new();
    crate::yaml::write(&mut text, &bundle);
    text
}

fn values_of(secrets: &Secrets) -> BTreeMap<&'static str, String> {
    TABLE
        .iter()
        .filter_map(|(field, value, _)| Some((*field, value(secrets)?.to_owned())))
        .collect()
}

/// Returns the fields of a bundle that a configuration has, with their values.
fn values_in(config: &Config) -> BTreeMap<&'static str, String> {
    let encryption = Encryption::of(config);
    let found = TABLE.iter().map(|(field, _, places)| {
        (
            *field,
            places
                .iter()
                .find_map(|(kind, pointer)| config.text(kind, pointer)),
        )
    });
    let all = found.chain([SECRETBOX, AESCBC].into_iter().zip(encryption.first_keys()));
    all.filter_map(|(field, value)| Some((field, value?.to_owned())))
        .collect()
}

/// Configurations contain PEM as text or in base64, with any line breaks.
fn canonical(value: &str) -> String {
    let compact = |text: &str| text.split_ascii_whitespace().collect::<String>();
    let value = compact(value);
    let decoded = BASE64_STANDARD.decode(&value).ok();
    let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
    let pem = decoded.filter(|text| text.contains("-----BEGIN "));
    pem.map_or(value, |pem| compact(&pem))
}
