//! Limits on the load that one client can cause. Requests pass through the router, because any Pod can send them.

use super::*;
use crate::load::incomplete_bodies;
use crate::load::limits::AT_ONCE;
use crate::stub::Stub;
use crate::{Caches, Metrics, Settings, router};
use bytes::Bytes;
use futures::future::join_all;
use http_body_util::BodyExt;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tower::ServiceExt;

const UID: &str = "705ab4f5-6393-11e8-b7cc-42010a800002";

/// The webhook over an API server in memory.
struct TestWebhook {
    stub: Arc<Stub>,
    router: Router,
}

impl TestWebhook {
    /// Each answer of the API server takes `delay`.
    fn new(delay: Duration, settings: Settings) -> Self {
        let stub = Arc::new(Stub {
            delay,
            ..Stub::default()
        });
        let metrics = Metrics::register(&mut Registry::default());
        let caches = Caches::default();
        let state = WebhookState::new(settings, stub.clone(), stub.clone(), caches, metrics);
        let router = router(state);
        Self { stub, router }
    }

    async fn post(&self, path: &str, body: axum::body::Body) -> (StatusCode, Bytes) {
        let request = Request::post(path)
            .header("content-type", "application/json")
            .body(body)
            .expect("a request");
        let answer = self.router.clone().oneshot(request).await;
        let answer = answer.expect("an answer");
        let status = answer.status();
        let body = answer.into_body().collect().await.expect("a body");
        (status, body.to_bytes())
    }

    /// The response to a review.
    async fn send_review(&self, path: &str, review: &Value) -> Value {
        let (status, body) = self.post(path, review.to_string().into()).await;
        assert_eq!(status, StatusCode::OK, "{body:?}");
        let mut answer: Value = serde_json::from_slice(&body).expect("JSON");
        assert_eq!(answer["response"]["uid"], UID);
        answer["response"].take()
    }
}

impl Default for TestWebhook {
    fn default() -> Self {
        Self::new(Duration::ZERO, Settings::new("ichor-system"))
    }
}

fn review(resource: &str, operation: &str, object: &Value, old: &Value) -> Value {
    json!({
        "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
        "request": {
            "uid": UID, "operation": operation, "name": "x", "namespace": "ichor-system",
            "resource": {"group": "ichor.maesh.dev", "version": "v1alpha1", "resource": resource},
            "userInfo": {"username": "alice", "groups": ["system:masters"]},
            "object": object, "oldObject": old,
        },
    })
}

/// `count` different addresses of networks.
fn addresses(count: usize, suffix: &str) -> Vec<String> {
    let address = |at: usize| format!("10.{}.{}.{}{suffix}", at >> 16, (at >> 8) & 255, at & 255);
    (1..=count).map(address).collect()
}

fn machine(approval: &str, addresses: &[String]) -> Value {
    json!({
        "metadata": {"name": "4c4c4544-0042-3510-8052-b4c04f463139", "namespace": "ichor-system"},
        "spec": {
            "clusterRef": {"name": "prod"}, "approval": approval, "role": "worker", "hostname": "worker-9",
            "identity": {"uuid": "4c4c4544-0042-3510-8052-b4c04f463139"}, "endpoint": "10.5.0.19",
            "network": {"addressing": "static", "addresses": addresses},
            "install": {"disk": "/dev/nvme0n1"},
            "maintenanceFingerprint": "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=",
        },
    })
}

/// Requests that exceed the limits of a CRD are rejected before any lookup, as the API server would reject them.
#[tokio::test(start_paused = true)]
async fn an_object_over_a_limit_is_rejected() {
    let cluster = json!({
        "metadata": {"name": "edge"},
        "spec": {"discovery": {"addresses": addresses(40_000, "")}},
    });
    let machine = machine("Approved", &addresses(3_000, "/8"));
    let numbers = json!({"metadata": {"name": "edge"}, "spec": {"newer": vec![1; 1_700_000]}});
    let none = Value::Null;
    for (resource, operation, object, old, want) in [
        (
            "talosclusters",
            "CREATE",
            &cluster,
            &none,
            "spec.discovery.addresses: Too many: 40000: must have at most 1024 items",
        ),
        (
            "talosclusters",
            "UPDATE",
            &json!({"spec": {}}),
            &cluster,
            "oldObject.spec.discovery.addresses: Too many: 40000",
        ),
        (
            "talosmachines",
            "CREATE",
            &machine,
            &none,
            "spec.network.addresses: Too many: 3000: must have at most 16 items",
        ),
        (
            "talosclusters",
            "CREATE",
            &numbers,
            &none,
            "holds more values than an object of this kind can have",
        ),
    ] {
        let review = review(resource, operation, object, old);
        for path in ["mutate", "validate"] {
            let webhook = TestWebhook::default();
            let answer = webhook
                .send_review(&format!("/{path}/{resource}"), &review)
                .await;
            let message = answer["status"]["message"].as_str().unwrap_or_default();
            assert!(message.contains(want), "{message}");
            assert_eq!(answer["status"]["code"], 422);
            assert_eq!(webhook.stub.traffic.all(), 0, "{message}");
        }
    }
}

/// The size of userInfo (groups, extra attributes) is checked before it is parsed.
#[tokio::test(start_paused = true)]
async fn a_caller_with_too_many_groups_is_rejected() {
    for (groups, want) in [
        (vec![""; 2_200_000], "userInfo is longer than 262144 bytes"),
        (vec![""; 9_000], "userInfo has more than 8192 strings"),
        (vec!["oncall"; 8_000], ""),
    ] {
        let webhook = TestWebhook::default();
        let object = machine("Pending", &[]);
        let mut review = review("talosmachines", "CREATE", &object, &Value::Null);
        review["request"]["userInfo"]["groups"] = json!(groups);
        let answer = webhook
            .send_review("/validate/talosmachines", &review)
            .await;
        let message = answer["status"]["message"].as_str().unwrap_or_default();
        assert!(message.contains(want), "{message}");
        assert_eq!(
            answer["status"]["code"] == 400,
            !want.is_empty(),
            "{message}"
        );
    }
}

