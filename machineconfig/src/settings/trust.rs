//! Reads and replaces the issuing CA and the accepted CAs in a configuration of any contract.

use crate::Config;
use crate::parse::limits::MAX_NODES;
use crate::parse::yaml;
use crate::talos::schema::MAIN;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ichor_crds::ClusterCa;
use serde_json::{Value, json};

/// The document that has the Kubernetes CA since contract v1.14. It has PEM as text, while the main
/// document has PEM in base64.
const KUBERNETES_CA_KIND: &str = "KubeAPIServerCAConfig";

/// The same for the CA of etcd, since contract v1.15.
const ETCD_CA_KIND: &str = "EtcdCAConfig";

/// The CA certificates that a machine has for the Talos API, the Kubernetes API or etcd, as PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trust {
    /// The CA that issues certificates.
    pub issuing: String,
    /// The other CAs that are accepted.
    pub accepted: Vec<String>,
}

impl Trust {
    /// Reads the CA certificates of an API from the text of a configuration, even if
    /// [`Config::parse`] rejects other settings in it. Returns `None` if the text is not YAML, or
    /// has no such certificate.
    pub fn read(configuration: &str, ca: ClusterCa) -> Option<Self> {
        let nodes = yaml::parse(configuration, MAX_NODES).ok()?;
        let documents: Vec<Value> = nodes.iter().map(yaml::Node::to_value).collect();
        let is_separate = |document: &&Value| is_separate(document, ca);
        let is_main = |document: &&Value| document.is_object() && document["kind"].is_null();
        let separate = documents.iter().find(is_separate);
        Self::in_document(separate.or_else(|| documents.iter().find(is_main))?, ca)
    }

    fn in_document(document: &Value, ca: ClusterCa) -> Option<Self> {
        let mut certificates: Vec<String> = if is_separate(document, ca) {
            std::iter::once(&document["issuingCA"]["cert"])
                .chain(items(&document["acceptedCAs"]))
                .filter_map(|pem| pem.as_str().map(str::to_owned))
                .collect()
        } else {
            let fields = section(document, ca);
            std::iter::once(&fields["ca"])
                .chain(items(&fields["acceptedCAs"]))
                .filter_map(|authority| decoded(&authority["crt"]))
                .collect()
        };
        if certificates.is_empty() {
            return None;
        }
        // The document of a worker has no issuing CA, so its first accepted CA takes that role.
        let issuing = certificates.remove(0);
        Some(Self {
            issuing,
            accepted: certificates,
        })
    }

    /// Returns the issuing CA and the accepted CAs.
    pub fn all(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.issuing).chain(&self.accepted)
    }

    /// Whether both accept the same CAs, whichever of them issues.
    pub fn accepts_same_as(&self, other: &Self) -> bool {
        self.all().all(|pem| other.has(pem)) && other.all().all(|pem| self.has(pem))
    }

    /// Whether a certificate belongs to the issuing CA or to an accepted CA.
    pub fn has(&self, certificate: &str) -> bool {
        self.all().any(|trusted| is_same_pem(trusted, certificate))
    }
}

/// Whether two PEM texts differ only in their line breaks.
pub fn is_same_pem(one: &str, other: &str) -> bool {
    let [one, other] =
        [one, other].map(|pem| pem.bytes().filter(|byte| !byte.is_ascii_whitespace()));
    one.eq(other)
}

impl Config {
    /// Whether the settings of Kubernetes are in documents of their own, as from contract v1.14 on.
    pub fn has_split_format(&self) -> bool {
        self.documents()
            .iter()
            .any(|document| document.kind() == KUBERNETES_CA_KIND)
    }

    /// Whether the CA of etcd has its own document, without which etcd accepts no second CA.
    pub fn has_etcd_ca_document(&self) -> bool {
        self.documents()
            .iter()
            .any(|document| document.kind() == ETCD_CA_KIND)
    }

    /// Returns the CA certificates of an API, or `None` if the configuration has none.
    pub fn trust(&self, ca: ClusterCa) -> Option<Trust> {
        let document = self.documents.get(self.ca_document_index(ca)?)?;
        Trust::in_document(&document.value, ca)
    }

    /// Replaces the CA certificates of an API. `key` is the private key of the issuing CA. It is
    /// written only where the configuration already has a key, so a worker never gets it.
    pub fn set_trust(&mut self, ca: ClusterCa, trust: &Trust, key: &str) {
        let Some(document) = self
            .ca_document_index(ca)
            .and_then(|index| self.documents.get_mut(index))
        else {
            return;
        };
        let mut accepted: Vec<Value> = Vec::new();
        let fields = if is_separate(&document.value, ca) {
            let fields = &mut document.value;
            if fields["issuingCA"].is_object() {
                fields["issuingCA"] = json!({"cert": trust.issuing, "key": key});
            } else {
                accepted.push(json!(trust.issuing));
            }
            accepted.extend(trust.accepted.iter().map(|pem| json!(pem)));
            fields
        } else {
            let fields = section_mut(&mut document.value, ca);
            fields["ca"]["crt"] = encoded(&trust.issuing);
            if decoded(&fields["ca"]["key"]).is_some() {
                fields["ca"]["key"] = encoded(key);
            }
            accepted.extend(
                trust
                    .accepted
                    .iter()
                    .map(|pem| json!({"crt": encoded(pem)})),
            );
            fields
        };
        if !accepted.is_empty() {
            fields["acceptedCAs"] = accepted.into();
        } else if let Some(fields) = fields.as_object_mut() {
            fields.remove("acceptedCAs");
        }
    }

