//! Tests access to an API server that does not follow the rules.

use super::twins::Freshness;
use super::*;
use crate::runtime::test_api_server::TestApiServer;
use kube::api::ListParams;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// Returns the listener of an API server, and access to it.
async fn listen() -> (TcpListener, Nodes) {
    ichor_certs::crypto_provider().install_default().ok();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("its address");
    let url = format!("http://{address}").parse().expect("a URL");
    let client = endpoint::client(&Config::new(url), true, 1).expect("a client");
    (listener, Nodes::new(client, "other", Vec::new()))
}

/// Runs an API server that sends `head`, and then `more` without end. Returns the result of the client, and the number of bytes that it
/// accepted.
async fn answered(head: &str, more: &[u8]) -> (Result<Option<SeenNode>, AccessRefused>, usize) {
    let (listener, nodes) = listen().await;
    let server = async {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        let mut request = [0; 4096];
        let read = stream.read(&mut request).await.expect("a request");
        assert_ne!(read, 0, "no request");
        stream.write_all(head.as_bytes()).await.expect("the head");
        let mut sent = 0;
        while stream.write_all(more).await.is_ok() {
            sent += more.len();
        }
        sent
    };
    // The client closes the connection when it is dropped.
    let asked = async move { nodes.get("worker-1").await };
    tokio::join!(asked, server)
}

/// The etcd of the cluster may have no quorum.
#[tokio::test]
async fn an_error_of_an_api_server_is_an_answer() {
    let (listener, nodes) = listen().await;
    let server = async {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        let mut request = [0; 4096];
        let read = stream.read(&mut request).await.expect("a request");
        assert_ne!(read, 0, "no request");
        let error = b"HTTP/1.1 500 Internal Server Error\r\nContent-Length: 0\r\n\r\n";
        stream.write_all(error).await.expect("sent");
        stream
    };
    let (answers, stream) = tokio::join!(nodes.answers(), server);
    assert!(answers);
    drop((stream, listener));
    assert!(!nodes.answers().await, "nothing listens there");
}

#[tokio::test]
async fn requests_to_a_managed_cluster_have_a_user_agent() {
    let (listener, nodes) = listen().await;
    let server = async {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.expect("a head"));
        }
        String::from_utf8_lossy(&head).to_lowercase()
    };
    let (seen, head) = tokio::join!(nodes.get("worker-1"), server);
    seen.expect_err("no answer");
    let program = format!("user-agent: ichor-controller/{}", env!("CARGO_PKG_VERSION"));
    assert!(head.contains(&program), "{head}");
}

