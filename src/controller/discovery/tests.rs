//! Tests rounds with simulated machines, and an API server in memory.

use super::*;
use crate::controller::services::Settings;
use crate::kit::Stores;
use crate::runtime::clock;
use crate::runtime::fence::Fence;
use crate::runtime::supervisor::Supervisor;
use crate::runtime::test_api_server::TestApiServer;
use clap::Parser;
use http::{Method, Request, Response, StatusCode};
use ichor_core::machines::change::claims::ClaimLimits;
use ichor_simulator::{Fleet, FleetSpec, NodeHandle, NodeSpec, Subnet};
use kube::Client;
use kube::client::Body;
use prometheus_client::registry::Registry;
use serde_json::Value;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard};

const NAMESPACE: &str = "ichor-system";
const CLUSTER: &str = "/apis/ichor.maesh.dev/v1alpha1/namespaces/ichor-system/talosclusters/prod";
const MACHINES_PATH: &str = "/apis/ichor.maesh.dev/v1alpha1/namespaces/ichor-system/talosmachines";

/// Stores objects by their paths. The stores of the controller get none of them, as if their watches were late.
#[derive(Clone, Default)]
struct Server(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    objects: HashMap<String, Value>,
    version: u64,
    /// Reasons of the Events.
    events: Vec<String>,
    /// Number of machines whose registration fails.
    failures: usize,
    /// Whether a user requests another round while the next machine is registered.
    is_impatient: bool,
}

impl Server {
    fn client(&self) -> Client {
        let (server, stores) = (self.clone(), TestApiServer::new(Duration::ZERO).client());
        let service = tower::service_fn(move |request: Request<Body>| {
            let (server, stores) = (server.clone(), stores.clone());
            async move {
                let query = request.uri().query().unwrap_or_default();
                if query.contains("limit=") || query.contains("watch=") {
                    return stores.send(request).await;
                }
                let (head, body) = request.into_parts();
                let body = body.collect_bytes().await?;
                let sent = serde_json::from_slice(&body).unwrap_or_default();
                let (code, answer) = server.state().answer(&head.method, head.uri.path(), sent);
                let mut response = Response::new(Body::from(answer.to_string().into_bytes()));
                *response.status_mut() = code;
                Ok::<_, kube::Error>(response)
            }
        });
        Client::new(service, NAMESPACE)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic")
    }

    /// Sets the addresses that the cluster probes.
    fn probe(&self, addresses: &[IpAddr]) {
        let cluster = json!({
            "metadata": {"name": "prod", "annotations": {}},
            "spec": {
                "endpoint": "https://127.8.0.1:6443", "talosVersion": "v1.14.0", "kubernetesVersion": "v1.37.2",
                "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle",
                "discovery": {"addresses": addresses},
            },
        });
        self.state().store(CLUSTER, cluster);
    }

    fn cluster(&self) -> Stored<TalosCluster> {
        let cluster = Parsed::read(&self.state().objects[CLUSTER]);
        Arc::new(cluster.expect("a cluster"))
    }

    /// Creates the TalosMachine of a machine without a status.
    fn register(&self, node: &NodeHandle) {
        let name = node.uuid().to_lowercase();
        let machine = json!({
            "metadata": {"name": name},
            "spec": {
                "clusterRef": {"name": "prod"}, "approval": "Pending", "endpoint": node.address(),
                "identity": {"uuid": name, "serial": node.serial(), "macs": node.macs()},
            },
        });
        self.state()
            .store(&format!("{MACHINES_PATH}/{name}"), machine);
    }

    /// Returns the status of a machine; `null` if it has none, or is not registered.
    fn status(&self, node: &NodeHandle) -> Value {
        let path = format!("{MACHINES_PATH}/{}", node.uuid().to_lowercase());
        let state = self.state();
        let machine = state.objects.get(&path);
        machine.map_or(Value::Null, |machine| machine["status"].clone())
    }
}

