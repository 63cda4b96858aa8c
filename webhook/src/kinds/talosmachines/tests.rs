//! Each rule has an accepted and a rejected example.

use crate::ports::{Access, LookupError};
use crate::stub::Stub;
use crate::test_webhook::{TestResponse, create, delete, object, send, update, with};
use serde_json::{Value, json};

const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";
const SWAPPED: &str = "44454c4c-4200-1035-8052-b4c04f463133";
const OTHER: &str = "9f0c0000-0042-3510-8052-b4c04f463134";
const PRINT: &str = "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=";
const ABANDON: &str = "/metadata/annotations/ichor.maesh.dev~1abandon";

fn pending() -> Value {
    let mut machine = object(
        "TalosMachine",
        UUID,
        json!({
            "approval": "Pending", "endpoint": "10.5.0.7", "hostname": "worker-7",
            "identity": {"uuid": UUID, "serial": "5B5RF13", "macs": ["02:00:00:00:00:01"]},
        }),
    );
    machine["metadata"]["annotations"] = json!({"ichor.maesh.dev/requested-by": "alice", "ichor.maesh.dev/requested-by-uid": "uid-of-alice"});
    machine["status"] = json!({"maintenanceFingerprint": PRINT});
    machine
}

fn approved() -> Value {
    with(
        pending(),
        &[
            ("/spec/approval", json!("Approved")),
            ("/spec/clusterRef", json!({"name": "prod"})),
            ("/spec/role", json!("worker")),
            ("/spec/install", json!({"disk": "/dev/sda"})),
            ("/spec/maintenanceFingerprint", json!(PRINT)),
        ],
    )
}

fn configured() -> Value {
    with(approved(), &[("/status/appliedHash", json!("abc"))])
}

/// A machine after a reset, which keeps its TalosMachine.
fn reset() -> Value {
    with(configured(), &[("/status/stage", json!("maintenance"))])
}

/// An approved machine of cluster `test`.
fn other(uuid: &str, changes: &[(&str, Value)]) -> Value {
    let other = with(
        approved(),
        &[
            ("/metadata/name", json!(uuid)),
            ("/spec/identity", json!({"uuid": uuid})),
            ("/spec/clusterRef/name", json!("test")),
            ("/spec/hostname", json!("worker-9")),
            ("/spec/endpoint", json!("10.5.0.9")),
        ],
    );
    with(other, changes)
}

fn stub(resource: &'static str, there: Vec<Value>) -> Stub {
    let mut stub = Stub::default();
    stub.objects.insert(resource, there);
    stub
}

/// An API server that grants no verb.
fn denied() -> Stub {
    Stub {
        verb: Ok(Access::Denied),
        ..Stub::default()
    }
}

fn asks_approve(response: &TestResponse) -> bool {
    response.check("");
    response
        .access_reviews
        .iter()
        .any(|review| review.starts_with("approve ichor.maesh.dev talosmachines ichor-system"))
}

#[tokio::test]
async fn approvals_and_changes_of_approved_fields_require_the_verb() {
    let set = |pointer: &str, value: Value| with(approved(), &[(pointer, value)]);
    let labelled = |machine: Value| with(machine, &[("/metadata/labels", json!({"a": "b"}))]);
    for (old, new, want) in [
        (Value::Null, pending(), false),
        (Value::Null, approved(), true),
        (pending(), approved(), true),
        (
            pending(),
            with(pending(), &[("/spec/approval", json!("Rejected"))]),
            false,
        ),
        (approved(), set(ABANDON, json!("true")), true),
        (approved(), set(ABANDON, json!("yes")), false),
        (pending(), labelled(pending()), true),
        (configured(), labelled(configured()), true),
        (labelled(approved()), labelled(approved()), false),
    ] {
        let response = if old.is_null() {
            create(
                Stub::default(),
                &with(new.clone(), &[("/metadata/annotations", Value::Null)]),
            )
            .await
        } else {
            update(Stub::default(), &old, &new).await
        };
        assert_eq!(asks_approve(&response), want, "{new}");
    }
    update(denied(), &pending(), &approved()).await.check(
        "user \"alice\" cannot approve machines in namespace ichor-system: requires verb \"approve\" on talosmachines.ichor.maesh.dev (granted by role ichor-approver)",
    );
    update(denied(), &approved(), &labelled(approved()))
        .await
        .check("user \"alice\" cannot change metadata.labels of machines in namespace ichor-system: requires verb \"approve\"");
}