    /// Copies the CAs of an API from another configuration. Does nothing unless both configurations
    /// have these CAs in the same kind of document.
    pub fn copy_trust(&mut self, ca: ClusterCa, other: &Self) {
        let source = other
            .ca_document_index(ca)
            .and_then(|index| other.documents.get(index));
        let target = self
            .ca_document_index(ca)
            .and_then(|index| self.documents.get_mut(index));
        let (Some(source), Some(target)) = (source, target) else {
            return;
        };
        if source.kind() != target.kind() {
            return;
        }
        let (source, target) = if is_separate(&source.value, ca) {
            (&source.value, &mut target.value)
        } else {
            (
                section(&source.value, ca),
                section_mut(&mut target.value, ca),
            )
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

    /// Returns the index of the document that has the CAs of an API.
    fn ca_document_index(&self, ca: ClusterCa) -> Option<usize> {
        let find = |kind: &str| {
            self.documents
                .iter()
                .position(|document| document.kind() == kind)
        };
        match ca {
            ClusterCa::Kubernetes => find(KUBERNETES_CA_KIND).or_else(|| find(MAIN)),
            ClusterCa::Talos => find(MAIN),
            // A worker has no CA of etcd.
            ClusterCa::Etcd => {
                find(ETCD_CA_KIND).or_else(|| self.find(MAIN, "/cluster/etcd/ca").and(find(MAIN)))
            }
        }
    }
}

/// Whether a document has nothing but the CAs of an API.
fn is_separate(document: &Value, ca: ClusterCa) -> bool {
    match ca {
        ClusterCa::Talos => false,
        ClusterCa::Kubernetes => document["kind"] == KUBERNETES_CA_KIND,
        ClusterCa::Etcd => document["kind"] == ETCD_CA_KIND,
    }
}

/// Returns the path of the section in the main document that has the CAs of an API.
fn section_path(ca: ClusterCa) -> &'static [&'static str] {
    match ca {
        ClusterCa::Talos => &["machine"],
        ClusterCa::Kubernetes => &["cluster"],
        ClusterCa::Etcd => &["cluster", "etcd"],
    }
}

fn section(main: &Value, ca: ClusterCa) -> &Value {
    let path = section_path(ca).iter();
    path.fold(main, |parent, name| &parent[*name])
}

fn section_mut(main: &mut Value, ca: ClusterCa) -> &mut Value {
    let path = section_path(ca).iter();
    path.fold(main, |parent, name| &mut parent[*name])
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Encodes a text in base64, as the main document has PEM.
pub(crate) fn encoded(pem: &str) -> Value {
    BASE64_STANDARD.encode(pem).into()
}

/// Decodes a text from base64, ignoring white space. Returns `None` if it is invalid or empty.
pub(crate) fn decoded(value: &Value) -> Option<String> {
    let compact: String = value.as_str()?.split_ascii_whitespace().collect();
    let text = String::from_utf8(BASE64_STANDARD.decode(compact).ok()?).ok()?;
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CONTRACTS;
    use crate::sample;

    const APIS: [ClusterCa; 2] = [ClusterCa::Talos, ClusterCa::Kubernetes];

    fn pem(name: &str) -> String {
        format!("-----BEGIN CERTIFICATE-----\n{name}\n-----END CERTIFICATE-----\n")
    }

    #[test]
    fn the_cas_are_read_beside_a_setting_of_the_wrong_type() {
        for contract in CONTRACTS {
            for is_control_plane in [false, true] {
                for ca in APIS {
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
    fn only_a_control_plane_has_a_ca_of_etcd() {
        let new = Trust {
            issuing: pem("new"),
            accepted: Vec::new(),
        };
        for contract in CONTRACTS {
            for is_control_plane in [false, true] {
                let mut config = sample(contract, is_control_plane).expect("a sample");
                config.set_trust(ClusterCa::Etcd, &new, "key");
                assert_eq!(
                    Trust::read(&config.to_yaml(), ClusterCa::Etcd),
                    is_control_plane.then(|| new.clone()),
                    "{contract}"
                );
            }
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
                .flat_map(|is_control_plane| APIS.map(|ca| (is_control_plane, ca)))
            {
                let mut config = sample(contract, is_control_plane).expect("a sample");
                let other = APIS.into_iter().find(|other| *other != ca).expect("a CA");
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
