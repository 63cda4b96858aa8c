//! Calls that install another version of Talos.
#![allow(
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use crate::common::{Ground, dialer, eventually, fleet, minted, start};
use ichor_certs::Role as ClientRole;
use ichor_simulator::{Action, Fault, Fleet, NodeHandle, NodeSpec, Role, Stage, Subnet};
use ichor_talos::{Class, Connection, Installed, Kind, Outcome, TalosError, UpgradeApi};

const SCHEMATIC: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

fn image(version: &str) -> String {
    format!("factory.example/metal-installer/{SCHEMATIC}:{version}")
}

/// A single control plane with this version of Talos.
async fn machine(version: &str) -> (Ground, NodeHandle, Connection) {
    let subnet = Subnet::claim().expect("a subnet");
    let address = subnet.address(1).to_string();
    let spec = NodeSpec {
        talos_version: version.to_owned(),
        ..NodeSpec::member("cp-1", &address, "prod", Role::ControlPlane).expect("a node")
    };
    let fleet = start(vec![spec], None).await.expect("a fleet");
    let node = fleet.node("cp-1").expect("node");
    let connection = connected(&fleet, &node).await;
    (Ground { fleet, subnet }, node, connection)
}

async fn connected(fleet: &Fleet, node: &NodeHandle) -> Connection {
    let admin = minted(fleet, ClientRole::Admin);
    let connection = dialer().connect(node.address(), &admin).await;
    connection.expect("connected")
}

fn reason(error: &TalosError) -> (Class, Outcome) {
    (error.class(), error.outcome())
}

async fn install(connection: &Connection, version: &str) -> Result<Installed, TalosError> {
    let image = image(version);
    let name = connection.pull_image(UpgradeApi::Lifecycle, &image).await;
    connection.install(&name.expect("pulled")).await
}

/// Makes a call, and waits until the machine runs in another boot.
async fn boots<T>(node: &NodeHandle, call: impl Future<Output = Result<T, TalosError>>) {
    let before = node.boot_id();
    call.await.expect("accepted");
    eventually("the next boot", async || {
        node.boot_id() != before && node.serving() && node.stage() == Stage::Running
    })
    .await;
}

#[tokio::test]
async fn both_apis_end_on_the_new_version() {
    let (fleet, node, old) = machine("v1.12.6").await;
    let first = image("v1.13.9");
    let pulled = old.pull_image(UpgradeApi::Lifecycle, &first).await;
    assert_eq!(pulled.expect_err("too old").kind(), Kind::Unsupported);
    let unknown = old.install(&first).await.expect_err("too old");
    assert_eq!(reason(&unknown), (Class::Invalid, Outcome::NotCarriedOut));
    let name = old.pull_image(UpgradeApi::Machine, &first).await;
    assert_eq!(name.expect("pulled"), first);
    boots(&node, old.upgrade(&first, false, false)).await;
    assert_eq!(node.talos_version(), "v1.13.9");

    let new = connected(&fleet, &node).await;
    let installed = install(&new, "v1.14.0").await.expect("installed");
    assert_eq!(installed.exit_code, 0);
    assert!(installed.output.ends_with("v1.14.0 complete"));
    assert_eq!(node.talos_version(), "v1.13.9");
    boots(&node, new.reboot()).await;
    assert_eq!(node.talos_version(), "v1.14.0");
    assert_eq!(node.installs(), [first, image("v1.14.0")]);
    let booted = connected(&fleet, &node).await.boot_image().await;
    assert_eq!(booted.expect("an image").schematic, SCHEMATIC);
    assert_eq!(node.schematic().as_deref(), Some(SCHEMATIC));
}

#[tokio::test]
async fn a_missing_image_has_no_effect() {
    let (_fleet, node, connection) = machine("v1.13.9").await;
    let missing = "factory.example/missing:v1.14.0";
    for api in [UpgradeApi::Machine, UpgradeApi::Lifecycle] {
        let error = connection.pull_image(api, missing).await;
        let error = error.expect_err("missing");
        assert_eq!(reason(&error), (Class::Gone, Outcome::NotCarriedOut));
        assert!(error.describe(str::to_owned).ends_with("not found"));
    }
    let unpulled = connection.install(&image("v1.14.0")).await;
    let unpulled = unpulled.expect_err("not pulled");
    assert_eq!(reason(&unpulled), (Class::Gone, Outcome::NotCarriedOut));
    let invalid = connection.upgrade(missing, false, false).await;
    let invalid = invalid.expect_err("missing");
    assert_eq!(invalid.outcome(), Outcome::NotCarriedOut);
    assert!(node.installs().is_empty());
}

