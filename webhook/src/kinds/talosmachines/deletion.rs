//! Denies the deletion of an approved machine, unless it has the annotation `ichor.maesh.dev/abandon=true` or its
//! namespace is being deleted [abandon-before-delete].

use super::{Facts, Findings, Snapshot, UNDER_WAY, called, is_approved};
use crate::lookups::Lookups;
use crate::ports::Selector;
use crate::request::Change;
use crate::review::denial::FailedLookup;
use ichor_core::common::text::namespace_flag;
use ichor_core::operations::{Kind, is_over};
use ichor_crds::{ABANDON, TalosMachineSpec, TalosOperation};
use tokio::try_join;

/// Whether the machine can be deleted without further checks.
fn is_free(facts: &Facts, old: Option<&TalosMachineSpec>) -> bool {
    old.is_some_and(|old| !is_approved(old)) || facts.is_annotated(ABANDON)
}

pub(super) async fn gather(
    facts: &Facts,
    old: Option<&TalosMachineSpec>,
    lookups: &Lookups<'_>,
) -> Result<Findings, FailedLookup> {
    if is_free(facts, old) {
        return Ok(Findings::default());
    }
    let cluster = old.and_then(|old| old.cluster_ref.as_ref());
    let of_cluster = cluster.map(|it| Selector::Field("spec.clusterRef.name", it.name.clone()));
    let (terminating, operations) = try_join!(
        lookups.is_terminating(),
        lookups.list(UNDER_WAY, of_cluster.into_iter().collect())
    )?;
    Ok(Findings {
        operations,
        terminating,
        ..Findings::default()
    })
}

pub(super) fn deny_deletion(snapshot: &Snapshot) -> Option<String> {
    let (facts, findings) = (&snapshot.facts, &snapshot.findings);
    let Change::Delete { old } = &facts.change else {
        return None;
    };
    let (name, namespace) = (&facts.name, &facts.namespace);
    let mut operations = findings.operations.iter();
    // The controller deletes the TalosMachine as the last step of removing a machine. Before that, the machine still
    // runs with the keys of its cluster.
    let removed = facts.is_from_controller()
        && operations.any(|operation| takes_out(operation, name) && !is_over(operation));
    if is_free(facts, old.as_ref()) || findings.terminating || removed {
        return None;
    }
    let Some(old) = old else {
        return Some(format!(
            "this version of Ichor cannot read TalosMachine {name:?} and treats it as approved, so it cannot be deleted: upgrade Ichor, or correct it with kubectl edit talosmachine {name} -n {namespace}. To delete it and leave the machine running: kubectl annotate talosmachine {name} -n {namespace} {ABANDON}=true, then delete it"
        ));
    };
    let flag = namespace_flag(Some(namespace));
    let called = called(old, name);
    let cluster = old
        .cluster_ref
        .as_ref()
        .map_or("no cluster", |cluster| &cluster.name);
    Some(format!(
        "TalosMachine {name:?} ({called}) is an approved machine of cluster {cluster} and cannot be deleted: it would keep running with the keys of the cluster. To stop using Ichor and keep all machines as they are: ichor cluster leave {cluster}{flag}. To wipe and remove this one: ichor machine remove {called}{flag}. To delete only the TalosMachine: kubectl annotate talosmachine {name} -n {namespace} {ABANDON}=true, then delete it. That leaves its Node and its member of etcd. Only if it is destroyed or stays off, remove all three instead: ichor machine remove {called} --unreachable{flag}"
    ))
}

/// Whether the operation removes the machine `name`. A replacement removes only the old machine.
fn takes_out(operation: &TalosOperation, name: &str) -> bool {
    Kind::of(&operation.spec).removed_machine() == Some(name)
}
