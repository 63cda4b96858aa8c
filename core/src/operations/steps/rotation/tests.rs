//! The request is recorded at second 100. A machine settles for 60 seconds, shows an effect within 120, and is overdue after 900.

use super::{CheckCas, Pass, RestartPods};
use crate::config::configuration::Rendered;
use crate::operations::steps::tests::{
    Fake, OLD_CA, configuration, decided, made, members, new_cas, outcome, succeeded, task, with_ca,
};
use crate::operations::steps::{
    Action, Controllers, NetworkWorkloads, Step, Task, Workload, WorkloadKind, record,
};
use crate::operations::tests::at;
use crate::talos::calls::Cause;
use ichor_crds::ClusterCa::{self, Etcd, Kubernetes, Talos};
use ichor_crds::RotationPass::{self, Accept, Drop, Issue};
use ichor_crds::{CaRotation, MachineOperationPhase, RotatedCa, RotatedCas};
use ichor_machineconfig::{Component, Trust};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

fn rotation() -> CaRotation {
    serde_json::from_value(
        serde_json::json!({"secretRef": {"name": "new-cas"}, "talos": true, "kubernetes": true, "etcd": true}),
    )
    .expect("a block")
}

fn task_at(step: Step, request: &str, now: u16) -> Task {
    let mut task = task(step);
    let entry = &mut task.entry;
    entry.started_at = Some(Time(at(100)));
    entry.was_healthy = None;
    match request {
        "pending" => (entry.phase, entry.step) = (MachineOperationPhase::Pending, None),
        "none" => {}
        _ => {
            record(entry, "ApplyConfiguration", Time(at(100)));
            entry.accepted_at = (request == "accepted").then(|| Time(at(100)));
            entry.was_healthy = Some(true);
        }
    }
    task.limits.overdue = Duration::from_mins(15);
    task.now = at(now.into());
    task.waited = Duration::from_secs(u64::from(now) - 100);
    task
}

fn pass(ca: ClusterCa, pass: RotationPass) -> Step {
    Step::Pass(Pass {
        rotation: rotation(),
        ca,
        pass,
    })
}

/// Returns a machine that has the CAs of the pass at which its cluster is.
fn at_pass(ca: ClusterCa, pass: RotationPass) -> Fake<()> {
    let record = RotatedCa {
        pass: Some(pass),
        certificate: format!("new-{}", ca.field()),
        secret: "new-cas".to_owned(),
        previous: format!("old-{}", ca.field()),
        previous_secret: None,
    };
    let configuration = Some(with_ca(ca, &record));
    let mut rotated = RotatedCas::default();
    rotated.set(ca, record);
    Fake {
        configuration,
        cas: Arc::new(new_cas(Some(rotated))),
        etcd: Some(members(&[true; 3])),
        ..Fake::new()
    }
}

