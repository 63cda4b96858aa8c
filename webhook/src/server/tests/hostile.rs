//! Clients that send nothing, too little or invalid data do not block others, and are disconnected.

use super::test_server::{Client, TestServer, options};
use crate::server::MAX_FINISHING;
use http::StatusCode;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const SHORT: Duration = Duration::from_millis(150);
/// Another client than the default one, which has the address 127.0.0.1.
const OTHER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// Reads until the server closes the connection.
async fn closed(stream: &mut (impl AsyncReadExt + Unpin)) {
    let mut sink = Vec::new();
    let end = tokio::time::timeout(Duration::from_secs(20), stream.read_to_end(&mut sink));
    // A reset or a missing close_notify also ends the connection.
    drop(end.await.expect("the server closes in time"));
}

/// Waits until a request is answered. It retries, because the short timeouts also apply to this client, and a busy
/// machine may be slower.
async fn serves(server: &TestServer) {
    let answered = async {
        while !answers(server).await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let answered = tokio::time::timeout(Duration::from_secs(20), answered);
    answered.await.expect("an answer in time");
}

async fn answers(server: &TestServer) -> bool {
    let Ok(stream) = server.connect("h2").await else {
        return false;
    };
    match Client::try_over(stream).await {
        Ok(mut client) => client
            .post("/fast")
            .await
            .is_ok_and(|code| code == StatusCode::OK),
        Err(_) => false,
    }
}

#[tokio::test]
async fn silent_clients_block_nobody() {
    let server = TestServer::start(options()).await;
    let mut silent = Vec::new();
    for _ in 0..50 {
        silent.push(
            TcpStream::connect(server.address)
                .await
                .expect("a connection"),
        );
    }
    serves(&server).await;
    // They do not delay the shutdown either.
    server.stop().await.expect("a clean end");
}

#[tokio::test]
async fn a_handshake_has_a_timeout() {
    let mut options = options();
    options.handshake_timeout = SHORT;
    let server = TestServer::start(options).await;
    let mut silent = TcpStream::connect(server.address)
        .await
        .expect("a connection");
    closed(&mut silent).await;
    server
        .eventually(r#"connections_total{outcome="handshake_timeout"} 1"#)
        .await;
    server.stop().await.expect("a clean end");
}

/// They have the same address as the other clients.
#[tokio::test]
async fn a_thousand_silent_clients_block_nobody() {
    let mut options = options();
    options.max_connections = 100;
    let server = TestServer::start(options).await;
    let mut silent = Vec::new();
    for number in 0..1000 {
        let stream = TcpStream::connect(server.address);
        silent.push(stream.await.expect("a connection"));
        if number % 100 == 99 {
            serves(&server).await;
        }
    }
    server.stop().await.expect("a clean end");
}

/// Its connections are open, answer pings and send nothing.
#[tokio::test]
async fn one_client_cannot_use_all_connections() {
    let mut options = options();
    options.max_connections = 50;
    // No connection makes room by timing out.
    options.header_timeout = Duration::from_hours(1);
    options.idle_timeout = Duration::from_hours(1);
    let server = TestServer::start(options).await;
    let mut first = Client::over(server.connect("http/1.1").await.expect("a handshake")).await;
    assert_eq!(first.post("/fast").await.ok(), Some(StatusCode::OK));
    let mut idle = Vec::new();
    for _ in 0..100 {
        let stream = server.connect_from(OTHER, "h2").await;
        idle.push(Client::over(stream.expect("a handshake")).await);
    }
    let review = async {
        let stream = server.connect("http/1.1").await.expect("a handshake");
        Client::over(stream).await.post("/fast").await.ok()
    };
    let answered = tokio::time::timeout(Duration::from_secs(20), review).await;
    assert_eq!(answered, Ok(Some(StatusCode::OK)));
    assert_eq!(first.post("/fast").await.ok(), Some(StatusCode::OK));
    server
        .eventually(r#"connections_total{outcome="evicted"} 52"#)
        .await;
    server.stop().await.expect("a clean end");
}

#[tokio::test]
async fn a_connection_that_waits_for_an_answer_is_not_evicted() {
    let mut options = options();
    options.max_connections = 2;
    let server = TestServer::start(options).await;
    let mut held = Client::over(server.connect("h2").await.expect("a handshake")).await;
    let held = tokio::spawn(async move { held.post("/held").await });
    server.begun.cancelled().await;
    let mut idle = server.connect("h2").await.expect("a handshake");
    let mut next = Client::over(server.connect("h2").await.expect("a handshake")).await;
    assert_eq!(next.post("/fast").await.ok(), Some(StatusCode::OK));
    closed(&mut idle).await;
    server.release.cancel();
    assert_eq!(held.await.expect("a task").ok(), Some(StatusCode::OK));
    server.stop().await.expect("a clean end");
}

/// It can still finish the request.
#[tokio::test]
async fn a_connection_with_an_incomplete_body_is_evicted() {
    let mut options = options();
    options.max_connections = 1;
    let server = TestServer::start(options).await;
    let mut half = server.connect("http/1.1").await.expect("a handshake");
    let head = b"POST /read HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nhalf";
    half.write_all(head).await.expect("a part of a body");
    server.reading.cancelled().await;
    let mut next = Client::over(server.connect("h2").await.expect("a handshake")).await;
    assert_eq!(next.post("/fast").await.ok(), Some(StatusCode::OK));
    half.write_all(b" body").await.expect("the rest");
    let mut answer = String::new();
    let read = tokio::time::timeout(Duration::from_secs(20), half.read_to_string(&mut answer));
    read.await.expect("closed in time").expect("in order");
    assert!(answer.contains("HTTP/1.1 200"), "{answer}");
    assert!(answer.contains("connection: close"), "{answer}");
    server.stop().await.expect("a clean end");
}

/// Otherwise, a slow client could keep any number of them.
#[tokio::test]
async fn few_evicted_connections_can_finish_their_requests() {
    const HEAD: &[u8] = b"POST /read HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\
        Expect: 100-continue\r\n\r\n";
    const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";
    let mut options = options();
    options.max_connections = 1;
    let server = TestServer::start(options).await;
    let mut slow = Vec::new();
    // One is not evicted, and three cannot finish.
    for _ in 0..1 + MAX_FINISHING + 3 {
        let mut stream = server.connect("http/1.1").await.expect("a handshake");
        stream.write_all(HEAD).await.expect("headers");
        let mut answer = [0; CONTINUE.len()];
        stream.read_exact(&mut answer).await.expect("an answer");
        assert_eq!(answer, CONTINUE);
        slow.push(stream);
    }
    server
        .eventually(r#"connections_total{outcome="evicted"} 3"#)
        .await;
    drop(slow);
    server.stop().await.expect("a clean end");
}

/// All its connections wait for answers, so none is idle.
#[tokio::test]
async fn a_busy_client_cannot_keep_others_from_connecting() {
    let mut options = options();
    options.max_connections = 1;
    let server = TestServer::start(options).await;
    let stream = server.connect_from(OTHER, "h2").await;
    let mut busy = Client::over(stream.expect("a handshake")).await;
    let busy = tokio::spawn(async move { busy.post("/held").await });
    server.begun.cancelled().await;
    let more = server.connect_from(OTHER, "h2").await;
    assert!(more.is_err(), "a second connection of the busy client");
    let mut next = Client::over(server.connect("h2").await.expect("a handshake")).await;
    assert_eq!(next.post("/fast").await.ok(), Some(StatusCode::OK));
    server.release.cancel();
    assert_eq!(busy.await.expect("a task").ok(), Some(StatusCode::OK));
    server.stop().await.expect("a clean end");
}

#[tokio::test]
async fn slow_headers_time_out() {
    let mut options = options();
    options.header_timeout = SHORT;
    let server = TestServer::start(options).await;
    let mut slow = server.connect("http/1.1").await.expect("a handshake");
    slow.write_all(b"POST /fast HTTP/1.1\r\nHost: loc")
        .await
        .expect("a part of a head");
    serves(&server).await;
    closed(&mut slow).await;
    server.stop().await.expect("a clean end");
}

#[tokio::test]
async fn a_client_without_a_request_is_disconnected() {
    let mut options = options();
    options.header_timeout = SHORT;
    let server = TestServer::start(options).await;
    for alpn in ["h2", "http/1.1"] {
        let mut silent = server.connect(alpn).await.expect("a handshake");
        closed(&mut silent).await;
    }
    server
        .eventually(r#"connections_total{outcome="idle"} 2"#)
        .await;
    server.stop().await.expect("a clean end");
}

#[tokio::test]
async fn invalid_data_fails_the_handshake() {
    let server = TestServer::start(options()).await;
    let mut plain = TcpStream::connect(server.address)
        .await
        .expect("a connection");
    plain
        .write_all(b"GET / HTTP/1.1\r\n\r\n")
        .await
        .expect("plain text");
    closed(&mut plain).await;
    server
        .eventually(r#"connections_total{outcome="handshake_failed"} 1"#)
        .await;
    serves(&server).await;
    server.stop().await.expect("a clean end");
}
