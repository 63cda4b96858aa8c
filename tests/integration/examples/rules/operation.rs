//! Rules of TalosOperation.

use super::case::{Case, rule};
use serde_json::{Value, json};

const CP_1: &str = "4c4c4544-0042-3510-8052-b4c04f463131";
const WORKER_7: &str = "4c4c4544-0042-3510-8052-b4c04f463137";
const MACHINE_NAME: &str = "must be the name of a TalosMachine: its lower-case UUID, as shown by \"kubectl get talosmachines\"";
const NEEDS_CONFIRM: &str = "reset and remove require node.confirm: the name of the machine, as in node.name or node.machine";
const CONFIRM_ONLY: &str =
    "confirm, force and confirmClusterName are only for reset and remove; remove them";
const FORCE: &str = "node.force requires node.confirmClusterName: the name of the cluster";

pub fn cases() -> Vec<Case> {
    [
        shape(),
        blocks(),
        consent(),
        fixed(),
        rollouts(),
        targets("reboot-workers", "rollingReboot"),
        targets("talos-v1-14-3", "talosUpgrade"),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn shape() -> Vec<Case> {
    vec![
        rule(
            "shutdown-prod",
            "the name of an operation is required, and may have at most 63 characters, because Jobs and labels contain it",
            json!({}),
            json!({}),
        )
        .named("n".repeat(64)),
        rule(
            "talos-v1-14-3",
            "must be a version such as v1.14.3",
            json!({"talosUpgrade": {"version": "1.14"}}),
            json!({"talosUpgrade": {"version": "v1.14.4", "maxUnavailable": 1}}),
        ),
        rule(
            "talos-v1-14-3",
            "must be an image reference without https://, such as factory.talos.dev/metal-installer/376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba:v1.14.3",
            json!({"talosUpgrade": {"image": "https://r.example/installer"}}),
            json!({"talosUpgrade": {"image": "ghcr.io/siderolabs/installer"}}),
        ),
        rule(
            "talos-v1-14-3",
            "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"",
            json!({"clusterRef": {"name": "Prod"}}),
            json!({}),
        ),
        rule(
            "restore-etcd",
            "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"",
            json!({"etcdRestore": {"backupRef": {"name": "nightly/1"}}}),
            json!({"etcdRestore": {"backupRef": {"name": "nightly-1"}}}),
        ),
        rule(
            "rotate-cas",
            "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"",
            json!({"caRotation": {"secretRef": {"name": "ca/1"}}}),
            json!({"caRotation": {"secretRef": {"name": "ca-1"}}}),
        ),
        rule(
            "restore-etcd",
            "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\"",
            json!({"etcdRestore": {"identitySecretRef": {"name": "age/1"}}}),
            json!({"etcdRestore": {"identitySecretRef": {"name": "age"}}}),
        ),
        rule(
            "kubernetes-v1-36-1",
            "must be a version such as v1.36.1",
            json!({"kubernetesUpgrade": {"version": "latest"}}),
            json!({"kubernetesUpgrade": {"version": "v1.36.2"}}),
        ),
        rule(
            "shutdown-prod",
            "must be a version such as v1.18.2",
            json!({"kind": "ciliumUpgrade", "ciliumUpgrade": {"version": "1.18"}}),
            json!({"kind": "ciliumUpgrade", "ciliumUpgrade": {"version": "1.18.4"}}),
        ),
        rule(
            "reboot-worker-7",
            MACHINE_NAME,
            json!({"node": {"machine": "worker-7"}}),
            json!({"node": {"machine": WORKER_7}}),
        ),
        rule(
            "replace-cp-1",
            MACHINE_NAME,
            json!({"replaceControlPlane": {"machine": "cp-1", "confirm": "cp-1"}}),
            json!({}),
        ),
        rule(
            "replace-cp-1",
            MACHINE_NAME,
            json!({"replaceControlPlane": {"replacement": "cp-4"}}),
            json!({}),
        ),
        rule(
            "replace-cp-1",
            "replacement must be another machine",
            json!({"replaceControlPlane": {"replacement": CP_1}}),
            json!({}),
        ),
    ]
}

/// The block of this kind is required, and the others are not allowed.
fn blocks() -> Vec<Case> {
    vec![
        rule(
            "shutdown-prod",
            "talosUpgrade is required for kind talosUpgrade, and may not be set for other kinds",
            json!({"kind": "talosUpgrade"}),
            json!({"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3"}}),
        ),
        rule(
            "shutdown-prod",
            "kubernetesUpgrade is required for kind kubernetesUpgrade, and may not be set for other kinds",
            json!({"kubernetesUpgrade": {"version": "v1.36.1"}}),
            json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.36.1"}}),
        ),
        rule(
            "shutdown-prod",
            "ciliumUpgrade is required for kind ciliumUpgrade, and may not be set for other kinds",
            json!({"kind": "ciliumUpgrade"}),
            json!({"kind": "ciliumUpgrade", "ciliumUpgrade": {"version": "1.18.4"}}),
        ),
        rule(
            "restore-etcd",
            "etcdRestore is required for kind etcdRestore, and may not be set for other kinds",
            json!({"kind": "shutdown"}),
            json!({"kind": "shutdown", "etcdRestore": null}),
        ),
        rule(
            "replace-cp-1",
            "replaceControlPlane is required for kind replaceControlPlane, and may not be set for other kinds",
            json!({"replaceControlPlane": null}),
            json!({"kind": "shutdown", "replaceControlPlane": null}),
        ),
        rule(
            "reboot-worker-7",
            "node is required for kinds reboot, reset, remove and powerOff, and may not be set for other kinds",
            json!({"node": null}),
            json!({"kind": "powerOff"}),
        ),
        rule(
            "shutdown-prod",
            "node is required for kinds reboot, reset, remove and powerOff, and may not be set for other kinds",
            json!({"node": {"name": "worker-7"}}),
            json!({}),
        ),
    ]
}

/// Record 0095: confirmation by the user.
fn consent() -> Vec<Case> {
    vec![
        rule(
            "restore-etcd",
            "etcdRestore.confirm must be the name of the cluster, to confirm that its etcd data is replaced",
            json!({"etcdRestore": {"confirm": "yes"}}),
            json!({"etcdRestore": {"confirm": "prod"}}),
        ),
        rule(
            "replace-cp-1",
            "confirm must equal machine, the name of its TalosMachine, to confirm the wipe",
            json!({"replaceControlPlane": {"confirm": "yes"}}),
            json!({}),
        ),
        rule(
            "reset-worker-7",
            NEEDS_CONFIRM,
            json!({"node": {"confirm": null}}),
            json!({}),
        ),
        // The name of the machine, or the name that the user typed.
        rule(
            "reset-worker-7",
            NEEDS_CONFIRM,
            json!({"node": {"confirm": "worker-8", "machine": WORKER_7}}),
            json!({"node": {"confirm": WORKER_7, "machine": WORKER_7}}),
        ),
        rule(
            "remove-cp-1",
            NEEDS_CONFIRM,
            json!({"node": {"confirm": WORKER_7, "machine": CP_1}}),
            json!({"node": {"confirm": "cp-1", "machine": CP_1}}),
        ),
        rule(
            "reboot-worker-7",
            CONFIRM_ONLY,
            json!({"node": {"confirm": "worker-7"}}),
            json!({}),
        ),
        rule(
            "power-off-worker-7",
            CONFIRM_ONLY,
            json!({"node": {"force": true, "confirmClusterName": "prod"}}),
            json!({}),
        ),
        rule(
            "reset-worker-7",
            "node.unreachable is only for remove; remove the field",
            json!({"node": {"unreachable": true}}),
            json!({"kind": "remove", "node": {"unreachable": true}}),
        ),
        rule(
            "remove-cp-1",
            FORCE,
            json!({"node": {"confirmClusterName": null}}),
            json!({"node": {"force": false, "confirmClusterName": null}}),
        ),
        rule(
            "remove-cp-1",
            FORCE,
            json!({"node": {"confirmClusterName": "other"}}),
            json!({"node": {"confirmClusterName": "prod"}}),
        ),
    ]
}

/// Kind, cluster and block are immutable. `paused` is not.
fn fixed() -> Vec<Case> {
    let paused = || json!({"paused": true});
    let stored = |case: Case| case.of_stored(json!({}), Value::Null);
    vec![
        stored(rule(
            "talos-v1-14-3",
            "clusterRef cannot change after creation; create another TalosOperation",
            json!({"clusterRef": {"name": "other"}}),
            paused(),
        )),
        stored(rule(
            "reboot-worker-7",
            "kind cannot change after creation; create another TalosOperation",
            json!({"kind": "powerOff"}),
            paused(),
        )),
        stored(rule(
            "talos-v1-14-3",
            "talosUpgrade cannot be set, cleared or changed after creation; create another TalosOperation",
            json!({"talosUpgrade": {"maxUnavailable": null}}),
            paused(),
        )),
        stored(rule(
            "kubernetes-v1-36-1",
            "kubernetesUpgrade cannot be set, cleared or changed after creation; create another TalosOperation",
            json!({"kubernetesUpgrade": null}),
            paused(),
        )),
        stored(rule(
            "shutdown-prod",
            "ciliumUpgrade cannot be set, cleared or changed after creation; create another TalosOperation",
            json!({"ciliumUpgrade": {"version": "v1.18.4"}}),
            paused(),
        )),
        stored(rule(
            "restore-etcd",
            "etcdRestore cannot be set, cleared or changed after creation; create another TalosOperation",
            json!({"etcdRestore": {"snapshot": "other"}}),
            paused(),
        )),
        stored(rule(
            "replace-cp-1",
            "replaceControlPlane cannot be set, cleared or changed after creation; create another TalosOperation",
            json!({"replaceControlPlane": {"replacement": WORKER_7}}),
            paused(),
        )),
        stored(rule(
            "reboot-worker-7",
            "node cannot be set, cleared or changed after creation; create another TalosOperation",
            json!({"node": {"machine": WORKER_7}}),
            paused(),
        )),
        rule(
            "restore-etcd",
            "an etcd restore cannot be paused after it has started",
            paused(),
            json!({"paused": false}),
        )
        .of_stored(
            json!({}),
            json!({"phase": "Paused", "startedAt": "2026-11-30T03:00:00Z"}),
        ),
        rule(
            "restore-etcd",
            "an etcd restore cannot be paused after it has started",
            paused(),
            json!({"paused": false}),
        )
        .of_stored(json!({}), json!({"phase": "InProgress"})),
    ]
}

fn rollouts() -> Vec<Case> {
    vec![
        rule(
            "reboot-workers",
            "rollingReboot is only for kind reboot, instead of node; remove one of them",
            json!({"node": {"name": "worker-7"}}),
            json!({}),
        ),
        rule(
            "reset-worker-7",
            "node.powerCycle is only for reboot; remove the field",
            json!({"node": {"powerCycle": true}}),
            json!({}),
        ),
        rule(
            "reset-worker-7",
            "node.noDrain is only for reboot and powerOff; remove the field",
            json!({"node": {"noDrain": true}}),
            json!({}),
        ),
        rule(
            "reboot-workers",
            "etcdDefragment is only for kind etcdDefragment; remove it",
            json!({"etcdDefragment": {}}),
            json!({}),
        ),
        rule(
            "reboot-workers",
            "shutdown is only for kind shutdown; remove it",
            json!({"shutdown": {"within": "3m"}}),
            json!({}),
        ),
        rule(
            "shutdown-prod",
            "must be a duration from 30s to 15m in days, hours, minutes and seconds, such as 3m",
            json!({"shutdown": {"within": "29s"}}),
            json!({"shutdown": {"within": "30s"}}),
        ),
        rule(
            "shutdown-prod",
            "shutdown cannot be set, cleared or changed after creation; create another TalosOperation",
            json!({"shutdown": {"within": "3m"}}),
            json!({"paused": true}),
        )
        .of_stored(json!({}), Value::Null),
        rule(
            "rotate-cas",
            "caRotation is required for kind caRotation, and may not be set for other kinds",
            json!({"caRotation": null}),
            json!({"kind": "shutdown", "caRotation": null}),
        ),
        rule(
            "rotate-cas",
            "set talos, kubernetes or etcd to true",
            json!({"caRotation": {"talos": false}}),
            json!({"caRotation": {"talos": null, "kubernetes": true}}),
        ),
        rule(
            "rotate-cas",
            "caRotation cannot be set, cleared or changed after creation; create another TalosOperation",
            json!({"caRotation": {"kubernetes": true}}),
            json!({"paused": true}),
        )
        .of_stored(json!({}), Value::Null),
        rule(
            "defragment-etcd",
            "etcdDefragment cannot be set, cleared or changed after creation; create another TalosOperation",
            json!({"etcdDefragment": {"now": true}}),
            json!({"paused": true}),
        )
        .of_stored(json!({}), Value::Null),
        rule(
            "reboot-workers",
            "applyManifests is only for kind applyManifests; remove it",
            json!({"applyManifests": {}}),
            json!({}),
        ),
        rule(
            "apply-manifests",
            "applyManifests cannot be set, cleared or changed after creation; create another TalosOperation",
            json!({"applyManifests": {"prune": ["another"]}}),
            json!({"paused": true}),
        )
        .of_stored(json!({}), Value::Null),
        rule(
            "reboot-workers",
            "rollingReboot cannot be set, cleared or changed after creation; create another TalosOperation",
            json!({"rollingReboot": {"maxUnavailable": 9}}),
            json!({"paused": true}),
        )
        .of_stored(json!({}), Value::Null),
    ]
}

fn targets(example: &'static str, block: &str) -> Vec<Case> {
    let target = |target: Value| json!({block: {"target": target}});
    let labels =
        |length: usize| target(json!({"selector": {"matchLabels": {"l".repeat(length): ""}}}));
    let expression = |operator: &str| {
        target(json!({"selector": {"matchExpressions": [{"key": "rack", "operator": operator}]}}))
    };
    vec![
        rule(
            example,
            "must be names of TalosMachines: lower-case UUIDs, as shown by \"kubectl get talosmachines\"",
            target(json!({"machines": ["worker-7"]})),
            target(json!({"machines": [WORKER_7]})),
        ),
        rule(
            example,
            "the key of a label may have at most 317 characters",
            labels(318),
            labels(317),
        ),
        rule(
            example,
            "In and NotIn require values; Exists and DoesNotExist may not have any",
            expression("In"),
            expression("Exists"),
        ),
    ]
}
