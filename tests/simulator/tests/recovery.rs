//! Tests snapshots of etcd, and the recovery from them.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use crate::support::{Client, Outcome, TIMEOUT, admin, call, eventually, socket};

use ichor_ground::etcd::GeneratedSnapshot;
use ichor_simulator::proto::{common, machine};
use ichor_simulator::{
    Action, ClusterSpec, Fault, Fleet, FleetSpec, NodeHandle, NodeSpec, Role, Stage, Subnet,
};
use prost::Message;

/// Starts three control planes and a worker.
async fn cluster() -> (Fleet, [NodeHandle; 3]) {
    let subnet = Subnet::claim().unwrap();
    let member = |name: &str, host: u8, role| {
        NodeSpec::member(name, &subnet.address(host).to_string(), "prod", role).unwrap()
    };
    let fleet = Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: "prod".into(),
            ..ClusterSpec::default()
        }],
        nodes: vec![
            member("cp-1", 1, Role::ControlPlane),
            member("cp-2", 2, Role::ControlPlane),
            member("cp-3", 3, Role::ControlPlane),
            member("worker", 4, Role::Worker),
        ],
        ..FleetSpec::default()
    });
    let fleet = fleet.await.unwrap();
    let planes = ["cp-1", "cp-2", "cp-3"].map(|name| fleet.node(name).unwrap());
    (fleet, planes)
}

async fn ask(fleet: &Fleet, node: &NodeHandle, method: &str, request: &impl Message) -> Outcome {
    let path = format!("/machine.MachineService/{method}");
    call(node, &admin(fleet), &path, request).await
}

async fn snapshot(fleet: &Fleet, node: &NodeHandle) -> Vec<u8> {
    let answer = ask(fleet, node, "EtcdSnapshot", &()).await;
    assert_eq!((answer.code, answer.message.as_str()), (0, ""));
    let chunks = answer.messages.into_iter();
    let chunks = chunks.map(|message| common::Data::decode(message).unwrap().bytes);
    let chunks = chunks.inspect(|chunk| assert!(chunk.len() <= 1024));
    chunks.flatten().collect()
}

async fn upload(fleet: &Fleet, node: &NodeHandle, file: &[u8]) -> Outcome {
    let message = |chunk: &[u8]| common::Data {
        metadata: None,
        bytes: chunk.to_vec(),
    };
    let messages: Vec<_> = file
        .chunks(4096)
        .map(|chunk| message(chunk).encode_to_vec())
        .collect();
    let mut client = Client::connect(socket(node), &admin(fleet)).await.unwrap();
    let path = "/machine.MachineService/EtcdRecover";
    client
        .send(path, &messages, &[], TIMEOUT, None)
        .await
        .unwrap()
}

async fn recover(fleet: &Fleet, node: &NodeHandle) -> i32 {
    let request = machine::BootstrapRequest {
        recover_etcd: true,
        recover_skip_hash_check: false,
    };
    ask(fleet, node, "Bootstrap", &request).await.code
}

async fn service(fleet: &Fleet, node: &NodeHandle, id: &str) -> machine::ServiceEvent {
    let answer = ask(fleet, node, "ServiceList", &()).await;
    let mut list = machine::ServiceListResponse::decode(&*answer.messages[0]).unwrap();
    let mut services = list.messages.remove(0).services.into_iter();
    let service = services.find(|service| service.id == id).unwrap();
    service.events.unwrap().events.pop().unwrap()
}

/// Wipes EPHEMERAL of the machines at the same time, and waits until they have booted.
async fn reset(fleet: &Fleet, nodes: &[NodeHandle]) {
    let request = machine::ResetRequest {
        reboot: true,
        system_partitions_to_wipe: vec![machine::ResetPartitionSpec {
            label: "EPHEMERAL".into(),
            wipe: true,
        }],
        ..machine::ResetRequest::default()
    };
    let one = async |node: &NodeHandle| {
        let before = node.boot_id();
        assert_eq!(ask(fleet, node, "Reset", &request).await.code, 0);
        eventually("a boot", async || {
            node.boot_id() != before && node.runtime_ready()
        })
        .await;
    };
    futures::future::join_all(nodes.iter().map(one)).await;
}

async fn has_voters(fleet: &Fleet, count: usize) {
    eventually("the members of etcd", async || {
        let members = fleet.etcd_members("prod").unwrap();
        members.len() == count && members.iter().all(|it| it.running && !it.learner)
    })
    .await;
}

