//! The types of Talos's documents, loaded once from `data/talos.json`, and those of the kubelet from `data/kubelet.json`.
//!
//! A field has two types. Ichor reads and writes it with a *loose* one, which no release changes, so that stored patches
//! keep their bytes [same-input-same-bytes]. The *exact* one is Talos's. It gives findings, and decides about merges from
//! contract v1.15 on. For most fields, both are the same.

use super::features::Feature;
use super::kinds;
use super::releases::version::{Minor, NEWEST_TALOS, OLDEST_TALOS};
use super::table::{self, Redacted, Stored, Table};
use std::collections::{BTreeMap, HashMap};
use std::sync::LazyLock;

pub(crate) use kinds::MAIN;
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

const INT64: Type = Type::Int {
    min: i64::MIN,
    max: i64::MAX.unsigned_abs(),
};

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

    /// Returns the type that Talos has for a field of this struct.
    pub fn exact_field(&self, key: &str) -> Option<&'static Self> {
        let Self::Struct(name) = self.without_pointer() else {
            return None;
        };
        Some(&fields(name).get(key)?.exact.as_ref()?.ty)
    }

    /// The minor version of Talos that has introduced a field of this type.
    pub fn since(&self, key: &str) -> Minor {
        match self {
            Self::Pointer(inner) => inner.since(key),
            Self::Struct(name) => fields(name)
                .get(key)
                .map_or(OLDEST_TALOS, |it| it.origin.since),
            _ => OLDEST_TALOS,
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

    /// Returns the type with which a field is read that release 0.12.0 did not know. It keeps the spelling of values.
    fn loosened(&self) -> Self {
        match self {
            Self::Pointer(inner) => Self::Pointer(inner.loosened().into()),
            Self::List(of) => Self::List(of.loosened().into()),
            Self::Map(of) => Self::Map(of.loosened().into()),
            Self::Leaf(Leaf::Octal) => self.clone(),
            Self::Leaf(_) | Self::Enum(_) => Self::Text,
            Self::Int { .. } => INT64,
            other => other.clone(),
        }
    }

    pub fn without_pointer(&self) -> &Self {
        match self {
            Self::Pointer(inner) => inner,
            other => other,
        }
    }

    pub fn is_struct(&self) -> bool {
        matches!(self.without_pointer(), Self::Struct(_))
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
    /// A mode of a file, which Talos reads only in octal notation.
    Octal,
    PortRange,
    Prefix,
    Size,
    Url,
}

/// The rules by which patches are merged, which depend on the contract [patch-like-talos].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Merging(Option<Minor>);

impl Merging {
    /// The rules of the newest talosctl that Ichor knows.
    pub const TALOSCTL: Self = Self(Some(NEWEST_TALOS));

    /// Returns the rules of a contract.
    pub fn of(contract: &str) -> Self {
        Self(
            Minor::of_contract(contract)
                .filter(|release| Feature::ExactMerges.is_in_release(*release)),
        )
    }

    /// Whether the rules are those of a release of Talos, and not those of Ichor 0.12.0.
    pub(crate) fn is_exact(self) -> bool {
        self.0.is_some()
    }

    /// Whether a kind or a field is merged by its type. One that came later is merged without, as it was while only an
    /// annotation allowed it.
    fn knows(self, origin: Origin) -> bool {
        self.0
            .map_or(origin.is_stored, |release| origin.since <= release)
    }
}

/// When a kind or a field has appeared.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    /// The minor release of Talos that has introduced it.
    pub since: Minor,
    /// Whether Ichor 0.12.0 knew it.
    is_stored: bool,
}

pub(crate) struct Field {
    /// The loose type.
    pub ty: Type,
    /// Whether a patch replaces the old value under the contracts without exact merges.
    replace: bool,
    /// `None` if Talos has no such field, but stored patches may.
    pub exact: Option<Exact>,
    /// Whether an empty value means something else than a missing one, although the loose type does not show that.
    pub keeps_empty: bool,
    pub origin: Origin,
}

/// A field as Talos has it.
pub(crate) struct Exact {
    pub ty: Type,
    /// Whether a patch replaces the old value instead of merging into it.
    pub replace: bool,
}

impl Field {
    /// Returns the type by which the field is merged, and whether a patch replaces it. `None` if it is merged without a type.
    pub fn merged_as(&self, merging: Merging) -> Option<(&Type, bool)> {
        if !merging.knows(self.origin) {
            None
        } else if merging.is_exact() {
            self.exact.as_ref().map(|exact| (&exact.ty, exact.replace))
        } else {
            Some((&self.ty, self.replace))
        }
    }

    /// Returns the type through which a deletion finds its target.
    pub fn deleted_as(&self, merging: Merging) -> &Type {
        self.merged_as(merging).map_or(&self.ty, |(ty, _)| ty)
    }
}

/// A list whose items are merged by the first of these fields that the patch's item has.
pub(crate) struct Keyed {
    pub of: Type,
    pub by: Vec<String>,
    /// The patch's item replaces the old one.
    pub replace: bool,
    /// Items without a key are appended, instead of matching each other.
    pub allows_unnamed: bool,
}

pub(crate) struct Kind {
    pub ty: Type,
    pub named: bool,
    /// The kinds that may not have a document with the same name.
    pub conflicts: Vec<String>,
    pub is_for_control_planes: bool,
    pub redacted: Vec<Redacted>,
    pub origin: Origin,
}

impl Kind {
    /// Returns the type by which a document is merged.
    pub fn merged_as(&self, merging: Merging) -> &Type {
        if merging.knows(self.origin) {
            &self.ty
        } else {
            &Type::Any
        }
    }
}

struct Schema {
    kinds: BTreeMap<&'static str, Kind>,
    structs: HashMap<&'static str, BTreeMap<String, Field>>,
    lists: HashMap<&'static str, Keyed>,
    table: Table,
}

/// The tags of fields that Ichor follows.
pub(crate) const TAGS: [&str; 2] = [REPLACE, "omitonlyifnil"];
const REPLACE: &str = "replace";

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| Schema::read(table::talos(), &table::stored()));

