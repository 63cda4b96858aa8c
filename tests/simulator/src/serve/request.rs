//! A call that is passed to a method.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use http::HeaderMap;
use prost::Message;
use serde_json::Value;
use tonic::Status;

use crate::lock;
use crate::roles::Roles;

/// Encoded messages.
pub type Messages = BoxStream<'static, Result<Bytes, Status>>;

/// A call.
#[derive(Clone)]
pub struct Request {
    /// `/package.Service/Method`.
    pub path: String,
    /// The encoded message.
    pub body: Bytes,
    /// The messages of a client stream. `body` is empty then.
    pub stream: Arc<Mutex<Option<Messages>>>,
    /// The message as JSON, or `Null` for unsupported methods.
    pub json: Value,
    /// HTTP headers, which contain the metadata.
    pub metadata: HeaderMap,
    /// Roles of the caller.
    pub roles: Roles,
}

impl Request {
    /// Returns `package.Service`.
    pub fn service(&self) -> &str {
        self.path
            .trim_start_matches('/')
            .split('/')
            .next()
            .unwrap_or_default()
    }

    /// Returns the name of the method without its service.
    pub fn method(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    /// Returns the COSI type in the request.
    pub fn resource(&self) -> Option<&str> {
        self.json["type"].as_str()
    }

    /// Takes the messages of a client stream.
    pub fn take_stream(&self) -> Messages {
        let stream = lock(&self.stream).take();
        stream.unwrap_or_else(|| futures::stream::empty().boxed())
    }

    /// Decodes the message.
    pub fn message<M: Message + Default>(&self) -> Result<M, Status> {
        M::decode(&self.body[..]).map_err(|error| {
            Status::internal(format!("grpc: error unmarshalling request: {error}"))
        })
    }
}

/// A response: one message, or a stream of messages.
pub enum Reply {
    /// Unary.
    One(Bytes),
    /// Streaming.
    Many(Messages),
}

impl Reply {
    /// Returns a unary response.
    pub fn one(message: &impl Message) -> Self {
        Self::One(message.encode_to_vec().into())
    }

    /// Returns a stream of these messages.
    pub fn many<M: Message>(messages: &[M]) -> Self {
        let encoded: Vec<_> = messages
            .iter()
            .map(|message| Ok(message.encode_to_vec().into()))
            .collect();
        Self::Many(Box::pin(futures::stream::iter(encoded)))
    }
}
