//! Finds the APIs of a cluster that are in use, and that a release of Kubernetes removes.

use super::{AccessRefused, Nodes};
use http_body_util::BodyExt as _;
use ichor_core::common::version::Minor;
use ichor_core::operations::steps::removed::{requested_api, stored_apis};
use kube::client::Body;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// Time limit for the metrics, which have many megabytes.
const TIMEOUT: Duration = Duration::from_mins(1);
/// Maximum length of a line of the metrics that is kept, and maximum number of APIs.
const LIMIT: usize = 1024;

impl Nodes {
    /// Lists those that have objects, or that a client has requested from the API server at the endpoint.
    pub async fn removed_apis(&self, release: Minor) -> Result<Vec<String>, AccessRefused> {
        let requested = tokio::time::timeout(TIMEOUT, self.requested_apis(release)).await;
        let mut found =
            requested.unwrap_or_else(|_| Err(self.unavailable("the metrics take too long")))?;
        for api in stored_apis(release) {
            let list: Option<Value> = self.at(&format!("/apis/{api}?limit=1")).await?;
            found.extend(list.and_then(|it| it["items"].get(0).map(|_| api.to_owned())));
        }
        Ok(found.into_iter().collect())
    }

    async fn requested_apis(&self, release: Minor) -> Result<BTreeSet<String>, AccessRefused> {
        let failed = |error: kube::Error| self.failed(&error);
        let mut request = http::Request::new(Body::empty());
        *request.uri_mut() = http::Uri::from_static("/metrics");
        let answer = self.client.send(request).await.map_err(failed)?;
        if !answer.status().is_success() {
            return Err(self.rejected(answer.status(), &[]));
        }
        let (mut body, mut line, mut found) = (answer.into_body(), Vec::new(), BTreeSet::new());
        while let Some(frame) = body.frame().await {
            let data = frame.map_err(failed)?.into_data().unwrap_or_default();
            for part in data.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(part);
                line.truncate(LIMIT);
                if part.ends_with(b"\n") {
                    let api = requested_api(&String::from_utf8_lossy(&line), release);
                    found.extend(api.filter(|_| found.len() < LIMIT));
                    line.clear();
                }
            }
        }
        Ok(found)
    }
}
