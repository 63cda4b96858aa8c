//! Compares the keys in the secrets bundle of a cluster with those that its control planes run [keys-never-change].

use ichor_crds::TalosMachine;
use ichor_machineconfig::{Config, Keys};

/// Returns the hash of the keys in the configuration of a control plane. A worker has only some of them.
pub fn control_plane_keys(config: &Config) -> Option<String> {
    let mut documents = config.documents().iter();
    let role = documents.find_map(|it| it.value().pointer("/machine/type"))?;
    (role != "worker").then(|| Keys::of_config(config).hash())
}

/// Returns the hash of the keys that an approved control plane was last seen with.
pub fn keys_hash(machine: &TalosMachine) -> Option<&str> {
    let status = machine.status.as_ref().filter(|_| machine.is_approved())?;
    status.keys_hash.as_deref()
}

/// Whether the keys of some control planes are known, and none has those with the hash `bundle`.
pub fn keys_differ<'a>(
    bundle: Option<&str>,
    machines: impl Iterator<Item = &'a TalosMachine>,
) -> bool {
    let running: Vec<&str> = machines.filter_map(keys_hash).collect();
    bundle.is_some_and(|bundle| !running.is_empty() && !running.contains(&bundle))
}
