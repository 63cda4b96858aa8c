//! The server with real sockets and rustls as the client.

mod age;
mod drain;
mod hostile;
mod test_server;

use http::StatusCode;
use std::time::Duration;
use test_server::{TestServer, options};

#[tokio::test]
async fn http_1_and_http_2_are_served() {
    let server = TestServer::start(options()).await;
    for alpn in ["h2", "http/1.1"] {
        let stream = server.connect(alpn).await.expect("a handshake");
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(alpn.as_bytes()));
        let mut client = test_server::Client::over(stream).await;
        for _ in 0..3 {
            assert_eq!(
                client.post("/fast").await.expect("an answer"),
                StatusCode::OK
            );
        }
    }
    server.stop().await.expect("a clean end");
}

#[tokio::test]
async fn tls_1_2_is_refused() {
    let server = TestServer::start(options()).await;
    let refused = server
        .connect_with(&[&rustls::version::TLS12], "h2", None)
        .await;
    assert!(refused.is_err());
    server
        .eventually(r#"connections_total{outcome="handshake_failed"} 1"#)
        .await;
    server.stop().await.expect("a clean end");
}

#[tokio::test]
async fn with_a_client_ca_only_its_clients_are_accepted() {
    let server = TestServer::start_with_client_ca(options(), &[]).await;
    let versions = [&rustls::version::TLS13];
    assert!(
        !server.is_served(&versions, None).await,
        "a client without a certificate"
    );
    let known = Some(server.client());
    assert!(server.is_served(&versions, known).await);

    // The CA can be replaced; an invalid CA changes nothing.
    assert!(server.trust_clients(Vec::new()).is_err());
    assert!(server.trust_clients(vec![b"nothing".to_vec()]).is_err());
    let known = Some(server.client());
    assert!(server.is_served(&versions, known).await);
    server
        .trust_clients(vec![TestServer::stranger()])
        .expect("a CA");
    let known = Some(server.client());
    assert!(!server.is_served(&versions, known).await);
    server.stop().await.expect("a clean end");
}

/// The CA of a cluster also signs certificates of kubelets and users.
#[tokio::test]
async fn with_client_names_only_certificates_with_such_a_name_are_accepted() {
    for (names, let_in) in [
        (&["kube-apiserver"][..], false),
        (&["kube-apiserver", "localhost"], true),
        (&["rcgen self signed cert"], true),
    ] {
        let server = TestServer::start_with_client_ca(options(), names).await;
        let client = Some(server.client());
        let accepted = server.is_served(&[&rustls::version::TLS13], client).await;
        assert_eq!(accepted, let_in, "{names:?}");
        server.stop().await.expect("a clean end");
    }
}

/// [rotate-without-loss]: new handshakes get the renewed certificate, and open connections are not affected.
#[tokio::test]
async fn a_new_certificate_is_served_without_a_restart() {
    let server = TestServer::start(options()).await;
    let before = server.connect("h2").await.expect("a handshake");
    let leaf = test_server::leaf(&before);
    let mut client = test_server::Client::over(before).await;
    assert_eq!(
        client.post("/fast").await.expect("an answer"),
        StatusCode::OK
    );
    server.renew();
    let after = server.connect("h2").await.expect("a handshake");
    assert_ne!(test_server::leaf(&after), leaf);
    assert_eq!(
        client.post("/fast").await.expect("an answer"),
        StatusCode::OK
    );
    server.stop().await.expect("a clean end");
}

/// Moves the clock of the runtime forward.
async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
    // The timers that are due expire before this one.
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// API servers use their connections again.
#[tokio::test]
async fn a_used_connection_outlives_the_header_timeout() {
    let mut options = options();
    let header_timeout = options.header_timeout;
    options.idle_timeout = Duration::from_hours(1);
    let server = TestServer::start(options).await;
    for alpn in ["h2", "http/1.1"] {
        let mut unused =
            test_server::Client::over(server.connect(alpn).await.expect("a handshake")).await;
        let mut used =
            test_server::Client::over(server.connect(alpn).await.expect("a handshake")).await;
        assert_eq!(used.post("/fast").await.ok(), Some(StatusCode::OK));
        skip(header_timeout).await;
        unused.ended().await;
        assert_eq!(used.post("/fast").await.ok(), Some(StatusCode::OK));
    }
    server.stop().await.expect("a clean end");
}

#[tokio::test]
async fn an_idle_connection_is_closed() {
    let mut options = options();
    options.idle_timeout = Duration::from_millis(100);
    let header_timeout = options.header_timeout;
    let server = TestServer::start(options).await;
    let mut client =
        test_server::Client::over(server.connect("h2").await.expect("a handshake")).await;
    assert_eq!(
        client.post("/fast").await.expect("an answer"),
        StatusCode::OK
    );
    // The idle timeout applies after this one.
    skip(header_timeout).await;
    client.ended().await;
    server.eventually("ichor_webhook_connections_open 0").await;
    server.stop().await.expect("a clean end");
}
