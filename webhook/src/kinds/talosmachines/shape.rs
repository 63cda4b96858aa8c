//! Validates the fields of a machine.

use super::{Facts, Snapshot, approves, interface, is_approved};
use crate::kinds::talosclusters::networks::inside;
use crate::lookups::ClusterLookup;
use crate::review::field::FieldError;
use crate::review::object_names::validate_reference;
use crate::rules::common::{canonical_address, node_address, readable_text, unique_addresses};
use crate::rules::machine_state::is_configured;
use crate::rules::target::{label_key, label_value};
use ichor_core::common::text::namespace_flag;
use ichor_core::common::version::too_old;
use ichor_crds::{
    MachineRole, NODE_ROLE, NodeAddress, Taint, TalosMachineSpec, is_worker_role, kubelet_may_set,
    node_name,
};
use kube::ResourceExt;
use std::collections::HashSet;

/// Validates the address that the controller connects to. A stored address is not checked again.
pub(super) fn endpoint(facts: &Facts) -> Vec<FieldError> {
    let old = facts.old().and_then(|old| old.endpoint.as_ref());
    let endpoint = facts.spec().and_then(|spec| spec.endpoint.as_ref());
    let changed = endpoint.filter(|endpoint| old != Some(endpoint));
    let path = "spec.endpoint";
    let error = changed.and_then(|text| {
        let wrong = node_address(facts, path, text);
        wrong.or_else(|| canonical_address(path, text))
    });
    error.into_iter().collect()
}

/// Requires the MAC address of the link in lower case, as in `spec.identity.macs`.
pub(super) fn link(facts: &Facts) -> Vec<FieldError> {
    let old = facts.old().and_then(interface);
    let changed = facts
        .spec()
        .and_then(interface)
        .filter(|it| old != Some(it));
    let error = changed.and_then(|text| {
        let mac = text.to_ascii_lowercase();
        let why = format!("write this MAC address as {mac}");
        (mac != text).then(|| FieldError::invalid("spec.network.interface", text, why))
    });
    error.into_iter().collect()
}

/// Requires that static addresses are unique.
pub(super) fn addresses(facts: &Facts) -> Vec<FieldError> {
    let old = facts.old();
    let lists = [facts.spec(), old].map(|spec| {
        let network = spec.and_then(|spec| spec.network.as_ref());
        network.map_or(&[][..], |network| &network.addresses)
    });
    unique_addresses("spec.network.addresses", lists).collect()
}

/// Rejects machine addresses inside the pod and service networks of the cluster.
pub(super) fn addresses_outside_networks(snapshot: &Snapshot) -> Vec<FieldError> {
    let facts = &snapshot.facts;
    let cluster = snapshot.findings.cluster.as_ref();
    let cluster = cluster.and_then(ClusterLookup::found);
    let (Some(spec), Some(cluster)) = (facts.spec(), cluster) else {
        return Vec::new();
    };
    let given = |spec: &TalosMachineSpec| -> Vec<(&'static str, String)> {
        let network = spec.network.as_ref();
        let list = network.map_or(&[][..], |network| &network.addresses);
        let list = list
            .iter()
            .map(|text| ("spec.network.addresses", text.clone()));
        let endpoint = spec
            .endpoint
            .iter()
            .map(|text| ("spec.endpoint", text.clone()));
        endpoint.chain(list).collect()
    };
    // Addresses that were approved in this cluster are not checked again.
    let old = facts.old();
    let old = old.filter(|old| is_approved(old) && old.cluster_ref == spec.cluster_ref);
    let known: HashSet<_> = old.map_or_default(given).into_iter().collect();
    let new = given(spec).into_iter().filter(|one| !known.contains(one));
    let errors = new.filter_map(|(path, text)| {
        let address = text.split('/').next()?.parse::<NodeAddress>().ok()?;
        let network = inside(&cluster.spec, address.ip())?;
        let why = format!(
            "is inside {network} of cluster {}; use an address outside it",
            cluster.name_any()
        );
        Some(FieldError::invalid(path, &text, why))
    });
    errors.collect()
}

