//! Validates new versions of a cluster with approved machines. They follow the rules of upgrade operations: no
//! downgrade below the running minor release, and no skipped minor release [no-skipped-minors]. The running versions
//! decide, not the stored spec: an upgrade does not change the spec, which is edited afterwards.

use super::{Facts, Snapshot};
use crate::common::short;
use crate::field::FieldError;
use crate::versions::{Minor, RunningVersions, may_run};
use ichor_crds::UpgradePolicy;

/// A new version.
struct Edit<'a> {
    path: &'static str,
    what: &'static str,
    /// The command that upgrades machines.
    command: &'static str,
    version: &'a str,
    target: Minor,
    running: RunningVersions,
}

/// Whether the rules require the machines: the versions or the networks are new.
pub(super) fn needs_machines(facts: &Facts) -> bool {
    facts.spec().is_some_and(|spec| {
        facts.old().is_none_or(|old| {
            spec.talos_version != old.talos_version
                || spec.kubernetes_version != old.kubernetes_version
                || spec.network != old.network
        })
    })
}

pub(super) fn one_minor_at_a_time(snapshot: &Snapshot) -> Vec<FieldError> {
    let errors = edits(snapshot).into_iter().filter_map(|edit| {
        let why = edit.running.upgrade_error(edit.what, edit.target)?;
        let why = format!("{why}; to upgrade machines, use {}", edit.command);
        Some(FieldError::invalid(edit.path, edit.version, why))
    });
    errors.collect()
}

/// Warns that an edit does not upgrade machines.
pub(super) fn not_upgraded(snapshot: &Snapshot) -> Option<String> {
    if snapshot.facts.spec()?.upgrade_policy == Some(UpgradePolicy::Automatic) {
        return None;
    }
    let edits = edits(snapshot);
    let edit = edits
        .iter()
        .find(|edit| edit.target > edit.running.oldest)?;
    Some(format!(
        "{} is now {}, but machines run {}; to upgrade them, use {}",
        edit.path,
        short(edit.version),
        edit.running.oldest,
        edit.command
    ))
}

fn edits(snapshot: &Snapshot) -> Vec<Edit<'_>> {
    let machines = &snapshot.findings.machines;
    let Some(spec) = snapshot.facts.spec() else {
        return Vec::new();
    };
    let old = snapshot.facts.old();
    let old_talos = old.map(|old| old.talos_version.as_str());
    let old_kubernetes = old.map(|old| old.kubernetes_version.as_str());
    if !machines.iter().any(|machine| may_run(machine)) {
        return Vec::new();
    }
    [
        (
            "spec.talosVersion",
            "Talos",
            "ichor upgrade talos",
            &spec.talos_version,
            old_talos,
            RunningVersions::talos(machines, old_talos),
        ),
        (
            "spec.kubernetesVersion",
            "Kubernetes",
            "ichor upgrade kubernetes",
            &spec.kubernetes_version,
            old_kubernetes,
            RunningVersions::kubernetes(machines, old_kubernetes),
        ),
    ]
    .into_iter()
    .filter(|(_, _, _, version, was, _)| *was != Some(version.as_str()))
    .filter_map(|(path, what, command, version, _, running)| {
        Some(Edit {
            path,
            what,
            command,
            version,
            target: Minor::of(version)?,
            running: running?,
        })
    })
    .collect()
}
