//! Tests how the address and the firewall follow the active configuration.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use std::net::IpAddr;
use std::pin::pin;
use std::time::Duration;

use tokio::time::timeout;

use crate::configuration::{apply, read, serves_at, worker, worker_with};
use crate::support::{Client, TIMEOUT, admin, eventually, socket};
use ichor_simulator::{Fleet, FleetSpec, Mode, NodeHandle, NodeSpec, Subnet, Timings};

const VERSION: &str = "/machine.MachineService/Version";
const BLOCK: &str = "kind: NetworkDefaultActionConfig\ningress: block";
/// Time limit for what gets no answer.
const MOMENT: Duration = Duration::from_millis(200);

fn with_document(node: &NodeHandle, document: &str) -> String {
    let config = node.config().unwrap();
    format!("{config}\n---\napiVersion: v1alpha1\n{document}\n")
}

fn with_address(node: &NodeHandle, address: IpAddr) -> String {
    let link = format!("kind: LinkConfig\nname: eth0\naddresses: [{{address: {address}/24}}]");
    with_document(node, &link)
}

fn with_rule(node: &NodeHandle, subnet: &str) -> String {
    let rule = "kind: NetworkRuleConfig\nname: api\nportSelector: {ports: [50000], protocol: tcp}";
    with_document(node, &format!("{rule}\ningress: [{{subnet: {subnet}}}]"))
}

async fn is_cut_off(node: &NodeHandle) {
    eventually("the machine to be cut off", async || !node.is_reachable()).await;
}

#[tokio::test]
async fn the_network_changes_after_the_answer() {
    let timings = Timings {
        network: 3_600_000,
        ..Timings::default()
    };
    let (fleet, node) = worker_with("v1.14.0", timings).await;
    let before = node.address();
    let moved = with_address(&node, Subnet::claim().unwrap().address(1));
    apply(&fleet, &moved, Mode::Auto, false).await.unwrap();
    let blocked = with_document(&node, BLOCK);
    apply(&fleet, &blocked, Mode::Try, false).await.unwrap();
    assert_eq!(read(&fleet, "v1alpha1").await.unwrap(), blocked);
    assert_eq!(node.address(), before);
}

#[tokio::test]
async fn a_tried_address_is_used_until_the_rollback() {
    let (fleet, node) = worker("v1.14.0").await;
    let (before, address) = (node.address(), Subnet::claim().unwrap().address(1));
    let moved = with_address(&node, address);
    apply(&fleet, &moved, Mode::Try, false).await.unwrap();
    serves_at(&node, address).await;
    assert_eq!(read(&fleet, "v1alpha1").await.unwrap(), moved);
    node.end_try();
    serves_at(&node, before).await;
    assert_eq!(
        read(&fleet, "v1alpha1").await.ok(),
        node.persistent_config()
    );
}

/// The first address is reserved for documentation. It is neither bound nor dialled.
#[tokio::test]
async fn a_machine_returns_from_an_unusable_address() {
    let (mut fleet, node) = worker("v1.14.0").await;
    let (before, taken) = (socket(&node), Subnet::claim().unwrap().address(1));
    let other = NodeSpec::maintenance("other", &taken.to_string()).unwrap();
    fleet.add(other).await.unwrap();
    for address in [IpAddr::from([192, 0, 2, 7]), taken] {
        let moved = with_address(&node, address);
        apply(&fleet, &moved, Mode::Try, false).await.unwrap();
        serves_at(&node, address).await;
        assert!(!node.is_reachable());
        assert!(Client::connect(before, &admin(&fleet)).await.is_err());
        node.end_try();
        eventually("the return", async || node.is_reachable()).await;
        assert_eq!(socket(&node), before);
    }
}

#[tokio::test]
async fn a_machine_starts_only_on_a_loopback_address() {
    let fleet = Fleet::start(FleetSpec {
        nodes: vec![NodeSpec::maintenance("far", "192.0.2.7").unwrap()],
        ..FleetSpec::default()
    });
    let error = fleet.await.err().unwrap().to_string();
    assert_eq!(error, "192.0.2.7 is not a loopback address");
}

#[tokio::test]
async fn a_firewall_that_blocks_keeps_established_connections() {
    let (fleet, node) = worker("v1.14.0").await;
    let admin = admin(&fleet);
    let mut established = Client::connect(socket(&node), &admin).await.unwrap();
    let blocked = with_document(&node, BLOCK);
    apply(&fleet, &blocked, Mode::Try, false).await.unwrap();
    is_cut_off(&node).await;
    let mut new = pin!(Client::connect(socket(&node), &admin));
    assert!(timeout(MOMENT, &mut new).await.is_err(), "an answer");
    assert_eq!(
        established.call(VERSION, &(), TIMEOUT).await.unwrap().code,
        0
    );

    node.end_try();
    timeout(TIMEOUT, new).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_rule_alone_also_silences_established_connections() {
    let (fleet, node) = worker("v1.14.0").await;
    let mut established = Client::connect(socket(&node), &admin(&fleet))
        .await
        .unwrap();
    let others = with_rule(&node, "192.0.2.0/24");
    apply(&fleet, &others, Mode::Try, false).await.unwrap();
    is_cut_off(&node).await;
    assert!(
        established
            .call(VERSION, &(), MOMENT)
            .await
            .unwrap()
            .deadline
    );
    node.end_try();
    assert_eq!(
        established.call(VERSION, &(), TIMEOUT).await.unwrap().code,
        0
    );
}

#[tokio::test]
async fn a_saved_firewall_outlasts_a_reboot_until_a_rule_opens_it() {
    let (fleet, node) = worker("v1.14.0").await;
    let blocked = with_document(&node, BLOCK);
    apply(&fleet, &blocked, Mode::Staged, false).await.unwrap();
    assert!(node.is_reachable());
    node.power_off();
    node.power_on();
    eventually("the API", async || node.serving()).await;
    assert!(!node.is_reachable());

    let open = with_rule(&node, "127.0.0.0/8");
    node.edit_config(&open).unwrap();
    eventually("the rule", async || node.is_reachable()).await;
    assert_eq!(read(&fleet, "v1alpha1").await.unwrap(), open);
}
