//! The secrets of a cluster that its configurations contain, in the format of `talosctl gen secrets`.

use crate::parse::limits::MAX_NODES;
use crate::parse::yaml::{self, Data, Node};
use crate::settings::entries::Entries;
use crate::{Encryption, Error};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use std::fmt;

/// Every secret of a secrets bundle. `Debug` shows none of them.
#[derive(Clone)]
pub struct Secrets {
    pub(crate) cluster_id: String,
    pub(crate) cluster_secret: String,
    /// The token with which workers get their certificates.
    pub(crate) machine_token: String,
    /// The token with which kubelets join.
    pub(crate) bootstrap_token: String,
    /// The key that encrypts Kubernetes Secrets in etcd.
    pub(crate) secretbox: Option<String>,
    /// The same, for clusters that Talos 1.2 or older created.
    pub(crate) aescbc: Option<String>,
    pub(crate) talos: Authority,
    pub(crate) kubernetes: Authority,
    pub(crate) aggregator: Authority,
    pub(crate) etcd: Authority,
    pub(crate) service_account: Pem,
    pub(crate) entries: Entries,
    /// See [`Self::with_identity`].
    pub(crate) needs_identity: bool,
    are_placeholders: bool,
}

/// A CA with its key.
#[derive(Clone)]
pub(crate) struct Authority {
    pub crt: Pem,
    pub key: Pem,
    /// During a rotation, the certificate of the other CA.
    pub accepted: Option<Pem>,
}

/// A certificate or a key. Configurations contain some as text and others as base64 of it.
#[derive(Clone)]
pub(crate) struct Pem {
    pub text: String,
    pub base64: String,
}

/// Why a secrets bundle cannot be used. The texts contain no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretsError {
    /// The text is not YAML.
    #[error("the secrets bundle cannot be read: {0}")]
    Unreadable(Error),
    /// A secret is missing or empty.
    #[error(
        "the secrets bundle has no {field}; use a bundle of talosctl gen secrets, or create one from a control plane with ichor config bundle"
    )]
    Missing {
        /// The field, such as `certs.etcd.key`.
        field: &'static str,
    },
    /// A certificate or a key is not PEM in base64.
    #[error("{field} of the secrets bundle is not PEM in base64; store the file unchanged")]
    NotPem {
        /// The field, such as `certs.etcd.key`.
        field: &'static str,
    },
}

// As a source, the cause would be printed twice.
impl From<Error> for SecretsError {
    fn from(error: Error) -> Self {
        Self::Unreadable(error)
    }
}

impl Secrets {
    /// Parses a secrets bundle. The names of fields are compared without underscores and capitals, because other tools
    /// write them differently.
    pub fn parse(text: &str) -> Result<Self, SecretsError> {
        let bundle = Bundle(yaml::parse(text, MAX_NODES)?);
        let secretbox = bundle.optional("secrets.secretboxencryptionsecret")?;
        let aescbc = bundle.optional("secrets.aescbcencryptionsecret")?;
        let entries = Entries::read(|field| bundle.optional(field), [secretbox, aescbc])?;
        let [secretbox, aescbc] = entries
            .encryption
            .as_ref()
            .map_or([secretbox, aescbc], Encryption::first_keys);
        if secretbox.or(aescbc).is_none() && entries.encryption.is_none() {
            let field = "secrets.secretboxencryptionsecret";
            return Err(SecretsError::Missing { field });
        }
        Ok(Self {
            cluster_id: bundle.required("cluster.id")?,
            cluster_secret: bundle.required("cluster.secret")?,
            machine_token: bundle.required("trustdinfo.token")?,
            bootstrap_token: bundle.required("secrets.bootstraptoken")?,
            secretbox: secretbox.map(str::to_owned),
            aescbc: aescbc.map(str::to_owned),
            talos: Authority {
                accepted: bundle.optional_pem("certs.os.accepted")?,
                ..bundle.authority("certs.os.crt", "certs.os.key")?
            },
            kubernetes: Authority {
                accepted: bundle.optional_pem("certs.k8s.accepted")?,
                ..bundle.authority("certs.k8s.crt", "certs.k8s.key")?
            },
            aggregator: bundle.authority("certs.k8saggregator.crt", "certs.k8saggregator.key")?,
            etcd: Authority {
                accepted: bundle.optional_pem("certs.etcd.accepted")?,
                ..bundle.authority("certs.etcd.crt", "certs.etcd.key")?
            },
            service_account: bundle.pem("certs.k8sserviceaccount.key")?,
            entries,
            needs_identity: false,
            are_placeholders: false,
        })
    }

