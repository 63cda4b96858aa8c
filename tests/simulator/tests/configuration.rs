//! Tests how a running machine changes its configuration, and when it reboots.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use std::net::IpAddr;

use crate::support::{admin, call, eventually};
use prost::Message;
use serde_json::{Value, json};

use ichor_simulator::proto::machine::apply_configuration_request::Mode;
use ichor_simulator::proto::{cosi, machine, specs};
use ichor_simulator::{
    Action, ClusterSpec, Fault, Fleet, FleetSpec, NodeHandle, NodeSpec, Role, Stage, Subnet,
    Timings,
};

const CONFIGS: &str = "MachineConfigs.config.talos.dev";

/// Starts a worker whose control planes are elsewhere.
pub async fn worker(version: &str) -> (Fleet, NodeHandle) {
    worker_with(version, Timings::default()).await
}

pub async fn worker_with(version: &str, timings: Timings) -> (Fleet, NodeHandle) {
    let address = Subnet::claim().unwrap().address(1).to_string();
    let worker = NodeSpec {
        talos_version: version.to_owned(),
        ..NodeSpec::member("worker", &address, "prod", Role::Worker).unwrap()
    };
    let fleet = Fleet::start(FleetSpec {
        clusters: vec![ClusterSpec {
            name: "prod".into(),
            ..ClusterSpec::default()
        }],
        nodes: vec![worker],
        timings,
        ..FleetSpec::default()
    });
    let fleet = fleet.await.unwrap();
    let node = fleet.node("worker").unwrap();
    (fleet, node)
}

/// Returns the active configuration with another setting.
pub fn with(node: &NodeHandle, setting: &str, value: Value) -> String {
    let mut config: Value = serde_saphyr::from_str(&node.config().unwrap()).unwrap();
    config["machine"][setting] = value;
    serde_saphyr::to_string(&config).unwrap()
}

/// Returns the mode and its details, or the code and the message of the error.
pub async fn apply(
    fleet: &Fleet,
    config: &str,
    mode: Mode,
    dry_run: bool,
) -> Result<(Mode, String), (i32, String)> {
    let request = machine::ApplyConfigurationRequest {
        data: config.into(),
        mode: mode.into(),
        dry_run,
        // No test runs for so long.
        try_mode_timeout: Some(prost_types::Duration {
            seconds: 1800,
            nanos: 0,
        }),
    };
    send(fleet, &request).await
}

pub async fn send(
    fleet: &Fleet,
    request: &machine::ApplyConfigurationRequest,
) -> Result<(Mode, String), (i32, String)> {
    let node = fleet.node("worker").unwrap();
    let path = "/machine.MachineService/ApplyConfiguration";
    let answer = call(&node, &admin(fleet), path, request).await;
    if answer.code != 0 {
        return Err((answer.code, answer.message));
    }
    let answer = machine::ApplyConfigurationResponse::decode(answer.messages[0].clone());
    let message = answer.unwrap().messages.remove(0);
    Ok((message.mode(), message.mode_details))
}

pub async fn reboot(fleet: &Fleet, node: &NodeHandle) {
    let before = node.boot_id();
    let path = "/machine.MachineService/Reboot";
    let request = machine::RebootRequest::default();
    assert_eq!(call(node, &admin(fleet), path, &request).await.code, 0);
    rebooted(node, &before).await;
}

async fn rebooted(node: &NodeHandle, before: &str) {
    eventually("the machine to run after a reboot", async || {
        node.boot_id() != before && node.serving() && node.stage() == Stage::Running
    })
    .await;
}

pub async fn serves_at(node: &NodeHandle, address: IpAddr) {
    eventually("the machine to change its address", async || {
        node.serving() && node.address() == address
    })
    .await;
}

/// Reads a configuration like a client.
pub async fn read(fleet: &Fleet, id: &str) -> Result<String, i32> {
    let request = cosi::GetRequest {
        namespace: "config".into(),
        r#type: CONFIGS.into(),
        id: id.into(),
        options: None,
    };
    let node = fleet.node("worker").unwrap();
    let answer = call(&node, &admin(fleet), "/cosi.resource.State/Get", &request).await;
    if answer.code != 0 {
        return Err(answer.code);
    }
    let answer = cosi::GetResponse::decode(answer.messages[0].clone()).unwrap();
    let spec = answer.resource.unwrap().spec.unwrap().proto_spec;
    let config = specs::MachineConfig::decode(&spec[..]).unwrap();
    Ok(String::from_utf8(config.yaml_marshalled).unwrap())
}

