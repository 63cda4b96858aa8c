//! The types of Talos's documents, loaded once from `data/talos.json`, and those of the kubelet from `data/kubelet.json`.

use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::sync::LazyLock;

/// The name for the main document, which has no kind.
pub(crate) const MAIN: &str = "v1alpha1";
/// The struct with the settings of the kubelet.
pub(crate) const KUBELET: &str = "kubelet.KubeletConfiguration";
/// The fields of `machine.features` that protect the Talos API when they are true. A patch may only switch them on.
pub(crate) const SAFEGUARDS: [&str; 2] = ["rbac", "apidCheckExtKeyUsage"];

/// The type of a field, as required for decoding, merging and deleting.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Type {
    Text,
    /// A text whose leading blank lines are ignored.
    Trimmed,
    Bool,
    Int {
        min: i64,
        max: u64,
    },
    Float,
    Any,
    /// A map of any values.
    Object,
    /// Command line arguments by name: a text or a list.
    Args,
    Leaf(Leaf),
    /// A certificate, a key or both, in these fields. Either all fields exist or none.
    Pem(Vec<String>),
    /// The name of an enumeration.
    Enum(String),
    /// A pointer, which distinguishes missing from empty.
    Pointer(Box<Self>),
    List(Box<Self>),
    /// A list whose items are merged by a key.
    Keyed(String),
    Map(Box<Self>),
    /// A struct by name.
    Struct(String),
}

impl Type {
    /// The type of the value with this key; `None` for an unknown field.
    pub fn field(&'static self, key: &str) -> Option<&'static Self> {
        match self {
            Self::Pointer(inner) => inner.field(key),
            Self::Struct(name) => fields(name).get(key).map(|field| &field.ty),
            Self::Pem(names) => names.iter().any(|it| it == key).then_some(&Self::Any),
            Self::Map(of) => Some(of),
            _ => Some(&Self::Any),
        }
    }

    /// The minor version of Talos that has introduced a field of this type.
    pub fn since(&self, key: &str) -> usize {
        match self {
            Self::Pointer(inner) => inner.since(key),
            Self::Struct(name) => fields(name).get(key).map_or(OLDEST_MINOR, |it| it.since),
            _ => OLDEST_MINOR,
        }
    }

    /// The type of the items of a list.
    pub fn item(&'static self) -> &'static Self {
        match self {
            Self::Pointer(inner) => inner.item(),
            Self::List(of) => of,
            Self::Keyed(name) => keyed(name).map_or(&Self::Any, |list| &list.of),
            _ => &Self::Any,
        }
    }

    pub fn is_struct(&self) -> bool {
        match self {
            Self::Pointer(inner) => inner.is_struct(),
            other => matches!(other, Self::Struct(_)),
        }
    }
}

/// A text with its own format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leaf {
    Address,
    AddressPort,
    Bytes,
    ByteSize,
    Cel,
    DiskMatcher,
    DiskSize,
    Duration,
    HardwareAddress,
    PortRange,
    Prefix,
    Size,
    Url,
}

pub(crate) struct Field {
    pub ty: Type,
    /// The patch replaces the old value instead of merging it.
    pub replace: bool,
    /// The minor version of Talos that has introduced it.
    pub since: usize,
}

/// A list whose items are merged by the first of these fields that the patch's item has.
pub(crate) struct Keyed {
    pub of: Type,
    pub by: Vec<String>,
    /// The patch's item replaces the old one.
    pub replace: bool,
}

pub(crate) struct Kind {
    pub ty: Type,
    pub named: bool,
    pub conflicts: Vec<String>,
    /// The minor version of Talos that has introduced it.
    pub since: usize,
}

#[derive(Default)]
pub(crate) struct Schema {
    kinds: HashMap<String, Kind>,
    structs: HashMap<String, BTreeMap<String, Field>>,
    lists: HashMap<String, Keyed>,
    enums: HashMap<String, Vec<String>>,
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    // If the table is invalid, no kind is known and everything is rejected. A test loads it.
    let table = serde_json::from_str(include_str!("../../data/talos.json"));
    let mut schema = table.map_or_default(|table| Schema::read(&table));
    for (minor, name) in introductions() {
        if let Some(since) = schema.since_mut(&name) {
            *since = minor;
        }
    }
    schema
});

