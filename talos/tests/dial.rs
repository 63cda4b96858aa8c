//! Connection attempts: accepted and rejected certificates, specific errors and timeouts.
#![allow(
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use crate::common::{
    LIMIT, address, bundle, clock, dialer, ends_after, eventually, fleet, minted, now, odd,
    options, send, start, stranger,
};
use ichor_certs::{Role as ClientRole, mint};
use ichor_simulator::pki::{Algorithm, ClientOptions, Usage};
use ichor_simulator::{Action, Bundle, Fault, NodeSpec, Role, Subnet};
use ichor_talos::{Class, Credential, Dialer, DialerOptions, Kind, Stage};
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

async fn refused(address: IpAddr, credential: &Credential) -> (Class, Kind, String) {
    let fault = dialer()
        .connect(address, credential)
        .await
        .expect_err("refused");
    (fault.class(), fault.kind(), fault.to_string())
}

#[tokio::test]
async fn a_client_certificate_is_accepted_with_every_algorithm_of_the_ca() {
    let subnet = Subnet::claim().expect("a subnet");
    for (kind, host) in [
        (Algorithm::Ed25519, 1),
        (Algorithm::Ecdsa, 2),
        (Algorithm::Rsa, 3),
    ] {
        let at = subnet.address(host);
        let secrets = Bundle::with_os_ca(kind).expect("bundle");
        let node = NodeSpec::member("cp-1", &at.to_string(), "prod", Role::ControlPlane);
        let yaml = secrets.yaml().expect("yaml");
        let fleet = start(vec![node.expect("node")], Some(yaml))
            .await
            .expect("fleet");
        let connection = dialer()
            .connect(at, &minted(&fleet, ClientRole::Admin))
            .await
            .expect("connected");
        assert_eq!(connection.stage().await.expect("stage"), Stage::Running);
        let own = bundle(&fleet);
        assert!(connection.peer_verified_by(own.os_ca(now()).expect("CA")));
        assert!(!connection.peer_verified_by(&stranger().0));
    }
}

/// [ipv6-everywhere]: IPv6 works everywhere an address does.
#[tokio::test]
async fn a_node_on_ipv6_is_dialled() {
    // There is only one ::1, and other test suites use it as well.
    let mut six = None;
    eventually("::1 is free", async || {
        let node = NodeSpec::member("six", "::1", "prod", Role::ControlPlane).expect("node");
        six = start(vec![node], None).await.ok();
        six.is_some()
    })
    .await;
    let fleet = six.expect("a fleet");
    let connection = dialer()
        .connect(address("::1"), &minted(&fleet, ClientRole::Admin))
        .await
        .expect("connected");
    assert_eq!(
        connection.hostname().await.expect("hostname").as_deref(),
        Some("six")
    );
}

/// [talos-tls]: a plain client sees a broken pipe in half of the attempts. Here every attempt is classified correctly.
#[tokio::test]
async fn the_alert_after_the_handshake_is_always_seen() {
    let fleet = fleet().await;
    let at = fleet.subnet.address(1);
    let soon = time::OffsetDateTime::now_utc();
    let good = ClientOptions::with_roles(&["os:admin"]);
    let (_, foreign) = stranger();
    let foreign_ca = foreign.os_ca(now()).expect("CA");
    let client = mint::mint_client(foreign_ca, ClientRole::Admin, now()).expect("minted");
    // The node's CA with a client certificate of another CA.
    let foreign = Credential::from_pem(
        fleet
            .secrets("prod")
            .and_then(ichor_simulator::Bundle::os_ca)
            .expect("CA")
            .certificate
            .as_bytes(),
        client.certificate_pem().as_bytes(),
        client.key_pem().as_bytes(),
    )
    .expect("credential");
    let cases = [
        ("another CA", foreign, Kind::ClientCa),
        (
            "two usages",
            odd(
                &fleet,
                &ClientOptions {
                    usages: vec![Usage::Server, Usage::Client],
                    ..good.clone()
                },
            ),
            Kind::ClientCertificate,
        ),
        (
            "no usage",
            odd(
                &fleet,
                &ClientOptions {
                    usages: vec![],
                    ..good.clone()
                },
            ),
            Kind::ClientCertificate,
        ),
        (
            "expired",
            odd(
                &fleet,
                &ClientOptions {
                    not_after: soon - time::Duration::minutes(1),
                    ..good.clone()
                },
            ),
            Kind::ClientCertificateTime,
        ),
        (
            "not yet valid",
            odd(
                &fleet,
                &ClientOptions {
                    not_before: soon + time::Duration::hours(1),
                    not_after: soon + time::Duration::hours(2),
                    ..good.clone()
                },
            ),
            Kind::ClientCertificateTime,
        ),
    ];
    for (what, credential, want) in &cases {
        for _ in 0..50 {
            let (class, kind, text) = refused(at, credential).await;
            assert_eq!((class, kind), (Class::Refused, *want), "{what}: {text}");
        }
    }
    for _ in 0..50 {
        let fault = dialer()
            .connect_maintenance(at, None)
            .await
            .expect_err("configured");
        assert_eq!(
            (fault.class(), fault.kind()),
            (Class::Refused, Kind::CertificateRequired)
        );
    }
    assert!(
        fleet.node("cp-1").expect("node").calls().is_empty(),
        "no request was sent"
    );
}

