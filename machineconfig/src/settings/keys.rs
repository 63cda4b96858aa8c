//! Reads and compares the keys and tokens of a cluster, in a secrets bundle or in a configuration
//! of any contract [keys-never-change].

use crate::settings::entries::{ACCEPTED, ENCRYPTION, Entries, ISSUER};
use crate::settings::secrets::Pem;
use crate::talos::schema::MAIN;
use crate::{Config, Encryption, Secrets};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fmt;

const SECRETBOX: &str = "secrets.secretboxencryptionsecret";
const AESCBC: &str = "secrets.aescbcencryptionsecret";

/// A field of the secrets bundle, and where to find its value.
struct BundleField {
    /// The path of the field in the bundle.
    field: &'static str,
    /// Reads the value from a parsed bundle.
    in_bundle: fn(&Secrets) -> Option<&str>,
    /// The places that may have the value in a configuration, each as the kind of a document and a
    /// JSON pointer. Empty for the keys that encrypt etcd, which [`Encryption`] reads.
    places: &'static [(&'static str, &'static str)],
}

const BUNDLE_FIELDS: [BundleField; 15] = [
    BundleField {
        field: "cluster.id",
        in_bundle: |secrets| Some(&secrets.cluster_id),
        places: &[
            (MAIN, "/cluster/id"),
            ("DiscoveryIdentityConfig", "/clusterID"),
        ],
    },
    BundleField {
        field: "cluster.secret",
        in_bundle: |secrets| Some(&secrets.cluster_secret),
        places: &[
            (MAIN, "/cluster/secret"),
            ("DiscoveryIdentityConfig", "/clusterSecret"),
        ],
    },
    BundleField {
        field: "trustdinfo.token",
        in_bundle: |secrets| Some(&secrets.machine_token),
        places: &[(MAIN, "/machine/token")],
    },
    BundleField {
        field: "secrets.bootstraptoken",
        in_bundle: |secrets| Some(&secrets.bootstrap_token),
        places: &[(MAIN, "/cluster/token")],
    },
    BundleField {
        field: SECRETBOX,
        in_bundle: |secrets| secrets.secretbox.as_deref(),
        places: &[],
    },
    BundleField {
        field: AESCBC,
        in_bundle: |secrets| secrets.aescbc.as_deref(),
        places: &[],
    },
    BundleField {
        field: "certs.os.crt",
        in_bundle: |secrets| Some(pem_text(&secrets.talos.crt)),
        places: &[(MAIN, "/machine/ca/crt")],
    },
    BundleField {
        field: "certs.os.key",
        in_bundle: |secrets| Some(pem_text(&secrets.talos.key)),
        places: &[(MAIN, "/machine/ca/key")],
    },
    BundleField {
        field: "certs.k8s.crt",
        in_bundle: |secrets| Some(pem_text(&secrets.kubernetes.crt)),
        places: &[
            (MAIN, "/cluster/ca/crt"),
            ("KubeAPIServerCAConfig", "/issuingCA/cert"),
            ("KubeAPIServerCAConfig", "/acceptedCAs/0"),
        ],
    },
    BundleField {
        field: "certs.k8s.key",
        in_bundle: |secrets| Some(pem_text(&secrets.kubernetes.key)),
        places: &[
            (MAIN, "/cluster/ca/key"),
            ("KubeAPIServerCAConfig", "/issuingCA/key"),
        ],
    },
    BundleField {
        field: "certs.k8saggregator.crt",
        in_bundle: |secrets| Some(pem_text(&secrets.aggregator.crt)),
        places: &[
            (MAIN, "/cluster/aggregatorCA/crt"),
            ("KubeAggregatorCAConfig", "/issuingCA/cert"),
        ],
    },
    BundleField {
        field: "certs.k8saggregator.key",
        in_bundle: |secrets| Some(pem_text(&secrets.aggregator.key)),
        places: &[
            (MAIN, "/cluster/aggregatorCA/key"),
            ("KubeAggregatorCAConfig", "/issuingCA/key"),
        ],
    },
    BundleField {
        field: "certs.etcd.crt",
        in_bundle: |secrets| Some(pem_text(&secrets.etcd.crt)),
        places: &[
            (MAIN, "/cluster/etcd/ca/crt"),
            ("EtcdCAConfig", "/issuingCA/cert"),
        ],
    },
    BundleField {
        field: "certs.etcd.key",
        in_bundle: |secrets| Some(pem_text(&secrets.etcd.key)),
        places: &[
            (MAIN, "/cluster/etcd/ca/key"),
            ("EtcdCAConfig", "/issuingCA/key"),
        ],
    },
    BundleField {
        field: "certs.k8sserviceaccount.key",
        in_bundle: |secrets| Some(pem_text(&secrets.service_account)),
        places: &[
            (MAIN, "/cluster/serviceAccount/key"),
            ("KubeServiceAccountConfig", "/issuer/privateKey"),
        ],
    },
];

fn pem_text(pem: &Pem) -> &str {
    &pem.text
}

/// The keys and tokens of a cluster, by their fields in the secrets bundle. The configuration of a
/// worker has only some of them. `Debug` shows no values.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    values: BTreeMap<&'static str, String>,
    /// The encryption of etcd, or `None` for a worker. The provider `identity` is always added,
    /// because it is not a key and must not affect comparisons.
    encryption: Option<Encryption>,
}

impl Keys {
    /// Returns the keys in a secrets bundle.
    pub fn of_bundle(secrets: &Secrets) -> Self {
        Self::of(bundle_values(secrets), Some(secrets.encryption()))
    }

    /// Returns the keys in a configuration.
    pub fn of_config(config: &Config) -> Self {
        Self::of(
            config_values(config),
            (!config.is_worker()).then(|| Encryption::of(config)),
        )
    }

