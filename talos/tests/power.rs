//! Calls that stop a machine, or take it out of etcd.
#![allow(
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use crate::common::{LIMIT, dialer, eventually, fleet, hanging, minted};
use ichor_certs::Role as ClientRole;
use ichor_simulator::{Action, Fault, Fleet, NodeHandle, Stage};
use ichor_talos::{Class, Connection, Kind, Outcome, TalosError};

async fn connected(fleet: &Fleet, node: &NodeHandle) -> Connection {
    let admin = minted(fleet, ClientRole::Admin);
    let connection = dialer().connect(node.address(), &admin).await;
    connection.expect("connected")
}

fn reason(error: &TalosError) -> (Class, Kind, Outcome) {
    (error.class(), error.kind(), error.outcome())
}

#[tokio::test]
async fn machines_are_shut_down_with_and_without_force() {
    let fleet = fleet().await;
    for (name, force) in [("worker-1", false), ("cp-3", true)] {
        let node = fleet.node(name).expect(name);
        let connection = connected(&fleet, &node).await;
        let actor = connection.shutdown(force).await.expect("accepted");
        assert!(!actor.is_empty(), "{name}");
        eventually("power off", async || !node.is_on()).await;
        let calls = node.calls_of("Shutdown");
        assert_eq!(calls.len(), 1, "{calls:?}");
        assert_eq!(calls[0].request["force"] == true, force, "{calls:?}");
        let gone = connection.shutdown(force).await.expect_err("off");
        let want = (Class::Unreachable, Kind::Closed, Outcome::NotCarriedOut);
        assert_eq!(reason(&gone), want, "{name}");
    }
    let members = fleet.etcd_members("prod").expect("members");
    assert_eq!(members.len(), 3, "a shutdown keeps the member");
}

#[tokio::test]
async fn a_reboot_is_a_new_boot() {
    let fleet = fleet().await;
    let node = fleet.node("cp-2").expect("node");
    let before = node.boot_id();
    let actor = connected(&fleet, &node).await.reboot().await;
    assert!(!actor.expect("accepted").is_empty());
    eventually("the next boot", async || {
        node.boot_id() != before && node.serving() && node.stage() == Stage::Running
    })
    .await;
    let after = connected(&fleet, &node).await.boot_id().await;
    assert_eq!(after.expect("boot ID"), Some(node.boot_id()));
}

/// [keep-uncertain-records]: only a refused request, or one that was not written, certainly has no effect.
#[tokio::test]
async fn a_failed_shutdown_may_have_stopped_the_machine() {
    let fleet = fleet().await;
    let node = fleet.node("worker-1").expect("node");
    let connection = connected(&fleet, &node).await;
    let refusal = Action::Refuse {
        code: 9,
        message: "method is not supported in container mode".to_owned(),
    };
    node.fault(Fault::on("Shutdown", refusal).times(1));
    let refused = connection.shutdown(false).await.expect_err("refused");
    let want = (Class::Invalid, Kind::Unsupported, Outcome::NotCarriedOut);
    assert_eq!(reason(&refused), want);

    node.drop_connections().await.expect("dropped");
    eventually("the end of the connection", async || {
        connection.version().await.is_err()
    })
    .await;
    let unsent = connection.shutdown(false).await.expect_err("not sent");
    let want = (Class::Unreachable, Kind::Closed, Outcome::NotCarriedOut);
    assert_eq!(reason(&unsent), want);
    assert_eq!(node.calls_of("Shutdown").len(), 1);
    assert!(node.is_on() && node.stage() == Stage::Running);

    node.fault(Fault::on("Shutdown", Action::DropAfter).times(1));
    let connection = connected(&fleet, &node).await;
    let broken = connection.shutdown(false).await.expect_err("no answer");
    let want = (Class::Unreachable, Kind::Closed, Outcome::Unknown);
    assert_eq!(reason(&broken), want);
    eventually("power off", async || !node.is_on()).await;
}

#[tokio::test]
async fn a_member_is_removed_by_its_id_through_another_one() {
    let fleet = fleet().await;
    let [first, third] = ["cp-1", "cp-3"].map(|name| fleet.node(name).expect(name));
    let connection = connected(&fleet, &first).await;
    let id = third.etcd_member_id().expect("a member");
    connection.etcd_remove_member(id).await.expect("removed");
    let members = connection.etcd_members().await.expect("members");
    assert!(members.len() == 2 && members.iter().all(|member| member.id != id));
    assert!(!third.etcd_running());
    let again = connection.etcd_remove_member(id).await;
    let want = (Class::Gone, Kind::Answer, Outcome::NotCarriedOut);
    assert_eq!(reason(&again.expect_err("no member")), want);

    let removed = connected(&fleet, &third).await;
    let hangs = hanging(&third, LIMIT, removed.etcd_members()).await;
    assert_eq!(hangs.expect_err("no etcd").kind(), Kind::Deadline);
}
