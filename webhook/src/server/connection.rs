//! Handles one connection: handshake, requests, shutdown.

use super::Shared;
use super::sources::Activity;
use crate::Metrics;
use http::header::CONNECTION;
use http::{HeaderValue, Request};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::Instant;

/// Maximum number of concurrent requests per connection. A burst of a few clients must not exceed the limit of
/// incomplete bodies.
const MAX_STREAMS: u32 = 100;
/// Maximum number of requests of a connection that the client resets before they are read, and of those that are reset
/// because of its errors.
const MAX_RESETS: usize = 100;
/// Flow control window of a request and of a connection, in bytes. HTTP/2 does not allow less for a connection.
const WINDOW: u32 = 64 << 10;
/// Maximum size of the headers of a request over HTTP/2, in bytes. An API server sends less than 1 KiB. Decoded headers
/// need several times their size.
const MAX_HEAD: u32 = 4 << 10;
/// Maximum size of the read buffer over HTTP/1.1, in bytes. The headers of a request must fit.
const MAX_BUFFER: usize = 16 << 10;
/// Interval of HTTP/2 pings, and timeout for their answers.
const KEEP_ALIVE: Duration = Duration::from_secs(30);
/// How long a peer may take to close the connection after GOAWAY and its last answer. This also applies to peers that
/// have sent no request: HTTP/2 cannot send GOAWAY before the preface of the peer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Age after which the peer is asked to open a new connection. Otherwise, the leader's regular check would keep one
/// connection alive, and never notice that new connections fail [notice-an-unreachable-webhook].
pub(super) const MAX_AGE: Duration = Duration::from_mins(1);

/// Serves a connection until it ends or is evicted, and counts the outcome.
pub(super) async fn run(stream: TcpStream, shared: &Shared, activity: &Activity) {
    let _open = shared.metrics.as_ref().map(Metrics::connected);
    // Answers are small, and the API server waits for them.
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "cannot set TCP_NODELAY");
    }
    let outcome = serve(stream, shared, activity).await;
    if let Some(metrics) = &shared.metrics {
        metrics.disconnected(outcome);
    }
}

/// Performs the TLS handshake, then answers requests.
async fn serve(stream: TcpStream, shared: &Shared, activity: &Activity) -> &'static str {
    let Some(tls) = &shared.tls else {
        return answer_requests(stream, false, shared, activity).await;
    };
    let handshake = tokio::time::timeout(shared.options.handshake_timeout, tls.accept(stream));
    let shaken = tokio::select! {
        // A connection that is evicted at once causes no work.
        biased;
        () = activity.evicted.cancelled() => return "evicted",
        shaken = handshake => shaken,
        () = shared.draining.cancelled() => return "drained",
    };
    match shaken {
        Err(_elapsed) => "handshake_timeout",
        Ok(Err(error)) => {
            tracing::debug!(%error, "TLS handshake failed");
            "handshake_failed"
        }
        Ok(Ok(stream)) => {
            let h2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
            answer_requests(stream, h2, shared, activity).await
        }
    }
}

/// Answers the requests of an established connection.
async fn answer_requests<S>(
    stream: S,
    h2: bool,
    shared: &Shared,
    activity: &Activity,
) -> &'static str
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let old_at = Instant::now() + MAX_AGE;
    let router = TowerToHyperService::new(shared.router.clone());
    let service = service_fn(|request: Request<Incoming>| {
        let (open, incomplete) = activity.begin();
        // The router drops the body, and this guard with it, as soon as it has read the body.
        let answer = router.call(request.map(|body| {
            body.map_err(move |error| {
                let _ = &incomplete;
                error
            })
        }));
        let shutting_down = shared.shutting_down.clone();
        async move {
            let mut answer = answer.await;
            // HTTP/1.1 cannot close an idle connection gracefully, so the last answer asks the peer to close it. Go's
            // client does not repeat a POST that it has sent on a connection that the server was just closing.
            if let Ok(answer) = &mut answer
                && !h2
                && (shutting_down.is_cancelled() || Instant::now() >= old_at)
            {
                let close = HeaderValue::from_static("close");
                answer.headers_mut().insert(CONNECTION, close);
            }
            drop(open);
            answer
        }
    });
    let builder = builder(h2);
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    let timer = tokio::time::sleep(shared.options.header_timeout);
    let aged = tokio::time::sleep_until(old_at);
    tokio::pin!(connection, timer, aged);
    let mut awaits_age = h2;
    // Why the peer was asked to close the connection.
    let mut closing = None;
    // Permits an evicted connection to answer its requests.
    let mut permit = None;
    loop {
        let reason = tokio::select! {
            // Reads new requests before it closes the connection.
            biased;
            ended = connection.as_mut() => {
                let outcome = match ended {
                    Ok(()) => "closed",
                    Err(error) => {
                        tracing::debug!(%error, "connection closed with an error");
                        "broken"
                    }
                };
                return closing.unwrap_or(outcome);
            }
            () = activity.evicted.cancelled(), if permit.is_none() => {
                let Ok(granted) = shared.finishing.try_acquire() else {
                    return "evicted";
                };
                permit = Some(granted);
                "evicted"
            }
            () = shared.draining.cancelled(), if closing.is_none() => "drained",
            () = aged.as_mut(), if awaits_age => {
                // Requests that cross the GOAWAY are still served. `CLOSE_TIMEOUT` does not apply, because it could
                // cut off such a request.
                awaits_age = false;
                connection.as_mut().graceful_shutdown();
                continue;
            }
            () = timer.as_mut() => {
                if activity.was_used() {
                    let timeout = closing.map_or(shared.options.idle_timeout, |_| CLOSE_TIMEOUT);
                    timer.as_mut().reset(Instant::now() + timeout);
                    continue;
                }
                if let Some(reason) = closing {
                    return reason;
                }
                "idle"
            }
        };
        closing = Some(reason);
        connection.as_mut().graceful_shutdown();
        timer.as_mut().reset(Instant::now() + CLOSE_TIMEOUT);
    }
}

/// Uses the protocol that the handshake negotiated: detecting it again would wait for the peer.
fn builder(h2: bool) -> auto::Builder<TokioExecutor> {
    let builder = auto::Builder::new(TokioExecutor::new());
    let mut builder = if h2 {
        builder.http2_only()
    } else {
        builder.http1_only()
    };
    builder
        .http1()
        // It would also close idle connections, which API servers use again.
        .header_read_timeout(None::<Duration>)
        .max_buf_size(MAX_BUFFER);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .max_concurrent_streams(MAX_STREAMS)
        .max_pending_accept_reset_streams(MAX_RESETS)
        .max_local_error_reset_streams(MAX_RESETS)
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(WINDOW)
        .max_header_list_size(MAX_HEAD);
    builder
}
