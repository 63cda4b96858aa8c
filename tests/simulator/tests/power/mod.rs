//! Tests shutdowns, reboots that hang, and machines that leave etcd.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

mod drain;

use crate::support::{Client, TIMEOUT, admin, call, eventually, socket};
use prost::Message;

use ichor_simulator::proto::machine;
use ichor_simulator::{
    Action, ClusterSpec, Fault, Fleet, FleetSpec, NodeHandle, NodeSpec, Role, Stage, Subnet,
};

const REBOOT: &str = "/machine.MachineService/Reboot";
const SHUTDOWN: &str = "/machine.MachineService/Shutdown";
const LEAVE: &str = "/machine.MachineService/EtcdLeaveCluster";

/// Starts three control planes and a worker.
async fn cluster() -> Fleet {
    let subnet = Subnet::claim().unwrap();
    let member = |(host, name): (u8, &str)| {
        let role = if name == "worker" {
            Role::Worker
        } else {
            Role::ControlPlane
        };
        NodeSpec::member(name, &subnet.address(host).to_string(), "prod", role).unwrap()
    };
    let names = ["cp-1", "cp-2", "cp-3", "worker"];
    Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: "prod".into(),
            ..ClusterSpec::default()
        }],
        nodes: (1..).zip(names).map(member).collect(),
        ..FleetSpec::default()
    })
    .await
    .unwrap()
}

async fn send(fleet: &Fleet, node: &NodeHandle, path: &str, request: &impl Message) {
    let answer = call(node, &admin(fleet), path, request).await;
    assert_eq!((answer.code, answer.message.as_str()), (0, ""), "{path}");
}

async fn reboot(fleet: &Fleet, node: &NodeHandle) {
    send(fleet, node, REBOOT, &machine::RebootRequest::default()).await;
}

async fn runs_again(node: &NodeHandle, before: &str) {
    eventually("the next boot", async || {
        node.boot_id() != before && node.serving() && node.stage() == Stage::Running
    })
    .await;
}

#[tokio::test]
async fn a_cluster_that_was_shut_down_runs_again_when_it_has_quorum() {
    let fleet = cluster().await;
    let nodes = fleet.nodes();
    let state = |node: &NodeHandle| (node.boot_id(), node.node_identity(), node.etcd_member_id());
    let before: Vec<_> = nodes.iter().map(state).collect();
    for name in ["worker", "cp-1", "cp-2", "cp-3"] {
        let force = name != "worker";
        let node = fleet.node(name).unwrap();
        send(&fleet, &node, SHUTDOWN, &machine::ShutdownRequest { force }).await;
    }
    eventually("power off", async || nodes.iter().all(|it| !it.is_on())).await;
    let members = fleet.etcd_members("prod").unwrap();
    assert!(members.len() == 3 && members.iter().all(|member| !member.running));

    let first = fleet.node("cp-2").unwrap();
    first.power_on();
    eventually("its etcd", async || first.etcd_running()).await;
    assert_eq!(first.stage(), Stage::Booting);
    nodes.iter().for_each(NodeHandle::power_on);
    for (node, (boot, identity, member)) in nodes.iter().zip(before) {
        runs_again(node, &boot).await;
        assert_eq!(
            (node.node_identity(), node.etcd_member_id()),
            (identity, member)
        );
    }
}

/// Another machine, which reboots later, shows that the first one had enough time.
#[tokio::test]
async fn a_reboot_can_hang() {
    let fleet = cluster().await;
    let (node, other) = (fleet.node("worker").unwrap(), fleet.node("cp-3").unwrap());
    for serving in [true, false] {
        let (before, before_other) = (node.boot_id(), other.boot_id());
        node.fault(Fault::on("Reboot", Action::Stall { serving }).times(1));
        reboot(&fleet, &node).await;
        eventually("the hanging reboot", async || {
            node.stage() == Stage::Rebooting && node.serving() == serving
        })
        .await;
        reboot(&fleet, &other).await;
        runs_again(&other, &before_other).await;
        assert_eq!((node.boot_id(), node.serving()), (before.clone(), serving));
        if serving {
            reboot(&fleet, &node).await;
        } else {
            node.power_off();
            node.power_on();
        }
        runs_again(&node, &before).await;
    }
}

#[tokio::test]
async fn a_refused_shutdown_has_no_effect_but_one_without_an_answer_does() {
    let fleet = cluster().await;
    let node = fleet.node("cp-1").unwrap();
    let message = "method is not supported in container mode".to_owned();
    let refused = Action::Refuse { code: 9, message };
    node.fault(Fault::on("Shutdown", refused).times(1));
    let request = machine::ShutdownRequest { force: true };
    let answer = call(&node, &admin(&fleet), SHUTDOWN, &request).await;
    assert_eq!((answer.code, node.stage()), (9, Stage::Running));

    node.fault(Fault::on("Shutdown", Action::DropAfter).times(1));
    let client = Client::connect(socket(&node), &admin(&fleet)).await;
    let answer = client.unwrap().call(SHUTDOWN, &request, TIMEOUT).await;
    assert!(answer.is_err(), "{answer:?}");
    eventually("power off", async || !node.is_on()).await;
    assert_eq!(node.calls_of("Shutdown").len(), 2);
}

#[tokio::test]
async fn a_machine_that_left_etcd_joins_again_at_its_next_boot() {
    let fleet = cluster().await;
    let node = fleet.node("cp-3").unwrap();
    let (boot, member) = (node.boot_id(), node.etcd_member_id());
    send(&fleet, &node, LEAVE, &()).await;
    assert_eq!(fleet.etcd_members("prod").unwrap().len(), 2);
    assert_eq!((node.etcd_member_id(), node.etcd_running()), (None, false));
    reboot(&fleet, &node).await;
    runs_again(&node, &boot).await;
    assert_eq!(fleet.etcd_members("prod").unwrap().len(), 3);
    assert!(node.etcd_member_id().is_some_and(|id| Some(id) != member));
}
