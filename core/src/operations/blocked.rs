//! Shows in a TalosCluster that one of its rollouts needs a person. Flux and Argo CD see only the objects from Git, and no operation.

use super::conflicts::is_over;
use super::kinds::{Class, Kind};
use super::preflight::is_held;
use crate::common::text::namespace_flag;
use ichor_crds::conditions::{ROLLOUT_BLOCKED, cluster as reason};
use ichor_crds::{AUTOMATIC, TalosCluster, TalosClusterStatus, TalosOperation, condition};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

/// Returns the reason why a rollout, or another operation of a policy, needs a person.
pub fn cause(operation: &TalosOperation) -> Option<&'static str> {
    let counts = Kind::of(&operation.spec).class == Class::Rollout
        || operation.labels().contains_key(AUTOMATIC);
    let status = operation
        .status
        .as_ref()
        .filter(|_| counts && !is_over(operation))?;
    let failed = status
        .failure_reason
        .as_ref()
        .map(|_| reason::ROLLOUT_FAILED);
    failed.or(is_held(operation).then_some(reason::ROLLOUT_HELD))
}

/// Sets or removes the condition `RolloutBlocked`.
pub fn report(
    status: &mut TalosClusterStatus,
    cluster: &TalosCluster,
    operations: &[&TalosOperation],
    now: Timestamp,
) {
    let blocked = operations
        .iter()
        .filter_map(|operation| Some((operation.name_any(), cause(operation)?)));
    let Some((name, reason)) = blocked.min() else {
        return status.conditions.retain(|one| one.type_ != ROLLOUT_BLOCKED);
    };
    let flag = namespace_flag(cluster.metadata.namespace.as_deref());
    let text = format!("an operation needs manual action: ichor operation show {name}{flag}");
    condition(
        &mut status.conditions,
        ROLLOUT_BLOCKED,
        true,
        reason,
        &text,
        cluster.metadata.generation,
        now,
    );
}