impl State {
    fn answer(&mut self, method: &Method, path: &str, sent: Value) -> (StatusCode, Value) {
        if path.ends_with("/events") {
            let reason = sent["reason"].as_str().expect("a reason");
            self.events.push(reason.to_owned());
            return (StatusCode::CREATED, sent);
        }
        if *method == Method::POST {
            return self.create(path, sent);
        }
        let path = path.trim_end_matches("/status");
        let Some(mut object) = self.objects.get(path).cloned() else {
            return failure(StatusCode::NOT_FOUND, "NotFound");
        };
        if *method == Method::GET {
            return (StatusCode::OK, object);
        }
        let version = &sent["metadata"]["resourceVersion"];
        if !version.is_null() && *version != object["metadata"]["resourceVersion"] {
            return failure(StatusCode::CONFLICT, "Conflict");
        }
        if *method == Method::PUT {
            object["status"] = sent["status"].clone();
        } else {
            let changes = sent["metadata"]["annotations"].as_object();
            let annotations = object["metadata"]["annotations"].as_object_mut();
            let annotations = annotations.expect("annotations");
            annotations.extend(changes.expect("annotations").clone());
            annotations.retain(|_, value| !value.is_null());
        }
        (StatusCode::OK, self.store(path, object))
    }

    fn create(&mut self, path: &str, mut sent: Value) -> (StatusCode, Value) {
        if self.failures > 0 {
            self.failures -= 1;
            return failure(StatusCode::INTERNAL_SERVER_ERROR, "InternalError");
        }
        if std::mem::take(&mut self.is_impatient) {
            self.request_round();
        }
        let name = sent["metadata"]["name"].as_str().expect("a name");
        let path = format!("{path}/{name}");
        if self.objects.contains_key(&path) {
            return failure(StatusCode::CONFLICT, "AlreadyExists");
        }
        sent["status"] = Value::Null;
        (StatusCode::CREATED, self.store(&path, sent))
    }

    fn store(&mut self, path: &str, mut object: Value) -> Value {
        self.version += 1;
        object["metadata"]["resourceVersion"] = self.version.to_string().into();
        self.objects.insert(path.to_owned(), object.clone());
        object
    }

    fn request_round(&mut self) {
        let mut cluster = self.objects[CLUSTER].clone();
        cluster["metadata"]["annotations"][DISCOVER_NOW] = YES.into();
        self.store(CLUSTER, cluster);
    }
}

fn failure(code: StatusCode, reason: &str) -> (StatusCode, Value) {
    let status = json!({
        "kind": "Status", "status": "Failure", "reason": reason, "code": code.as_u16(),
    });
    (code, status)
}

/// A new leader, and machines in maintenance mode whose addresses its cluster probes.
struct Ground {
    server: Server,
    context: Context,
    subnet: Subnet,
    fleet: Fleet,
    // Its tasks end when it is dropped.
    _supervisor: Supervisor,
}

impl Ground {
    async fn start(machines: u8) -> Self {
        slow_down_with_the_test();
        let subnet = Subnet::claim().expect("a subnet");
        let nodes = (1..=machines).map(|host| {
            let address = subnet.address(host).to_string();
            NodeSpec::maintenance(&format!("new-{host}"), &address).expect("a node")
        });
        let fleet = Fleet::start(FleetSpec {
            nodes: nodes.collect(),
            ..FleetSpec::default()
        });
        let fleet = fleet.await.expect("a fleet");
        let (server, mut supervisor) = (Server::default(), Supervisor::default());
        let addresses: Vec<_> = fleet.nodes().iter().map(NodeHandle::address).collect();
        server.probe(&addresses);
        Self {
            context: leader(&server, &mut supervisor),
            server,
            subnet,
            fleet,
            _supervisor: supervisor,
        }
    }

    async fn round(&self) -> anyhow::Result<Next> {
        steps(&self.context, "prod", self.server.cluster()).await
    }

    fn is_requested(&self) -> bool {
        is_requested(&self.server.cluster())
    }
}