/// A separate table, because no document refers to these types, and their fields are none of Talos.
static KUBELET_SCHEMA: LazyLock<Schema> =
    LazyLock::new(|| Schema::read(table::kubelet(), &Stored::default()));

pub(crate) fn kind(name: &str) -> Option<&'static Kind> {
    SCHEMA.kinds.get(name)
}

pub(crate) fn kinds() -> impl Iterator<Item = (&'static str, &'static Kind)> {
    SCHEMA.kinds.iter().map(|(name, kind)| (*name, kind))
}

/// The kinds that Talos rejects on a worker.
pub(crate) fn control_plane_kinds() -> impl Iterator<Item = &'static str> {
    kinds()
        .filter(|(_, kind)| kind.is_for_control_planes)
        .map(|(name, _)| name)
}

/// Whether Talos rejects a kind on a worker.
pub fn is_for_control_planes(name: &str) -> bool {
    kind(name).is_some_and(|kind| kind.is_for_control_planes)
}

/// The field of a struct whose text may be written instead of the struct.
pub(crate) fn shorthand(name: &str) -> Option<&'static str> {
    SCHEMA.table.shorthands.get(name).copied()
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
    SCHEMA.table.enums.get(name).map_or(&[], Vec::as_slice)
}

impl Schema {
    fn read(table: Table, stored: &Stored) -> Self {
        let releases: HashMap<&str, Minor> = table::introductions()
            .into_iter()
            .filter_map(|(release, names)| Some((Minor::of_release(release)?, names)))
            .flat_map(|(release, names)| names.into_iter().map(move |name| (name, release)))
            .collect();
        let origin = |name: &str, was_unknown: bool| {
            let since = releases.get(name).copied().unwrap_or(OLDEST_TALOS);
            let is_stored = !was_unknown && since <= Feature::ExactMerges.since().minor;
            Origin { since, is_stored }
        };
        let may_conflict = |kind: &str| !stored.kinds_without_conflicts.contains(&kind);
        // A kind that nobody has judged stays unknown, so that a new table alone removes no guard.
        let judged = table
            .kinds
            .iter()
            .filter(|(name, _)| kinds::of(name).is_some());
        let kinds = judged.map(|(name, entry)| {
            let conflicts = entry
                .conflicts
                .iter()
                .filter(|other| may_conflict(name) && may_conflict(other));
            let kind = Kind {
                ty: parse(entry.r#type, &table),
                named: entry.named,
                conflicts: conflicts.cloned().collect(),
                is_for_control_planes: entry.control_plane_only,
                redacted: entry.redacted.clone(),
                origin: origin(name, stored.unknown_kinds.contains(name)),
            };
            (*name, kind)
        });
        let lists = table.lists.iter().map(|(name, list)| {
            let keyed = Keyed {
                of: parse(list.of, &table),
                by: list.by.clone(),
                replace: list.replace,
                allows_unnamed: list.unnamed,
            };
            (*name, keyed)
        });
        let mut structs: HashMap<_, BTreeMap<_, _>> = HashMap::new();
        let mut path = String::new();
        for (name, fields) in &table.structs {
            let read = structs.entry(*name).or_default();
            for (key, notation) in fields {
                path.clear();
                path.extend([name, ".", key]);
                let earlier = stored.fields.get(path.as_str()).copied();
                let origin = origin(&path, earlier == Some(None));
                let loose = earlier
                    .unwrap_or(Some(notation))
                    .filter(|_| origin.is_stored);
                read.insert(
                    (*key).to_owned(),
                    Field::read(loose, Some(notation), origin, &table),
                );
            }
        }
        for (path, notation) in &stored.fields {
            if let Some((name, key)) = path.rsplit_once('.')
                && let Some(fields) = structs.get_mut(name)
                && !fields.contains_key(key)
            {
                fields.insert(
                    key.to_owned(),
                    Field::read(*notation, None, origin(path, false), &table),
                );
            }
        }
        Self {
            kinds: kinds.collect(),
            lists: lists.collect(),
            structs,
            table,
        }
    }
}

impl Field {
    /// Reads the notations of a field. Without a loose one, the loose type follows from the exact one.
    fn read(loose: Option<&str>, exact: Option<&str>, origin: Origin, table: &Table) -> Self {
        let has_tag = |notation: &str, tag: &str| notation.split(' ').any(|word| word == tag);
        let read = |notation: &str| Exact {
            ty: parse(notation.split(' ').next().unwrap_or_default(), table),
            replace: has_tag(notation, REPLACE),
        };
        // Without `replace`, an empty list only keeps its spelling.
        let clears_list =
            exact.is_some_and(|notation| TAGS.iter().all(|tag| has_tag(notation, tag)));
        let exact = exact.map(read);
        let Exact { ty, replace } = loose.map_or_else(
            || Exact {
                ty: exact
                    .as_ref()
                    .map_or(Type::Any, |exact| exact.ty.loosened()),
                replace: false,
            },
            read,
        );
        let is_pointer = exact
            .as_ref()
            .is_some_and(|exact| matches!(exact.ty, Type::Pointer(_)));
        Self {
            keeps_empty: clears_list || (is_pointer && matches!(ty, Type::Int { .. })),
            ty,
            replace,
            exact,
            origin,
        }
    }
}

/// Parses the notation of a type: `*` pointer, `[]` list, `map[]` map by name, then a keyword or the name of a type.
fn parse(text: &str, table: &Table) -> Type {
    let inner = |rest| Box::new(parse(rest, table));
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
        "int" | "int64" => INT64,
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
        "octal" => Type::Leaf(Leaf::Octal),
        "portrange" => Type::Leaf(Leaf::PortRange),
        "prefix" => Type::Leaf(Leaf::Prefix),
        "size" => Type::Leaf(Leaf::Size),
        "url" => Type::Leaf(Leaf::Url),
        name if let Some(fields) = name.strip_prefix("pem:") => {
            Type::Pem(fields.split(',').map(str::to_owned).collect())
        }
        name if table.lists.contains_key(name) => Type::Keyed(name.to_owned()),
        name if table.enums.contains_key(name) => Type::Enum(name.to_owned()),
        name => Type::Struct(name.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_introduced_kind_and_field_exists() {
        let all = table::introductions();
        assert!(all.len() > 5);
        for (release, names) in all {
            for name in names {
                let origin = match name.rsplit_once('.') {
                    Some((parent, field)) => fields(parent).get(field).map(|it| it.origin),
                    None => kind(name).map(|it| it.origin),
                };
                assert_eq!(
                    origin.map(|it| it.since),
                    Minor::of_release(release),
                    "{name}"
                );
            }
        }
    }

    /// The table is valid, and every type in it exists.
    #[test]
    fn every_type_is_known() {
        fn known(ty: &Type) -> bool {
            match ty {
                Type::Pointer(inner) | Type::List(inner) | Type::Map(inner) => known(inner),
                Type::Struct(name) => {
                    SCHEMA.structs.contains_key(name.as_str())
                        || KUBELET_SCHEMA.structs.contains_key(name.as_str())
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
