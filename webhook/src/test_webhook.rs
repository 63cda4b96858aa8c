//! Sends whole requests through the router, as an API server does, for the tests of the kinds. Created and changed
//! objects pass the mutating webhook first.

use crate::kinds::KINDS;
use crate::stub::Stub;
use crate::{Caches, Metrics, Settings, WebhookState, router};
use axum::body::Body;
use base64::Engine as _;
use http::Request;
use http_body_util::BodyExt;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use std::sync::Arc;
use tower::ServiceExt;

/// The response to a request.
#[derive(Debug)]
pub(crate) struct TestResponse {
    pub(crate) allowed: bool,
    pub(crate) message: String,
    pub(crate) warnings: Vec<String>,
    /// The object after the mutating webhook.
    pub(crate) object: Value,
    pub(crate) audit: Value,
    /// The access reviews that were made.
    pub(crate) access_reviews: Vec<String>,
}

impl TestResponse {
    /// Asserts that the request was denied with `want` in the message, or allowed if `want` is empty.
    #[track_caller]
    pub(crate) fn check(&self, want: &str) {
        if want.is_empty() {
            assert!(self.allowed, "refused: {}", self.message);
        } else {
            let refused = !self.allowed && self.message.contains(want);
            assert!(refused, "{}\ninstead of {want}", self.message);
        }
    }

    /// Asserts that the request was allowed with `want` in a warning. If `want` is empty, only the warning about a
    /// missing controller or an existing cluster may occur.
    #[track_caller]
    pub(crate) fn check_warning(&self, want: &str) {
        assert!(self.allowed, "refused: {}", self.message);
        let response = if want.is_empty() {
            let mut warnings = self.warnings.iter();
            warnings.all(|warning| {
                warning.contains("has no controller for")
                    || warning.contains("has no effect in an existing cluster")
            })
        } else {
            self.warnings.iter().any(|warning| warning.contains(want))
        };
        assert!(response, "{:?}\ninstead of {want}", self.warnings);
        assert!(
            self.warnings.iter().all(|warning| warning.len() <= 256),
            "{:?}",
            self.warnings
        );
    }
}

/// Builds an object of `kind`.
#[allow(
    clippy::needless_pass_by_value,
    reason = "the spec is written where it is given"
)]
pub(crate) fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": kind,
        "metadata": {"name": name, "namespace": "ichor-system"}, "spec": spec,
    })
}

/// Changes `value` at JSON pointers; null removes a field.
pub(crate) fn with(mut value: Value, changes: &[(&str, Value)]) -> Value {
    for (pointer, new) in changes {
        let (parent, key) = pointer.rsplit_once('/').expect("a pointer");
        let key = key.replace("~1", "/");
        let parent = value.pointer_mut(parent).expect(pointer);
        match (parent, new) {
            (Value::Object(fields), Value::Null) => drop(fields.remove(&key)),
            (parent, new) => parent[&key] = new.clone(),
        }
    }
    value
}

pub(crate) async fn create(stub: Stub, object: &Value) -> TestResponse {
    send(stub, "CREATE", object, &Value::Null, "alice").await
}

pub(crate) async fn update(stub: Stub, old: &Value, new: &Value) -> TestResponse {
    send(stub, "UPDATE", new, old, "alice").await
}

pub(crate) async fn delete(stub: Stub, old: &Value) -> TestResponse {
    send(stub, "DELETE", &Value::Null, old, "alice").await
}

/// Sends a request of `user`, whose UID is `uid-of-USER`.
pub(crate) async fn send(
    stub: Stub,
    operation: &str,
    object: &Value,
    old: &Value,
    user: &str,
) -> TestResponse {
    let webhook = TestWebhook::new(stub);
    webhook.send(operation, object, old, user).await
}

/// Lifts the time limit of reviews if the stub has no delay, because then only a busy machine would reach it.
pub(crate) fn patient(stub: &Stub, mut settings: Settings) -> Settings {
    if stub.delay.is_zero() {
        settings.request_timeout = std::time::Duration::from_hours(1);
    }
    settings
}

/// The webhook with an in-memory API server.
pub(crate) struct TestWebhook {
    pub(crate) stub: Arc<Stub>,
    /// Whether the requests are dry runs.
    pub(crate) dry_run: bool,
    router: axum::Router,
}