/// The fields of a pending machine stay when a person or a script approves it.
#[tokio::test]
async fn fields_that_an_approval_covers_require_the_verb_before_and_after_it() {
    let refusal = "user \"alice\" cannot change clusterRef, role, endpoint, hostname, network, install, maintenanceFingerprint, adopted, taints or node-role labels of machines in namespace ichor-system: requires verb \"approve\"";
    let route = json!({"routes": [{"gateway": "10.5.0.66"}]});
    let taint = json!([{"key": "gpu", "effect": "NoSchedule"}]);
    let another = "6MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=";
    let fields = [
        ("adopted", json!(true), refusal),
        ("clusterRef", json!({"name": "test"}), refusal),
        ("role", json!("controlplane"), refusal),
        ("endpoint", json!("10.5.0.8"), refusal),
        ("endpoint", Value::Null, refusal),
        ("hostname", json!("x"), refusal),
        ("network", route, refusal),
        ("install", json!({"disk": "/dev/sdb"}), refusal),
        ("maintenanceFingerprint", json!(another), refusal),
        ("taints", taint, refusal),
        (
            "labels",
            json!({"node-role.kubernetes.io/storage": ""}),
            refusal,
        ),
        ("labels", json!({"rack": "b1"}), ""),
        ("upgradeHold", json!("disk"), ""),
        ("driftPolicy", json!("warnOnly"), ""),
        ("paused", json!(true), ""),
        ("powerCycle", json!(true), ""),
    ];
    // Both the webhook and the policy list the protected fields, so an operator could change a new one.
    let policy = include_str!("../../../../manifests/base/admission/approve-policy.yaml");
    let crd = json!(<ichor_crds::TalosMachine as kube::CustomResourceExt>::crd());
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let with_own_rules = ["approval", "identity", "labels"];
    let names = spec["properties"].as_object().expect("the fields").keys();
    for name in names.filter(|name| !with_own_rules.contains(&name.as_str())) {
        let row = fields.iter().find(|(field, ..)| field == name);
        let (.., want) = row.unwrap_or_else(|| {
            panic!("decide whether spec.{name} needs the verb approve, and add its row")
        });
        assert_eq!(
            policy.contains(&format!("variables.now.?{name}")),
            !want.is_empty(),
            "{name}"
        );
    }
    for machine in [pending(), approved(), configured(), reset()] {
        for (field, value, want) in fields.clone() {
            let field = format!("/spec/{field}");
            let changed = with(machine.clone(), &[(field.as_str(), value)]);
            update(denied(), &machine, &changed).await.check(want);
        }
    }
}

/// An image is root on the machine, with the keys of the cluster as soon as the machine is approved.
#[tokio::test]
async fn an_installer_image_requires_the_verb_update_on_the_cluster() {
    let installs = |machine: Value, image: &str| {
        let install = json!({"disk": "/dev/sda", "image": image});
        with(machine, &[("/spec/install", install)])
    };
    let in_cluster =
        |machine: Value, name: &str| with(machine, &[("/spec/clusterRef", json!({"name": name}))]);
    let disk = with(pending(), &[("/spec/install", json!({"disk": "/dev/sdb"}))]);
    let (old, new) = (installs(pending(), "a"), installs(pending(), "b"));
    let renamed = with(old.clone(), &[("/spec/hostname", json!("x"))]);
    for (stored, changed, cluster) in [
        (pending(), disk.clone(), None),
        (pending(), old.clone(), Some("")),
        (old.clone(), new, Some("")),
        (old.clone(), disk.clone(), Some("")),
        (old.clone(), renamed, None),
        (approved(), installs(approved(), "a"), Some("prod")),
        (old.clone(), in_cluster(old, "test"), Some("test")),
        (disk.clone(), in_cluster(disk, "test"), None),
    ] {
        let response = update(Stub::default(), &stored, &changed).await;
        response.check("");
        let prefix = "update ichor.maesh.dev talosclusters ichor-system ";
        let mut reviews = response.access_reviews.iter();
        let asked = reviews.find_map(|review| review.strip_prefix(prefix));
        assert_eq!(asked, cluster, "{changed}");
    }
    let refusal = "spec.install.image: Forbidden: user \"alice\" cannot change spec.install.image of machines in namespace ichor-system: requires verb \"update\" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)";
    for (verb, want) in [
        (Ok(Access::Denied), refusal),
        (
            Err(LookupError::Unreachable),
            "cannot check whether user \"alice\" has verb \"update\"",
        ),
    ] {
        let stub = Stub {
            verb,
            ..Stub::default()
        };
        // For a change of a stored machine, the verb approve is required first.
        let changes = [("/metadata/annotations", Value::Null)];
        let machine = with(installs(pending(), "a"), &changes);
        create(stub, &machine).await.check(want);
    }
    for (image, want) in [
        (
            "ghcr.io/siderolabs/installer:v1.14.0",
            "spec.install.image: ghcr.io/siderolabs/installer is not published",
        ),
        ("ghcr.io/siderolabs/installer:v1.13.5", ""),
    ] {
        let changed = installs(approved(), image);
        let response = update(Stub::default(), &approved(), &changed).await;
        response.check_warning(want);
    }
}

