//! Simulated nodes and a dialer for them.
#![allow(
    clippy::expect_used,
    reason = "lints treat test helpers as product code"
)]

use ichor_certs::{CertificateAuthority, Role as ClientRole, SecretsBundle, mint};
use ichor_simulator::pki::ClientOptions;
use ichor_simulator::{ClusterSpec, Fleet, FleetSpec, NodeHandle, NodeSpec, Role, Subnet};
use ichor_talos::{Clock, Credential, Dialer, DialerOptions};
use jiff::Timestamp;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

#[allow(
    clippy::disallowed_methods,
    reason = "the simulator judges by the system's clock"
)]
pub fn now() -> Timestamp {
    Timestamp::now()
}

pub fn clock() -> Clock {
    Arc::new(now)
}

/// The time limit of dials and calls. Only [`skip`] reaches it.
pub const LIMIT: Duration = Duration::from_mins(10);

pub fn options() -> DialerOptions {
    DialerOptions {
        allow_local_addresses: true,
        connect_timeout: LIMIT,
        call_timeout: LIMIT,
        ..DialerOptions::new(clock())
    }
}

pub fn dialer() -> Dialer {
    Dialer::new(options())
}

/// Simulated nodes and their addresses.
pub struct Ground {
    pub fleet: Fleet,
    pub subnet: Subnet,
}

impl std::ops::Deref for Ground {
    type Target = Fleet;

    fn deref(&self) -> &Fleet {
        &self.fleet
    }
}

/// Three control planes at .1 to .3, a worker at .4 and a machine in maintenance mode at .5.
pub async fn fleet() -> Ground {
    let subnet = Subnet::claim().expect("a subnet");
    let at = |host: u8| subnet.address(host).to_string();
    let member =
        |name: &str, host, role| NodeSpec::member(name, &at(host), "prod", role).expect(name);
    let nodes = vec![
        member("cp-1", 1, Role::ControlPlane),
        member("cp-2", 2, Role::ControlPlane),
        member("cp-3", 3, Role::ControlPlane),
        member("worker-1", 4, Role::Worker),
        NodeSpec::maintenance("new-1", &at(5)).expect("new-1"),
    ];
    let fleet = start(nodes, None).await.expect("a fleet");
    Ground { fleet, subnet }
}

/// Simulated nodes of one cluster, `prod`.
pub async fn start(nodes: Vec<NodeSpec>, bundle: Option<String>) -> Result<Fleet, String> {
    let clusters = vec![ClusterSpec {
        name: "prod".into(),
        bundle,
        ..ClusterSpec::default()
    }];
    Fleet::start(FleetSpec {
        clusters,
        nodes,
        ..FleetSpec::default()
    })
    .await
    .map_err(|fault| format!("{fault:#}"))
}

pub fn bundle(fleet: &Fleet) -> SecretsBundle {
    let text = fleet.bundle("prod").expect("bundle");
    SecretsBundle::parse(text.as_bytes()).expect("parses")
}

/// A credential issued from the bundle of the simulated cluster.
pub fn minted(fleet: &Fleet, role: ClientRole) -> Credential {
    let bundle = bundle(fleet);
    let ca = bundle.os_ca(now()).expect("CA");
    let client = mint::mint_client(ca, role, now()).expect("minted");
    Credential::minted(ca, &client).expect("credential")
}

/// A credential with an invalid certificate.
pub fn odd(fleet: &Fleet, options: &ClientOptions) -> Credential {
    let secrets = fleet.secrets("prod").expect("secrets");
    let leaf = secrets.client(options).expect("leaf");
    let ca = secrets.os_ca().expect("CA").certificate;
    Credential::from_pem(
        ca.as_bytes(),
        leaf.certificate.as_bytes(),
        leaf.key.as_bytes(),
    )
    .expect("credential")
}

/// A credential of a CA that no node trusts.
pub fn stranger() -> (CertificateAuthority, SecretsBundle) {
    let text = ichor_simulator::Bundle::generate()
        .and_then(|b| b.yaml())
        .expect("bundle");
    let bundle = SecretsBundle::parse(text.as_bytes()).expect("parses");
    let again = ichor_simulator::Bundle::generate()
        .and_then(|b| b.os_ca())
        .expect("CA");
    let ca = CertificateAuthority::from_pem(again.certificate.as_bytes(), again.key.as_bytes())
        .expect("CA");
    (ca, bundle)
}

pub fn address(text: &str) -> IpAddr {
    text.parse().expect(text)
}

/// Waits for a condition, and fails after a timeout.
pub async fn eventually(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let deadline = tokio::time::Instant::now() + Duration::from_mins(1);
    while !is_so().await {
        assert!(tokio::time::Instant::now() < deadline, "never: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Moves the clock of the runtime forward.
pub async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
    // The timers that are due expire before this one.
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// Drives a call until it has arrived at the node. It must not end before.
pub async fn send<F: Future>(call: Pin<&mut F>, has_arrived: impl Fn() -> bool) {
    let is_open = tokio::select! {
        biased;
        _ = call => false,
        () = eventually("the arrival", async || has_arrived()) => true,
    };
    assert!(is_open, "the call has ended");
}

/// Lets `time` pass as soon as a call hangs at the node, and returns its result.
pub async fn hanging<F: Future>(node: &NodeHandle, time: Duration, call: F) -> F::Output {
    let (mut call, before) = (pin!(call), node.calls().len());
    send(call.as_mut(), || node.calls().len() > before).await;
    ends_after(time, call).await
}

/// Lets `time` pass, and returns the result of a call that must end then.
pub async fn ends_after<F: Future>(time: Duration, call: F) -> F::Output {
    skip(time).await;
    let ended = tokio::time::timeout(Duration::from_mins(1), call).await;
    ended.expect("the call ends by its deadline")
}
