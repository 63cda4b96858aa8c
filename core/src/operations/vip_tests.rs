//! Tests that operations keep a control plane that can hold the VIP of the endpoint [endpoint-survives].

use super::Procedure;
use super::tests::{at, begun, machine, snapshot};
use crate::cluster::vip;
use crate::operations::{awaits_endpoint, holds_configurations};
use ichor_crds::{AccessMode, OperationKind, TalosMachine, TalosOperationSpec, condition};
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
        (node("remove", "noDrain"), ["vip", "plain", "plain"], "no other control plane can hold the VIP"),
        (node("reset", "noDrain"), ["vip", "plain", "plain"], "no other control plane can hold the VIP"),
        (node("remove", "force"), ["vip", "plain", "plain"], ""),
        (node("remove", "unreachable"), ["vip", "plain", "plain"], ""),
        (node("reboot", "noDrain"), ["vip", "plain", "plain"], ""),
        (node("remove", "noDrain"), ["vip", "plain", "vip"], ""),
        (replace(), ["vip", "plain", "plain"], "only the old machine can hold the VIP"),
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