/// Rejects a machine that was booted with an older Talos than the contract or the CA of its cluster: it would reject
/// its first configuration.
pub(super) fn supports_contract(snapshot: &Snapshot) -> Vec<FieldError> {
    let facts = &snapshot.facts;
    let cluster = snapshot.findings.cluster.as_ref();
    let cluster = cluster.and_then(ClusterLookup::found);
    let (Some(cluster), Some(status)) = (cluster.filter(|_| approves(facts)), facts.status())
    else {
        return Vec::new();
    };
    let runs = status.talos_version.as_deref();
    let older = runs.and_then(|runs| too_old(runs, &cluster.spec));
    let error = older.map(|(runs, contract)| {
        let why = format!(
            "the machine was booted with Talos {runs}, which does not support contract {contract} of cluster {}; boot a newer image first",
            cluster.name_any()
        );
        FieldError::forbidden("spec.approval", why)
    });
    let error = error.or_else(|| {
        let runs = runs?;
        let why = ichor_core::cluster::authorities::unsupported_by(runs, cluster)?;
        let why = format!(
            "the machine was booted with Talos {runs}, but {why}; boot a newer image first"
        );
        Some(FieldError::forbidden("spec.approval", why))
    });
    error.into_iter().collect()
}

/// Rejects labels and taints that are invalid on a Kubernetes Node, and labels that neither the kubelet of a worker may
/// set on its own Node (NodeRestriction) nor Ichor sets there. Stored ones are not checked again.
pub(super) fn labels_and_taints(facts: &Facts) -> Vec<FieldError> {
    let Some(spec) = facts.spec() else {
        return Vec::new();
    };
    let old = facts.old();
    let mut errors = Vec::new();
    let worker = spec.role == Some(MachineRole::Worker);
    let was_worker = old.is_some_and(|old| old.role == spec.role);
    for (key, value) in &spec.labels {
        let known = old.and_then(|old| old.labels.get(key)) == Some(value);
        if !known {
            errors.extend(label_key("spec.labels".to_owned(), key));
            errors.extend(label_value(format!("spec.labels[{key}]"), value));
        }
        if worker && !(known && was_worker) {
            errors.extend(forbidden_worker_label(spec, key, value));
        }
    }
    let known = old.iter().flat_map(|old| &old.taints).map(parts);
    let known: HashSet<_> = known.collect();
    for (number, taint) in spec.taints.iter().enumerate() {
        if !known.contains(&parts(taint)) {
            let path = format!("spec.taints[{number}]");
            errors.extend(label_key(format!("{path}.key"), &taint.key));
            let value = taint.value.as_deref().unwrap_or_default();
            errors.extend(label_value(format!("{path}.value"), value));
        }
    }
    errors
}

/// The fields of a taint for comparison.
fn parts(taint: &Taint) -> (&str, Option<&str>, &str) {
    let Taint { key, value, effect } = taint;
    (key, value.as_deref(), effect)
}

/// The kubelet of a worker sets the labels of its Node. One forbidden label makes the whole update fail.
fn forbidden_worker_label(spec: &TalosMachineSpec, key: &str, value: &str) -> Option<FieldError> {
    let path = format!("spec.labels[{key}]");
    if key == "kubernetes.io/hostname" {
        let why = "the kubelet sets this label itself, from the host name: remove it";
        return Some(FieldError::forbidden(path, why));
    }
    if kubelet_may_set(key) || is_worker_role(key) {
        return None;
    }
    if key.starts_with(NODE_ROLE) {
        let why = "this role belongs to control planes, and the machine is a worker: remove it";
        return Some(FieldError::forbidden(path, why));
    }
    let name = spec.hostname.as_deref().and_then(node_name);
    let node = name.as_deref().unwrap_or("NAME");
    let why = format!(
        "a worker's kubelet may not set this label (NodeRestriction) and would then set none of the labels; remove it, and after the Node has joined, use kubectl label node {node} {key}={value}"
    );
    Some(FieldError::forbidden(path, why))
}

