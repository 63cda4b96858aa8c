//! Reads and moves the settings that Talos accepts in two places [protect-values].
//!
//! The keys, the identity and the networks of a cluster can be in fields of the main document
//! (`v1alpha1`), or in separate documents such as `KubeNetworkConfig`. To compare or move such a
//! group of settings, Ichor first reads its *canonical value*: the settings as the separate
//! document would have them, with all defaults filled in. That value is the same in both places.

mod forms;

pub(crate) use forms::complete_accounts;

use crate::config::{Config, Document};
use crate::merge::normalize;
use crate::parse::yaml::Node;
use crate::settings::encryption::{self, Encryption};
use crate::settings::network;
use crate::talos::schema::MAIN;
use forms::ValueType::{self, Authority, Certificates, Key, Plain};
use serde_json::{Value, json};
use std::borrow::Cow;

/// A group of settings that move together between the main document and a separate document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    Cluster,
    Network,
    Identity,
    TalosCa,
    KubernetesCa,
    AggregatorCa,
    EtcdCa,
    Accounts,
    Encryption,
}

/// Where a configuration has a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// In fields of the main document.
    Fields,
    /// In a separate document.
    Document,
}

/// A setting of a group: its JSON pointer in the main document, its field name in the separate
/// document, and how its value is converted. An empty name stands for the whole separate document.
type Field = (&'static str, &'static str, ValueType);

impl Group {
    pub const ALL: [Self; 9] = [
        Self::Cluster,
        Self::Network,
        Self::Identity,
        Self::TalosCa,
        Self::KubernetesCa,
        Self::AggregatorCa,
        Self::EtcdCa,
        Self::Accounts,
        Self::Encryption,
    ];

