//! Tests each kind of operation against the guards of a wipe, the quorum, the endpoint and the keys.

use super::kinds::{Kind, Request, all_steps, stage_titles};
use super::steps::tests::{Fake, decided};
use super::steps::{self, Action, Purpose, Step};
use super::tests::{SETTINGS, at, machine, requests, snapshot};
use super::{CONSENT, Entry, Halt, OperationFacts, Procedure, Turn, entry, halted, next, wipe};
use crate::cluster::defragment::Member;
use crate::cluster::etcd::Etcd;
use crate::overview::operation::State;
use crate::talos::calls::EtcdAnswer;
use Guard::{Exempt, Holds};
use ichor_crds::conditions::{machine as reason, reclaim::UNREACHABLE};
use ichor_crds::{EtcdMemberView, OperationKind, TalosOperationSpec};
use kube::ResourceExt as _;
use serde_json::{from_value, json};
use std::time::Duration;

const WEEKS: Duration = Duration::from_hours(21 * 24);

#[derive(Clone, Copy, Debug)]
enum Guard {
    Holds,
    /// The kind does not have the guard, for this reason.
    Exempt(&'static str),
}

struct Row {
    /// Its creation and its resume need the verb `wipe`, and it does not begin weeks after its consent.
    wipe: Guard,
    /// It names the PVCs that it destroys.
    volumes: Guard,
    /// It stops no member of etcd while another one is down.
    quorum: Guard,
    /// It is refused if the cluster would lose its endpoint.
    endpoint: Guard,
    /// It first checks the keys that it brings into the cluster.
    keys: Guard,
}

fn row(kind: OperationKind) -> Row {
    let reboot = Row {
        wipe: Exempt("it destroys nothing"),
        volumes: Exempt("it wipes no disk"),
        quorum: Holds,
        endpoint: Exempt("all machines run again at its end"),
        keys: Exempt("it brings no keys"),
    };
    let removal = Row {
        wipe: Holds,
        volumes: Holds,
        endpoint: Holds,
        ..reboot
    };
    let keeps_members = Exempt("it stops no member of etcd");
    match kind {
        OperationKind::Reboot | OperationKind::TalosUpgrade | OperationKind::EtcdDefragment => {
            reboot
        }
        OperationKind::PowerOff => Row {
            endpoint: Exempt("the plan warns, and a power-on undoes it"),
            ..reboot
        },
        OperationKind::Reset | OperationKind::Remove | OperationKind::ReplaceControlPlane => {
            removal
        }
        OperationKind::KubernetesUpgrade
        | OperationKind::CiliumUpgrade
        | OperationKind::ApplyManifests => Row {
            quorum: keeps_members,
            ..reboot
        },
        OperationKind::Shutdown => Row {
            quorum: Exempt("it stops the whole cluster on purpose (record 0067)"),
            ..reboot
        },
        OperationKind::EtcdRestore => Row {
            quorum: Exempt("it is the repair of a lost quorum"),
            keys: Holds,
            ..removal
        },
        OperationKind::CaRotation => Row {
            wipe: Holds,
            quorum: keeps_members,
            keys: Holds,
            ..reboot
        },
    }
}

#[test]
fn each_kind_has_each_guard_or_a_reason() {
    for (name, spec) in requests() {
        let Row {
            wipe,
            volumes,
            quorum,
            endpoint,
            keys,
        } = row(spec.kind);
        let steps = all_steps(&spec);
        let lists_volumes = steps
            .iter()
            .any(|step| matches!(step, Step::Evacuate | Step::CheckSnapshot(_)));
        let checks_keys = matches!(
            steps.first(),
            Some(Step::CheckCas(_) | Step::CheckSnapshot(_))
        );
        for (what, guard, holds) in [
            ("creation", wipe, Kind::of(&spec).wipes()),
            ("resume", wipe, wipe::guards_resume(&spec, None)),
            ("end of a pause", wipe, has_expired(&spec, reason::PAUSED)),
            (
                "end of a shutdown",
                wipe,
                has_expired(&spec, reason::CLUSTER_SHUTTING_DOWN),
            ),
            (
                "return of the machine",
                wipe,
                has_expired(&spec, UNREACHABLE),
            ),
            ("volumes", volumes, lists_volumes),
            (
                "quorum",
                quorum,
                steps.iter().any(|step| asks_etcd(&spec, step)),
            ),
            ("endpoint", endpoint, keeps_endpoint(&spec)),
            ("keys", keys, checks_keys),
        ] {
            match guard {
                Holds => assert!(holds, "{name} lacks the guard: {what}"),
                Exempt(why) => assert!(!holds, "{name} has the guard, although {why}: {what}"),
            }
        }
    }
}

/// Returns a request in a cluster with the control planes `a`, `b` and `c`.
fn facts(spec: &TalosOperationSpec) -> OperationFacts {
    let mut facts = snapshot(OperationKind::Reboot);
    facts.operation.spec = spec.clone();
    facts.operation.metadata.generation = Some(1);
    facts.machines = ["a", "b", "c"]
        .map(|name| machine(name, name, "controlplane"))
        .into();
    facts
}

fn request(kind: OperationKind) -> OperationFacts {
    let found = requests().into_iter().rfind(|(_, spec)| spec.kind == kind);
    facts(&found.expect("a request").1)
}

/// Whether an operation asks again if the next controller sees it weeks after the start of a wait.
fn has_expired(spec: &TalosOperationSpec, wait: &'static str) -> bool {
    let mut facts = facts(spec);
    facts.operation.status = halted(&facts, Halt::wait(wait, "a cause"), &SETTINGS).status;
    facts.now = at(100) + WEEKS;
    facts.known = Duration::ZERO;
    entry(&facts) != Entry::Continue
}

/// Whether a step that stops a member goes on with a healthy etcd, and halts if another member is down.
fn asks_etcd(spec: &TalosOperationSpec, step: &Step) -> bool {
    let stops = matches!(step.purpose(), Purpose::Reboot | Purpose::PowerOff)
        || matches!(step, Step::LeaveEtcd | Step::Defragment);
    let Turn::Continue(mut tasks) = next(&request(OperationKind::Reboot), &SETTINGS) else {
        panic!("no task");
    };
    let mut task = tasks.remove(0);
    task.steps = all_steps(spec);
    task.entry = super::tests::begun(step.id());
    task.terms.is_replaced = matches!(Request::of(spec), Request::ReplaceControlPlane(_));
    let halts = |is_healthy: bool| {
        let members = ["a", "b", "c"].map(|name| EtcdMemberView {
            id: name.to_owned(),
            hostname: name.to_owned(),
            healthy: is_healthy || name != "c",
            learner: false,
        });
        let etcd = Etcd {
            answer: EtcdAnswer::Answers,
            own: Some("a".to_owned()),
            members: members.into(),
            ..Etcd::default()
        };
        let mut fake = Fake::new();
        fake.report.is_control_plane = true;
        fake.databases.answers = (1..)
            .zip(&etcd.members)
            .map(|(id, member)| Member {
                name: member.hostname.clone(),
                id,
                is_healthy: member.healthy,
                listed: 3,
                database: ichor_crds::EtcdDatabase::default(),
            })
            .collect();
        fake.etcd = Some(etcd);
        matches!(decided(&task, &fake), Action::None(progress) if matches!(progress.state, steps::State::Halted(_)))
    };
    stops && halts(false) && !halts(true)
}

/// Whether the plan is refused if no control plane but `a` has ever had the VIP of the endpoint.
fn keeps_endpoint(spec: &TalosOperationSpec) -> bool {
    let mut facts = facts(spec);
    let ready = json!({"type": "Ready", "status": "True", "reason": "Converged", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
    for machine in &mut facts.machines {
        machine.status =
            from_value(json!({"appliedHash": "hash", "conditions": [ready]})).expect("a status");
    }
    let mut cluster = facts.cluster.expect("a cluster");
    cluster.spec.kubernetes_access = ichor_crds::AccessMode::Bundle;
    let status = cluster.status.get_or_insert_default();
    status.control_planes = Some(3);
    status.endpoint_vip =
        from_value(json!({"address": "10.5.0.2", "controlPlanes": ["a"]})).expect("a VIP");
    Procedure::of(spec, &cluster, &facts.machines, None)
        .is_err_and(|why| why.contains("VIP of the endpoint"))
}

/// Makes one reconcile that reads no machine, and returns whether the operation has failed.
fn has_failed_after(facts: &mut OperationFacts, time: Duration) -> bool {
    facts.now += time;
    let status = match (entry(facts), next(facts, &SETTINGS)) {
        (Entry::Stop(report), _) => report.status,
        (_, Turn::Report(report)) => report.status,
        (_, Turn::Start(_) | Turn::Continue(_)) => None,
    };
    facts.operation.status = status.or(facts.operation.status.take());
    facts.status().failure_reason.is_some()
}

#[test]
fn the_pause_of_a_cluster_uses_up_the_consent_but_that_of_the_operation_does_not() {
    use OperationKind::{
        CaRotation, EtcdDefragment, EtcdRestore, PowerOff, Remove, ReplaceControlPlane,
    };
    for (kind, expires) in [
        (Remove, true),
        (ReplaceControlPlane, true),
        (EtcdRestore, true),
        (CaRotation, true),
        (PowerOff, true),
        (EtcdDefragment, false),
    ] {
        let mut facts = request(kind);
        facts.cluster.as_mut().expect("a cluster").spec.paused = Some(true);
        facts.operation.spec.paused = Some(true);
        for time in [Duration::ZERO, WEEKS] {
            assert!(!has_failed_after(&mut facts, time), "{kind:?}");
        }
        facts.operation.spec.paused = None;
        facts.operation.metadata.generation = Some(2);
        for time in [WEEKS, Duration::ZERO, CONSENT / 2] {
            assert!(!has_failed_after(&mut facts, time), "{kind:?}");
        }
        assert_eq!(
            has_failed_after(&mut facts, CONSENT / 2),
            expires,
            "{kind:?}"
        );
    }
}

#[test]
fn the_policy_lists_the_stages_that_any_operator_may_resume() {
    let policy = include_str!("../../../manifests/base/admission/wipe-policy.yaml");
    let mut only_kubernetes = request(OperationKind::CaRotation);
    only_kubernetes.operation.spec.ca_rotation =
        from_value(json!({"secretRef": {"name": "s"}, "kubernetes": true})).expect("a block");
    for (facts, want) in [
        (
            request(OperationKind::EtcdRestore),
            "check, wipe, wipe again",
        ),
        (request(OperationKind::CaRotation), "check, talos-accept"),
        (only_kubernetes, "check, kubernetes-accept"),
        (request(OperationKind::ReplaceControlPlane), "join, leave"),
    ] {
        let spec = &facts.operation.spec;
        let stages = stage_titles(spec).into_iter().map(|(name, _)| name);
        let (guarded, free): (Vec<_>, Vec<_>) =
            stages.partition(|name| wipe::guards_resume(spec, Some(name)));
        assert_eq!(guarded.join(", "), want);
        assert!(
            free.iter()
                .all(|name| policy.contains(&format!("'{name}'"))),
            "{free:?}"
        );
        assert!(wipe::guards_resume(
            spec,
            Some("a stage of a newer release")
        ));
    }
}

#[test]
#[rustfmt::skip]
fn the_first_advice_for_a_wipe_that_has_not_begun_is_to_cancel() {
    use OperationKind::{EtcdRestore, Reboot, Remove, ReplaceControlPlane, Reset};
    let entry = |step, call| json!([{"name": "a", "phase": "InProgress", "step": step, "recordedRequest": call}]);
    for (kind, stage, machines, first, wipes) in [
        (Reset, None, json!([]), "cancel", true),
        (Remove, None, entry("draining", None), "cancel", true),
        (Remove, None, json!([{"name": "a", "phase": "InProgress", "step": "resetting", "etcdMemberID": "a1"}]), "resume", true),
        (Remove, None, entry("resetting", Some("Reset")), "resume", true),
        (Remove, None, entry("deleting the Node", Some("Reset")), "resume", false),
        (ReplaceControlPlane, Some("leave"), json!([{"name": "b", "phase": "Completed"}]), "cancel", true),
        (EtcdRestore, Some("check"), json!([{"name": "b", "phase": "Completed"}]), "cancel", true),
        (EtcdRestore, Some("wipe"), entry("wiping etcd", Some("Reset")), "resume", true),
        (EtcdRestore, Some("wipe again"), json!([]), "resume", true),
        (EtcdRestore, Some("recover"), json!([]), "resume", false),
        (Reboot, None, json!([]), "resume", false),
    ] {
        let mut operation = request(kind).operation;
        operation.status = from_value(json!({"phase": "Paused", "failureReason": "a cause", "stage": stage, "machines": machines})).expect("a status");
        let advice = State::of(&operation).next(&operation);
        let lines: Vec<&str> = advice.lines().collect();
        assert!(lines[0].contains(&format!("operation {first}")), "{kind:?} {machines}: {advice}");
        let resume = lines.iter().find(|line| line.contains("operation resume")).expect("a resume");
        assert_eq!(resume.contains("wipe "), wipes, "{kind:?} {machines}: {advice}");
        assert_eq!(advice.contains("operation cancel"), first == "cancel" || kind != EtcdRestore, "{advice}");
        operation.spec.paused = Some(true);
        assert_eq!(State::of(&operation).next(&operation), advice);
        // Flux would create a cancelled operation again, and so start it.
        operation.labels_mut().insert("kustomize.toolkit.fluxcd.io/name".to_owned(), "lab".to_owned());
        assert!(!State::of(&operation).next(&operation).contains("operation cancel"));
    }
}
