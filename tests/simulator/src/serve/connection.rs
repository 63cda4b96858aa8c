//! Handles one connection and its calls.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http::Response;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use prost::Message;
use prost_reflect::MethodDescriptor;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use super::body::{self, Body};
use super::proxy;
use super::request::{Reply, Request};
use crate::calls::{Action, Call};
use crate::methods;
use crate::node::Node;
use crate::proto::{self, cosi, specs};
use crate::roles::Roles;

/// An accepted connection.
#[derive(Clone)]
pub struct Connection {
    /// The machine.
    pub node: Arc<Node>,
    /// Organizations of the client's certificate.
    pub subject: Vec<String>,
    /// Serial number of the client's verified certificate.
    pub certificate: Option<String>,
    /// Number of the connection on this node.
    pub number: u64,
    /// Cancelling it closes the connection.
    pub token: CancellationToken,
}

/// Maximum size of a message in Talos.
const MAX_MESSAGE: u32 = 32 << 20;

/// Serves a connection until it ends.
pub async fn serve(stream: TlsStream<TcpStream>, connection: Connection) {
    let token = connection.token.clone();
    let service = service_fn(move |request| {
        let connection = connection.clone();
        async move { Ok::<_, Infallible>(connection.call(request).await) }
    });
    let mut builder = http2::Builder::new(Executor(token.clone()));
    builder
        .max_header_list_size(64 << 10)
        .max_send_buf_size(MAX_MESSAGE as usize);
    // The end of a connection is not an error of the simulator.
    let _ended = builder
        .serve_connection(TokioIo::new(stream), service)
        .await;
    token.cancel();
}

/// Runs the tasks of a connection until it ends.
#[derive(Clone)]
struct Executor(CancellationToken);

impl<F> hyper::rt::Executor<F> for Executor
where
    F: Future + Send + 'static,
    F::Output: Send,
{
    fn execute(&self, task: F) {
        let token = self.0.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = token.cancelled() => {}
                _ = task => {}
            }
        });
    }
}

impl Connection {
    async fn call(&self, request: http::Request<Incoming>) -> Response<Body> {
        let (head, body) = request.into_parts();
        let path = head.uri.path().to_owned();
        let method = proto::method(&path);
        let (body, stream) = if method
            .as_ref()
            .is_some_and(MethodDescriptor::is_client_streaming)
        {
            (Bytes::new(), Some(body::client_stream(body)))
        } else {
            match body::only_message(body).await {
                Ok(body) => (body, None),
                Err(status) => return body::refusal(&status),
            }
        };
        let json = method
            .as_ref()
            .and_then(|method| proto::request_json(method, &body))
            .unwrap_or(Value::Null);
        let request = Request {
            body,
            stream: Arc::new(stream.into()),
            json,
            metadata: head.headers,
            roles: if self.certificate.is_some() {
                Roles::of(&self.subject)
            } else {
                Roles::anonymous()
            },
            path,
        };
        let call = self.record(&request);
        let is_dry_run = call.is_dry_run();
        let index = self.node.ledger.arrived(call);
        let ledger_node = Arc::clone(&self.node);
        let ended = move |code| ledger_node.ledger.ended(index, code);

        let action = self
            .node
            .ledger
            .fault_for(request.method(), request.resource(), is_dry_run);
        if let Some(Action::Flood {
            bytes,
            items,
            empty,
        }) = action
        {
            let message = match (empty, request.resource()) {
                (false, _) => text(bytes),
                (true, Some(_)) => empty_lists(bytes),
                // All other responses are lists with one message per node.
                (true, None) => [0x0a_u8, 0].repeat(bytes / 2).into(),
            };
            let stream = futures::stream::repeat(message).map(Ok);
            return body::messages(stream.take(items.unwrap_or(usize::MAX)), ended);
        }
        if let Some(action) = &action
            && let Err(status) = self.before(action, &request).await
        {
            ended(status.code());
            return body::refusal(&status);
        }
        let outcome = match &action {
            Some(Action::Ignore) => methods::without_effect(&self.node, &request).await,
            Some(Action::Stall { serving }) => {
                methods::stalling(&self.node, &request, *serving).await
            }
            _ => proxy::route(&self.node, &request).await,
        };
        match &action {
            Some(Action::DropAfter) => self.drop_connection().await,
            Some(Action::LoseAnswer) => std::future::pending().await,
            _ => {}
        }
        match outcome {
            Err(status) => {
                ended(status.code());
                body::refusal(&status)
            }
            Ok(Reply::One(message)) => body::messages(futures::stream::iter([Ok(message)]), ended),
            Ok(Reply::Many(stream)) => match action {
                Some(Action::DropMidStream { messages }) => {
                    let token = self.token.clone();
                    let cut = futures::stream::once(async move {
                        // The sent messages must reach the client before the connection is closed.
                        tokio::time::sleep(Duration::from_millis(20)).await;
                        token.cancel();
                        Err(Status::unavailable("dropped"))
                    });
                    body::messages(stream.take(messages).chain(cut), ended)
                }
                _ if request.method() == "EtcdSnapshot" => body::batches(stream, ended),
                _ => body::messages(stream, ended),
            },
        }
    }

    fn record(&self, request: &Request) -> Call {
        let mut json = request.json.clone();
        if request.method() == "ApplyConfiguration"
            && let Some(fields) = json.as_object_mut()
        {
            fields.remove("data");
        }
        Call {
            method: request.path.trim_start_matches('/').to_owned(),
            request: json,
            subject: self.subject.clone(),
            certificate: self.certificate.clone(),
            time: crate::clock::now(),
            code: None,
            connection: self.number,
        }
    }

    /// Handles the part of a fault before the call is processed.
    async fn before(&self, action: &Action, request: &Request) -> Result<(), Status> {
        match action {
            Action::Refuse { code, message } => Err(Status::new(Code::from_i32(*code), message)),
            Action::Hang => std::future::pending().await,
            Action::DropBefore => self.drop_connection().await,
            Action::Slow { ms } => {
                tokio::time::sleep(Duration::from_millis(*ms)).await;
                Ok(())
            }
            Action::Hold => {
                let held = |node: &Node| {
                    let faults = node.ledger.faults();
                    faults.iter().any(|fault| {
                        fault.action == Action::Hold
                            && fault
                                .method
                                .as_deref()
                                .is_none_or(|name| name == request.method())
                    })
                };
                while held(&self.node) {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    async fn drop_connection<T>(&self) -> T {
        self.token.cancel();
        std::future::pending().await
    }
}

/// Returns a resource whose YAML form has this size. The responses of Get and List have the same format.
fn text(bytes: usize) -> Bytes {
    resource(cosi::Resource {
        metadata: None,
        spec: Some(cosi::Spec {
            yaml_spec: " ".repeat(bytes),
            ..cosi::Spec::default()
        }),
    })
}

/// Returns a disk of this size. One half consists of empty finalizers, the other half of empty member names.
fn empty_lists(bytes: usize) -> Bytes {
    let metadata = cosi::Metadata {
        finalizers: vec![String::new(); bytes / 4],
        ..cosi::Metadata::default()
    };
    let disk = specs::Disk {
        secondary_disks: vec![String::new(); bytes / 6],
        ..specs::Disk::default()
    };
    resource(cosi::Resource {
        metadata: Some(metadata),
        spec: Some(cosi::Spec {
            proto_spec: disk.encode_to_vec(),
            ..cosi::Spec::default()
        }),
    })
}

fn resource(resource: cosi::Resource) -> Bytes {
    let answer = cosi::GetResponse {
        resource: Some(resource),
    };
    answer.encode_to_vec().into()
}