#[tokio::test]
async fn wiped_control_planes_join_the_one_that_has_recovered() {
    let (fleet, planes) = cluster().await;
    let bundle = fleet.secrets("prod").unwrap();
    let data = GeneratedSnapshot::new(bundle).unwrap().padded(2 << 20);
    let expected = std::fs::read(data.path().unwrap()).unwrap();
    fleet.set_etcd_data("prod", data).unwrap();
    let file = snapshot(&fleet, &planes[1]).await;
    assert!(file == expected);

    reset(&fleet, &planes).await;
    for node in &planes {
        assert_eq!(service(&fleet, node, "etcd").await.state, "Preparing");
        assert_eq!(node.stage(), Stage::Booting);
    }
    assert_eq!(upload(&fleet, &planes[0], &file).await.code, 0);
    assert_eq!(recover(&fleet, &planes[0]).await, 0);
    has_voters(&fleet, 3).await;
    assert_eq!(planes[0].uploaded_snapshot(), None);
    assert_eq!(planes[0].calls_of("EtcdRecover").len(), 1);
}

#[tokio::test]
async fn a_control_plane_that_was_not_wiped_stays_in_the_former_etcd() {
    let (fleet, planes) = cluster().await;
    let file = snapshot(&fleet, &planes[0]).await;
    reset(&fleet, &planes[..1]).await;
    has_voters(&fleet, 3).await;

    let former = planes[2].etcd_member_id();
    reset(&fleet, &planes[..2]).await;
    upload(&fleet, &planes[0], &file).await;
    assert_eq!(recover(&fleet, &planes[0]).await, 0);
    has_voters(&fleet, 2).await;
    assert_eq!(planes[2].etcd_member_id(), former);
    let members = ask(&fleet, &planes[2], "EtcdMemberList", &()).await;
    assert_eq!(members.message, "etcdserver: no leader");

    reset(&fleet, &planes[2..]).await;
    has_voters(&fleet, 3).await;
}

#[tokio::test]
async fn a_bad_file_is_accepted_and_fails_the_service() {
    let (fleet, planes) = cluster().await;
    let mut damaged = snapshot(&fleet, &planes[0]).await;
    damaged[5000] ^= 1;
    let worker = fleet.node("worker").unwrap();
    assert_eq!(upload(&fleet, &worker, &damaged).await.code, 12);
    assert_eq!(recover(&fleet, &worker).await, 12);
    assert_eq!(recover(&fleet, &planes[0]).await, 6);

    reset(&fleet, &planes).await;
    // (file, cause, code of the next Bootstrap)
    let table = [
        (None, "no such file", 0),
        (Some(&b"text"[..]), "invalid database", 0),
        (Some(&damaged), "expected sha256", 6),
    ];
    for (node, (file, cause, next)) in planes.iter().zip(table) {
        if let Some(file) = file {
            assert_eq!(upload(&fleet, node, file).await.code, 0);
        }
        assert_eq!(recover(&fleet, node).await, 0);
        eventually(cause, async || {
            let event = service(&fleet, node, "etcd").await;
            event.state == "Failed" && event.msg.contains(cause)
        })
        .await;
        assert_eq!(recover(&fleet, node).await, next, "{cause}");
    }
}

#[tokio::test]
async fn faults_cut_damage_and_hold_a_snapshot() {
    let (fleet, [node, ..]) = cluster().await;
    let whole = snapshot(&fleet, &node).await;
    let fault = |action| node.fault(Fault::on("EtcdSnapshot", action).times(1));

    fault(Action::CutSnapshot { bytes: 1500 });
    assert_eq!(snapshot(&fleet, &node).await, whole[..1500]);

    fault(Action::FlipSnapshot { offset: 1500 });
    let mut damaged = whole.clone();
    damaged[1500] ^= 0xff;
    assert_eq!(snapshot(&fleet, &node).await, damaged);

    fault(Action::HoldSnapshot { bytes: 1500 });
    let release = async {
        eventually("the pause", async || node.holds_snapshot()).await;
        node.clear_faults();
    };
    assert_eq!(tokio::join!(snapshot(&fleet, &node), release).0, whole);
}

#[tokio::test]
async fn the_kubelet_can_be_restarted_but_not_etcd() {
    let (fleet, [node, ..]) = cluster().await;
    let before = service(&fleet, &node, "kubelet").await.ts;
    for (id, code) in [("kubelet", 0), ("etcd", 2)] {
        let request = machine::ServiceRequest { id: id.into() };
        assert_eq!(
            ask(&fleet, &node, "ServiceRestart", &request).await.code,
            code
        );
    }
    assert_ne!(service(&fleet, &node, "kubelet").await.ts, before);
}
