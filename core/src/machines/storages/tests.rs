//! Tests what a TalosStorage reports about its volumes.

use super::*;
use crate::common::status::same;
use serde_json::{Value, json};
use std::sync::Arc;

const NOW: Timestamp = Timestamp::UNIX_EPOCH;

fn storage(target: &Value) -> TalosStorage {
    let volume =
        json!({"name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": "1GiB"});
    let spec = json!({"clusterRef": {"name": "prod"}, "target": target, "volumes": [volume]});
    TalosStorage::new("data", serde_json::from_value(spec).expect("a spec"))
}

fn machine(name: &str, approval: &str, status: &Value) -> TalosMachine {
    let machine = json!({
        "metadata": {"name": name},
        "spec": {
            "clusterRef": {"name": "prod"}, "approval": approval, "role": "worker",
            "identity": {"uuid": name}, "endpoint": "10.5.0.7",
        },
        "status": status,
    });
    serde_json::from_value(machine).expect("a machine")
}

fn seen(name: &str, volumes: Result<Vec<Volume>, ReadFailure>) -> Seen {
    let machine = machine(
        name,
        "Approved",
        &json!({"nodeName": format!("node-{name}")}),
    );
    Seen {
        machine: Arc::new(machine.into()),
        volumes,
    }
}

fn volume(phase: &'static str) -> Vec<Volume> {
    let data = Volume {
        name: "data".to_owned(),
        phase,
        failure: (phase == "failed").then(|| "no disk matches".to_owned()),
        location: "/dev/sdb1".to_owned(),
        size: 10 << 30,
        is_disk_gone: false,
    };
    vec![data]
}

fn silent() -> Result<Vec<Volume>, ReadFailure> {
    Err(ReadFailure::new(Cause::Unreachable, "no response"))
}

fn ready(status: &TalosStorageStatus) -> (&str, &str) {
    let ready = status.conditions.iter().find(|one| one.type_ == READY);
    let ready = ready.expect("a condition");
    assert_eq!(ready.status == "True", ready.reason == READY);
    (&ready.reason, &ready.message)
}

#[test]
fn a_storage_shows_approved_machines_that_run() {
    let runs = json!({"nodeName": "worker-7", "stage": "running"});
    let wiped = json!({"nodeName": "worker-7", "stage": "maintenance"});
    let control_planes = json!({"role": "controlplane"});
    for (what, approval, status, target, want) in [
        ("runs", "Approved", &runs, &Value::Null, true),
        ("revoked", "Rejected", &runs, &Value::Null, false),
        (
            "installs Talos",
            "Approved",
            &json!({}),
            &Value::Null,
            false,
        ),
        ("was wiped", "Approved", &wiped, &Value::Null, false),
        ("not selected", "Approved", &runs, &control_planes, false),
    ] {
        let machine = machine("a", approval, status);
        assert_eq!(shows(&storage(target), &machine), want, "{what}");
    }
}

#[test]
fn a_volume_has_the_phase_that_talos_reports() {
    use VolumePhase::{Failed, Provisioned, Waiting};
    let mut unplugged = volume("ready");
    unplugged[0].is_disk_gone = true;
    for (volumes, phase, device, message, reason) in [
        (volume("ready"), Provisioned, true, "", READY),
        (unplugged, Failed, true, "is gone", FAILED),
        (
            volume("failed"),
            Failed,
            true,
            "no disk matches. For details: talosctl get volumestatus u-data -o yaml --nodes 10.5.0.7",
            FAILED,
        ),
        (volume("prepared"), Waiting, true, "prepared", WAITING),
        (Vec::new(), Waiting, false, "does not contain", WAITING),
    ] {
        let status = report(&storage(&Value::Null), vec![seen("a", Ok(volumes))], NOW);
        let shown = &status.machines[0].volumes[0];
        assert_eq!((shown.phase, shown.device.is_some()), (phase, device));
        let text = shown.message.as_deref().unwrap_or_default();
        assert!(text.contains(message), "{text}");
        assert_eq!(text.is_empty(), message.is_empty(), "{text}");
        assert_eq!(ready(&status).0, reason);
        let counts = [status.provisioned, status.waiting, status.failed];
        let want = [Provisioned, Waiting, Failed].map(|one| Some(i32::from(one == phase)));
        assert_eq!(counts, want, "{phase:?}");
    }
}

#[test]
fn a_machine_that_does_not_answer_keeps_its_last_report() {
    let mut storage = storage(&Value::Null);
    for (what, volumes, phase, reason, is_new) in [
        (
            "never read",
            silent(),
            VolumePhase::Waiting,
            UNREACHABLE,
            true,
        ),
        (
            "read",
            Ok(volume("ready")),
            VolumePhase::Provisioned,
            READY,
            true,
        ),
        (
            "silent",
            silent(),
            VolumePhase::Provisioned,
            UNREACHABLE,
            true,
        ),
        (
            "still silent",
            silent(),
            VolumePhase::Provisioned,
            UNREACHABLE,
            false,
        ),
        (
            "back",
            Ok(volume("ready")),
            VolumePhase::Provisioned,
            READY,
            true,
        ),
    ] {
        // The order in which machines answer does not matter.
        let mut all = vec![seen("a", volumes), seen("b", Ok(volume("ready")))];
        if !is_new {
            all.reverse();
        }
        let status = report(&storage, all, NOW);
        let shown = &status.machines[0].volumes[0];
        assert_eq!(shown.phase, phase, "{what}");
        assert_eq!(shown.message.is_some(), reason == UNREACHABLE, "{what}");
        let (found, message) = ready(&status);
        assert_eq!(found, reason, "{what}");
        assert_eq!(message.contains("node-a"), reason == UNREACHABLE, "{what}");
        let is_same = storage.status.is_some_and(|old| same(&old, &status));
        assert_eq!(is_same, !is_new, "{what}");
        storage.status = Some(status);
    }
}

