//! Tests what a reset wipes and keeps.

use super::*;

#[test]
fn record_0136_the_inspection_lists_the_volumes_that_are_not_wiped() {
    let volume = |name: &str, location: &str, parent: &str| Volume {
        name: name.to_owned(),
        location: location.to_owned(),
        parent: parent.to_owned(),
        size: 100,
        ..Volume::default()
    };
    let disk = |device: &str, system: bool| Disk {
        device: device.to_owned(),
        size: 1_900,
        system,
        ..Disk::default()
    };
    let volumes = [
        volume("META", "/dev/sda4", "/dev/sda"),
        volume("STATE", "/dev/sda5", "/dev/sda"),
        volume("EPHEMERAL", "/dev/sda6", "/dev/sda"),
        volume("u-data", "/dev/nvme1n1p1", "/dev/nvme1n1"),
        volume("/var/log", "", ""),
        Volume {
            phase: "ready",
            ..volume("u-scratch", "", "")
        },
        Volume {
            phase: "waiting",
            ..volume("u-later", "", "")
        },
    ];
    let disks = [disk("/dev/sda", true), disk("/dev/nvme1n1", false)];
    let Volumes {
        wiped,
        omitted,
        kept,
        more_kept,
        may_be_unreadable,
    } = judge(&volumes, &disks);
    assert_eq!(
        wiped,
        [
            "STATE",
            "EPHEMERAL",
            "u-scratch (a directory on EPHEMERAL)",
            "u-later (on no disk of its own, waiting)"
        ]
    );
    assert_eq!(
        (omitted.len(), more_kept, may_be_unreadable.len()),
        (0, 0, 0)
    );
    let names: Vec<&str> = kept.iter().map(|view| view.name.as_str()).collect();
    assert_eq!(names, ["META", "u-data", "/dev/nvme1n1"]);
    assert_eq!(kept[2].description.as_deref(), Some("disk with u-data"));
}

fn directories(names: impl Iterator<Item = String>) -> Vec<Volume> {
    let volume = |name| Volume {
        name,
        phase: "ready",
        ..Volume::default()
    };
    names.map(volume).collect()
}

/// A person can only consent to what is shown, so the list of what is destroyed is never shortened.
#[test]
fn a_list_of_destroyed_volumes_that_is_too_long_is_refused() {
    for (count, refused) in [(40, false), (254, false), (255, true), (4_000, true)] {
        let names = (0..count).map(|number| format!("u-db{number}"));
        let volumes = judge(&directories(names), &[]);
        assert_eq!(!volumes.omitted.is_empty(), refused, "{count}");
        if !refused {
            assert_eq!(volumes.wiped.len(), count + 2);
            let last = format!("u-db{} (a directory on EPHEMERAL)", count - 1);
            assert_eq!(volumes.wiped.last(), Some(&last));
        }
    }
    let long = directories(std::iter::once(format!("u-{}", "x".repeat(300))));
    assert!(!judge(&long, &[]).omitted.is_empty(), "a name that is cut");
}

fn on_disk(name: String, encryption: Encryption) -> Volume {
    Volume {
        name,
        phase: "ready",
        location: "/dev/sdb1".to_owned(),
        parent: "/dev/sdb".to_owned(),
        encryption,
        ..Volume::default()
    }
}

fn sdb() -> Disk {
    Disk {
        device: "/dev/sdb".to_owned(),
        ..Disk::default()
    }
}

/// The disk is kept, but its data can only be read with the salt in STATE.
#[test]
fn a_volume_whose_keys_need_state_is_destroyed() {
    for name in ["u-data", "r-raw", "e-existing", "s-swap", "IMAGECACHE"] {
        let volumes = judge(&[on_disk(name.to_owned(), Encryption::State)], &[sdb()]);
        let entry =
            format!("{name} (encrypted with keys that need STATE: it can never be read again)");
        assert_eq!(volumes.wiped[2..], [entry]);
        let kept: Vec<&str> = volumes.kept.iter().map(|one| one.name.as_str()).collect();
        assert_eq!(kept, ["/dev/sdb"]);
        let words = volumes.kept[0].description.as_deref().unwrap_or_default();
        assert!(
            words.ends_with(&format!("{name} (can never be read again)")),
            "{words}"
        );
    }
}

/// EPHEMERAL may have its own disk, or share one with a user volume.
#[test]
fn a_disk_that_is_wiped_is_not_shown_as_kept() {
    let ephemeral = || on_disk("EPHEMERAL".to_owned(), Encryption::None);
    assert_eq!(judge(&[ephemeral()], &[sdb()]).kept, []);
    let data = on_disk("u-data".to_owned(), Encryption::None);
    let kept = judge(&[ephemeral(), data], &[sdb()]).kept;
    let names: Vec<&str> = kept.iter().map(|one| one.name.as_str()).collect();
    assert_eq!(names, ["u-data", "/dev/sdb"]);
    let words = kept[1].description.as_deref();
    assert_eq!(words, Some("disk with EPHEMERAL (wiped), u-data"));
}

/// If the volumes were read again for each disk, this would take minutes.
#[test]
fn many_volumes_on_disks_of_one_name_are_read_once() {
    const COUNT: usize = 50_000;
    let volume = on_disk("EPHEMERAL".to_owned(), Encryption::None);
    assert_eq!(judge(&vec![volume; COUNT], &vec![sdb(); COUNT]).kept, []);
}

