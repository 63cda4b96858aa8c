//! The calls from maintenance mode to a running member: hardware, first configuration, Bootstrap and services.
#![allow(
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use crate::common::{Ground, dialer, eventually, fleet, minted, start};
use ichor_certs::Role as ClientRole;
use ichor_simulator::{
    Action, DataSpec, DiskSpec, Fault, MirrorSpec, NodeHandle, NodeSpec, Role, Stage, Subnet,
};
use ichor_talos::{
    ApplyMode, Class, Connection, Fingerprint, HardwareDisk, Kind, Outcome, TalosError,
};

fn pin(node: &NodeHandle) -> Fingerprint {
    node.fingerprint().parse().expect("a fingerprint")
}

async fn dial(node: &NodeHandle, pin: Option<Fingerprint>) -> Result<Connection, TalosError> {
    dialer().connect_maintenance(node.address(), pin).await
}

async fn pinned(node: &NodeHandle) -> Connection {
    dial(node, Some(pin(node))).await.expect("connected")
}

fn config(ground: &Ground, name: &str, role: Role) -> Vec<u8> {
    let config = ground.machine_config("prod", name, role);
    config.expect("a configuration").into_bytes()
}

fn reason(error: &TalosError) -> (Class, Kind, Outcome) {
    (error.class(), error.kind(), error.outcome())
}

/// [pin-maintenance-certificate]: the certificate is compared in the handshake, so another machine receives no request.
#[tokio::test]
async fn a_configuration_is_sent_only_to_the_approved_certificate() {
    let mut ground = fleet().await;
    let node = ground.node("new-1").expect("node");
    let approved = pin(&node);
    let twin = node.twin("twin", ground.subnet.address(6));
    let twin = ground.fleet.add(twin).await.expect("a twin");
    let error = dial(&twin, Some(approved))
        .await
        .expect_err("another certificate");
    assert_eq!(reason(&error).1, Kind::PinMismatch);
    node.renew_certificate().expect("renewed");
    let error = dial(&node, Some(approved))
        .await
        .expect_err("a new certificate");
    assert_eq!(reason(&error).1, Kind::PinMismatch);

    let config = config(&ground, "new-1", Role::Worker);
    let unpinned = dial(&node, None).await.expect("connected");
    for mode in [ApplyMode::First, ApplyMode::DryRun] {
        let applied = unpinned.apply_configuration(&config, mode).await;
        let error = applied.expect_err("not pinned");
        let want = (Class::Refused, Kind::PinMismatch, Outcome::NotCarriedOut);
        assert_eq!(reason(&error), want, "{mode:?}");
    }
    assert_eq!((node.calls().len(), twin.calls().len()), (0, 0));
}

#[tokio::test]
async fn the_first_configuration_makes_a_machine_a_member() {
    let ground = fleet().await;
    let node = ground.node("new-1").expect("node");
    let connection = pinned(&node).await;
    let invalid = connection.apply_configuration(b"machine: {}", ApplyMode::First);
    let error = invalid.await.expect_err("no configuration");
    let want = (Class::Invalid, Kind::Answer, Outcome::NotCarriedOut);
    assert_eq!(reason(&error), want);

    let config = config(&ground, "new-1", Role::ControlPlane);
    let checked = connection.apply_configuration(&config, ApplyMode::DryRun);
    checked.await.expect("valid");
    let applied = connection.apply_configuration(&config, ApplyMode::First);
    applied.await.expect("accepted");
    let again = connection.apply_configuration(&config, ApplyMode::First);
    again.await.expect_err("one configuration for each boot");
    eventually("new-1 runs", async || {
        node.serving() && node.stage() == Stage::Running
    })
    .await;

    let admin = minted(&ground, ClientRole::Admin);
    let member = dialer().connect(node.address(), &admin).await;
    let member = member.expect("connected");
    let error = member
        .apply_configuration(&config, ApplyMode::First)
        .await
        .expect_err("configured");
    let want = (Class::Refused, Kind::AlreadyDone, Outcome::NotCarriedOut);
    assert_eq!(reason(&error), want);
    let error = member.bootstrap().await.expect_err("etcd has data");
    let want = (Class::Invalid, Kind::AlreadyDone, Outcome::NotCarriedOut);
    assert_eq!(reason(&error), want);
    let services = member.services().await.expect("services");
    for id in ["etcd", "kubelet", "trustd"] {
        let service = services.iter().find(|service| service.id == id);
        assert!(service.is_some_and(|service| service.healthy), "{id}");
    }
    assert_eq!(member.etcd_members().await.expect("members").len(), 4);
    eventually("the machines discover each other", async || {
        member.cluster_members().await.expect("members").len() == 5
    })
    .await;
}