#[tokio::test]
async fn an_approved_machine_has_all_required_fields() {
    for (without, path) in [
        (
            "/spec/clusterRef",
            "spec.clusterRef: Required value: an approved machine requires a cluster",
        ),
        (
            "/spec/role",
            "spec.role: Required value: an approved machine requires a role",
        ),
        (
            "/spec/install",
            "spec.install: Required value: an approved machine requires a disk",
        ),
        (
            "/spec/maintenanceFingerprint",
            "spec.maintenanceFingerprint: Required value: an approved machine requires the fingerprint",
        ),
    ] {
        let machine = with(approved(), &[(without, Value::Null)]);
        update(Stub::default(), &pending(), &machine)
            .await
            .check(path);
        // Fields that were already missing do not prevent other changes.
        let changed = with(machine.clone(), &[("/spec/upgradeHold", json!("disk"))]);
        update(Stub::default(), &machine, &changed).await.check("");
    }
    let adopted = with(approved(), &[("/spec/maintenanceFingerprint", Value::Null)]);
    let running = with(
        pending(),
        &[
            ("/status/appliedHash", json!("abc")),
            ("/spec/role", json!("worker")),
        ],
    );
    update(Stub::default(), &running, &adopted).await.check("");
    let bare = with(pending(), &[("/spec/approval", json!("Approved"))]);
    let response = update(Stub::default(), &pending(), &bare).await;
    assert_eq!(
        response.message.matches("Required value").count(),
        4,
        "all at once: {}",
        response.message
    );
}

#[tokio::test]
async fn immutable_fields_stay() {
    let approved_role = with(approved(), &[("/spec/role", json!("controlplane"))]);
    let configured_role = with(configured(), &[("/spec/role", json!("controlplane"))]);
    for (old, new, want) in [
        (
            pending(),
            with(pending(), &[("/spec/identity/serial", json!("x"))]),
            "spec.identity: Forbidden",
        ),
        (
            approved(),
            with(approved(), &[("/spec/clusterRef/name", json!("test"))]),
            "spec.clusterRef: Forbidden: cannot change after the machine is approved; remove the machine with ichor machine remove",
        ),
        (
            approved(),
            with(approved(), &[("/spec/clusterRef", Value::Null)]),
            "spec.clusterRef: Forbidden",
        ),
        // An approved machine may be configured, even if it was restored without a status.
        (
            approved(),
            approved_role,
            "spec.role: Forbidden: cannot change after the machine is approved; remove the machine with ichor machine remove",
        ),
        (
            configured(),
            configured_role,
            "spec.role: Forbidden: cannot change after the machine is approved",
        ),
        (
            configured(),
            with(configured(), &[("/spec/approval", json!("Pending"))]),
            "spec.approval: Forbidden",
        ),
        (
            approved(),
            with(approved(), &[("/spec/approval", json!("Rejected"))]),
            "spec.approval: Forbidden",
        ),
        (
            with(configured(), &[("/spec/approval", json!("Pending"))]),
            with(
                configured(),
                &[
                    ("/spec/approval", json!("Pending")),
                    ("/spec/role", json!("controlplane")),
                ],
            ),
            "spec.role: Forbidden",
        ),
    ] {
        update(Stub::default(), &old, &new).await.check(want);
        // The same applies while the object is being deleted [immutable-until-gone].
        let dying = |object: Value| {
            with(
                object,
                &[("/metadata/deletionTimestamp", json!("2026-11-29T23:40:00Z"))],
            )
        };
        update(Stub::default(), &dying(old), &dying(new))
            .await
            .check(want);
    }
}

/// A machine can be reclaimed after its approval is revoked, so this requires the same annotation as deletion.
#[tokio::test]
async fn taking_approval_back_needs_the_verb_and_the_annotation_abandon() {
    let abandoned = |machine: Value| with(machine, &[(ABANDON, json!("true"))]);
    let no_verb = "user \"alice\" cannot revoke the approval of machines in namespace ichor-system: requires verb \"approve\" on talosmachines.ichor.maesh.dev (granted by role ichor-approver)";
    let no_consent = format!(
        "spec.approval: Forbidden: the approval of a machine cannot be revoked without the annotation ichor.maesh.dev/abandon: the machine keeps running with the keys of the cluster. To remove it: ichor machine remove {UUID}. To revoke only the approval: kubectl annotate talosmachine {UUID} -n ichor-system ichor.maesh.dev/abandon=true, then change spec.approval"
    );
    for machine in [approved(), configured(), reset()] {
        for approval in ["Pending", "Rejected"] {
            let back = |machine: Value| with(machine, &[("/spec/approval", json!(approval))]);
            let taken = back(machine.clone());
            update(denied(), &machine, &taken).await.check(no_verb);
            update(
                denied(),
                &abandoned(machine.clone()),
                &abandoned(taken.clone()),
            )
            .await
            .check(no_verb);
            update(Stub::default(), &machine, &taken)
                .await
                .check(&no_consent);
            let no_yes = with(taken.clone(), &[(ABANDON, json!("yes"))]);
            update(Stub::default(), &machine, &no_yes)
                .await
                .check(&no_consent);
            // The new value of the annotation decides, whether this request sets or removes it.
            update(Stub::default(), &machine, &abandoned(taken.clone()))
                .await
                .check("");
            update(Stub::default(), &abandoned(machine.clone()), &taken)
                .await
                .check(&no_consent);
            // After the approval is revoked, no further annotation is required.
            let renamed = with(taken.clone(), &[("/spec/hostname", json!("x"))]);
            update(Stub::default(), &taken, &renamed).await.check("");
        }
    }
}

