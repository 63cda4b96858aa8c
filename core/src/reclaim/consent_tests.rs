//! Tables for [consent-to-what-was-shown] and [consent-expires].

use super::*;
use ichor_crds::{NodeView, VolumeView};

const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";

fn shown() -> ReclaimInspection {
    ReclaimInspection {
        identity: MachineIdentity {
            uuid: UUID.to_owned(),
            serial: "5B5RF13".to_owned(),
            macs: vec!["02:00:00:00:00:07".to_owned()],
        },
        hostname: Some("cp-1".to_owned()),
        role: Some(MachineRole::ControlPlane),
        cluster_id: Some("id".to_owned()),
        cluster_name: Some("prod".to_owned()),
        managed_cluster: Some("prod".to_owned()),
        boot_id: Some("boot-1".to_owned()),
        etcd_member_id: Some("1".to_owned()),
        etcd_members: members("vvvd"),
        wiped: entries(&["STATE", "EPHEMERAL", "u-scratch (a directory on EPHEMERAL)"]),
        kept: vec![VolumeView {
            name: "u-data".to_owned(),
            ..VolumeView::default()
        }],
        node: Some(node("cp-1", true)),
        warnings: vec!["shown".to_owned()],
        graceful: Some(true),
        ..ReclaimInspection::default()
    }
}