#[tokio::test]
async fn a_staged_configuration_becomes_active_at_the_next_boot() {
    let (fleet, node) = worker("v1.14.0").await;
    let before = node.config().unwrap();
    let changed = with(&node, "env", json!({"A": "b"}));
    let (mode, details) = apply(&fleet, &changed, Mode::Auto, true).await.unwrap();
    assert_eq!(mode, Mode::NoReboot);
    let start = "Dry run summary:\nApplied configuration without a reboot (skipped in dry-run).\nConfig diff:\n\n--- a\n";
    assert!(details.starts_with(start), "{details}");
    assert_eq!(read(&fleet, "persistent").await.unwrap(), before);

    let staged = apply(&fleet, &changed, Mode::Staged, false).await;
    let details = "Staged configuration to be applied after the next reboot";
    assert_eq!(staged, Ok((Mode::Staged, details.to_owned())));
    assert_eq!(read(&fleet, "v1alpha1").await.unwrap(), before);
    assert_eq!(read(&fleet, "persistent").await.unwrap(), changed);

    reboot(&fleet, &node).await;
    assert_eq!(read(&fleet, "v1alpha1").await.unwrap(), changed);
    assert_eq!(
        read(&fleet, "persistent").await,
        Err(5),
        "nothing was saved during this boot"
    );
    assert!(node.waits_for_boot().is_empty());
}

#[tokio::test]
async fn a_setting_can_wait_for_the_next_boot() {
    let (fleet, node) = worker("v1.14.0").await;
    let before = node.config().unwrap();
    let changed = with(&node, "env", json!({"A": "b"}));
    let applied = apply(&fleet, &changed, Mode::NoReboot, false).await;
    let details = "Applied configuration without a reboot";
    assert_eq!(applied, Ok((Mode::NoReboot, details.to_owned())));
    assert_eq!(node.config(), Some(changed));
    assert_eq!(node.waits_for_boot(), ["machine.env"]);

    node.edit_config(&before).unwrap();
    assert!(node.waits_for_boot().is_empty());
    node.edit_config(&with(&node, "env", json!({"A": "c"})))
        .unwrap();
    assert_eq!(node.waits_for_boot(), ["machine.env"]);
    reboot(&fleet, &node).await;
    assert!(node.waits_for_boot().is_empty());
    assert_eq!(node.calls_of("ApplyConfiguration").len(), 1);
}

#[tokio::test]
async fn older_versions_decide_whether_to_reboot() {
    let (fleet, node) = worker("v1.13.9").await;
    let sysctls = with(&node, "sysctls", json!({"a": "b"}));
    let applied = apply(&fleet, &sysctls, Mode::NoReboot, false).await;
    assert_eq!(applied.unwrap().0, Mode::NoReboot);

    let env = with(&node, "env", json!({"A": "b"}));
    let (code, text) = apply(&fleet, &env, Mode::NoReboot, false)
        .await
        .unwrap_err();
    let start = "this config change can't be applied in immediate mode\ndiff:\n";
    assert!(code == 3 && text.starts_with(start), "{code} {text}");
    let (mode, details) = apply(&fleet, &env, Mode::Auto, true).await.unwrap();
    assert_eq!(mode, Mode::Reboot);
    let start = "Dry run summary:\nApplied configuration with a reboot (skipped in dry-run).\n";
    assert!(details.starts_with(start), "{details}");
    assert_eq!(node.config(), Some(sysctls));

    let before = node.boot_id();
    let applied = apply(&fleet, &env, Mode::Auto, false).await;
    assert_eq!(applied.unwrap().0, Mode::Reboot);
    rebooted(&node, &before).await;
    assert_eq!(node.config(), Some(env));
}

#[tokio::test]
async fn a_machine_can_reboot_by_itself() {
    let (fleet, node) = worker("v1.14.0").await;
    node.reboot_for(&["machine.sysctls"]);
    let labels = with(&node, "nodeLabels", json!({"a": "b"}));
    apply(&fleet, &labels, Mode::NoReboot, false).await.unwrap();
    assert!(node.runtime_ready(), "no sequence was started");

    let before = node.boot_id();
    let sysctls = with(&node, "sysctls", json!({"a": "b"}));
    apply(&fleet, &sysctls, Mode::Auto, true).await.unwrap();
    assert!(node.runtime_ready(), "a dry run has no effect");
    apply(&fleet, &sysctls, Mode::NoReboot, false)
        .await
        .unwrap();
    rebooted(&node, &before).await;
    assert_eq!(node.config(), Some(sysctls));
}

