//! Tests the status of a TalosConfigPatch.

use super::*;
use serde_json::json;

const NOW: Timestamp = Timestamp::UNIX_EPOCH;

fn patch(uid: &str, generation: i64) -> TalosConfigPatch {
    let patch = json!({
        "metadata": {"name": "p", "uid": uid, "generation": generation},
        "spec": {"clusterRef": {"name": "prod"}, "patch": "machine: {}"},
    });
    serde_json::from_value(patch).expect("a patch")
}

fn cluster(bootstrap: bool) -> TalosCluster {
    let cluster = json!({
        "metadata": {"name": "prod"},
        "spec": {
            "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.0",
            "secretsBundleRef": {"name": "prod"}, "bootstrap": bootstrap, "kubernetesAccess": "bundle",
        },
    });
    serde_json::from_value(cluster).expect("a cluster")
}

/// Returns a machine whose configuration with the hash "a" was verified with this patch.
fn seen(ready: bool, applied: &str, verified: Option<&TalosConfigPatch>) -> Seen {
    let mut conditions = Vec::new();
    condition(&mut conditions, READY, ready, "Reason", "text", None, NOW);
    let machine = json!({
        "metadata": {"name": "m"},
        "spec": {"approval": "Approved", "identity": {"uuid": "m"}},
        "status": {"appliedHash": applied, "conditions": conditions},
    });
    let machine: TalosMachine = serde_json::from_value(machine).expect("a machine");
    Seen {
        machine: Stored::new(machine.into()),
        verified: verified.map(|patch| Verified::new("a", std::iter::once(patch))),
    }
}

#[test]
fn a_machine_is_counted_only_if_it_is_known_to_have_the_patch() {
    let (current, older, deleted) = (patch("p", 2), patch("p", 1), patch("q", 2));
    for (what, machine, want) in [
        ("verified", seen(true, "a", Some(&current)), true),
        ("not compared", seen(true, "a", None), false),
        ("edited", seen(true, "a", Some(&older)), false),
        ("created again", seen(true, "a", Some(&deleted)), false),
        ("changed since", seen(true, "b", Some(&current)), false),
        ("not ready", seen(false, "a", Some(&current)), false),
    ] {
        let status = report(&current, Some(&cluster(true)), &[machine], NOW);
        assert_eq!(status.machines, Some(1), "{what}");
        assert_eq!(status.applied_machines, Some(i32::from(want)), "{what}");
        assert_eq!(status.conditions[0].status == "True", want, "{what}");
    }
}

#[test]
fn a_patch_without_machines_is_ready_if_ichor_configures_its_cluster() {
    for (bootstrap, want) in [
        (None, reason::CLUSTER_NOT_FOUND),
        (Some(false), reason::EXISTING_CLUSTER),
        (Some(true), READY),
    ] {
        let status = report(&patch("p", 1), bootstrap.map(cluster).as_ref(), &[], NOW);
        assert_eq!(status.conditions[0].reason, want);
    }
}

#[test]
fn a_new_leader_keeps_the_status_of_an_unchanged_patch() {
    let (mut patch, cluster) = (patch("p", 1), cluster(true));
    let before = [seen(true, "a", Some(&patch))];
    patch.status = Some(report(&patch, Some(&cluster), &before, NOW));
    for (generation, ready, want) in [(1, true, READY), (1, false, WAITING), (2, true, WAITING)] {
        patch.metadata.generation = Some(generation);
        let status = report(&patch, Some(&cluster), &[seen(ready, "a", None)], NOW);
        assert_eq!(status.conditions[0].reason, want, "{generation} {ready}");
    }
}
