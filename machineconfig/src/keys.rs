//! Compares the keys and tokens of a cluster, wherever a contract has them [keys-never-change].

use crate::schema::MAIN;
use crate::secrets::Pem;
use crate::{Config, Secrets};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fmt;

const SECRETBOX: &str = "secrets.secretboxencryptionsecret";
const AESCBC: &str = "secrets.aescbcencryptionsecret";

/// A field of the secrets bundle, its value there, and its places in configurations.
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
    (SECRETBOX, |it| it.secretbox.as_deref(), &[(MAIN, "/cluster/secretboxEncryptionSecret")]),
    (AESCBC, |it| it.aescbc.as_deref(), &[(MAIN, "/cluster/aescbcEncryptionSecret")]),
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
pub struct Keys(BTreeMap<&'static str, String>);

impl Keys {
    /// Returns the keys in a secrets bundle.
    pub fn of_bundle(secrets: &Secrets) -> Self {
        let rows = TABLE.iter();
        Self::of(rows.map(|(field, value, _)| (*field, value(secrets))))
    }

    /// Returns the keys in a configuration.
    pub fn of_config(config: &Config) -> Self {
        Self::of(values_in(config))
    }

    /// Returns the secrets bundle in the configuration of a control plane, in the format of `talosctl gen secrets`. The error is a field
    /// that it lacks.
    pub fn bundle_in(config: &Config) -> Result<String, &'static str> {
        let mut bundle = Value::Null;
        for (field, value) in values_in(config) {
            let value = match value {
                Some(pem) if pem.contains("-----BEGIN ") => BASE64_STANDARD.encode(pem),
                Some(value) => value.to_owned(),
                None if field == AESCBC => continue,
                None if field == SECRETBOX && Self::of_config(config).0.contains_key(AESCBC) => {
                    continue;
                }
                None => return Err(field),
            };
            *field.split('.').fold(&mut bundle, |it, name| &mut it[name]) = value.into();
        }
        let mut text = String::new();
        crate::yaml::write(&mut text, &bundle);
        Ok(text)
    }

    fn of<'a>(values: impl Iterator<Item = (&'static str, Option<&'a str>)>) -> Self {
        let values = values.filter_map(|(field, value)| Some((field, canonical(value?))));
        Self(values.collect())
    }

    /// Returns the fields that have another value in `new`. A key for the Secrets in etcd may neither come nor go.
    pub fn replaced_in(&self, new: &Self) -> Vec<&'static str> {
        let encrypts = |keys: &Self| keys.0.contains_key(SECRETBOX) || keys.0.contains_key(AESCBC);
        let is_replaced = |field: &&str| match (self.0.get(field), new.0.get(field)) {
            (Some(old), Some(new)) => old != new,
            (None, None) => false,
            _ => [SECRETBOX, AESCBC].contains(field) && encrypts(self) && encrypts(new),
        };
        TABLE.iter().map(|row| row.0).filter(is_replaced).collect()
    }

    /// Returns a hash of the key with which Kubernetes encrypts its Secrets in etcd.
    pub fn encryption_hash(&self) -> Option<String> {
        let key = self.0.get(SECRETBOX).or(self.0.get(AESCBC))?;
        Some(format!("{:x}", Sha256::digest(key)))
    }

    /// Returns a hash of all keys. It is the same for a bundle and for the configuration of a control plane that has its keys.
    pub fn hash(&self) -> String {
        let lines = self
            .0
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

/// Returns each field of a bundle with its value in a configuration.
fn values_in(config: &Config) -> impl Iterator<Item = (&'static str, Option<&str>)> {
    TABLE.iter().map(move |(field, _, places)| {
        let values = places
            .iter()
            .filter_map(|(kind, at)| find(config, kind, at));
        let mut values = values.chain(encryption_key(config, field));
        let value = values.find_map(|it| it.as_str().filter(|it| !it.is_empty()));
        (*field, value)
    })
}

fn find<'a>(config: &'a Config, kind: &str, pointer: &str) -> Option<&'a Value> {
    let document = config.documents().iter().find(|it| it.kind() == kind)?;
    document.value().pointer(pointer)
}

/// Since contract v1.14, the keys for the Secrets in etcd are in a list of providers.
fn encryption_key<'a>(config: &'a Config, field: &str) -> Option<&'a Value> {
    let key = match field {
        SECRETBOX => "/secretbox/keys/0/secret",
        AESCBC => "/aescbc/keys/0/secret",
        _ => return None,
    };
    let providers = "/config/resources/0/providers";
    let providers = find(config, "KubeEtcdEncryptionConfig", providers)?;
    providers.as_array()?.iter().find_map(|it| it.pointer(key))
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