#[test]
fn a_storage_without_a_usable_cluster_keeps_the_last_reports() {
    let mut storage = storage(&Value::Null);
    let status = report(&storage, vec![seen("a", Ok(volume("ready")))], NOW);
    storage.status = Some(status.clone());
    for (cause, reason) in [
        (Cause::ClusterNotFound, reason::CLUSTER_NOT_FOUND),
        (Cause::BundleUnavailable, reason::SECRETS_BUNDLE_UNAVAILABLE),
    ] {
        let failure = ReadFailure::new(cause, "why");
        let now = report_unavailable(&storage, &failure, NOW);
        assert_eq!(ready(&now), (reason, "why"));
        assert_eq!(now.machines, status.machines);
    }
    let none = report(&storage, Vec::new(), NOW);
    assert_eq!(ready(&none).0, reason::NOT_RUNNING);
    assert!(none.machines.is_empty());
}

#[test]
fn machines_with_problems_are_listed_first_if_there_are_too_many() {
    let phase = |number| if number == 1_999 { "failed" } else { "ready" };
    let all = (0..2_000).map(|number| seen(&format!("{number:04}"), Ok(volume(phase(number)))));
    let status = report(&storage(&Value::Null), all.collect(), NOW);
    assert_eq!((status.provisioned, status.failed), (Some(1_999), Some(1)));
    assert_eq!(status.machines.len(), VOLUMES_MAX);
    let last = status.machines.last().map(|one| one.name.as_str());
    assert_eq!(last, Some("1999"));
    let (_, message) = ready(&status);
    assert!(message.contains("lists 1024 of 2000 machines"), "{message}");
}

#[test]
fn failed_volumes_get_one_event() {
    let of = |phase| {
        report(
            &storage(&Value::Null),
            vec![seen("a", Ok(volume(phase)))],
            NOW,
        )
    };
    let (fine, failed) = (of("ready"), of("failed"));
    for (old, new, count) in [
        (None, &failed, 1),
        (Some(&fine), &failed, 1),
        (Some(&failed), &failed, 0),
        (Some(&failed), &fine, 0),
    ] {
        assert_eq!(notices(old, new).len(), count);
    }
}

#[test]
fn a_size_outside_the_limits_is_reported_with_the_remedy() {
    for (min, max, size, want) in [
        (
            "500GiB",
            None,
            10 << 30,
            "has 10240MiB, less than minSize 500GiB. Talos does not move a volume. Lower minSize",
        ),
        (
            "1GiB",
            Some("5GiB"),
            10 << 30,
            "more than maxSize 5GiB. Talos does not shrink a volume. Raise maxSize",
        ),
        ("10GiB", Some("10GiB"), (10 << 30) - (1 << 20), ""),
        ("1GiB", Some("1%"), 10 << 30, ""),
        ("500GiB", None, 0, ""),
    ] {
        let mut storage = storage(&Value::Null);
        storage.spec.volumes[0].min_size = Some(min.to_owned());
        storage.spec.volumes[0].max_size = max.map(str::to_owned);
        let mut volumes = volume("ready");
        volumes[0].size = size;
        let status = report(&storage, vec![seen("a", Ok(volumes))], NOW);
        let shown = &status.machines[0].volumes[0];
        let text = shown.message.as_deref().unwrap_or_default();
        assert!(
            text.contains(want) && text.is_empty() == want.is_empty(),
            "{text}"
        );
        assert_eq!(shown.phase, VolumePhase::Provisioned);
        let (reason, message) = ready(&status);
        assert_eq!(reason, if want.is_empty() { READY } else { SIZE_DIFFERS });
        assert_eq!(message.ends_with("data on node-a"), !want.is_empty());
    }
}

#[test]
fn a_storage_is_ready_only_when_its_machines_run_its_spec() {
    let mut storage = storage(&Value::Null);
    for (what, generation, runs, want) in [
        ("a new storage", 1, None, WAITING),
        ("a new leader meanwhile", 1, None, WAITING),
        ("the machine runs it", 1, Some(1), READY),
        ("a new leader", 1, None, READY),
        ("an edit", 2, Some(1), WAITING),
    ] {
        storage.metadata.generation = runs;
        let verified = runs.map(|_| {
            patches::Verified::new("a", std::iter::empty())
                .with_storages(std::slice::from_ref(&storage))
        });
        storage.metadata.generation = Some(generation);
        let read = seen("a", Ok(volume("ready")));
        let machines = [patches::Seen {
            machine: Arc::clone(&read.machine),
            verified,
        }];
        let mut status = report(&storage, vec![read], NOW);
        add_pending(&mut status, &storage, &machines, NOW);
        assert_eq!(ready(&status).0, want, "{what}");
        storage.status = Some(status);
    }
}
