//! Deletes ended requests when they have been kept long enough [keep-ended-requests].

use super::keys::Kind;
use super::store::Store;
use crate::runtime::clock;
use anyhow::Context as _;
use http::Request;
use http::header::DATE;
use k8s_openapi::jiff::Timestamp;
use k8s_openapi::jiff::fmt::rfc2822;
use kube::api::{DeleteParams, Preconditions};
use kube::client::Body;
use kube::{Api, Client, ResourceExt};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Minimum time between two checks of the ended requests.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time between two checks.
const MAX_INTERVAL: Duration = Duration::from_hours(1);

/// The ended requests of one kind.
pub struct History<K: Kind> {
    /// The requests in the store.
    pub store: Store<K>,
    /// Deletes requests.
    pub requests: Api<K>,
    /// Time for which an ended request is kept.
    pub kept: Duration,
    /// Whether a request ended at least that long ago.
    pub is_old: fn(&K, Timestamp, Duration) -> bool,
}

impl<K: Kind> History<K> {
    /// Deletes old requests until `stop`.
    ///
    /// # Errors
    /// Never. A failed deletion is retried.
    pub async fn keep(self, stop: CancellationToken) -> anyhow::Result<()> {
        let pause = interval(self.kept);
        let work = async {
            self.store.synced().await;
            loop {
                if let Err(error) = self.prune().await {
                    tracing::warn!(kind = K::NAME, error = %format!("{error:#}"), "ended requests could not be deleted; retrying");
                }
                tokio::time::sleep(pause).await;
            }
        };
        tokio::select! {
            () = stop.cancelled() => Ok(()),
            () = work => Ok(()),
        }
    }

    async fn prune(&self) -> anyhow::Result<()> {
        let is_old = |request: &K, now: Timestamp| (self.is_old)(request, now, self.kept);
        let mut old = self.store.all();
        let here = clock::now();
        old.retain(|request| request.is_complete() && is_old(request, here));
        if old.is_empty() {
            return Ok(());
        }
        // The clock of this process may be wrong by months.
        let now = api_server_time(self.requests.clone().into_client()).await?;
        for request in old {
            let name = request.name_any();
            if !is_old(&request, now) {
                tracing::warn!(kind = K::NAME, request = name, api_server = %now, %here, "an ended request is old only by the clock of this controller, so it is kept");
                continue;
            }
            // The store may not show yet that a tool has applied the request.
            let live = self.requests.get_opt(&name).await?;
            if live.is_none_or(|live| !is_old(&live, now)) {
                continue;
            }
            let exactly = DeleteParams::default().preconditions(Preconditions {
                uid: request.uid(),
                resource_version: request.resource_version(),
            });
            match self.requests.delete(&name, &exactly).await {
                Ok(_) => {}
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
                Err(error) => return Err(error).with_context(|| format!("{}/{name}", K::NAME)),
            }
        }
        Ok(())
    }
}

/// Returns the time between two checks.
fn interval(kept: Duration) -> Duration {
    (kept / 20).clamp(MIN_INTERVAL, MAX_INTERVAL)
}

/// Reads the current time of the API server from the `Date` header of a response.
async fn api_server_time(client: Client) -> anyhow::Result<Timestamp> {
    let request = Request::get("/version").body(Body::empty())?;
    let answer = client.send(request).await?;
    let date = answer.headers().get(DATE);
    let date = date.context("the response of the API server has no Date header")?;
    let date = rfc2822::parse(date.to_str()?).context("the time of the API server")?;
    Ok(date.timestamp())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kit::trim;
    use http::{Method, Response};
    use ichor_core::operations::is_old;
    use ichor_crds::TalosOperation;
    use serde_json::json;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// Returns a client for an API server that has only this object, and counts its deletions.
    fn client(object: &TalosOperation, deletions: &Arc<AtomicUsize>) -> Client {
        let (object, deletions) = (json!(object).to_string(), Arc::clone(deletions));
        let service = tower::service_fn(move |request: Request<Body>| {
            let is_deletion = request.method() == Method::DELETE;
            deletions.fetch_add(usize::from(is_deletion), Ordering::SeqCst);
            let answer = Response::builder().header(DATE, "Wed, 01 Jan 2025 00:00:00 GMT");
            std::future::ready(answer.body(Body::from(object.clone().into_bytes())))
        });
        Client::new(service, "ichor-system")
    }

    /// [keep-ended-requests]
    #[tokio::test]
    async fn a_request_that_a_tool_has_applied_is_kept() {
        for (manager, want) in [("ichor-cli", 1), ("argocd-controller", 0)] {
            let object = json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosOperation",
                "metadata": {"name": "a", "uid": "a", "generateName": "reboot-", "managedFields": [{"manager": manager}]},
                "spec": {"clusterRef": {"name": "prod"}, "kind": "reboot"},
                "status": {"phase": "Completed", "completedAt": "2024-01-01T00:00:00Z"},
            });
            let mut object: TalosOperation = serde_json::from_value(object).expect("an operation");
            let deletions = Arc::default();
            let client = client(&object, &deletions);
            trim(&mut object);
            let store = Store::new(Duration::from_mins(1));
            store.apply(object.into());
            let history = History {
                store,
                requests: Api::namespaced(client, "ichor-system"),
                kept: Duration::from_hours(24),
                is_old,
            };
            history.prune().await.expect("answers");
            assert_eq!(deletions.load(Ordering::SeqCst), want, "{manager}");
        }
    }

    #[test]
    fn ended_requests_are_checked_at_a_limited_rate() {
        for (history, want) in [(0, 1), (200, 10), (90 * 86_400, 3600)] {
            let history = Duration::from_secs(history);
            assert_eq!(interval(history), Duration::from_secs(want), "{history:?}");
        }
    }
}
