//! Finds the APIs of a cluster that are in use, and that a release of Kubernetes removes.

use super::{AccessRefused, Nodes};
use http_body_util::BodyExt as _;
use ichor_core::common::version::Minor;
use ichor_core::operations::steps::removed::{requested_api, stored_apis};
use kube::client::Body;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// Time limit for reading the API server's metrics, which can have many megabytes.
const METRICS_TIMEOUT: Duration = Duration::from_mins(1);
/// Maximum number of bytes that are kept of each line of the metrics.
const LINE_BYTES_MAX: usize = 1024;
/// Maximum number of APIs that are collected from the metrics.
const APIS_MAX: usize = 1024;

impl Nodes {
    /// Lists the APIs that `release` removes and that are still in use. An API is in use if it has
    /// objects, or if a client has requested it from the API server that responds at the endpoint.
    pub(crate) async fn removed_apis(&self, release: Minor) -> Result<Vec<String>, AccessRefused> {
        let requested = tokio::time::timeout(METRICS_TIMEOUT, self.requested_apis(release)).await;
        let mut found =
            requested.unwrap_or_else(|_| Err(self.unavailable("the metrics take too long")))?;
        for api in stored_apis(release) {
            let list: Option<Value> = self.at(&format!("/apis/{api}?limit=1")).await?;
            if list.is_some_and(|list| list["items"].get(0).is_some()) {
                found.insert(api.to_owned());
            }
        }
        Ok(found.into_iter().collect())
    }

    /// Reads from the API server's metrics which of the removed APIs clients have requested.
    async fn requested_apis(&self, release: Minor) -> Result<BTreeSet<String>, AccessRefused> {
        let failed = |error: kube::Error| self.failed(&error);
        let mut request = http::Request::new(Body::empty());
        *request.uri_mut() = http::Uri::from_static("/metrics");
        let response = self.client.send(request).await.map_err(failed)?;
        if !response.status().is_success() {
            return Err(self.rejected(response.status(), &[]));
        }
        let mut body = response.into_body();
        let mut line = Vec::new();
        let mut found = BTreeSet::new();
        while let Some(frame) = body.frame().await {
            let data = frame.map_err(failed)?.into_data().unwrap_or_default();
            for part in data.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(part);
                line.truncate(LINE_BYTES_MAX);
                if part.ends_with(b"\n") {
                    let api = requested_api(&String::from_utf8_lossy(&line), release);
                    if found.len() < APIS_MAX {
                        found.extend(api);
                    }
                    line.clear();
                }
            }
        }
        Ok(found)
    }
}