    /// Returns the kinds of the separate documents that may have the group. The first kind has the
    /// group's own settings.
    fn kinds(self) -> &'static [&'static str] {
        match self {
            Self::Cluster => &["KubeClusterConfig"],
            Self::Network => &["KubeNetworkConfig", forms::FLANNEL],
            Self::Identity => &["DiscoveryIdentityConfig"],
            Self::TalosCa => &[],
            Self::KubernetesCa => &["KubeAPIServerCAConfig"],
            Self::AggregatorCa => &["KubeAggregatorCAConfig"],
            Self::EtcdCa => &["EtcdCAConfig"],
            Self::Accounts => &["KubeServiceAccountConfig"],
            Self::Encryption => &[encryption::DOCUMENT],
        }
    }

    /// Returns the group's fields in the main document (Talos's `v1alpha1_k8s_bridge.go`).
    fn fields(self) -> &'static [Field] {
        match self {
            Self::Cluster => &[
                ("/cluster/clusterName", "clusterName", Plain),
                ("/cluster/controlPlane/endpoint", "endpoint", Plain),
            ],
            Self::Network => &[("/cluster/network", "", Plain)],
            Self::Identity => &[
                ("/cluster/id", "clusterID", Plain),
                ("/cluster/secret", "clusterSecret", Plain),
            ],
            Self::TalosCa => &[
                ("/machine/ca", "issuingCA", Authority),
                ("/machine/acceptedCAs", "acceptedCAs", Certificates),
            ],
            Self::KubernetesCa => &[
                ("/cluster/ca", "issuingCA", Authority),
                ("/cluster/acceptedCAs", "acceptedCAs", Certificates),
            ],
            Self::AggregatorCa => &[("/cluster/aggregatorCA", "issuingCA", Authority)],
            Self::EtcdCa => &[("/cluster/etcd/ca", "issuingCA", Authority)],
            Self::Accounts => &[("/cluster/serviceAccount", "issuer", Key)],
            Self::Encryption => &[
                ("/cluster/secretboxEncryptionSecret", "secretbox", Plain),
                ("/cluster/aescbcEncryptionSecret", "aescbc", Plain),
            ],
        }
    }

    /// Returns where a configuration has the group, or `None` if the group is absent.
    pub fn place(self, config: &Config) -> Option<Place> {
        if self.document(config).is_some() {
            Some(Place::Document)
        } else {
            self.has_fields(config).then_some(Place::Fields)
        }
    }

    fn has_fields(self, config: &Config) -> bool {
        self.fields()
            .iter()
            .filter_map(|(pointer, ..)| config.find(MAIN, pointer))
            .any(|value| !value.is_null() && value != "" && *value != json!([]))
    }

    /// Returns the canonical value of the group: its settings as the separate document would have
    /// them, with defaults filled in.
    ///
    /// Returns `None` if the group is absent, or is in both places. Such a group is never moved, so
    /// that validation still reports the conflict.
    pub fn read(self, config: &Config) -> Option<Value> {
        let place = self.place(config)?;
        if place == Place::Document && self.has_fields(config) {
            return None;
        }
        let mut canonical = self
            .document(config)
            .map_or_else(|| self.read_fields(config), document_settings);
        match self {
            Self::Cluster | Self::Identity => {}
            Self::Network => forms::complete_network(&mut canonical, config, place),
            Self::TalosCa | Self::KubernetesCa | Self::AggregatorCa | Self::EtcdCa => {
                forms::complete_authority(&mut canonical);
            }
            Self::Accounts => forms::complete_accounts(&mut canonical, network::endpoint(config)),
            Self::Encryption => {
                canonical = json!({"config": Encryption::of(config).to_config_field()});
            }
        }
        Some(canonical)
    }

    /// Returns a copy of `config` in which the group has the value `canonical`, and is written in
    /// `place`. Returns `None` if that place cannot express the value.
    pub fn with_canonical(
        self,
        config: &Config,
        place: Place,
        canonical: &Value,
    ) -> Option<Config> {
        let mut changed = config.clone();
        self.remove(&mut changed);
        match place {
            Place::Fields => self.write_fields(&mut changed, canonical),
            Place::Document => changed
                .documents
                .extend(self.to_documents(config, canonical)?),
        }
        self.has_canonical(&changed, canonical).then_some(changed)
    }

    /// Writes the group in `config` like the group in `reference`, without changing its canonical
    /// value.
    ///
    /// If that value is the same in both configurations, the group is copied exactly as `reference`
    /// writes it. Otherwise it only moves to the place that `reference` uses.
    pub fn write_like(self, config: &mut Config, reference: &Config) {
        if self.raw_values(config).eq(self.raw_values(reference)) {
            return;
        }
        let (Some(canonical), Some(place)) = (self.read(config), self.place(reference)) else {
            return;
        };
        let mut copied = config.clone();
        self.copy(&mut copied, reference);
        if !self.has_canonical(&copied, &canonical) {
            self.move_to(config, place);
        } else if !copied.same_meaning(config) {
            // The copy is skipped if it differs only in empty fields, because stored hashes depend
            // on the exact bytes [same-input-same-bytes].
            *config = copied;
        }
    }

    /// Moves the group, unless that would change its canonical value.
    pub fn move_to(self, config: &mut Config, place: Place) {
        if self.place(config) != Some(place)
            && let Some(canonical) = self.read(config)
            && let Some(moved) = self.with_canonical(config, place, &canonical)
        {
            *config = moved;
        }
    }

    /// Replaces the group in `config` with the group in `source`, exactly as `source` writes it.
    pub fn copy(self, config: &mut Config, source: &Config) {
        self.remove(config);
        for (pointer, ..) in self.fields() {
            if let Some(value) = source.find(MAIN, pointer) {
                config.set_field(pointer, value.clone());
            }
        }
        let documents = source
            .documents
            .iter()
            .filter(|document| self.kinds().contains(&document.kind()));
        config.documents.extend(documents.cloned());
    }

    fn has_canonical(self, config: &Config, canonical: &Value) -> bool {
        if self == Self::Encryption {
            return Encryption::of(config).has_same_keys(&Encryption::read(&canonical["config"]));
        }
        let mut wanted = canonical.clone();
        let actual = self.read(config).unwrap_or_default();
        // Only control planes install a CNI, and the documents of a worker name none.
        if self == Self::Network && (actual["cni"].is_null() || wanted["cni"].is_null()) {
            wanted["cni"] = actual["cni"].clone();
        }
        forms::without_pem_whitespace(&actual) == forms::without_pem_whitespace(&wanted)
    }

    fn document(self, config: &Config) -> Option<&Document> {
        let kind = self.kinds().first()?;
        config
            .documents
            .iter()
            .find(|document| document.kind() == *kind)
    }

    /// Returns the group's documents and fields exactly as a configuration writes them.
    fn raw_values(self, config: &Config) -> impl Iterator<Item = Option<&Value>> {
        let documents = self.kinds().iter().map(|kind| config.find(kind, ""));
        let fields = self
            .fields()
            .iter()
            .map(|(pointer, ..)| config.find(MAIN, pointer));
        documents.chain(fields)
    }

    fn remove(self, config: &mut Config) {
        config
            .documents
            .retain(|document| !self.kinds().contains(&document.kind()));
        for (pointer, ..) in self.fields() {
            config.remove_field(pointer);
        }
    }

    fn read_fields(self, config: &Config) -> Value {
        let mut canonical = json!({});
        for (pointer, name, value_type) in self.fields() {
            match config.find(MAIN, pointer) {
                Some(whole) if name.is_empty() => canonical = whole.clone(),
                Some(value) => canonical[name] = value_type.for_separate_document(value),
                None => {}
            }
        }
        forms::without_empty(canonical)
    }

    fn write_fields(self, config: &mut Config, canonical: &Value) {
        let values = if self == Self::Encryption {
            let encryption = Encryption::read(&canonical["config"]);
            let [secretbox, aescbc] = encryption.first_keys();
            json!({"secretbox": secretbox, "aescbc": aescbc})
        } else if self == Self::Network {
            json!({"": forms::network_fields(canonical)})
        } else {
            canonical.clone()
        };
        for (pointer, name, value_type) in self.fields() {
            if !values[name].is_null() {
                config.set_field(pointer, value_type.for_main_document(&values[name]));
            }
        }
    }

    fn to_documents(self, config: &Config, canonical: &Value) -> Option<Vec<Document>> {
        let bodies = match self {
            // The document requires a cluster name, which the main document of a worker may lack.
            Self::Cluster if canonical["clusterName"].is_null() => return None,
            Self::Network => forms::network_documents(canonical, config),
            Self::KubernetesCa => vec![forms::authority_document(canonical)],
            Self::Cluster
            | Self::Identity
            | Self::TalosCa
            | Self::AggregatorCa
            | Self::EtcdCa
            | Self::Accounts
            | Self::Encryption => vec![canonical.clone()],
        };
        let documents = self.kinds().iter().zip(bodies).map(|(kind, mut body)| {
            body["apiVersion"] = "v1alpha1".into();
            body["kind"] = (*kind).into();
            Document::read_known(&Node::from_value(&body)).ok()
        });
        documents.collect()
    }
}