/// A separate table, because no document refers to these types, and their fields are none of Talos.
static KUBELET_SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let table = serde_json::from_str(include_str!("../../data/kubelet.json"));
    table.map_or_default(|table| Schema::read(&table))
});

/// The minor version of the oldest supported contract.
pub(crate) const OLDEST_MINOR: usize = 9;

/// The minor version of a contract of Talos 1.
pub(crate) fn minor(contract: &str) -> Option<usize> {
    let mut parts = contract.trim_start_matches('v').splitn(3, '.');
    if parts.next() != Some("1") {
        return None;
    }
    parts.next()?.parse().ok()
}

/// Kinds, and fields as `package.Struct.field`, each with the minor version of Talos that has introduced it.
fn introductions() -> Vec<(usize, String)> {
    let releases: BTreeMap<String, Vec<String>> =
        serde_json::from_str(include_str!("../../data/since.json")).unwrap_or_default();
    let each = releases.into_iter().flat_map(|(release, names)| {
        let since = minor(&release);
        names
            .into_iter()
            .filter_map(move |name| Some((since?, name)))
    });
    each.collect()
}

pub(crate) fn kind(name: &str) -> Option<&'static Kind> {
    SCHEMA.kinds.get(name)
}

pub(crate) fn kinds() -> impl Iterator<Item = &'static String> {
    SCHEMA.kinds.keys()
}

/// The fields of a struct; none if it is unknown.
pub(crate) fn fields(name: &str) -> &'static BTreeMap<String, Field> {
    static NONE: BTreeMap<String, Field> = BTreeMap::new();
    let of_talos = SCHEMA.structs.get(name);
    of_talos
        .or_else(|| KUBELET_SCHEMA.structs.get(name))
        .unwrap_or(&NONE)
}

/// Whether any struct has a field with this name.
pub(crate) fn is_field(name: &str) -> bool {
    SCHEMA.structs.values().any(|it| it.contains_key(name))
}

pub(crate) fn keyed(name: &str) -> Option<&'static Keyed> {
    SCHEMA.lists.get(name)
}

/// The names of an enumeration, starting with the zero value.
pub(crate) fn names(name: &str) -> &'static [String] {
    SCHEMA.enums.get(name).map_or(&[], Vec::as_slice)
}

impl Schema {
    fn since_mut(&mut self, name: &str) -> Option<&mut usize> {
        Some(match name.rsplit_once('.') {
            Some((parent, field)) => &mut self.structs.get_mut(parent)?.get_mut(field)?.since,
            None => &mut self.kinds.get_mut(name)?.since,
        })
    }

    fn read(table: &Value) -> Self {
        let mut schema = Self {
            enums: entries(&table["enums"], texts),
            ..Self::default()
        };
        let lists = &table["lists"];
        let ty = |notation: &Value| {
            let text = notation.as_str().unwrap_or_default();
            parse(text, lists, &schema.enums)
        };
        let read_lists = entries(lists, |list| Keyed {
            of: ty(&list["of"]),
            by: texts(&list["by"]),
            replace: list["replace"] == true,
        });
        let kinds = entries(&table["kinds"], |kind| Kind {
            ty: ty(&kind["type"]),
            named: kind["named"] == true,
            conflicts: texts(&kind["conflicts"]),
            since: OLDEST_MINOR,
        });
        let structs = entries(&table["structs"], |fields| {
            entries(fields, |notation| {
                let text = notation.as_str().unwrap_or_default();
                Field {
                    ty: parse(text.trim_end_matches(" replace"), lists, &schema.enums),
                    replace: text.ends_with(" replace"),
                    since: OLDEST_MINOR,
                }
            })
            .into_iter()
            .collect()
        });
        (schema.lists, schema.kinds, schema.structs) = (read_lists, kinds, structs);
        schema
    }
}

fn entries<T>(map: &Value, read: impl Fn(&Value) -> T) -> HashMap<String, T> {
    let fields = map.as_object().into_iter().flatten();
    fields.map(|(k, v)| (k.clone(), read(v))).collect()
}

fn texts(list: &Value) -> Vec<String> {
    let items = list.as_array().into_iter().flatten();
    items
        .filter_map(|it| it.as_str().map(str::to_owned))
        .collect()
}

