//! Tests the way of several machines into a cluster.

use super::*;

/// An edit of the TalosCluster upgrades nothing, and a kubelet may not be newer than the API server.
#[test]
fn a_new_machine_gets_the_lowest_version_of_the_control_planes() {
    let runs = |version: Option<&str>, status: &str| {
        let condition = json!({
            "type": READY, "status": status, "reason": "Any", "message": "", "lastTransitionTime": "2026-11-01T00:00:00Z",
        });
        json!({"kubernetesVersion": version, "conditions": [condition]})
    };
    let mut waits = runs(None, "False");
    waits["stage"] = json!("maintenance");
    let mut installs = runs(None, "False");
    installs["appliedAt"] = json!("2026-11-01T00:00:00Z");
    let rows: [(&str, Vec<serde_json::Value>, Option<&str>); 10] = [
        ("no control plane", vec![], Some("v1.36.1")),
        (
            "an upgrade that is in progress",
            vec![
                runs(Some("v1.35.10"), "True"),
                runs(Some("v1.35.9"), "False"),
            ],
            Some("v1.35.9"),
        ),
        (
            "newer than the spec",
            vec![runs(Some("v1.37.0"), "True")],
            Some("v1.37.0"),
        ),
        (
            "a pre-release",
            vec![
                runs(Some("v1.36.0"), "True"),
                runs(Some("v1.36.0-rc.1"), "True"),
            ],
            Some("v1.36.0-rc.1"),
        ),
        ("in maintenance mode", vec![waits], Some("v1.36.1")),
        ("installs Talos", vec![installs], Some("v1.36.1")),
        (
            "its image has no version",
            vec![runs(None, "True")],
            Some("v1.36.1"),
        ),
        ("all statuses are lost", vec![json!(null)], None),
        ("does not answer", vec![runs(None, "False")], None),
        (
            "does not answer, but another one does",
            vec![runs(None, "False"), runs(Some("v1.35.4"), "True")],
            Some("v1.35.4"),
        ),
    ];
    let (own, cluster) = (machine(1, "worker"), cluster());
    for (what, statuses, want) in rows {
        let others = (2..).zip(statuses).map(|(number, status)| {
            let mut other = machine(number, "controlplane");
            other.status = serde_json::from_value(status).expect("a status");
            other
        });
        let mut machines: Vec<_> = others.collect();
        // These do not count.
        for (number, role, approval) in [
            (1, "controlplane", Approval::Approved),
            (8, "worker", Approval::Approved),
            (9, "controlplane", Approval::Rejected),
        ] {
            let mut other = machine(number, role);
            other.spec.approval = approval;
            other.status = serde_json::from_value(runs(Some("v1.30.0"), "True")).expect("a status");
            machines.push(other);
        }
        let version = kubernetes_version(&own, &cluster, machines.iter());
        assert_eq!(version.ok(), want, "{what}");
    }
}

#[test]
fn the_first_reading_of_a_control_plane_wakes_the_others() {
    let restored = machine(1, "controlplane");
    let mut facts = facts(restored.clone(), in_maintenance(1));
    let mut first = machine(2, "controlplane");
    first.status = configured(Duration::from_mins(5), None);
    facts.others.control_planes = vec![stored(first)];
    let mut seen = restored.clone();
    seen.status = Some(reported(&facts).status);
    assert!(affects_others(&restored, &seen));
    assert!(!affects_others(&seen, &seen));
    seen.spec.role = Some(MachineRole::Worker);
    assert!(!affects_others(&restored, &seen), "nobody waits for it");
}

#[test]
fn the_kubernetes_version_is_recorded_while_the_machine_runs() {
    let mut machine = machine(1, "worker");
    for (reading, want) in [
        (runs(1, Etcd::NotRead), Some("v1.36.1")),
        (
            Reading::Failed(failure(Cause::Unreachable)),
            Some("v1.36.1"),
        ),
        (in_maintenance(1), None),
    ] {
        let mut facts = facts(machine.clone(), reading);
        // It must not get a configuration.
        facts.requests.actor = Some(Actor::Reclaim("one".to_owned()));
        let status = reported(&facts).status;
        assert_eq!(status.kubernetes_version.as_deref(), want);
        machine.status = Some(status);
    }
}