#[tokio::test]
async fn an_abandoned_machine_is_not_approved() {
    let abandoned = |machine: Value| with(machine, &[(ABANDON, json!("true"))]);
    let refused = format!(
        "spec.approval: Forbidden: a machine with the annotation ichor.maesh.dev/abandon=true cannot be approved, because it could be deleted while it runs with the keys of its cluster: kubectl annotate talosmachine {UUID} -n ichor-system ichor.maesh.dev/abandon-, then approve"
    );
    for (old, new, want) in [
        (
            abandoned(pending()),
            abandoned(approved()),
            refused.as_str(),
        ),
        (pending(), abandoned(approved()), &refused),
        (abandoned(pending()), approved(), ""),
        (pending(), with(approved(), &[(ABANDON, json!("yes"))]), ""),
        // An approved machine may be abandoned, and changed afterwards.
        (approved(), abandoned(approved()), ""),
        (
            abandoned(approved()),
            with(
                abandoned(approved()),
                &[("/spec/upgradeHold", json!("disk"))],
            ),
            "",
        ),
    ] {
        update(Stub::default(), &old, &new).await.check(want);
    }
    let created = with(
        approved(),
        &[(
            "/metadata/annotations",
            json!({"ichor.maesh.dev/abandon": "true"}),
        )],
    );
    create(Stub::default(), &created)
        .await
        .check("with the keys of its cluster: create it without the annotation");
}

#[tokio::test]
#[allow(clippy::too_many_lines, reason = "a table")]
async fn no_two_approved_machines_share_uuid_hostname_or_address() {
    let taken =
        |path: &str, value: &str| format!("{path}: Duplicate value: \"{value}\": approved machine");
    let in_list = |address: &str| {
        let network = json!({"addressing": "static", "addresses": [address]});
        ("/spec/network", network)
    };
    let static_address = with(approved(), &[in_list("10.5.0.9/24")]);
    for (there, mine, want) in [
        (other(OTHER, &[]), approved(), String::new()),
        (
            other(SWAPPED, &[]),
            approved(),
            taken("spec.identity.uuid", UUID),
        ),
        (
            other(OTHER, &[("/spec/hostname", json!("worker-7"))]),
            approved(),
            // It is in another cluster.
            String::new(),
        ),
        (
            other(OTHER, &[("/spec/endpoint", json!("10.5.0.7"))]),
            approved(),
            taken("spec.endpoint", "10.5.0.7"),
        ),
        (
            other(
                OTHER,
                &[(
                    "/status",
                    json!({"observedEndpoint": "10.5.0.7", "observedEndpointFor": "10.5.0.9"}),
                )],
            ),
            approved(),
            taken("spec.endpoint", "10.5.0.7"),
        ),
        (
            other(OTHER, &[]),
            static_address,
            taken("spec.network.addresses", "10.5.0.9"),
        ),
        // The same in reverse, and for two lists, in any spelling.
        (
            other(OTHER, &[in_list("10.5.0.7/24")]),
            approved(),
            taken("spec.endpoint", "10.5.0.7"),
        ),
        (
            other(OTHER, &[in_list("fc00:22:0::7/64")]),
            with(approved(), &[in_list("FC00:22::7/64")]),
            taken("spec.network.addresses", "fc00:22::7"),
        ),
        (
            other(OTHER, &[in_list("10.5.0.66/24")]),
            approved(),
            String::new(),
        ),
        (
            other(
                OTHER,
                &[
                    ("/spec/hostname", json!("worker-7")),
                    ("/spec/approval", json!("Pending")),
                ],
            ),
            approved(),
            String::new(),
        ),
    ] {
        let response = update(stub_with(there.clone()), &pending(), &mine).await;
        response.check(&want);
        if !want.is_empty() {
            assert!(
                response
                    .message
                    .contains("of cluster test already has this value; use another value"),
                "{}",
                response.message
            );
        }
    }
    // In one cluster, the first label becomes the name of the Node.
    let other = |uuid: &str, changes: &[(&str, Value)]| {
        let cluster = approved()["spec"]["clusterRef"].clone();
        with(other(uuid, changes), &[("/spec/clusterRef", cluster)])
    };
    let named =
        |machine: Value, hostname: &str| with(machine, &[("/spec/hostname", json!(hostname))]);
    for (theirs, mine, node) in [
        ("cp-1.rack1.example.com", "cp-1.rack2.example.com", "cp-1"),
        ("worker-7", "worker-7.example.com", "worker-7"),
        ("worker-7.example.com", "worker-7", "worker-7"),
        ("worker-7.example.com", "worker-7.example.com", ""),
        ("worker_7.example.com", "worker-7", "worker-7"),
        ("worker-70.example.com", "worker-7", "none"),
        ("example.worker-7", "worker-7", "none"),
    ] {
        let there = stub_with(named(other(OTHER, &[]), theirs));
        let response = update(there, &pending(), &named(approved(), mine)).await;
        response.check(&match node {
            "none" => String::new(),
            "" => format!("{} ", taken("spec.hostname", mine)),
            node => format!(
                "has hostname {theirs}, and both would be Node \"{node}\"; use another value"
            ),
        });
    }
    // Without a hostname in its spec, a machine has a Node name from DHCP.
    let unnamed = other(OTHER, &[("/spec/hostname", Value::Null)]);
    for (node, want) in [
        (
            "worker-7",
            "is already Node \"worker-7\"; use another value",
        ),
        ("worker-70", ""),
    ] {
        let there = with(unnamed.clone(), &[("/status/nodeName", json!(node))]);
        let mine = named(approved(), "worker-7.example.com");
        update(stub_with(there), &pending(), &mine)
            .await
            .check(want);
    }
    // Afterwards only a new hostname or address is checked.
    let twin = other(OTHER, &[("/spec/hostname", json!("worker-8"))]);
    let renamed = with(configured(), &[("/spec/hostname", json!("worker-8"))]);
    update(stub_with(twin), &configured(), &renamed)
        .await
        .check(&taken("spec.hostname", "worker-8"));
}

