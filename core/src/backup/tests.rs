use super::content::Defect;
use super::*;
use crate::Next;
use crate::operations::tests::{machine, snapshot};
use ichor_crds::{OperationKind, Snapshot, SnapshotCause, TalosEtcdBackup, TalosEtcdBackupStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::time::Duration;

const RECHECK: Duration = Duration::from_secs(30);

/// Reads a time such as `03-05T03:00`, in 2026. The 6th of March is a Friday.
fn at(time: &str) -> Timestamp {
    format!("2026-{time}:00Z").parse().expect("a time")
}

fn backup(spec: &Value, status: &Value) -> TalosEtcdBackup {
    let mut whole = json!({"clusterRef": {"name": "prod"}, "schedule": "0 3 * * *", "destination": {"volume": {"claimName": "nfs"}}});
    whole
        .as_object_mut()
        .expect("a spec")
        .extend(spec.as_object().cloned().unwrap_or_default());
    let object = json!({"metadata": {"name": "nightly", "creationTimestamp": at("03-01T12:00")}, "spec": whole, "status": status});
    serde_json::from_value(object).expect("a backup")
}

fn failing(reason: &str) -> Value {
    json!([{"type": "Ready", "status": "False", "reason": reason, "message": "the disk is full", "lastTransitionTime": at("03-01T12:00")}])
}

fn ca(letter: &str) -> String {
    format!(
        "-----BEGIN CERTIFICATE-----\n{}\n{}\nAA==\n-----END CERTIFICATE-----\n",
        "M".repeat(64),
        letter.repeat(64)
    )
}

/// Returns a database of 128 KiB with its hash. The entry with the CA begins at `offset`.
fn database(ca: &str, offset: usize) -> Vec<u8> {
    let mut bytes = vec![0; 128 << 10];
    bytes[16..20].copy_from_slice(&0xED0C_DAED_u32.to_le_bytes());
    let key = "_\0\0\0\0\0\0\0\0\n\x43/registry/configmaps/kube-system/extension-apiserver-authentication";
    let entry = [&77_u64.to_be_bytes(), key.as_bytes(), ca.as_bytes()].concat();
    bytes[offset..offset + entry.len()].copy_from_slice(&entry);
    [bytes.clone(), Sha256::digest(&bytes).to_vec()].concat()
}

fn owner() -> Owner {
    Owner {
        cluster_id: "id".to_owned(),
        ca: ca("A"),
        key_hashes: vec!["newer".to_owned(), "key".to_owned()],
        key_digests: vec!["a".to_owned(), "b".to_owned()],
        resources: vec!["secrets".to_owned(), "*.apps".to_owned()],
    }
}

fn read(bytes: &[u8], part: usize) -> Result<Content, Defect> {
    let mut checker = Checker::new(Some(&owner()));
    bytes.chunks(part).for_each(|it| checker.update(it));
    checker.finish()
}

#[test]
fn a_snapshot_is_read_in_parts_of_any_size() {
    for offset in [4096, 16_370, 16_384, 32_700, 130_000] {
        for part in [31, 1024, 40_000, 1 << 20] {
            let content = read(&database(&ca("A"), offset), part).expect("a snapshot");
            assert_eq!(
                (
                    content.size,
                    content.revision,
                    content.check(None, Some(&owner()))
                ),
                (131_104, Some(77), Ok(())),
                "{offset} {part}"
            );
        }
    }
}

#[test]
fn a_snapshot_that_is_not_whole_is_refused() {
    let whole = database(&ca("A"), 4096);
    let mut flipped = whole.clone();
    flipped[70_000] = 1;
    for (bytes, want) in [
        (&[][..], Defect::Truncated(0)),
        (&whole[..131_072], Defect::Truncated(131_072)),
        (&whole[..65_568], Defect::Corrupted),
        (&flipped, Defect::Corrupted),
        (ca("A").as_bytes(), Defect::NoSnapshot),
    ] {
        assert_eq!(read(bytes, 1024), Err(want));
    }
}

#[test]
fn a_snapshot_belongs_to_a_cluster_by_its_ca_and_its_record() {
    for (ca, record, want) in [
        (ca("A"), Some(("id", "key", true)), Ok(())),
        // ConfigMaps may be encrypted, too.
        (String::new(), Some(("id", "key", true)), Ok(())),
        (String::new(), None, Err(Defect::Unattributed)),
        (ca("B"), None, Err(Defect::Foreign)),
        // The Kubernetes CA was rotated since.
        (ca("B"), Some(("id", "key", true)), Ok(())),
        (ca("A"), Some(("other", "key", true)), Err(Defect::Foreign)),
        (
            ca("A"),
            Some(("id", "rotated", true)),
            Err(Defect::OtherKey),
        ),
        (ca("A"), Some(("id", "key", false)), Err(Defect::Replaced)),
    ] {
        let content = read(&database(&ca, 4096), 1024).expect("a snapshot");
        let stored = record.map(|(id, key, is_same)| Snapshot {
            cluster_id: Some(id.to_owned()),
            encryption_key_hash: Some(key.to_owned()),
            hash: is_same.then(|| content.hash.clone()),
            ..Snapshot::default()
        });
        let stored = stored.map(|snapshot| Record {
            snapshot,
            encryption: None,
        });
        assert_eq!(
            content.check(stored.as_ref(), Some(&owner())),
            want,
            "{record:?}"
        );
    }
}

#[test]
fn retention_deletes_own_snapshots_that_exceed_all_limits_by_the_clock_of_the_store() {
    let file = |backup: &str, day: u8, stored: u8, id: Option<&str>| {
        let name = format!("{backup}-202603{day:02}T030000Z.snap.zst");
        let record = id.map(|id| Snapshot {
            name: name.clone(),
            cluster_id: Some(id.to_owned()),
            ..Snapshot::default()
        });
        File {
            name,
            size: 1,
            stored_at: at(&format!("03-{stored:02}T03:00")),
            record,
        }
    };
    // The clock of the controller was set back before the newest one.
    let mut files = vec![file("nightly", 2, 20, Some("id"))];
    files.extend([19, 18, 10, 5].map(|day| file("nightly", day, day, Some("id"))));
    files.extend([
        file("nightly-2", 1, 1, Some("id")),
        file("nightly", 1, 1, Some("other")),
        file("nightly", 3, 3, None),
    ]);
    let newest = files[0].record.clone().expect("a record");
    for (retention, want) in [
        (json!(null), ""),
        (json!({}), ""),
        (json!({"count": 1}), "19 18 10 05"),
        (json!({"count": 3}), "10 05"),
        (json!({"maxAge": "1h"}), "19 18 10 05"),
        (json!({"maxAge": "240h"}), "05"),
        (json!({"maxAge": "a month"}), ""),
        (json!({"count": 2, "maxAge": "48h"}), "10 05"),
        (json!({"count": 4, "maxAge": "48h"}), "05"),
    ] {
        let backup = backup(&json!({"retention": retention}), &json!({}));
        let days: Vec<_> = expired(&backup, &files, &newest)
            .iter()
            .map(|it| &it.name[14..16])
            .collect();
        assert_eq!(days.join(" "), want, "{retention}");
        assert!(
            expired(&backup, &files[1..], &newest).is_empty(),
            "the store does not list the new one"
        );
    }
}

#[test]
fn a_snapshot_is_due_on_schedule_on_request_and_after_a_failure() {
    let last = |time| json!({"lastScheduleTime": at(time)});
    for (spec, status, now, want) in [
        (json!({}), json!({}), "03-02T02:59", false),
        (json!({}), json!({}), "03-02T03:00", true),
        (
            json!({"timeZone": "Europe/Berlin"}),
            json!({}),
            "03-02T02:00",
            true,
        ),
        (json!({}), last("03-05T03:00"), "03-05T23:00", false),
        (json!({}), last("03-05T03:00"), "03-09T12:00", true),
        (json!({}), last("12-01T03:00"), "03-09T12:00", true),
        (
            json!({"suspend": true}),
            last("03-05T03:00"),
            "03-09T12:00",
            false,
        ),
        (
            json!({}),
            json!({"conditions": failing("SnapshotFailed")}),
            "03-01T13:00",
            true,
        ),
        (
            json!({}),
            json!({"conditions": failing("RetentionFailed")}),
            "03-01T13:00",
            false,
        ),
    ] {
        let mut backup = backup(&spec, &status);
        assert_eq!(
            due(&backup, at(now)),
            want.then_some(SnapshotCause::Schedule),
            "{spec} {status} {now}"
        );
        backup.metadata.annotations =
            Some([(ichor_crds::BACKUP_NOW.to_owned(), "true".to_owned())].into());
        assert_eq!(due(&backup, at(now)), Some(SnapshotCause::Request));
    }
}

#[test]
fn the_first_snapshot_is_due_unless_the_store_may_have_one_of_the_cluster() {
    let file = |record: Option<Option<&str>>| File {
        name: "other-20260301T030000Z.snap.zst".to_owned(),
        size: 1,
        stored_at: at("03-01T03:00"),
        record: record.map(|id| Snapshot {
            cluster_id: id.map(str::to_owned),
            ..Snapshot::default()
        }),
    };
    let foreign = file(Some(Some("another")));
    for (files, want) in [
        (vec![], false),
        (vec![foreign.clone()], false),
        (vec![foreign, file(Some(Some("id")))], true),
        (vec![file(Some(None))], true),
        (vec![file(None)], true),
    ] {
        assert_eq!(may_have_snapshot_of("id", &files), want, "{files:?}");
    }
    for (spec, status, want) in [
        (json!({}), json!({}), true),
        (json!({"suspend": true}), json!({}), false),
        (json!({}), json!({"snapshots": [{"name": "s1"}]}), false),
    ] {
        let backup = backup(&spec, &status);
        let listed = backup.status.clone().unwrap_or_default();
        assert_eq!(
            lacks_first_snapshot(&backup, &listed),
            want,
            "{spec} {status}"
        );
    }
}

#[test]
fn the_objects_of_a_snapshot_without_requesters_are_marked_as_restored() {
    let list = |metadata: Value| json!({"items": [{"kind": "Secret", "metadata": {}}, {"kind": "TalosStorage", "metadata": metadata}]});
    let by = |name: &str| json!({"annotations": {ichor_crds::REQUESTED_BY: name}});
    for (metadata, want) in [(json!({}), "unknown"), (by("alice"), "alice")] {
        let mut objects = list(metadata);
        restored::mark_as_restored(&mut objects);
        assert_eq!(objects, list(by(want)));
    }
}

fn reported(
    spec: &Value,
    last: Option<&str>,
    problem: Option<&'static str>,
    now: &str,
) -> (String, Next) {
    let snapshots = last.map(|it| Snapshot {
        taken_at: Some(Time(at(it))),
        ..Snapshot::default()
    });
    let mut status = TalosEtcdBackupStatus {
        snapshots: Vec::from_iter(snapshots),
        ..TalosEtcdBackupStatus::default()
    };
    let problem = problem.map(|reason| Problem::new(reason, ""));
    let next = report(
        &mut status,
        &backup(spec, &json!({})),
        problem,
        false,
        RECHECK,
        at(now),
    );
    (
        status
            .conditions
            .iter()
            .map(|it| it.reason.as_str())
            .collect::<Vec<_>>()
            .join(" "),
        next,
    )
}

#[test]
fn a_backup_is_stale_after_twice_its_interval() {
    let weekdays = json!({"schedule": "0 3 * * 1-5"});
    for (spec, last, now, want) in [
        (
            &json!({}),
            Some("03-05T03:00"),
            "03-07T02:59",
            "Scheduled Scheduled",
        ),
        (
            &json!({}),
            Some("03-05T03:00"),
            "03-07T03:00",
            "Scheduled Stale",
        ),
        (&json!({}), None, "03-03T12:00", "Scheduled Stale"),
        (
            &weekdays,
            Some("03-06T03:00"),
            "03-09T12:00",
            "Scheduled Scheduled",
        ),
        (
            &weekdays,
            Some("03-06T03:00"),
            "03-10T03:00",
            "Scheduled Stale",
        ),
        (
            &json!({"suspend": true}),
            None,
            "09-01T12:00",
            "Suspended Suspended",
        ),
    ] {
        assert_eq!(
            reported(spec, last, None, now).0,
            want,
            "{spec} {last:?} {now}"
        );
    }
}

#[test]
fn record_0060_a_backup_is_tried_again_unless_it_is_suspended_or_has_no_schedule() {
    for (spec, problem, now, want) in [
        (
            json!({}),
            None,
            "03-02T02:59",
            Next::After(Duration::from_mins(1)),
        ),
        (
            json!({}),
            None,
            "03-02T12:00",
            Next::After(Duration::from_hours(1)),
        ),
        (
            json!({}),
            Some("StoreUnavailable"),
            "03-02T12:00",
            Next::After(RECHECK),
        ),
        (
            json!({}),
            Some("SnapshotFailed"),
            "03-02T12:00",
            Next::After(RECHECK),
        ),
        (
            json!({"suspend": true}),
            Some("SnapshotFailed"),
            "03-02T12:00",
            Next::OnEvent,
        ),
        (
            json!({"timeZone": "Mars/Olympus"}),
            None,
            "03-02T12:00",
            Next::OnEvent,
        ),
    ] {
        assert_eq!(
            reported(&spec, None, problem, now).1,
            want,
            "{spec} {problem:?}"
        );
    }
}

#[test]
fn an_upgrade_waits_for_one_recent_snapshot_before_its_first_change() {
    let taken = |time| json!({"lastSuccessfulTime": at(time), "snapshots": [{"name": "s1"}]});
    let deleted =
        json!({"lastSuccessfulTime": at("03-05T11:55"), "snapshots": [{"name": "deleted"}]});
    let pending = json!({"machines": [{"name": "a"}]});
    for (kind, status, spec, of_backup, want) in [
        (
            "talosUpgrade",
            &pending,
            json!({}),
            taken("03-05T03:00"),
            "request 1",
        ),
        (
            "talosUpgrade",
            &pending,
            json!({}),
            taken("03-05T11:55"),
            "s1",
        ),
        (
            "talosUpgrade",
            &pending,
            json!({}),
            json!({"active": {"name": "s2"}}),
            "request 0",
        ),
        (
            "talosUpgrade",
            &pending,
            json!({"suspend": true}),
            json!({}),
            "nothing",
        ),
        (
            "talosUpgrade",
            &pending,
            json!({"clusterRef": {"name": "lab"}}),
            json!({}),
            "nothing",
        ),
        (
            "talosUpgrade",
            &json!({"snapshot": "s0"}),
            json!({}),
            json!({}),
            "nothing",
        ),
        (
            "talosUpgrade",
            &json!({"machines": [{"name": "a", "phase": "Completed"}]}),
            json!({}),
            json!({}),
            "nothing",
        ),
        (
            "kubernetesUpgrade",
            &json!({"stage": "images"}),
            json!({}),
            json!({}),
            "nothing",
        ),
        (
            "kubernetesUpgrade",
            &json!({"stage": "kube-apiserver"}),
            json!({}),
            json!({}),
            "request 1",
        ),
        ("talosUpgrade", &pending, json!({}), deleted, "request 1"),
        ("rollingReboot", &pending, json!({}), json!({}), "nothing"),
    ] {
        let name = kind.replace("rollingReboot", "reboot");
        let operation = json!({"metadata": {}, "spec": {"clusterRef": {"name": "prod"}, "kind": name, kind: {"version": "v1.0.0"}}, "status": status});
        let backup = backup(&spec, &of_backup);
        let got = match snapshot_before_start(
            &serde_json::from_value(operation).expect("an operation"),
            &[&backup],
            &["deleted"],
            at("03-05T12:00"),
        ) {
            SnapshotNeed::Nothing => "nothing".to_owned(),
            SnapshotNeed::Taken(_, name) => name.to_owned(),
            SnapshotNeed::Request(backups, _) => format!("request {}", backups.len()),
        };
        assert_eq!(got, want, "{kind} {status} {spec}");
    }
}

#[test]
fn a_review_warns_if_no_backup_can_take_its_snapshot() {
    let fails = json!({"conditions": failing("ClaimNotMounted")});
    let broken = backup(&json!({}), &fails);
    let suspended = backup(&json!({"suspend": true}), &fails);
    let of_other = backup(&json!({"clusterRef": {"name": "lab"}}), &fails);
    let working = backup(&json!({}), &json!({}));
    for (kind, backups, want) in [
        ("talosUpgrade", vec![&broken], true),
        ("kubernetesUpgrade", vec![&suspended, &broken], true),
        ("talosUpgrade", vec![&broken, &working], false),
        ("talosUpgrade", vec![&suspended, &of_other], false),
        ("rollingReboot", vec![&broken], false),
    ] {
        let name = kind.replace("rollingReboot", "reboot");
        let spec =
            json!({"clusterRef": {"name": "prod"}, "kind": name, kind: {"version": "v1.0.0"}});
        let warning = snapshot_warning(&serde_json::from_value(spec).expect("a spec"), &backups);
        let names_cause =
            warning.map(|text| text.ends_with("nightly, which fails: the disk is full"));
        assert_eq!(names_cause, want.then_some(true), "{kind} {backups:?}");
    }
}

#[test]
fn a_store_in_the_cluster_is_recognised_by_its_address() {
    let (cluster, machine) = (
        snapshot(OperationKind::Reboot).cluster.expect("a cluster"),
        machine("a", "worker-7", "worker"),
    );
    for (endpoint, is_own, want) in [
        ("https://s3.example.com", true, false),
        ("http://minio.storage.svc.cluster.local:9000", true, true),
        ("http://minio.storage.svc:9000", false, false),
        ("http://minio:9000/", true, true),
        ("https://10.5.0.7:30900", false, true),
        ("https://10.5.0.2", false, true),
        ("https://[fd00::1]:9000", true, false),
    ] {
        let s3 = json!({"destination": {"s3": {"endpoint": endpoint, "bucket": "b", "credentialsSecretRef": {"name": "s3"}}}});
        assert_eq!(
            is_inside(&backup(&s3, &json!({})), &cluster, [&machine], is_own),
            want,
            "{endpoint}"
        );
    }
}

#[test]
#[rustfmt::skip]
fn the_newest_snapshot_is_chosen_only_without_doubt() {
    let file = |backup: &str, hour: u8, cluster: Option<&str>| File {
        name: format!("{backup}-20260301T0{hour}0000Z.snap.zst"),
        size: 1,
        stored_at: at("03-09T00:00"),
        record: cluster.map(|it| Snapshot { cluster_id: Some(it.to_owned()), ..Snapshot::default() }),
    };
    assert_eq!(file("a-b", 3, None).taken_at(), at("03-01T03:00"));
    for (files, named, want) in [
        (vec![file("a", 2, Some("x")), file("a", 1, Some("x"))], None, "a-20260301T02"),
        (vec![file("a", 2, None), file("a", 1, None)], None, "a-20260301T02"),
        (vec![file("a", 2, None), file("a", 1, Some("x"))], None, "! a-20260301T020000Z.snap.zst has no record"),
        (vec![file("a-b", 2, Some("y")), file("a", 1, Some("x"))], None, "! the snapshots are of several clusters"),
        (vec![file("a-b", 2, Some("y")), file("a", 1, Some("x"))], Some("a"), "a-20260301T01"),
        (vec![file("b", 2, Some("y"))], Some("a"), "! none of the snapshots"),
    ] {
        let got = choose_newest(&files, named).map_or_else(|why| format!("! {why}"), str::to_owned);
        assert!(got.starts_with(want), "{got}");
    }
}

/// Lists snapshots such as `nightly-4`, which is from the 4th of March, and returns the backup with its new status.
fn listed(mut backup: TalosEtcdBackup, location: &str, names: &str, now: &str) -> TalosEtcdBackup {
    let file = |short: &str| {
        let (backup, day) = short.split_once('-').expect("a name");
        let (name, time) = (
            format!("{backup}-2026030{day}T030000Z.snap.zst"),
            at(&format!("03-0{day}T03:00")),
        );
        let record = Snapshot {
            name: name.clone(),
            taken_at: Some(Time(time)),
            ..Snapshot::default()
        };
        File {
            name,
            size: 1,
            stored_at: time,
            record: Some(record),
        }
    };
    let files: Vec<_> = names.split_whitespace().map(file).collect();
    let listing = Listing {
        location,
        files: &files,
        cluster_id: None,
    };
    let mut status = backup.status.clone().unwrap_or_default();
    apply_listing(&mut status, &backup, listing, at(now));
    report(&mut status, &backup, None, false, RECHECK, at(now));
    backup.status = Some(status);
    backup
}

#[test]
fn a_backup_counts_only_its_own_snapshots() {
    let others = json!({"lastSuccessfulTime": at("03-05T03:00"), "snapshots": [{"name": "other-20260305T030000Z.snap.zst"}]});
    let backup = listed(
        backup(&json!({}), &others),
        "here",
        "other-5",
        "03-05T04:00",
    );
    assert_eq!(select_snapshot(&backup, None), Ok(None));
    let status = backup.status.expect("a status");
    let reasons: Vec<_> = status.conditions.iter().map(|it| &it.reason).collect();
    assert_eq!(reasons, ["Scheduled", "Stale"]);
    assert_eq!(status.last_successful_time, None);
}

#[test]
#[rustfmt::skip]
fn a_newest_snapshot_that_has_vanished_is_reported_replaced_and_not_skipped() {
    let full = listed(backup(&json!({}), &json!({})), "here", "nightly-4 nightly-3", "03-04T04:00");
    // Each row has the later listings, and then: whether it warns, whether a snapshot is due, and what a restore uses.
    for (listings, want) in [
        (&[("here", "nightly-4", "03-04T12:00")][..], (false, false, "nightly-20260304")),
        (&[("there", "", "03-04T12:00")], (false, false, "none")),
        (&[("here", "", "03-04T12:00")], (true, true, "snapshot nightly-20260304T030000Z.snap.zst has vanished")),
        (&[("here", "nightly-3", "03-04T12:00")], (true, true, "older one: --snapshot nightly-20260303")),
        (&[("here", "nightly-3", "03-04T12:00"), ("here", "nightly-3", "03-09T12:00")], (true, true, "has vanished")),
        (&[("here", "", "03-04T12:00"), ("here", "nightly-5", "03-05T04:00")], (true, false, "nightly-20260305")),
        (&[("here", "", "03-04T12:00"), ("here", "nightly-5", "03-05T13:00")], (false, false, "nightly-20260305")),
        (&[("here", "", "03-04T12:00"), ("there", "", "03-04T13:00")], (false, false, "none")),
    ] {
        let backup = listings.iter().fold(full.clone(), |backup, it| listed(backup, it.0, it.1, it.2));
        let status = backup.status.as_ref().expect("a status");
        let warns = notices(full.status.as_ref(), status).iter().any(|it| it.reason == "SnapshotMissing");
        assert_eq!((warns, needs_replacement(&backup, status)), (want.0, want.1), "{listings:?}");
        let used = select_snapshot(&backup, None).map(|it| it.map_or("none", |it| &it.name).to_owned());
        let used = used.unwrap_or_else(|why| why);
        assert!(used.contains(want.2), "{listings:?}: {used}");
        assert_eq!(status.last_successful_time, status.snapshots.first().and_then(|it| it.taken_at.clone()));
    }
}

#[test]
#[rustfmt::skip]
fn a_snapshot_is_found_without_its_extension_and_a_record_shows_a_missing_one() {
    let names = [
        "a-20260301T030000Z.json", "a-20260301T030000Z.objects.json.age", "a-20260301T030000Z.snap.zst.age", "a-20260302T030000Z.json",
        "b-20260301T030000Z.snap.zst", "twice.snap", "twice.snap.zst", "etcd",
    ].map(str::to_owned);
    for (given, want) in [
        ("a-20260301T030000Z", Some("a-20260301T030000Z.snap.zst.age")),
        ("twice.snap", Some("twice.snap")),
        ("etcd", Some("etcd")),
        ("twice", None),
        ("a", None),
    ] {
        assert_eq!(find_file(&names, given), want, "{given}");
    }
    assert_eq!(check_none_skipped(&names, "b-20260301T030000Z.snap.zst"), Ok(()));
    let why = check_none_skipped(&names, "a-20260301T030000Z.snap.zst.age").expect_err("a later record");
    assert!(why.contains("a-20260302T030000Z, is gone"), "{why}");
}

#[test]
fn a_snapshot_needs_each_of_its_keys_under_the_same_name() {
    let content = read(&database(&ca("A"), 4096), 1024).expect("a snapshot");
    let mut running: ichor_crds::TalosMachine = serde_json::from_value(
        serde_json::json!({"metadata": {}, "spec": {"approval": "Approved", "identity": {"uuid": ""}}}),
    )
    .expect("a machine");
    running.status = serde_json::from_value(
        serde_json::json!({"encryption": {"keys": ["a", "b"], "resources": ["secrets", "*.apps"]}}),
    )
    .expect("a status");
    for (keys, resource, want) in [
        (&["b"][..], "secrets", Ok(())),
        (&["b", "a"], "deployments.apps", Ok(())),
        (&["a"], "configmaps", Err(Defect::MissingKey)),
        (&["a", "renamed"], "secrets", Err(Defect::MissingKey)),
    ] {
        let stored = serde_json::json!({
            "name": "a", "hash": content.hash, "clusterID": "id", "encryptionKeyHash": "key", "encryption": {"keys": keys, "resources": [resource], "identity": true},
        });
        let record: Record = serde_json::from_value(stored.clone()).expect("a record");
        assert_eq!(
            content.check(Some(&record), Some(&owner())),
            want,
            "{keys:?}"
        );
        assert_eq!(
            record
                .encryption
                .expect("keys")
                .are_missing_on([&running].into_iter()),
            want.is_err()
        );
        // Earlier releases read the file as this type.
        assert_eq!(
            serde_json::from_value::<Snapshot>(stored).expect("a snapshot"),
            record.snapshot
        );
    }
}

#[test]
fn only_an_attempt_that_has_read_etcd_is_repeated_late() {
    for (has_read_etcd, want) in [(false, RECHECK), (true, RECHECK * 10)] {
        let problem = Problem {
            has_read_etcd,
            ..Problem::new("SnapshotFailed", "")
        };
        let (mut status, daily) = (
            TalosEtcdBackupStatus::default(),
            backup(&json!({}), &json!({})),
        );
        let next = report(
            &mut status,
            &daily,
            Some(problem),
            false,
            RECHECK,
            at("03-02T12:00"),
        );
        assert_eq!(next, Next::After(want));
    }
}
