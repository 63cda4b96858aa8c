//! The configuration of a running machine: dry runs, changes with and without a reboot, and staged configurations.
#![allow(
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use crate::common::{dialer, eventually, minted, start};
use ichor_certs::Role as ClientRole;
use ichor_simulator::{Action, Fault, Fleet, NodeHandle, NodeSpec, Role, Stage, Subnet};
use ichor_talos::{ApplyMode, Class, Connection, Kind, Outcome};

const SECRET: &str = "SENTINEL-SECRET";

async fn worker(version: &str) -> (Fleet, NodeHandle) {
    let address = Subnet::claim().expect("a subnet").address(1).to_string();
    let worker = NodeSpec {
        talos_version: version.to_owned(),
        ..NodeSpec::member("worker", &address, "prod", Role::Worker).expect("a worker")
    };
    let fleet = start(vec![worker], None).await.expect("a fleet");
    let node = fleet.node("worker").expect("the worker");
    (fleet, node)
}

async fn connected(fleet: &Fleet, node: &NodeHandle) -> Connection {
    let admin = minted(fleet, ClientRole::Admin);
    let connection = dialer().connect(node.address(), &admin).await;
    connection.expect("connected")
}

/// Returns the configuration with another token of the machine.
fn with_secret(fleet: &Fleet, node: &NodeHandle) -> String {
    let secrets = fleet.secrets("prod").expect("secrets");
    let config = node.config().expect("a configuration");
    config.replacen(secrets.machine_token(), SECRET, 1)
}

#[tokio::test]
async fn a_staged_configuration_is_used_after_a_reboot() {
    let (fleet, node) = worker("v1.14.0").await;
    let connection = connected(&fleet, &node).await;
    let before = node.config().expect("a configuration");
    let changed = with_secret(&fleet, &node);
    let checked = connection.apply_configuration(changed.as_bytes(), ApplyMode::DryRun);
    assert!(!checked.await.expect("valid").reboots);
    let next = connection.next_configuration().await.expect("read");
    assert_eq!(next.as_ref(), Some(&before));

    let staged = connection.apply_configuration(changed.as_bytes(), ApplyMode::Staged);
    staged.await.expect("staged");
    let current = connection.configuration().await.expect("read");
    let next = connection.next_configuration().await.expect("read");
    assert!(current.as_ref() == Some(&before) && next.as_ref() == Some(&changed));

    let boot = connection.boot_id().await.expect("a boot ID");
    assert!(!connection.reboot().await.expect("accepted").is_empty());
    eventually("the machine runs after a reboot", async || {
        Some(node.boot_id()) != boot && node.serving() && node.stage() == Stage::Running
    })
    .await;
    let connection = connected(&fleet, &node).await;
    let current = connection.configuration().await.expect("read");
    assert_eq!(current.as_ref(), Some(&changed));
}

/// [never-show-secrets]: Talos quotes the configuration in both errors.
#[tokio::test]
async fn a_refused_configuration_is_not_quoted() {
    let (fleet, node) = worker("v1.13.9").await;
    let connection = connected(&fleet, &node).await;
    let changed = with_secret(&fleet, &node);
    let invalid = format!("version: v1alpha1\nmachine: {SECRET}\n");
    for (config, kind) in [(&changed, Kind::RebootRequired), (&invalid, Kind::Answer)] {
        let applied = connection.apply_configuration(config.as_bytes(), ApplyMode::NoReboot);
        let error = applied.await.expect_err("refused");
        let found = (error.class(), error.kind(), error.outcome());
        assert_eq!(found, (Class::Invalid, kind, Outcome::NotCarriedOut));
        assert!(!format!("{error} {error:?}").contains(SECRET), "{kind:?}");
        assert_eq!(error.verified_text().is_some(), kind == Kind::Answer);
    }
    let checked = connection.apply_configuration(changed.as_bytes(), ApplyMode::DryRun);
    assert!(checked.await.expect("valid").reboots);
    let current = node.config().expect("a configuration");
    assert!(!current.contains(SECRET));
}

#[tokio::test]
async fn a_configuration_can_be_unreadable() {
    let (fleet, node) = worker("v1.9.6").await;
    let connection = connected(&fleet, &node).await;
    let next = connection.next_configuration().await.expect("read");
    assert!(next.is_none(), "Talos 1.9 does not return it");
    node.fault(Fault::always(Action::UnreadableConfig).times(1));
    let current = connection.configuration().await.expect("read");
    assert_eq!(current.as_deref(), Some("{"));
}
