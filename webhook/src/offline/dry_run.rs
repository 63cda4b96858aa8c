//! Reviews objects from files, without an API server. They pass the same routes as a request of an administrator.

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
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tower::ServiceExt as _;

/// No API server waits for the answer.
const PATIENCE: Duration = Duration::from_hours(1);

/// Admission among fixed objects.
#[derive(Debug)]
pub struct DryRun(Router);

impl DryRun {
    /// Takes the objects that count as stored. The Secrets that they name are assumed to be right.
    pub fn new<'a>(mut settings: Settings, stored: impl IntoIterator<Item = &'a Value>) -> Self {
        let mut objects: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for object in stored {
            if let Some(kind) = KINDS.iter().find(|it| object["kind"] == it.name) {
                objects
                    .entry(kind.paths.resource)
                    .or_default()
                    .push(object.clone());
            }
        }
        (settings.lookup_deadline, settings.request_timeout) = (PATIENCE, PATIENCE);
        let (caches, metrics) = (
            fixed::caches(&objects),
            Metrics::register(&mut Registry::default()),
        );
        let stored = Arc::new(Stored(objects));
        Self(lazy_router(WebhookState::new(
            settings,
            stored.clone(),
            stored,
            caches,
            metrics,
        )))
    }

    /// Sets the defaults of a new object. Returns the warnings about it, or why it is denied.
    pub async fn create(&self, object: &mut Value) -> Result<Vec<String>, Vec<Mistake>> {
        self.admit(&Value::Null, object).await
    }

    /// Does the same for any request. `old` is null for a creation, and `object` is null for a deletion.
    pub async fn admit(
        &self,
        old: &Value,
        object: &mut Value,
    ) -> Result<Vec<String>, Vec<Mistake>> {
        let warnings = self.judge(old, object).await?;
        Ok(warnings.iter().map(Warning::to_string).collect())
    }

    /// Like [`Self::admit`], with the kind and the field of each warning.
    pub async fn judge(
        &self,
        old: &Value,
        object: &mut Value,
    ) -> Result<Vec<Warning>, Vec<Mistake>> {
        let unanswered = || vec![Mistake::new("", "admission cannot read this object")];
        let kind = KINDS
            .iter()
            .find(|it| object["kind"] == it.name || old["kind"] == it.name);
        let paths = kind.ok_or_else(unanswered)?.paths;
        if !object.is_null()
            && let Some((mutated, _)) = self.review(paths.mutate, paths.resource, old, object).await
            && let Some(patch) = patch(&mutated)
        {
            json_patch::patch(object, &patch).map_err(|_| unanswered())?;
        }
        let answer = self
            .review(paths.validate, paths.resource, old, object)
            .await;
        let (answer, mut warnings) = answer.ok_or_else(unanswered)?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        if answer["allowed"] == true {
            warnings.retain(|warning| warning.kind != WarningKind::Variable);
            return Ok(warnings);
        }
        let status = &answer["status"];
        let causes = status["details"]["causes"].as_array();
        let causes = causes
            .map_or(std::slice::from_ref(status), Vec::as_slice)
            .iter();
        Err(causes
            .map(|it| Mistake::new(text(&it["field"]), text(&it["message"])))
            .collect())
    }

    async fn review(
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
        let review = json!({"apiVersion": API_VERSION, "kind": KIND, "request": {
            "uid": "00000000-0000-4000-8000-000000000000", "resource": {"group": GROUP, "resource": resource},
            "name": metadata["name"].as_str().unwrap_or_default(), "namespace": metadata["namespace"],
            "operation": operation, "dryRun": true, "userInfo": {"username": "administrator"}, "object": object, "oldObject": old,
        }});
        let request = Request::post(path).header(header::CONTENT_TYPE, "application/json");
        let request = request.body(Body::from(review.to_string())).ok()?;
        let mut response = self.0.clone().oneshot(request).await.ok()?;
        let warnings = response.extensions_mut().remove().unwrap_or_default();
        let body = to_bytes(response.into_body(), usize::MAX).await.ok()?;
        Some((
            serde_json::from_slice::<Value>(&body).ok()?["response"].take(),
            warnings,
        ))
    }
}

fn patch(answer: &Value) -> Option<json_patch::Patch> {
    serde_json::from_slice(&STANDARD.decode(answer["patch"].as_str()?).ok()?).ok()
}

/// The objects by resource.
struct Stored(BTreeMap<&'static str, Vec<Value>>);

#[async_trait]
impl AccessReviewer for Stored {
    async fn review(&self, _: AccessQuestion<'_>) -> Result<Access, LookupError> {
        Ok(Access::Allowed)
    }
}

#[async_trait]
impl References for Stored {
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

    async fn node_system_uuid(&self, _: &str) -> Result<Option<String>, LookupError> {
        Ok(None)
    }

    async fn is_terminating(&self, _: &str) -> Result<bool, LookupError> {
        Ok(false)
    }
}
