//! Tests that operations keep the endpoint of their cluster [endpoint-survives].

use super::preflight::{self, Facts, Hold, Readings, RunningEndpoint};
use super::tests::{SETTINGS, at, begun, machine, snapshot};
use super::{OperationFacts, Procedure, Turn, next};
use crate::cluster::vip;
use crate::operations::{awaits_endpoint, holds_configurations};
use ichor_crds::{
    AccessMode, DriftPolicy, MachineRole, OperationKind, TalosMachine, TalosOperationSpec,
    condition,
};
use ichor_machineconfig::{Inventory, sample};
use serde_json::{Value, from_value, json};

const VIP: &str = "10.5.0.2";

/// `vip` and `plain` are control planes with and without the VIP, and `new` and `wiped` ones have no configuration.
fn control_plane(name: &str, kind: &str) -> TalosMachine {
    let mut machine = machine(name, name, "controlplane");
    if kind != "new" {
        let status = machine.status.get_or_insert_default();
        status.applied_hash = Some("hash".to_owned());
        status.stage = (kind == "wiped").then(|| "maintenance".to_owned());
        status.virtual_addresses = (kind == "vip")
            .then(|| VIP.to_owned())
            .into_iter()
            .collect();
        condition(
            &mut status.conditions,
            "Ready",
            true,
            "Converged",
            "",
            None,
            at(0),
        );
    }
    machine
}

fn spec(kind: &str, block: &str, fields: Value) -> TalosOperationSpec {
    let mut spec = json!({"clusterRef": {"name": "prod"}, "kind": kind});
    spec[block] = fields;
    from_value(spec).expect("a spec")
}

fn restore() -> TalosOperationSpec {
    let block = json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"});
    spec("etcdRestore", "etcdRestore", block)
}

#[test]
#[rustfmt::skip]
fn the_last_control_plane_with_the_vip_stays() {
    let node = |kind, flag: &str| spec(kind, "node", json!({"name": "a", "machine": "a", "confirm": "a", flag: true}));
    let replace = || spec("replaceControlPlane", "replaceControlPlane", json!({"machine": "a", "replacement": "b", "confirm": "a"}));
    // The kinds of the control planes a, b and c.
    for (spec, kinds, want) in [
        (node("remove", "noDrain"), ["vip", "plain", "plain"], "only a can hold the VIP"),
        (node("reset", "noDrain"), ["vip", "plain", "plain"], "only a can hold the VIP"),
        (node("remove", "force"), ["vip", "plain", "plain"], ""),
        (node("remove", "unreachable"), ["vip", "plain", "plain"], ""),
        (node("reboot", "noDrain"), ["vip", "plain", "plain"], ""),
        (node("remove", "noDrain"), ["vip", "plain", "vip"], ""),
        (replace(), ["vip", "plain", "plain"], "only a can hold the VIP"),
        (replace(), ["vip", "new", "plain"], ""),
        (replace(), ["vip", "vip", "plain"], ""),
        (restore(), ["plain", "plain", "plain"], "no control plane can hold the VIP of the endpoint https://10.5.0.2:6443"),
        (restore(), ["plain", "plain", "new"], ""),
        (restore(), ["plain", "plain", "wiped"], ""),
        (restore(), ["plain", "vip", "plain"], ""),
    ] {
        let mut cluster = snapshot(OperationKind::Reboot).cluster.expect("a cluster");
        cluster.spec.kubernetes_access = AccessMode::Bundle;
        let machines = [0, 1, 2].map(|it| control_plane(["a", "b", "c"][it], kinds[it]));
        // A control plane that is gone now had the VIP.
        for seen in [&[&control_plane("gone", "vip")][..], &machines.each_ref()] {
            let vip = vip::observe(&cluster, seen);
            let status = cluster.status.get_or_insert_default();
            (status.endpoint_vip, status.control_planes) = (vip, Some(3));
        }
        let refusal = Procedure::of(&spec, &cluster, &machines, None).err().unwrap_or_default();
        assert!(refusal.starts_with(want) && refusal.is_empty() == want.is_empty(), "{:?} {kinds:?}: {refusal}", spec.kind);
    }
}

#[test]
fn a_restore_holds_configurations_unless_it_waits_for_the_endpoint() {
    for (step, waits) in [("restoring etcd", false), ("waiting for Kubernetes", true)] {
        let mut operation = snapshot(OperationKind::EtcdRestore).operation;
        operation.spec = restore();
        let status = operation.status.get_or_insert_default();
        (status.stage, status.machines) = (Some("recover".to_owned()), vec![begun(step)]);
        assert_eq!(awaits_endpoint(&operation).is_some(), waits, "{step}");
        assert_eq!(holds_configurations(&operation), !waits, "{step}");
    }
}

const OLD: &str = "https://10.5.0.11:6443";
const NEW: &str = "https://10.5.0.12:6443";