/// A system disk may be an encrypted device on a mirror. A volume group on the same disks is a separate device.
#[test]
fn the_members_of_a_wiped_disk_are_not_shown_as_kept() {
    let disk = |device: &str, members: &[&str]| Disk {
        device: device.to_owned(),
        members: members.iter().map(ToString::to_string).collect(),
        ..Disk::default()
    };
    let kept = |volumes: &[Volume], disks: &[Disk]| {
        let kept = judge(volumes, disks).kept.into_iter();
        kept.map(|one| one.name).collect::<Vec<_>>()
    };
    let system = Disk {
        system: true,
        ..disk("/dev/dm-0", &["/dev/md0"])
    };
    let mirror = disk("/dev/md0", &["/dev/sda", "/dev/sdb", "/dev/md0"]);
    let (sda, sdb) = (disk("/dev/sda", &[]), disk("/dev/sdb", &[]));
    let group = disk("/dev/dm-1", &["/dev/sdc"]);
    let disks = [system, mirror, sda, sdb, group, disk("/dev/sdc", &[])];
    assert_eq!(kept(&[], &disks), ["/dev/dm-1", "/dev/sdc"]);

    // EPHEMERAL is on its own mirror, and one half of the mirror also has a user volume.
    let on = |name: &str, location: &str, parent: &str| Volume {
        name: name.to_owned(),
        location: location.to_owned(),
        parent: parent.to_owned(),
        mounted: location.to_owned(),
        ..Volume::default()
    };
    let disks = [
        disk("/dev/md1", &["/dev/sda", "/dev/sdb"]),
        disk("/dev/sda", &[]),
        disk("/dev/sdb", &[]),
    ];
    let volumes = [
        on("EPHEMERAL", "/dev/md1p1", "/dev/md1"),
        on("u-data", "/dev/sdb2", "/dev/sdb"),
    ];
    assert_eq!(kept(&volumes, &disks), ["u-data", "/dev/sdb"]);
}

/// Talos lists the opened device of an encrypted volume as a disk.
#[test]
fn an_opened_encrypted_volume_is_not_shown_as_kept() {
    let volumes = [Volume {
        location: "/dev/sda6".to_owned(),
        parent: "/dev/sda".to_owned(),
        mounted: "/dev/dm-0".to_owned(),
        ..on_disk("EPHEMERAL".to_owned(), Encryption::Machine)
    }];
    let opened = Disk {
        device: "/dev/dm-0".to_owned(),
        members: vec!["/dev/sda".to_owned()],
        ..Disk::default()
    };
    assert_eq!(judge(&volumes, &[opened]).kept, []);
}

#[test]
fn a_volume_that_may_become_unreadable_is_warned_about() {
    for (encryption, warned) in [
        (Encryption::None, None),
        (Encryption::Machine, None),
        (Encryption::Passphrase, Some("without the passphrase")),
        (Encryption::Unknown, Some("may become unreadable")),
    ] {
        let volumes = judge(&[on_disk("u-data".to_owned(), encryption)], &[]);
        assert_eq!(
            (volumes.wiped.len(), volumes.kept.len()),
            (2, 1),
            "{encryption:?}"
        );
        let said = volumes.may_be_unreadable;
        let want =
            warned.is_none_or(|words| said[0].contains(words) && said[0].contains("\"u-data\""));
        assert!(
            said.len() == usize::from(warned.is_some()) && want,
            "{said:?}"
        );
    }
    let many = |count| {
        let names = (0..count).map(|number| format!("u-{number}"));
        let volumes: Vec<_> = names
            .map(|name| on_disk(name, Encryption::Unknown))
            .collect();
        judge(&volumes, &[])
    };
    assert!(many(16).omitted.is_empty() && many(16).may_be_unreadable.len() == 16);
    assert!(many(17).omitted[0].starts_with("17 encrypted volumes"));
}

#[test]
fn a_disk_with_many_volumes_says_how_many_are_not_named() {
    let names = |count, name: fn(usize) -> String| {
        let volumes: Vec<_> = (0..count)
            .map(|at| on_disk(name(at), Encryption::None))
            .collect();
        let kept = judge(&volumes, &[sdb()]).kept.pop();
        kept.and_then(|disk| disk.description).unwrap_or_default()
    };
    let few = names(3, |at| format!("u-{at}"));
    assert_eq!(few, "disk with u-0, u-1, u-2");
    let words = names(40, |at| format!("u-database-{at}"));
    let shown = words.matches("u-database-").count();
    assert!(
        shown > 8 && words.ends_with(&format!(" and {} more", 40 - shown)),
        "{words}"
    );
    assert!(words.chars().count() <= ENTRY_MAX, "{words}");
    assert_eq!(names(2, |_| "x".repeat(300)), "disk with 2 volumes");
}

#[test]
fn the_list_of_kept_disks_may_be_shortened_and_has_the_number_of_missing_ones() {
    let disks: Vec<Disk> = (0..300)
        .map(|number| Disk {
            device: format!("/dev/sd{number}"),
            ..Disk::default()
        })
        .collect();
    let volumes = judge(&[], &disks);
    assert_eq!((volumes.kept.len(), volumes.more_kept), (256, 44));
}

/// [name-what-is-wiped]
#[test]
fn separate_partitions_are_wiped_and_directories_are_not_named() {
    let volumes = [("LOG", "/dev/sdb1"), ("ETCD", "/dev/sda7"), ("CRI", "")];
    let volumes = volumes.map(|(name, location)| Volume {
        name: name.to_owned(),
        location: location.to_owned(),
        ..Volume::default()
    });
    let found = judge(&volumes, &[]);
    assert_eq!(found.wiped, ["STATE", "EPHEMERAL", "ETCD", "LOG"]);
    assert_eq!(found.kept, []);
}
