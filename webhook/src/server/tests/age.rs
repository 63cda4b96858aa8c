//! An old connection ends without failing a request.

use super::test_server::{Client, TestServer};
use crate::server::ServeOptions;
use crate::server::connection::MAX_AGE;
use http::StatusCode;
use std::time::Duration;

async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn an_old_connection_answers_its_open_request_and_ends() {
    for alpn in ["h2", "http/1.1"] {
        let server = TestServer::start(ServeOptions::default()).await;
        let mut client = Client::over(server.connect(alpn).await.expect("a handshake")).await;
        let (status, ()) = tokio::join!(client.post("/held"), async {
            server.begun.cancelled().await;
            skip(MAX_AGE).await;
            server.release.cancel();
        });
        assert_eq!(status.expect("an answer"), StatusCode::OK, "{alpn}");
        assert!(client.ended().await, "{alpn}: closed in order");
    }
}

#[tokio::test]
async fn an_old_http_1_connection_ends_only_after_an_answer() {
    let server = TestServer::start(ServeOptions::default()).await;
    let mut client = Client::over(server.connect("http/1.1").await.expect("a handshake")).await;
    client.post("/fast").await.expect("an answer");
    skip(MAX_AGE + Duration::from_secs(20)).await;
    let status = client.post("/fast").await.expect("an answer");
    assert_eq!(status, StatusCode::OK);
    assert!(client.post("/fast").await.is_err(), "it is still open");
}