    /// Returns the encryption in the bundle.
    pub fn encryption(&self) -> Encryption {
        let generated =
            || Encryption::generated([self.secretbox.as_deref(), self.aescbc.as_deref()]);
        self.entries.encryption.clone().unwrap_or_else(generated)
    }

    /// Returns the secrets for a new control plane of a cluster whose others have the provider `identity`.
    #[must_use]
    pub fn with_identity(&self) -> Self {
        Self {
            needs_identity: true,
            ..self.clone()
        }
    }

    /// Whether the bundle has entries that talosctl ignores: names of keys, further keys, or issuers.
    pub fn has_entries(&self) -> bool {
        self.entries != Entries::default()
    }

    /// Whether these are [`Self::placeholders`], so that no machine gets a render with them.
    pub fn are_placeholders(&self) -> bool {
        self.are_placeholders
    }

    /// Returns secrets that all consist of the same text, for renders that are not sent.
    pub fn placeholders(text: &str) -> Self {
        let pem = format!("-----BEGIN {text}-----");
        let pem = Pem {
            base64: BASE64_STANDARD.encode(&pem),
            text: pem,
        };
        let authority = || Authority {
            crt: pem.clone(),
            key: pem.clone(),
            accepted: None,
        };
        Self {
            cluster_id: text.to_owned(),
            cluster_secret: text.to_owned(),
            machine_token: text.to_owned(),
            bootstrap_token: text.to_owned(),
            secretbox: Some(text.to_owned()),
            aescbc: Some(text.to_owned()),
            talos: authority(),
            kubernetes: authority(),
            aggregator: authority(),
            etcd: authority(),
            service_account: pem,
            entries: Entries::default(),
            needs_identity: false,
            are_placeholders: true,
        }
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secrets")
    }
}

struct Bundle(Vec<Node>);

impl Bundle {
    fn node(&self, field: &'static str) -> Option<&Node> {
        let document = self.0.iter().find(|node| !node.is_null())?;
        field.split('.').try_fold(document, entry)
    }

    /// A mapping or a list is an error, because it must not count as absent.
    fn optional(&self, field: &'static str) -> Result<Option<&str>, Error> {
        if self
            .node(field)
            .is_some_and(|node| !node.is_null() && node.text().is_none())
        {
            let problem = "must be text, and not a mapping or a list";
            return Err(Error::BundleEntry { field, problem });
        }
        Ok(self.text(field))
    }

    fn text(&self, field: &'static str) -> Option<&str> {
        let found = self.node(field)?;
        let text = found.text()?.trim();
        (!text.is_empty() && !found.is_null()).then_some(text)
    }

    fn required(&self, field: &'static str) -> Result<String, SecretsError> {
        let text = self.text(field).ok_or(SecretsError::Missing { field })?;
        Ok(text.to_owned())
    }

    fn authority(&self, crt: &'static str, key: &'static str) -> Result<Authority, SecretsError> {
        Ok(Authority {
            crt: self.pem(crt)?,
            key: self.pem(key)?,
            accepted: None,
        })
    }

    fn optional_pem(&self, field: &'static str) -> Result<Option<Pem>, SecretsError> {
        self.text(field).map(|_| self.pem(field)).transpose()
    }

    fn pem(&self, field: &'static str) -> Result<Pem, SecretsError> {
        let base64 = self.required(field)?;
        // Block scalars contain line breaks.
        let base64: String = base64.split_ascii_whitespace().collect();
        let text = BASE64_STANDARD.decode(&base64).ok();
        let text = text.and_then(|text| String::from_utf8(text).ok());
        let text = text.filter(|text| text.contains("-----BEGIN "));
        let text = text.ok_or(SecretsError::NotPem { field })?;
        Ok(Pem { text, base64 })
    }
}

fn entry<'a>(node: &'a Node, key: &str) -> Option<&'a Node> {
    let Data::Map(entries) = &node.data else {
        return None;
    };
    let is_key = |name: &str| {
        let name = name.replace('_', "").to_ascii_lowercase();
        name == key || (name == "cert" && key == "crt")
    };
    let found = entries.iter().find(|(name, _)| is_key(name));
    found.map(|(_, node)| node)
}
