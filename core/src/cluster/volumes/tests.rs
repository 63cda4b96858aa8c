//! Tables for [name-lost-claims].

use super::objects::PersistentVolume;
use super::*;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn object<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("an object")
}

fn wipe(nodes: &[&str], fate: Fate) -> Wipe {
    let mut wipe = Wipe {
        fate,
        ..Wipe::default()
    };
    for node in nodes {
        wipe.add(
            (*node).to_owned(),
            vec!["data".to_owned(), "longhorn".to_owned()],
        );
    }
    wipe
}

/// Names the lists that have the claim.
fn verdict(impact: &Impact) -> String {
    let lists = [
        ("lost", &impact.lost),
        ("moved", &impact.moved),
        ("weakened", &impact.weakened),
        ("stranded", &impact.stranded),
    ];
    let found = lists.into_iter().filter(|it| *it.1 == ["shop/db"]);
    found.map(|it| it.0).collect()
}

#[test]
fn a_local_volume_is_lost_unless_it_has_a_disk_of_its_own() {
    let hostname = "kubernetes.io/hostname";
    let local = |path: &str| json!({"local": {"path": path}});
    for (key, node, source, fate, want) in [
        (
            hostname,
            "a",
            json!({"hostPath": {"path": "/opt/local-path-provisioner/x"}}),
            Fate::Reset,
            "lost",
        ),
        (hostname, "a", local("/var/lib/data"), Fate::Reset, "lost"),
        (
            hostname,
            "a",
            local("/var/mnt/directory/x"),
            Fate::Reset,
            "lost",
        ),
        (
            hostname,
            "a",
            local("/var/mnt/data-2/x"),
            Fate::Reset,
            "lost",
        ),
        (hostname, "a", local("/var/mnt/data/x"), Fate::Reset, ""),
        (
            hostname,
            "a",
            local("/var/mnt/data"),
            Fate::Removed,
            "stranded",
        ),
        (hostname, "a", local("/dev/sdb"), Fate::Reset, ""),
        (hostname, "ab", local("/var/lib/data"), Fate::Reset, ""),
        (
            "openebs.io/nodename",
            "a.example.com",
            json!({"csi": {"driver": "zfs"}}),
            Fate::Reset,
            "lost",
        ),
        (
            "topology.kubernetes.io/zone",
            "a",
            json!({"csi": {"driver": "ebs"}}),
            Fate::Reset,
            "",
        ),
        (
            hostname,
            "a",
            json!({"csi": {"driver": "driver.longhorn.io"}}),
            Fate::Reset,
            "",
        ),
    ] {
        let mut spec = source.clone();
        spec["claimRef"] = json!({"namespace": "shop", "name": "db"});
        spec["nodeAffinity"] = json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": key, "operator": "In", "values": [node]}]}]}});
        let inventory = Inventory {
            local: object::<PersistentVolume>(json!({"spec": spec}))
                .into_local()
                .into_iter()
                .collect(),
            ..Inventory::default()
        };
        let impact = Impact::of(&wipe(&["a.example.com"], fate), &inventory);
        assert_eq!(verdict(&impact), want, "{key} {node} {source}");
    }
}

/// Returns a cluster with the nodes `a`, `b` and `c`. A replica is its node, with `!` if it has failed, `?` while it is built, `+` on a
/// user volume, and `~` on a disk that was wiped.
fn longhorn(replicas: &str, placement: &Value) -> Inventory {
    let replica = |text: &str| {
        let time = |is_set: bool| if is_set { "2026-01-01T00:00:00Z" } else { "" };
        let path = if text.ends_with('+') {
            "/var/mnt/longhorn"
        } else {
            "/var/lib/longhorn/"
        };
        object(json!({"spec": {
            "volumeName": "pvc-1", "nodeID": &text[..1], "diskPath": path, "diskID": if text.ends_with('~') { "old" } else { "new" },
            "healthyAt": time(!text.ends_with('?')), "failedAt": time(text.ends_with('!')),
        }}))
    };
    let ready =
        json!([{"type": "Ready", "status": "True"}, {"type": "Schedulable", "status": "True"}]);
    let node = |name| {
        object(json!({
            "metadata": {"name": name},
            "spec": {"allowScheduling": true, "tags": null, "disks": {"one": {"allowScheduling": true, "tags": ["ssd"]}}},
            "status": {"conditions": ready, "diskStatus": {"one": {"conditions": ready, "diskUUID": "new", "storageAvailable": 100, "storageMaximum": 200, "storageScheduled": 100}}},
        }))
    };
    let volume = json!({
        "metadata": {"name": "pvc-1"}, "spec": placement,
        "status": {"actualSize": placement["used"].as_i64().unwrap_or(10), "kubernetesStatus": {"namespace": "shop", "pvcName": "db"}},
    });
    Inventory {
        replicas: replicas.split(' ').map(replica).collect(),
        volumes: vec![object(volume)],
        nodes: ["a", "b", "c"].map(node).into(),
        ..Inventory::default()
    }
}