/// [tolerate-clock-skew]: the validity starts in the past, and if that is not enough, the error mentions the clocks. It
/// becomes a condition, so it is the same a minute later.
#[tokio::test]
async fn a_wrong_clock_of_a_node_is_detected() {
    let fleet = fleet().await;
    let node = fleet.node("cp-1").expect("node");
    let credential = minted(&fleet, ClientRole::Admin);
    let later = Dialer::new(DialerOptions {
        clock: Arc::new(|| now() + Duration::from_mins(1)),
        ..options()
    });
    let hours = |hours: i64| hours * 3600;
    let march_2011 = 1_300_000_000 - now().as_second();
    for (offset, credential, want, words) in [
        (
            hours(-3),
            &credential,
            Kind::ClientCertificateTime,
            "it is valid by the clock here",
        ),
        (
            hours(3),
            &credential,
            Kind::NodeCertificateTime,
            "is not valid before 2",
        ),
        (
            hours(-48),
            &credential,
            Kind::NodeCertificateTime,
            "expired at 2",
        ),
        (
            march_2011,
            &credential,
            Kind::NodeCertificateTime,
            "expired at 2011",
        ),
        (
            hours(24) - now().as_second(),
            &credential,
            Kind::NodeCertificateTime,
            "expired at 197",
        ),
    ] {
        node.set_clock_offset(offset).await.expect("clock");
        let (class, kind, text) = refused(node.address(), credential).await;
        assert_eq!((class, kind), (Class::Refused, want), "{text}");
        assert!(text.contains(words), "{words}: {text}");
        for remedy in ["compare the clocks", "console", "NTP"] {
            assert!(text.contains(remedy), "{text}");
        }
        assert!(!text.contains("talosctl"), "{text}");
        let again = later.connect(node.address(), credential).await;
        assert_eq!(again.expect_err("refused").to_string(), text);
    }
}

#[tokio::test]
async fn an_expired_talosconfig_is_not_blamed_on_the_clocks() {
    let fleet = fleet().await;
    let expired = odd(
        &fleet,
        &ClientOptions {
            not_after: time::OffsetDateTime::now_utc() - time::Duration::minutes(1),
            ..ClientOptions::with_roles(&["os:admin"])
        },
    );
    let node = fleet.node("cp-1").expect("node");
    let (_, kind, text) = refused(node.address(), &expired).await;
    assert_eq!(kind, Kind::ClientCertificateTime, "{text}");
    assert!(text.contains("it expired at 2"), "{text}");
    assert!(text.contains("use a newer talosconfig"), "{text}");
    assert!(!text.contains("clocks"), "{text}");
}

