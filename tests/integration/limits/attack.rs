//! Clients that attack the webhook and the admin port, and a managed API server with endless responses.

use crate::limits::probe::{cluster, post, review};
use anyhow::{Context, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http_body_util::Empty;
use hyper::body::Bytes;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use ichor_crds::TalosMachine;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::handshake::{NAME, TlsSettings};
use ichor_ground::pki::KubernetesCa;
use kube::api::PostParams;
use kube::{Api, Client};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::CancellationToken;

/// Time within which all connections with half-sent data are opened.
const OPENING: Duration = Duration::from_secs(5);

/// The cluster of the patches.
pub const PATCHED: &str = "patched";
/// The cluster of the stored machines.
const LARGE_CLUSTER: &str = "large";
/// Number of machines in it.
const MACHINES: usize = 1_000;
/// Additional bytes of a stored machine: the applied file, managed fields, and disks and links in its status.
const MACHINE_BYTES: usize = 12 << 10;

/// A request body and its path.
#[derive(Clone, Debug)]
pub struct Post {
    path: &'static str,
    body: Bytes,
}

/// One object with 40,000 discovery addresses, 0.6 MB.
pub fn many_addresses() -> Post {
    let mut object = cluster();
    object["spec"]["discovery"] = json!({"addresses": addresses(40_000)});
    Post {
        path: "/validate/talosclusters",
        body: review("TalosCluster", "talosclusters", &object)
            .to_string()
            .into(),
    }
}

/// One machine with 3,000 addresses, 51 KB.
pub fn many_lookups() -> Post {
    let uuid = "0a0b0c0d-1111-4222-8333-444455556666";
    let object = json!({
        "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
        "metadata": {"name": uuid, "namespace": "ichor-system"},
        "spec": {
            "clusterRef": {"name": "normal"}, "approval": "Pending", "role": "worker",
            "identity": {"uuid": uuid}, "endpoint": "10.5.0.9",
            "network": {"addresses": addresses(3_000)},
        },
    });
    Post {
        path: "/validate/talosmachines",
        body: review("TalosMachine", "talosmachines", &object)
            .to_string()
            .into(),
    }
}

/// 2.2 million empty strings in `userInfo.groups`.
pub fn many_groups() -> Post {
    let mut asked = review("TalosCluster", "talosclusters", &cluster());
    asked["request"]["userInfo"]["groups"] = Value::from("GROUPS");
    let groups = format!("[{}\"\"]", "\"\",".repeat(2_199_999));
    Post {
        path: "/validate/talosclusters",
        body: asked.to_string().replace("\"GROUPS\"", &groups).into(),
    }
}

/// 1.7 million numbers in `spec`.
pub fn many_numbers() -> Post {
    let mut object = cluster();
    object["spec"]["unknown"] = Value::from("NUMBERS");
    let asked = review("TalosCluster", "talosclusters", &object).to_string();
    let numbers = format!("[{}1.5]", "1.5,".repeat(1_699_999));
    Post {
        path: "/validate/talosclusters",
        body: asked.replace("\"NUMBERS\"", &numbers).into(),
    }
}

/// Patches of 1 KB and of 180 KB that expand to hundreds of thousands of maps, and an update of a patch with nearly the maximum number of
/// maps.
pub fn many_maps() -> Vec<Post> {
    let list = |item: &str, count: usize| vec![item; count].join(",");
    let within = |maps: &str| format!("machine: {{kubelet: {{extraConfig: {{{maps}}}}}}}\n");
    let aliases = format!(
        "a: &a {{x: y}}, b: &b [{}], c: &c [{}], d: [{}]",
        list("*a", 70),
        list("*b", 70),
        list("*c", 60)
    );
    let written = format!(
        "a: &a [{}], b: [{}]",
        list("{x: y}", 25_000),
        list("*a", 12)
    );
    // The cluster's ID is immutable, so the previous patch is also checked.
    let most = |id: &str| {
        let maps = format!("a: [{}]", list("{x: y}", 7_000));
        format!("{}cluster: {{id: {id}}}\n", within(&maps))
    };
    vec![
        patch(PATCHED, &within(&aliases), None),
        patch(PATCHED, &within(&written), None),
        patch(PATCHED, &most("a"), Some(&most("b"))),
    ]
}

/// Patches for a cluster that does not exist, which are checked against the configurations of every contract: one with nearly the maximum
/// number of values, and one with nearly the maximum number of documents. No contract accepts them, because a patch may not change the
/// cluster's ID. For an update, the previous patch is also checked.
pub fn without_a_cluster(is_change: bool) -> Vec<Post> {
    let values: Vec<String> = (0..45_000).map(|at| format!("k{at}: v, ")).collect();
    let values = values.concat();
    let values = |id: &str| format!("cluster: {{id: {id}}}\nmachine: {{sysctls: {{{values}}}}}\n");
    let document = |at| format!("---\napiVersion: v1alpha1\nkind: LinkConfig\nname: a{at}\n");
    let documents = (0..990).map(document).collect::<Vec<_>>().concat();
    let documents = |id: &str| format!("cluster: {{id: {id}}}\n{documents}");
    let nowhere = |new: &str, old: &str| patch("nowhere", new, is_change.then_some(old));
    vec![
        nowhere(&values("a"), &values("b")),
        nowhere(&documents("a"), &documents("b")),
    ]
}

/// The deletion of a cluster, for which the controller lists all its machines.
pub fn deletion() -> Post {
    let mut asked = review("TalosCluster", "talosclusters", &cluster());
    let request = &mut asked["request"];
    request["operation"] = "DELETE".into();
    request["name"] = LARGE_CLUSTER.into();
    request["oldObject"] = request["object"].take();
    request["oldObject"]["metadata"]["name"] = LARGE_CLUSTER.into();
    Post {
        path: "/validate/talosclusters",
        body: asked.to_string().into(),
    }
}

/// Creates the machines of a large cluster.
pub async fn store_machines(client: Client) -> Result<()> {
    let machines: Api<TalosMachine> = Api::namespaced(client, NAMESPACE);
    let store = |number: usize| {
        let machines = machines.clone();
        async move {
            let uuid = format!("0a0b0c0d-1111-4222-8333-{number:012x}");
            let machine = serde_json::from_value(json!({
                "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosMachine",
                "metadata": {"name": uuid, "annotations": {"note": "x".repeat(MACHINE_BYTES)}},
                "spec": {
                    "clusterRef": {"name": LARGE_CLUSTER}, "approval": "Pending",
                    "identity": {"uuid": uuid}, "hostname": format!("worker-{number}"),
                },
            }))?;
            machines.create(&PostParams::default(), &machine).await?;
            anyhow::Ok(())
        }
    };
    let all = stream::iter((0..MACHINES).map(store));
    all.buffer_unordered(16).try_collect().await
}

/// Patches that delete items of a list: 6,000 items, and the maximum number, each after 5,000 others.
pub fn many_deletes() -> Vec<Post> {
    let items = |item: &str, count: usize| item.repeat(count);
    let delete = "{path: z, $patch: delete},";
    let last = items("{path: a},", 5_000) + &items("{path: z},", 1_000);
    let files = |items: String| format!("machine: {{files: [{items}]}}\n");
    let most = files(last + &items(delete, 1_000));
    vec![
        patch(PATCHED, &files(items(delete, 6_000)), None),
        patch(PATCHED, &most, Some(&most.replace("path: a", "path: b"))),
    ]
}

/// Returns the creation or the update of a patch for `cluster`.
fn patch(cluster: &str, text: &str, old: Option<&str>) -> Post {
    let object = |text: &str| {
        json!({
            "apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosConfigPatch",
            "metadata": {"name": "hostile", "namespace": "ichor-system"},
            "spec": {"clusterRef": {"name": cluster}, "patch": text},
        })
    };
    let mut asked = review("TalosConfigPatch", "talosconfigpatches", &object(text));
    if let Some(old) = old {
        asked["request"]["operation"] = "UPDATE".into();
        asked["request"]["oldObject"] = object(old);
    }
    Post {
        path: "/validate/talosconfigpatches",
        body: asked.to_string().into(),
    }
}

fn addresses(number: u32) -> Vec<String> {
    let first = u32::from(Ipv4Addr::new(10, 0, 0, 1));
    let all = (0..number).map(|n| Ipv4Addr::from(first + n).to_string());
    all.collect()
}

/// Posts a review once and returns the message of its refusal.
pub async fn refusal(webhook: SocketAddr, tls: &TlsSettings, what: &Post) -> Result<String> {
    let (status, answer) = post(webhook, tls, what.path, &what.body).await?;
    ensure!(status == 200, "{status}");
    let answer: Value = serde_json::from_slice(&answer)?;
    let message = answer["response"]["status"]["message"].as_str();
    Ok(message.context("a refusal")?.to_owned())
}

/// Posts reviews until `stop` and returns their number.
pub async fn posts(
    webhook: SocketAddr,
    tls: TlsSettings,
    what: Post,
    stop: CancellationToken,
) -> u64 {
    let mut sent = 0;
    while !stop.is_cancelled() {
        let once = post(webhook, &tls, what.path, &what.body);
        // An attacker does not care whether a review is refused, answered or interrupted.
        let once = tokio::time::timeout(Duration::from_secs(10), once);
        tokio::select! {
            () = stop.cancelled() => {}
            _ = once => sent += 1,
        }
    }
    sent
}

/// Returns the first half of a request.
pub fn half_request() -> Bytes {
    Bytes::from_static(b"GET /livez HTTP/1.1\r\nHost: admin\r\n")
}

/// Returns a ClientHello of 64 KiB without its end, in TLS records of 16 KiB.
pub fn half_handshake() -> Bytes {
    let mut record = vec![0_u8; 5 + (16 << 10)];
    record[..5].copy_from_slice(&[22, 3, 1, 0x40, 0]);
    let mut records = record.repeat(4);
    // The type and the length of the message.
    records[5..9].copy_from_slice(&[1, 0, 0xff, 0xff]);
    records.truncate(65_000);
    records.into()
}

/// Keeps `connections` open from one address on which only `half` is sent, and opens each again 10 s after it was closed. Returns how many
/// were opened. The first ones are opened within 5 s.
pub async fn half_sent(
    target: SocketAddr,
    half: Bytes,
    client: u8,
    connections: usize,
    stop: CancellationToken,
) -> u64 {
    let opened = Arc::new(AtomicU64::new(0));
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..connections {
        let share = u32::try_from(number).unwrap_or(u32::MAX);
        let turn = OPENING * share / u32::try_from(connections).unwrap_or(u32::MAX);
        let opened = Arc::clone(&opened);
        let (half, stop) = (half.clone(), stop.clone());
        tasks.spawn(async move {
            tokio::time::sleep(turn).await;
            while !stop.is_cancelled() {
                tokio::select! {
                    () = stop.cancelled() => {}
                    held = hold(target, &half, client, &opened) => if held.is_err() {
                        tokio::time::sleep(Duration::from_millis(500)).await;
                    },
                }
            }
        });
    }
    while tasks.join_next().await.is_some() {}
    opened.load(Ordering::Relaxed)
}

/// Holds one connection until the server closes it.
async fn hold(target: SocketAddr, half: &[u8], client: u8, opened: &AtomicU64) -> Result<()> {
    let mut stream = connect_from(client, target).await?;
    opened.fetch_add(1, Ordering::Relaxed);
    // The server may reset the connection.
    if stream.write_all(half).await.is_ok() {
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).await.unwrap_or_default();
    }
    // Without this pause, the attack would be a flood of SYN packets, against which the program can do nothing.
    tokio::time::sleep(Duration::from_secs(10)).await;
    Ok(())
}

