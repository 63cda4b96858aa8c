//! Tests complete operations over real connections: TLS, roles, apply, reset, faults and IPv6.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use crate::support;
use std::net::SocketAddr;
use std::time::Duration;

use crate::support::{Caller, Client, TIMEOUT, admin, call, caller, eventually, skip, socket};
use prost::Message;

use ichor_simulator::pki::{ClientOptions, Usage};
use ichor_simulator::proto::{cosi, machine, specs};
use ichor_simulator::{
    Action, ClusterSpec, Fault, Fleet, FleetSpec, NodeHandle, NodeSpec, Role, Stage, Subnet,
    Timings,
};

async fn cluster() -> Fleet {
    cluster_with(Timings::default()).await
}

async fn cluster_with(timings: Timings) -> Fleet {
    let subnet = Subnet::claim().unwrap();
    let member = |name: &str, host: u8, role| {
        NodeSpec::member(name, &subnet.address(host).to_string(), "prod", role).unwrap()
    };
    Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: "prod".into(),
            ..ClusterSpec::default()
        }],
        nodes: vec![
            member("worker-1", 4, Role::Worker),
            member("cp-1", 1, Role::ControlPlane),
            member("cp-2", 2, Role::ControlPlane),
            member("cp-3", 3, Role::ControlPlane),
            NodeSpec::maintenance("new-1", &subnet.address(5).to_string()).unwrap(),
        ],
        timings,
        ..FleetSpec::default()
    })
    .await
    .unwrap()
}

/// Returns the only control plane of a cluster.
fn control_plane(name: &str) -> NodeSpec {
    let address = Subnet::claim().unwrap().address(1);
    NodeSpec::member(name, &address.to_string(), "prod", Role::ControlPlane).unwrap()
}

fn get(namespace: &str, kind: &str, id: &str) -> cosi::GetRequest {
    cosi::GetRequest {
        namespace: namespace.into(),
        r#type: kind.into(),
        id: id.into(),
        options: None,
    }
}

const GET: &str = "/cosi.resource.State/Get";
const RESET: &str = "/machine.MachineService/Reset";
const VERSION: &str = "/machine.MachineService/Version";
const MEMBERS: &str = "/machine.MachineService/EtcdMemberList";

fn wipe(graceful: bool) -> machine::ResetRequest {
    let partition = |label: &str| machine::ResetPartitionSpec {
        label: label.into(),
        wipe: true,
    };
    machine::ResetRequest {
        graceful,
        reboot: true,
        system_partitions_to_wipe: vec![partition("STATE"), partition("EPHEMERAL")],
        ..machine::ResetRequest::default()
    }
}

#[tokio::test]
async fn a_machine_in_maintenance_mode_can_join_a_cluster() {
    let fleet = cluster().await;
    let node = fleet.node("new-1").unwrap();
    let anyone = Caller::anonymous();
    let answer = call(&node, &anyone, VERSION, &()).await;
    assert_eq!(answer.code, 0);
    let version = machine::VersionResponse::decode(answer.messages[0].clone()).unwrap();
    assert!(version.messages[0].features.is_none());
    let answer = call(&node, &anyone, RESET, &wipe(true)).await;
    assert_eq!(
        (answer.code, answer.message.as_str()),
        (7, "not authorized")
    );

    let data = fleet
        .machine_config("prod", "new-1", Role::ControlPlane)
        .unwrap()
        .into_bytes();
    let apply = machine::ApplyConfigurationRequest {
        data,
        mode: 1,
        ..Default::default()
    };
    let answer = call(
        &node,
        &anyone,
        "/machine.MachineService/ApplyConfiguration",
        &apply,
    )
    .await;
    assert_eq!((answer.code, answer.message.as_str()), (0, ""));
    eventually("new-1 to run", async || {
        node.stage() == Stage::Running && node.etcd_running()
    })
    .await;
    let answer = call(
        &node,
        &admin(&fleet),
        MEMBERS,
        &machine::EtcdMemberListRequest::default(),
    )
    .await;
    let members = machine::EtcdMemberListResponse::decode(answer.messages[0].clone()).unwrap();
    assert_eq!(members.messages[0].members.len(), 4);
}

