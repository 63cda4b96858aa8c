//! The objects of one kind, by name, by key, and by the fields that the API server can select.

use super::digest::{Digest, digest};
use super::keys::{Key, Kind};
use ichor_core::Parsed;
use kube::{CustomResourceExt, ResourceExt};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A stored object.
pub type Stored<K> = Arc<Parsed<K>>;

/// The objects of one kind.
pub(super) struct Objects<K> {
    by_name: HashMap<String, Stored<K>>,
    /// The second part of the index is the address of the object in memory, because several objects may have the same key.
    index: BTreeMap<(Digest, usize), Stored<K>>,
    /// The fields that the API server can select.
    selectable: Vec<String>,
}

impl<K: Kind> Objects<K> {
    pub(super) fn new() -> Self {
        Self {
            by_name: HashMap::new(),
            index: BTreeMap::new(),
            selectable: selectable::<K>(),
        }
    }

    /// Returns the object with this name.
    pub(super) fn get(&self, name: &str) -> Option<Stored<K>> {
        self.by_name.get(name).cloned()
    }

    /// Returns all objects.
    pub(super) fn all(&self) -> Vec<Stored<K>> {
        self.by_name.values().cloned().collect()
    }

    /// Returns the objects with this key.
    pub(super) fn with_key(&self, key: &Key) -> Vec<Stored<K>> {
        self.find(digest(key))
    }

    /// Returns the objects whose field has this value; `None` if the API server cannot select the field.
    pub(super) fn with_field(&self, field: &str, value: &str) -> Option<Vec<Stored<K>>> {
        let is_known = self.selectable.iter().any(|known| known == field);
        is_known.then(|| self.find(digest((field, value))))
    }

    /// Inserts an object, and returns the one that had its name before.
    pub(super) fn replace(&mut self, object: Stored<K>) -> Option<Stored<K>> {
        let name = object.name_any();
        let before = self.remove(&name);
        for digest in Self::digests(&object) {
            let entry = (digest, address(&object));
            self.index.insert(entry, Arc::clone(&object));
        }
        self.by_name.insert(name, object);
        before
    }

    /// Removes the object with this name, and returns it.
    pub(super) fn remove(&mut self, name: &str) -> Option<Stored<K>> {
        let object = self.by_name.remove(name)?;
        for digest in Self::digests(&object) {
            self.index.remove(&(digest, address(&object)));
        }
        Some(object)
    }

    fn find(&self, digest: Digest) -> Vec<Stored<K>> {
        let found = self.index.range((digest, 0)..=(digest, usize::MAX));
        found.map(|(_, object)| Arc::clone(object)).collect()
    }

    /// Returns the digests of the keys and the selectable fields of an object.
    fn digests(object: &K) -> Vec<Digest> {
        let spec = K::spec_fields(object.spec());
        let status = object.status().map_or_default(K::status_fields);
        let fields = spec.iter().chain(&status).map(digest);
        let keys = object.keys();
        fields.chain(keys.iter().map(digest)).collect()
    }
}

fn address<K>(object: &Stored<K>) -> usize {
    Arc::as_ptr(object).addr()
}

/// Returns the fields of a kind that the API server can select, from its CRD.
fn selectable<K: CustomResourceExt>() -> Vec<String> {
    let versions = K::crd().spec.versions.into_iter();
    let fields = versions.flat_map(|version| version.selectable_fields.unwrap_or_default());
    fields
        .map(|field| field.json_path.trim_start_matches('.').to_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_crds::TalosMachine;
    use serde_json::json;

    fn machine(name: &str, approval: &str, hostname: &str) -> Stored<TalosMachine> {
        let object = json!({
            "metadata": {"name": name}, "status": {"nodeName": format!("node-{name}")},
            "spec": {"approval": approval, "hostname": hostname, "identity": {"uuid": name}},
        });
        Arc::new(Parsed::read(&object).expect("an object"))
    }

    /// The names of the machines whose field has this value.
    fn names(machines: &Objects<TalosMachine>, field: &str, value: &str) -> Option<String> {
        let found = machines.with_field(field, value)?;
        let mut names: Vec<_> = found.iter().map(|machine| machine.name_any()).collect();
        names.sort_unstable();
        Some(names.join(" "))
    }

    #[test]
    fn objects_are_found_by_the_current_values_of_their_fields() {
        let mut machines = Objects::new();
        let called = |machines: &Objects<_>, hostname| {
            names(machines, "spec.hostname", hostname).expect("a field")
        };
        machines.replace(machine("a", "Pending", "one"));
        machines.replace(machine("b", "Pending", "one"));
        assert_eq!(called(&machines, "one"), "a b");
        machines.replace(machine("a", "Pending", "two"));
        assert_eq!(
            (called(&machines, "one"), called(&machines, "two")),
            ("b".to_owned(), "a".to_owned())
        );
        assert_eq!(
            names(&machines, "status.nodeName", "node-a").as_deref(),
            Some("a")
        );
        machines.remove("a");
        assert_eq!(called(&machines, "two"), "");
        machines.remove("b");
        assert!(machines.index.is_empty());
    }

    #[test]
    fn a_field_that_cannot_be_selected_is_unknown() {
        let mut machines = Objects::new();
        machines.replace(machine("a", "Pending", "one"));
        assert_eq!(names(&machines, "spec.approval", "Pending"), None);
    }

    #[test]
    fn an_undecodable_object_is_found_by_the_fields_that_can_be_read() {
        let mut machines = Objects::new();
        machines.replace(machine("a", "Quarantined", "one"));
        assert_eq!(
            names(&machines, "spec.hostname", "one").as_deref(),
            Some("a")
        );
        let stored = machines.get("a").expect("stored");
        assert!(!stored.is_complete());
    }
}
