use super::*;
use serde_json::json;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

/// Answers every request with 503, like a load balancer whose API server is busy, and passes on the headers of the request.
async fn busy(stream: TcpStream, heads: mpsc::UnboundedSender<String>) -> std::io::Result<()> {
    let mut stream = stream;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    heads.send(String::from_utf8_lossy(&head).into_owned()).ok();
    let answer =
        b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
    stream.write_all(answer).await
}

/// A client for a cluster of a kubeconfig.
async fn client_of(cluster: &serde_json::Value) -> Client {
    ichor_certs::crypto_provider().install_default().ok();
    let kubeconfig = json!({
        "clusters": [{"name": "a", "cluster": cluster}],
        "contexts": [{"name": "a", "context": {"cluster": "a"}}],
        "current-context": "a",
    });
    let folder = tempfile::TempDir::new().expect("a folder");
    let file = folder.path().join("config");
    std::fs::write(&file, kubeconfig.to_string()).expect("a kubeconfig");
    let connect = ConnectArgs {
        kubeconfig: Some(file),
        ..ConnectArgs::default()
    };
    connect.client(None).await.expect("a client")
}

#[tokio::test]
async fn the_proxy_of_the_kubeconfig_is_used() {
    for (scheme, greeting) in [("http", "CONNECT api.invalid:6443 "), ("socks5", "\u{5}")] {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address");
        let proxy = format!("{scheme}://{address}");
        let cluster = json!({"server": "https://api.invalid:6443", "proxy-url": proxy});
        let client = client_of(&cluster).await;
        let asked = async {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            let mut begin = vec![0; greeting.len()];
            stream.read_exact(&mut begin).await.expect("a greeting");
            begin
        };
        let (answer, begin) = tokio::time::timeout(Duration::from_secs(20), async {
            tokio::join!(client.apiserver_version(), asked)
        })
        .await
        .expect("in time");
        answer.expect_err("the proxy closes the connection");
        assert_eq!(begin, greeting.as_bytes(), "{scheme}");
    }
}

#[tokio::test]
async fn a_request_is_sent_once_with_a_user_agent() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("its address");
    let (heads, mut seen) = mpsc::unbounded_channel();
    let server = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            busy(stream, heads.clone()).await.ok();
        }
    });
    let client = client_of(&json!({"server": format!("http://{address}")})).await;
    let answer = tokio::time::timeout(Duration::from_secs(20), client.apiserver_version()).await;
    answer.expect("no retries").expect_err("the server is busy");
    server.abort();
    let head = seen.recv().await.expect("a request").to_lowercase();
    let program = format!("user-agent: ichor/{}\r\n", env!("CARGO_PKG_VERSION"));
    assert!(head.contains(&program), "{head}");
    assert_eq!(seen.recv().await, None, "the request was sent again");
}

#[test]
fn the_end_of_a_client_certificate_is_read() {
    let mut params = rcgen::CertificateParams::default();
    params.not_after = rcgen::date_time_ymd(2026, 1, 2);
    let certificate = params
        .self_signed(&rcgen::KeyPair::generate().expect("a key"))
        .expect("a certificate");
    let mut config = Config::new("https://192.0.2.1".parse().expect("a URL"));
    assert_eq!(certificate_end(&config), None);
    config.auth_info.client_certificate_data = Some(BASE64_STANDARD.encode(certificate.pem()));
    assert_eq!(
        certificate_end(&config).map(minute).as_deref(),
        Some("2026-01-02 00:00 UTC")
    );
}
