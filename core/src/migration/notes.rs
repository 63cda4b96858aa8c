//! Writes the notes about the general effects of a migration: new features, reboots and restarts.

use super::generated::{KEEP_NAME_PART, Switches};
use super::report::Report;
use super::table::Part;
use crate::common::text::{listed, namespace_flag};
use ichor_crds::{TalosCluster, TalosConfigPatch};
use ichor_machineconfig::Effect;
use kube::ResourceExt;
use std::collections::BTreeSet;

/// Notes which features the new contract switches on, and which `added` patches keep them off.
pub(super) fn report_new_features(
    added: &[TalosConfigPatch],
    keep: &[&Part],
    (contract, switches): (&str, &Switches),
    report: &mut Report,
) {
    let keeping_patches: Vec<_> = added
        .iter()
        .map(ResourceExt::name_any)
        .filter(|name| name.contains(KEEP_NAME_PART))
        .collect();
    if !keeping_patches.is_empty() {
        let features = switches.new_features().join("; ");
        report.note(format!("contract {contract} switches on: {features}"));
        report.note(format!(
            "these stay off; to get them, remove their documents from {} later",
            listed(&keeping_patches)
        ));
    }
    for (part, what) in [
        (
            "api-server",
            "the API server reads its authentication from a file, and sees the CA certificates of the machine",
        ),
        ("proxy", "kube-proxy reads its settings from a file"),
    ] {
        if switches.splits
            && !keeping_patches.is_empty()
            && keep.iter().all(|kept| kept.name != part)
        {
            report.note(format!("{what}, unless you add --keep-old {part}"));
        }
    }
}

/// Reports whether the migration needs reboots or new installations. `delayed` has the changed
/// sections that Talos does not apply immediately.
pub(super) fn report_reboots(delayed: &BTreeSet<(Effect, String)>, report: &mut Report) {
    if delayed.is_empty() {
        report.note("the new format needs no reboot".to_owned());
    }
    for (effect, need) in [
        (Effect::Reboot, "a reboot"),
        (Effect::Installation, "a new installation"),
    ] {
        let affected = delayed.iter().filter(|(needed, _)| *needed == effect);
        let sections: Vec<String> = affected.map(|(_, section)| section.clone()).collect();
        if !sections.is_empty() {
            report.warn(format!(
                "the new format needs {need} of each machine on which it changes {}",
                listed(&sections)
            ));
        }
    }
}

/// Notes which Kubernetes components the migration restarts, and how to update kube-proxy. `name`
/// is the name of the cluster, or empty for plain files.
pub(super) fn report_restarts(
    name: &str,
    cluster: &TalosCluster,
    keep: &[&Part],
    report: &mut Report,
) {
    report.note(
        "the new format restarts the API server, the controller manager and the scheduler of each control plane. \
         With one control plane, the Kubernetes API is down for about a minute".to_owned(),
    );
    if keep.iter().any(|part| part.name == "proxy") {
        return;
    }
    let command = match name {
        "" => "talosctl upgrade-k8s, with the running version as --to".to_owned(),
        name => format!(
            "ichor upgrade manifests --cluster {name}{}",
            namespace_flag(cluster.metadata.namespace.as_deref())
        ),
    };
    report.note(format!(
            "if the cluster has kube-proxy, update it when all control planes run the new format: {command}"
        ));
}
