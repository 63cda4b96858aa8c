//! Sends requests to the API server with the credentials of the web UI's user.

use crate::actions::api::creation::{Answer, Caller};
use crate::runtime::api_server;
use http::header::AUTHORIZATION;
use http::{HeaderValue, Request};
use kube::Client;
use kube::client::Body;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

/// The user of one call.
pub struct User {
    pub client: Client,
    /// The `Authorization` header with the token. `None` means that the kubeconfig is used.
    pub authorization: Option<HeaderValue>,
    warnings: Arc<Mutex<BTreeSet<String>>>,
}

impl User {
    /// Creates a user whose client shares the connections of `client`. It adds `authorization` to
    /// each request, and collects the warnings of each response.
    pub fn new(client: &Client, authorization: Option<HeaderValue>) -> Self {
        let warnings = Arc::new(Mutex::new(BTreeSet::new()));
        let shared = client.clone();
        let token = authorization.clone();
        let collected = Arc::clone(&warnings);
        let service = tower::service_fn(move |mut request: Request<Body>| {
            request
                .headers_mut()
                .extend(token.clone().map(|token| (AUTHORIZATION, token)));
            let shared = shared.clone();
            let collected = Arc::clone(&collected);
            async move {
                let response = shared.send(request).await?;
                collected
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .extend(api_server::warnings(response.headers()));
                Ok::<_, kube::Error>(response)
            }
        });
        Self {
            client: Client::new(service, client.default_namespace()),
            authorization,
            warnings,
        }
    }

    /// Returns the admission warnings from this user's requests so far.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .iter()
            .cloned()
            .collect()
    }
}

/// A caller that always waits for the response of the API server.
///
/// Closing a tab drops the future of its call. A workflow that creates a Secret must therefore run
/// in its own task, or it could leave the Secret behind.
pub struct Uninterruptible;

impl Caller for Uninterruptible {
    fn is_stopped(&self) -> bool {
        false
    }

    fn unless_stopped<T>(&mut self, request: impl Answer<T>) -> impl Answer<T> {
        request
    }

    fn await_response<T>(&mut self, request: impl Answer<T>) -> impl Answer<T> {
        request
    }
}
