//! The user of a call.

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
    /// The token; `None` for the kubeconfig.
    pub authorization: Option<HeaderValue>,
    warnings: Arc<Mutex<BTreeSet<String>>>,
}

impl User {
    /// Sends requests over the connections of `client`.
    pub fn new(client: &Client, authorization: Option<HeaderValue>) -> Self {
        let warnings = Arc::new(Mutex::new(BTreeSet::new()));
        let (shared, token, seen) = (client.clone(), authorization.clone(), Arc::clone(&warnings));
        let service = tower::service_fn(move |mut request: Request<Body>| {
            request
                .headers_mut()
                .extend(token.clone().map(|it| (AUTHORIZATION, it)));
            let (shared, seen) = (shared.clone(), Arc::clone(&seen));
            async move {
                let response = shared.send(request).await?;
                seen.lock()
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

    /// Returns the warnings of admission about the requests so far.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .iter()
            .cloned()
            .collect()
    }
}

/// A caller that never stops. Its workflow must run in its own task, so that a closed tab leaves no Secret behind.
pub struct Patient;

impl Caller for Patient {
    fn is_stopped(&self) -> bool {
        false
    }

    fn unless_stopped<T>(&mut self, request: impl Answer<T>) -> impl Answer<T> {
        request
    }

    fn answer<T>(&mut self, request: impl Answer<T>) -> impl Answer<T> {
        request
    }
}