fn entries(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn node(name: &str, matches: bool) -> NodeView {
    NodeView {
        name: name.to_owned(),
        matches,
    }
}

/// `v` is a healthy voting member, `d` an unhealthy one, `l` a healthy learner, and `-` none. The first one is the machine's own.
fn members(kinds: &str) -> Vec<EtcdMemberView> {
    let kinds = kinds.chars().enumerate().filter(|(_, kind)| *kind != '-');
    kinds
        .map(|(at, kind)| EtcdMemberView {
            id: format!("{:x}", at + 1),
            hostname: format!("cp-{}", at + 1),
            learner: kind == 'l',
            healthy: kind != 'd',
        })
        .collect()
}

fn look(ready: bool, change: impl FnOnce(&mut ReclaimInspection, &mut Assessment)) -> Vec<String> {
    look_at(&shown(), ready, change)
}

fn look_at(
    shown: &ReclaimInspection,
    ready: bool,
    change: impl FnOnce(&mut ReclaimInspection, &mut Assessment),
) -> Vec<String> {
    let mut facts = Facts {
        inspection: shown.clone(),
        ..Facts::default()
    };
    let mut assessment = Assessment {
        graceful: true,
        cluster_name_needed: shown.cluster_name_needed.clone(),
        ..Assessment::default()
    };
    change(&mut facts.inspection, &mut assessment);
    changes(shown, &facts, &assessment, ready)
}

type Change = fn(&mut ReclaimInspection, &mut Assessment);

#[test]
fn a_lesser_wipe_better_health_and_another_boot_are_accepted() {
    let lesser: [(&str, Change); 13] = [
        ("the same", |_, _| {}),
        ("a reboot alone", |seen, _| {
            seen.boot_id = Some("boot-2".to_owned());
        }),
        ("a newer Talos", |seen, _| {
            seen.talos_version = Some("v1.15.0".to_owned());
        }),
        ("another MAC beside", |seen, _| {
            seen.identity.macs.push("02:00:00:00:00:08".to_owned());
        }),
        ("a volume less", |seen, _| seen.wiped.truncate(2)),
        ("another order", |seen, _| seen.wiped.reverse()),
        ("kept: more", |seen, _| {
            seen.kept.push(VolumeView::default());
        }),
        ("kept: none", |seen, _| seen.kept.clear()),
        ("no Node any more", |seen, _| seen.node = None),
        ("the Node is another machine's", |seen, _| {
            seen.node = Some(node("cp-1", false));
        }),
        ("no member any more", |seen, _| seen.etcd_member_id = None),
        ("the dead member is healthy", |seen, _| {
            seen.etcd_members = members("vvvv");
        }),
        ("the dead member is gone", |seen, _| {
            seen.etcd_members = members("vvv");
        }),
    ];
    for (what, change) in lesser {
        assert_eq!(look(true, change), Vec::<String>::new(), "{what}");
    }
    // The health of the machine's own member does not matter, because it leaves. A hint is not a part of the consent.
    assert!(look(true, |seen, _| seen.etcd_members = members("dvvd")).is_empty());
    assert!(look(true, |_, now| now.warnings.push("a hint".to_owned())).is_empty());
    assert!(look(true, |_, now| now.grave.push("shown".to_owned())).is_empty());
}

#[test]
#[allow(clippy::too_many_lines, reason = "a table")]
fn a_different_or_worse_wipe_is_refused_with_the_old_and_new_values() {
    let worse: [(&str, Change, &[&str]); 20] = [
        (
            "another machine",
            |seen, _| seen.identity.serial = "OTHER".to_owned(),
            &["another machine", "5B5RF13", "OTHER"],
        ),
        (
            "role",
            |seen, _| seen.role = Some(MachineRole::Worker),
            &["another role (controlplane when it was shown, worker now)"],
        ),
        (
            "cluster ID",
            |seen, _| seen.cluster_id = Some("other".to_owned()),
            &["another cluster", "ID id", "ID other"],
        ),
        (
            "cluster name",
            |seen, _| seen.cluster_name = Some("lab".to_owned()),
            &["another cluster", "prod", "lab"],
        ),
        (
            "not managed",
            |seen, _| seen.managed_cluster = None,
            &["another cluster", "managed as prod", "not managed"],
        ),
        (
            "host name",
            |seen, _| seen.hostname = Some("cp-9".to_owned()),
            &["another host name (cp-1 when it was shown, cp-9 now)"],
        ),
        (
            "no host name",
            |seen, _| seen.hostname = None,
            &["another host name", "none now"],
        ),
        (
            "a volume more",
            |seen, _| seen.wiped.push("u-db".to_owned()),
            &["1 more volumes than the 3", "u-db"],
        ),
        (
            "one of the same name",
            |seen, _| seen.wiped.push("STATE".to_owned()),
            &["1 more volumes", "STATE"],
        ),
        (
            "another one",
            |seen, _| seen.wiped[2] = "u-db".to_owned(),
            &["1 more volumes", "u-db"],
        ),
        (
            "a kept one",
            |seen, _| {
                seen.wiped
                    .push("u-data (a directory on EPHEMERAL)".to_owned());
            },
            &["u-data", "which was shown as kept"],
        ),
        (
            "another Node",
            |seen, _| seen.node = Some(node("cp-9", true)),
            &["Kubernetes node", "cp-1", "cp-9"],
        ),
        (
            "another member",
            |seen, _| seen.etcd_member_id = Some("9".to_owned()),
            &[
                "another member of etcd",
                "voting member 1",
                "voting member 9",
            ],
        ),
        (
            "a member that died",
            |seen, _| seen.etcd_members = members("vvdd"),
            &["no longer known to be healthy", "3 (cp-3)"],
        ),
        (
            "a member that left",
            |seen, _| seen.etcd_members = members("vv-d"),
            &["no longer known to be healthy", "3 (cp-3)"],
        ),
        (
            "a member that votes no more",
            |seen, _| seen.etcd_members = members("vvld"),
            &["3 (cp-3)"],
        ),
        (
            "dead members that joined",
            |seen, _| seen.etcd_members = members("vvvddd"),
            &["quorum holds when it was shown, quorum is lost now"],
        ),
        (
            "forceUngraceful was added",
            |_, now| now.graceful = false,
            &["in another way (gracefully when it was shown, ungracefully now)"],
        ),
        (
            "force was added",
            |_, now| now.force = true,
            &["by force (no force when it was shown, force now)"],
        ),
        (
            "a grave warning",
            |_, now| now.grave.push("it stays listed".to_owned()),
            &["a warning that was not shown: it stays listed"],
        ),
    ];
    for (what, change, words) in worse {
        let text = look(true, change).join("; ");
        for word in words {
            assert!(text.contains(word), "{what}: {word} is not in {text:?}");
        }
    }
}

#[test]
fn things_that_did_not_exist_at_the_inspection_are_a_change() {
    let without: [(&str, Change, &str); 3] = [
        (
            "a Node",
            |seen, _| seen.node = None,
            "none when it was shown, cp-1 now",
        ),
        (
            "a Node that was another's",
            |seen, _| seen.node = Some(node("cp-1", false)),
            "none when it was shown, cp-1 now",
        ),
        (
            "a member of etcd",
            |seen, _| seen.etcd_member_id = None,
            "no member when it was shown, voting member 1 now",
        ),
    ];
    for (what, change, words) in without {
        let mut before = shown();
        change(&mut before, &mut Assessment::default());
        let text = look_at(&before, true, |seen, _| *seen = shown()).join("; ");
        assert!(text.contains(words), "{what}: {text}");
    }
    let learner = ReclaimInspection {
        etcd_members: members("lvvv"),
        ..shown()
    };
    let text = look_at(&learner, true, |seen, _| {
        seen.etcd_members = members("vvvv");
    })
    .join("; ");
    assert!(
        text.contains("learner 1 when it was shown, voting member 1 now"),
        "{text}"
    );
}

/// The person typed the name of the cluster for what was shown, and not for a worse effect.
#[test]
fn a_forced_wipe_with_a_worse_effect_on_etcd_requires_a_new_consent() {
    let forced = |kinds: &str| ReclaimInspection {
        etcd_members: members(kinds),
        cluster_name_needed: Some("prod".to_owned()),
        ..shown()
    };
    for (before, now, changed) in [
        ("vd", "vd", false),
        ("vd", "v", true),
        ("vdd", "vdddd", true),
        ("vdd", "vvd", false),
        ("vdd", "vd", false),
        ("v", "vd", false),
    ] {
        let was = forced(before);
        let found = look_at(&was, true, |seen, _| seen.etcd_members = members(now));
        assert_eq!(!found.is_empty(), changed, "{before} {now}: {found:?}");
    }
}

/// A booting machine does not show its volumes, members and Node yet. They are compared when it is running.
#[test]
fn only_the_identity_of_a_booting_machine_is_compared() {
    let booting: [(Change, bool); 5] = [
        (
            |seen, _| {
                *seen = ReclaimInspection {
                    hostname: None,
                    cluster_id: None,
                    wiped: entries(&["x"]),
                    ..seen.clone()
                }
            },
            false,
        ),
        (|seen, _| seen.etcd_members.clear(), false),
        (|seen, _| seen.identity.serial = "OTHER".to_owned(), true),
        (|seen, _| seen.role = Some(MachineRole::Worker), true),
        (|seen, _| seen.cluster_id = Some("other".to_owned()), true),
    ];
    for (number, (change, changed)) in booting.into_iter().enumerate() {
        let found = look(false, change);
        assert_eq!(!found.is_empty(), changed, "{number}: {found:?}");
    }
}

/// The recorded inspection destroys no more than the one that was shown. So no later inspection can extend the consent.
#[test]
fn a_lesser_wipe_never_extends_the_consent() {
    let lesser = ReclaimInspection {
        wiped: entries(&["STATE", "EPHEMERAL"]),
        node: None,
        ..shown()
    };
    assert!(look(true, |seen, _| *seen = lesser.clone()).is_empty());
    let back = look_at(&lesser, true, |seen, _| *seen = shown());
    assert_eq!(back.len(), 2, "{back:?}");
}

/// A wipe that was shown as ungraceful or forced may stay so, or become less severe.
#[test]
fn the_same_kind_of_reset_or_a_milder_one_is_accepted() {
    let shown = ReclaimInspection {
        graceful: Some(false),
        force: Some(true),
        ..shown()
    };
    for (graceful, force) in [(false, true), (true, false)] {
        let found = look_at(&shown, true, |_, now| {
            (now.graceful, now.force) = (graceful, force);
        });
        assert!(found.is_empty(), "{found:?}");
    }
}

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).expect("a time")
}

