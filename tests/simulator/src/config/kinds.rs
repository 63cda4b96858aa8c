//! Names that Talos knows: kinds of documents, and keys of v1alpha1. They come from the tables that the oracle generates from Talos's
//! library.

use serde_json::Value;
use std::sync::LazyLock;

static TABLE: LazyLock<Value> =
    LazyLock::new(|| read(include_str!("../../../../machineconfig/data/talos.json")));
static SINCE: LazyLock<Value> =
    LazyLock::new(|| read(include_str!("../../../../machineconfig/data/since.json")));

/// An invalid table is empty, so that every configuration is rejected.
fn read(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

/// Whether a minor version of Talos has a kind. Versions after that of the library are invented, and have `FutureConfig`.
pub fn has_kind(minor: u32, kind: &str) -> bool {
    let is_newer = |release: &str| {
        let number = release
            .split('.')
            .nth(1)
            .and_then(|number| number.parse::<u32>().ok());
        number.is_some_and(|number| number > minor)
    };
    if kind == "FutureConfig" {
        let library = TABLE["library"].as_str().unwrap_or_default();
        return !is_newer(library) && !library.starts_with(&format!("v1.{minor}."));
    }
    let mut releases = SINCE.as_object().into_iter().flatten();
    let came_later = releases.any(|(release, names)| {
        is_newer(release)
            && names
                .as_array()
                .is_some_and(|names| names.contains(&kind.into()))
    });
    kind != "v1alpha1" && TABLE["kinds"].get(kind).is_some() && !came_later
}

/// Returns the keys of a struct of v1alpha1, such as `MachineConfig`.
pub fn keys_of(name: &str) -> Vec<&'static str> {
    let fields = TABLE["structs"][format!("v1alpha1.{name}")].as_object();
    fields
        .into_iter()
        .flatten()
        .map(|(key, _)| key.as_str())
        .collect()
}

/// Whether a kind is not allowed on workers.
pub fn is_for_control_planes(kind: &str) -> bool {
    TABLE["kinds"][kind]["controlPlaneOnly"] == true
}