/// Validates the reason to exclude the machine from upgrades. A stored one is not checked again.
pub(super) fn upgrade_hold(facts: &Facts) -> Vec<FieldError> {
    let old = facts.old().and_then(|old| old.upgrade_hold.as_ref());
    let hold = facts.spec().and_then(|spec| spec.upgrade_hold.as_ref());
    let changed = hold.filter(|hold| old != Some(hold));
    let error = changed.and_then(|text| readable_text("spec.upgradeHold", text));
    error.into_iter().collect()
}

pub(super) fn cluster_name(facts: &Facts) -> Vec<FieldError> {
    let reference = facts.spec().and_then(|spec| spec.cluster_ref.as_ref());
    validate_reference("spec.clusterRef.name", reference)
        .into_iter()
        .collect()
}

/// Requires a role, cluster, install disk and fingerprint (unless it has a configuration) for an approved machine
/// [complete-before-approval]. Fields that were already missing in an approved machine are not required, because it was
/// approved under earlier rules.
pub(super) fn complete_when_approved(facts: &Facts) -> Vec<FieldError> {
    type Lacks = fn(&TalosMachineSpec) -> bool;
    let Some(spec) = facts.spec().filter(|spec| is_approved(spec)) else {
        return Vec::new();
    };
    let was = facts.old().filter(|_| !approves(facts));
    let configured = spec.adopted || facts.status().is_some_and(is_configured);
    let needed: [(&'static str, Lacks, &str); 4] = [
        (
            "spec.clusterRef",
            |spec| spec.cluster_ref.is_none(),
            "an approved machine requires a cluster",
        ),
        (
            "spec.role",
            |spec| spec.role.is_none(),
            "an approved machine requires a role: controlplane or worker",
        ),
        (
            "spec.install",
            |spec| spec.install.is_none(),
            "an approved machine requires a disk to install Talos on: one of status.hardware.disks",
        ),
        (
            "spec.maintenanceFingerprint",
            |spec| spec.maintenance_fingerprint.is_none(),
            "an approved machine requires the fingerprint of its maintenance certificate, which the machine's console shows: use ichor machine approve",
        ),
    ];
    let lacking = needed.into_iter().filter(|(path, lacks, _)| {
        let excused = configured && *path == "spec.maintenanceFingerprint";
        lacks(spec) && !excused && !was.is_some_and(lacks)
    });
    lacking
        .map(|(path, _, why)| FieldError::required(path, why))
        .collect()
}

/// The identity is immutable. `clusterRef` and the role are immutable after approval [fixed-after-approval]. An approved
/// machine is assumed to be configured, because it may have been restored without a status, and so is a configured one
/// whose approval was revoked.
pub(super) fn immutable_fields(facts: &Facts) -> Vec<FieldError> {
    let (Some((spec, old)), Some(status)) = (facts.change_of_spec(), facts.status()) else {
        return Vec::new();
    };
    let (approved, configured) = (is_approved(old), is_configured(status));
    let approve_again = |other: &str| {
        format!(
            "cannot change after the machine is approved; remove the machine with ichor machine remove {}{}, then approve it in the other {other}",
            facts.name,
            namespace_flag(Some(&facts.namespace))
        )
    };
    [
        (
            "spec.identity",
            spec.identity != old.identity,
            "the identity of a machine cannot change; create another TalosMachine".to_owned(),
        ),
        (
            "spec.clusterRef",
            approved && spec.cluster_ref != old.cluster_ref,
            approve_again("cluster"),
        ),
        (
            "spec.role",
            (approved || configured) && old.role.is_some() && spec.role != old.role,
            approve_again("role"),
        ),
    ]
    .into_iter()
    .filter(|(_, changed, _)| *changed)
    .map(|(path, _, why)| FieldError::forbidden(path, why))
    .collect()
}