/// Objects of a newer version that cannot be read completely block a request like others do, and the message names
/// them. They do not block it if their readable fields rule it out [isolate-undecodable-objects].
#[tokio::test]
async fn unreadable_objects_block_only_what_they_may_affect() {
    let broken = |changes: &[(&str, Value)]| {
        let cluster = [("/spec/clusterRef", approved()["spec"]["clusterRef"].clone())];
        let changes = &[changes, &cluster].concat();
        let machine = other(OTHER, &[("/spec/role", json!("witness"))]);
        stub_with(with(machine, changes))
    };
    let operation = |spec: Value, phase: &str| {
        let mut operation = object("TalosOperation", "op-1", spec);
        operation["status"] = json!({"phase": phase});
        stub("talosoperations", vec![operation])
    };
    let unknown = |block: Value| {
        with(
            json!({"clusterRef": {"name": "prod"}, "kind": "defragment"}),
            &[("/node", block)],
        )
    };
    let reclaim = |phase: &str| {
        let mut reclaim = object("MachineReclaim", "r-1", json!({"address": "10.5.0.7"}));
        reclaim["status"] = json!({"phase": phase});
        stub("machinereclaims", vec![reclaim])
    };
    let named = "is stored in a form that this version of Ichor cannot read and is treated as";
    for (stub, want) in [
        (
            broken(&[("/spec/hostname", json!("worker-7"))]),
            "spec.hostname: Duplicate value",
        ),
        (
            broken(&[
                ("/spec/hostname", json!("worker-7")),
                ("/spec/approval", json!("Quarantined")),
            ]),
            "spec.hostname: Duplicate value",
        ),
        (
            broken(&[
                ("/spec/hostname", json!("worker-7")),
                ("/spec/approval", json!("Pending")),
            ]),
            "",
        ),
        (broken(&[]), ""),
        (operation(unknown(Value::Null), "InProgress"), "op-1"),
        (operation(unknown(Value::Null), "Thinking"), "op-1"),
        (operation(unknown(Value::Null), "Completed"), ""),
        (
            operation(
                unknown(json!({"name": "worker-8", "machine": OTHER})),
                "InProgress",
            ),
            "",
        ),
        (reclaim("Thinking"), "r-1"),
    ] {
        let response = update(stub, &pending(), &approved()).await;
        response.check(want);
        assert!(
            want.is_empty() || response.message.contains(named),
            "{response:?}"
        );
    }
}

fn stub_with(machine: Value) -> Stub {
    stub("talosmachines", vec![machine])
}

/// [one-actor-per-machine]
#[tokio::test]
async fn approval_is_refused_while_something_acts_on_the_machine() {
    let reclaim = |spec: Value, phase: &str| {
        let mut reclaim = object("MachineReclaim", "reclaim-x7k2p", spec);
        reclaim["status"] = json!({"phase": phase});
        stub("machinereclaims", vec![reclaim])
    };
    let operation = |block: Value, phase: &str| {
        let mut spec = json!({"clusterRef": {"name": "prod"}, "kind": "remove"});
        spec["node"] = block;
        let mut operation = object("TalosOperation", "remove-1", spec);
        operation["status"] = json!({"phase": phase});
        stub("talosoperations", vec![operation])
    };
    let at = || json!({"address": "10.5.0.7"});
    let of = |uuid: &str| json!({"address": "10.5.0.66", "confirmUUID": uuid});
    let waits =
        "spec.approval: Forbidden: MachineReclaim \"reclaim-x7k2p\" is in progress on this machine";
    for (stub, want) in [
        (reclaim(at(), "Inspecting"), waits),
        (reclaim(at(), "Done"), ""),
        (reclaim(of(UUID), "Resetting"), waits),
        (reclaim(of(SWAPPED), "Resetting"), waits),
        (reclaim(of(&UUID.to_uppercase()), "Resetting"), waits),
        (reclaim(of(OTHER), "Resetting"), ""),
        (
            operation(json!({"name": "worker-7", "machine": UUID}), "InProgress"),
            "TalosOperation \"remove-1\" is in progress on this machine",
        ),
        (
            operation(json!({"name": "worker-7", "machine": UUID}), "Completed"),
            "",
        ),
        (
            operation(json!({"name": "worker-8", "machine": OTHER}), "InProgress"),
            "",
        ),
    ] {
        update(stub, &pending(), &approved()).await.check(want);
    }
}