/// Parses the notation of a type: `*` pointer, `[]` list, `map[]` map by name, then a keyword or the name of a type.
fn parse(text: &str, lists: &Value, enums: &HashMap<String, Vec<String>>) -> Type {
    let inner = |rest| Box::new(parse(rest, lists, enums));
    if let Some(rest) = text.strip_prefix('*') {
        return Type::Pointer(inner(rest));
    }
    if let Some(rest) = text.strip_prefix("[]") {
        return Type::List(inner(rest));
    }
    if let Some(rest) = text.strip_prefix("map[]") {
        return Type::Map(inner(rest));
    }
    let int = |min, max| Type::Int { min, max };
    match text {
        "string" => Type::Text,
        "trimmed" => Type::Trimmed,
        "bool" => Type::Bool,
        "int" | "int64" => int(i64::MIN, i64::MAX.unsigned_abs()),
        "int32" => int(i32::MIN.into(), i32::MAX.unsigned_abs().into()),
        "int16" => int(i16::MIN.into(), i16::MAX.unsigned_abs().into()),
        "int8" => int(i8::MIN.into(), i8::MAX.unsigned_abs().into()),
        "uint" | "uint64" => int(0, u64::MAX),
        "uint32" => int(0, u32::MAX.into()),
        "uint16" => int(0, u16::MAX.into()),
        "uint8" => int(0, u8::MAX.into()),
        "float32" | "float64" => Type::Float,
        "any" => Type::Any,
        "object" => Type::Object,
        "args" => Type::Args,
        "address" => Type::Leaf(Leaf::Address),
        "addressport" => Type::Leaf(Leaf::AddressPort),
        "bytes" => Type::Leaf(Leaf::Bytes),
        "bytesize" => Type::Leaf(Leaf::ByteSize),
        "cel" => Type::Leaf(Leaf::Cel),
        "diskmatcher" => Type::Leaf(Leaf::DiskMatcher),
        "disksize" => Type::Leaf(Leaf::DiskSize),
        "duration" => Type::Leaf(Leaf::Duration),
        "hardwareaddress" => Type::Leaf(Leaf::HardwareAddress),
        "portrange" => Type::Leaf(Leaf::PortRange),
        "prefix" => Type::Leaf(Leaf::Prefix),
        "size" => Type::Leaf(Leaf::Size),
        "url" => Type::Leaf(Leaf::Url),
        name if name.starts_with("pem ") => {
            Type::Pem(name.split(' ').skip(1).map(str::to_owned).collect())
        }
        name if lists.get(name).is_some() => Type::Keyed(name.to_owned()),
        name if enums.contains_key(name) => Type::Enum(name.to_owned()),
        name => Type::Struct(name.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_introduced_kind_and_field_exists() {
        let all = introductions();
        assert!(all.len() > 100);
        for (minor, name) in all {
            let since = match name.rsplit_once('.') {
                Some((parent, field)) => fields(parent).get(field).map(|it| it.since),
                None => kind(&name).map(|it| it.since),
            };
            assert_eq!(since, Some(minor), "{name}");
        }
    }

    /// The table is valid, and every type in it exists.
    #[test]
    fn every_type_is_known() {
        fn known(ty: &Type) -> bool {
            match ty {
                Type::Pointer(inner) | Type::List(inner) | Type::Map(inner) => known(inner),
                Type::Struct(name) => {
                    SCHEMA.structs.contains_key(name) || KUBELET_SCHEMA.structs.contains_key(name)
                }
                Type::Keyed(name) => keyed(name).is_some_and(|it| known(&it.of)),
                _ => true,
            }
        }
        assert!(SCHEMA.kinds.len() > 80 && SCHEMA.structs.len() > 200);
        assert!(kind(MAIN).is_some() && kind("HostnameConfig").is_some());
        for (name, entry) in &SCHEMA.kinds {
            assert!(known(&entry.ty), "{name}");
        }
        for (name, fields) in SCHEMA.structs.iter().chain(&KUBELET_SCHEMA.structs) {
            for (field, entry) in fields {
                assert!(known(&entry.ty), "{name}.{field}: {:?}", entry.ty);
            }
        }
    }
}
