//! Requests to the API server of a cluster. It is not trusted: it may answer without end, or with data that needs many times its size in
//! memory.

use super::endpoint;
use super::{AccessRefused, NODES, Nodes, OwnNode, TIMEOUT};
use crate::runtime::fence::Fence;
use http::StatusCode;
use http_body_util::{BodyExt as _, Limited};
use ichor_core::common::text::remote;
use ichor_crds::text::bounded;
use kube::api::{Patch, PatchParams};
use kube::client::Body;
use kube::core::Request;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Semaphore;

/// Maximum length of an error of another cluster's API server in the log.
const ERROR_MAX: usize = 1024;
/// Maximum size of a response. The annotations of a Node take at most 256 KiB, its images and fields less.
const BODY_MAX: usize = 1 << 20;
/// Maximum size of a response that is read without a slot.
const SMALL: usize = 64 << 10;
/// Limits the number of large responses that are read at the same time.
static SLOTS: Semaphore = Semaphore::const_new(16);
/// Maximum number of elements in a response. Each may need a hundred bytes of memory, however short it is.
const ELEMENTS_MAX: usize = 1 << 15;

/// A request, or why it could not be built.
type Built = Result<http::Request<Vec<u8>>, kube::core::request::Error>;

impl Nodes {
    /// Sets fields of a Node by server-side apply. Fields that `manager` applied before and does not apply now are removed, unless another
    /// client has set them, too.
    pub(super) async fn apply(
        &self,
        manager: &str,
        node: &OwnNode,
        mut fields: Value,
    ) -> Result<(), AccessRefused> {
        fields["apiVersion"] = "v1".into();
        fields["kind"] = "Node".into();
        fields["metadata"]["name"] = node.name.as_str().into();
        // Without the UID, a Node that was deleted would be created again.
        fields["metadata"]["uid"] = node.uid.as_str().into();
        let how = PatchParams::apply(manager).force();
        let request = Request::new(NODES).patch(&node.name, &how, &Patch::Apply(fields));
        self.change(request).await
    }

    /// Sends a request that changes something, and fails if the API server rejects it.
    pub(super) async fn change(&self, request: Built) -> Result<(), AccessRefused> {
        match self.write(request).await? {
            (status, _) if status.is_success() => Ok(()),
            (status, body) => Err(self.rejected(status, &body)),
        }
    }

    /// Sends a request that changes something, if this process holds the leases [fenced-by-lease].
    pub(super) async fn write(
        &self,
        request: Built,
    ) -> Result<(StatusCode, Vec<u8>), AccessRefused> {
        let is_held = |lease: &Fence| lease.deadline().is_ok();
        if self.leases.is_empty() || !self.leases.iter().all(is_held) {
            return Err(self.unavailable("this process does not hold the lease"));
        }
        self.send(request).await
    }

    /// Reads what is at a path; `None` if there is nothing.
    pub(super) async fn at<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<Option<T>, AccessRefused> {
        let request = http::Request::get(path).body(Vec::new());
        match self
            .send(request.map_err(kube::core::request::Error::BuildRequest))
            .await?
        {
            (StatusCode::OK, body) => self.parse(&body).map(Some),
            (StatusCode::NOT_FOUND, _) => Ok(None),
            (status, body) => Err(self.rejected(status, &body)),
        }
    }

    /// Sends a request and reads the whole response within the time limit.
    pub(super) async fn send(
        &self,
        request: Built,
    ) -> Result<(StatusCode, Vec<u8>), AccessRefused> {
        let request = request.map_err(|_| self.unavailable("a name is not valid"))?;
        let call = async {
            let answer = self.client.send(request.map(Body::from)).await?;
            let status = answer.status();
            Ok::<_, kube::Error>((status, collect(answer.into_body()).await?))
        };
        match tokio::time::timeout(TIMEOUT, call).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) if endpoint::is_local(&error) => {
                Err(AccessRefused::Endpoint(self.cluster.clone()))
            }
            Ok(Err(error)) if endpoint::is_too_large(&error) => {
                Err(AccessRefused::TooLarge(self.cluster.clone()))
            }
            Ok(Err(error)) => Err(self.failed(&error)),
            Err(_) => Err(self.unavailable(ichor_core::common::text::NO_RESPONSE)),
        }
    }

    /// Parses a response.
    pub(super) fn parse<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T, AccessRefused> {
        let mut elements = body.split(|byte| *byte == b',');
        if elements.nth(ELEMENTS_MAX).is_some() {
            return Err(AccessRefused::TooLarge(self.cluster.clone()));
        }
        serde_json::from_slice(body).map_err(|_| self.unavailable("an unexpected object"))
    }

    /// Returns the error for a response that reports a failure.
    pub(super) fn rejected(&self, status: StatusCode, body: &[u8]) -> AccessRefused {
        AccessRefused::Rejected {
            cluster: self.cluster.clone(),
            why: self.reason(status, body),
        }
    }

    /// Returns the status of a response with the message of the API server, whose certificate was verified [never-show-secrets].
    pub(super) fn reason(&self, status: StatusCode, body: &[u8]) -> String {
        #[derive(Deserialize)]
        struct Failure {
            message: String,
        }

        let code = status.as_u16();
        match self.parse::<Failure>(body) {
            Ok(failure) => format!("HTTP status {code}: {}", remote(&failure.message)),
            Err(_) => format!("HTTP status {code}"),
        }
    }

    /// Logs why a request got no response. The peer may not be verified, so only the kind of the error appears in a status.
    pub(super) fn failed(&self, error: &kube::Error) -> AccessRefused {
        let text = bounded(&error.to_string(), ERROR_MAX);
        tracing::info!(cluster = %self.cluster, error = text, "a request to a Kubernetes API failed");
        self.unavailable(match endpoint::cause(error) {
            endpoint::TIMED_OUT => ichor_core::common::text::NO_RESPONSE,
            cause => cause,
        })
    }

    /// Returns the error for a request without a usable response.
    pub(super) fn unavailable(&self, cause: &'static str) -> AccessRefused {
        let url = self.url.clone();
        AccessRefused::Unavailable(self.cluster.clone(), super::Failure { url, cause })
    }
}

async fn collect(body: Body) -> Result<Vec<u8>, kube::Error> {
    let mut body = Limited::new(body, BODY_MAX);
    let (mut read, mut slot) = (Vec::new(), None);
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.map_err(kube::Error::Service)?.into_data() else {
            continue;
        };
        if slot.is_none() && read.len() + data.len() > SMALL {
            // The semaphore is never closed.
            slot = SLOTS.acquire().await.ok();
        }
        read.extend_from_slice(&data);
    }
    Ok(read)
}