#[tokio::test]
async fn impossible_changes_are_refused_in_every_mode() {
    let (fleet, node) = worker("v1.14.0").await;
    let config = node.config().unwrap();
    let volume =
        "apiVersion: v1alpha1\nkind: VolumeConfig\nname: KUBELET\nprovisioning:\n  minSize: 10GB\n";
    let partition = format!("{config}\n---\n{volume}");
    for (mode, dry_run) in [
        (Mode::Auto, true),
        (Mode::NoReboot, false),
        (Mode::Staged, false),
    ] {
        let refused = apply(&fleet, &partition, mode, dry_run).await;
        let (code, text) = refused.unwrap_err();
        let want = "1 error occurred:\n\t* VolumeConfig/KUBELET: the backing of the \"KUBELET\" system volume cannot be changed after creation";
        assert!(code == 3 && text.starts_with(want), "{code} {text}");
    }
    assert_eq!(read(&fleet, "persistent").await.unwrap(), config);
}

#[tokio::test]
async fn invalid_labels_and_sizes_are_refused() {
    let (fleet, node) = worker("v1.14.0").await;
    let config = node.config().unwrap();
    let document = |text: &str| format!("{config}\n---\napiVersion: v1alpha1\n{text}\n");
    let volume = |sizes: &str| {
        document(&format!(
            "kind: UserVolumeConfig\nname: data\nprovisioning: {{{sizes}}}"
        ))
    };
    for (invalid, want) in [
        (
            with(&node, "nodeLabels", json!({"a": "b c"})),
            "invalid machine node labels",
        ),
        (
            document("kind: KubeNodeConfig\nlabels: {a b: c}"),
            "name \"a b\" is invalid",
        ),
        (
            volume("maxSize: 250%"),
            "percentage must be between 0 and 100, got 250",
        ),
        (
            volume("minSize: 2GB, maxSize: 1GB"),
            "UserVolumeConfig/data: min size is greater",
        ),
    ] {
        let (code, text) = apply(&fleet, &invalid, Mode::Auto, false)
            .await
            .unwrap_err();
        assert!(code == 3 && text.contains(want), "{code} {text}");
    }
    assert_eq!(node.config(), Some(config));
}

#[tokio::test]
async fn a_file_in_the_wrong_place_fails_every_boot() {
    let timings = Timings {
        boot_pause: 200,
        runtime: 0,
        ready: 0,
        ..Timings::default()
    };
    let (fleet, node) = worker_with("v1.14.0", timings).await;
    let good = node.config().unwrap();
    let bad = with(
        &node,
        "files",
        json!([{"op": "create", "path": "/srv/a", "content": "a"}]),
    );
    apply(&fleet, &bad, Mode::Staged, false).await.unwrap();
    node.power_off();
    node.power_on();
    let first = node.boot_id();
    eventually("another boot", async || {
        assert_ne!(node.stage(), Stage::Running);
        node.boot_id() != first && node.serving()
    })
    .await;
    let before = node.boot_id();
    node.edit_config(&good).unwrap();
    rebooted(&node, &before).await;
}

#[tokio::test]
async fn an_applied_configuration_can_change_the_address() {
    let (fleet, node) = worker("v1.14.0").await;
    let (config, before) = (node.config().unwrap(), node.address());
    let address = Subnet::claim().unwrap().address(1);
    let link = format!(
        "{config}\n---\napiVersion: v1alpha1\nkind: LinkConfig\nname: eth0\naddresses:\n  - address: {address}/24\n"
    );
    apply(&fleet, &link, Mode::NoReboot, false).await.unwrap();
    serves_at(&node, address).await;
    assert_eq!(read(&fleet, "v1alpha1").await.unwrap(), link);
    apply(&fleet, &config, Mode::NoReboot, false).await.unwrap();
    serves_at(&node, before).await;
}

#[tokio::test]
async fn the_configuration_can_be_missing_or_unreadable() {
    let (fleet, node) = worker("v1.14.0").await;
    let missing = Action::Refuse {
        code: 5,
        message: format!("resource {CONFIGS}(config/v1alpha1@undefined) doesn't exist"),
    };
    node.fault(Fault::on("Get", missing).resource(CONFIGS).times(1));
    assert_eq!(read(&fleet, "v1alpha1").await, Err(5));
    node.fault(Fault::always(Action::UnreadableConfig).times(1));
    assert_eq!(read(&fleet, "v1alpha1").await.as_deref(), Ok("{"));
    assert_eq!(read(&fleet, "v1alpha1").await.ok(), node.config());
}

#[tokio::test]
async fn a_wiped_machine_has_a_new_certificate() {
    let (_fleet, node) = worker("v1.14.0").await;
    let before = (node.boot_id(), node.fingerprint());
    node.wipe();
    eventually("maintenance mode", async || node.in_maintenance()).await;
    assert_ne!(node.boot_id(), before.0);
    assert_ne!(node.fingerprint(), before.1);
    assert_eq!(node.wiped(), ["STATE", "EPHEMERAL"]);
    assert!(node.calls().is_empty());
}