/// Connects from an address that no other client has.
async fn connect_from(client: u8, target: SocketAddr) -> Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from((IpAddr::from([127, 1, 0, client]), 0)))?;
    Ok(socket.connect(target).await?)
}

/// An HTTP/2 connection that answers pings and sends nothing. It is closed when this value is dropped.
type Idle = SendRequest<Empty<Bytes>>;

/// Opens this number of idle connections from one address.
pub async fn idle(webhook: SocketAddr, tls: &TlsSettings, number: usize) -> Result<Vec<Idle>> {
    let mut roots = RootCertStore::empty();
    for ca in CertificateDer::pem_slice_iter(&tls.bundle) {
        roots.add(ca?)?;
    }
    let config = ClientConfig::builder_with_provider(ichor_certs::crypto_provider().into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots);
    let mut config = config.with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let connector = TlsConnector::from(Arc::new(config));
    let opened = (0..number).map(|_| open(webhook, &connector));
    stream::iter(opened)
        .buffer_unordered(16)
        .try_collect()
        .await
}

async fn open(webhook: SocketAddr, connector: &TlsConnector) -> Result<Idle> {
    let stream = connect_from(1, webhook).await?;
    let stream = connector.connect(ServerName::try_from(NAME)?, stream);
    let io = TokioIo::new(stream.await?);
    let (sender, connection) = http2::handshake(TokioExecutor::new(), io).await?;
    tokio::spawn(connection);
    Ok(sender)
}