/// The writers of the fields of a spec, and the times.
fn written(writers: &[(&str, i64)]) -> MachineReclaim {
    let writers = writers.iter().map(|(field, second)| {
        serde_json::json!({
            "manager": "kubectl-patch", "operation": "Update", "time": at(*second).to_string(),
            "fieldsV1": {"f:spec": {*field: {}}},
        })
    });
    serde_json::from_value(serde_json::json!({
        "metadata": {"name": "reclaim-1", "managedFields": writers.collect::<Vec<_>>()},
        "spec": {"address": "10.5.0.7"},
    }))
    .expect("a request")
}

#[test]
fn a_consent_starts_when_the_last_text_was_typed() {
    let (uuid, name) = ("f:confirmUUID", "f:confirmClusterName");
    for (what, writers, forced, want) in [
        ("nobody is known", vec![], false, 1_000),
        ("another field", vec![("f:address", 1)], false, 1_000),
        ("typed a while ago", vec![(uuid, 100)], false, 100),
        ("typed twice", vec![(uuid, 300), (uuid, 200)], false, 200),
        ("dated ahead", vec![(uuid, 9_999)], false, 1_000),
        (
            "the name was not needed",
            vec![(uuid, 100), (name, 500)],
            false,
            100,
        ),
        (
            "the name completed it",
            vec![(uuid, 100), (name, 500)],
            true,
            500,
        ),
        (
            "the UUID completed it",
            vec![(uuid, 500), (name, 100)],
            true,
            500,
        ),
        ("the name is not known", vec![(uuid, 100)], true, 1_000),
    ] {
        let mut request = written(&writers);
        request.status = Some(MachineReclaimStatus {
            inspection: Some(ReclaimInspection {
                cluster_name_needed: forced.then(|| "prod".to_owned()),
                ..shown()
            }),
            ..MachineReclaimStatus::default()
        });
        assert_eq!(since(&request, at(1_000)), at(want), "{what}");
    }
}

