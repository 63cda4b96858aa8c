//! The keys, the identity and the networks of a cluster have two places: fields of the main document, and a document of their own. This module
//! reads what they mean in either place, and moves them [protect-values].

mod forms;

pub(crate) use forms::complete_accounts;

use crate::config::{Config, Document};
use crate::encryption::{self, Encryption};
use crate::schema::MAIN;
use crate::yaml::Node;
use crate::{network, normalize};
use forms::Form::{self, Authority, Certificates, Key, Plain};
use serde_json::{Value, json};
use std::borrow::Cow;

/// Settings that move together.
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
    Fields,
    Document,
}

/// A field of the main document, its name in the other document, and how its value differs. An empty name is the whole document.
type Field = (&'static str, &'static str, Form);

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

    /// Returns its documents and its fields (`v1alpha1_k8s_bridge.go`).
    #[rustfmt::skip]
    fn table(self) -> (&'static [&'static str], &'static [Field]) {
        match self {
            Self::Cluster => (&["KubeClusterConfig"], &[("/cluster/clusterName", "clusterName", Plain), ("/cluster/controlPlane/endpoint", "endpoint", Plain)]),
            Self::Network => (&["KubeNetworkConfig", forms::FLANNEL], &[("/cluster/network", "", Plain)]),
            Self::Identity => (&["DiscoveryIdentityConfig"], &[("/cluster/id", "clusterID", Plain), ("/cluster/secret", "clusterSecret", Plain)]),
            Self::TalosCa => (&[], &[("/machine/ca", "issuingCA", Authority), ("/machine/acceptedCAs", "acceptedCAs", Certificates)]),
            Self::KubernetesCa => (&["KubeAPIServerCAConfig"], &[("/cluster/ca", "issuingCA", Authority), ("/cluster/acceptedCAs", "acceptedCAs", Certificates)]),
            Self::AggregatorCa => (&["KubeAggregatorCAConfig"], &[("/cluster/aggregatorCA", "issuingCA", Authority)]),
            Self::EtcdCa => (&["EtcdCAConfig"], &[("/cluster/etcd/ca", "issuingCA", Authority)]),
            Self::Accounts => (&["KubeServiceAccountConfig"], &[("/cluster/serviceAccount", "issuer", Key)]),
            Self::Encryption => (&[encryption::DOCUMENT], &[("/cluster/secretboxEncryptionSecret", "secretbox", Plain), ("/cluster/aescbcEncryptionSecret", "aescbc", Plain)]),
        }
    }

    /// Returns where a configuration has the group; `None` if it lacks it.
    pub fn place(self, config: &Config) -> Option<Place> {
        if self.document(config).is_some() {
            Some(Place::Document)
        } else {
            self.has_fields(config).then_some(Place::Fields)
        }
    }

    fn has_fields(self, config: &Config) -> bool {
        let mut values = self
            .table()
            .1
            .iter()
            .filter_map(|field| config.find(MAIN, field.0));
        values.any(|value| !value.is_null() && value != "" && *value != json!([]))
    }

    /// Returns what the group means, in the form of its document and with its defaults. One that is in both places has no meaning, and stays as it
    /// is, so that the conflict is reported.
    pub fn read(self, config: &Config) -> Option<Value> {
        let place = self.place(config)?;
        if place == Place::Document && self.has_fields(config) {
            return None;
        }
        let mut meaning = self
            .document(config)
            .map_or_else(|| self.read_fields(config), settings);
        match self {
            Self::Cluster | Self::Identity => {}
            Self::Network => forms::complete_network(&mut meaning, config, place),
            Self::TalosCa | Self::KubernetesCa | Self::AggregatorCa | Self::EtcdCa => {
                forms::complete_authority(&mut meaning);
            }
            Self::Accounts => forms::complete_accounts(&mut meaning, network::endpoint(config)),
            Self::Encryption => meaning = json!({"config": Encryption::of(config).written()}),
        }
        Some(meaning)
    }

    /// Returns a configuration with this meaning in this place; `None` if the place cannot express it.
    pub fn written(self, config: &Config, place: Place, meaning: &Value) -> Option<Config> {
        let mut changed = config.clone();
        self.remove(&mut changed);
        match place {
            Place::Fields => self.write_fields(&mut changed, meaning),
            Place::Document => changed
                .documents
                .extend(self.to_documents(config, meaning)?),
        }
        self.is_same(&changed, meaning).then_some(changed)
    }

    /// Writes the group as `model` does if both mean the same. Otherwise it keeps its meaning, and moves to the place that `model` has.
    pub fn follow(self, config: &mut Config, model: &Config) {
        if self.spelling(config).eq(self.spelling(model)) {
            return;
        }
        let Some((meaning, place)) = self.read(config).zip(self.place(model)) else {
            return;
        };
        let mut copied = config.clone();
        self.copy(&mut copied, model);
        if !self.is_same(&copied, &meaning) {
            self.move_to(config, place);
        } else if !copied.same_meaning(config) {
            // Empty fields alone are not copied, because stored hashes depend on the bytes [same-input-same-bytes].
            *config = copied;
        }
    }

    /// Moves the group, unless that would change its meaning.
    pub fn move_to(self, config: &mut Config, place: Place) {
        if self.place(config) != Some(place)
            && let Some(meaning) = self.read(config)
            && let Some(moved) = self.written(config, place, &meaning)
        {
            *config = moved;
        }
    }

    /// Replaces the group with that of `source`, as it is written there.
    pub fn copy(self, config: &mut Config, source: &Config) {
        let (kinds, fields) = self.table();
        self.remove(config);
        for (pointer, ..) in fields {
            if let Some(value) = source.find(MAIN, pointer) {
                config.set_field(pointer, value.clone());
            }
        }
        let documents = source
            .documents
            .iter()
            .filter(|document| kinds.contains(&document.kind()));
        config.documents.extend(documents.cloned());
    }

    fn is_same(self, config: &Config, meaning: &Value) -> bool {
        if self == Self::Encryption {
            return Encryption::of(config).has_same_keys(&Encryption::read(&meaning["config"]));
        }
        let mut wanted = meaning.clone();
        let own = self.read(config).unwrap_or_default();
        // Only control planes install a CNI, and the documents of a worker name none.
        if self == Self::Network && (own["cni"].is_null() || wanted["cni"].is_null()) {
            wanted["cni"] = own["cni"].clone();
        }
        forms::comparable(&own) == forms::comparable(&wanted)
    }

    fn document(self, config: &Config) -> Option<&Document> {
        let kind = self.table().0.first()?;
        config
            .documents
            .iter()
            .find(|document| document.kind() == *kind)
    }

    fn spelling(self, config: &Config) -> impl Iterator<Item = Option<&Value>> {
        let (kinds, fields) = self.table();
        let documents = kinds.iter().map(|kind| config.find(kind, ""));
        documents.chain(fields.iter().map(|field| config.find(MAIN, field.0)))
    }

    fn remove(self, config: &mut Config) {
        let (kinds, fields) = self.table();
        config
            .documents
            .retain(|document| !kinds.contains(&document.kind()));
        for (pointer, ..) in fields {
            config.remove_field(pointer);
        }
    }

    fn read_fields(self, config: &Config) -> Value {
        let mut meaning = json!({});
        for (pointer, name, form) in self.table().1 {
            match config.find(MAIN, pointer) {
                Some(whole) if name.is_empty() => meaning = whole.clone(),
                Some(value) => meaning[name] = form.for_document(value),
                None => {}
            }
        }
        forms::without_empty(meaning)
    }

    fn write_fields(self, config: &mut Config, meaning: &Value) {
        let values = if self == Self::Encryption {
            let encryption = Encryption::read(&meaning["config"]);
            let [secretbox, aescbc] = encryption.first_keys();
            json!({"secretbox": secretbox, "aescbc": aescbc})
        } else if self == Self::Network {
            json!({"": forms::network_fields(meaning)})
        } else {
            meaning.clone()
        };
        for (pointer, name, form) in self.table().1 {
            if !values[name].is_null() {
                config.set_field(pointer, form.for_fields(&values[name]));
            }
        }
    }

    fn to_documents(self, config: &Config, meaning: &Value) -> Option<Vec<Document>> {
        let bodies = match self {
            // Only the old fields of a worker may lack the name.
            Self::Cluster if meaning["clusterName"].is_null() => return None,
            Self::Network => forms::network_documents(meaning, config),
            Self::KubernetesCa => vec![forms::authority_document(meaning)],
            Self::Cluster
            | Self::Identity
            | Self::TalosCa
            | Self::AggregatorCa
            | Self::EtcdCa
            | Self::Accounts
            | Self::Encryption => vec![meaning.clone()],
        };
        let documents = self.table().0.iter().zip(bodies).map(|(kind, mut body)| {
            body["apiVersion"] = "v1alpha1".into();
            body["kind"] = (*kind).into();
            Document::read_known(&Node::from_value(&body)).ok()
        });
        documents.collect()
    }
}

/// Returns the fields of a document without those that identify it.
fn settings(document: &Document) -> Value {
    let mut settings = normalize::of(document);
    settings["apiVersion"].take();
    settings["kind"].take();
    forms::without_empty(settings)
}

impl Config {
    /// Returns the configuration with its endpoint and its networks where a generated one of its format has them. A change of them is then the
    /// same on an adopted machine and on a new one [one-gate].
    pub(crate) fn in_usual_places(&self) -> Cow<'_, Self> {
        let is_new =
            self.has_split_format() || Group::Identity.place(self) == Some(Place::Document);
        let usual = if is_new {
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

    /// Returns the same configuration with its keys, its identity and its networks in the places that `model` has for them. Where both mean
    /// the same, it also gets the spelling of `model`, such as an omitted default or a last provider `identity`.
    #[must_use]
    pub fn placed_like(mut self, model: &Self) -> Self {
        // Beside another CNI, an omitted default would stay omitted, and look like a deletion.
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
            group.follow(&mut self, model);
        }
        self
    }
}
