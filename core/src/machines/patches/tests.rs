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

#[test]
fn a_patch_is_ready_only_with_the_current_version_of_its_secret() {
    let (mut patch, cluster) = (patch("p", 1), cluster(true));
    let version = |text: &str| Ok(Some(text.to_owned()));
    patch.status = Some(report_with_secret(
        &patch,
        &version("1"),
        Some(&cluster),
        &[],
        NOW,
    ));
    let verified = [seen(true, "a", Some(&patch))];
    patch.status = Some(report(&patch, Some(&cluster), &verified, NOW));
    let restarted = [seen(true, "a", None)];
    for (secret, machines, want) in [
        (version("1"), &verified, READY),
        (version("1"), &restarted, READY),
        (version("2"), &verified, WAITING),
        (version("2"), &restarted, WAITING),
        (Err("gone".to_owned()), &verified, reason::RENDER_FAILED),
    ] {
        let status = report_with_secret(&patch, &secret, Some(&cluster), machines, NOW);
        assert_eq!(status.conditions[0].reason, want, "{secret:?}");
        assert_eq!(status.secret_version, secret.ok().flatten());
    }
}

#[test]
fn a_host_name_is_unique_wherever_it_is_set() {
    let machine = |name: &str, approval: &str, hostname: Option<&str>, node: Option<&str>| {
        let machine = json!({
            "metadata": {"name": name}, "status": {"nodeName": node},
            "spec": {"approval": approval, "clusterRef": {"name": "prod"}, "identity": {"uuid": name}, "hostname": hostname},
        });
        serde_json::from_value::<TalosMachine>(machine).expect("a machine")
    };
    let machines = [
        machine("a", "Approved", Some("in-spec.example.com"), None),
        machine("b", "Approved", None, Some("from-dhcp")),
        machine("c", "Approved", None, None),
        machine("d", "Pending", Some("pending"), None),
    ];
    let mut named = patch("p", 1);
    "machine: {network: {hostname: In_Patch}}".clone_into(&mut named.spec.patch);
    named.spec.target = serde_json::from_value(json!({"machines": ["c"]})).expect("a target");
    let patches = [named];
    let own = hostnames::of_machine(&machines[2], &patches);
    assert_eq!(own.as_deref(), Some("In_Patch"));
    assert!(hostnames::is_contested(
        &machines[0],
        "in-patch",
        patches.iter()
    ));
    assert!(!hostnames::is_contested(
        &machines[0],
        "free",
        patches.iter()
    ));
    for (machine, hostname, want) in [
        ("new", "free", ""),
        ("new", "pending", ""),
        ("c", "in-patch", ""),
        (
            "new",
            "in-spec",
            "machine a is also Node \"in-spec\" (spec.hostname)",
        ),
        ("new", "from-dhcp.example.com", "(status.nodeName)"),
        ("a", "in-patch", "(TalosConfigPatch p)"),
        ("new", "--", "gives no name for a Node"),
    ] {
        let checked =
            |cluster| hostnames::check(cluster, machine, hostname, machines.iter(), patches.iter());
        assert_eq!(checked("lab").is_ok(), hostname != "--", "{hostname}");
        let error = checked("prod").err().unwrap_or_default();
        assert!(error.contains(want), "{hostname}: {error}");
        assert_eq!(error.is_empty(), want.is_empty(), "{hostname}: {error}");
    }
}

/// [contract-with-patches]
#[test]
fn a_patch_for_another_contract_is_not_ready() {
    for (contract, want) in [("v1.13", reason::RENDER_FAILED), ("v1.14", READY)] {
        let mut patch = patch("p", 1);
        patch.spec.contract = Some(contract.to_owned());
        let status = report(&patch, Some(&cluster(true)), &[], NOW);
        assert_eq!(status.conditions[0].reason, want);
    }
}