fn on_a(kind: &str, flag: &str) -> TalosOperationSpec {
    let block = if kind == "replaceControlPlane" {
        kind
    } else {
        "node"
    };
    spec(
        kind,
        block,
        json!({"name": "a", "machine": "a", "replacement": "b", "confirm": "a", flag: true}),
    )
}

/// Returns a request in a cluster whose control planes `a`, `b` and `c` have the addresses 10.5.0.11 to 10.5.0.13.
fn grown(request: TalosOperationSpec, endpoint: &str) -> OperationFacts {
    let mut facts = snapshot(OperationKind::Reboot);
    facts.operation.spec = request;
    let cluster = facts.cluster.as_mut().expect("a cluster");
    endpoint.clone_into(&mut cluster.spec.endpoint);
    cluster.status.get_or_insert_default().control_planes = Some(3);
    let members = ["a", "b", "c"].into_iter().zip(11..).map(|(name, number)| {
        let mut member = control_plane(name, "plain");
        member.spec.endpoint = Some(format!("10.5.0.{number}"));
        member.status.get_or_insert_default().node_name = Some(name.to_owned());
        member
    });
    facts.machines = members.collect();
    facts
}

fn set(machine: &mut TalosMachine, kind: &str, is_true: bool, reason: &str) {
    let status = machine.status.get_or_insert_default();
    status.stage = Some("running".to_owned());
    condition(
        &mut status.conditions,
        kind,
        is_true,
        reason,
        "",
        None,
        at(0),
    );
}

fn stop(machine: &mut TalosMachine) {
    set(machine, "Ready", false, "NotRunning");
}

/// Lets a healthy machine restart with another endpoint.
fn put_on_trial(machine: &mut TalosMachine, contract: &str) {
    let before = sample(contract, true).expect("a sample");
    let url = ichor_machineconfig::network::endpoint(&before).expect("an endpoint");
    let after = ichor_machineconfig::Config::parse(&before.to_yaml().replace(url, NEW))
        .expect("a configuration");
    let parts = Inventory::of(&after).since(&Inventory::of(&before));
    let status = machine.status.get_or_insert_default();
    status.unproven_change.get_or_insert_default().parts =
        parts.iter().map(ToString::to_string).collect();
    status.trial.get_or_insert_default().was_ready = Some(true);
    stop(machine);
}

/// Says what the plan does about the endpoint, if `b` has the new one and `c` says this.
fn verdict(facts: &OperationFacts, last: RunningEndpoint) -> &'static str {
    let cluster = facts.cluster.as_ref().expect("a cluster");
    match Procedure::of(&facts.operation.spec, cluster, &facts.machines, None) {
        Ok(plan) => checked(facts, &plan, last),
        Err(why) => {
            assert!(why.contains("First change spec.endpoint"), "{why}");
            "refuses"
        }
    }
}

