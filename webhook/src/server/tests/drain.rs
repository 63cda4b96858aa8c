//! API servers keep connections to a webhook that shuts down, so the webhook must close them.

use super::test_server::{Client, TestServer, options};
use http::StatusCode;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Type of a GOAWAY frame (RFC 9113 section 6.8).
const GOAWAY: u8 = 7;

#[tokio::test]
async fn an_open_connection_gets_goaway() {
    let server = TestServer::start(options()).await;
    let mut stream = server.connect("h2").await.expect("a handshake");
    // The preface and empty SETTINGS.
    stream
        .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        .await
        .expect("the preface");
    stream
        .write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0])
        .await
        .expect("settings");
    server.eventually("ichor_webhook_connections_open 1").await;
    server.shutdown.cancel();
    let goaway = async {
        loop {
            let mut head = [0_u8; 9];
            stream.read_exact(&mut head).await.expect("a frame");
            let [a, b, c, kind, ..] = head;
            let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
            stream.read_exact(&mut payload).await.expect("a payload");
            if kind == GOAWAY {
                return;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(20), goaway)
        .await
        .expect("GOAWAY in time");
    drop(stream);
    server.ended().await.expect("a clean end");
}

#[tokio::test]
async fn open_requests_are_answered_during_the_drain() {
    for alpn in ["h2", "http/1.1"] {
        let server = TestServer::start(options()).await;
        let mut client = Client::over(server.connect(alpn).await.expect("a handshake")).await;
        let (release, shutdown) = (server.release.clone(), server.shutdown.clone());
        let begun = server.begun.clone();
        let address = server.address;
        let ended = tokio::spawn(server.ended());
        let (status, ()) = tokio::join!(client.post("/held"), async {
            begun.cancelled().await;
            shutdown.cancel();
            refused(address).await;
            release.cancel();
        });
        assert_eq!(status.expect("an answer"), StatusCode::OK, "{alpn}");
        assert!(
            client.post("/fast").await.is_err(),
            "{alpn}: no new request"
        );
        assert!(client.ended().await, "{alpn}: closed in order");
        ended.await.expect("no panic").expect("a clean end");
    }
}

/// Waits until `address` refuses connections.
async fn refused(address: std::net::SocketAddr) {
    let gone = async {
        while TcpStream::connect(address).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), gone)
        .await
        .expect("nobody listens in time");
}

/// It does not answer the ping that follows GOAWAY. The server ends before the drain timeout.
#[tokio::test]
async fn a_client_that_ignores_goaway_is_disconnected() {
    const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
    // HEADERS frame of stream 1 with END_STREAM: POST, https, /fast, localhost.
    const REQUEST: &[u8] = b"\0\0\x14\x01\x05\0\0\0\x01\x83\x87\x04\x05/fast\x41\x09localhost";
    let mut options = options();
    options.drain_timeout = Duration::from_mins(1);
    let server = TestServer::start(options).await;
    let mut deaf = server.connect("h2").await.expect("a handshake");
    for part in [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", SETTINGS, REQUEST] {
        deaf.write_all(part).await.expect("a part");
    }
    let mut answer = Vec::new();
    while !answer.ends_with(b"done") {
        let mut part = [0; 256];
        let read = deaf.read(&mut part).await.expect("an answer");
        assert_ne!(read, 0, "closed before the answer");
        answer.extend_from_slice(&part[..read]);
    }
    server.stop().await.expect("a clean end");
}

#[tokio::test]
async fn connections_are_closed_after_the_drain_timeout() {
    let mut options = options();
    options.drain_timeout = Duration::from_millis(150);
    let server = TestServer::start(options).await;
    let mut client = Client::over(server.connect("h2").await.expect("a handshake")).await;
    let shutdown = server.shutdown.clone();
    let (status, ended) = tokio::join!(client.post("/held"), async {
        server.begun.cancelled().await;
        shutdown.cancel();
        server.ended().await
    });
    assert!(status.is_err());
    ended.expect("a clean end");
}

#[tokio::test]
async fn new_connections_are_served_during_the_grace_period() {
    let mut options = options();
    options.shutdown_grace = Duration::from_hours(1);
    let server = TestServer::start(options).await;
    server.shutdown.cancel();
    let mut client = Client::over(server.connect("h2").await.expect("a handshake")).await;
    assert_eq!(
        client.post("/fast").await.expect("an answer"),
        StatusCode::OK
    );
}

/// HTTP/1.1 has no GOAWAY. During the grace period, each answer asks its client to close the connection, so that no
/// request is lost.
#[tokio::test]
async fn http_1_connections_close_during_the_grace_period() {
    let mut options = options();
    options.shutdown_grace = Duration::from_hours(1);
    let server = TestServer::start(options).await;
    let mut stream = server.connect("http/1.1").await.expect("a handshake");
    let request = b"POST /fast HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n";
    stream.write_all(request).await.expect("a request");
    let mut answer = [0_u8; 12];
    stream.read_exact(&mut answer).await.expect("an answer");
    assert_eq!(&answer, b"HTTP/1.1 200");
    server.shutdown.cancel();
    stream.write_all(request).await.expect("a request");
    let mut rest = Vec::new();
    let closed = tokio::time::timeout(Duration::from_secs(20), stream.read_to_end(&mut rest));
    closed.await.expect("closed in time").expect("in order");
    let rest = String::from_utf8(rest).expect("text");
    assert!(rest.contains("HTTP/1.1 200"), "{rest}");
    assert!(rest.contains("connection: close"), "{rest}");
}
