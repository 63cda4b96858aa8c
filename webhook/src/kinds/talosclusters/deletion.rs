//! Denies the deletion of a cluster with approved machines, unless it has the annotation `ichor.maesh.dev/abandon=true`
//! [abandon-before-delete].

use super::{Facts, Findings, Snapshot, machines};
use crate::lookups::Lookups;
use crate::request::Change;
use crate::review::denial::FailedLookup;
use ichor_core::common::text::namespace_flag;
use ichor_crds::{ABANDON, TalosMachine};
use tokio::try_join;

pub(super) async fn gather(facts: &Facts, lookups: &Lookups<'_>) -> Result<Findings, FailedLookup> {
    if facts.is_annotated(ABANDON) {
        return Ok(Findings::default());
    }
    let (terminating, machines) = try_join!(lookups.is_terminating(), machines(facts, lookups))?;
    Ok(Findings {
        machines,
        terminating,
        ..Findings::default()
    })
}

pub(super) fn deny_deletion(snapshot: &Snapshot) -> Option<String> {
    let (facts, findings) = (&snapshot.facts, &snapshot.findings);
    let is_deleted = matches!(facts.change, Change::Delete { .. });
    if !is_deleted || findings.terminating || facts.is_annotated(ABANDON) {
        return None;
    }
    let machines = findings.machines.iter();
    let mut approved: Vec<_> = machines.filter(|machine| machine.is_approved()).collect();
    // Machines that cannot be read completely come last.
    approved.sort_by_key(|machine| !machine.is_complete());
    let (first, more) = match approved.as_slice() {
        [] => return None,
        [first] => (first, String::new()),
        [first, rest @ ..] => (first, format!(" and {} more", rest.len())),
    };
    let (name, note, first) = (&facts.name, first.note(), called(first));
    let flag = namespace_flag(Some(&facts.namespace));
    Some(format!(
        "TalosCluster {name:?} has approved machines ({first}{more}) and cannot be deleted. To stop using Ichor and keep all machines as they are: ichor cluster leave {name}{flag}. To delete only the TalosCluster: kubectl annotate taloscluster {name} -n {} {ABANDON}=true, then delete it{note}",
        facts.namespace
    ))
}

/// The name of a machine for people: its hostname, if it has one.
pub(super) fn called(machine: &TalosMachine) -> &str {
    let name = machine.metadata.name.as_deref().unwrap_or_default();
    machine.spec.hostname.as_deref().unwrap_or(name)
}