fn checked(facts: &OperationFacts, plan: &Procedure<'_>, last: RunningEndpoint) -> &'static str {
    let readings = Readings {
        endpoints: Ok([("b".to_owned(), runs(NEW)), ("c".to_owned(), last)].into()),
        ..Readings::default()
    };
    let facts = Facts {
        operation: &facts.operation,
        cluster: facts.cluster.as_ref().expect("a cluster"),
        machines: &facts.machines,
        plan,
        now: facts.now,
    };
    let mut findings = preflight::findings(&facts, &readings).into_iter();
    match findings
        .find(|finding| finding.text.contains("endpoint"))
        .map(|finding| finding.hold)
    {
        None => "passes",
        Some(Hold::Warning) => "warns",
        Some(Hold::UntilChanged) => "waits",
        Some(Hold::Refused) => "refuses",
        Some(other) => panic!("{other:?}"),
    }
}

fn runs(url: &str) -> RunningEndpoint {
    RunningEndpoint::Url(url.to_owned())
}

type Edit = fn(&mut OperationFacts);

#[test]
#[rustfmt::skip]
fn one_rule_protects_an_own_address_from_each_wipe() {
    let nothing: Edit = |_| {};
    let rows: [(&str, &str, RunningEndpoint, Edit, &str); 20] = [
        ("the spec names it", OLD, runs(OLD), nothing, "refuses"),
        ("by its host name", "https://A:6443", runs(OLD), nothing, "refuses"),
        ("in another spelling", "https://[FD00::0:1]:6443", runs(OLD), |facts| facts.machines[0].spec.endpoint = Some("fd00::1".to_owned()), "refuses"),
        ("its status is not known", OLD, runs(OLD), |facts| facts.machines[0].status = None, "refuses"),
        ("it is dialled at a VIP", OLD, runs(OLD), |facts| facts.machines[0].status.get_or_insert_default().virtual_addresses.push("10.5.0.11".to_owned()), "passes"),
        ("it is sick", OLD, runs(OLD), |facts| stop(&mut facts.machines[0]), "warns"),
        ("a machine still runs it", NEW, runs(OLD), nothing, "waits"),
        ("that, and it is sick", NEW, runs(OLD), |facts| stop(&mut facts.machines[0]), "warns"),
        ("that, and it restarts for the change", NEW, runs(OLD), |facts| put_on_trial(&mut facts.machines[0], "v1.14"), "waits"),
        ("the last machine is on trial", NEW, runs(NEW), |facts| put_on_trial(&mut facts.machines[2], "v1.14"), "waits"),
        ("the same in the old format", NEW, runs(NEW), |facts| put_on_trial(&mut facts.machines[2], "v1.13"), "waits"),
        ("a configuration is not read", NEW, RunningEndpoint::Unread, nothing, "waits"),
        ("a silent machine", NEW, RunningEndpoint::Silent, nothing, "warns"),
        ("one that only misses a dial", NEW, RunningEndpoint::Silent, |facts| set(&mut facts.machines[2], "Ready", false, "ClusterTransitioning"), "waits"),
        ("the new endpoint has failed on it", NEW, runs(OLD), |facts| {
            put_on_trial(&mut facts.machines[0], "v1.14");
            facts.machines[0].status.get_or_insert_default().failed_change = Some(Box::new(ichor_crds::Verdict::Unhealthy.into()));
        }, "waits"),
        ("a machine runs a VIP that only it can hold", NEW, runs("https://10.5.0.9:6443"), |facts| facts.machines[0].status.get_or_insert_default().virtual_addresses.push("10.5.0.9".to_owned()), "waits"),
        ("a paused one", NEW, runs(OLD), |facts| facts.machines[2].spec.paused = Some(true), "warns"),
        ("one with warnOnly", NEW, runs(OLD), |facts| facts.machines[2].spec.drift_policy = Some(DriftPolicy::WarnOnly), "warns"),
        ("one that has a third endpoint", NEW, runs("https://api.example"), nothing, "passes"),
        ("all have the new one", NEW, runs(NEW), nothing, "passes"),
    ];
    for (what, endpoint, last, edit, want) in rows {
        for kind in ["remove", "reset", "replaceControlPlane"] {
            let mut facts = grown(on_a(kind, "none"), endpoint);
            edit(&mut facts);
            assert_eq!(verdict(&facts, last.clone()), want, "{kind}: {what}");
        }
    }
}

#[test]
fn the_plan_asks_where_a_dns_name_points_before_a_control_plane_leaves() {
    let named = "https://api.example:6443";
    for (kind, role, want) in [
        ("remove", MachineRole::ControlPlane, "warns"),
        ("reset", MachineRole::ControlPlane, "warns"),
        ("remove", MachineRole::Worker, "passes"),
        ("reboot", MachineRole::ControlPlane, "passes"),
    ] {
        let mut facts = grown(on_a(kind, "none"), named);
        facts.machines[0].spec.role = Some(role);
        assert_eq!(verdict(&facts, runs(named)), want, "{kind} {role:?}");
    }
}

#[test]
fn force_a_dead_machine_and_a_power_off_get_a_warning() {
    for (kind, flag, want) in [
        ("remove", "force", "warns"),
        ("reset", "force", "warns"),
        ("remove", "unreachable", "warns"),
        ("replaceControlPlane", "unreachable", "warns"),
        ("powerOff", "none", "warns"),
        ("reboot", "none", "passes"),
    ] {
        assert_eq!(
            verdict(&grown(on_a(kind, flag), OLD), runs(OLD)),
            want,
            "{kind} {flag}"
        );
    }
}

#[test]
#[rustfmt::skip]
fn a_replacement_waits_between_the_join_and_the_first_step_of_the_old_machine() {
    for (stage, entry, endpoint, want) in [
        ("join", json!({"name": "b", "phase": "Pending"}), NEW, "passes"),
        ("leave", json!({"name": "a", "phase": "Pending"}), NEW, "waits"),
        ("leave", json!({"name": "a", "phase": "Pending"}), OLD, "refuses"),
        ("leave", json!({"name": "a", "phase": "InProgress", "step": "checking the volumes"}), NEW, "passes"),
    ] {
        let mut facts = grown(on_a("replaceControlPlane", "none"), endpoint);
        facts.operation.status = from_value(json!({"stage": stage, "machines": [entry]})).expect("a status");
        let Turn::Continue(tasks) = next(&facts, &SETTINGS) else {
            panic!("{entry} has no task");
        };
        let plan = Procedure::of_tasks(facts.cluster.as_ref().expect("a cluster"), &tasks);
        assert_eq!(checked(&facts, &plan, runs(OLD)), want, "{entry} {endpoint}");
    }
}
