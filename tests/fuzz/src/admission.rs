//! Tests the decoder of reviews, and the rules of admission.

use crate::world;
use axum::Router;
use axum::body::Body;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{Request, StatusCode, header};
use http_body_util::BodyExt;
use ichor_webhook::resources;
use serde_json::{Value, json};
use std::sync::OnceLock;
use tokio::runtime::{Builder, Runtime};
use tower::ServiceExt;

const UID: &str = "705ab4f5-6393-11e8-b7cc-42010a800002";

/// The input is the body of a request to every webhook. The answer must be an HTTP error, or a review with the UID of
/// the request.
pub fn review(data: &[u8]) {
    for resource in resources() {
        for kind in ["validate", "mutate"] {
            let path = format!("/{kind}/{resource}");
            let (code, body) = post(&world::all()[0].router, &path, data.to_vec());
            assert_ne!(code, StatusCode::INTERNAL_SERVER_ERROR, "a rule panicked");
            if code == StatusCode::OK {
                // The webhook skips fields that it does not need, and they may contain invalid UTF-8.
                let sent = String::from_utf8_lossy(data);
                let Ok(sent) = serde_json::from_str::<Value>(&sent) else {
                    continue;
                };
                let answer = response(&body);
                assert_eq!(
                    answer["uid"], sent["request"]["uid"],
                    "an answer to another request"
                );
            }
        }
    }
}

/// The input is an object in a valid review. The first byte selects the resource, and the second one the operation and
/// the API server. The rest is the new object and, after a zero byte, the stored one.
pub fn judge(data: &[u8]) {
    let [resource, operation, texts @ ..] = data else {
        return;
    };
    let all: Vec<&str> = resources().collect();
    let resource = all[usize::from(*resource) % all.len()];
    let mut texts = texts.splitn(2, |byte| *byte == 0);
    let mut object = || -> Value {
        let text = texts.next().unwrap_or_default();
        let mut object: Value = serde_json::from_slice(text).unwrap_or_default();
        // The API server never sends an object without metadata.
        if !object["metadata"].is_object() {
            object = json!({"metadata": {}, "spec": object});
        }
        object
    };
    let (object, old) = (object(), object());
    let worlds = world::all();
    let judges = &worlds[usize::from(*operation) / 3 % worlds.len()];
    let operation = ["CREATE", "UPDATE", "DELETE"][usize::from(*operation) % 3];
    let (object, old) = match operation {
        "CREATE" => (object, Value::Null),
        "UPDATE" => (object, old),
        _ => (Value::Null, object),
    };
    let frame = |object: &Value| frame(resource, operation, object, &old);
    let answer = asked(&judges.router, "validate", resource, &frame(&object));
    // A request that is denied with every permission must not be allowed with fewer permissions or failed lookups.
    if answer["allowed"] == true && !judges.is_permissive() {
        let permissive = &worlds[judges.permissive];
        let answer = asked(&permissive.router, "validate", resource, &frame(&object));
        assert_eq!(answer["allowed"], true, "less rights allow more: {answer}");
    }
    let answer = asked(&judges.router, "mutate", resource, &frame(&object));
    let Some(patch) = answer.get("patch").and_then(Value::as_str) else {
        return;
    };
    // Mutating an object again changes nothing [reapply-changes-nothing].
    let patch = STANDARD.decode(patch).expect("the patch is base64");
    let patch: json_patch::Patch = serde_json::from_slice(&patch).expect("the patch is RFC 6902");
    let mut mutated = object.clone();
    json_patch::patch(&mut mutated, &patch).expect("the patch fits the object");
    let again = asked(&judges.router, "mutate", resource, &frame(&mutated));
    assert!(
        again.get("patch").is_none(),
        "a second mutation changes something: {again}"
    );
}

fn asked(router: &Router, webhook: &str, resource: &str, frame: &Value) -> Value {
    let (code, body) = post(
        router,
        &format!("/{webhook}/{resource}"),
        frame.to_string().into_bytes(),
    );
    assert_eq!(
        code,
        StatusCode::OK,
        "a sound frame is answered: {}",
        String::from_utf8_lossy(&body)
    );
    let answer = response(&body);
    assert_eq!(answer["uid"], UID);
    answer
}

fn frame(resource: &str, operation: &str, object: &Value, old: &Value) -> Value {
    let resource = json!({"group": "ichor.maesh.dev", "version": "v1alpha1", "resource": resource});
    json!({
        "apiVersion": "admission.k8s.io/v1",
        "kind": "AdmissionReview",
        "request": {
            "uid": UID, "resource": resource, "operation": operation,
            "name": "any", "namespace": "ichor-system", "dryRun": false,
            "userInfo": {"username": "alice", "groups": ["system:authenticated"]},
            "object": object, "oldObject": old,
        },
    })
}

fn response(body: &[u8]) -> Value {
    let review: Value = serde_json::from_slice(body).expect("an answer is JSON");
    assert_eq!(review["apiVersion"], "admission.k8s.io/v1");
    review["response"].clone()
}

/// Sends a body to the router without a socket.
fn post(router: &Router, path: &str, body: Vec<u8>) -> (StatusCode, Vec<u8>) {
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    let runtime = RUNTIME.get_or_init(|| {
        let mut builder = Builder::new_current_thread();
        builder.enable_all().build().expect("a runtime")
    });
    let request = Request::post(path)
        .header(header::CONTENT_TYPE, "application/json")
        .body(Body::from(body))
        .expect("a request");
    runtime.block_on(async {
        let response = router.clone().oneshot(request).await.expect("an answer");
        let (parts, body) = response.into_parts();
        let body = body.collect().await.expect("a body").to_bytes();
        (parts.status, body.to_vec())
    })
}
