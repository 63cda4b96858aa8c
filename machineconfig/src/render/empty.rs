//! Keeps what sets nothing as an adopted machine has it, such as `kernel: {}`, or no `debug: false`. That needs no patch, but Talos may ask for a
//! reboot to change it [adopt-what-runs].

use crate::schema::MAIN;
use crate::{Config, reject};
use serde_json::{Value, json};

/// The sections whose presence alone means nothing. An empty `machine.network` tells the contracts apart.
const SECTIONS: [&str; 9] = [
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

pub(super) fn keep(config: &mut Config, running: &Config) {
    for (pointer, default) in [("/debug", false), ("/persist", true)] {
        if config.find(MAIN, pointer) == Some(&default.into())
            && running.find(MAIN, pointer).is_none()
        {
            config.remove_field(pointer);
        }
    }
    for section in SECTIONS {
        let pointer = format!("/{}", section.replace('.', "/"));
        if config.find(MAIN, &pointer).is_none()
            && running.find(MAIN, &pointer).is_some_and(is_empty)
            && !is_replaced(section, config)
        {
            config.set_field(&pointer, json!({}));
        }
    }
}

fn is_empty(section: &Value) -> bool {
    let fields = section.as_object();
    fields.is_some_and(|fields| fields.values().all(|value| *value == json!([])))
}

/// Whether Talos rejects the section beside a document.
fn is_replaced(section: &str, config: &Config) -> bool {
    let documents = config.documents().iter();
    let mut fields = documents.flat_map(|document| reject::fields_replaced_by(document.kind()));
    fields.any(|field| field == section)
}