/// The API server of a managed cluster must not be able to exhaust the controller's memory.
#[tokio::test]
async fn an_endless_response_is_an_error_that_names_the_cluster() {
    let head = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n\r\n[";
    let (seen, sent) = answered(head, &vec![b' '; 65_536]).await;
    let error = seen.expect_err("no Node");
    assert!(matches!(error, AccessRefused::TooLarge(_)), "{error}");
    assert!(error.to_string().contains("cluster other"), "{error}");
    assert!(sent < 16 << 20, "{sent} bytes were taken");
    // Headers without end.
    let head = "HTTP/1.1 200 OK\r\n";
    let (seen, sent) = answered(head, &b"X-Padding: 0123456789\r\n".repeat(100)).await;
    let error = seen.expect_err("no Node");
    assert!(matches!(error, AccessRefused::Unavailable(..)), "{error}");
    assert!(sent < 16 << 20, "{sent} bytes were taken");
}

/// Lists the objects of an API server that needs a second for each answer. Returns their number.
async fn listed(objects: Vec<Value>) -> Result<usize, AccessRefused> {
    let server = TestApiServer::new(Duration::from_secs(1));
    server.store(objects);
    let nodes = Nodes::new(server.client(), "other", Vec::new());
    let every = |_: object::Node| Some(());
    let list = nodes.list(NODES, ListParams::default(), usize::MAX, every);
    Ok(list.await?.len())
}

#[tokio::test(start_paused = true)]
async fn a_page_that_is_too_large_is_read_in_smaller_ones() {
    let node = |size: usize| json!({"metadata": {"annotations": {"a": "x".repeat(size)}}});
    let number = listed(vec![node(50_000); 60]).await;
    assert_eq!(number.expect("a list"), 60);
    let error = listed(vec![node(2 << 20)]).await.expect_err("too large");
    assert!(matches!(error, AccessRefused::TooLarge(_)), "{error}");
}

/// Each element needs more memory than its two characters.
#[tokio::test(start_paused = true)]
async fn an_object_with_very_many_elements_is_not_read() {
    let addresses = vec![json!({}); 100_000];
    let node = json!({"status": {"addresses": addresses}});
    let error = listed(vec![node]).await.expect_err("too large");
    assert!(matches!(error, AccessRefused::TooLarge(_)), "{error}");
}

#[tokio::test(start_paused = true)]
async fn an_endless_list_ends() {
    let error = listed(vec![json!({}); 100_000]).await;
    let error = error.expect_err("no end");
    assert!(matches!(error, AccessRefused::Unavailable(..)), "{error}");
}

#[tokio::test]
async fn a_failed_request_names_the_url_and_the_cause() {
    let (listener, mut nodes) = listen().await;
    drop(listener);
    nodes.url = Some("https://api.example:6443".to_owned());
    let error = nodes.get("a").await.expect_err("nothing listens");
    let want = "failed at https://api.example:6443: the connection was refused";
    assert!(error.to_string().ends_with(want), "{error}");
}

/// [fenced-by-lease]
#[tokio::test]
async fn nothing_is_changed_without_a_lease() {
    let server = TestApiServer::new(Duration::ZERO);
    let held = Fence::new();
    held.extend(clock::monotonic(), Duration::from_mins(1));
    for (leases, may) in [
        (vec![], false),
        (vec![held.clone()], true),
        (vec![held, Fence::new()], false),
    ] {
        let nodes = Nodes::new(server.client(), "other", leases);
        let request = Request::new(NODES).get("worker-1", &GetParams::default());
        assert_eq!(nodes.change(request).await.is_ok(), may);
    }
}

/// Runs a search until its request has arrived.
async fn requested(listener: &TcpListener, search: impl Future) -> TcpStream {
    let server = async {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.expect("a head"));
        }
        stream
    };
    let stream = tokio::select! {
        stream = server => Some(stream),
        _ = search => None,
    };
    stream.expect("a request before the end of the search")
}

async fn send_list(mut stream: TcpStream, status: StatusCode, items: &[Value]) {
    let body = json!({"items": items}).to_string();
    let length = body.len();
    let text =
        format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(text.as_bytes()).await.expect("sent");
}

/// [read-live-before-acting]
#[tokio::test]
async fn searches_for_twins_share_a_later_list_even_if_its_caller_is_cancelled() {
    let uuid = "4c4c4544-0042-3510-8052-b4c04f463133";
    let items = [json!({"metadata": {"name": "a"}, "status": {"nodeInfo": {"systemUUID": uuid}}})];
    for (status, want) in [
        (StatusCode::OK, [Some(None), Some(Some("\"a\"".to_owned()))]),
        (StatusCode::FORBIDDEN, [None, None]),
    ] {
        let (listener, nodes) = listen().await;
        let machine = uuid.parse().expect("a UUID");
        let [mut first, mut cancelled, mut own, mut other] = ["a", "a", "a", "b"]
            .map(|name| Box::pin(nodes.find_twin(name, machine, Freshness::Live)));
        let stream = requested(&listener, &mut first).await;
        for search in [&mut cancelled, &mut own, &mut other] {
            assert!(futures::poll!(search).is_pending());
        }
        // This list began before the other searches.
        send_list(stream, StatusCode::OK, &[]).await;
        assert_eq!(first.await.expect("a list"), None);

        let _unanswered = requested(&listener, &mut cancelled).await;
        drop(cancelled);
        let stream = requested(&listener, &mut own).await;
        // Another list would fail.
        drop(listener);
        send_list(stream, status, &items).await;
        assert_eq!([own.await.ok(), other.await.ok()], want, "{status}");
    }
}

