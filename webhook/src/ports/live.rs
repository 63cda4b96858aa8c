//! Implements the ports with live reads from the API server.

use crate::ports::{
    Access, AccessQuestion, AccessReviewer, BundleLookup, LookupError, Page, References, Selector,
};
use async_trait::async_trait;
use ichor_certs::SecretsBundle;
use ichor_certs::bundle::{self, ValueError};
use ichor_crds::{BUNDLE_KEY, GROUP, VERSION};
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec, SubjectAccessReviewStatus,
};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Namespace, Node, Secret};
use kube::api::{Api, GetParams, ListParams, PostParams, Request};
use kube::{Client, Error};
use serde::Deserialize;
use serde_json::value::RawValue;
use zeroize::Zeroizing;

/// The API server that Ichor runs in.
#[derive(Clone)]
pub struct LiveCluster {
    client: Client,
}

impl LiveCluster {
    /// Uses `client`, with the permissions of the controller's account.
    pub fn new(client: Client) -> Self {
        Self { client }
    }
}

impl std::fmt::Debug for LiveCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LiveCluster").finish_non_exhaustive()
    }
}

#[async_trait]
impl AccessReviewer for LiveCluster {
    async fn review(&self, question: AccessQuestion<'_>) -> Result<Access, LookupError> {
        let body =
            serde_json::to_vec(&access_review(question)).map_err(|_| LookupError::Unreachable)?;
        let request = Request::new("/apis/authorization.k8s.io/v1/subjectaccessreviews")
            .create(&PostParams::default(), body)
            .map_err(|_| LookupError::Unreachable)?;
        let response = self.client.request::<StatusOfReview>(request).await;
        let status = response
            .map_err(|e| failure("subjectaccessreview", &e))?
            .status;
        let status = status.ok_or(LookupError::Unreachable)?;
        if let Some(error) = status.evaluation_error {
            // The decision is still valid: for example, a role in another binding may be missing.
            tracing::info!(%error, "the access review reports an evaluation error");
        }
        Ok(if status.allowed {
            Access::Allowed
        } else {
            Access::Denied
        })
    }
}

/// Builds the review from all attributes of the caller [check-the-whole-caller].
fn access_review(question: AccessQuestion<'_>) -> SubjectAccessReview {
    let user = question.user;
    SubjectAccessReview {
        spec: SubjectAccessReviewSpec {
            user: user.username.clone(),
            uid: user.uid.clone(),
            groups: user.groups.clone(),
            extra: user.extra.clone(),
            resource_attributes: Some(ResourceAttributes {
                verb: Some(question.verb.to_owned()),
                group: Some(question.group.to_owned()),
                resource: Some(question.resource.to_owned()),
                namespace: Some(question.namespace.to_owned()),
                name: Some(question.name.to_owned()).filter(|name| !name.is_empty()),
                ..ResourceAttributes::default()
            }),
            ..SubjectAccessReviewSpec::default()
        },
        ..SubjectAccessReview::default()
    }
}

/// The status of an access review. The rest of the response repeats the request, and is not decoded.
#[derive(Deserialize)]
struct StatusOfReview {
    status: Option<SubjectAccessReviewStatus>,
}

/// The type of a Secret. Its data is not decoded.
#[derive(Deserialize)]
struct TypeOfSecret {
    #[serde(rename = "type", default)]
    kind: String,
}

/// A page of a list as the API server returns it.
#[derive(Deserialize)]
struct List {
    #[serde(default)]
    metadata: ListMeta,
    #[serde(default)]
    items: Vec<Box<RawValue>>,
}

#[derive(Default, Deserialize)]
struct ListMeta {
    #[serde(rename = "continue", default)]
    next: String,
}

impl LiveCluster {
    /// Reads the file with the secrets bundle from a Secret, or returns what is missing.
    async fn bundle_text(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<Result<Zeroizing<Vec<u8>>, BundleLookup>, LookupError> {
        let api: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        let found = api.get_opt(name).await.map_err(|e| failure("secret", &e))?;
        let Some(secret) = found else {
            return Ok(Err(BundleLookup::NoSecret));
        };
        // All values are zeroed when they are dropped.
        let data = secret.data.unwrap_or_default().into_iter();
        let mut data = data.map(|(key, value)| (key, Zeroizing::new(value.0)));
        let text = data.find_map(|(key, text)| (key == BUNDLE_KEY).then_some(text));
        Ok(text.ok_or(BundleLookup::NoKey))
    }
}

/// The controller checks repeatedly whether the CA is valid now.
fn validate_bundle(text: &[u8]) -> BundleLookup {
    match SecretsBundle::validate(text) {
        Ok(cluster_id) => BundleLookup::Sound { cluster_id },
        Err(defect) => BundleLookup::Defect(defect),
    }
}

#[async_trait]
impl References for LiveCluster {
    async fn list(
        &self,
        namespace: &str,
        resource: &str,
        selector: &Selector,
        limit: u32,
        from: Option<&str>,
    ) -> Result<Page, LookupError> {
        let path = format!("/apis/{GROUP}/{VERSION}/namespaces/{namespace}/{resource}");
        let mut params = ListParams::default().limit(limit);
        if let Selector::Field(field, value) = selector {
            params = params.fields(&format!("{field}={}", escaped(value)));
        }
        params.continue_token = from.map(ToOwned::to_owned);
        let request = Request::new(path)
            .list(&params)
            .map_err(|_| LookupError::Unreachable)?;
        let answer = self.client.request::<List>(request).await;
        let List { metadata, items } = answer.map_err(|e| failure(resource, &e))?;
        Ok(Page {
            items,
            next: Some(metadata.next).filter(|next| !next.is_empty()),
        })
    }