/// What a machine of [`Story`] does.
#[derive(Clone, Copy, PartialEq)]
enum Body {
    Waits,
    Boots,
    Joins(u8),
    Runs,
}

/// Several machines with their objects, as the API server and Talos would change them.
struct Story {
    machines: Vec<TalosMachine>,
    bodies: Vec<Body>,
    cluster: TalosCluster,
    bootstraps: usize,
    /// The order in which the machines got their configuration.
    configured: Vec<usize>,
}

impl Story {
    fn new(roles: &[&str]) -> Self {
        let machines = (1..).zip(roles).map(|(number, role)| machine(number, role));
        Self {
            machines: machines.collect(),
            bodies: vec![Body::Waits; roles.len()],
            cluster: cluster(),
            bootstraps: 0,
            configured: Vec::new(),
        }
    }

    /// Reconciles one machine, and lets it do its next step.
    fn step(&mut self, at: usize) {
        let number = u8::try_from(at + 1).expect("few machines");
        let is_control_plane = self.machines[at].spec.role == Some(MachineRole::ControlPlane);
        let has_etcd = self.bodies.contains(&Body::Runs) && self.bootstraps > 0;
        let reading = match self.bodies[at] {
            Body::Waits => in_maintenance(number),
            Body::Boots if is_control_plane => runs(number, Etcd::Absent),
            Body::Joins(_) => runs(number, Etcd::Learner),
            Body::Runs if is_control_plane => runs(number, Etcd::Member),
            Body::Boots | Body::Runs => runs(number, Etcd::NotRead),
        };
        let mut facts = facts(self.machines[at].clone(), reading);
        facts.cluster = Ok(self.cluster.clone());
        let others = self.machines.iter().enumerate().filter(|(other, machine)| {
            *other != at && machine.spec.role == Some(MachineRole::ControlPlane)
        });
        let others = others.map(|(other, machine)| (stored(machine.clone()), self.bodies[other]));
        let others: Vec<_> = others.collect();
        facts.others.control_planes = others
            .iter()
            .map(|(machine, _)| Arc::clone(machine))
            .collect();
        let traces = others.into_iter().map(|(machine, body)| {
            let trace = match body {
                Body::Waits => Trace::Maintenance,
                Body::Boots => Trace::Idle,
                Body::Joins(_) | Body::Runs => Trace::Etcd,
            };
            (machine, trace)
        });
        evidence(&mut facts).control_planes = traces.collect();
        match plan(&facts) {
            Plan::Configure(plan) => {
                let status = plan.status(&self.machines[at], &rendered(&facts));
                self.machines[at].status = Some(status.expect("unchanged"));
                assert!(plan.recorded(&self.machines[at]).is_some());
                self.configured.push(at);
                self.bodies[at] = Body::Boots;
            }
            Plan::Bootstrap(plan) => {
                self.cluster.status = Some(plan.status(&self.cluster).expect("unchanged"));
                assert!(plan.recorded(&self.cluster).is_some());
                self.bootstraps += 1;
                self.bodies[at] = Body::Runs;
            }
            Plan::Report(report) => {
                self.machines[at].status = Some(report.status);
                if let Some(status) = report.cluster {
                    self.cluster.status = Some(status);
                }
                self.bodies[at] = match self.bodies[at] {
                    // A promotion takes some time.
                    Body::Boots if is_control_plane && has_etcd => Body::Joins(3),
                    Body::Boots if !is_control_plane => Body::Runs,
                    Body::Joins(0) => Body::Runs,
                    Body::Joins(rest) => Body::Joins(rest - 1),
                    body => body,
                };
            }
            other => panic!("{other:?}"),
        }
        let joining = self.bodies.iter().enumerate().filter(|(other, body)| {
            let role = self.machines[*other].spec.role;
            role == Some(MachineRole::ControlPlane) && matches!(body, Body::Boots | Body::Joins(_))
        });
        assert!(joining.count() <= 1, "one new member at a time");
    }
}

