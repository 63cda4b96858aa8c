//! Denies the approval of a machine while an operation or a reclaim is in progress on it [one-actor-per-machine].

use super::{Facts, Snapshot, addresses, approves};
use crate::kinds::machinereclaims::{is_unfinished, of_board};
use crate::ports::Selector;
use crate::review::field::FieldError;
use ichor_core::operations::may_act_on;
use kube::ResourceExt;

/// Selects the reclaims of the machine's UUID and addresses, and the operations of its cluster.
pub(super) fn selectors(facts: &Facts) -> (Vec<Selector>, Vec<Selector>) {
    let Some(spec) = facts.spec().filter(|_| approves(facts)) else {
        return Default::default();
    };
    let by = |field: &'static str| move |value: String| Selector::Field(field, value);
    let uuids = spec.identity.system_uuid().into_iter().flat_map(of_board);
    let addresses = addresses(spec)
        .into_iter()
        .map(|address| address.to_string());
    let reclaims = uuids.chain(addresses.map(by("spec.address"))).collect();
    let cluster = spec.cluster_ref.iter().map(|cluster| cluster.name.clone());
    (reclaims, cluster.map(by("spec.clusterRef.name")).collect())
}

pub(super) fn no_request_in_progress(snapshot: &Snapshot) -> Vec<FieldError> {
    let facts = &snapshot.facts;
    if !approves(facts) {
        return Vec::new();
    }
    let wait = |kind: &str, name: String, note: String| {
        let why = format!(
            "{kind} {name:?} is in progress on this machine; wait until it finishes, or delete it with kubectl delete {} {name} -n {}, then approve{note}",
            kind.to_lowercase(),
            facts.namespace
        );
        FieldError::forbidden("spec.approval", why)
    };
    let reclaims = snapshot.findings.reclaims.iter();
    let reclaims = reclaims.filter(|reclaim| is_unfinished(reclaim));
    let reclaims = reclaims.map(|one| wait("MachineReclaim", one.name_any(), one.note()));
    let operations = snapshot.findings.operations.iter();
    let operations = operations.filter(|operation| may_act_on(operation, &facts.name));
    let operations = operations.map(|one| wait("TalosOperation", one.name_any(), one.note()));
    reclaims.chain(operations).collect()
}