#[tokio::test]
async fn the_hardware_shows_the_use_of_each_disk() {
    let subnet = Subnet::claim().expect("a subnet");
    let mut node = NodeSpec::maintenance("new", &subnet.address(1).to_string()).expect("node");
    let disk = |name: &str| DiskSpec {
        name: name.to_owned(),
        size: 1 << 40,
        model: "Model".to_owned(),
        serial: format!("SERIAL-{name}"),
        ..DiskSpec::default()
    };
    let data = |disk: &str, partition, content: &str, label: &str| DataSpec {
        disk: disk.to_owned(),
        partition,
        content: content.to_owned(),
        label: label.to_owned(),
        mbr: false,
    };
    // U+FFFD is sent as a byte that is no UTF-8.
    node.serial = Some("SN\u{fffd}1".to_owned());
    node.disks = ["sda", "sdb", "sdc", "sdd", "sde", "sdf", "sdg"]
        .map(disk)
        .into();
    node.data = vec![
        data("sdb", None, "iso9660", "TALOS_V1_14_0"),
        data("sdc", Some(1), "xfs", "data"),
        DataSpec {
            mbr: true,
            ..data("sde", Some(1), "ext4", "")
        },
        data("sdf", None, "gpt", ""),
    ];
    node.unprobed_disks = vec!["sdg".to_owned()];
    node.mirrors = vec![MirrorSpec {
        name: "md0".to_owned(),
        members: vec!["sdd".to_owned()],
    }];
    let fleet = start(vec![node], None).await.expect("fleet");
    let node = fleet.node("new").expect("node");
    let connection = pinned(&node).await;
    let identity = connection.identity().await.expect("identity");
    assert_eq!(identity.serial, node.serial());

    let hardware = connection.hardware().await.expect("hardware");
    let links = hardware.links.iter().map(|link| link.mac.clone());
    assert_eq!(links.collect::<Vec<_>>(), node.macs());
    assert!(hardware.links.iter().all(|link| link.up));
    let uses = hardware.disks.iter().map(|it: &HardwareDisk| {
        let device = it.disk.device.as_str();
        (device, it.boot_medium, it.member, it.contents.join(" "))
    });
    let text = str::to_owned;
    assert_eq!(
        uses.collect::<Vec<_>>(),
        [
            ("/dev/sda", false, false, text("")),
            ("/dev/sdb", true, false, text("iso9660")),
            ("/dev/sdc", false, false, text("data")),
            ("/dev/sdd", false, true, text("")),
            ("/dev/sde", false, false, text("sde1")),
            ("/dev/sdf", false, false, text("gpt")),
            ("/dev/sdg", false, false, text("unknown content")),
        ]
    );
    let disk = &hardware.disks[0].disk;
    assert_eq!(disk.names, ["/dev/disk/by-id/virtio-SERIAL-sda"]);
    assert_eq!(
        (disk.model.as_str(), disk.serial.as_str(), disk.size),
        ("Model", "SERIAL-sda", 1 << 40)
    );
    assert_eq!((disk.transport.as_str(), disk.system), ("virtio", false));
}

/// [one-certain-disk]: a machine that lost only STATE still has the data of its cluster.
#[tokio::test]
async fn the_hardware_shows_whether_the_reset_was_complete() {
    for (version, left) in [
        ("v1.11.6", "EFI BIOS BOOT META STATE"),
        ("v1.14.0", "EFI BIOS BOOT META"),
    ] {
        let subnet = Subnet::claim().expect("a subnet");
        let address = subnet.address(1).to_string();
        let member = NodeSpec::member("worker", &address, "prod", Role::Worker);
        let worker = NodeSpec {
            talos_version: version.to_owned(),
            ..member.expect("node")
        };
        let fleet = start(vec![worker], None).await.expect("fleet");
        let node = fleet.node("worker").expect("node");
        let contents = async || {
            let hardware = pinned(&node).await.hardware().await.expect("hardware");
            hardware.disks[0].contents.join(" ")
        };
        node.lose_state();
        eventually("maintenance mode", async || node.in_maintenance()).await;
        let found = contents().await;
        assert_eq!(found, format!("EPHEMERAL {left}"), "{version}");

        let before = node.boot_id();
        node.wipe();
        eventually("maintenance mode after the reset", async || {
            node.boot_id() != before && node.in_maintenance()
        })
        .await;
        assert_eq!(contents().await, left, "{version}");
    }
}

/// A type that the machine does not know proves nothing about its disks.
#[tokio::test]
async fn hardware_is_read_without_the_list_of_block_devices() {
    let ground = fleet().await;
    let node = ground.node("new-1").expect("node");
    let kind = "BlockDevices.block.talos.dev";
    let refused = Action::Refuse {
        code: 7,
        message: format!("resource type \"{kind}\" is not supported"),
    };
    node.fault(Fault::on("List", refused).resource(kind));
    let hardware = pinned(&node).await.hardware().await.expect("hardware");
    assert_eq!(hardware.disks.len(), 1);
    assert!(hardware.disks[0].contents.is_empty());
}

/// Maintenance mode of older versions has fewer methods.
#[tokio::test]
async fn older_versions_are_configured_as_well() {
    for (host, version, tag) in [(1, "v1.12.4", "v1.12.4"), (2, "v1.9.6", "")] {
        let subnet = Subnet::claim().expect("a subnet");
        let address = subnet.address(host).to_string();
        let node = NodeSpec {
            talos_version: version.to_owned(),
            ..NodeSpec::maintenance("old", &address).expect("node")
        };
        let fleet = start(vec![node], None).await.expect("fleet");
        let node = fleet.node("old").expect("node");
        let connection = pinned(&node).await;
        assert_eq!(connection.version().await.expect("version").tag, tag);
        assert_eq!(connection.boot_id().await.expect("boot ID"), None);
        let config = fleet.machine_config("prod", "old", Role::Worker);
        let config = config.expect("a configuration").into_bytes();
        let applied = connection.apply_configuration(&config, ApplyMode::First);
        applied.await.expect("accepted");
    }
}

#[tokio::test]
async fn the_data_of_etcd_is_found_although_etcd_does_not_run() {
    let ground = fleet().await;
    let reader = minted(&ground, ClientRole::Reader);
    ground.node("cp-1").expect("node").stop_etcd();
    // A worker has no such directory.
    for (name, want) in [("cp-1", false), ("worker-1", true)] {
        let node = ground.node(name).expect("node");
        let connection = dialer().connect(node.address(), &reader).await;
        let connection = connection.expect("connected");
        let is_empty = connection.is_etcd_empty().await.expect("an answer");
        assert_eq!(is_empty, want, "{name}");
        node.fault(Fault::on("List", Action::DropBefore));
        connection.is_etcd_empty().await.expect_err("no answer");
    }
}