/// The lookups of one review, and of all reviews together, are limited, to protect the API server.
#[tokio::test(start_paused = true)]
async fn lookups_of_reviews_are_limited() {
    let webhook = TestWebhook::new(Duration::from_millis(20), Settings::new("ichor-system"));
    let object = machine("Approved", &addresses(16, "/8"));
    let review = review("talosmachines", "CREATE", &object, &Value::Null);
    let path = "/validate/talosmachines";
    assert_eq!(webhook.send_review(path, &review).await["allowed"], true);
    let one = webhook.stub.traffic.all();
    assert!(one <= 32, "{one} lookups");
    let answers = join_all((0..40).map(|_| webhook.send_review(path, &review))).await;
    assert!(answers.iter().all(|answer| answer["allowed"] == true));
    assert_eq!(webhook.stub.traffic.all(), 41 * one);
    let at_once = webhook.stub.traffic.at_once();
    assert_eq!(at_once, AT_ONCE);
}

/// Each large review makes one lookup, so concurrent lookups equal concurrent reviews.
#[tokio::test] // a paused clock does not advance while rules run on a blocking thread
async fn large_reviews_are_judged_two_at_a_time() {
    let webhook = TestWebhook::new(Duration::from_millis(250), Settings::new("ichor-system"));
    let mut object = machine("Pending", &addresses(1, "/8"));
    object["metadata"]["annotations"] = json!({"note": "x".repeat(200_000)});
    object["metadata"]["managedFields"] = json!([{"note": "x".repeat(100_000)}]);
    let review = review("talosmachines", "CREATE", &object, &Value::Null);
    let path = "/validate/talosmachines";
    let answers = join_all((0..8).map(|_| webhook.send_review(path, &review))).await;
    assert!(answers.iter().all(|answer| answer["allowed"] == true));
    assert_eq!(
        (webhook.stub.traffic.all(), webhook.stub.traffic.at_once()),
        (8, 2)
    );
}

/// Patches are slow to validate, whatever their size. They wait for each other and do not delay other reviews.
#[tokio::test] // a paused clock does not advance while rules run on a blocking thread
async fn patches_are_judged_two_at_a_time() {
    let webhook = TestWebhook::new(Duration::from_millis(250), Settings::new("ichor-system"));
    let patch = json!({
        "metadata": {"name": "x", "namespace": "ichor-system"},
        "spec": {"clusterRef": {"name": "prod"}, "patch": "machine: {}"},
    });
    let patch = review("talosconfigpatches", "CREATE", &patch, &Value::Null);
    let machine = review(
        "talosmachines",
        "CREATE",
        &machine("Pending", &[]),
        &Value::Null,
    );
    let patches = (0..8).map(|_| webhook.send_review("/validate/talosconfigpatches", &patch));
    let (patches, machine) = tokio::join!(
        join_all(patches),
        webhook.send_review("/validate/talosmachines", &machine)
    );
    assert!(patches.iter().all(|answer| answer["allowed"] == true));
    assert_eq!(machine["allowed"], true);
    // The review of a patch makes four lookups at once, and that of the machine one.
    let traffic = &webhook.stub.traffic;
    assert_eq!((traffic.all(), traffic.at_once()), (8 * 4 + 1, 2 * 4 + 1));
}

/// A review that takes too long is rejected with an answer that has its uid.
#[tokio::test(start_paused = true)]
async fn a_review_that_times_out_is_rejected_with_its_uid() {
    let mut settings = Settings::new("ichor-system");
    settings.request_timeout = Duration::from_millis(400);
    let webhook = TestWebhook::new(Duration::from_secs(2), settings);
    let object = machine("Pending", &[]);
    let review = review("talosmachines", "CREATE", &object, &Value::Null);
    let answer = webhook
        .send_review("/validate/talosmachines", &review)
        .await;
    assert_eq!(answer["status"]["code"], 504);
    let message = &answer["status"]["message"];
    assert_eq!(message, "the request timed out: try again");
}

/// Stalled bodies are evicted and do not block other requests.
#[tokio::test(start_paused = true)]
async fn slow_bodies_make_room_for_other_requests() {
    let mut settings = Settings::new("ichor-system");
    settings.request_timeout = Duration::from_secs(2);
    let webhook = TestWebhook::new(Duration::ZERO, settings);
    let never = || {
        let never = futures::stream::pending::<Result<Bytes, std::io::Error>>();
        webhook.post(
            "/validate/talosmachines",
            axum::body::Body::from_stream(never),
        )
    };
    let (slow, more) = (incomplete_bodies::MAX_INCOMPLETE, 76);
    let object = machine("Pending", &[]);
    let review = review("talosmachines", "CREATE", &object, &Value::Null);
    let (answers, answer) = tokio::join!(
        join_all((0..slow + more).map(|_| never())),
        webhook.send_review("/validate/talosmachines", &review)
    );
    assert_eq!(answer["status"]["code"], Value::Null, "{answer}");
    let count = |code| answers.iter().filter(|(status, _)| *status == code).count();
    // One slot was used for the review.
    assert_eq!(count(StatusCode::SERVICE_UNAVAILABLE), more + 1);
    assert_eq!(count(StatusCode::GATEWAY_TIMEOUT), slow - 1);
}
