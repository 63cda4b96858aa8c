//! The CAs from which a machine issues certificates, and those that it accepts, wherever a contract has them.

use crate::limits::MAX_NODES;
use crate::schema::MAIN;
use crate::{Config, yaml};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ichor_crds::ClusterCa;
use serde_json::{Value, json};

/// The document with the Kubernetes CA since contract v1.14. It has PEM, and the main document has PEM in base64.
const DOCUMENT: &str = "KubeAPIServerCAConfig";

/// The certificates of one API on a machine, as PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trust {
    /// The CA that issues certificates.
    pub issuing: String,
    /// The other CAs that are accepted.
    pub accepted: Vec<String>,
}

impl Trust {
    /// Reads only the certificates of an API from a configuration, even if [`Config::parse`] refuses its other settings. `None` if the text is
    /// not YAML, or has no such certificate.
    pub fn read(configuration: &str, ca: ClusterCa) -> Option<Self> {
        let nodes = yaml::parse(configuration, MAX_NODES).ok()?;
        let documents: Vec<Value> = nodes.iter().map(yaml::Node::to_value).collect();
        let is_own =
            |document: &&Value| ca == ClusterCa::Kubernetes && document["kind"] == DOCUMENT;
        let is_main = |document: &&Value| document.is_object() && document["kind"].is_null();
        let own = documents.iter().find(is_own);
        Self::in_document(own.or_else(|| documents.iter().find(is_main))?, ca)
    }

    fn in_document(document: &Value, ca: ClusterCa) -> Option<Self> {
        let mut all: Vec<String> = if document["kind"] == DOCUMENT {
            let all = std::iter::once(&document["issuingCA"]["cert"])
                .chain(list(&document["acceptedCAs"]));
            all.filter_map(|it| it.as_str().map(str::to_owned))
                .collect()
        } else {
            let fields = &document[section(ca)];
            let all = std::iter::once(&fields["ca"]).chain(list(&fields["acceptedCAs"]));
            all.filter_map(|it| decoded(&it["crt"])).collect()
        };
        // In the document of a worker, the first accepted CA stands for the issuing one.
        let issuing = (!all.is_empty()).then(|| all.remove(0))?;
        Some(Self {
            issuing,
            accepted: all,
        })
    }

    /// Whether a CA is the issuing one, or an accepted one.
    pub fn has(&self, certificate: &str) -> bool {
        let mut all = std::iter::once(&self.issuing).chain(&self.accepted);
        all.any(|it| is_same_pem(it, certificate))
    }
}

/// Whether two PEM texts differ only in their line breaks.
pub fn is_same_pem(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|it| it.bytes().filter(|it| !it.is_ascii_whitespace()));
    one.eq(other)
}

impl Config {
    /// Whether the settings of Kubernetes are in documents of their own, as from contract v1.14 on.
    pub fn has_split_format(&self) -> bool {
        self.documents().iter().any(|it| it.kind() == DOCUMENT)
    }

    /// Returns the certificates of an API; `None` if it has none.
    pub fn trust(&self, ca: ClusterCa) -> Option<Trust> {
        let document = self.documents.get(self.place(ca)?)?;
        Trust::in_document(&document.value, ca)
    }

    /// Replaces the certificates of an API. `key` is that of the issuing CA, and only replaces a key: a worker gets none.
    pub fn set_trust(&mut self, ca: ClusterCa, trust: &Trust, key: &str) {
        let Some(document) = self.place(ca).and_then(|it| self.documents.get_mut(it)) else {
            return;
        };
        let mut accepted: Vec<Value> = Vec::new();
        let fields = if document.kind() == DOCUMENT {
            let fields = &mut document.value;
            if fields["issuingCA"].is_object() {
                fields["issuingCA"] = json!({"cert": trust.issuing, "key": key});
            } else {
                accepted.push(json!(trust.issuing));
            }
            accepted.extend(trust.accepted.iter().map(|it| json!(it)));
            fields
        } else {
            let fields = &mut document.value[section(ca)];
            fields["ca"]["crt"] = encoded(&trust.issuing);
            if decoded(&fields["ca"]["key"]).is_some() {
                fields["ca"]["key"] = encoded(key);
            }
            accepted.extend(trust.accepted.iter().map(|it| json!({"crt": encoded(it)})));
            fields
        };
        if !accepted.is_empty() {
            fields["acceptedCAs"] = accepted.into();
        } else if let Some(fields) = fields.as_object_mut() {
            fields.remove("acceptedCAs");
        }
    }