#[tokio::test]
async fn an_approved_machine_is_not_deleted_by_mistake() {
    let abandoned = with(approved(), &[(ABANDON, json!("true"))]);
    let going = || Stub {
        terminating: true,
        ..Stub::default()
    };
    let operation = object(
        "TalosOperation",
        "remove-1",
        json!({"clusterRef": {"name": "prod"}, "kind": "remove", "node": {"name": "worker-7", "machine": UUID}}),
    );
    let removed = || stub("talosoperations", vec![operation.clone()]);
    let reset = || with(operation.clone(), &[("/spec/kind", json!("reset"))]);
    let replaces = |machine: &str, replacement: &str| {
        let block = json!({"machine": machine, "replacement": replacement, "confirm": machine});
        let spec = json!({"clusterRef": {"name": "prod"}, "kind": "replaceControlPlane", "replaceControlPlane": block});
        let mut operation = object("TalosOperation", "replace-1", spec);
        operation["status"] = json!({"phase": "InProgress", "machines": [{"name": replacement, "phase": "InProgress"}]});
        stub("talosoperations", vec![operation])
    };
    let elsewhere = with(approved(), &[("/metadata/namespace", json!("default"))]);
    let unreadable = with(approved(), &[("/spec/role", json!("witness"))]);
    let refused = "(worker-7) is an approved machine of cluster prod and cannot be deleted: it would keep running with the keys of the cluster";
    for (stub, machine, want) in [
        (Stub::default(), pending(), ""),
        (Stub::default(), approved(), refused),
        (Stub::default(), configured(), refused),
        (Stub::default(), abandoned, ""),
        (going(), approved(), ""),
        // The controller deletes the TalosMachine as the last step of an operation. Until then the machine runs with
        // the keys of its cluster.
        (removed(), approved(), refused),
        (stub("talosoperations", vec![reset()]), approved(), refused),
        (Stub::default(), elsewhere, ""),
        // A machine that cannot be read is treated as approved, but can still be deleted.
        (
            Stub::default(),
            unreadable.clone(),
            "and treats it as approved, so it cannot be deleted",
        ),
        (going(), unreadable.clone(), ""),
        (
            Stub::default(),
            with(unreadable, &[(ABANDON, json!("true"))]),
            "",
        ),
    ] {
        delete(stub, &machine).await.check(want);
    }
    let controller = "system:serviceaccount:ichor-system:ichor-controller";
    for (stub, want) in [
        (Stub::default(), refused),
        (removed(), ""),
        (stub("talosoperations", vec![reset()]), refused),
        (replaces(UUID, OTHER), ""),
        (replaces(OTHER, UUID), refused),
    ] {
        let response = send(stub, "DELETE", &Value::Null, &approved(), controller).await;
        response.check(want);
    }
}

#[tokio::test]
async fn addresses_are_canonical_and_reachable() {
    let links = |mac: &str| ("/spec/network", json!({"interface": mac}));
    let (lower, upper) = ("02:00:00:00:00:0a", "02:00:00:00:00:0A");
    for (good, other, want) in [
        (
            ("/spec/endpoint", json!("fc00:22::2")),
            ("/spec/endpoint", json!("FC00:22:0::2")),
            "spec.endpoint: Invalid value: \"FC00:22:0::2\": write this address as fc00:22::2",
        ),
        (
            links(lower),
            links(upper),
            "spec.network.interface: Invalid value: \"02:00:00:00:00:0A\": write this MAC address as 02:00:00:00:00:0a",
        ),
    ] {
        let (good, other) = (with(pending(), &[good]), with(pending(), &[other]));
        update(Stub::default(), &pending(), &other)
            .await
            .check(want);
        // A file that was applied before the rule existed changes nothing.
        let response = update(Stub::default(), &good, &other).await;
        response.check("");
        assert_eq!(response.object["spec"], good["spec"]);
    }
    let twice = json!({"addressing": "static", "addresses": ["fc00::2/64", "FC00:0::2/64"]});
    update(
        Stub::default(),
        &pending(),
        &with(pending(), &[("/spec/network", twice)]),
    )
    .await
    .check("spec.network.addresses: Duplicate value: \"fc00::2/64\": is the same address as FC00:0::2/64");
    for (endpoint, want) in [
        ("10.5.0.8", ""),
        (
            "127.0.0.1",
            "spec.endpoint: Invalid value: \"127.0.0.1\": is a loopback or link-local address",
        ),
        ("worker-7", "spec.endpoint: Invalid value: \"worker-7\""),
    ] {
        let moved = with(pending(), &[("/spec/endpoint", json!(endpoint))]);
        update(Stub::default(), &pending(), &moved)
            .await
            .check(want);
    }
    let [held, hidden] =
        ["disk", "disk\u{200b}"].map(|hold| with(pending(), &[("/spec/upgradeHold", json!(hold))]));
    for (old, new, want) in [
        (&pending(), &held, ""),
        (
            &held,
            &hidden,
            "spec.upgradeHold: Invalid value: \"disk\\u{200b}\": may not contain hidden characters",
        ),
        (
            &hidden,
            &with(hidden.clone(), &[("/spec/hostname", json!("x"))]),
            "",
        ),
    ] {
        update(Stub::default(), old, new).await.check(want);
    }
    let lost = with(approved(), &[("/spec/clusterRef/name", json!("prd"))]);
    update(Stub::default(), &pending(), &lost)
        .await
        .check_warning("TalosCluster \"prd\" does not exist yet in namespace \"ichor-system\"");
}