/// Returns the host names of the machines that `node` has discovered.
async fn discovered(fleet: &Fleet, node: &NodeHandle) -> Vec<String> {
    let request = cosi::ListRequest {
        namespace: "cluster".into(),
        r#type: "Members.cluster.talos.dev".into(),
        options: None,
    };
    let answer = call(node, &admin(fleet), "/cosi.resource.State/List", &request).await;
    assert_eq!((answer.code, answer.message.as_str()), (0, ""));
    let items = answer.messages.into_iter().map(|message| {
        let item = cosi::ListResponse::decode(message).unwrap();
        let spec = item.resource.unwrap().spec.unwrap().proto_spec;
        specs::Member::decode(&spec[..]).unwrap().hostname
    });
    items.collect()
}

#[tokio::test]
async fn machines_of_a_cluster_discover_each_other() {
    let fleet = cluster_with(Timings {
        discovery: 3_600_000,
        ..Timings::default()
    });
    let fleet = fleet.await;
    let node = fleet.node("cp-1").unwrap();
    let all = ["cp-1", "cp-2", "cp-3", "worker-1"];
    assert_eq!(discovered(&fleet, &node).await, all);

    fleet.node("cp-2").unwrap().power_off();
    let worker = fleet.node("worker-1").unwrap();
    worker.wipe();
    eventually("maintenance mode", async || worker.in_maintenance()).await;
    assert_eq!(discovered(&fleet, &node).await, all[..3]);

    let before = node.boot_id();
    node.power_off();
    node.power_on();
    eventually("the next boot", async || {
        node.boot_id() != before && node.serving()
    })
    .await;
    assert_eq!(discovered(&fleet, &node).await, all[..1]);
}

#[tokio::test]
async fn client_certificates_are_verified() {
    let fleet = cluster().await;
    let node = fleet.node("cp-1").unwrap();
    let now = time::OffsetDateTime::now_utc();
    let good = ClientOptions::with_roles(&["os:admin"]);
    let bad = [
        (
            "certificate expired",
            ClientOptions {
                not_after: now - time::Duration::minutes(1),
                ..good.clone()
            },
        ),
        (
            "bad certificate",
            ClientOptions {
                usages: vec![Usage::Server, Usage::Client],
                ..good.clone()
            },
        ),
        (
            "bad certificate",
            ClientOptions {
                usages: vec![],
                ..good.clone()
            },
        ),
    ];
    for (alert, options) in bad {
        let error = refusal(&node, &caller(&fleet, &options)).await;
        assert!(
            error
                .to_lowercase()
                .replace("certificateexpired", "certificate expired")
                .replace("badcertificate", "bad certificate")
                .contains(alert),
            "{alert}: {error}"
        );
    }
    let error = refusal(
        &node,
        &Caller {
            certificate: None,
            ..admin(&fleet)
        },
    )
    .await;
    assert!(error.contains("CertificateRequired"), "{error}");
    let other = ichor_simulator::Bundle::generate().unwrap();
    let foreign = Caller::with(&other.client(&good).unwrap(), None);
    let error = refusal(&node, &foreign).await;
    assert!(error.contains("UnknownCA"), "{error}");
    for roles in [&[][..], &["os:nonsense"], &["os:impersonator"]] {
        let answer = call(
            &node,
            &caller(&fleet, &ClientOptions::with_roles(roles)),
            VERSION,
            &(),
        )
        .await;
        assert_eq!(
            (answer.code, answer.message.as_str()),
            (7, "not authorized")
        );
    }
    // A node whose clock is behind rejects a new certificate, which is not valid yet by its clock.
    node.set_clock_offset(-3600).await.unwrap();
    let blind = Caller {
        ca: None,
        ..admin(&fleet)
    };
    let error = refusal(&node, &blind).await;
    assert!(error.contains("CertificateExpired"), "{error}");
}

