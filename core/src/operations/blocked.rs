//! Reports in a TalosCluster that one of its rollouts needs a person.
//!
//! Flux and Argo CD only see the objects from Git, so they would not notice a blocked operation.

use super::conflicts::is_over;
use super::kinds::{Class, Kind};
use super::preflight::is_held;
use crate::OperationExt as _;
use crate::common::text::namespace_flag;
use ichor_crds::conditions::{ROLLOUT_BLOCKED, cluster as reason};
use ichor_crds::{AUTOMATIC, TalosCluster, TalosClusterStatus, TalosOperation, condition};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

/// Returns why a rollout or an automatic operation needs a person, as the reason for the condition
/// `RolloutBlocked`.
pub fn cause(operation: &TalosOperation) -> Option<&'static str> {
    let is_reported = Kind::of(&operation.spec).class == Class::Rollout
        || operation.labels().contains_key(AUTOMATIC);
    if !is_reported || is_over(operation) || operation.status.is_none() {
        return None;
    }
    if operation.failure_reason().is_some() {
        return Some(reason::ROLLOUT_FAILED);
    }
    is_held(operation).then_some(reason::ROLLOUT_HELD)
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
        status
            .conditions
            .retain(|stored| stored.type_ != ROLLOUT_BLOCKED);
        return;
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