#[tokio::test]
async fn only_certificates_of_the_ca_for_this_address_are_accepted() {
    let fleet = fleet().await;
    let credential = minted(&fleet, ClientRole::Admin);
    let (_, other) = stranger();
    let ca = other.os_ca(now()).expect("CA");
    let client = mint::mint_client(ca, ClientRole::Admin, now()).expect("minted");
    let foreign = Credential::minted(ca, &client).expect("credential");
    let (class, kind, text) = refused(fleet.subnet.address(1), &foreign).await;
    assert_eq!((class, kind), (Class::Refused, Kind::WrongCa), "{text}");
    let (class, kind, text) = refused(fleet.subnet.address(5), &credential).await;
    assert_eq!((class, kind), (Class::Refused, Kind::Maintenance), "{text}");
}

/// A wiped machine has no time servers, and its clock may be wrong.
#[tokio::test]
async fn maintenance_mode_is_detected_with_any_clock() {
    let fleet = fleet().await;
    let credential = minted(&fleet, ClientRole::Admin);
    let node = fleet.node("new-1").expect("node");
    for days in [-7, 7] {
        node.set_clock_offset(days * 86_400).await.expect("clock");
        let (class, kind, text) = refused(node.address(), &credential).await;
        assert_eq!((class, kind), (Class::Refused, Kind::Maintenance), "{text}");
    }
}

#[tokio::test]
async fn a_machine_in_maintenance_mode_is_known_by_its_fingerprint() {
    let fleet = fleet().await;
    let at = fleet.subnet.address(5);
    let any = dialer().connect_maintenance(at, None).await.expect("any");
    assert_eq!(any.stage().await.expect("stage"), Stage::Maintenance);
    let pin = any.fingerprint();
    assert!(pin.is_some());
    let pinned = dialer().connect_maintenance(at, pin).await.expect("pinned");
    assert_eq!(pinned.fingerprint(), pin);
    let other = dialer()
        .connect_maintenance(fleet.subnet.address(1), pin)
        .await
        .expect_err("another machine");
    assert_eq!(
        (other.class(), other.kind()),
        (Class::Refused, Kind::PinMismatch)
    );
    drop(fleet);
}

#[tokio::test]
async fn silent_nodes_are_unreachable_or_not_ready() {
    let fleet = fleet().await;
    let credential = minted(&fleet, ClientRole::Admin);
    let (class, kind, _) = refused(fleet.subnet.address(99), &credential).await;
    assert_eq!((class, kind), (Class::Unreachable, Kind::Connect));

    let node = fleet.node("cp-1").expect("node");
    node.fault(Fault::always(Action::CloseConnections));
    let (class, kind, _) = refused(node.address(), &credential).await;
    assert_eq!((class, kind), (Class::Unreachable, Kind::Closed));

    let node = fleet.node("cp-2").expect("node");
    node.fault(Fault::always(Action::BlackHole).times(1));
    let dialer = dialer();
    let mut dial = pin!(dialer.connect(node.address(), &credential));
    send(dial.as_mut(), || node.faults().is_empty()).await;
    let fault = ends_after(LIMIT, dial).await.expect_err("hangs");
    assert_eq!(
        (fault.class(), fault.kind()),
        (Class::NotReady, Kind::Deadline)
    );
}

#[tokio::test]
async fn local_addresses_need_permission() {
    let fleet = fleet().await;
    let credential = minted(&fleet, ClientRole::Admin);
    let strict = Dialer::new(DialerOptions::new(clock()));
    for at in [
        "127.200.1.1",
        "::1",
        "169.254.1.1",
        "fe80::1",
        "::ffff:127.200.1.1",
        "224.0.0.1",
        "ff02::1",
        "0.0.0.0",
        "::",
    ] {
        let fault = strict
            .connect(address(at), &credential)
            .await
            .expect_err(at);
        assert_eq!(
            (fault.class(), fault.kind()),
            (Class::Invalid, Kind::LocalAddress),
            "{at}"
        );
        let fault = strict
            .connect_maintenance(address(at), None)
            .await
            .expect_err(at);
        assert_eq!(fault.kind(), Kind::LocalAddress, "{at}");
    }
    let fault = dialer()
        .connect(address("224.0.0.1"), &credential)
        .await
        .expect_err("multicast");
    assert_eq!(fault.kind(), Kind::LocalAddress);
}
