//! Asks an API server whether it is ready [ask-the-api-server].

use super::{KubernetesAccess, Route, TIMEOUT, endpoint};
use crate::access::clusters::Managed;
use http_body_util::{BodyExt as _, Collected, Limited};
use ichor_core::talos::readyz::{Answer, Probe, Question, Server};
use kube::Client;
use kube::client::Body;
use std::time::Duration;

/// Time limit for a server that has never answered. A firewall may drop every request, and each visit to the machine waits for this long.
const FIRST_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of a response, in bytes. The list of all checks has about 2 kB.
const BODY_MAX: usize = 16 << 10;

impl KubernetesAccess {
    /// Sends the request on a new connection, because a firewall that refuses new connections keeps the old ones. Talos refuses anonymous
    /// requests, so it has a certificate from the bundle.
    pub async fn ask(&self, cluster: &Managed, question: Question) -> Probe {
        let route = match &question.server {
            Server::Machine(address) => Route::MachineProbe(*address),
            Server::Endpoint(_) => Route::EndpointProbe,
        };
        let limit = if question.needs_answer {
            TIMEOUT
        } else {
            FIRST_TIMEOUT
        };
        let answer = match self.by_bundle(cluster, route) {
            Ok(client) => match tokio::time::timeout(limit, readyz(&client)).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(error)) => Answer::Missing(endpoint::cause(&error).to_owned()),
                Err(_) => Answer::Missing(endpoint::TIMED_OUT.to_owned()),
            },
            Err(refused) => Answer::Missing(refused.to_string()),
        };
        Probe { question, answer }
    }
}

async fn readyz(client: &Client) -> Result<Answer, kube::Error> {
    let request = http::Request::get("/readyz").body(Body::empty());
    let response = client
        .send(request.map_err(kube::Error::HttpError)?)
        .await?;
    let status = response.status().as_u16();
    // The status is the answer. The body only names the checks that fail.
    let body = Limited::new(response.into_body(), BODY_MAX).collect().await;
    let body = body.map(Collected::to_bytes).unwrap_or_default();
    Ok(Answer::of_response(status, &String::from_utf8_lossy(&body)))
}
