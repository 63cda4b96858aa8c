//! Compares the keys in the secrets bundle of a cluster with those that its control planes run
//! [keys-never-change].

use ichor_crds::TalosMachine;
use ichor_machineconfig::{Config, Keys};

/// Returns the hash of the keys in a control plane's configuration. Returns `None` for a worker,
/// which has only some of the keys.
pub fn control_plane_keys(config: &Config) -> Option<String> {
    let role = config
        .documents()
        .iter()
        .find_map(|document| document.value().pointer("/machine/type"))?;
    (role != "worker").then(|| Keys::of_config(config).hash())
}

/// Returns the hash of the keys that an approved control plane was last seen with.
pub fn keys_hash(machine: &TalosMachine) -> Option<&str> {
    if !machine.is_approved() {
        return None;
    }
    machine.status.as_ref()?.keys_hash.as_deref()
}

/// Whether no control plane runs the keys of the secrets bundle, whose hash is `bundle`. This is
/// false if that hash is unknown, or if no control plane has reported its keys.
pub fn keys_differ<'a>(
    bundle: Option<&str>,
    machines: impl Iterator<Item = &'a TalosMachine>,
) -> bool {
    let running: Vec<&str> = machines.filter_map(keys_hash).collect();
    bundle.is_some_and(|bundle| !running.is_empty() && !running.contains(&bundle))
}