#[tokio::test]
async fn a_failed_installer_leaves_the_old_version() {
    let (_fleet, node, connection) = machine("v1.13.9").await;
    node.fail_next_install();
    let failed = install(&connection, "v1.14.0").await.expect("ended");
    assert_eq!(failed.exit_code, 7);
    let refused = install(&connection, "v1.16.0").await.expect("ended");
    assert_eq!(refused.exit_code, 4);
    assert!(refused.output.contains("1.13.9 is too old"), "{refused:?}");
    boots(&node, connection.upgrade(&image("v1.16.0"), false, false)).await;
    assert_eq!(node.talos_version(), "v1.13.9");
    assert!(node.installs().is_empty());
}

#[tokio::test]
async fn a_broken_stream_is_uncertain_and_still_installs() {
    for messages in [0, 1] {
        let (_fleet, node, connection) = machine("v1.13.9").await;
        node.fault(Fault::on("Upgrade", Action::DropMidStream { messages }));
        let broken = install(&connection, "v1.14.0").await.expect_err("broken");
        assert_eq!(broken.outcome(), Outcome::Unknown);
        eventually("the installation", async || node.installs().len() == 1).await;
    }
}

#[tokio::test]
async fn a_failed_boot_falls_back_unless_a_second_install_replaced_the_old_version() {
    for (installs, version) in [(1, "v1.13.9"), (2, "v1.14.0")] {
        let (_fleet, node, connection) = machine("v1.13.9").await;
        for number in 1..=installs {
            if number == installs {
                node.fail_next_boot();
            }
            install(&connection, "v1.14.0").await.expect("installed");
        }
        boots(&node, connection.reboot()).await;
        assert_eq!(node.talos_version(), version);
    }
}

#[tokio::test]
async fn only_one_installer_runs_at_a_time() {
    let (_fleet, node, connection) = machine("v1.13.9").await;
    let install = || install(&connection, "v1.14.0");
    let (first, second) = tokio::join!(install(), install());
    let busy = first.and(second).expect_err("busy");
    assert_eq!(reason(&busy), (Class::Busy, Outcome::NotCarriedOut));
    assert_eq!(node.installs().len(), 1);
}

#[tokio::test]
async fn the_old_call_requires_a_healthy_etcd_unless_it_is_forced() {
    let fleet = fleet().await;
    let [node, other] = ["cp-1", "cp-3"].map(|name| fleet.node(name).expect(name));
    let (connection, image) = (connected(&fleet, &node).await, image("v1.14.1"));
    let refuses = async |text: &str| {
        let error = connection
            .upgrade(&image, false, false)
            .await
            .expect_err(text);
        assert_eq!(reason(&error), (Class::NotReady, Outcome::NotCarriedOut));
        assert!(error.describe(str::to_owned).contains(text), "{error}");
    };
    other.stop_etcd();
    refuses("is not healthy").await;
    other.remove_from_etcd().expect("removed");
    refuses("member count(2)").await;
    boots(&node, connection.upgrade(&image, true, false)).await;
    assert_eq!(node.talos_version(), "v1.14.1");
}

#[tokio::test]
async fn a_stream_without_an_exit_code_is_uncertain_and_bounded() {
    let (_fleet, node, connection) = machine("v1.13.9").await;
    // The first stream is larger than any other answer may be.
    for (items, kind) in [(Some(300), Kind::Garbled), (None, Kind::TooLarge)] {
        let flood = Action::Flood {
            bytes: 16 << 10,
            items,
            empty: true,
        };
        node.fault(Fault::on("Upgrade", flood).times(1));
        let error = connection.install("any").await.expect_err("no exit code");
        assert_eq!((error.kind(), error.outcome()), (kind, Outcome::Unknown));
    }
}