#[test]
#[rustfmt::skip]
fn a_pass_ends_when_the_next_credentials_work_and_the_machine_is_as_before() {
    type Change = fn(&mut Fake<()>);
    fn beats(fake: &mut Fake<()>, second: i64, is_control_plane: bool) {
        fake.heartbeat = Some(at(second));
        fake.report.is_control_plane = is_control_plane;
    }
    fn on_1_15(fake: &mut Fake<()>, controllers: Controllers) {
        beats(fake, 155, true);
        "v1.15.0".clone_into(&mut fake.report.version);
        fake.controllers = controllers;
    }
    fn lacks_pass(fake: &mut Fake<()>, health: [bool; 3]) {
        (fake.configuration, fake.etcd) = (Some(configuration()), Some(members(&health)));
    }
    const PENDING: Controllers = Controllers::Pending(Component::ControllerManager);
    let old: Change = |fake| fake.configuration = Some(configuration());
    let refused: Change = |fake| fake.client = Some(("new-talos", Some(Cause::Rejected)));
    let silent: Change = |fake| *fake = fake.clone().failing(Cause::Unreachable);
    let sick: Change = |fake| fake.problem = Some("not ready".to_owned());
    let rows: [(ClusterCa, RotationPass, &str, u16, Change, &str); 42] = [
        (Talos, Accept, "pending", 100, old, "advances"),
        (Talos, Accept, "none", 100, old, "requests"),
        (Talos, Accept, "recorded", 105, old, "watches"),
        (Talos, Accept, "recorded", 110, old, "requests"),
        (Talos, Accept, "recorded", 1000, old, "fails: recorded, not observed"),
        (Talos, Accept, "accepted", 110, old, "watches"),
        (Talos, Accept, "accepted", 220, old, "fails: recorded, not observed"),
        (Talos, Accept, "pending", 100, |_| {}, "done"),
        (Talos, Accept, "pending", 100, refused, "watches: the credentials of the new Talos CA"),
        (Talos, Accept, "accepted", 1000, refused, "fails: after 15 minutes, the credentials"),
        (Talos, Drop, "accepted", 101, |_| {}, "done"),
        (Talos, Drop, "accepted", 101, |fake| fake.client = Some((OLD_CA, None)), "watches: the machine still accepts"),
        (Talos, Drop, "accepted", 101, |fake| fake.client = Some((OLD_CA, Some(Cause::Unreachable))), "watches: it is not known whether"),
        (Talos, Drop, "accepted", 101, |fake| fake.expired_ca = Some(OLD_CA), "done: Ichor could not try"),
        (Kubernetes, Issue, "accepted", 160, |fake| fake.report.node_name = None, "watches: the machine does not report"),
        (Talos, Issue, "accepted", 101, |fake| beats(fake, 90, true), "done"),
        (Talos, Issue, "pending", 100, silent, "waits: no response. No pass ends without it"),
        (Talos, Issue, "accepted", 101, silent, "watches"),
        (Talos, Issue, "accepted", 220, silent, "waits"),
        (Talos, Issue, "pending", 100, |fake| *fake = fake.clone().failing(Cause::Maintenance), "done"),
        (Kubernetes, Issue, "accepted", 115, |fake| beats(fake, 105, false), "watches: the kubelet"),
        (Kubernetes, Issue, "accepted", 115, |fake| beats(fake, 111, false), "done"),
        (Kubernetes, Issue, "accepted", 115, |fake| beats(fake, 111, true), "watches: Ichor watches the API server"),
        (Kubernetes, Issue, "accepted", 160, |fake| beats(fake, 155, true), "done"),
        (Kubernetes, Issue, "accepted", 160, sick, "watches: not ready"),
        (Kubernetes, Issue, "pending", 100, sick, "done"),
        (Kubernetes, Issue, "accepted", 160, |fake| on_1_15(fake, Controllers::Current), "done"),
        (Kubernetes, Issue, "accepted", 160, |fake| on_1_15(fake, PENDING), "watches: kube-controller-manager is not ready"),
        (Kubernetes, Issue, "accepted", 160, |fake| on_1_15(fake, Controllers::Unreported), "done: Talos does not report"),
        (Kubernetes, Accept, "accepted", 160, |fake| on_1_15(fake, PENDING), "done"),
        (Kubernetes, Issue, "pending", 160, |fake| on_1_15(fake, PENDING), "watches: kube-controller-manager is not ready"),
        (Talos, Accept, "none", 100, |fake| { lacks_pass(fake, [true; 3]); Arc::make_mut(&mut fake.cas).cas[0].is_post_quantum = true; }, "fails: the cluster's ML-DSA CA needs"),
        (Etcd, Accept, "recorded", 110, |fake| lacks_pass(fake, [true; 3]), "requests"),
        (Etcd, Accept, "recorded", 110, |fake| lacks_pass(fake, [false, true, true]), "requests"),
        (Etcd, Accept, "recorded", 110, |fake| lacks_pass(fake, [true, false, true]), "waits: etcd member 1"),
        (Etcd, Accept, "pending", 100, |fake| lacks_pass(fake, [true, true, false]), "waits: etcd member 2"),
        (Etcd, Accept, "accepted", 110, |_| {}, "watches: Ichor watches the API server"),
        (Etcd, Accept, "accepted", 160, |_| {}, "done"),
        (Etcd, Issue, "accepted", 101, |_| {}, "done"),
        (Etcd, Drop, "pending", 100, |fake| fake.etcd_cas = Some(Trust::default()), "watches: etcd or the API server does not use"),
        (Etcd, Drop, "accepted", 160, |fake| fake.etcd = Some(members(&[false, true, true])), "watches: its member of etcd"),
        (Etcd, Drop, "accepted", 160, sick, "watches: not ready"),
    ];
    for (ca, which, request, now, change, want) in rows {
        let mut fake = at_pass(ca, which);
        change(&mut fake);
        let got = outcome(&made(&task_at(pass(ca, which), request, now), &fake));
        assert!(got.starts_with(want), "{ca} {which:?} {request} {now}: {got}");
    }
}