    /// Extracts the secrets bundle from the configuration of a control plane, in the format of
    /// `talosctl gen secrets`, with the optional entries that this control plane needs. The error
    /// names a field whose value the configuration lacks.
    pub fn bundle_in(config: &Config) -> Result<String, &'static str> {
        let values = config_values(config);
        let is_encrypted = !Encryption::of(config).keys().is_empty();
        let is_missing = |field: &&str| {
            if Self::is_encryption_field(field) {
                !is_encrypted
            } else {
                !values.contains_key(field)
            }
        };
        match BUNDLE_FIELDS.iter().map(|row| row.field).find(is_missing) {
            Some(field) => Err(field),
            None => Ok(bundle_yaml(values, &Entries::of(config))),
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

    /// Returns the fields of the bundle that have another value in `new`.
    ///
    /// If a control plane encrypts its Secrets in etcd, adding, removing, reordering or renaming an
    /// encryption key counts, too. Encryption keys are ignored on a worker, which does not use
    /// them.
    pub fn replaced_in(&self, new: &Self) -> Vec<&'static str> {
        let changes_encryption = match (&self.encryption, &new.encryption) {
            (Some(old), Some(new)) => !old.is_empty() && old != new,
            _ => false,
        };
        let is_replaced = |field: &&str| match (self.values.get(field), new.values.get(field)) {
            (old, new) if Self::is_encryption_field(field) => changes_encryption && old != new,
            (Some(old), Some(new)) => old != new,
            (None, _) | (_, None) => false,
        };
        let mut fields: Vec<_> = BUNDLE_FIELDS
            .iter()
            .map(|row| row.field)
            .filter(is_replaced)
            .collect();
        if changes_encryption && !fields.iter().any(|field| Self::is_encryption_field(field)) {
            fields.push(ENCRYPTION);
        }
        fields
    }

    /// Whether a field of the bundle belongs to the encryption of the Secrets in etcd.
    fn is_encryption_field(field: &str) -> bool {
        [SECRETBOX, AESCBC, ENCRYPTION].contains(&field)
    }

    /// Whether Kubernetes may have written Secrets or issued tokens that depend on this field of
    /// the bundle.
    pub fn protects_data(field: &str) -> bool {
        Self::is_encryption_field(field) || [ISSUER, ACCEPTED].contains(&field)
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
        Some(hex::encode(Sha256::digest(key)))
    }

    /// Returns a hash of all keys. A bundle has the same hash as the configuration of a control
    /// plane that uses the bundle. The optional entries are left out, so that the hashes in
    /// existing statuses stay valid.
    pub fn hash(&self) -> String {
        let lines = self
            .values
            .iter()
            .map(|(field, value)| [field, value.as_str()].join("="));
        hex::encode(Sha256::digest(lines.collect::<Vec<_>>().join("\n")))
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
        bundle_yaml(bundle_values(self), &self.entries)
    }

    /// Returns the secrets in a machine's configuration, with placeholders for the missing secrets.
    /// This allows a comparison of configurations when the bundle is not available.
    pub fn assumed_for(config: &Config) -> Self {
        let placeholders = Self::placeholders("unknown");
        let mut values = bundle_values(&placeholders);
        if !Encryption::of(config).is_empty() {
            values.retain(|field, _| !Keys::is_encryption_field(field));
        }
        values.extend(config_values(config));
        Self::parse(&bundle_yaml(values, &Entries::of(config))).unwrap_or(placeholders)
    }
}

/// Writes values and optional entries as a secrets bundle, which has PEM in base64.
fn bundle_yaml(values: BTreeMap<&'static str, String>, entries: &Entries) -> String {
    let encoded_values = values.into_iter().map(|(field, value)| {
        let is_pem = value.contains("-----BEGIN ");
        let text = if is_pem {
            BASE64_STANDARD.encode(value)
        } else {
            value
        };
        (field, Value::from(text))
    });
    let mut bundle = Value::Null;
    for (field, value) in encoded_values.chain(entries.to_fields()) {
        let slot = field
            .split('.')
            .fold(&mut bundle, |parent, name| &mut parent[name]);
        *slot = value;
    }
    let mut text = String::new();
    crate::parse::yaml::write(&mut text, &bundle);
    text
}

fn bundle_values(secrets: &Secrets) -> BTreeMap<&'static str, String> {
    BUNDLE_FIELDS
        .iter()
        .filter_map(|row| Some((row.field, (row.in_bundle)(secrets)?.to_owned())))
        .collect()
}

/// Returns the fields of a bundle that a configuration has, with their values.
fn config_values(config: &Config) -> BTreeMap<&'static str, String> {
    let encryption = Encryption::of(config);
    let found = BUNDLE_FIELDS.iter().map(|row| {
        let value = row
            .places
            .iter()
            .find_map(|(kind, pointer)| config.text(kind, pointer));
        (row.field, value)
    });
    let encryption_keys = [SECRETBOX, AESCBC].into_iter().zip(encryption.first_keys());
    found
        .chain(encryption_keys)
        .filter_map(|(field, value)| Some((field, value?.to_owned())))
        .collect()
}

/// Returns a value in a comparable form: without white space, and decoded if it is PEM in base64.
/// Configurations contain PEM as text or in base64, with any line breaks.
fn canonical(value: &str) -> String {
    let compact = |text: &str| text.split_ascii_whitespace().collect::<String>();
    let value = compact(value);
    let pem = BASE64_STANDARD
        .decode(&value)
        .ok()
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .filter(|text| text.contains("-----BEGIN "));
    pem.map_or(value, |pem| compact(&pem))
}
