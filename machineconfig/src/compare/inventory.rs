//! Lists the settings and list items of a configuration as digests, so that the same change can be
//! recognized on different machines [one-gate].
//!
//! A *part* is one setting or list item. Its *place* is a digest of where it is in the
//! configuration, and so identifies the same part on every machine of a cluster.

mod tags;

use crate::config::{Config, Document, Id};
use crate::merge::normalize;
use crate::merge::values as merge;
use crate::settings::component::{Component, at_version};
use crate::talos::schema::{self, Type};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, HashMap};
use std::fmt;

/// Maximum length of the path of a part, in characters.
const PATH_MAX: usize = 80;

/// The digests of all settings and list items of a configuration. They are keyed with the cluster's
/// machine token, so they cannot be used to test guesses of a secret.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    settings: BTreeMap<u64, Entry>,
    /// The digests of the tags of the Kubernetes images, by their places. They have no key.
    tags: BTreeMap<u64, u64>,
}

/// One setting or list item that a change sets or removes. Statuses store parts as text, so the
/// computation of the digests must not change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The field that contains the part, such as `machine.env` or `KubeletConfig: extraArgs`. The
    /// keys of maps are left out, because they may be secret.
    pub path: String,
    /// Digest of the part's full path. A list item is identified by its content, and not by its
    /// position.
    pub place: u64,
    /// Digest of the value before the change, or `None` if the change adds the part.
    pub before: Option<u64>,
    /// Digest of the value after the change, or `None` if the change removes the part.
    pub after: Option<u64>,
    /// Whether the change adds or removes the whole list item or named document that has the part.
    /// Its place then depends on that item, so only `path` shows which list it is in.
    pub is_item: bool,
}

#[derive(Clone, Debug)]
struct Entry {
    path: String,
    value: u64,
    /// Whether the entry stands alone. Other entries, such as a filled map, appear and disappear
    /// with their children, which does not count as a separate change.
    is_leaf: bool,
    /// The place of the innermost list item or named document that has the entry.
    item: Option<u64>,
}

impl Inventory {
    /// Lists the settings of a configuration. The Kubernetes version in images is left out, because
    /// an upgrade must count neither as a change nor as the correction of a change. A tag that does
    /// change is a separate part, which [`Part::of_tags`] returns.
    pub fn of(config: &Config) -> Self {
        let main = config.documents().first().map(Document::value);
        let token = main.and_then(|main| main["machine"]["token"].as_str());
        let mut builder = InventoryBuilder {
            key: Sha256::digest(token.unwrap_or_default()).into(),
            entries: BTreeMap::new(),
            repeats: HashMap::new(),
        };
        for document in config.in_usual_places().documents() {
            let identity = format!(
                "{} {}",
                document.kind(),
                document.name().unwrap_or_default()
            );
            let path = if document.id.is_main() {
                String::new()
            } else {
                format!("{}: ", document.kind())
            };
            let place = builder.digest(0, &identity);
            let top = Position {
                place,
                path,
                item: document.name().map(|_| place),
                ty: document.kind_entry().map(|kind| &kind.ty),
            };
            builder.add(&top, &comparable_settings(document));
        }
        Self {
            settings: builder.entries,
            tags: tags::digests(config).collect(),
        }
    }

    /// Returns the digest of the value at the place of a part.
    pub fn value(&self, part: &Part) -> Option<u64> {
        let setting = self.settings.get(&part.place).map(|entry| entry.value);
        setting.or_else(|| self.tags.get(&part.place).copied())
    }

    /// Whether the place of a part has a value outside of any list item and named document.
    pub fn has_plain_setting(&self, part: &Part) -> bool {
        let entry = self.settings.get(&part.place);
        entry.is_some_and(|entry| entry.item.is_none())
    }

    /// Returns what was set or removed since an earlier configuration, sorted by place.
    pub fn since(&self, earlier: &Self) -> Vec<Part> {
        let removed = earlier
            .settings
            .iter()
            .filter(|(place, _)| !self.settings.contains_key(place));
        let mut parts = Vec::new();
        for (place, entry) in self.settings.iter().chain(removed) {
            let before = earlier.settings.get(place).map(|old| old.value);
            let after = self.settings.get(place).map(|new| new.value);
            let is_in_both = before.is_some() && after.is_some();
            if before != after && (entry.is_leaf || is_in_both) {
                parts.push(Part {
                    path: entry
                        .path
                        .trim_end_matches(['.', ':', ' '])
                        .chars()
                        .take(PATH_MAX)
                        .collect(),
                    place: *place,
                    before,
                    after,
                    is_item: entry.item.is_some_and(|item| {
                        self.settings.contains_key(&item) != earlier.settings.contains_key(&item)
                    }),
                });
            }
        }
        parts.sort_by_key(|part| part.place);
        parts
    }
}

