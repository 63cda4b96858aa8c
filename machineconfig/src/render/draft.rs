//! A configuration that is being rendered.

use crate::Error;
use crate::config::{Config, Document};
use crate::parse::yaml::Node;
use crate::settings::sample::default_config;
use crate::talos::features::Feature;
use crate::talos::releases::version::Minor;
use serde_json::{Map, Value};

/// Talos's default configuration for a contract and a role, whose placeholders and defaults are replaced.
pub(super) struct Draft {
    /// The contract.
    release: Minor,
    pub control_plane: bool,
    /// The default configuration, without any change.
    pub contract: &'static Config,
    documents: Vec<Document>,
}

impl Draft {
    /// `None` if the contract is not supported.
    pub fn new(release: Minor, control_plane: bool) -> Option<Self> {
        let contract = default_config(release, control_plane)?;
        Some(Self {
            release,
            control_plane,
            contract,
            documents: contract.documents.clone(),
        })
    }

    /// Whether the contract has a feature.
    pub fn has(&self, feature: Feature) -> bool {
        feature.is_in_release(self.release)
    }

    /// Whether the main document contains the network of the machine.
    pub fn is_network_in_main(&self) -> bool {
        !self.has(Feature::NetworkDocuments)
    }

    /// Whether the main document contains the settings of Kubernetes.
    pub fn is_kubernetes_in_main(&self) -> bool {
        !self.has(Feature::KubernetesDocuments)
    }

    /// A value of the first document of a kind, by a JSON pointer without escapes. This is faster than
    /// `Value::pointer_mut`, which copies the name of each field twice.
    fn value(&mut self, kind: &str, pointer: &str) -> Option<&mut Value> {
        let mut documents = self.documents.iter_mut();
        let document = documents.find(|it| it.id.kind == kind)?;
        let mut names = pointer.split('/').skip(1);
        names.try_fold(&mut document.value, |value, name| match value {
            Value::Array(items) => items.get_mut(name.parse::<usize>().ok()?),
            value => value.get_mut(name),
        })
    }

    /// Replaces a text, unless the default configuration has none there for this contract and role.
    pub fn replace(&mut self, kind: &str, pointer: &str, new: impl FnOnce(&str) -> String) {
        if let Some(Value::String(text)) = self.value(kind, pointer)
            && !text.is_empty()
        {
            *text = new(text);
        }
    }

    /// The fields at a JSON pointer; `None` if the configuration has none for this contract and role.
    pub fn fields(&mut self, kind: &str, pointer: &str) -> Option<&mut Map<String, Value>> {
        self.value(kind, pointer)?.as_object_mut()
    }

    /// Sets a field if its parent exists.
    pub fn set(&mut self, kind: &str, parent: &str, field: &str, value: impl Into<Value>) {
        if let Some(fields) = self.fields(kind, parent) {
            fields.insert(field.to_owned(), value.into());
        }
    }

    /// Sets entries of a map, which is created if it does not exist.
    pub fn extend(
        &mut self,
        (kind, parent, field): (&str, &str, &str),
        entries: impl IntoIterator<Item = (String, Value)>,
    ) {
        let entries: Map<_, _> = entries.into_iter().collect();
        let fields = self.fields(kind, parent).filter(|_| !entries.is_empty());
        let map = fields.map(|it| it.entry(field).or_insert_with(|| Map::new().into()));
        if let Some(Value::Object(map)) = map {
            map.extend(entries);
        }
    }

    /// Adds a document, which must match its type.
    pub fn add(&mut self, document: &Value) -> Result<(), Error> {
        let document = Document::read_known(&Node::from_value(document))?;
        self.documents.push(document);
        Ok(())
    }

    /// Removes the documents of a kind.
    pub fn remove(&mut self, kind: &str) {
        self.documents.retain(|it| it.id.kind != kind);
    }

    pub fn finish(self) -> Result<Config, Error> {
        Config::new(self.documents)
    }
}
