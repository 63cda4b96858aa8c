//! The size limits of each resource, from the schema of its CRD.

use super::{MAX_ANNOTATION_BYTES, MAX_OWNERS, MAX_SPEC_VALUES};
use ichor_crds::{VERSION, crd_of, kind_names};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use std::collections::BTreeMap;
use std::sync::{LazyLock, OnceLock};

/// The limits of a value and its children. Types are checked when the object is decoded.
#[derive(Debug, Default)]
pub(super) struct Limits {
    /// Maximum number of characters in a string.
    pub(super) length: Option<usize>,
    /// Maximum number of items in a list.
    pub(super) items: Option<usize>,
    /// Maximum number of entries in a map.
    pub(super) entries: Option<usize>,
    /// Maximum size of all keys and strings of a map, in bytes.
    pub(super) bytes: Option<usize>,
    /// Maximum number of values within it.
    pub(super) values: Option<usize>,
    /// Maximum of a number.
    pub(super) most: Option<f64>,
    /// Limits of the named fields.
    pub(super) fields: BTreeMap<String, Limits>,
    /// Limits of the values of a map.
    pub(super) entry: Option<Box<Limits>>,
    /// Limits of each item of a list.
    pub(super) item: Option<Box<Limits>>,
}

static ANY: LazyLock<Limits> = LazyLock::new(Limits::default);

/// The kind and the limits of each resource.
static RESOURCES: LazyLock<BTreeMap<&str, (&str, OnceLock<Limits>)>> = LazyLock::new(|| {
    let entries = kind_names().map(|(kind, resource)| (resource, (kind, OnceLock::new())));
    entries.collect()
});

/// Builds the limits in advance, so that the first request is not delayed.
pub(crate) fn prepare() {
    for resource in RESOURCES.keys() {
        of(resource);
    }
}

/// The limits of an object of `resource`.
pub(super) fn of(resource: &str) -> &'static Limits {
    let Some((kind, limits)) = RESOURCES.get(resource) else {
        return any();
    };
    limits.get_or_init(|| {
        let mut versions = crd_of(kind).into_iter().flat_map(|crd| crd.spec.versions);
        let version = versions.find(|version| version.name == VERSION);
        let schema = version.and_then(|version| version.schema?.open_api_v3_schema);
        with_metadata(schema.as_ref().map_or_default(Limits::from))
    })
}

/// Limits of a value without a schema.
pub(super) fn any() -> &'static Limits {
    &ANY
}

/// Adds the limits of metadata, which the schema does not contain.
fn with_metadata(mut object: Limits) -> Limits {
    let annotations = Limits {
        bytes: Some(MAX_ANNOTATION_BYTES),
        ..Limits::default()
    };
    let owners = Limits {
        items: Some(MAX_OWNERS),
        ..Limits::default()
    };
    let metadata = Limits {
        fields: BTreeMap::from([
            ("annotations".to_owned(), annotations),
            ("ownerReferences".to_owned(), owners),
        ]),
        ..Limits::default()
    };
    object.fields.insert("metadata".to_owned(), metadata);
    if let Some(spec) = object.fields.get_mut("spec") {
        spec.values = Some(MAX_SPEC_VALUES);
    }
    object
}

impl From<&JSONSchemaProps> for Limits {
    fn from(schema: &JSONSchemaProps) -> Self {
        let size = |most: Option<i64>| most.and_then(|most| usize::try_from(most).ok());
        let fields = schema.properties.iter().flatten();
        let entry = match &schema.additional_properties {
            Some(JSONSchemaPropsOrBool::Schema(entry)) => Some(entry.as_ref()),
            _ => None,
        };
        let item = match &schema.items {
            Some(JSONSchemaPropsOrArray::Schema(item)) => Some(item.as_ref()),
            _ => None,
        };
        Self {
            length: size(schema.max_length),
            items: size(schema.max_items),
            entries: size(schema.max_properties),
            bytes: None,
            values: None,
            most: schema.maximum,
            fields: fields
                .map(|(name, schema)| (name.clone(), schema.into()))
                .collect(),
            entry: entry.map(|schema| Box::new(schema.into())),
            item: item.map(|schema| Box::new(schema.into())),
        }
    }
}