#[test]
#[rustfmt::skip]
fn a_rotation_begins_only_if_it_fits_each_machine_and_weakens_no_ca_by_mistake() {
    type Change = fn(&mut Fake<()>);
    fn older_with_ml_dsa(fake: &mut Fake<()>) {
        let cas = Arc::make_mut(&mut fake.cas);
        cas.cas[0].is_post_quantum = true;
        cas.machines[1].status = None;
    }
    let weaker: Change = |fake| Arc::make_mut(&mut fake.cas).cas[0].is_weaker = true;
    let legacy: Change = |fake| {
        let text = configuration().text().lines().next().map(str::to_owned);
        fake.configuration = text.map(Rendered::of_text);
    };
    let rows: [(Change, Option<bool>, &str); 8] = [
        (|_| {}, None, "done"),
        (weaker, None, "fails: the Talos CA in Secret new-cas has a weaker key"),
        (weaker, Some(true), "done"),
        (|fake| Arc::make_mut(&mut fake.cas).cas[0].is_post_quantum = true, None, "done"),
        (older_with_ml_dsa, None, "fails: an ML-DSA CA needs Talos v1.15"),
        (legacy, None, "fails: the machine has no EtcdCAConfig"),
        (|fake| fake.etcd = Some(members(&[true; 3])), None, "fails: etcd has 3 members, but only 2"),
        (|fake| fake.etcd = Some(members(&[])), None, "waits: etcd does not list"),
    ];
    for (change, allow_weaker, want) in rows {
        let mut fake = Fake { configuration: Some(configuration()), etcd: Some(members(&[true; 2])), ..Fake::new() };
        change(&mut fake);
        let rotation = CaRotation { allow_weaker, ..rotation() };
        let got = outcome(&made(&task_at(Step::CheckCas(CheckCas { rotation }), "none", 100), &fake));
        assert!(got.starts_with(want), "{got}");
    }
    // A machine may be approved between the check and the first pass.
    let mut fake = Fake::new();
    older_with_ml_dsa(&mut fake);
    let got = outcome(&made(&task_at(pass(Talos, Accept), "pending", 100), &fake));
    assert!(got.starts_with("fails: an ML-DSA CA needs"), "{got}");
}

#[test]
fn a_pass_that_becomes_overdue_during_its_read_is_judged_and_not_sent_again() {
    let mut task = task_at(pass(Talos, Accept), "recorded", 999);
    let fake = Fake {
        now: at(1001),
        configuration: Some(configuration()),
        ..at_pass(Talos, Accept)
    };
    let decision = std::pin::pin!(crate::operations::steps::decide(&mut task, &fake))
        .poll(&mut Context::from_waker(Waker::noop()));
    let Poll::Ready(Err(error)) = decision else {
        panic!("the pass has not failed");
    };
    assert!(format!("{error:?}").contains("recorded, not observed"));
}

