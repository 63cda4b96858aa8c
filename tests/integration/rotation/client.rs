//! A client of the webhook with the same trust as the API server: the stored `caBundle` and the name of the Service.

use anyhow::{Result, bail};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use ichor_ground::handshake::{NAME, TlsSettings, connect};
use std::net::SocketAddr;

/// The end of the error for a request that was sent while the server sent GOAWAY. The server did not process it, so clients, including the
/// API server, send it again on another connection (RFC 9113, section 6.8).
const GOAWAY: &str = "connection error received: not a result of an error";

enum Sender {
    One(http1::SendRequest<Full<Bytes>>),
    Two(http2::SendRequest<Full<Bytes>>),
}

/// One connection to the webhook.
pub struct Connection {
    sender: Sender,
    /// The leaf certificate of the server (DER).
    pub leaf: Vec<u8>,
}

impl Connection {
    pub async fn open(webhook: SocketAddr, tls: &TlsSettings, alpn: &str) -> Result<Self> {
        let (stream, leaf) = connect(webhook, tls, alpn).await?;
        let io = TokioIo::new(stream);
        let sender = if alpn == "h2" {
            let (sender, connection) = http2::handshake(TokioExecutor::new(), io).await?;
            tokio::spawn(connection);
            Sender::Two(sender)
        } else {
            let (sender, connection) = http1::handshake(io).await?;
            tokio::spawn(connection);
            Sender::One(sender)
        };
        Ok(Self { sender, leaf })
    }

    /// Sends a review, which must be admitted. Returns false if the server had closed this connection for new requests, so that the review
    /// must be sent on another one.
    pub async fn review(&mut self, path: &str, body: &Bytes) -> Result<bool> {
        let request = Request::post(format!("https://{NAME}{path}"))
            .header("host", NAME)
            .header("content-type", "application/json")
            .body(Full::new(body.clone()))?;
        let sent = match &mut self.sender {
            Sender::One(sender) => match sender.ready().await {
                Ok(()) => sender.try_send_request(request).await,
                Err(_) => return Ok(false),
            },
            Sender::Two(sender) => match sender.ready().await {
                Ok(()) => sender.try_send_request(request).await,
                Err(_) => return Ok(false),
            },
        };
        let answer = match sent {
            Ok(answer) => answer,
            Err(mut failed) => {
                if failed.take_message().is_some() {
                    return Ok(false);
                }
                let error = anyhow::Error::from(failed.into_error());
                if format!("{error:#}").ends_with(GOAWAY) {
                    return Ok(false);
                }
                return Err(error);
            }
        };
        let status = answer.status();
        let answer = answer.into_body().collect().await?.to_bytes();
        let review: serde_json::Value = serde_json::from_slice(&answer)?;
        if status != StatusCode::OK || review["response"]["allowed"] != true {
            bail!("{status}: {review}");
        }
        Ok(true)
    }
}