#[tokio::test]
async fn labels_and_taints_are_valid_on_a_node() {
    let label = |key: &str, value: &str| ("/spec/labels", json!({key: value}));
    let taint = |key: &str, value: &str| {
        let taint = json!([{"key": key, "value": value, "effect": "NoSchedule"}]);
        ("/spec/taints", taint)
    };
    for (change, want) in [
        (label("example.com/rack", "b_1"), ""),
        (label("rack", ""), ""),
        (
            label("a b", "x"),
            "spec.labels: Invalid value: \"a b\": is not a valid label key",
        ),
        (
            label("rack", "b 1"),
            "spec.labels[rack]: Invalid value: \"b 1\": is not a valid label value",
        ),
        (taint("example.com/gpu", ""), ""),
        (
            taint("-", "x"),
            "spec.taints[0].key: Invalid value: \"-\": is not a valid label key",
        ),
        (
            taint("gpu", "a/b"),
            "spec.taints[0].value: Invalid value: \"a/b\": is not a valid label value",
        ),
    ] {
        let machine = with(pending(), &[change]);
        update(Stub::default(), &pending(), &machine)
            .await
            .check(want);
        // Other fields of such a stored object may change.
        let other = with(machine.clone(), &[("/spec/upgradeHold", json!("disk"))]);
        update(Stub::default(), &machine, &other).await.check("");
    }
}

#[tokio::test]
async fn probable_mistakes_cause_warnings() {
    let another = with(
        pending(),
        &[("/status/maintenanceFingerprint", json!("other"))],
    );
    update(Stub::default(), &pending(), &approved())
        .await
        .check_warning("");
    update(Stub::default(), &another, &approved())
        .await
        .check_warning("does not match the current fingerprint of the machine");
    let zero = "00000000-0000-0000-0000-000000000000";
    let shared = |machine| {
        with(
            machine,
            &[
                ("/metadata/name", json!(zero)),
                ("/spec/identity/uuid", json!(zero)),
            ],
        )
    };
    update(Stub::default(), &shared(pending()), &shared(approved()))
        .await
        .check_warning("is a vendor default that many boards share");
    let abandoned = with(approved(), &[(ABANDON, json!("true"))]);
    let response = send(Stub::default(), "UPDATE", &abandoned, &approved(), "alice").await;
    response.check_warning("keeps running with its configuration and keys");
    assert_eq!(response.audit["abandon"], "true");
}

/// A single label that NodeRestriction rejects makes the kubelet set none of the worker's labels. Ichor sets the roles.
#[tokio::test]
async fn a_worker_gets_only_labels_that_its_kubelet_or_ichor_sets() {
    let labelled = |key: &str, role: &str| {
        let labels = json!({key: "a"});
        with(
            pending(),
            &[("/spec/labels", labels), ("/spec/role", json!(role))],
        )
    };
    let refused = "a worker's kubelet may not set this label (NodeRestriction) and would then set none of the labels; remove it, and after the Node has joined, use kubectl label node worker-7";
    let other_role = "this role belongs to control planes, and the machine is a worker: remove it";
    for (key, want) in [
        ("rack", ""),
        ("example.com/rack", ""),
        ("notkubernetes.io/rack", ""),
        ("topology.kubernetes.io/zone", ""),
        ("topology.kubernetes.io/region", ""),
        ("node.kubernetes.io/gpu", ""),
        ("a.node.kubernetes.io/gpu", ""),
        ("kubelet.kubernetes.io/gpu", ""),
        ("node.kubernetes.io/instance-type", ""),
        ("beta.kubernetes.io/instance-type", ""),
        ("node-role.kubernetes.io/worker", ""),
        ("node-role.kubernetes.io/control-plane", other_role),
        ("node-role.kubernetes.io/master", other_role),
        ("a.node-role.kubernetes.io/worker", refused),
        ("node-restriction.kubernetes.io/x", refused),
        ("a.node-restriction.kubernetes.io/x", refused),
        ("kubernetes.io/rack", refused),
        ("k8s.io/x", refused),
        ("a.k8s.io/x", refused),
        ("topology.kubernetes.io/rack", refused),
        (
            "kubernetes.io/hostname",
            "spec.labels[kubernetes.io/hostname]: Forbidden: the kubelet sets this label itself",
        ),
    ] {
        create(stub_with(other(OTHER, &[])), &labelled(key, "worker"))
            .await
            .check(want);
        create(stub_with(other(OTHER, &[])), &labelled(key, "controlplane"))
            .await
            .check("");
    }
    // Stored labels of a worker are not checked again; those of a control plane that becomes a worker are.
    let forbidden = "node-restriction.kubernetes.io/x";
    let old = labelled(forbidden, "worker");
    let held = with(old.clone(), &[("/spec/upgradeHold", json!("disk"))]);
    update(stub_with(other(OTHER, &[])), &old, &held)
        .await
        .check("");
    let cp = labelled(forbidden, "controlplane");
    update(stub_with(other(OTHER, &[])), &cp, &old)
        .await
        .check(refused);
}

