use super::*;
use serde_json::{Value, json};

fn disk(path: &str, fields: &Value) -> Disk {
    let mut hardware = json!({"path": path, "transport": "sata", "size": 500_000_000_000_i64});
    for (key, value) in fields.as_object().into_iter().flatten() {
        hardware[key] = value.clone();
    }
    let hardware: HardwareDisk = serde_json::from_value(hardware).expect("a disk");
    Disk::from(&hardware)
}

fn install(fields: Value) -> Install {
    serde_json::from_value(fields).expect("install")
}

/// [one-certain-disk]: every doubt is a reason to refuse the disk.
#[test]
fn talos_is_installed_only_on_a_disk_that_is_not_in_use() {
    let plain = || disk("/dev/sda", &json!({}));
    let talos = |path: &str| disk(path, &json!({"system": true, "contents": ["EFI", "META"]}));
    for (first, other, want) in [
        (plain(), plain(), None),
        (
            disk("/dev/sda", &json!({"readonly": true})),
            plain(),
            Some("is read-only"),
        ),
        (
            disk("/dev/sda", &json!({"bootMedium": true})),
            plain(),
            Some("is a boot medium"),
        ),
        (
            disk("/dev/sda", &json!({"member": true})),
            plain(),
            Some("is a part of a mirror, a volume group or an encrypted device"),
        ),
        (
            disk("/dev/sda", &json!({"contents": ["EFI", "ext4"]})),
            plain(),
            Some(
                "is not empty (EFI, ext4). To erase it with Talos v1.11 or later: talosctl wipe disk sda --insecure -n ADDRESS",
            ),
        ),
        // A reclaimed machine keeps its Talos.
        (talos("/dev/sda"), plain(), None),
        (
            plain(),
            talos("/dev/sdb"),
            Some("cannot be used, because Talos is installed on /dev/sdb and stays there"),
        ),
    ] {
        let disks = [first, other];
        assert_eq!(obstacle(&disks[0], &disks).as_deref(), want, "{disks:?}");
    }
}

/// [one-certain-disk]: a reset that wiped only STATE leaves the data of etcd.
#[test]
fn talos_does_not_start_with_the_data_of_an_earlier_cluster() {
    let disk = |path: &str, talos: bool, contents: &[&str]| {
        disk(path, &json!({"system": talos, "contents": contents}))
    };
    let (wiped, kept) = (["EFI", "META"], ["EFI", "META", "EPHEMERAL"]);
    for (disks, old) in [
        (
            [disk("/dev/sda", true, &wiped), disk("/dev/sdb", false, &[])],
            None,
        ),
        (
            [disk("/dev/sda", true, &kept), disk("/dev/sdb", false, &[])],
            Some("EPHEMERAL on /dev/sda has data"),
        ),
        // Patches can place it on another disk.
        (
            [
                disk("/dev/sda", true, &wiped),
                disk("/dev/sdb", false, &["EPHEMERAL"]),
            ],
            Some("EPHEMERAL on /dev/sdb has data"),
        ),
        (
            [
                disk("/dev/sda", false, &[]),
                disk("/dev/sdb", false, &["EPHEMERAL"]),
            ],
            Some("EPHEMERAL on /dev/sdb has data"),
        ),
    ] {
        let found = select(&install(json!({"disk": "/dev/sda"})), &disks);
        match old {
            None => assert!(found.is_ok(), "{found:?}"),
            Some(old) => {
                let why = found.expect_err(old);
                assert!(
                    why.contains(old)
                        && why.contains("only copy of etcd")
                        && why.contains("to wipe STATE and EPHEMERAL"),
                    "{why}"
                );
            }
        }
    }
}

/// [one-certain-disk]: it does not matter what a disk contains.
#[test]
fn a_disk_with_anything_on_it_is_refused() {
    for found in [
        "gpt",
        "dos",
        "ext4",
        "swap",
        "luks",
        "lvm2-pv",
        "linux_raid_member",
        "zfs_member",
        "sda1",
        "a type of a later version",
    ] {
        let disks = [disk("/dev/sda", &json!({"contents": [found]}))];
        let refused = select(&install(json!({"disk": "/dev/sda"})), &disks);
        let want = format!(
            "/dev/sda is not empty ({found}). To erase it with Talos v1.11 or later: talosctl wipe disk sda"
        );
        assert!(refused.is_err_and(|why| why.starts_with(&want)), "{found}");
    }
}

