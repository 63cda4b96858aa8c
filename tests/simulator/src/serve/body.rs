//! gRPC frames: one byte of flags, four bytes of length, and the message.

use std::convert::Infallible;

use bytes::{BufMut, Bytes, BytesMut};
use futures::{Stream, StreamExt, TryStreamExt};
use http::{HeaderMap, HeaderValue, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, StreamBody};
use hyper::body::{Frame, Incoming};
use tonic::{Code, Status};

use super::request::Messages;

/// Body of every response.
pub type Body = UnsyncBoxBody<Bytes, Infallible>;

/// Returns the only message of a request body.
pub async fn only_message(body: Incoming) -> Result<Bytes, Status> {
    unframe(&body.collect().await.map_err(|_| incomplete())?.to_bytes())
}

/// Returns the messages of a request body as they arrive.
pub fn client_stream(body: Incoming) -> Messages {
    let next = async |(mut body, mut buffer): (Incoming, BytesMut)| loop {
        if let Some(&[_, a, b, c, d]) = buffer.first_chunk() {
            let size = 5 + u32::from_be_bytes([a, b, c, d]) as usize;
            if buffer.len() >= size {
                let message = unframe(&buffer.split_to(size).freeze())?;
                return Ok(Some((message, (body, buffer))));
            }
        }
        match body.frame().await {
            Some(Ok(frame)) => buffer.extend_from_slice(&frame.into_data().unwrap_or_default()),
            None if buffer.is_empty() => return Ok(None),
            _ => return Err(incomplete()),
        }
    };
    futures::stream::try_unfold((body, BytesMut::new()), next).boxed()
}

fn incomplete() -> Status {
    Status::cancelled("the request was incomplete")
}

fn unframe(body: &Bytes) -> Result<Bytes, Status> {
    let header = body
        .get(..5)
        .ok_or_else(|| Status::internal("request without a message"))?;
    if header[0] != 0 {
        return Err(Status::unimplemented(
            "compressed requests are not supported",
        ));
    }
    let length = u32::from_be_bytes([header[1], header[2], header[3], header[4]]) as usize;
    match body.get(5..5 + length) {
        Some(_) => Ok(body.slice(5..5 + length)),
        None => Err(Status::internal(
            "the request is shorter than the length in its frame",
        )),
    }
}

fn frame(message: &Bytes) -> Bytes {
    let mut out = BytesMut::with_capacity(message.len() + 5);
    out.put_u8(0);
    out.put_u32(u32::try_from(message.len()).unwrap_or(u32::MAX));
    out.extend_from_slice(message);
    out.freeze()
}

/// Returns a response with messages. The trailers contain the status. `done` is called with the result.
pub fn messages(
    stream: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
    done: impl FnOnce(Code) + Send + 'static,
) -> Response<Body> {
    framed(stream.map_ok(|message| frame(&message)), done)
}

/// Like [`messages`], but faster for many small messages, because several are written at once.
pub fn batches(stream: Messages, done: impl FnOnce(Code) + Send + 'static) -> Response<Body> {
    let batches = stream.ready_chunks(64).map(|batch| {
        let mut out = BytesMut::new();
        for message in batch {
            out.extend_from_slice(&frame(&message?));
        }
        Ok(out.freeze())
    });
    framed(batches, done)
}

fn framed(
    stream: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
    done: impl FnOnce(Code) + Send + 'static,
) -> Response<Body> {
    let mut done = Some(done);
    let frames = stream
        .map(Some)
        .chain(futures::stream::once(async { None }))
        .scan(false, move |ended, item| {
            if *ended {
                return futures::future::ready(None);
            }
            let frame = match item {
                Some(Ok(bytes)) => Frame::data(bytes),
                Some(Err(status)) => {
                    *ended = true;
                    if let Some(done) = done.take() {
                        done(status.code());
                    }
                    Frame::trailers(trailers(&status))
                }
                None => {
                    *ended = true;
                    if let Some(done) = done.take() {
                        done(Code::Ok);
                    }
                    Frame::trailers(trailers(&Status::new(Code::Ok, "")))
                }
            };
            futures::future::ready(Some(Ok::<_, Infallible>(frame)))
        });
    respond(StreamBody::new(frames).boxed_unsync(), HeaderMap::new())
}

/// Returns a response that contains only a status.
pub fn refusal(status: &Status) -> Response<Body> {
    respond(Empty::new().boxed_unsync(), trailers(status))
}

fn respond(body: Body, headers: HeaderMap) -> Response<Body> {
    let mut response = Response::new(body);
    *response.headers_mut() = headers;
    response
        .headers_mut()
        .insert("content-type", HeaderValue::from_static("application/grpc"));
    response
}

fn trailers(status: &Status) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert("grpc-status", HeaderValue::from(status.code() as i32));
    if status.code() != Code::Ok
        && let Ok(message) = HeaderValue::from_str(&percent_encode(status.message()))
    {
        headers.insert("grpc-message", message);
    }
    headers
}

fn percent_encode(message: &str) -> String {
    message
        .bytes()
        .map(|byte| match byte {
            b'%' => "%25".to_owned(),
            0x20..=0x7e => char::from(byte).to_string(),
            _ => format!("%{byte:02X}"),
        })
        .collect()
}