/// The kubelet of a worker may not change them on its Node, but Ichor may.
#[tokio::test]
async fn the_taints_and_roles_of_a_configured_worker_can_change() {
    let changes = [
        (
            "/spec/taints",
            json!([{"key": "gpu", "effect": "NoSchedule"}]),
        ),
        (
            "/spec/labels",
            json!({"node-role.kubernetes.io/storage": ""}),
        ),
    ];
    let (plain, tainted) = (configured(), with(configured(), &changes));
    for (old, new) in [(&plain, &tainted), (&tainted, &plain)] {
        update(Stub::default(), old, new).await.check("");
    }
}

/// A machine reads its first configuration with the Talos that it was booted with. Cluster `prod` has contract v1.13.
#[tokio::test]
async fn an_approved_machine_must_support_the_contract() {
    for (version, want) in [
        (json!("v1.13.0"), ""),
        (json!("v1.14.0"), ""),
        (Value::Null, ""),
        (
            json!("v1.12.9"),
            "spec.approval: Forbidden: the machine was booted with Talos v1.12, which does not support contract v1.13 of cluster prod",
        ),
    ] {
        let booted = |machine: Value| with(machine, &[("/status/talosVersion", version.clone())]);
        // Without a contract, the Talos version of the cluster decides.
        let cluster = crate::stub::cluster("prod");
        let without = with(cluster.clone(), &[("/spec/versionContract", Value::Null)]);
        for cluster in [cluster, without] {
            let stub = stub("talosclusters", vec![cluster]);
            update(stub, &booted(pending()), &booted(approved()))
                .await
                .check(want);
        }
    }
    // A machine that is already approved may change.
    let old = with(approved(), &[("/status/talosVersion", json!("v1.12.9"))]);
    let held = with(old.clone(), &[("/spec/upgradeHold", json!("a disk"))]);
    update(Stub::default(), &old, &held).await.check("");
}

/// [cas-fit-talos]
#[tokio::test]
async fn an_approved_machine_must_support_a_post_quantum_ca() {
    let cluster = with(
        crate::stub::cluster("prod"),
        &[("/status", json!({"format": 1, "postQuantumCA": true}))],
    );
    for (version, want) in [
        ("v1.15.0", ""),
        (
            "v1.14.9",
            "spec.approval: Forbidden: the machine was booted with Talos v1.14.9, but the cluster's ML-DSA CA needs Talos v1.15",
        ),
    ] {
        let booted = |machine: Value| with(machine, &[("/status/talosVersion", json!(version))]);
        let stub = stub("talosclusters", vec![cluster.clone()]);
        update(stub, &booted(pending()), &booted(approved()))
            .await
            .check(want);
    }
}

/// A machine address inside the pod or service network would collide with a Pod or a Service.
#[tokio::test]
async fn machine_addresses_are_outside_pod_and_service_networks() {
    let at = |endpoint: &str| with(approved(), &[("/spec/endpoint", json!(endpoint))]);
    let inside = "spec.endpoint: Invalid value: \"10.244.0.7\": is inside the pod network 10.244.0.0/16 of cluster";
    for (machine, want) in [
        (at("10.5.0.7"), ""),
        (at("10.244.0.7"), inside),
        (
            at("10.96.0.10"),
            "is inside the service network 10.96.0.0/12 of cluster",
        ),
        (
            with(
                approved(),
                &[(
                    "/spec/network",
                    json!({"addressing": "static", "addresses": ["10.244.0.9/24"]}),
                )],
            ),
            "spec.network.addresses: Invalid value: \"10.244.0.9/24\": is inside the pod network",
        ),
    ] {
        update(stub_with(other(OTHER, &[])), &pending(), &machine)
            .await
            .check(want);
    }
    // An approved machine may not move there. One that was approved there may change otherwise.
    let there = with(configured(), &[("/spec/endpoint", json!("10.244.0.7"))]);
    update(stub_with(other(OTHER, &[])), &configured(), &there)
        .await
        .check(inside);
    let network = json!({"addressing": "static", "addresses": ["10.5.0.77/24"]});
    let more = with(there.clone(), &[("/spec/network", network)]);
    update(stub_with(other(OTHER, &[])), &there, &more)
        .await
        .check("");
}