impl Part {
    /// Parses a part in the form that `Display` writes. Returns `None` for any other text.
    pub fn parse(text: &str) -> Option<Self> {
        let (rest, values) = text.rsplit_once(' ')?;
        let (path, place) = rest.rsplit_once(' ')?;
        let (before, after) = values.split_once('>')?;
        let digest = |text: &str| u64::from_str_radix(text, 16);
        let value = |text: &str| (!text.is_empty()).then(|| digest(text)).transpose();
        Some(Self {
            path: path.to_owned(),
            place: digest(place).ok()?,
            before: value(before).ok()?,
            after: value(after).ok()?,
            is_item: place.starts_with('+'),
        })
    }
}

/// Writes `PATH PLACE BEFORE>AFTER`. An absent value is empty. The place of an item has a plus sign,
/// which leaves its number the same.
impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |value: Option<u64>| value.map_or_default(|digest| format!("{digest:x}"));
        write!(
            f,
            "{} {}{:x} {}>{}",
            self.path,
            if self.is_item { "+" } else { "" },
            self.place,
            text(self.before),
            text(self.after)
        )
    }
}

/// Returns the normalized settings of a document, without the fields that identify the document,
/// and without the Kubernetes version in images.
fn comparable_settings(document: &Document) -> Value {
    let mut settings = normalize::of(document);
    if let Some(fields) = settings.as_object_mut() {
        fields.retain(|key, _| !Id::FIELDS.contains(&key.as_str()));
    }
    for (kind, pointer) in Component::ALL
        .into_iter()
        .flat_map(Component::image_locations)
    {
        if kind == document.kind()
            && let Some(Value::String(image)) = settings.pointer_mut(pointer)
            && let Some(without_version) = at_version(image, "")
        {
            *image = without_version;
        }
    }
    settings
}

/// Where a value is in its document.
struct Position {
    place: u64,
    path: String,
    /// The place of the innermost list item or named document around the value.
    item: Option<u64>,
    /// `None` for an unknown setting.
    ty: Option<&'static Type>,
}

/// An inventory that is being built.
struct InventoryBuilder {
    key: [u8; 32],
    entries: BTreeMap<u64, Entry>,
    /// How often each list item has appeared so far, by its digest. This gives repeated items
    /// different places.
    repeats: HashMap<u64, usize>,
}

impl InventoryBuilder {
    /// Adds entries for a value and for everything inside it.
    fn add(&mut self, at: &Position, value: &Value) {
        match value {
            Value::Object(fields) => {
                self.insert(at, at.place, "", fields.is_empty());
                for (key, field) in fields {
                    // The keys of maps stay out of the path, because they may be secret.
                    let is_struct_field = at.ty.is_some_and(Type::is_struct);
                    let below = Position {
                        place: self.digest(at.place, &format!(".{key}")),
                        path: if is_struct_field {
                            format!("{}{key}.", at.path)
                        } else {
                            at.path.clone()
                        },
                        item: at.item,
                        ty: at.ty.and_then(|ty| ty.field(key)),
                    };
                    self.add(&below, field);
                }
            }
            Value::Array(items) => self.add_list(at, items),
            scalar => self.insert(at, at.place, &scalar.to_string(), true),
        }
    }

    /// Adds the items of a list, and one more entry for their order.
    ///
    /// An item that has a merge key is listed field by field. A patch may set only one of its
    /// fields, such as the MTU of a link, while the other fields differ between machines.
    fn add_list(&mut self, at: &Position, elements: &[Value]) {
        self.insert(at, at.place, "", elements.is_empty());
        let keyed = if let Some(Type::Keyed(name)) = at.ty {
            schema::keyed(name)
        } else {
            None
        };
        let mut texts = Vec::new();
        for element in elements {
            let mut element = element.clone();
            element.sort_all_objects();
            let key = keyed.and_then(|keyed| merge::keys(keyed, &element).next());
            let text = match &key {
                Some((_, key)) => key.clone(),
                None => element.to_string(),
            };
            let place = self.place_of_item(at, &text);
            let inside = Position {
                place,
                path: at.path.clone(),
                item: Some(place),
                ty: at.ty.map(Type::item),
            };
            if key.is_some() {
                self.add(&inside, &element);
            } else {
                self.insert(&inside, place, "", true);
            }
            texts.push(text);
        }
        // The place of the order depends on the sorted items. So the order counts as changed only
        // between two lists that have the same items.
        let order = texts.join(",");
        texts.sort();
        let place = self.digest(at.place, &format!("order {}", texts.join(",")));
        self.insert(at, place, &order, false);
    }

    /// Returns the place of the next list item with this text. Each call counts as one more
    /// occurrence of the item.
    fn place_of_item(&mut self, at: &Position, text: &str) -> u64 {
        let item_digest = self.digest(at.place, &format!("item {text}"));
        let repeats = self.repeats.entry(item_digest).or_default();
        *repeats += 1;
        let number = repeats.to_string();
        self.digest(item_digest, &number)
    }