#[test]
fn a_machine_that_has_just_got_its_configuration_is_not_skipped() {
    for (now, want) in [(110, "waits"), (300, "done")] {
        let mut task = task_at(pass(Talos, Accept), "pending", now);
        task.machine.status.get_or_insert_default().applied_at = Some(Time(at(100)));
        let got = outcome(&made(
            &task,
            &at_pass(Talos, Accept).failing(Cause::Maintenance),
        ));
        assert!(got.starts_with(want), "{got}");
    }
}

#[test]
#[rustfmt::skip]
fn workloads_restart_one_at_a_time_and_pods_that_never_restart_need_a_person() {
    let workload = |name: &str, is_restarted, is_rolled_out| {
        Workload { kind: WorkloadKind::DaemonSet, namespace: "kube-system".to_owned(), name: name.to_owned(), is_restarted, is_rolled_out, manual_selector: None }
    };
    let pods = |workloads: &[Workload]| NetworkWorkloads { outdated_namespaces: Vec::new(), workloads: workloads.to_vec() };
    let old_ca = NetworkWorkloads { outdated_namespaces: vec!["shop".to_owned()], ..pods(&[workload("proxy", false, true), workload("flannel", false, true)]) };
    let rolling = pods(&[workload("flannel", true, false), workload("dns", false, true)]);
    let on_delete = pods(&[Workload { manual_selector: Some("k8s-app=cilium".to_owned()), ..workload("cilium", false, true) }]);
    for (now, is_resumed, pods, restarted, want) in [
        (110, true, on_delete.clone(), "cilium", "done: DaemonSet kube-system/cilium has OnDelete"),
        (110, false, on_delete, "cilium", "watches: DaemonSet kube-system/cilium has OnDelete"),
        (110, false, old_ca.clone(), "", "watches: kube-root-ca.crt still has the old CA in the namespaces shop"),
        (110, false, pods(&[workload("proxy", true, true), workload("flannel", false, true), workload("dns", false, true)]), "flannel", "watches"),
        (110, false, rolling.clone(), "", "watches: DaemonSet kube-system/flannel"),
        (1000, false, rolling, "", "fails"),
        (1000, false, pods(&[workload("flannel", true, true)]), "", "done"),
        (110, true, old_ca, "proxy flannel", "done"),
    ] {
        let mut task = task_at(Step::RestartPods(RestartPods { rotation: rotation() }), "none", now);
        task.entry.ignored_on_resume = is_resumed.then_some(ichor_crds::IgnoredProblem::PodsNotRestarted);
        let action = decided(&task, &Fake { pods, ..at_pass(Kubernetes, Issue) });
        let mut names = Vec::new();
        if let Action::RestartWorkloads { workloads, .. } = &action {
            names.extend(workloads.iter().map(|workload| workload.name.clone()));
        }
        assert_eq!(names.join(" "), restarted, "{want}");
        let progress = succeeded(&task, action);
        assert!(outcome(&progress).starts_with(want), "{progress:?}");
        assert_eq!(progress.entry.ignored_on_resume.is_some(), is_resumed || want == "fails");
    }
}

#[test]
fn a_finished_rotation_that_is_created_again_restarts_no_pod() {
    let mut fake = at_pass(Kubernetes, Issue);
    let mut rotated = fake.cas.cluster.rotated_cas().clone();
    let record = rotated.get(Kubernetes).cloned().expect("a record");
    rotated.set(
        Kubernetes,
        RotatedCa {
            pass: None,
            ..record
        },
    );
    fake.cas = Arc::new(new_cas(Some(rotated)));
    let task = task_at(
        Step::RestartPods(RestartPods {
            rotation: rotation(),
        }),
        "none",
        110,
    );
    let action = decided(&task, &fake);
    assert!(matches!(action, Action::None(_)));
    assert!(outcome(&succeeded(&task, action)).starts_with("done"));
}