/// The API server of a managed cluster, which sends endless responses.
#[derive(Debug)]
pub struct EndlessServer {
    /// Its address.
    pub address: SocketAddr,
    /// Number of received requests.
    pub requests: Arc<AtomicU64>,
    task: tokio::task::JoinHandle<()>,
}

impl EndlessServer {
    /// Starts the server with a certificate of `ca`.
    pub async fn start(ca: &KubernetesCa) -> Result<Self> {
        let pair = ca.server(Ipv4Addr::LOCALHOST.into(), "kubernetes")?;
        let certificate = CertificateDer::from_pem_slice(pair.certificate.as_bytes())?;
        let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes())?;
        let config =
            rustls::ServerConfig::builder_with_provider(ichor_certs::crypto_provider().into())
                .with_safe_default_protocol_versions()?
                .with_no_client_auth()
                .with_single_cert(vec![certificate], key)?;
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let requests = Arc::<AtomicU64>::default();
        let count = Arc::clone(&requests);
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (acceptor, count) = (acceptor.clone(), Arc::clone(&count));
                tokio::spawn(async move { endless(acceptor, stream, &count).await });
            }
        });
        Ok(Self {
            address,
            requests,
            task,
        })
    }
}

impl Drop for EndlessServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn endless(acceptor: TlsAcceptor, stream: TcpStream, requests: &AtomicU64) -> Result<()> {
    let mut stream = acceptor.accept(stream).await.context("a handshake")?;
    let mut request = [0; 8192];
    ensure!(stream.read(&mut request).await? > 0, "no request");
    requests.fetch_add(1, Ordering::Relaxed);
    let head =
        "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n\r\n{\"status\":{\"conditions\":[{}";
    stream.write_all(head.as_bytes()).await?;
    let more = b",{}".repeat(1 << 14);
    loop {
        stream.write_all(&more).await?;
    }
}