#[test]
fn exactly_one_disk_matches() {
    let disks = [
        disk(
            "/dev/sda",
            &json!({"serial": "A1", "model": "PM1643a", "rotational": true, "names": ["/dev/disk/by-id/ata-A"]}),
        ),
        disk("/dev/sdb", &json!({"serial": "A2", "wwid": "naa.5000"})),
        disk(
            "/dev/nvme0n1",
            &json!({"serial": "B1", "transport": "nvme", "size": 1_920_383_410_176_i64}),
        ),
        // Talos ignores it for a selector.
        disk("/dev/loop0", &json!({"transport": null, "readonly": true})),
    ];
    for (fields, want) in [
        (json!({"disk": "/dev/sdb"}), Ok("/dev/sdb")),
        (json!({"disk": "/dev/disk/by-id/ata-A"}), Ok("/dev/sda")),
        (json!({"disk": "/dev/sdx"}), Err("no disk of the machine")),
        (
            json!({"disk": "/dev/loop0"}),
            Err("/dev/loop0 is read-only"),
        ),
        (json!({"diskSelector": {"serial": "A2"}}), Ok("/dev/sdb")),
        (
            json!({"diskSelector": {"serial": "A*"}}),
            Err("several disks (/dev/sda, /dev/sdb)"),
        ),
        (
            json!({"diskSelector": {"serial": "*2", "wwid": "naa.*"}}),
            Ok("/dev/sdb"),
        ),
        (json!({"diskSelector": {"serial": "a2"}}), Err("no disk")),
        (
            json!({"diskSelector": {"type": "nvme"}}),
            Ok("/dev/nvme0n1"),
        ),
        (json!({"diskSelector": {"type": "hdd"}}), Ok("/dev/sda")),
        (
            json!({"diskSelector": {"type": "ssd"}}),
            Err("several disks (/dev/sdb, /dev/nvme0n1)"),
        ),
        (
            json!({"diskSelector": {"size": ">= 1TB"}}),
            Ok("/dev/nvme0n1"),
        ),
        (
            json!({"diskSelector": {"size": "<1.5 TiB"}}),
            Err("several disks (/dev/sda, /dev/sdb)"),
        ),
        (
            json!({"diskSelector": {"size": "1920383410176"}}),
            Ok("/dev/nvme0n1"),
        ),
        (json!({"diskSelector": {"size": "> 1i"}}), Err("no disk")),
        (json!({"diskSelector": {"size": "large"}}), Err("no disk")),
        (
            json!({"diskSelector": {"busPath": "/pci*"}}),
            Err("no disk"),
        ),
        (json!({"diskSelector": {}}), Err("no disk")),
        (json!({}), Err("no disk")),
    ] {
        let found = select(&install(fields.clone()), &disks);
        match (found, want) {
            (Ok(disk), Ok(want)) => assert_eq!(disk.hardware.path, want, "{fields}"),
            (Err(why), Err(want)) => assert!(why.contains(want), "{fields}: {why}"),
            (found, _) => panic!("{fields}: {found:?}"),
        }
    }
}

/// `/dev/sda` may be another disk after a reboot.
#[test]
fn a_disk_is_pinned_by_what_only_it_has() {
    let other = |fields: &Value| disk("/dev/sdb", fields);
    for (fields, other, want) in [
        (
            json!({"serial": "A1", "wwid": "naa.1"}),
            other(&json!({"serial": "A2"})),
            Some(json!({"serial": "A1"})),
        ),
        (
            json!({"serial": "A1", "wwid": "naa.1"}),
            other(&json!({"serial": "A1"})),
            Some(json!({"wwid": "naa.1"})),
        ),
        // It would match other disks, or not this one.
        (
            json!({"serial": "*", "wwid": "naa.1"}),
            other(&json!({})),
            Some(json!({"wwid": "naa.1"})),
        ),
        (
            json!({"serial": r"\u{1b}", "wwid": "naa.1"}),
            other(&json!({})),
            Some(json!({"wwid": "naa.1"})),
        ),
        (
            json!({"model": "QEMU HARDDISK"}),
            other(&json!({"model": "QEMU HARDDISK", "size": 1_000})),
            Some(json!({"model": "QEMU HARDDISK", "size": "500000000000"})),
        ),
        (
            json!({}),
            other(&json!({"size": 1_000})),
            Some(json!({"size": "500000000000"})),
        ),
        (json!({}), other(&json!({})), None),
    ] {
        let disks = [disk("/dev/sda", &fields), other];
        let selector = stable_selector(&disks[0], &disks);
        assert_eq!(selector.map(|it| json!(it)), want, "{disks:?}");
    }
}

#[test]
fn equal_virtual_disks_are_distinguished_by_their_bus_paths() {
    let paths = [
        "/pci0000:00/0000:00:05.0/virtio2/",
        "/pci0000:00/0000:00:06.0/virtio3/",
    ];
    let disks = [("/dev/vda", paths[0]), ("/dev/vdb", paths[1])];
    let disks = disks.map(|(name, path)| disk(name, &json!({"busPath": path})));
    let selector = json!(stable_selector(&disks[1], &disks));
    let want = json!({"busPath": paths[1], "size": "500000000000"});
    assert_eq!(selector, want);
    let selected = select(&install(json!({"diskSelector": selector})), &disks);
    assert_eq!(selected, Ok(&disks[1]));
}

#[test]
fn separate_partitions_with_the_state_of_an_earlier_cluster_are_refused() {
    for (label, want) in [("ETCD", true), ("KUBELET", true), ("LOG", false)] {
        let disks = [
            disk("/dev/sda", &json!({"system": true})),
            disk("/dev/sdb", &json!({"contents": [label]})),
        ];
        let why = obstacle(&disks[0], &disks).unwrap_or_default();
        let is_refused = why.contains(&format!("partition {label} on /dev/sdb"));
        assert_eq!(is_refused, want, "{label}: {why}");
    }
}

#[test]
fn a_disk_without_a_transport_is_named_by_a_path_that_stays() {
    let disk = |path: &str, names: &[&str]| {
        let hardware = serde_json::json!({"path": path, "size": 100_u64 << 30, "names": names});
        Disk::from(&serde_json::from_value::<ichor_crds::HardwareDisk>(hardware).expect("a disk"))
    };
    let link = "/dev/disk/by-id/scsi-3600";
    for (disks, want) in [
        (vec![disk("/dev/xvda", &[])], Some("/dev/xvda")),
        (
            vec![disk("/dev/sda", &[link]), disk("/dev/sdb", &[])],
            Some(link),
        ),
        (vec![disk("/dev/xvda", &[]), disk("/dev/xvdb", &[])], None),
    ] {
        let install = stable_install(&disks[0], &disks);
        assert!(install.iter().all(|it| select(it, &disks) == Ok(&disks[0])));
        assert_eq!(install.and_then(|it| it.disk).as_deref(), want);
    }
}