    /// Takes the CAs of an API from another configuration, if that has the same format.
    pub fn copy_trust(&mut self, ca: ClusterCa, other: &Self) {
        let source = other.place(ca).and_then(|it| other.documents.get(it));
        let target = self.place(ca).and_then(|it| self.documents.get_mut(it));
        let Some((source, target)) = source.zip(target).filter(|it| it.0.kind() == it.1.kind())
        else {
            return;
        };
        let (source, target) = if source.kind() == DOCUMENT {
            (&source.value, &mut target.value)
        } else {
            (&source.value[section(ca)], &mut target.value[section(ca)])
        };
        let Some(target) = target.as_object_mut() else {
            return;
        };
        for field in ["ca", "issuingCA", "acceptedCAs"] {
            match source.get(field) {
                Some(value) => target.insert(field.to_owned(), value.clone()),
                None => target.remove(field),
            };
        }
    }

    /// Returns the index of the document with a CA.
    fn place(&self, ca: ClusterCa) -> Option<usize> {
        let find = |kind: &str| self.documents.iter().position(|it| it.kind() == kind);
        let own = find(DOCUMENT).filter(|_| ca == ClusterCa::Kubernetes);
        own.or_else(|| find(MAIN))
    }
}

fn section(ca: ClusterCa) -> &'static str {
    match ca {
        ClusterCa::Talos => "machine",
        ClusterCa::Kubernetes => "cluster",
    }
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

pub(crate) fn encoded(pem: &str) -> Value {
    BASE64_STANDARD.encode(pem).into()
}

pub(crate) fn decoded(value: &Value) -> Option<String> {
    let compact: String = value.as_str()?.split_ascii_whitespace().collect();
    let text = String::from_utf8(BASE64_STANDARD.decode(compact).ok()?).ok()?;
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CONTRACTS, sample};

    fn pem(name: &str) -> String {
        format!("-----BEGIN CERTIFICATE-----\n{name}\n-----END CERTIFICATE-----\n")
    }

    #[test]
    fn the_cas_are_read_beside_a_setting_of_the_wrong_type() {
        for contract in CONTRACTS {
            for is_control_plane in [false, true] {
                for ca in ClusterCa::ALL {
                    let trust = Trust {
                        issuing: pem("new"),
                        accepted: vec![pem("old")],
                    };
                    let mut config = sample(contract, is_control_plane).expect("a sample");
                    config.set_trust(ca, &trust, "key");
                    let text = format!(
                        "---\n---\n{}---\napiVersion: v1alpha1\nkind: KmsgLogConfig\nname: a\nurl: [1]\n",
                        config.to_yaml()
                    );
                    assert!(Config::parse(&text).is_err());
                    assert_eq!(Trust::read(&text, ca), Some(trust), "{contract} {ca}");
                }
            }
        }
        for text in ["", "cluster: [", "cluster: {ca: 1}"] {
            assert_eq!(Trust::read(text, ClusterCa::Kubernetes), None, "{text}");
        }
    }

    #[test]
    fn every_contract_keeps_its_cas_and_gives_no_worker_a_key() {
        let both = Trust {
            issuing: pem("new"),
            accepted: vec![pem("old")],
        };
        let only_new = Trust {
            accepted: Vec::new(),
            ..both.clone()
        };
        for contract in CONTRACTS {
            for (is_control_plane, ca) in [false, true]
                .into_iter()
                .flat_map(|it| ClusterCa::ALL.map(|ca| (it, ca)))
            {
                let mut config = sample(contract, is_control_plane).expect("a sample");
                let other = ClusterCa::ALL
                    .into_iter()
                    .find(|it| *it != ca)
                    .expect("a CA");
                let untouched = config.trust(other);
                for trust in [&both, &only_new] {
                    config.set_trust(ca, trust, "the-key");
                    let text = config.to_yaml();
                    let read = Config::parse(&text).expect("a configuration");
                    assert_eq!(read.trust(ca).as_ref(), Some(trust), "{contract} {ca}");
                    assert_eq!(read.trust(other), untouched, "{contract} {ca}");
                    let has_key = text.contains("the-key")
                        || text.contains(&BASE64_STANDARD.encode("the-key"));
                    assert_eq!(has_key, is_control_plane, "{contract} {ca}");
                }
            }
        }
    }
}
