//! Preserves how an adopted machine writes settings that have no effect [adopt-what-runs].
//!
//! Examples are an empty section such as `kernel: {}`, or an omitted `debug: false`. Such a
//! difference should need no patch, but Talos may require a reboot to change it.

use crate::Config;
use crate::check::reject;
use crate::talos::schema::MAIN;
use serde_json::{Value, json};

/// The sections that have no effect while they are empty. `machine.network` is not listed, because
/// an empty `machine.network` distinguishes one contract from another.
const NO_EFFECT_WHEN_EMPTY: [&str; 9] = [
    "cluster.adminKubeconfig",
    "cluster.coreDNS",
    "cluster.externalCloudProvider",
    "machine.controlPlane",
    "machine.kernel",
    "machine.logging",
    "machine.systemDiskEncryption",
    "machine.time",
    "machine.udev",
];

/// Removes the defaults that `running` omits, and adds the empty sections that `running` has.
pub(super) fn keep_spelling(config: &mut Config, running: &Config) {
    for (pointer, default) in [("/debug", false), ("/persist", true)] {
        if config.find(MAIN, pointer) == Some(&default.into())
            && running.find(MAIN, pointer).is_none()
        {
            config.remove_field(pointer);
        }
    }
    for section in NO_EFFECT_WHEN_EMPTY {
        let pointer = format!("/{}", section.replace('.', "/"));
        if config.find(MAIN, &pointer).is_none()
            && running.find(MAIN, &pointer).is_some_and(is_empty)
            && !is_replaced(section, config)
        {
            config.set_field(&pointer, json!({}));
        }
    }
}

/// Whether a section has no fields, or only empty lists.
fn is_empty(section: &Value) -> bool {
    let fields = section.as_object();
    fields.is_some_and(|fields| fields.values().all(|value| *value == json!([])))
}

/// Whether the configuration has a document that replaces the section, so that Talos would reject
/// the two together.
fn is_replaced(section: &str, config: &Config) -> bool {
    config
        .documents()
        .iter()
        .flat_map(|document| reject::fields_replaced_by(document.kind()))
        .any(|field| field == section)
}