/// Returns the error of a first call, including the TLS alert. In TLS 1.3, the client receives the alert only after its handshake.
async fn refusal(node: &NodeHandle, caller: &Caller) -> String {
    use tokio::io::AsyncReadExt;
    let stream = tokio::net::TcpStream::connect(socket(node)).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(std::sync::Arc::new(support::config(caller)));
    let name = rustls_pki_types::ServerName::from(node.address());
    match connector.connect(name, stream).await {
        Err(error) => format!("{error:?}"),
        Ok(mut stream) => match stream.read_u8().await {
            Err(error) => format!("{error:?}"),
            Ok(_) => panic!("the server served this certificate"),
        },
    }
}

#[tokio::test]
async fn a_graceful_reset_leaves_etcd_and_ends_in_maintenance_mode() {
    let fleet = cluster_with(Timings {
        reset_serve: 3_600_000,
        ..Timings::default()
    });
    let fleet = fleet.await;
    let node = fleet.node("cp-3").unwrap();
    let before = (node.boot_id(), node.node_identity());
    let answer = call(&node, &admin(&fleet), RESET, &wipe(true)).await;
    assert_eq!((answer.code, answer.message.as_str()), (0, ""));
    eventually("the removal of the member", async || {
        fleet.etcd_members("prod").unwrap().len() == 2
    })
    .await;
    assert!(
        node.serving() && node.stage() == Stage::Resetting,
        "the member was not removed before the machine stopped"
    );
    skip(Duration::from_hours(1)).await;
    eventually("maintenance mode", async || node.in_maintenance()).await;
    assert_ne!(before.0, node.boot_id());
    assert_ne!(before.1, node.node_identity());
    let error = Client::connect(socket(&node), &admin(&fleet))
        .await
        .map(|_| ())
        .unwrap_err();
    assert!(format!("{error:?}").contains("UnknownIssuer"), "{error:?}");
    let answer = call(
        &node,
        &Caller::anonymous(),
        GET,
        &get(
            "hardware",
            "SystemInformations.hardware.talos.dev",
            "systeminformation",
        ),
    )
    .await;
    let resource = cosi::GetResponse::decode(answer.messages[0].clone())
        .unwrap()
        .resource
        .unwrap();
    let spec = specs::SystemInformation::decode(&resource.spec.unwrap().proto_spec[..]).unwrap();
    assert_eq!(spec.uuid, node.uuid());
    assert_eq!(node.calls_of("Reset").len(), 1);
    assert_eq!(node.calls_of("Reset")[0].subject, ["os:admin"]);
}

#[tokio::test]
async fn an_ungraceful_reset_keeps_the_etcd_member() {
    let fleet = cluster().await;
    let node = fleet.node("cp-2").unwrap();
    call(&node, &admin(&fleet), RESET, &wipe(false)).await;
    eventually("maintenance mode", async || node.in_maintenance()).await;
    let members = fleet.etcd_members("prod").unwrap();
    let stale = members
        .iter()
        .find(|member| member.hostname == "cp-2")
        .unwrap();
    assert!(!stale.running);
    let other = fleet.node("cp-1").unwrap();
    let request = machine::EtcdRemoveMemberByIdRequest {
        member_id: stale.id,
    };
    let answer = call(
        &other,
        &admin(&fleet),
        "/machine.MachineService/EtcdRemoveMemberByID",
        &request,
    )
    .await;
    assert_eq!(answer.code, 0);
    assert_eq!(fleet.etcd_members("prod").unwrap().len(), 2);
}