/// Three control planes and a worker are approved in the same second, and their reconciles come in any order.
#[test]
fn all_machines_join_one_after_the_other_with_one_bootstrap() {
    let roles = ["worker", "controlplane", "controlplane", "controlplane"];
    for order in [[0, 1, 2, 3], [3, 2, 1, 0], [2, 0, 3, 1]] {
        let mut story = Story::new(&roles);
        for _ in 0..40 {
            for at in order {
                story.step(at);
            }
        }
        let all = story.machines.iter().filter_map(|it| it.status.as_ref());
        let all: Vec<_> = all.map(|status| ready(status).0).collect();
        assert_eq!(all, ["True"; 4], "{order:?}");
        assert_eq!(story.bootstraps, 1, "{order:?}");
        let control_planes = story.configured.iter().filter(|at| **at != 0);
        let control_planes: Vec<_> = control_planes.copied().collect();
        assert_eq!(control_planes, [1, 2, 3], "{order:?}");
        assert_ne!(story.configured[0], 0, "the worker waits: {order:?}");
    }
}

#[test]
fn wiped_control_planes_that_are_approved_together_join_one_after_the_other() {
    let [mut first, mut second] = [1, 2].map(|number| {
        let mut facts = facts(machine(number, "controlplane"), in_maintenance(number));
        facts.machine.status = configured(Duration::from_hours(1), Some("node"));
        waiting(&mut facts).fingerprint = OTHER_PIN.to_owned();
        waiting(&mut facts).boot_id = Some("boot-3".to_owned());
        facts.machine.status = Some(reported(&facts).status);
        facts
    });
    second.machine.spec.maintenance_fingerprint = Some(OTHER_PIN.to_owned());
    second.others.control_planes = vec![stored(first.machine.clone())];
    assert!(matches!(plan(&second), Plan::Configure(_)), "only one");

    first.machine.spec.maintenance_fingerprint = Some(OTHER_PIN.to_owned());
    first.others.control_planes = vec![stored(second.machine.clone())];
    second.others.control_planes = vec![stored(first.machine.clone())];
    assert!(matches!(plan(&first), Plan::Configure(_)));
    let status = reported(&second).status;
    assert_eq!(ready(&status).1, reason::CLUSTER_TRANSITIONING);
}

#[test]
fn a_control_plane_keeps_its_turn_while_it_waits_for_the_end_of_a_commit() {
    let mut first = machine(1, "controlplane");
    let condition = json!({
        "type": READY, "status": "False", "reason": reason::CHANGE_PENDING, "message": "", "lastTransitionTime": "2026-11-01T00:00:00Z",
    });
    first.status = serde_json::from_value(json!({"conditions": [condition]})).expect("a status");
    let mut second = facts(machine(2, "controlplane"), in_maintenance(2));
    assert!(matches!(plan(&second), Plan::Configure(_)));
    second.others.control_planes = vec![stored(first)];
    let status = reported(&second).status;
    assert_eq!(ready(&status).1, reason::CLUSTER_TRANSITIONING);
}

#[test]
fn a_control_plane_keeps_its_turn_after_a_failed_installation() {
    let rows = [(1, 60, Some("node")), (2, 5, None)];
    let [mut wiped, mut failed] = rows.map(|(number, minutes, node)| {
        let mut facts = facts(machine(number, "controlplane"), in_maintenance(number));
        facts.machine.status = configured(Duration::from_mins(minutes), node);
        waiting(&mut facts).fingerprint = OTHER_PIN.to_owned();
        waiting(&mut facts).boot_id = Some("boot-3".to_owned());
        facts.machine.status = Some(reported(&facts).status);
        facts.machine.spec.maintenance_fingerprint = Some(OTHER_PIN.to_owned());
        facts
    });
    wiped.others.control_planes = vec![stored(failed.machine.clone())];
    let status = reported(&wiped).status;
    assert_eq!(ready(&status).1, reason::CLUSTER_TRANSITIONING);
    wiped.machine.status = Some(status);
    failed.others.control_planes = vec![stored(wiped.machine)];
    assert!(matches!(plan(&failed), Plan::Configure(_)));
}
