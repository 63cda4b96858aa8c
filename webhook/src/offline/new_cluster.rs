//! Applies the admission rules for a new cluster without an API server.
//!
//! `ichor init` stores its TalosCluster only after the machines are installed, so the webhook would
//! report a mistake too late.

use crate::Settings;
use crate::kinds::talosclusters::networks::inside;
use crate::request::{AdmissionKind, Change, Facts};
use ichor_crds::{NodeAddress, TalosCluster};
use kube::ResourceExt;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the reasons why admission would deny a new cluster with machines at these addresses.
pub fn check_new_cluster(
    cluster: &TalosCluster,
    addresses: &[NodeAddress],
    settings: &Settings,
) -> Vec<String> {
    let facts = Facts::<TalosCluster> {
        caller: String::new(),
        review: String::new(),
        caller_uid: None,
        reviewed_at: String::new(),
        requested_at: None,
        namespace: settings.namespace.clone(),
        name: cluster.name_any(),
        change: Change::Create {
            spec: cluster.spec.clone(),
        },
        annotations: BTreeMap::new(),
        old_annotations: BTreeMap::new(),
        is_started: false,
        retried: None,
        applied_annotations: BTreeSet::new(),
        blank_fields: Vec::new(),
        old_blank_fields: Vec::new(),
        origin: None,
        is_adopted: false,
        is_exported: false,
        labels: BTreeMap::new(),
        relabels: false,
        adds_owner: false,
        ichor_namespace: settings.namespace.clone(),
        allow_local_addresses: settings.allow_local_addresses,
    };
    let field_errors = TalosCluster::FIELDS.iter().flat_map(|rule| rule(&facts));
    let address_errors = addresses.iter().filter_map(|address| {
        if address.is_local() && !settings.allow_local_addresses {
            return Some(format!(
                "{address} is a loopback or link-local address, which requires --allow-local-addresses"
            ));
        }
        let network = inside(&cluster.spec, address.ip())?;
        Some(format!(
            "{address} is inside {network}; use a network without addresses of machines"
        ))
    });
    field_errors
        .map(|error| error.to_string())
        .chain(address_errors)
        .collect()
}
