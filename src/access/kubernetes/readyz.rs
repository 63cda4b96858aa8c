//! Asks an API server whether it is ready [ask-the-api-server].

use super::{KubernetesAccess, Route, TIMEOUT, endpoint};
use crate::access::clusters::Managed;
use http_body_util::{BodyExt as _, Collected, Limited};
use ichor_core::talos::readyz::{Answer, Probe, Question, Server};
use kube::Client;
use kube::client::Body;
use std::time::Duration;

/// Time limit for a server whose silence is no fault: it has never responded to Ichor, or
/// `spec.accept` allows its port to be closed. A firewall may drop all requests to such a server.
/// Every reconcile of the machine then waits for the whole limit, so the limit is short.
const OPTIONAL_RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of a response, in bytes. The list of all checks has about 2 kB.
const BODY_BYTES_MAX: usize = 16 << 10;

impl KubernetesAccess {
    /// Requests `/readyz` from the server that `question` names.
    ///
    /// Each request opens a new connection, because a firewall that blocks new connections leaves
    /// existing ones open. The request uses a certificate from the bundle, because Talos configures
    /// the API server to reject anonymous requests.
    pub async fn probe_readyz(&self, cluster: &Managed, question: Question) -> Probe {
        let route = match &question.server {
            Server::Machine(address) => Route::MachineProbe(*address),
            Server::Endpoint(_) => Route::EndpointProbe,
        };
        let limit = if question.needs_answer {
            TIMEOUT
        } else {
            OPTIONAL_RESPONSE_TIMEOUT
        };
        let answer = match self.by_bundle(cluster, route) {
            Ok(client) => match tokio::time::timeout(limit, get_readyz(&client)).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(error)) => Answer::Missing(endpoint::cause(&error).to_owned()),
                Err(_) => Answer::Missing(endpoint::TIMED_OUT.to_owned()),
            },
            Err(refused) => Answer::Missing(refused.to_string()),
        };
        Probe { question, answer }
    }
}

async fn get_readyz(client: &Client) -> Result<Answer, kube::Error> {
    let request = http::Request::get("/readyz").body(Body::empty());
    let response = client
        .send(request.map_err(kube::Error::HttpError)?)
        .await?;
    let status = response.status().as_u16();
    // The status code decides. The body only names the failing checks, so an unreadable body is no
    // error.
    let body = Limited::new(response.into_body(), BODY_BYTES_MAX)
        .collect()
        .await
        .map_or_default(Collected::to_bytes);
    Ok(Answer::of_response(status, &String::from_utf8_lossy(&body)))
}
