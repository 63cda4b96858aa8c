//! Tests the entries of a history.

use super::*;
use ichor_crds::{CHANGE_CAUSE, COPIED, DECIDED_AT, DECIDED_BY, REQUESTED_BY};
use serde_json::{Value, json};

const FLUX: &str = "system:serviceaccount:flux-system:kustomize-controller";
const ICHOR: &str = "system:serviceaccount:ichor-system:ichor-controller";

fn at(minute: u8) -> String {
    format!("2026-12-01T12:{minute:02}:00Z")
}

fn parse<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("an object")
}

fn machine(name: &str, history: &Value) -> TalosMachine {
    parse(json!({
        "metadata": {"name": format!("uuid-of-{name}")},
        "spec": {"approval": "Approved", "identity": {"uuid": name}, "hostname": name},
        "status": {"format": 1, "history": history},
    }))
}

fn operation(
    name: &str,
    minute: u8,
    annotations: &Value,
    spec: &Value,
    status: &Value,
) -> TalosOperation {
    let mut object = json!({
        "metadata": {"name": name, "creationTimestamp": at(minute), "annotations": annotations},
        "spec": spec, "status": status,
    });
    object["spec"]["clusterRef"] = json!({"name": "prod"});
    if annotations[REQUESTED_BY] == ICHOR {
        object["metadata"]["labels"] = json!({ichor_crds::AUTOMATIC: "true"});
    }
    parse(object)
}

fn story() -> Vec<Entry> {
    let edit = |id: u8, action: &str, by: Option<&str>| json!({"id": id, "kind": "Patch", "name": "env", "action": action, "by": by});
    let cluster = parse(json!({
        "metadata": {"name": "prod"},
        "spec": {"endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.1", "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle"},
        "status": {"format": 1, "history": {
            "approvals": [{"at": at(0), "machine": "uuid-of-worker-1", "hostname": "worker-1", "role": "worker", "by": "bob"}],
            "changes": [
                {"number": 1, "seenAt": at(1), "outcome": "Applied", "machines": 3, "changedMachines": 3, "rebootIDs": ["abc"], "cause": "proxy\u{1b}[2J",
                 "content": {"edits": [edit(1, "Added", Some(FLUX))], "settings": [{"path": "machine.env.A"}, {"path": "machine.env.B"}]}},
                {"number": 2, "seenAt": at(30), "outcome": "Pending", "machines": 2, "changedMachines": 1,
                 "content": {"edits": [edit(2, "Removed", None)], "settings": [{"path": "machine.env.A", "removed": true}]}},
            ],
            "corrections": [{"at": at(20), "machine": "uuid-of-cp-1", "hostname": "cp-1", "content": {"settings": [{"path": "machine.sysctls.x", "value": "1"}]}}],
        }},
    }));
    let kubelet = |minute| json!([{"at": at(minute), "component": "Kubelet", "from": "v1.35.4", "to": "v1.36.1"}]);
    let machines = [
        machine(
            "cp-1",
            &json!({"receipts": [{"at": at(4), "edits": [1]}, {"at": at(31), "edits": [2]}], "versions": kubelet(12)}),
        ),
        machine(
            "worker-1",
            &json!({
                "receipts": [{"at": at(3), "edits": [1]}], "versions": kubelet(13),
                "lastChange": {"seenAt": at(30), "content": {"edits": [edit(2, "Removed", None)]}},
            }),
        ),
    ];
    let done = |name: &str, phase: &str| json!({"name": format!("uuid-of-{name}"), "hostname": name, "phase": phase, "change": "abc", "startedAt": at(2), "completedAt": at(5)});
    let reboot = json!({"kind": "reboot", "rollingReboot": {}});
    let operations = [
        operation(
            "policy",
            2,
            &json!({REQUESTED_BY: ICHOR}),
            &reboot,
            &json!({"phase": "Completed", "machines": [done("worker-1", "Completed")]}),
        ),
        operation(
            "skipped",
            6,
            &json!({REQUESTED_BY: "alice"}),
            &reboot,
            &json!({"phase": "Completed", "machines": [{"name": "uuid-of-worker-1", "phase": "Held"}, {"name": "uuid-of-cp-1", "phase": "Completed"}]}),
        ),
        operation("copy", 7, &json!({COPIED: "true"}), &reboot, &json!({})),
        operation(
            "upgrade",
            10,
            &json!({REQUESTED_BY: "alice", DECIDED_BY: "bob", DECIDED_AT: at(11), CHANGE_CAUSE: "CVE"}),
            &json!({"kind": "kubernetesUpgrade", "kubernetesUpgrade": {"version": "v1.36.1"}}),
            &json!({"phase": "Completed", "startedAt": at(11), "fromVersion": "v1.35.4", "machines": [{"name": "uuid-of-cp-1", "phase": "Completed"}]}),
        ),
    ];
    let reclaim = |name: &str, cluster: &str| {
        parse(json!({
            "metadata": {"name": name, "creationTimestamp": at(25), "annotations": {REQUESTED_BY: "alice", DECIDED_BY: "bob", DECIDED_AT: at(26)}},
            "spec": {"address": "10.5.0.7", "clusterRef": {"name": cluster}}, "status": {"phase": "Done"},
        }))
    };
    let reclaims = [reclaim("orphan", "prod"), reclaim("elsewhere", "edge")];
    entries(&cluster, &machines, &operations, &reclaims)
}

