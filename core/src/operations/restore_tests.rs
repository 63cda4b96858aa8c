//! Tests the restore of etcd, and what it does to the objects of Ichor's own cluster.

use super::tests::{LIMITS, SETTINGS, at, machine, snapshot};
use super::{Entry, Halt, Procedure, entry, policy};
use crate::backup::restored;
use crate::node::calls::{Cause, ReadFailure, Stage};
use crate::node::health::Etcd;
use crate::operations::steps::restore::{Action, Seen, awaits_kubelets, decide, network_restarted};
use crate::operations::steps::{Job, Restore, State, Step, Terms};
use ichor_crds::{
    AccessMode, MachineOperationStatus, MachineReclaim, OperationKind, ReclaimPhase, UpgradePolicy,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{from_value, json};
use std::time::Duration;

fn restore() -> super::Snapshot {
    let mut restore = snapshot(OperationKind::EtcdRestore);
    restore.operation.spec.etcd_restore =
        from_value(json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"}))
            .ok();
    restore
}

#[test]
fn a_restore_starts_etcd_at_the_endpoint_and_is_refused_in_ichors_own_cluster() {
    let super::Snapshot {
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
        Some(Restore::OWN_CLUSTER)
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
#[rustfmt::skip]
fn each_request_of_a_restore_is_sent_once_and_judged_by_its_effect() {
    use Restore::{Check, Join, Recover, RestartKubelet, RestartNetwork, Upload, Wipe, WipeAgain};
    let seen = |boot: &str, etcd, is_empty| Ok(Seen { boot_id: Some(boot.to_owned()), stage: Stage::Booting, etcd, is_empty, ..Seen::default() });
    let (blank, member) = (|boot| seen(boot, Etcd::Absent, true), |boot| seen(boot, Etcd::Member, false));
    let (silent, late) = (|| Err(Cause::Unreachable), LIMITS.overdue);
    let starting = || Ok(Seen { etcd: Etcd::Member, api_server: Some("it is not ready".to_owned()), ..Seen::default() });
    // The request was recorded on boot a: in this attempt (true), or in an earlier one.
    for (step, recorded, read, waited, want) in [
        (Check, None, silent(), Duration::ZERO, "wait: cp-1 does not answer"),
        (Check, None, Err(Cause::Maintenance), Duration::ZERO, "wait: cp-1 is in maintenance mode"),
        (Check, None, seen("a", Etcd::NotRead, false), Duration::ZERO, "fail: cp-1: the machine is a worker"),
        (Check, None, Ok(Seen { is_init: true, etcd: Etcd::Member, ..Seen::default() }), Duration::ZERO, "fail: cp-1: machine.type is init"),
        (RestartNetwork, None, silent(), Duration::ZERO, "RestartNetwork("),
        (Wipe, None, member("a"), Duration::ZERO, "request Reset"),
        (Wipe, None, blank("a"), Duration::ZERO, "request Reset"),
        (Wipe, Some(true), member("a"), Duration::ZERO, "watch"),
        (Wipe, Some(true), member("a"), LIMITS.observe, "fail: cp-1: recorded, not observed"),
        (Wipe, Some(true), silent(), late, "fail: cp-1: the machine did not come back"),
        (Wipe, Some(true), seen("b", Etcd::Starting, true), Duration::ZERO, "watch"),
        (Wipe, Some(true), member("b"), Duration::ZERO, "next"),
        (Wipe, Some(false), blank("b"), Duration::ZERO, "next"),
        (WipeAgain, None, blank("b"), Duration::ZERO, "next"),
        (WipeAgain, None, member("b"), Duration::ZERO, "request Reset"),
        (WipeAgain, Some(true), member("b"), Duration::ZERO, "fail: cp-1: the machine has data of etcd again"),
        (Upload, None, blank("a"), Duration::ZERO, "Upload"),
        (Upload, None, member("a"), Duration::ZERO, "fail: cp-1: the machine has data of etcd again"),
        (Upload, Some(false), member("a"), Duration::ZERO, "next"),
        (Recover, None, blank("a"), Duration::ZERO, "request Bootstrap"),
        (Recover, None, member("a"), Duration::ZERO, "fail: cp-1: the machine has data of etcd again"),
        (Recover, Some(true), blank("a"), Duration::ZERO, "watch"),
        (Recover, Some(true), blank("b"), Duration::ZERO, "fail: cp-1: etcd has not started"),
        (Recover, Some(true), member("a"), Duration::ZERO, "next"),
        (Join, None, seen("a", Etcd::Learner, false), late, "watch"),
        (Join, None, member("a"), Duration::ZERO, "next"),
        (Join, None, starting(), Duration::ZERO, "watch"),
        (Join, None, starting(), late, "next"),
        (Join, None, silent(), late * 2, "fail: cp-1: joining the restored etcd has not ended"),
        (RestartKubelet, None, silent(), Duration::ZERO, "next"),
    ] {
        let request = if matches!(step, Upload | Recover) { "Bootstrap" } else { "Reset" };
        let entry = MachineOperationStatus {
            recorded_request: recorded.map(|_| request.to_owned()),
            recorded_at: (recorded == Some(true)).then(|| Time(at(0))),
            boot_id: recorded.map(|_| "a".to_owned()),
            ..MachineOperationStatus::default()
        };
        let (machine, steps) = (machine("a", "cp-1", "controlplane"), vec![Step::Restore(step)]);
        let job = Job { machine, steps, entry, input: crate::operations::steps::Input::None, terms: Terms::default(), limits: SETTINGS.limits(), now: at(100), waited };
        let got = match decide(&job, step, read.map(|it| (it, ())).map_err(|cause| ReadFailure::new(cause, "no route"))) {
            Action::None(progress) => match progress.state {
                State::Advanced | State::Done => "next".to_owned(),
                State::Requests(_) => format!("request {}", progress.entry.recorded_request.unwrap_or_default()),
                State::Halted(Halt::Wait(wait)) => format!("wait: {}", wait.message),
                State::Halted(Halt::Fail(why)) => format!("fail: {why}"),
                State::Watching | State::Moved(_) => "watch".to_owned(),
            },
            action => format!("{action:?}"),
        };
        assert!(got.starts_with(want), "{step:?} {recorded:?}: {got}");
    }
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

#[test]
fn a_restore_waits_for_kubelets_and_then_names_the_silent_ones() {
    let mut job = Job {
        machine: machine("a", "cp-1", "controlplane"),
        steps: vec![Step::Restore(Restore::RestartNetwork)],
        entry: MachineOperationStatus::default(),
        input: crate::operations::steps::Input::None,
        terms: Terms::default(),
        limits: LIMITS,
        now: at(100),
        waited: Duration::from_mins(1),
    };
    let silent = ["removed".to_owned()];
    assert_eq!(awaits_kubelets(&job, &[]), None);
    assert!(awaits_kubelets(&job, &silent).is_some_and(|it| it.contains("removed")));
    job.waited = Duration::from_mins(2);
    assert_eq!(awaits_kubelets(&job, &silent), None);
    let left = |silent| network_restarted::<()>(&job, silent).entry.message;
    assert_eq!(left(&[]), None);
    assert!(left(&silent).is_some_and(|it| it.contains("kubectl delete node")));
}