/// The clock of the leader that wrote it was an hour ahead.
#[test]
fn a_consent_from_the_future_has_expired() {
    let status = MachineReclaimStatus {
        consented_at: Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(at(
            3_600,
        ))),
        ..MachineReclaimStatus::default()
    };
    let valid = Duration::from_mins(15);
    for (now, ends) in [(0, true), (3_584, true), (3_585, false), (3_600, false)] {
        let ending = expired(&status, at(now), valid);
        assert_eq!(ending.is_some(), ends, "{now}");
        assert!(ending.is_none_or(|it| it.result.contains("compare the clocks")));
    }
}

#[test]
fn an_expired_consent_says_why_it_could_not_be_used() {
    let mut status = MachineReclaimStatus {
        consented_at: Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(at(0))),
        ..MachineReclaimStatus::default()
    };
    ichor_crds::condition(
        &mut status.conditions,
        WAITING,
        true,
        reason::CLUSTER_LOCK_HELD,
        "machinereclaim/other holds the lock",
        None,
        at(1),
    );
    let valid = Duration::from_mins(15);
    assert_eq!(expired(&status, at(899), valid), None);
    let ending = expired(&status, at(900), valid).expect("it ends");
    for word in [
        "15 minutes",
        "machinereclaim/other holds the lock",
        "nothing was sent",
        "create a new one",
    ] {
        assert!(ending.result.contains(word), "{word}: {}", ending.result);
    }
    status.consented_at = None;
    assert_eq!(expired(&status, at(99_999), valid), None);
}

#[test]
fn a_stored_warning_in_other_words_needs_no_new_consent() {
    for (stored, fresh, is_shown) in [
        (
            "it answers at its own address",
            "it responds at its own address",
            true,
        ),
        (
            "etcd does not answer on 10.5.0.7",
            "etcd does not respond on 10.5.0.7",
            true,
        ),
        (
            "the last copy of these claims: shop/db",
            "the last copy of these PVCs: shop/db",
            true,
        ),
        (
            "the last copy of these claims: shop/db",
            "the last copy of these PVCs: shop/files",
            false,
        ),
    ] {
        let earlier = ReclaimInspection {
            warnings: entries(&[stored]),
            ..shown()
        };
        let changes = look_at(&earlier, true, |_, now| now.grave.push(fresh.to_owned()));
        assert_eq!(changes.is_empty(), is_shown, "{fresh}");
    }
}