/// Lets the clock advance by at most a millisecond for each turn of the runtime. On a busy machine, the time limits of a probe then stretch
/// with the test.
fn slow_down_with_the_test() {
    tokio::time::pause();
    let (tick, mut ticks) = tokio::sync::mpsc::channel(1);
    // While a blocking task runs, the paused clock does not jump to the next timer.
    tokio::task::spawn_blocking(move || {
        while tick.blocking_send(()).is_ok() {
            std::thread::sleep(Duration::from_millis(1));
        }
    });
    tokio::spawn(async move {
        while ticks.recv().await.is_some() {
            tokio::time::advance(Duration::from_millis(1)).await;
        }
    });
}

fn leader(server: &Server, supervisor: &mut Supervisor) -> Context {
    let (client, mut registry) = (server.client(), Registry::default());
    let metrics = crate::runtime::metrics::Metrics::register(&mut registry);
    let (own, stop) = (Metrics::register(&mut registry), supervisor.stop());
    let timeout = Duration::from_secs(90);
    let stores = Stores::watch(&client, NAMESPACE, timeout, supervisor, &stop);
    let events = Events::new(client.clone(), "test".to_owned());
    let mut manager = Manager::new(supervisor, stores, client, NAMESPACE, events, metrics);
    let lease = Fence::new();
    lease.extend(clock::monotonic(), Duration::from_hours(1));
    let settings = Settings {
        roots: crate::runtime::api_server::Roots::default(),
        leader: lease,
        lock: Duration::from_mins(1),
        recheck: Duration::from_secs(30),
        allow_local_addresses: true,
    };
    let services = Arc::new(Services::new(
        &mut manager,
        settings,
        None,
        "claims".into(),
        ClaimLimits {
            settle: Duration::ZERO,
            ..ClaimLimits::DEFAULT
        },
        Duration::ZERO,
    ));
    let args = Args {
        discovery_concurrency: 8,
    };
    Context::new(&args, &own, &mut manager, &services)
}

/// Another leader created the TalosMachine, and ended before it wrote the status.
#[tokio::test]
async fn a_machine_that_was_just_registered_gets_its_status() {
    let ground = Ground::start(1).await;
    let node = &ground.fleet.nodes()[0];
    ground.server.register(node);
    ground.round().await.expect("a round");
    let status = ground.server.status(node);
    assert_eq!(status["maintenanceFingerprint"], node.fingerprint());
    assert_eq!(status["hardware"]["disks"][0]["path"], "/dev/sda");
}

#[tokio::test]
async fn a_new_machine_needs_two_writes_and_a_large_round_has_few_events() {
    let ground = Ground::start(2).await;
    let (context, nodes) = (&ground.context, ground.fleet.nodes());
    let before = ground.server.state().version;
    let mut round = Round::gather(context, "prod", ground.server.cluster()).await;
    round.registered = (machines::EVENTS_MAX - 1).into();
    let addresses = nodes.iter().map(NodeHandle::address).collect();
    let ended = probe::run(context, &round, addresses).await;
    ended.expect("a round");
    Box::pin(machines::summarize(context, &round)).await;
    for node in nodes {
        let status = ground.server.status(node);
        assert_eq!(status["conditions"][0]["reason"], "AwaitingApproval");
        assert_eq!(status["maintenanceFingerprint"], node.fingerprint());
    }
    let state = ground.server.state();
    assert_eq!(state.version - before, 4);
    assert_eq!(state.events, ["AwaitingApproval", "MachinesDiscovered"]);
}

/// Both were found at the same moment, so the store has no TalosMachine yet [same-uuid-is-conflict].
#[tokio::test]
async fn a_twin_does_not_replace_a_machine_that_was_just_registered() {
    let mut ground = Ground::start(1).await;
    let first = ground.fleet.nodes()[0].clone();
    let twin = first.twin("twin", ground.subnet.address(9));
    let twin = ground.fleet.add(twin).await.expect("a twin");
    ground.server.register(&first);
    ground.server.probe(&[twin.address()]);
    ground.round().await.expect("a round");
    assert_eq!(ground.server.state().events, ["Conflict"]);
    assert_eq!(ground.server.status(&first), Value::Null);

    // The Event is repeated after half an hour, and not in every round.
    ground.server.state().request_round();
    ground.round().await.expect("a round");
    assert_eq!(ground.server.state().events, ["Conflict"]);
    let earlier = clock::monotonic().checked_sub(Duration::from_mins(30));
    let (history, reason) = (&ground.context.history, discovery::Reason::Conflict);
    history.report("prod", twin.address(), reason, earlier.expect("a time"));
    ground.round().await.expect("a round");
    assert_eq!(ground.server.state().events, ["Conflict"; 2]);
}

