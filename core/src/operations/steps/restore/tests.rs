//! Tests the steps of a restore.

use super::{CheckSnapshot, UploadSnapshot, WipeEtcd};
use crate::operations::steps::EtcdData::{
    self, Blank, NotVoting, Starting, Unlisted, Voting, Worker,
};
use crate::operations::steps::tests::{Fake, decided, made, outcome, succeeded, task};
use crate::operations::steps::{Action, Step};
use crate::operations::tests::{LIMITS, at};
use crate::talos::calls::Cause;
use ichor_crds::{EtcdRestore, MachineOperationStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::json;
use std::time::Duration;

fn restore() -> EtcdRestore {
    serde_json::from_value(
        json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"}),
    )
    .expect("a block")
}

fn host(boot: &str, etcd: EtcdData) -> Fake<()> {
    let mut fake = Fake::on_boot(boot, ());
    fake.host.etcd = etcd;
    fake
}

#[test]
#[rustfmt::skip]
fn each_request_of_a_restore_is_sent_once_and_judged_by_its_effect() {
    let check = &Step::CheckSnapshot(CheckSnapshot { restore: restore().into() });
    let wipe = &Step::WipeEtcd(WipeEtcd { restore: restore().into(), is_second_round: false });
    let again = &Step::WipeEtcd(WipeEtcd { restore: restore().into(), is_second_round: true });
    let upload = &Step::UploadSnapshot(UploadSnapshot { restore: restore().into() });
    let recover = &Step::RecoverEtcd;
    let join = &Step::JoinRestored;
    let silent = || Box::new(Fake::new().failing(Cause::Unreachable));
    let starting = || Box::new(Fake { api_server_problem: Some("it is not ready".to_owned()), ..host("a", Voting) });
    let host = |boot, etcd| Box::new(host(boot, etcd));
    let mut init = host("a", Voting);
    init.host.is_init = true;
    let soon = Duration::ZERO;
    let late = LIMITS.overdue;
    // The request was recorded on boot a: in this attempt (true), or in an earlier one.
    for (step, recorded, fake, waited, want) in [
        (check, None, silent(), soon, "waits: cp-1 does not respond"),
        (check, None, Box::new(Fake::new().failing(Cause::Maintenance)), soon, "waits: cp-1 is in maintenance mode"),
        (check, None, host("a", Worker), soon, "fails: cp-1: the machine is a worker"),
        (check, None, init, soon, "fails: cp-1: machine.type is init"),
        (check, None, host("a", NotVoting), soon, "done"),
        (&Step::RestartNetwork, None, silent(), soon, "RestartNetwork"),
        (wipe, None, host("a", Voting), soon, "requests Reset"),
        (wipe, None, host("a", Blank), soon, "requests Reset"),
        (wipe, Some(true), host("a", Voting), soon, "watches"),
        (wipe, Some(true), host("a", Voting), LIMITS.observe, "fails: cp-1: recorded, not observed"),
        (wipe, Some(true), silent(), late, "fails: cp-1: the machine did not come back"),
        (wipe, Some(true), host("b", Starting), soon, "watches"),
        (wipe, Some(true), host("b", Voting), soon, "done"),
        (wipe, Some(false), host("b", Blank), soon, "done"),
        (again, None, host("b", Blank), soon, "done"),
        (again, None, host("b", Voting), soon, "requests Reset"),
        (again, Some(true), host("b", Voting), soon, "fails: cp-1: the machine has data of etcd again"),
        (check, None, host("a", Unlisted), soon, "done"),
        (wipe, None, host("a", Unlisted), soon, "requests Reset"),
        (again, None, host("b", Unlisted), soon, "watches: the data folder"),
        (again, Some(true), host("b", Unlisted), soon, "watches: the data folder"),
        (upload, None, host("a", Unlisted), soon, "watches: the data folder"),
        (recover, None, host("a", Unlisted), late * 2, "fails: cp-1: restoring etcd has not ended"),
        (upload, None, host("a", Blank), soon, "Upload"),
        (upload, None, host("a", Voting), soon, "fails: cp-1: the machine has data of etcd again"),
        (upload, Some(false), host("a", Voting), soon, "done"),
        (recover, None, host("a", Blank), soon, "requests Bootstrap"),
        (recover, None, host("a", Voting), soon, "fails: cp-1: the machine has data of etcd again"),
        (recover, Some(true), host("a", Blank), soon, "watches"),
        (recover, Some(true), host("b", Blank), soon, "fails: cp-1: etcd has not started"),
        (recover, Some(true), host("a", Voting), soon, "done"),
        (join, None, host("a", NotVoting), late, "watches"),
        (join, None, host("a", Voting), soon, "done"),
        (join, None, starting(), soon, "watches"),
        (join, None, starting(), late, "done"),
        (join, None, silent(), late * 2, "fails: cp-1: joining the restored etcd has not ended"),
        (&Step::RestartKubelet, None, silent(), soon, "done: its kubelet was not restarted"),
    ] {
        let request = if step == upload || step == recover { "Bootstrap" } else { "Reset" };
        let mut task = task(step.clone());
        task.waited = waited;
        task.entry = MachineOperationStatus {
            recorded_request: recorded.map(|_| request.to_owned()),
            recorded_at: (recorded == Some(true)).then(|| Time(at(0))),
            boot_id: recorded.map(|_| "a".to_owned()),
            ..MachineOperationStatus::default()
        };
        let got = match decided(&task, &fake) {
            Action::Restore(action, _) => format!("{action:?}"),
            action => outcome(&succeeded(&task, action)),
        };
        assert!(got.starts_with(want), "{} {recorded:?}: {got}", step.id());
    }
}

#[test]
fn a_restore_waits_for_kubelets_and_then_names_the_silent_ones() {
    for (silent, minutes, want) in [
        (None, 1, "done: "),
        (
            Some("removed"),
            1,
            "watches: the kubelets of removed have not reconnected",
        ),
        (None, 2, "done: "),
        (
            Some("removed"),
            2,
            "delete its Node: kubectl delete node NAME",
        ),
    ] {
        let mut task = task(Step::RestartNetwork);
        task.waited = Duration::from_mins(minutes);
        let silent_nodes = Vec::from_iter(silent.map(str::to_owned));
        let got = outcome(&made(
            &task,
            &Fake {
                silent_nodes,
                ..Fake::new()
            },
        ));
        assert!(got.ends_with(want), "{got}");
    }
}

#[test]
fn a_machine_that_installs_talos_is_not_given_up() {
    for (age, is_given_up) in [(Duration::ZERO, false), (LIMITS.overdue, true)] {
        let mut task = task(Step::CheckSnapshot(CheckSnapshot {
            restore: restore().into(),
        }));
        let status = task.machine.status.get_or_insert_default();
        status.node_name = None;
        status.applied_at = Some(Time(task.now - age));
        let got = outcome(&succeeded(
            &task,
            decided(&task, &Fake::new().failing(Cause::Unreachable)),
        ));
        assert_eq!(got.contains("abandon"), is_given_up, "{got}");
    }
}

#[test]
fn a_failed_recovery_is_named_with_the_error_of_talos() {
    let mut task = task(Step::RecoverEtcd);
    task.waited = LIMITS.overdue;
    task.entry = MachineOperationStatus {
        recorded_request: Some("Bootstrap".to_owned()),
        recorded_at: Some(Time(at(0))),
        boot_id: Some("a".to_owned()),
        ..MachineOperationStatus::default()
    };
    let mut fake = host("a", Blank);
    fake.host.recovery_error = Some("invalid database".to_owned());
    let got = outcome(&succeeded(&task, decided(&task, &fake)));
    assert!(got.contains("from the snapshot; invalid database"), "{got}");
}