#[tokio::test]
async fn a_recent_list_of_nodes_serves_until_their_number_changes() {
    let uuid = "4c4c4544-0042-3510-8052-b4c04f463133";
    let machine = uuid.parse().expect("a UUID");
    let node =
        |name| json!({"metadata": {"name": name}, "status": {"nodeInfo": {"systemUUID": uuid}}});
    let (listener, nodes) = listen().await;
    let (alone, both) = (vec![node("a")], vec![node("a"), node("b")]);
    for (answers, want) in [
        (vec![&alone], None),
        // Only the count is read, so the other name goes unnoticed.
        (vec![&vec![node("b")]], None),
        (vec![&both, &both], Some("\"b\"".to_owned())),
    ] {
        let mut search = Box::pin(nodes.find_twin("a", machine, Freshness::Recent));
        for items in answers {
            let stream = requested(&listener, &mut search).await;
            send_list(stream, StatusCode::OK, items).await;
        }
        assert_eq!(search.await.expect("a list"), want);
    }
}

/// Returns the number of requests with which the preflight reads a batch of two Nodes, in a cluster of this size.
async fn requests_for_a_batch(size: usize) -> usize {
    use ichor_core::operations::preflight::Facts;
    let (listener, nodes) = listen().await;
    let machine = |name: &str| {
        let spec = json!({"approval": "Approved", "clusterRef": {"name": "prod"}, "role": "worker", "identity": {"uuid": name}});
        json!({"metadata": {"name": name}, "spec": spec, "status": {"nodeName": name}})
    };
    let machines: Vec<_> =
        serde_json::from_value(json!([machine("n0"), machine("n1")])).expect("machines");
    let cluster = json!({"endpoint": "https://prod:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.2", "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "self"});
    let cluster =
        ichor_crds::TalosCluster::new("prod", serde_json::from_value(cluster).expect("a spec"));
    let spec = json!({"clusterRef": {"name": "prod"}, "kind": "reboot", "rollingReboot": {"maxUnavailable": 2}});
    let operation =
        ichor_crds::TalosOperation::new("reboot", serde_json::from_value(spec).expect("a spec"));
    let plan = ichor_core::operations::Procedure::of(&operation.spec, &cluster, &machines, None);
    let facts = Facts {
        operation: &operation,
        cluster: &cluster,
        machines: &machines,
        plan: &plan.expect("a plan"),
        now: jiff::Timestamp::UNIX_EPOCH,
    };
    let mut requests = 0;
    let serve = async {
        loop {
            let (mut stream, _) = listener.accept().await.expect("a request");
            let mut head = [0; 4096];
            let length = stream.read(&mut head).await.expect("its head");
            let head = String::from_utf8_lossy(&head[..length]);
            let number = |key: &str| {
                head.split_once(key)?
                    .1
                    .split(['&', ' '])
                    .next()?
                    .parse::<usize>()
                    .ok()
            };
            let all = if head.contains("spec.nodeName") || head.contains("budgets") {
                1
            } else {
                size
            };
            let first = number("continue=").unwrap_or_default();
            let end = all.min(first + number("limit=").expect("a limit"));
            let item = |index| json!({"metadata": {"name": format!("n{index}")}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
            let items: Vec<_> = (first..end).map(item).collect();
            let body = json!({"metadata": {"continue": (end < all).then(|| end.to_string())}, "items": items});
            let text = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{body}");
            stream.write_all(text.as_bytes()).await.expect("sent");
            requests += 1;
        }
    };
    tokio::select! {
        (capacity, obstacles) = Box::pin(nodes.drain_readings(&facts)) => assert!(capacity.is_ok() && obstacles.is_ok(), "{capacity:?} {obstacles:?}"),
        () = serve => {}
    }
    requests
}

#[tokio::test]
async fn the_preflight_of_a_batch_costs_the_same_in_a_larger_cluster() {
    assert_eq!(
        [
            requests_for_a_batch(100).await,
            requests_for_a_batch(1000).await
        ],
        [4, 4]
    );
}
