//! Caches answer only what leads to an admission [refuse-only-after-live-read].

use super::lookups::{CP, NEW, OTHER, accepted, machine, operation, stub};
use crate::stub::{Stub, caches, cluster};
use crate::test_webhook::{TestResponse, TestWebhook, create, object, with};
use crate::{Cache, Selector};
use ichor_core::Parsed;
use ichor_crds::{MachineReclaim, TalosCluster};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const FIRST: &str = "9f0c0000-0042-3510-8052-b4c04f463136";

type Objects = BTreeMap<&'static str, Vec<Value>>;

impl TestWebhook {
    async fn create(&self, object: &Value) -> TestResponse {
        self.send("CREATE", object, &Value::Null, "alice").await
    }
}

fn reclaim(name: &str, changes: &[(&str, Value)]) -> Value {
    let spec =
        json!({"address": "10.5.0.7", "clusterRef": {"name": "prod"}, "clusterCredentials": true});
    with(object("MachineReclaim", name, spec), changes)
}

fn storage(name: &str) -> Value {
    let volume =
        json!({"name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "1GiB"});
    let spec = json!({"clusterRef": {"name": "prod"}, "volumes": [volume]});
    object("TalosStorage", name, spec)
}

/// No contract allows both forms.
const TWO_KUBELETS: &str = "machine: {kubelet: {extraConfig: {maxPods: 200}}}\n---\n{apiVersion: v1alpha1, kind: KubeletConfig, config: {maxPods: 200}}";

fn patch() -> Value {
    let kubelet = "machine: {kubelet: {extraConfig: {maxPods: 200}}}";
    let spec = json!({"clusterRef": {"name": "prod"}, "patch": kubelet});
    object("TalosConfigPatch", "kubelet", spec)
}

/// A machine in another cluster than `prod`.
fn elsewhere(uuid: &str, hostname: &str, cluster: &str) -> Value {
    let changes = [("/spec/clusterRef/name", json!(cluster))];
    with(machine(uuid, hostname), &changes)
}

/// A cluster with the bundle of cluster `lab`.
fn copy_of_lab(name: &str) -> Value {
    let changes = [("/spec/secretsBundleRef/name", json!("lab-bundle"))];
    with(cluster(name), &changes)
}

/// Objects that conflict with a request of each kind. `name` is in the message.
fn conflicts(name: &str, contract: &str) -> Objects {
    let prod = with(
        cluster("prod"),
        &[("/spec/versionContract", json!(contract))],
    );
    let machines = vec![
        machine(CP, name),
        machine(OTHER, &format!("worker-9.{name}")),
    ];
    BTreeMap::from([
        ("talosclusters", vec![prod, copy_of_lab(name)]),
        ("talosmachines", machines),
        ("machinereclaims", vec![reclaim(name, &[])]),
        ("talosstorages", vec![storage(name)]),
    ])
}

fn outdated() -> Objects {
    conflicts("outdated", "v1.8")
}

#[tokio::test]
async fn an_outdated_cache_refuses_nothing() {
    for (operation, object, old) in accepted() {
        let object = match operation {
            "CREATE" => create(stub(), &object).await.object,
            _ => object,
        };
        for cached in [Objects::new(), outdated()] {
            let webhook = TestWebhook::with_caches(stub(), caches(&cached));
            let response = webhook.validate(operation, object.clone(), &old, "alice");
            response.await.check("");
        }
    }
}

#[tokio::test]
async fn a_refusal_describes_the_current_objects() {
    let reboot = operation("reboot", "node", json!({"name": "missing"}));
    for (request, want) in [
        (
            reclaim("r", &[]),
            "MachineReclaim \"current\" is not finished",
        ),
        (machine(NEW, "worker-9"), "(worker-9.current) of cluster"),
        (
            reboot,
            "its machines: 4c4c4544-0042-3510-8052-b4c04f463133 (current)",
        ),
        (cluster("lab"), "TalosCluster \"current\" uses this bundle"),
        (
            with(patch(), &[("/spec/patch", json!(TWO_KUBELETS))]),
            "contract v1.14: Talos rejects",
        ),
        (
            with(storage("s"), &[("/spec/volumes/0/minSize", json!("2GiB"))]),
            "TalosStorage \"current\" has a volume",
        ),
    ] {
        let live = Stub {
            objects: conflicts("current", "v1.14"),
            ..stub()
        };
        let webhook = TestWebhook::with_caches(live, caches(&outdated()));
        let response = webhook.create(&request).await;
        response.check(want);
        assert!(!response.message.contains("outdated"), "{response:?}");
    }
}

/// The caches do not contain the first object yet.
#[tokio::test]
async fn the_second_of_two_duplicates_is_refused() {
    for (resource, first, second, want) in [
        (
            "machinereclaims",
            reclaim("a", &[]),
            reclaim("b", &[]),
            "MachineReclaim \"a\" is not finished",
        ),
        (
            "talosmachines",
            machine(FIRST, "worker-9"),
            machine(NEW, "worker-9.example.com"),
            "both would be Node \"worker-9\"",
        ),
        (
            "talosclusters",
            copy_of_lab("a"),
            copy_of_lab("b"),
            "TalosCluster \"a\" uses this bundle",
        ),
        (
            "talosstorages",
            storage("a"),
            with(storage("b"), &[("/spec/volumes/0/minSize", json!("2GiB"))]),
            "TalosStorage \"a\" has a volume with this name",
        ),
    ] {
        for (first_request, want) in [("admitted", want), ("a dry run", ""), ("elsewhere", "")] {
            let mut live = stub();
            let stored = live.objects.entry(resource).or_default();
            stored.push(first.clone());
            let mut webhook = TestWebhook::with_caches(live, caches(&stub().objects));
            if first_request != "elsewhere" {
                webhook.dry_run = first_request == "a dry run";
                webhook.create(&first).await.check("");
                webhook.dry_run = false;
            }
            webhook.create(&second).await.check(want);
        }
    }
}

/// An empty cache that has heard nothing since this time, although its watch is open.
struct Silent(Instant);

impl Cache<MachineReclaim> for Silent {
    fn complete_until(&self) -> Option<Instant> {
        Some(self.0)
    }

    fn find(&self, _: &Selector) -> Option<Vec<Arc<Parsed<MachineReclaim>>>> {
        Some(Vec::new())
    }
}

#[tokio::test(start_paused = true)]
async fn duplicates_are_refused_while_the_cache_is_silent() {
    let first = reclaim("a", &[]);
    let mut live = stub();
    live.objects.insert("machinereclaims", vec![first.clone()]);
    let silent = caches(&stub().objects).with(Silent(Instant::now()));
    let webhook = TestWebhook::with_caches(live, silent);
    webhook.create(&first).await.check("");
    tokio::time::sleep(Duration::from_mins(1)).await;
    let second = webhook.create(&reclaim("b", &[])).await;
    second.check("MachineReclaim \"a\" is not finished");
}

/// A cache that holds one cluster and has had no watch events since this time.
struct Quiet(Instant, Value);

impl Cache<TalosCluster> for Quiet {
    fn complete_until(&self) -> Option<Instant> {
        Some(self.0)
    }

    fn find(&self, _: &Selector) -> Option<Vec<Arc<Parsed<TalosCluster>>>> {
        Some(vec![Arc::new(Parsed::read(&self.1)?)])
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_is_read_live_until_the_cache_is_seen_to_have_it() {
    let lab = |version: &str| {
        with(
            cluster("lab"),
            &[("/metadata/resourceVersion", json!(version))],
        )
    };
    let patch = with(patch(), &[("/spec/clusterRef/name", json!("lab"))]);
    for (cached, seconds, want) in [("2", 4, 3), ("1", 5, 3), ("2", 5, 1)] {
        let mut live = stub();
        live.objects.insert("talosclusters", vec![lab("2")]);
        let quiet = caches(&stub().objects).with(Quiet(Instant::now(), lab(cached)));
        let webhook = TestWebhook::with_caches(live, quiet);
        webhook.create(&cluster("lab")).await.check("");
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        let before = webhook.stub.traffic.all();
        for _ in 0..3 {
            webhook.create(&patch).await.check("");
        }
        let reads = webhook.stub.traffic.all() - before;
        assert_eq!(reads, want, "version {cached} after {seconds} s");
    }
}

/// Access reviews and the Secret take most of the time for lookups. The caches contain conflicts that no longer exist.
#[tokio::test(start_paused = true)]
async fn slow_access_reviews_leave_time_for_live_reads() {
    let secret = [
        ("/spec/clusterCredentials", Value::Null),
        ("/spec/credentialSecretRef", json!({"name": "pasted"})),
    ];
    for (object, delay, reviews) in [
        (machine(NEW, "worker-9"), 1_800, 1),
        (reclaim("r", &secret), 1_200, 2),
    ] {
        let object = create(stub(), &object).await.object;
        let slow = Stub {
            delay: Duration::from_millis(delay),
            ..stub()
        };
        let webhook = TestWebhook::with_caches(slow, caches(&outdated()));
        let response = webhook
            .validate("CREATE", object, &Value::Null, "alice")
            .await;
        response.check("");
        assert_eq!(response.access_reviews.len(), reviews, "{response:?}");
    }
}

#[tokio::test]
async fn a_cluster_that_was_just_deleted_is_missing() {
    let mut live = stub();
    live.objects.clear();
    let webhook = TestWebhook::with_caches(live, caches(&stub().objects));
    let request = reclaim("a", &[]);
    webhook.create(&request).await.check("");
    let prod = cluster("prod");
    let deleted = webhook.validate("DELETE", Value::Null, &prod, "alice");
    deleted.await.check("");
    let refused = webhook.create(&request).await;
    refused.check("no TalosCluster with this name");
}

/// No reconciler applies the rules again for these requests. The caches contain everything that they require; the API
/// server contains nothing of it, but a conflict.
#[tokio::test]
async fn deletions_and_consent_are_judged_by_live_reads() {
    let missing = "no TalosCluster with this name";
    let node = |kind: &str| {
        let node = json!({"name": "cp-1", "machine": CP, "confirm": "cp-1"});
        operation(kind, "node", node)
    };
    let reboot = with(node("reboot"), &[("/spec/node/confirm", Value::Null)]);
    let restore = json!({"backupRef": {"name": "nightly"}, "snapshot": "s1", "confirm": "prod"});
    let replace = json!({"machine": CP, "replacement": OTHER, "confirm": CP});
    let abandoned = json!({"ichor.maesh.dev/abandon": "true"});
    let abandoned = with(cluster("lab"), &[("/metadata/annotations", abandoned)]);
    let status = json!({"inspection": {"identity": {"uuid": CP}}});
    let inspected = reclaim("r", &[("/status", status)]);
    let changed = |field: &str, value: Value| with(inspected.clone(), &[(field, value)]);
    let new = |object: Value| ("CREATE", object, Value::Null);
    for ((operation, object, old), want) in [
        (new(reclaim("r", &[])), ""),
        (new(reclaim("r", &[("/spec/force", json!(true))])), missing),
        (
            new(reclaim("r", &[("/spec/forceUngraceful", json!(true))])),
            missing,
        ),
        (
            (
                "UPDATE",
                changed("/spec/confirmUUID", json!(CP)),
                inspected.clone(),
            ),
            missing,
        ),
        (
            (
                "UPDATE",
                changed("/spec/confirmClusterName", json!("prod")),
                inspected.clone(),
            ),
            missing,
        ),
        (new(reboot), ""),
        (new(node("reset")), missing),
        (new(node("remove")), missing),
        (
            new(operation("etcdRestore", "etcdRestore", restore)),
            missing,
        ),
        (
            new(operation(
                "replaceControlPlane",
                "replaceControlPlane",
                replace,
            )),
            missing,
        ),
        (new(cluster("lab")), ""),
        (new(abandoned), "TalosCluster \"other\" uses this bundle"),
        (
            ("DELETE", Value::Null, cluster("zero")),
            "TalosCluster \"zero\" has approved machines",
        ),
    ] {
        let live = Stub {
            objects: BTreeMap::from([
                ("talosclusters", vec![copy_of_lab("other")]),
                ("talosmachines", vec![elsewhere(OTHER, "cp-2", "zero")]),
            ]),
            terminating: false,
            ..stub()
        };
        let webhook = TestWebhook::with_caches(live, caches(&stub().objects));
        let response = webhook.validate(operation, object, &old, "alice");
        response.await.check(want);
    }
}

/// The mutating webhook writes `node.machine`, which no reconciler checks again.
#[tokio::test]
async fn the_machine_of_an_operation_is_read_live() {
    let cached = Objects::from([("talosmachines", vec![machine(OTHER, "cp-1")])]);
    let webhook = TestWebhook::with_caches(stub(), caches(&cached));
    let reboot = operation("reboot", "node", json!({"name": "cp-1"}));
    let response = webhook.create(&reboot).await;
    response.check("");
    assert_eq!(response.object["spec"]["node"]["machine"], CP);
}

#[tokio::test]
async fn an_admission_requests_only_access_reviews_and_secrets() {
    for (kind, want) in [
        // The verb, the right to read the Secret, and the Secret.
        ("MachineReclaim", 3),
        // The verb.
        ("TalosMachine", 1),
        ("TalosOperation", 0),
        // The right to add an owner reference and to read the Secret, the Secret, and the one of a cluster without ID.
        ("TalosCluster", 4),
        ("TalosConfigPatch", 0),
        ("TalosAccessRequest", 0),
        // The rights to read the bundle and the Secret, and the Secret.
        ("TalosEtcdBackup", 3),
        // The verb.
        ("TalosStorage", 1),
    ] {
        let mut requests = accepted().into_iter();
        let request = requests
            .find(|(operation, object, _)| *operation == "CREATE" && object["kind"] == kind);
        let (operation, object, old) = request.expect(kind);
        let object = create(stub(), &object).await.object;
        let webhook = TestWebhook::with_caches(stub(), caches(&stub().objects));
        let response = webhook.validate(operation, object, &old, "alice");
        response.await.check("");
        assert_eq!(webhook.stub.traffic.all(), want, "{kind}");
    }
}

/// Approvals of other machines do not matter, although every machine is compared with all others.
#[tokio::test]
async fn ten_approvals_in_a_row_list_no_machines() {
    let webhook = TestWebhook::with_caches(stub(), caches(&stub().objects));
    for number in 10..20 {
        let uuid = format!("9f0c0000-0042-3510-8052-b4c04f4631{number}");
        let machine = machine(&uuid, &format!("worker-{number}"));
        webhook.create(&machine).await.check("");
    }
    // Each approval requires an access review. Two values rarely share a slot in the table of recent admissions.
    let requests = webhook.stub.traffic.all();
    assert!((10..15).contains(&requests), "{requests} requests");
}
