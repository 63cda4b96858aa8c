//! The state of the server, and the user of a call.

use super::login::Login;
use super::mirror::Mirrors;
use crate::actions::creation::{Answer, Caller};
use crate::runtime::api_server;
use connectrpc::{ConnectError, RequestContext};
use http::header::AUTHORIZATION;
use http::{HeaderValue, Request};
use kube::Client;
use kube::client::Body;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

/// What all calls share.
pub struct Ui {
    /// It has no credentials if users bring their tokens.
    client: Client,
    pub namespace: String,
    pub login: Login,
    pub mirrors: Mirrors,
}

/// The user of one call.
pub struct User {
    pub client: Client,
    /// The token; `None` for the kubeconfig.
    pub authorization: Option<HeaderValue>,
    warnings: Arc<Mutex<BTreeSet<String>>>,
}

impl Ui {
    pub fn new(client: Client, namespace: &str, login: Login) -> Self {
        Self {
            client,
            namespace: namespace.to_owned(),
            login,
            mirrors: Mirrors::default(),
        }
    }

    /// Returns the user of a call. The API server checks their token with each request.
    pub fn user(&self, context: &RequestContext) -> Result<User, ConnectError> {
        let authorization = self.login.authorization(context.headers())?;
        let warnings = Arc::new(Mutex::new(BTreeSet::new()));
        let (shared, token, seen) = (
            self.client.clone(),
            authorization.clone(),
            Arc::clone(&warnings),
        );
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
        Ok(User {
            client: Client::new(service, &self.namespace),
            authorization,
            warnings,
        })
    }
}

impl User {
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
