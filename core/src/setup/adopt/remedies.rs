//! Names the settings that block the adoption of a machine, and the edit that fixes each. No
//! suggested edit changes the name or the value of a key.

use super::{Cause, Input, bundle};
use ichor_machineconfig::{Config, Keys, Protected};
use std::collections::HashSet;

const EDIT: &str = "with talosctl edit machineconfig";

/// Returns the cause for a machine whose `running` and `rendered` configurations differ in
/// protected `fields`, which no patch may set.
pub(super) fn protected_fields_cause(
    input: &Input<'_>,
    fields: &[&Protected],
    running: &Config,
    rendered: &Config,
) -> Cause {
    let replaced = Keys::of_config(running).replaced_in(&Keys::of_config(rendered));
    let mut remedies = Vec::new();
    for field in fields {
        let remedy = remedy(input, field, running, &replaced);
        if !remedies.contains(&remedy) {
            remedies.push(remedy);
        }
    }
    Cause::Differs {
        paths: fields.iter().map(ToString::to_string).collect(),
        why: remedies.join(". "),
    }
}

/// Returns the cause for a machine that has two entries for the same link in
/// `machine.network.interfaces`. Talos keeps both entries, but a patch would merge them.
pub(super) fn repeated_interface_cause(running: &Config) -> Option<Cause> {
    let entries = running
        .documents()
        .iter()
        .find_map(|document| document.value()["machine"]["network"]["interfaces"].as_array())?;
    // `insert` returns false for the first selector that has occurred before.
    let mut selectors = HashSet::new();
    let repeated = entries
        .iter()
        .position(|entry| !selectors.insert((&entry["interface"], &entry["deviceSelector"])))?;
    Some(Cause::Differs {
        paths: vec![format!("machine.network.interfaces[{repeated}]")],
        why: format!(
            "An earlier entry has the same interface or deviceSelector, and no patch can have both. Merge them into one entry {EDIT}"
        ),
    })
}

/// Returns the remedy for one protected field. `replaced` are the fields of the secrets bundle that
/// have other values on the machine.
fn remedy(input: &Input<'_>, field: &Protected, running: &Config, replaced: &[&str]) -> String {
    let path = field.to_string();
    let matches_bundle = |part: &str| !replaced.iter().any(|other| other.starts_with(part));
    let is_encryption = path.contains("Encryption");
    let is_service_account =
        ["cluster.serviceAccount", "KubeServiceAccountConfig"].contains(&path.as_str());
    let is_for_control_planes = is_encryption
        || is_service_account
        || ["cluster.aggregatorCA", "cluster.etcd.ca"].contains(&path.as_str());
    let accepts_other_ca = path.ends_with("acceptedCAs")
        || (path == "KubeAPIServerCAConfig" && matches_bundle("certs.k8s."))
        || (path == "EtcdCAConfig" && matches_bundle("certs.etcd."))
        || (path == "KubeAggregatorCAConfig" && matches_bundle("certs.k8saggregator."));
    if is_for_control_planes && running.is_worker() {
        format!("A worker does not use {path}, so remove it from this machine {EDIT}")
    } else if is_encryption || (is_service_account && matches_bundle("certs.k8sserviceaccount.")) {
        bundle::remedy(input)
    } else if accepts_other_ca {
        format!(
            "It accepts a CA that is not in the secrets bundle. Finish the rotation, or if nothing uses that CA, remove it from acceptedCAs {EDIT}"
        )
    } else if field.is_from_bundle() {
        "It has other keys than the secrets bundle. If you gave --bundle, check that file. If only this machine differs, reset it and add it as a new one".to_owned()
    } else if path == "machine.type" {
        let role = if running.is_worker() {
            "worker"
        } else {
            "controlplane"
        };
        format!("Set machine.type to {role} {EDIT}")
    } else if path.starts_with("machine.features.") {
        format!("Set {path} to true {EDIT}")
    } else if path.ends_with("hostname-override") {
        format!(
            "Give the machine the name of its Node as its host name, and remove hostname-override {EDIT}"
        )
    } else if path.ends_with("encryption-provider-config") || path.contains("service-account-") {
        format!(
            "Move the keys from the file of {path} into KubeEtcdEncryptionConfig or KubeServiceAccountConfig of Talos 1.14, with the same names and values, and remove the argument in the same edit"
        )
    } else if path.ends_with("hostname") {
        "A stored patch gives it a host name that it does not run; take the machine out of that patch".to_owned()
    } else if field.spec.is_some() && !has_networks(running) {
        format!(
            "Without cluster.network or KubeNetworkConfig, Talos 1.14 has no networks and no CNI. Add cluster.network with the subnets that the cluster uses {EDIT}"
        )
    } else if field.spec.is_some() {
        format!("A cluster has one set of networks, so give it those of the other machines {EDIT}")
    } else {
        format!("No patch may change whom Kubernetes trusts, so remove {path} {EDIT}")
    }
}

fn has_networks(config: &Config) -> bool {
    config.documents().iter().any(|document| {
        document.kind() == "KubeNetworkConfig" || document.value()["cluster"]["network"].is_object()
    })
}
