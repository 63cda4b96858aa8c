//! Runs admission for objects from files, without an API server. Each object passes through the
//! webhook's own routes, as if an administrator had sent it.

use crate::kinds::KINDS;
use crate::kinds::lazy_router;
use crate::ports::{
    Access, AccessQuestion, AccessReviewer, BundleLookup, LookupError, Page, References, Selector,
};
use crate::review::{API_VERSION, KIND};
use crate::{Metrics, Settings, WebhookState, ports::fixed};
use async_trait::async_trait;
use axum::Router;
use axum::body::{Body, to_bytes};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{Request, header};
use ichor_core::common::schema::Mistake;
use ichor_core::common::warning::{Warning, WarningKind};
use ichor_crds::GROUP;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Secret;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tower::ServiceExt as _;

/// The timeout for a review and its lookups. It can be long, because no API server waits for the
/// response.
const TIMEOUT: Duration = Duration::from_hours(1);

/// Runs admission against a fixed set of stored objects.
#[derive(Debug)]
pub struct DryRun(Router);

impl DryRun {
    /// Creates a dry run in which the `stored` objects exist. The Secrets that they refer to are
    /// assumed to exist and to be valid.
    pub fn new<'a>(mut settings: Settings, stored: impl IntoIterator<Item = &'a Value>) -> Self {
        let mut objects: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for object in stored {
            if let Some(kind) = KINDS.iter().find(|kind| object["kind"] == kind.name) {
                objects
                    .entry(kind.paths.resource)
                    .or_default()
                    .push(object.clone());
            }
        }
        settings.lookup_deadline = TIMEOUT;
        settings.request_timeout = TIMEOUT;
        let mut caches = fixed::caches(&objects);
        caches.block_verdicts = Some(Arc::default());
        let metrics = Metrics::register(&mut Registry::default());
        let api_server = Arc::new(FakeApiServer(objects));
        Self(lazy_router(WebhookState::new(
            settings,
            api_server.clone(),
            api_server,
            caches,
            metrics,
        )))
    }

    /// Reviews the creation of `object`, and sets its defaults. Returns the warnings, or the
    /// reasons for the denial.
    pub async fn create(&self, object: &mut Value) -> Result<Vec<String>, Vec<Mistake>> {
        self.admit(&Value::Null, object).await
    }

    /// Reviews a creation, an update or a deletion, and writes the defaults into `object`. Pass
    /// null as `old` for a creation, and null as `object` for a deletion. Returns the warnings if
    /// the request is allowed, and otherwise the reasons for the denial.
    pub async fn admit(
        &self,
        old: &Value,
        object: &mut Value,
    ) -> Result<Vec<String>, Vec<Mistake>> {
        let warnings = self.judge(old, object).await?;
        Ok(warnings.iter().map(Warning::to_string).collect())
    }

    /// Runs the mutating and then the validating webhook. [`Self::admit`] wraps this method and
    /// returns the warnings as text, whereas here each warning keeps its kind and its field.
    pub async fn judge(
        &self,
        old: &Value,
        object: &mut Value,
    ) -> Result<Vec<Warning>, Vec<Mistake>> {
        let unreadable = || vec![Mistake::new("", "admission cannot read this object")];
        let kind = KINDS
            .iter()
            .find(|kind| object["kind"] == kind.name || old["kind"] == kind.name);
        let paths = kind.ok_or_else(unreadable)?.paths;
        if !object.is_null()
            && let Some((mutated, _)) = self
                .post_review(paths.mutate, paths.resource, old, object)
                .await
            && let Some(patch) = decode_patch(&mutated)
        {
            json_patch::patch(object, &patch).map_err(|_| unreadable())?;
        }
        let (response, mut warnings) = self
            .post_review(paths.validate, paths.resource, old, object)
            .await
            .ok_or_else(unreadable)?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        if response["allowed"] == true {
            // Files may still contain variables, which a tool such as Flux replaces later.
            warnings.retain(|warning| warning.kind != WarningKind::Variable);
            return Ok(warnings);
        }
        let status = &response["status"];
        // A denial without field errors has its message in the status itself.
        let causes = status["details"]["causes"]
            .as_array()
            .map_or(std::slice::from_ref(status), Vec::as_slice);
        Err(causes
            .iter()
            .map(|cause| Mistake::new(text(&cause["field"]), text(&cause["message"])))
            .collect())
    }

    /// Sends an AdmissionReview to `path`. Returns the review's `response`, and its warnings.
    async fn post_review(
        &self,
        path: &str,
        resource: &str,
        old: &Value,
        object: &Value,
    ) -> Option<(Value, Vec<Warning>)> {
        let (operation, metadata) = match (old, object) {
            (Value::Null, _) => ("CREATE", &object["metadata"]),
            (_, Value::Null) => ("DELETE", &old["metadata"]),
            _ => ("UPDATE", &object["metadata"]),
        };
        let review = json!({
            "apiVersion": API_VERSION,
            "kind": KIND,
            "request": {
                "uid": "00000000-0000-4000-8000-000000000000",
                "resource": {"group": GROUP, "resource": resource},
                "name": metadata["name"].as_str().unwrap_or_default(),
                "namespace": metadata["namespace"],
                "operation": operation,
                "dryRun": true,
                "userInfo": {"username": "administrator"},
                "object": object,
                "oldObject": old,
            },
        });
        let request = Request::post(path)
            .header(header::CONTENT_TYPE, "application/json")
            .body(Body::from(review.to_string()))
            .ok()?;
        let mut response = self.0.clone().oneshot(request).await.ok()?;
        let warnings = response.extensions_mut().remove().unwrap_or_default();
        let body = to_bytes(response.into_body(), usize::MAX).await.ok()?;
        let mut reviewed: Value = serde_json::from_slice(&body).ok()?;
        Some((reviewed["response"].take(), warnings))
    }
}

/// Decodes the JSON patch in the response of a mutating webhook.
fn decode_patch(response: &Value) -> Option<json_patch::Patch> {
    let bytes = STANDARD.decode(response["patch"].as_str()?).ok()?;
    serde_json::from_slice(&bytes).ok()
}

/// Stands in for the API server. It has the stored objects by resource, and allows every access.
struct FakeApiServer(BTreeMap<&'static str, Vec<Value>>);

#[async_trait]
impl AccessReviewer for FakeApiServer {
    async fn review(&self, _: AccessQuestion<'_>) -> Result<Access, LookupError> {
        Ok(Access::Allowed)
    }
}

#[async_trait]
impl References for FakeApiServer {
    async fn list(
        &self,
        _: &str,
        resource: &str,
        selector: &Selector,
        limit: u32,
        from: Option<&str>,
    ) -> Result<Page, LookupError> {
        fixed::page(self.0.get(resource), selector, limit, from)
    }

    async fn secret_type(&self, _: &str, _: &str) -> Result<Option<String>, LookupError> {
        Ok(Some("Opaque".to_owned()))
    }

    async fn bundle(&self, _: &str, name: &str) -> Result<BundleLookup, LookupError> {
        let cluster_id = name.to_owned();
        Ok(BundleLookup::Sound { cluster_id })
    }

    async fn secret(&self, _: &str, _: &str) -> Result<Option<Secret>, LookupError> {
        Ok(None)
    }

    async fn lease(&self, _: &str, _: &str) -> Result<Option<Lease>, LookupError> {
        Ok(None)
    }

    async fn node_system_uuid(&self, _: &str) -> Result<Option<String>, LookupError> {
        Ok(None)
    }

    async fn is_terminating(&self, _: &str) -> Result<bool, LookupError> {
        Ok(false)
    }
}
