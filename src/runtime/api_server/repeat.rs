//! A Kubernetes client that repeats a slow or failed read on a new connection.
//!
//! The admission webhook reads objects from the API server, and has only three seconds for a
//! request. If its connection leads to an API server that has just died, noticing that takes
//! longer. A new connection may reach another API server in time [notice-dead-api-servers].

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http::{Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// Time without a response after which a read is sent again. The earlier request keeps running, and
/// the first usable response wins.
const REPEAT_AFTER: Duration = Duration::from_millis(750);
/// Maximum number of repetitions of a read.
const REPETITIONS_MAX: usize = 3;
/// Maximum number of reads that are repeated at the same time. Without this limit, an overloaded
/// API server would get every request four times.
const CONCURRENT_REPEATS_MAX: usize = 16;

/// Returns a client that sends each request with `usual`, and repeats it with `fresh`, which must
/// open a new connection for each request. Use the client only for requests that change nothing.
pub fn repeating(usual: Client, fresh: Client) -> Client {
    let namespace = usual.default_namespace().to_owned();
    let reader = Arc::new(Reader {
        usual,
        fresh,
        slots: Semaphore::new(CONCURRENT_REPEATS_MAX),
    });
    let service = tower::service_fn(move |request| Arc::clone(&reader).send(request));
    Client::new(service, namespace)
}

struct Reader {
    usual: Client,
    fresh: Client,
    slots: Semaphore,
}

impl Reader {
    async fn send(self: Arc<Self>, request: Request<Body>) -> kube::Result<Response<Body>> {
        let (head, body) = request.into_parts();
        let body = body.collect_bytes().await?;
        let copy = || Request::from_parts(head.clone(), Body::from(body.clone()));
        let mut running = FuturesUnordered::new();
        running.push(self.usual.send(copy()));
        let mut slot = None;
        let mut repetitions = 0;
        loop {
            let ended = timeout(REPEAT_AFTER, running.select_next_some()).await;
            // `failure` is `None` if no request has ended in time.
            let failure = match ended {
                // The API server is overloaded, or its cache is still starting. Wait before the
                // next attempt, because an immediate one would get the same response.
                Ok(Ok(response)) if response.status() == StatusCode::TOO_MANY_REQUESTS => {
                    if !running.is_empty() {
                        continue;
                    }
                    if repetitions < REPETITIONS_MAX {
                        sleep(REPEAT_AFTER).await;
                    }
                    Some(Ok(response))
                }
                Ok(Ok(response)) if !response.status().is_server_error() => return Ok(response),
                Ok(failure) => Some(failure),
                Err(_) => None,
            };
            // A read takes one slot for all its repetitions. Without a free slot, it is not
            // repeated.
            slot = slot.or_else(|| self.slots.try_acquire().ok());
            if slot.is_some() && repetitions < REPETITIONS_MAX {
                repetitions += 1;
                running.push(self.fresh.send(copy()));
            } else if let Some(failure) = failure
                && running.is_empty()
            {
                return failure;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::Instant;

    /// Answers with a status after some milliseconds. With the status 0, the connection fails.
    fn server((millis, status): (u64, u16)) -> Client {
        let service = tower::service_fn(move |_: Request<Body>| async move {
            sleep(Duration::from_millis(millis)).await;
            Response::builder().status(status).body(Body::empty())
        });
        Client::new(service, "default")
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_usable_response_counts() {
        for (case, usual, fresh, want) in [
            (
                "a refusal is an answer",
                (10, 403),
                (10, 200),
                (10, Some(403)),
            ),
            ("dead", (9000, 0), (10, 200), (760, Some(200))),
            ("closed", (10, 0), (10, 200), (20, Some(200))),
            ("starting", (10, 500), (10, 200), (20, Some(200))),
            (
                "slow, and the others are down",
                (2000, 200),
                (10, 0),
                (2000, Some(200)),
            ),
            ("busy", (10, 429), (10, 200), (770, Some(200))),
            ("all are busy", (10, 429), (10, 429), (2290, Some(429))),
            ("slow beside busy", (900, 200), (10, 429), (900, Some(200))),
            ("all are down", (10, 0), (10, 0), (40, None)),
        ] {
            let began = Instant::now();
            let client = repeating(server(usual), server(fresh));
            let response = client.send(Request::new(Body::empty())).await;
            let status = response.ok().map(|response| response.status().as_u16());
            assert_eq!((began.elapsed().as_millis(), status), want, "{case}");
        }
    }
}
