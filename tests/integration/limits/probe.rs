//! Requests of other clients during an attack: reviews of normal objects and `/livez`, each on a new connection.

use anyhow::{Context, Result, ensure};
use http::Request;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use ichor_ground::handshake::{NAME, TlsSettings, connect};
use serde_json::json;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

/// Time for which the API server waits for the webhook.
const DEADLINE: Duration = Duration::from_secs(5);
/// Pause between two requests.
const PAUSE: Duration = Duration::from_millis(100);

/// Latencies of the requests. A failed request counts with the deadline.
#[derive(Debug, Default)]
pub struct Latencies {
    times: Vec<Duration>,
    failures: Vec<String>,
}

impl Latencies {
    fn add(&mut self, began: Instant, outcome: Result<()>) {
        match outcome {
            Ok(()) => self.times.push(began.elapsed()),
            Err(error) => {
                self.times.push(DEADLINE.max(began.elapsed()));
                self.failures.push(format!("{error:#}"));
            }
        }
    }

    /// Returns the latency that 99% of the requests did not exceed.
    pub fn p99(&self) -> Duration {
        let mut times = self.times.clone();
        times.sort();
        let at = (times.len() * 99).div_ceil(100).saturating_sub(1);
        times.get(at).copied().unwrap_or(DEADLINE)
    }

    /// Returns the number of requests.
    pub fn len(&self) -> usize {
        self.times.len()
    }

    /// Returns why requests failed.
    pub fn failures(&self) -> &[String] {
        &self.failures
    }
}

/// Sends reviews of a TalosCluster and of a TalosEtcdBackup in turn until `stop`. Both must be accepted.
pub async fn reviews(webhook: SocketAddr, tls: TlsSettings, stop: CancellationToken) -> Latencies {
    let bodies = [
        ("TalosCluster", "talosclusters", cluster()),
        ("TalosEtcdBackup", "talosetcdbackups", backup()),
    ]
    .map(|(kind, resource, object)| {
        let body = review(kind, resource, &object).to_string();
        (format!("/validate/{resource}"), Bytes::from(body))
    });
    let turn = AtomicUsize::new(0);
    probe(stop, || async {
        let turn = turn.fetch_add(1, Ordering::Relaxed) % bodies.len();
        let (path, body) = bodies.get(turn).context("a review")?;
        let (status, answer) = post(webhook, &tls, path, body).await?;
        ensure!(status == 200, "{path}: {status}");
        let review: serde_json::Value = serde_json::from_slice(&answer)?;
        ensure!(review["response"]["allowed"] == true, "{path}: {review}");
        Ok(())
    })
    .await
}

/// Requests `/livez` until `stop`.
pub async fn livez(admin: SocketAddr, stop: CancellationToken) -> Latencies {
    probe(stop, || async {
        let mut stream = TcpStream::connect(admin).await?;
        let request = "GET /livez HTTP/1.1\r\nHost: admin\r\nConnection: close\r\n\r\n";
        stream.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        ensure!(answer.starts_with("HTTP/1.1 200"), "{answer:?}");
        Ok(())
    })
    .await
}

async fn probe<F>(stop: CancellationToken, one: impl Fn() -> F) -> Latencies
where
    F: Future<Output = Result<()>>,
{
    let mut latencies = Latencies::default();
    while !stop.is_cancelled() {
        let began = Instant::now();
        let outcome = tokio::time::timeout(ichor_ground::wait::TIMEOUT, one()).await;
        let outcome = outcome.context("no answer in time").and_then(|done| done);
        latencies.add(began, outcome);
        tokio::time::sleep(PAUSE).await;
    }
    latencies
}

/// Posts a review on a new connection. Returns the status code and the body.
pub async fn post(
    webhook: SocketAddr,
    tls: &TlsSettings,
    path: &str,
    body: &Bytes,
) -> Result<(u16, Bytes)> {
    let (stream, _) = connect(webhook, tls, "http/1.1").await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let request = Request::post(format!("https://{NAME}{path}"))
        .header("host", NAME)
        .header("content-type", "application/json")
        .body(Full::new(body.clone()))?;
    let answer = sender.send_request(request).await?;
    let status = answer.status().as_u16();
    Ok((status, answer.into_body().collect().await?.to_bytes()))
}

/// Returns a review of a creation. Any client that reaches the port may claim to be an administrator.
pub fn review(kind: &str, resource: &str, object: &serde_json::Value) -> serde_json::Value {
    json!({
        "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
        "request": {
            "uid": "normal", "operation": "CREATE", "name": object["metadata"]["name"], "namespace": "ichor-system",
            "kind": {"group": "ichor.maesh.dev", "version": "v1alpha1", "kind": kind},
            "resource": {"group": "ichor.maesh.dev", "version": "v1alpha1", "resource": resource},
            "userInfo": {"username": "alice", "groups": ["system:masters", "system:authenticated"]},
            "object": object, "oldObject": null, "dryRun": false, "options": null,
        },
    })
}

/// Returns a typical TalosCluster.
pub fn cluster() -> serde_json::Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosCluster",
        "metadata": {"name": "normal", "namespace": "ichor-system"},
        "spec": {
            "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.2",
            "secretsBundleRef": {"name": "normal-bundle"}, "kubernetesAccess": "bundle",
        },
    })
}

/// Returns a typical TalosEtcdBackup.
fn backup() -> serde_json::Value {
    json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosEtcdBackup",
        "metadata": {"name": "nightly", "namespace": "ichor-system"},
        "spec": {
            "clusterRef": {"name": "normal"}, "schedule": "0 3 * * *",
            "destination": {"volume": {"claimName": "snapshots"}}, "noEncryption": true,
        },
    })
}