impl TestWebhook {
    pub(crate) fn new(stub: Stub) -> Self {
        Self::with_caches(stub, Caches::default())
    }

    pub(crate) fn with_caches(mut stub: Stub, caches: Caches) -> Self {
        stub.log = Some(std::sync::Mutex::default());
        let stub = Arc::new(stub);
        let metrics = Metrics::register(&mut Registry::default());
        let settings = patient(&stub, Settings::new("ichor-system"));
        let state = WebhookState::new(settings, stub.clone(), stub.clone(), caches, metrics);
        let router = router(state);
        Self {
            stub,
            dry_run: false,
            router,
        }
    }

    /// Sends a request to both webhooks.
    pub(crate) async fn send(
        &self,
        operation: &str,
        object: &Value,
        old: &Value,
        user: &str,
    ) -> TestResponse {
        let mut object = object.clone();
        if operation != "DELETE" {
            let patched = self
                .send_review("mutate", operation, &object, old, user)
                .await;
            if patched["allowed"] == false {
                return self.response(&patched, object);
            }
            if let Some(patch) = patched["patch"].as_str() {
                let patch = base64::engine::general_purpose::STANDARD
                    .decode(patch)
                    .expect("base64");
                let patch: json_patch::Patch = serde_json::from_slice(&patch).expect("a patch");
                json_patch::patch(&mut object, &patch.0).expect("it applies");
                let again = self
                    .send_review("mutate", operation, &object, old, user)
                    .await;
                assert!(
                    again.get("patch").is_none(),
                    "running it again changes something"
                );
            }
        }
        self.validate(operation, object, old, user).await
    }

    /// Sends a request to the validating webhook only.
    pub(crate) async fn validate(
        &self,
        operation: &str,
        object: Value,
        old: &Value,
        user: &str,
    ) -> TestResponse {
        let answer = self
            .send_review("validate", operation, &object, old, user)
            .await;
        self.response(&answer, object)
    }

    fn response(&self, answer: &Value, object: Value) -> TestResponse {
        let warnings = answer["warnings"].as_array().cloned().unwrap_or_default();
        let texts = warnings
            .iter()
            .filter_map(|text| text.as_str().map(str::to_owned));
        let access_reviews = self.stub.access_reviews();
        TestResponse {
            allowed: answer["allowed"] == true,
            message: answer["status"]["message"]
                .as_str()
                .unwrap_or_default()
                .to_owned(),
            warnings: texts.collect(),
            object,
            audit: answer["auditAnnotations"].clone(),
            access_reviews: access_reviews
                .into_iter()
                .map(|review| review.what)
                .collect(),
        }
    }

    async fn send_review(
        &self,
        webhook: &str,
        operation: &str,
        object: &Value,
        old: &Value,
        user: &str,
    ) -> Value {
        let about = if object.is_null() { old } else { object };
        let kind = about["kind"].as_str().expect("a kind");
        let kind = KINDS.iter().find(|known| known.name == kind);
        let plural = kind.expect("a kind of Ichor").paths.resource;
        // When a collection is deleted, the request contains no name, only oldObject.
        let name = match operation {
            "DELETE" => json!(""),
            _ => about["metadata"]["name"].clone(),
        };
        let review = json!({
            "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
            "request": {
                "uid": "705ab4f5-6393-11e8-b7cc-42010a800002",
                "resource": {"group": "ichor.maesh.dev", "version": "v1alpha1", "resource": plural},
                "name": name, "namespace": about["metadata"]["namespace"],
                "operation": operation, "object": object, "oldObject": old,
                "userInfo": {"username": user, "uid": format!("uid-of-{user}")},
                "dryRun": self.dry_run,
            },
        });
        let request = Request::post(format!("/{webhook}/{plural}"))
            .header("content-type", "application/json")
            .body(Body::from(review.to_string()))
            .expect("a request");
        let answer = self.router.clone().oneshot(request).await;
        let body = answer.expect("an answer").into_body().collect().await;
        let mut answer: Value =
            serde_json::from_slice(&body.expect("a body").to_bytes()).expect("JSON");
        answer["response"].take()
    }
}