#[test]
fn a_cluster_lists_what_has_happened_newest_first() {
    let line = |entry: &Entry| {
        let author = entry.author.as_deref().unwrap_or("nobody");
        let (title, outcome) = (&entry.title, entry.outcome_with_progress());
        format!("{title} | {author} | {outcome} | {}", entry.summary())
    };
    let want = [
        "Patch env removed | nobody | Pending, 1 of 2 | machine.env.A removed",
        "Reclaim of 10.5.0.7 | alice | Done | confirmed by bob",
        "Correction of drift on cp-1 | nobody | Applied | machine.sysctls.x: 1",
        "Kubernetes upgrade v1.35.4 → v1.36.1 | alice | Completed | resumed by bob; \"CVE\"",
        "Reboot | alice | Completed | ",
        "Reboot | the cluster's policy | Completed | for change-1 (patch env added: machine.env.A, and 1 more setting)",
        "Patch env added | service account kustomize-controller | Applied | machine.env.A, and 1 more setting; \"proxy\u{1b}[2J\"",
        "Approval of worker-1 as worker | bob | Approved | ",
    ];
    assert_eq!(Vec::from_iter(story().iter().map(line)), want);
}

#[test]
fn a_machine_lists_only_what_concerns_it_with_its_own_times() {
    let mut entries = story();
    keep_machine(&mut entries, |machine| machine.name == "uuid-of-worker-1");
    let lines = entries.iter().map(|entry| {
        let [machine] = &entry.machines[..] else {
            panic!("{entry:?}")
        };
        let time = machine
            .time
            .map_or_default(|time| time.strftime("%R").to_string());
        format!("{:.8} {time} {}", entry.id, machine.outcome())
    });
    let want = [
        "change-2  pending",
        "upgrade 12:13 done, from v1.35.4",
        "policy 12:05 done",
        "change-1 12:03 applied",
        "approval 12:00 approved",
    ];
    assert_eq!(Vec::from_iter(lines), want);
}

#[test]
fn the_details_have_each_machine_and_escape_what_users_wrote() {
    let entries = story();
    let change = entries.iter().find(|entry| entry.id == "change-1");
    let rows = change.expect("the change").rows();
    let want = [
        "  what        Patch env added",
        "  when        2026-12-01 12:01:00 UTC",
        "  who         service account kustomize-controller",
        "  outcome     Applied",
        "  note        proxy\\u{1b}[2J",
        "  edits       patch env added by service account kustomize-controller",
        "  settings    machine.env.A",
        "              machine.env.B",
        "  not listed  1 machine that got the change and was removed later",
        "  machines    worker-1   2026-12-01 12:03:00 UTC   applied",
        "              cp-1       2026-12-01 12:04:00 UTC   applied",
    ];
    assert_eq!(Vec::from_iter(rows.iter().flat_map(Row::lines)), want);
}
