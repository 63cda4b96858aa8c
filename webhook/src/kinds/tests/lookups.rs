//! Any failed lookup denies the request.

use super::super::KINDS;
use crate::ports::BundleLookup;
use crate::stub::{Stub, cluster};
use crate::test_webhook::{TestWebhook, create, object, with};
use serde_json::{Value, json};

pub(super) const CP: &str = "4c4c4544-0042-3510-8052-b4c04f463133";
pub(super) const OTHER: &str = "9f0c0000-0042-3510-8052-b4c04f463134";
pub(super) const NEW: &str = "9f0c0000-0042-3510-8052-b4c04f463135";
const CSR: &str = include_str!("../../../../tests/integration/admission/rules/csr.pem");

/// An API server for which every request in the table is valid, in a namespace that is being deleted.
pub(super) fn stub() -> Stub {
    let mut stub = Stub {
        terminating: true,
        ..Stub::default()
    };
    let sound = BundleLookup::Sound {
        cluster_id: "id-1".to_owned(),
    };
    stub.bundles.insert("lab-bundle".to_owned(), sound);
    stub.nodes.insert("node-1".to_owned(), CP.to_owned());
    let patch = json!({"clusterRef": {"name": "prod"}, "patch": "machine: {}"});
    let backup = object("TalosEtcdBackup", "nightly", backup());
    stub.objects.extend([
        (
            "talosmachines",
            vec![machine(CP, "cp-1"), machine(OTHER, "cp-2.example.com")],
        ),
        ("talosetcdbackups", vec![backup]),
        (
            "talosconfigpatches",
            vec![object("TalosConfigPatch", "p", patch)],
        ),
    ]);
    stub
}

pub(super) fn machine(uuid: &str, hostname: &str) -> Value {
    let spec = json!({
        "approval": "Approved", "role": "controlplane", "clusterRef": {"name": "prod"}, "hostname": hostname,
        "identity": {"uuid": uuid}, "install": {"disk": "/dev/sda"},
        "maintenanceFingerprint": "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=",
    });
    object("TalosMachine", uuid, spec)
}

fn backup() -> Value {
    let s3 = json!({"endpoint": "https://s3.example.com", "bucket": "b", "credentialsSecretRef": {"name": "pasted"}});
    json!({"clusterRef": {"name": "prod"}, "schedule": "0 3 * * *", "destination": {"s3": s3}, "noEncryption": true})
}

#[allow(
    clippy::needless_pass_by_value,
    reason = "the block is written where it is given"
)]
pub(super) fn operation(kind: &str, block: &str, value: Value) -> Value {
    let spec = json!({"clusterRef": {"name": "prod"}, "kind": kind, block: value});
    object("TalosOperation", "op-1", spec)
}

/// Valid requests that together make every lookup of every kind: operation, new object, stored object.
pub(super) fn accepted() -> Vec<(&'static str, Value, Value)> {
    let by_alice = json!({"ichor.maesh.dev/requested-by": "alice", "ichor.maesh.dev/requested-by-uid": "uid-of-alice"});
    let stored = |object: Value| with(object, &[("/metadata/annotations", by_alice.clone())]);
    let created = |object: Value| ("CREATE", object, Value::Null);
    let deleted = |object: Value| ("DELETE", Value::Null, object);
    let of_prod = |kind: &str, spec: Value| {
        let object = object(kind, "some-1", spec);
        created(with(
            object,
            &[("/spec/clusterRef", json!({"name": "prod"}))],
        ))
    };
    let restore = json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod", "identitySecretRef": {"name": "pasted"}});
    let replace = json!({"machine": CP, "replacement": OTHER, "confirm": CP});
    let owner = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "a", "uid": "b"}]);
    let newer = [
        ("/spec/versionContract", json!("v1.12")),
        ("/spec/network", json!({"podCIDRs": ["10.9.0.0/16"]})),
    ];
    let zero = stored(cluster("zero"));
    let access_request = json!({"role": "os:reader", "reason": "a disk fails", "duration": "8h", "csr": CSR, "approval": "Pending"});
    let volume =
        json!({"name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "1GiB"});
    vec![
        of_prod(
            "MachineReclaim",
            json!({"address": "10.5.0.7", "credentialSecretRef": {"name": "pasted"}}),
        ),
        created(machine(NEW, "worker-9")),
        deleted(machine(CP, "cp-1")),
        created(operation("reboot", "node", json!({"name": "cp-1"}))),
        // The name of a Node, and the first label of a hostname.
        created(operation("reboot", "node", json!({"name": "node-1"}))),
        created(operation("reboot", "node", json!({"name": "cp-2"}))),
        created(operation(
            "talosUpgrade",
            "talosUpgrade",
            json!({"version": "v1.13.6"}),
        )),
        created(operation("etcdRestore", "etcdRestore", restore)),
        created(operation(
            "replaceControlPlane",
            "replaceControlPlane",
            replace,
        )),
        created(with(
            cluster("lab"),
            &[("/metadata/ownerReferences", owner)],
        )),
        ("UPDATE", with(zero.clone(), &newer), zero),
        deleted(cluster("prod")),
        of_prod("TalosConfigPatch", json!({"patch": "machine: {}"})),
        of_prod("TalosAccessRequest", access_request),
        of_prod("TalosEtcdBackup", backup()),
        of_prod("TalosStorage", json!({"volumes": [volume]})),
    ]
}

#[tokio::test]
async fn each_lookup_that_fails_denies_the_request() {
    let table = accepted();
    for kind in KINDS {
        let is_there = |(_, new, old): &(&str, Value, Value)| {
            [new, old].iter().any(|object| object["kind"] == kind.name)
        };
        assert!(table.iter().any(is_there), "no request of {}", kind.name);
    }
    let mut excused = 0;
    for (operation, object, old) in table {
        let object = match operation {
            "CREATE" => create(stub(), &object).await.object,
            _ => object,
        };
        let webhook = TestWebhook::new(stub());
        let response = webhook
            .validate(operation, object.clone(), &old, "alice")
            .await;
        response.check("");
        let lookups = webhook.stub.traffic.all();
        assert!(lookups > 0, "{operation} {object} {old} needs no lookup");
        for number in 0..lookups {
            let webhook = TestWebhook::new(Stub {
                fails: Some(number),
                ..stub()
            });
            let response = webhook
                .validate(operation, object.clone(), &old, "alice")
                .await;
            if response.message.starts_with("cannot check ") {
                continue;
            }
            let excuse = "the stored TalosConfigPatches were not tested with the new contract: ";
            assert!(
                response.allowed && response.warnings.iter().any(|it| it.contains(excuse)),
                "lookup {number} of {operation} {object} {old}: {response:?}"
            );
            excused += 1;
        }
    }
    assert_eq!(
        excused, 2,
        "only the list of patches, when a cluster is created or changed"
    );
}