    fn insert(&mut self, at: &Position, place: u64, value: &str, is_leaf: bool) {
        let entry = Entry {
            path: at.path.clone(),
            value: self.digest(place, value),
            is_leaf,
            item: at.item,
        };
        self.entries.insert(place, entry);
    }

    fn digest(&self, parent: u64, text: &str) -> u64 {
        digest(&self.key, parent, text)
    }
}

/// Returns the keyed digest of a text below a parent. It has only 48 bits, because thousands of
/// statuses may store such digests.
fn digest(key: &[u8], parent: u64, text: &str) -> u64 {
    let bytes = Sha256::new_with_prefix(key)
        .chain_update(parent.to_be_bytes())
        .chain_update(text)
        .finalize();
    bytes
        .iter()
        .take(6)
        .fold(0, |digest, byte| digest << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(token: &str, before: &str, after: &str) -> Vec<Part> {
        let inventory = |fields: &str| {
            let text = format!("machine: {{token: {token}, {fields}}}");
            Inventory::of(&Config::parse(&text).expect("a configuration"))
        };
        inventory(after).since(&inventory(before))
    }

    #[test]
    #[rustfmt::skip]
    fn one_patch_is_one_change_on_different_machines() {
        let link = |fields| format!("network: {{interfaces: [{{interface: eth0, {fields}}}]}}");
        for (what, one, other, is_same) in [
            ("another old value", ["", "env: {A: b}"], ["env: {A: c}", "env: {A: b}"], true),
            ("another new value", ["", "env: {A: b}"], ["", "env: {A: c}"], false),
            ("a removal", ["env: {A: b}", ""], ["env: {A: c, B: d}", "env: {B: d}"], true),
            ("an item", ["", "certSANs: [a]"], ["certSANs: [b]", "certSANs: [b, a]"], true),
            ("a repeated item", ["", "certSANs: [a]"], ["certSANs: [a]", "certSANs: [a, a]"], false),
            ("two orders", ["certSANs: [a, b]", "certSANs: [b, a]"], ["certSANs: [b, a]", "certSANs: [a, b]"], false),
            ("a field of a link", [&link(""), &link("mtu: 9")], [&link("dhcp: true"), &link("dhcp: true, mtu: 9")], true),
            ("beside another link", [&link(""), &link("mtu: 9")], [&link("}, {interface: eth1, mtu: 9"), &link("mtu: 9}, {interface: eth1, mtu: 9")], true),
            ("an upgrade", ["", "kubelet: {image: 'a:v1.35.0'}"], ["", "kubelet: {image: 'a:v1.36.0'}"], true),
            ("the order of fields", ["", "files: [{op: create, path: /var/a}]"], ["", "files: [{path: /var/a, op: create}]"], true),
        ] {
            let [one, other] = [one, other].map(|[before, after]| match parts("t", before, after).as_slice() {
                [part] => (part.place, part.after),
                parts => panic!("{what}: {parts:?}"),
            });
            assert_eq!(one == other, is_same, "{what}");
        }
    }

    #[test]
    #[rustfmt::skip]
    fn a_part_knows_whether_its_whole_item_comes_or_goes() {
        let link = |fields| format!("network: {{interfaces: [{{interface: eth0, {fields}}}]}}");
        for (before, after, want) in [
            ("", "env: {A: b}", false),
            ("", "kubelet: {extraConfig: {maxPods: 9}}", false),
            ("", "kubelet: {extraConfig: {clusterDNS: [a]}}", true),
            ("certSANs: [a]", "certSANs: [b]", true),
            ("", &link("mtu: 9"), true),
            (&link("mtu: 8"), &link("mtu: 9"), false),
            (&link(""), &link("addresses: [10.0.0.1/8]"), true),
            ("", "}\n---\n{apiVersion: v1alpha1, kind: EtcFileConfig, name: a, contents: b", true),
            ("", "}\n---\n{apiVersion: v1alpha1, kind: SysctlConfig, params: {a: b}", false),
        ] {
            let parts = parts("t", before, after);
            assert!(!parts.is_empty(), "{after}");
            for part in parts {
                assert_eq!(part.is_item, want, "{after}");
                assert_eq!(Part::parse(&part.to_string()), Some(part));
            }
        }
    }

    #[test]
    fn the_stored_text_stays_the_same_and_depends_on_the_token() {
        let part = |token| parts(token, "", "env: {PASSWORD: tiger}").remove(0);
        assert_eq!(
            part("t").to_string(),
            "machine.env 9e1bf78bef7c >88da31b67706"
        );
        assert_eq!(Part::parse(&part("t").to_string()), Some(part("t")));
        assert_ne!(part("t").place, part("u").place);
        assert_ne!(part("t").after, part("u").after);
        assert_eq!(Part::parse("machine.env"), None);
    }
}