#[tokio::test]
async fn the_last_control_plane_cannot_be_reset_gracefully() {
    let fleet = Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: "prod".into(),
            ..ClusterSpec::default()
        }],
        nodes: vec![control_plane("only")],
        ..FleetSpec::default()
    })
    .await
    .unwrap();
    let node = fleet.node("only").unwrap();
    let (boot, identity) = (node.boot_id(), node.node_identity());
    assert_eq!(
        call(&node, &admin(&fleet), RESET, &wipe(true)).await.code,
        0
    );
    eventually("the machine to reboot", async || {
        node.boot_id() != boot && node.stage() == Stage::Running
    })
    .await;
    assert_eq!(node.node_identity(), identity);
    assert_eq!(
        call(
            &node,
            &admin(&fleet),
            MEMBERS,
            &machine::EtcdMemberListRequest::default()
        )
        .await
        .code,
        0
    );
}

#[tokio::test]
async fn calls_fail_and_resets_wait_without_quorum() {
    let fleet = cluster().await;
    fleet.node("cp-2").unwrap().power_off();
    fleet.node("cp-3").unwrap().power_off();
    let node = fleet.node("cp-1").unwrap();
    eventually("the loss of the leader", async || {
        call(
            &node,
            &admin(&fleet),
            MEMBERS,
            &machine::EtcdMemberListRequest::default(),
        )
        .await
        .message
            == "etcdserver: no leader"
    })
    .await;
    call(&node, &admin(&fleet), RESET, &wipe(true)).await;
    eventually("the stage resetting", async || {
        node.stage() == Stage::Resetting
    })
    .await;
    // A second reset is answered with OK but ignored.
    assert_eq!(
        call(&node, &admin(&fleet), RESET, &wipe(false)).await.code,
        0
    );
    eventually("the ignored reset", async || {
        node.sequence_errors().len() == 1
    })
    .await;
    assert!(!node.in_maintenance());
    // A reboot replaces the reset. The machine returns with its configuration.
    let boot = node.boot_id();
    assert_eq!(
        call(
            &node,
            &admin(&fleet),
            "/machine.MachineService/Reboot",
            &machine::RebootRequest::default()
        )
        .await
        .code,
        0
    );
    fleet.node("cp-2").unwrap().power_on();
    eventually("the machine to return", async || {
        node.boot_id() != boot && node.stage() == Stage::Running
    })
    .await;
    assert_eq!(fleet.etcd_members("prod").unwrap().len(), 3);
}

#[tokio::test]
async fn faults_apply_and_calls_are_recorded() {
    let fleet = cluster().await;
    let node = fleet.node("worker-1").unwrap();
    let admin = admin(&fleet);
    node.fault(
        Fault::on(
            "Version",
            Action::Refuse {
                code: 14,
                message: "no".into(),
            },
        )
        .times(1),
    );
    let answer = call(&node, &admin, VERSION, &()).await;
    assert_eq!((answer.code, answer.message.as_str()), (14, "no"));
    assert_eq!(call(&node, &admin, VERSION, &()).await.code, 0);
    node.fault(Fault::on("Version", Action::Hang).times(1));
    let mut client = Client::connect(socket(&node), &admin).await.unwrap();
    let (hanging, ()) = tokio::join!(client.call(VERSION, &(), TIMEOUT), async {
        eventually("the call", async || node.faults().is_empty()).await;
        skip(TIMEOUT).await;
    });
    assert!(hanging.unwrap().deadline);
    node.fault(Fault::on("Version", Action::DropBefore).times(1));
    let mut client = Client::connect(socket(&node), &admin).await.unwrap();
    assert!(client.call(VERSION, &(), TIMEOUT).await.is_err());
    node.fault(Fault::wrong_identity(
        "00000000-0000-0000-0000-000000000001",
    ));
    let request = get(
        "hardware",
        "SystemInformations.hardware.talos.dev",
        "systeminformation",
    );
    let answer = call(&node, &admin, GET, &request).await;
    assert!(
        String::from_utf8_lossy(&answer.messages[0])
            .contains("00000000-0000-0000-0000-000000000001")
    );
    node.clear_faults();
    let answer = call(&node, &admin, GET, &request).await;
    assert!(String::from_utf8_lossy(&answer.messages[0]).contains(node.uuid()));
    let codes: Vec<_> = node
        .calls_of("Version")
        .into_iter()
        .map(|call| call.code)
        .collect();
    let text = |code: &str| Some(code.to_owned());
    assert_eq!(codes, [text("Unavailable"), text("Ok"), None, None]);
    // OK does not mean that there is an effect.
    node.fault(Fault::on("Reset", Action::Ignore).times(1));
    assert_eq!(call(&node, &admin, RESET, &wipe(true)).await.code, 0);
    assert_eq!(node.sequence_errors().len(), 1);
    assert_eq!(node.stage(), Stage::Running);
    // The call has an effect, but there is no response.
    node.fault(Fault::on("Reset", Action::DropAfter));
    let mut client = Client::connect(socket(&node), &admin).await.unwrap();
    assert!(client.call(RESET, &wipe(true), TIMEOUT).await.is_err());
    eventually("maintenance mode", async || node.in_maintenance()).await;
}

