//! Tests the restore of etcd, and what it does to the objects of Ichor's own cluster.

use super::tests::{SETTINGS, at, machine, snapshot};
use super::{Entry, Procedure, entry, policy};
use crate::backup::restored;
use crate::operations::steps::OWN_CLUSTER;
use ichor_crds::{AccessMode, MachineReclaim, OperationKind, ReclaimPhase, UpgradePolicy};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{from_value, json};

fn restore() -> super::OperationFacts {
    let mut restore = snapshot(OperationKind::EtcdRestore);
    restore.operation.spec.etcd_restore =
        from_value(json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"}))
            .ok();
    restore
}

#[test]
fn a_restore_starts_etcd_at_the_endpoint_and_is_refused_in_ichors_own_cluster() {
    let super::OperationFacts {
        operation,
        cluster,
        mut machines,
        ..
    } = restore();
    let mut cluster = cluster.expect("a cluster");
    machines.extend(["cp-1", "cp-2"].map(|it| machine(it, it, "controlplane")));
    machines[2].spec.endpoint = Some("10.5.0.2".to_owned());
    assert_eq!(
        Procedure::of(&operation.spec, &cluster, &machines, None)
            .err()
            .as_deref(),
        Some(OWN_CLUSTER)
    );
    cluster.spec.kubernetes_access = AccessMode::Bundle;
    let plan = Procedure::of(&operation.spec, &cluster, &machines, None).expect("a plan");
    let names = |it: &super::Batch| {
        it.machines
            .iter()
            .filter_map(|it| it.spec.hostname.clone())
            .collect::<Vec<_>>()
            .join(" ")
    };
    let batches: Vec<_> = plan
        .batches
        .iter()
        .map(|it| format!("{}: {}", it.steps[0].id(), names(it)))
        .collect();
    let want = [
        "checking the snapshot: cp-2 cp-1",
        "wiping etcd: cp-2 cp-1",
        "checking that etcd is wiped: cp-2 cp-1",
        "uploading the snapshot: cp-2",
        "joining the restored etcd: cp-2 cp-1",
        "restarting the kubelet: cp-1 cp-2 worker-7",
        "restarting the pod network: cp-2",
    ];
    assert_eq!(batches, want);
}

#[test]
fn a_begun_restore_ignores_a_pause_and_outlives_the_machine_that_recovers() {
    let stage_after = |stage: &str, phase: &str| {
        let mut restore = restore();
        restore.machines = vec![machine("b", "cp-2", "controlplane")];
        let spec = &mut restore.cluster.as_mut().expect("a cluster").spec;
        (spec.kubernetes_access, spec.paused) = (AccessMode::Bundle, Some(true));
        restore.operation.status = from_value(json!({"phase": "InProgress", "stage": stage, "machines": [{"name": "gone", "phase": phase}]})).ok();
        match super::next(&restore, &SETTINGS) {
            super::Turn::Report(report) => report.status.and_then(|it| it.stage),
            _ => None,
        }
    };
    assert_eq!(
        stage_after("wipe again", "Completed").as_deref(),
        Some("recover")
    );
    assert_eq!(
        stage_after("recover", "InProgress").as_deref(),
        Some("wipe")
    );
    assert_eq!(stage_after("wipe", "Held").as_deref(), Some("wipe again"));
}

#[test]
fn a_restore_that_an_earlier_release_has_stored_waits_for_a_person() {
    let mut restore = restore();
    (
        restore.operation.metadata.creation_timestamp,
        restore.leads_since,
    ) = (Some(Time(at(50))), at(90));
    assert!(
        matches!(entry(&restore), Entry::Stop(report) if report.status.as_ref().is_some_and(|it| it.failure_reason.is_some()))
    );
}

#[test]
fn restored_objects_start_nothing() {
    let mut reboot = snapshot(OperationKind::Reboot);
    assert_eq!(entry(&reboot), Entry::Continue);
    reboot.operation.status = restored::operation(&reboot.operation, at(100));
    assert!(matches!(entry(&reboot), Entry::Stop(_)));

    let mut request: MachineReclaim =
        from_value(json!({"metadata": {}, "spec": {"address": "10.5.0.9"}})).expect("a reclaim");
    request.status = restored::reclaim(&request, at(100));
    assert_eq!(
        request.status.as_ref().map(|it| it.phase),
        Some(ReclaimPhase::Failed)
    );
    assert_eq!(restored::reclaim(&request, at(200)), None);

    // The second machine has its own image, and is read again later than the first.
    let (mut cluster, mut machines) = (
        reboot.cluster.expect("a cluster"),
        ["a", "b"].map(|it| machine(it, it, "worker")),
    );
    cluster.spec.upgrade_policy = Some(UpgradePolicy::Automatic);
    machines[1].spec.install =
        from_value(json!({"disk": "/dev/sda", "image": "example.com/installer"})).ok();
    let read = from_value(
        json!({"nodeName": "a", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.36.0"}),
    )
    .ok();
    let mut held = cluster.clone();
    held.status = restored::cluster(&cluster, &machines.each_ref());
    for at in 0..2 {
        machines[at].status.clone_from(&read);
        assert!(
            policy::decide(&cluster, &machines.each_ref(), &[])
                .start
                .is_some()
        );
        let decision = policy::decide(&held, &machines.each_ref(), &[]);
        assert!(decision.start.is_none(), "{decision:?}");
        held.status.get_or_insert_default().automatic_upgrades = decision.handled;
    }
}
