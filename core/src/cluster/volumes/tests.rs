//! Tables for [name-lost-claims].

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
    let (lost, uncertain) = by_certainty(&impact.lost, &impact.uncertain);
    let lists = [
        ("lost", &lost),
        ("uncertain", &uncertain),
        ("moved", &impact.moved),
        ("weakened", &impact.weakened),
        ("stranded", &impact.stranded),
    ];
    let found = lists.into_iter().filter(|it| *it.1 == ["shop/db"]);
    found.map(|it| it.0).collect()
}

/// Returns Nodes in one zone. A name ends with `!` if the Node is not ready.
fn nodes(names: &str) -> Vec<KubernetesNode> {
    let node = |text: &str| {
        let name = text.trim_end_matches('!');
        let labels =
            json!({"kubernetes.io/hostname": &name[..1], "example.com/host": name, "zone": "one"});
        let ready =
            json!({"type": "Ready", "status": if name == text { "True" } else { "Unknown" }});
        object(
            json!({"metadata": {"name": name, "labels": labels}, "status": {"conditions": [ready]}}),
        )
    };
    names.split(' ').map(node).collect()
}

/// Returns the claim `shop/db`, unless it is safe anywhere. `affinity` is `KEY=VALUE`, or empty.
fn claims(source: &Value, affinity: &str) -> Vec<Claim> {
    let mut spec = source.clone();
    spec["claimRef"] = json!({"namespace": "shop", "name": "db"});
    if let Some((key, value)) = affinity.split_once('=') {
        let term = json!({"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]});
        spec["nodeAffinity"] = json!({"required": {"nodeSelectorTerms": [term]}});
    }
    let volume: PersistentVolume = object(json!({"spec": spec}));
    Vec::from_iter(volume.into_claim(&["nas.example.com".to_owned()]))
}

#[test]
#[rustfmt::skip]
fn a_claim_is_safe_only_on_evidence() {
    let local = |path: &str| json!({"local": {"path": path}});
    let csi = |driver: &str| json!({"csi": {"driver": driver}});
    let (here, there) = ("kubernetes.io/hostname=a", "kubernetes.io/hostname=b");
    let (both, gone) = ("a.example.com b c", "b c");
    let photos = json!({"hostPath": {"path": "/var/lib/photos"}});
    for (source, affinity, existing, fate, want) in [
        (photos.clone(), here, both, Fate::Reset, "lost"),
        (photos.clone(), "", both, Fate::Reset, "uncertain"),
        (photos, "", "a.example.com", Fate::Reset, "lost"),
        (local("/var/mnt/directory/x"), here, both, Fate::Reset, "lost"),
        (local("/var/mnt/data-2/x"), here, both, Fate::Reset, "lost"),
        (local("/var/mnt/data/x"), here, both, Fate::Reset, ""),
        (local("/var/mnt/data"), here, both, Fate::Removed, "stranded"),
        (local("/dev/sdb"), here, both, Fate::Reset, ""),
        (local("/var/lib/data"), there, both, Fate::Reset, ""),
        // Any key counts.
        (local("/var/lib/data"), "example.com/host=a.example.com", both, Fate::Reset, "lost"),
        (local("/var/lib/data"), "example.com/host=b", both, Fate::Reset, ""),
        (local("/var/lib/data"), "zone=one", both, Fate::Reset, "uncertain"),
        // The Node was deleted before.
        (local("/var/lib/data"), here, gone, Fate::Abrupt, "lost"),
        (local("/var/lib/data"), "example.com/host=a.example.com", gone, Fate::Abrupt, "lost"),
        (local("/var/lib/data"), "example.com/host=b", gone, Fate::Abrupt, ""),
        (local("/var/lib/data"), "kubernetes.io/hostname=z", gone, Fate::Abrupt, ""),
        (local("/var/lib/data"), "serial=1234", gone, Fate::Abrupt, "uncertain"),
        (csi("linstor.csi.linbit.com"), "", both, Fate::Reset, "uncertain"),
        (csi("zfs.csi.openebs.io"), here, both, Fate::Reset, "uncertain"),
        (csi("zfs.csi.openebs.io"), there, both, Fate::Reset, ""),
        (json!({"flexVolume": {}}), "", both, Fate::Reset, "uncertain"),
        (csi("ebs.csi.aws.com"), "zone=one", both, Fate::Reset, ""),
        (csi("nfs.csi.k8s.io"), "", both, Fate::Reset, ""),
        (csi("nas.example.com"), "", both, Fate::Reset, ""),
        (json!({"nfs": {"path": "/var/lib/x"}}), "", both, Fate::Reset, ""),
        (json!({"iscsi": {}}), "", both, Fate::Reset, ""),
        (csi("nas.example.com"), "kubernetes.io/hostname=a", both, Fate::Reset, "uncertain"),
        (csi("rook.rbd.csi.ceph.com"), "", both, Fate::Reset, ""),
    ] {
        let inventory = Inventory {
            claims: claims(&source, affinity),
            kubernetes_nodes: nodes(existing),
            ..Inventory::default()
        };
        let impact = Impact::of(&wipe(&["a.example.com"], fate), &inventory);
        assert_eq!(verdict(&impact), want, "{source} {affinity} {existing}");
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
        (
            "a b",
            &json!({"dataEngine": "v2"}),
            one,
            Fate::Reset,
            "weakened",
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
fn no_replica_leaves_a_node_that_is_down() {
    let mut inventory = longhorn("a b", &json!({}));
    inventory.nodes[0] = object(json!({"metadata": {"name": "a"}}));
    let impact = Impact::of(&wipe(&["a"], Fate::Reset), &inventory);
    assert_eq!(verdict(&impact), "weakened");
}

#[test]
fn a_claim_whose_replicas_are_not_known_may_be_lost() {
    for (volume, want) in [("pvc-1", ""), ("pvc-2", "uncertain")] {
        let source = json!({"csi": {"driver": "driver.longhorn.io", "volumeHandle": volume}});
        let mut inventory = longhorn("b", &json!({}));
        inventory.claims = claims(&source, "");
        let impact = Impact::of(&wipe(&["a"], Fate::Reset), &inventory);
        assert_eq!(verdict(&impact), want);
    }
}

#[test]
fn a_drain_does_not_wait_for_the_instance_manager_of_a_last_replica() {
    let strict = json!({"dataLocality": "strict-local"});
    for (replicas, placement, stays) in [
        ("a", &strict, true),
        ("a", &json!({}), false),
        ("a b c", &json!({}), false),
    ] {
        let impact = Impact::of(&wipe(&["a"], Fate::Reset), &longhorn(replicas, placement));
        let is_said = impact.notes().concat().contains("instance manager");
        assert_eq!(
            (!impact.last_replicas.is_empty(), is_said),
            (stays, stays),
            "{replicas} {placement}"
        );
    }
}

#[test]
fn ceph_needs_a_quorum_of_monitors_on_ready_nodes() {
    let daemon = |(name, node): (&str, &str), is_ready: bool| {
        let pod = json!({"nodeSelector": {"kubernetes.io/hostname": node}});
        object(
            json!({"metadata": {"namespace": "rook", "name": format!("rook-ceph-{name}")}, "spec": {"template": {"spec": pod}}, "status": {"readyReplicas": u8::from(is_ready)}}),
        )
    };
    let block = json!({"csi": {"driver": "rook.rbd.csi.ceph.com", "volumeAttributes": {"clusterID": "rook"}}});
    for (existing, wiped, lost, uncertain) in [
        ("a b c", &["b"][..], "", ""),
        ("a! b c", &["b"], "", "mon-b shop/db"),
        // The Node is ready, and its monitor is not.
        ("a? b c", &["b"], "", "mon-b shop/db"),
        ("b c", &["b", "c"], "", "mon-b mon-c shop/db"),
        ("a b c", &["b", "c"], "", "mon-b mon-c shop/db"),
        ("a b c", &["a", "b", "c"], "mon-a mon-b mon-c", "shop/db"),
        ("a! b! c d", &["d"], "", ""),
    ] {
        let daemons = [
            ("mon-a", "a"),
            ("mon-b", "b"),
            ("mon-c", "c"),
            ("osd-0", "d"),
        ];
        let inventory = Inventory {
            ceph: daemons
                .map(|one| daemon(one, !existing.contains(&format!("{}?", one.1))))
                .into(),
            claims: claims(&block, ""),
            kubernetes_nodes: nodes(&existing.replace('?', "")),
            ..Inventory::default()
        };
        let impact = Impact::of(&wipe(wiped, Fate::Abrupt), &inventory);
        let short = |names: Vec<String>| names.join(" ").replace("rook/rook-ceph-", "");
        let found = by_certainty(&impact.lost, &impact.uncertain);
        assert_eq!(
            [short(found.0), short(found.1)],
            [lost, uncertain],
            "{existing} {wiped:?}"
        );
        assert_eq!(impact.ceph.len(), wiped.len());
    }
}

#[test]
fn many_claims_fit_into_a_spec_and_a_record() {
    let impact = Impact {
        lost: (0..10_000).map(|it| format!("shop/{it:0>200}")).collect(),
        ..Impact::default()
    };
    assert!(unconfirmed(&impact.lost, &impact.confirmation()).is_empty());
    assert_eq!(unconfirmed(&impact.lost, &impact.lost[1..3]).len(), 9_998);
    let record = impact.lost_for_snapshot();
    assert!(json!(record).to_string().len() < 8 << 10);
    assert_eq!(record.last().map(String::as_str), Some("and 9971 more"));
}

#[test]
fn only_a_last_replica_that_longhorn_keeps_in_place_guards_its_node() {
    let healthy = |node| json!({"volumeName": "v", "nodeID": node, "healthyAt": "x"});
    let new = |node| json!({"volumeName": "v", "nodeID": node});
    let blocks = "block-if-contains-last-replica";
    for (case, replicas, locality, policy, want) in [
        ("one replica", vec![healthy("a")], "disabled", blocks, 1),
        (
            "the second has no place",
            vec![healthy("a"), new("")],
            "disabled",
            blocks,
            1,
        ),
        (
            "both are in one batch",
            vec![healthy("b"), healthy("c")],
            "disabled",
            blocks,
            1,
        ),
        (
            "two replicas",
            vec![healthy("a"), healthy("b")],
            "disabled",
            blocks,
            0,
        ),
        (
            "the second is rebuilt",
            vec![healthy("a"), new("b")],
            "disabled",
            blocks,
            0,
        ),
        ("never used", vec![new("a")], "disabled", blocks, 0),
        ("not drained", vec![healthy("d")], "disabled", blocks, 0),
        (
            "it follows its Pod",
            vec![healthy("a")],
            "best-effort",
            blocks,
            0,
        ),
        (
            "allowed",
            vec![healthy("a")],
            "strict-local",
            "allow-if-replica-is-stopped",
            0,
        ),
        (
            "moved",
            vec![healthy("a")],
            "disabled",
            "block-for-eviction-if-contains-last-replica",
            0,
        ),
    ] {
        let inventory = Inventory {
            replicas: replicas
                .iter()
                .map(|spec| object(json!({"spec": spec})))
                .collect(),
            volumes: vec![object(
                json!({"metadata": {"name": "v"}, "spec": {"dataLocality": locality}}),
            )],
            settings: vec![object(
                json!({"metadata": {"name": "node-drain-policy"}, "value": policy}),
            )],
            ..Inventory::default()
        };
        let batches: Vec<Vec<String>> = object(json!([["a"], ["b", "c"]]));
        assert_eq!(
            guards::last_replicas(&inventory, &batches).len(),
            want,
            "{case}"
        );
    }
}

#[test]
fn a_last_replica_keeps_running_for_a_pod_on_another_node() {
    let stopped = "allow-if-replica-is-stopped";
    let blocks = "block-if-contains-last-replica";
    for (replicas, attached, policy, want) in [
        ("a", "b", stopped, 1),
        ("a", "d", stopped, 1),
        ("b c", "a", stopped, 1),
        ("a", "a", stopped, 0),
        ("a", "", stopped, 0),
        ("b", "c", stopped, 0),
        ("a b", "d", stopped, 0),
        ("a", "a", blocks, 1),
        ("a", "b", blocks, 1),
        ("a", "", blocks, 1),
        ("a", "b", "block-for-eviction-if-contains-last-replica", 0),
        ("a", "b", "always-allow", 0),
    ] {
        let volume = json!({"metadata": {"name": "pvc-1"}, "status": {"currentNodeID": attached}});
        let setting = json!({"metadata": {"name": "node-drain-policy"}, "value": policy});
        let inventory = Inventory {
            volumes: vec![object(volume)],
            settings: vec![object(setting)],
            ..longhorn(replicas, &json!({}))
        };
        let batches: Vec<Vec<String>> = object(json!([["a"], ["b", "c"]]));
        let found = guards::last_replicas(&inventory, &batches);
        assert_eq!(found.len(), want, "{replicas}, {attached}, {policy}");
    }
}