#[tokio::test]
async fn ipv6_and_changed_addresses() {
    // There is only one ::1, so the port is that of a listener which this test holds elsewhere.
    let subnet = Subnet::claim().unwrap();
    let held = std::net::TcpListener::bind((subnet.address(2), 0)).unwrap();
    let port = held.local_addr().unwrap().port();
    let fleet = Fleet::start(FleetSpec {
        nodes: vec![NodeSpec::maintenance("six", "::1").unwrap()],
        port: Some(port),
        ..FleetSpec::default()
    })
    .await
    .unwrap();
    let node = fleet.node("six").unwrap();
    let at = |address| SocketAddr::new(address, port);
    let mut client = Client::connect(at(node.address()), &Caller::anonymous())
        .await
        .unwrap();
    assert_eq!(client.call(VERSION, &(), TIMEOUT).await.unwrap().code, 0);
    node.move_to(subnet.address(1)).await.unwrap();
    let mut client = Client::connect(at(node.address()), &Caller::anonymous())
        .await
        .unwrap();
    assert_eq!(client.call(VERSION, &(), TIMEOUT).await.unwrap().code, 0);
    assert!(
        Client::connect(at("::1".parse().unwrap()), &Caller::anonymous())
            .await
            .is_err()
    );
    drop(fleet);
    eventually("the port to be closed", async || {
        tokio::net::TcpStream::connect(at(node.address()))
            .await
            .is_err()
    })
    .await;
}

/// Responses of real Talos nodes that the recordings do not contain.
#[tokio::test]
async fn the_only_member_stays_leader_and_every_type_can_be_listed() {
    let fleet = Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: "prod".into(),
            ..ClusterSpec::default()
        }],
        nodes: vec![control_plane("cp-1")],
        ..FleetSpec::default()
    })
    .await
    .unwrap();
    let node = fleet.node("cp-1").unwrap();
    let path = "/machine.MachineService/EtcdForfeitLeadership";
    let answer = call(&node, &admin(&fleet), path, &()).await;
    assert_eq!(
        (answer.code, answer.message.as_str()),
        (
            2,
            "failed to forfeit leadership: cannot forfeit leadership, only one member"
        )
    );
    for (namespace, kind, items) in [
        ("network", "ResolverStatuses.net.talos.dev", 1),
        ("runtime", "DiscoveredVolumesStatuses.block.talos.dev", 0),
    ] {
        let request = cosi::ListRequest {
            namespace: namespace.into(),
            r#type: kind.into(),
            options: None,
        };
        let list = "/cosi.resource.State/List";
        let answer = call(&node, &admin(&fleet), list, &request).await;
        assert_eq!((answer.code, answer.messages.len()), (0, items), "{kind}");
    }
}