    async fn secret_type(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<Option<String>, LookupError> {
        let request = Request::new(format!("/api/v1/namespaces/{namespace}/secrets"))
            .get(name, &GetParams::default())
            .map_err(|_| LookupError::Unreachable)?;
        match self.client.request::<TypeOfSecret>(request).await {
            Ok(secret) => Ok(Some(secret.kind)),
            Err(Error::Api(status)) if status.code == 404 => Ok(None),
            Err(error) => Err(failure("secret", &error)),
        }
    }

    async fn bundle(&self, namespace: &str, name: &str) -> Result<BundleLookup, LookupError> {
        let text = self.bundle_text(namespace, name).await?;
        Ok(text.map_or_else(|missing| missing, |text| validate_bundle(&text)))
    }

    async fn bundle_defect(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<Option<ValueError>, LookupError> {
        Ok(self.bundle_with_defect(namespace, name).await?.1)
    }

    async fn bundle_with_defect(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<(BundleLookup, Option<ValueError>), LookupError> {
        Ok(match self.bundle_text(namespace, name).await? {
            Ok(text) => (validate_bundle(&text), bundle::check_values(&text).err()),
            Err(missing) => (missing, None),
        })
    }

    async fn secret(&self, namespace: &str, name: &str) -> Result<Option<Secret>, LookupError> {
        let api: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        api.get_opt(name).await.map_err(|e| failure("secret", &e))
    }

    async fn lease(&self, namespace: &str, name: &str) -> Result<Option<Lease>, LookupError> {
        let api: Api<Lease> = Api::namespaced(self.client.clone(), namespace);
        let found = api.get_opt(name).await;
        found.map_err(|error| failure("lease", &error))
    }

    async fn node_system_uuid(&self, name: &str) -> Result<Option<String>, LookupError> {
        let api: Api<Node> = Api::all(self.client.clone());
        let found = api.get_opt(name).await.map_err(|e| failure("node", &e))?;
        let info = found.and_then(|node| node.status?.node_info);
        Ok(info.map(|info| info.system_uuid))
    }

    async fn is_terminating(&self, namespace: &str) -> Result<bool, LookupError> {
        let api: Api<Namespace> = Api::all(self.client.clone());
        let found = api.get_metadata_opt(namespace).await;
        let found = found.map_err(|e| failure("namespace", &e))?;
        // The namespace no longer exists, so there is nothing to protect.
        Ok(found.is_none_or(|namespace| namespace.metadata.deletion_timestamp.is_some()))
    }
}

/// Escapes a value for a field selector.
fn escaped(value: &str) -> String {
    let mut text = String::with_capacity(value.len());
    for sign in value.chars() {
        if matches!(sign, '\\' | ',' | '=') {
            text.push('\\');
        }
        text.push(sign);
    }
    text
}

/// Logs a failed call, and returns only what the caller may see.
fn failure(of: &str, error: &Error) -> LookupError {
    tracing::warn!(%error, of, "a lookup for admission failed");
    match error {
        Error::Api(status) => LookupError::Refused(format!("{} ({})", status.reason, status.code)),
        _ => LookupError::Unreachable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::{Request as HttpRequest, Response, StatusCode};
    use kube::client::Body;
    use serde_json::{Value, json};
    use std::convert::Infallible;

    /// An API server that gives the same response to every request, as only a broken one does.
    fn broken(code: StatusCode, body: Value) -> LiveCluster {
        let service = tower::service_fn(move |_: HttpRequest<Body>| {
            let body = Body::from(body.to_string().into_bytes());
            let answer = Response::builder().status(code).body(body);
            async move { Ok::<_, Infallible>(answer.expect("an answer")) }
        });
        LiveCluster::new(Client::new(service, "default"))
    }

    /// The errors of all lookups.
    async fn errors(cluster: &LiveCluster) -> Vec<Option<LookupError>> {
        let user = k8s_openapi::api::authentication::v1::UserInfo::default();
        let question = AccessQuestion {
            user: &user,
            verb: "get",
            group: "",
            resource: "secrets",
            namespace: "n",
            name: "pasted",
        };
        vec![
            cluster.review(question).await.err(),
            cluster
                .list("n", "talosclusters", &Selector::All, 1, None)
                .await
                .err(),
            cluster.secret_type("n", "pasted").await.err(),
            cluster.bundle("n", "bundle").await.err(),
            cluster.lease("n", "record").await.err(),
            cluster.node_system_uuid("worker-7").await.err(),
            cluster.is_terminating("n").await.err(),
        ]
    }

    #[tokio::test]
    async fn a_failure_shows_only_its_reason() {
        let body = json!({"kind": "Status", "status": "Failure", "code": 500,
            "reason": "InternalError", "message": "with words that are for the log"});
        let cluster = broken(StatusCode::INTERNAL_SERVER_ERROR, body);
        for error in errors(&cluster).await {
            let refused = LookupError::Refused("InternalError (500)".to_owned());
            assert_eq!(error, Some(refused));
        }
    }

    #[tokio::test]
    async fn an_invalid_answer_is_an_error() {
        for error in errors(&broken(StatusCode::OK, json!("?"))).await {
            assert_eq!(error, Some(LookupError::Unreachable));
        }
    }

    #[test]
    fn a_value_cannot_change_its_selector() {
        for (value, want) in [
            ("worker-7", "worker-7"),
            ("a,metadata.name!=b", "a\\,metadata.name!\\=b"),
            ("a\\", "a\\\\"),
        ] {
            assert_eq!(escaped(value), want);
        }
    }
}