/// Returns the settings of a document, without `apiVersion`, `kind` and empty fields.
fn document_settings(document: &Document) -> Value {
    let mut settings = normalize::of(document);
    settings["apiVersion"].take();
    settings["kind"].take();
    forms::without_empty(settings)
}

impl Config {
    /// Returns the configuration with its endpoint and its networks in the places that a generated
    /// configuration of the same format uses. A change of these settings then looks the same on an
    /// adopted machine and on a new machine [one-gate].
    pub(crate) fn in_usual_places(&self) -> Cow<'_, Self> {
        let has_new_format =
            self.has_split_format() || Group::Identity.place(self) == Some(Place::Document);
        let usual = if has_new_format {
            Place::Document
        } else {
            Place::Fields
        };
        let mut config = Cow::Borrowed(self);
        for group in [Group::Cluster, Group::Network] {
            if group.place(self).is_some_and(|place| place != usual) {
                group.move_to(config.to_mut(), usual);
            }
        }
        config
    }

    /// Returns an equivalent configuration that has its keys, its identity and its networks in the
    /// same places as `model`. Settings that mean the same in both also get the spelling of
    /// `model`, such as an omitted default or a trailing provider `identity`.
    #[must_use]
    pub fn placed_like(mut self, model: &Self) -> Self {
        // Write out the default networks first. If `model` has another CNI, its spelling is not
        // copied, and a default that only `model` writes out would look like a deletion.
        for document in &mut self.documents {
            let pointer = if document.kind() == "KubeNetworkConfig" {
                ""
            } else {
                "/cluster/network"
            };
            if let Some(network) = document
                .value
                .pointer_mut(pointer)
                .filter(|network| network.is_object())
            {
                forms::add_default_networks(network);
            }
        }
        for group in Group::ALL {
            group.write_like(&mut self, model);
        }
        self
    }
}