#[tokio::test]
async fn only_one_byte_order_of_a_uuid_is_registered_in_a_round() {
    let mut ground = Ground::start(1).await;
    let first = ground.fleet.nodes()[0].clone();
    let uuid: ichor_crds::SystemUuid = first.uuid().parse().expect("a UUID");
    let mut twin = first.twin("twin", ground.subnet.address(9));
    twin.uuid = Some(uuid.swapped().to_string());
    let twin = ground.fleet.add(twin).await.expect("a twin");
    ground.server.probe(&[first.address(), twin.address()]);
    ground.round().await.expect_err("one is probed again");
    let state = ground.server.state();
    let machines = state
        .objects
        .keys()
        .filter(|it| it.contains("talosmachines"));
    assert_eq!(machines.count(), 1);
}

#[tokio::test]
async fn a_machine_whose_registration_failed_is_probed_again_at_once() {
    let ground = Ground::start(2).await;
    ground.server.state().failures = 1;
    ground.round().await.expect_err("a failure");
    ground.round().await.expect("the retry");
    for node in ground.fleet.nodes() {
        let status = ground.server.status(node);
        assert!(status.is_object(), "{}: {status}", node.name());
    }
}

#[tokio::test]
async fn a_request_during_a_round_is_followed_by_another_round() {
    let ground = Ground::start(1).await;
    ground.server.state().request_round();
    ground.server.state().is_impatient = true;
    let next = ground.round().await.expect("a round");
    assert_eq!(next, Next::After(AGAIN));
    assert!(ground.is_requested(), "the second request was lost");
    let next = ground.round().await.expect("a round");
    assert_ne!(next, Next::After(AGAIN));
    let cluster = ground.server.cluster();
    assert!(cluster.annotations().is_empty(), "{cluster:?}");
}

/// A user added the address before the request, but the store does not have it yet.
#[tokio::test]
async fn a_requested_round_covers_the_present_addresses() {
    let ground = Ground::start(1).await;
    let node = &ground.fleet.nodes()[0];
    ground.server.probe(&[ground.subnet.address(9)]);
    ground.server.state().request_round();
    let outdated = ground.server.cluster();
    ground.server.probe(&[node.address()]);
    let round = steps(&ground.context, "prod", outdated).await;
    round.expect("a round");
    assert!(ground.server.status(node).is_object());
}

#[tokio::test]
async fn record_0086_a_pending_machine_is_followed_to_its_new_address() {
    let ground = Ground::start(1).await;
    let node = &ground.fleet.nodes()[0];
    ground.server.register(node);
    let (old, new) = (node.address(), ground.subnet.address(9));
    node.move_to(new).await.expect("a new address");
    ground.server.probe(&[new]);
    ground.round().await.expect("a round");
    let status = ground.server.status(node);
    assert_eq!(status["observedEndpoint"], json!(new));
    assert_eq!(status["observedEndpointFor"], json!(old));
}

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    args: Args,
}

/// Admission accepts 65,536 addresses in networks.
#[test]
fn the_largest_network_takes_less_than_five_minutes_if_it_drops_every_packet() {
    /// The smallest usual limit of open files. The webhook uses a quarter of them.
    const FILES: usize = 1024;
    let concurrency = Flags::parse_from(["ichor"]).args.discovery_concurrency;
    let turns = 65_536_u32.div_ceil(concurrency.into());
    assert!(probe::CONNECT * turns < Duration::from_mins(5));
    let files = usize::from(concurrency) + MACHINES * 2 + FILES / 4;
    assert!(files < FILES, "{files}");
}