#[test]
fn a_replica_is_moved_if_it_has_somewhere_to_go() {
    let (any, one, all) = (json!({}), &["a"][..], &["a", "b", "c"][..]);
    for (replicas, placement, nodes, fate, want) in [
        ("a", &any, one, Fate::Reset, "moved"),
        ("a b", &any, one, Fate::Reset, "moved"),
        ("a b c", &any, one, Fate::Reset, "weakened"),
        ("b c", &any, one, Fate::Reset, ""),
        ("a+", &any, one, Fate::Reset, ""),
        ("a+", &any, one, Fate::Removed, "moved"),
        (
            "a",
            &json!({"diskSelector": ["ssd"]}),
            one,
            Fate::Reset,
            "moved",
        ),
        (
            "a",
            &json!({"diskSelector": ["nvme"]}),
            one,
            Fate::Reset,
            "lost",
        ),
        (
            "a b!",
            &json!({"nodeSelector": ["fast"]}),
            one,
            Fate::Reset,
            "lost",
        ),
        (
            "a",
            &json!({"dataLocality": "strict-local"}),
            one,
            Fate::Reset,
            "lost",
        ),
        ("a", &json!({"used": 50}), one, Fate::Reset, "lost"),
        ("a b?", &json!({"used": 50}), one, Fate::Reset, "moved"),
        ("a+", &json!({"used": 50}), one, Fate::Removed, "stranded"),
        ("a", &json!({"used": 49}), one, Fate::Reset, "moved"),
        ("a", &json!({"size": "100"}), one, Fate::Reset, "moved"),
        ("a", &json!({"size": "101"}), one, Fate::Reset, "lost"),
        ("a b~ c~", &any, one, Fate::Abrupt, "lost"),
        ("a b~ c", &any, one, Fate::Abrupt, "weakened"),
        ("a!", &any, one, Fate::Reset, "lost"),
        ("a! b", &any, one, Fate::Reset, ""),
        ("a b?", &any, one, Fate::Abrupt, "lost"),
        ("a b c", &any, all, Fate::Abrupt, "lost"),
        ("a b c+", &any, all, Fate::Abrupt, "weakened"),
    ] {
        let impact = Impact::of(&wipe(nodes, fate), &longhorn(replicas, placement));
        assert_eq!(verdict(&impact), want, "{replicas} {placement} {fate:?}");
    }
}

#[test]
fn the_settings_of_longhorn_say_whether_a_disk_has_room() {
    let mut inventory = longhorn("a", &json!({"size": "300", "used": 70}));
    let setting = |(name, value)| object(json!({"metadata": {"name": name}, "value": value}));
    inventory.settings = [
        ("storage-over-provisioning-percentage", "200"),
        ("storage-minimal-available-percentage", "10"),
    ]
    .map(setting)
    .into();
    let impact = Impact::of(&wipe(&["a"], Fate::Reset), &inventory);
    assert_eq!(verdict(&impact), "moved");
}

#[test]
fn a_claim_whose_replicas_are_not_known_counts_as_lost() {
    let inventory = Inventory {
        unplaced: vec!["shop/db".to_owned()],
        ..Inventory::default()
    };
    let impact = Impact::of(&wipe(&["a"], Fate::Reset), &inventory);
    assert_eq!(verdict(&impact), "lost");
    assert!(impact.notes()[0].starts_with("Longhorn does not say"));
}

#[test]
fn ceph_is_lost_only_with_its_last_monitor() {
    let daemon = |(name, node): (&str, &str)| {
        let pod = json!({"nodeSelector": {"kubernetes.io/hostname": node}});
        object(
            json!({"metadata": {"namespace": "rook", "name": format!("rook-ceph-{name}")}, "spec": {"template": {"spec": pod}}}),
        )
    };
    let inventory = Inventory {
        ceph: [
            ("mon-a", "a"),
            ("mon-b", "b"),
            ("osd-0", "a"),
            ("osd-1", "c"),
        ]
        .map(daemon)
        .into(),
        ..Inventory::default()
    };
    let one = Impact::of(&wipe(&["a"], Fate::Reset), &inventory);
    assert_eq!(one.ceph, ["rook/rook-ceph-mon-a", "rook/rook-ceph-osd-0"]);
    assert!(one.lost.is_empty());
    let both = Impact::of(&wipe(&["a", "b"], Fate::Abrupt), &inventory);
    assert_eq!(both.lost, ["rook/rook-ceph-mon-a", "rook/rook-ceph-mon-b"]);
}

#[test]
fn many_claims_fit_into_a_spec_and_a_record() {
    let impact = Impact {
        lost: (0..10_000).map(|it| format!("shop/{it:0>200}")).collect(),
        ..Impact::default()
    };
    assert!(unconfirmed(&impact.lost, &impact.confirmation()).is_empty());
    assert_eq!(unconfirmed(&impact.lost, &impact.lost[1..3]).len(), 9_998);
    let record = impact.for_record();
    assert!(json!(record).to_string().len() < 8 << 10);
    assert_eq!(record.last().map(String::as_str), Some("and 9971 more"));
}
