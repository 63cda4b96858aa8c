//! The HTTP/2 transport for the generated clients.

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use std::error::Error as StdError;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use tonic::body::Body;

/// Sends requests over a single connection.
#[derive(Clone)]
pub(crate) struct Wire(http2::SendRequest<Body>);

impl Wire {
    pub(crate) fn new(sender: http2::SendRequest<Body>) -> Self {
        Self(sender)
    }
}

/// An error without an answer.
#[derive(Debug)]
pub(crate) enum WireError {
    /// The connection was closed before the request was sent.
    NotSent(hyper::Error),
    /// The connection was closed after the request was sent.
    Sent(hyper::Error),
}

impl WireError {
    pub(crate) fn was_sent(&self) -> bool {
        matches!(self, Self::Sent(_))
    }
}

impl fmt::Display for WireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::NotSent(fault) | Self::Sent(fault)) = self;
        fault.fmt(f)
    }
}

impl StdError for WireError {}

impl tower::Service<Request<Body>> for Wire {
    type Response = Response<Incoming>;
    type Error = WireError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, WireError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), WireError>> {
        // The call itself reports a closed connection, because then it is certain that nothing was sent.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let sending = self.0.try_send_request(request);
        Box::pin(async move {
            sending.await.map_err(|mut fault| {
                if fault.take_message().is_some() {
                    WireError::NotSent(fault.into_error())
                } else {
                    WireError::Sent(fault.into_error())
                }
            })
        })
    }
}
