//! Tests the client with answers that the S3 server of the integration tests does not give.

use super::*;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use http::{HeaderMap, Method, StatusCode};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

/// Returns the code and the message with which a service refuses a PUT.
type Rule = fn(&HeaderMap) -> Option<(&'static str, &'static str)>;

/// Returns a listener, and a store at its address.
async fn listen(token: Option<&str>) -> (TcpListener, Store) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
    let s3 =
        json!({"endpoint": endpoint, "bucket": "backups", "credentialsSecretRef": {"name": "s3"}});
    let store = Store::s3(&bucket(s3, token), "prod").expect("a store");
    (listener, store)
}

fn bucket(s3: serde_json::Value, token: Option<&str>) -> Bucket {
    let s3 = serde_json::from_value(s3).expect("a destination");
    let keys = [("accessKeyID", "id"), ("secretAccessKey", "key")].into_iter();
    let keys = keys.chain(token.map(|it| ("sessionToken", it)));
    let data = keys.map(|(key, value)| (key.to_owned(), ByteString(value.into())));
    let secret = Secret {
        data: Some(data.collect()),
        ..Secret::default()
    };
    Bucket::of(&s3, Some(&secret), true).expect("a bucket")
}

async fn answer(rule: Rule, request: Request) -> Response {
    let (head, body) = request.into_parts();
    axum::body::to_bytes(body, usize::MAX)
        .await
        .expect("a body");
    if let Some((code, message)) = rule(&head.headers).filter(|_| head.method == Method::PUT) {
        let error = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
        return (StatusCode::BAD_REQUEST, error).into_response();
    }
    let result = "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>";
    ([("etag", "1")], result).into_response()
}

/// Stores a snapshot and a record, as the controller does.
async fn store_snapshot(store: Store) -> anyhow::Result<()> {
    let mut database = vec![0; 4096];
    database[16..20].copy_from_slice(&0xED0C_DAED_u32.to_le_bytes());
    database.extend(Sha256::digest(&database));
    let (packing, parts) = store.pack("a.snap.zst", &[]).await?;
    parts.send(database).await?;
    drop(parts);
    packing.finish(Ok(())).await?;
    Ok(store.write("a.json", b"{}".to_vec()).await?)
}

#[tokio::test]
#[rustfmt::skip]
async fn an_upload_has_the_checksums_and_the_token_that_its_service_requires() {
    const CHECKSUM: &str = "x-amz-checksum-sha256";
    const LOCKED: &str = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Part requests with Object Lock parameters";
    let object_lock: Rule = |it| (!it.contains_key(CHECKSUM)).then_some(("InvalidRequest", LOCKED));
    let no_checksums: Rule = |it| it.contains_key(CHECKSUM).then_some(("NotImplemented", ""));
    let temporary: Rule = |it| match it.get("x-amz-security-token") {
        Some(token) => (token != "new").then_some(("ExpiredToken", "")),
        None => Some(("InvalidAccessKeyId", "")),
    };
    for (what, rule, token, want) in [
        ("Object Lock", object_lock, None, "stored"),
        ("no checksums", no_checksums, None, "stored"),
        ("a token", temporary, Some("new\n"), "stored"),
        ("an old token", temporary, Some("old"), "renew the temporary credentials"),
        ("no token", temporary, None, "session token"),
    ] {
        let (listener, store) = listen(token).await;
        let service = axum::Router::new().fallback(move |request: Request| answer(rule, request));
        let server = tokio::spawn(axum::serve(listener, service).into_future());
        let got = store.upload(store_snapshot).await.map_or_else(|it| format!("{it:#}"), |()| "stored".to_owned());
        assert!(got.contains(want), "{what}: {got}");
        server.abort();
    }
}

#[tokio::test]
#[rustfmt::skip]
async fn a_broken_connection_is_not_blamed_on_the_endpoint() {
    for (answer, want) in [
        ("", "broke"),
        ("HTTP/1.1 200 OK\r\ncontent-length: 900\r\n\r\n<Result>", "broke"),
        ("HTTP/1.1 200 OK\r\ncontent-length: 6\r\n\r\n<html>", "endpoint of an S3 service"),
        ("SSH-2.0-OpenSSH\r\n", "endpoint of an S3 service"),
    ] {
        let (listener, store) = listen(None).await;
        let server = tokio::spawn(async move {
            while let Ok((mut connection, _)) = listener.accept().await {
                let _request = connection.read(&mut [0; 8192]).await;
                connection.write_all(answer.as_bytes()).await.ok();
            }
        });
        let error = store_snapshot(store).await.expect_err("no upload").to_string();
        assert!(error.contains(want), "{answer:?}: {error}");
        server.abort();
    }
}

#[test]
fn a_bucket_with_a_dot_stays_out_of_the_host_name_of_a_certificate() {
    for (scheme, name, path_style, want) in [
        ("https", "backups", None, false),
        ("https", "backups", Some(true), true),
        ("https", "backups.example.com", None, true),
        ("https", "backups.example.com", Some(false), false),
        ("http", "backups.example.com", None, false),
    ] {
        let s3 = json!({
            "endpoint": format!("{scheme}://s3.example.com"), "bucket": name,
            "pathStyle": path_style, "credentialsSecretRef": {"name": "s3"},
        });
        assert_eq!(bucket(s3.clone(), None).is_path_style, want, "{s3}");
    }
}

#[test]
fn a_post_quantum_identity_decrypts_what_is_encrypted_for_its_public_key() {
    use age::secrecy::ExposeSecret as _;
    let identity = age::pq::Identity::generate();
    let recipients = [identity.to_public().to_string()];
    let file = format!(
        "# public key: {}\n{}\n",
        recipients[0],
        identity.to_string().expose_secret()
    );
    let identities = Identities::parse(file.as_bytes()).expect("an identity");
    assert!(identities.match_any(&recipients));

    let encrypted = encrypt(b"content", &recipients).expect("a file");
    let plain = identities.open(encrypted.as_slice()).expect("a reader");
    assert_eq!(std::io::read_to_string(plain).expect("text"), "content");

    let others = [age::pq::Identity::generate().to_public().to_string()];
    assert!(!identities.match_any(&others));
    let encrypted = encrypt(b"content", &others).expect("a file");
    let error = identities
        .open(encrypted.as_slice())
        .err()
        .expect("an error");
    assert!(error.is::<WrongKey>());
}
