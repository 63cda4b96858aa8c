//! Golden files of `ichor status` and the lists on a terminal.

use super::*;
use crate::cli::status;
use ichor_core::overview::{Assessment, Level};
use ichor_crds::{AUTOMATIC, REQUESTED_BY, TalosEtcdBackup};
use serde_json::{Value, json};

/// A Thursday.
const NOW: &str = "2026-12-31T12:00:00Z";
const SATURDAY: &str = "the next maintenance window opens on Sat 2027-01-02 22:00 CET";

fn condition(kind: &str, is_true: bool, reason: &str, message: &str) -> Value {
    json!({"type": kind, "status": if is_true { "True" } else { "False" }, "reason": reason, "message": message, "lastTransitionTime": NOW})
}

fn healthy() -> Value {
    json!([
        condition("Ready", true, "Converged", ""),
        condition("Healthy", true, "Healthy", "")
    ])
}

fn add<K: Assessed + serde::de::DeserializeOwned>(
    inventory: &mut Inventory,
    name: &str,
    mut object: Value,
) {
    object["metadata"] = json!({"name": name, "namespace": "ichor-system"});
    if K::KIND != TalosCluster::KIND {
        object["spec"]["clusterRef"] = json!({"name": "home"});
    }
    let object: K = serde_json::from_value(object).expect("an object");
    inventory.insert(name, object.digest(NOW.parse().expect("a time")));
    object.add_work(&mut inventory.agenda);
}

fn list<K: Assessed>(inventory: &Inventory, columns: &str, rows: &[Value]) -> String {
    let columns: Vec<_> = columns
        .split(' ')
        .map(|name| json!({"name": name}))
        .collect();
    let metadata = json!({"labels": {AUTOMATIC: "true"}, "annotations": {REQUESTED_BY: "system:serviceaccount:ichor-system:ichor-controller"}});
    let rows: Vec<_> = rows
        .iter()
        .map(|cells| json!({"cells": cells, "object": {"metadata": metadata}}))
        .collect();
    let mut table: Table =
        serde_json::from_value(json!({"columnDefinitions": columns, "rows": rows}))
            .expect("a table");
    arrange::<K>(
        &mut table,
        inventory,
        DEFAULT_WIDTH,
        NOW.parse().expect("a time"),
    );
    table.lines().join("\n")
}

/// Prints a cluster whose three machines have these conditions.
fn terminal(machines: [&Value; 3], operation: Option<(&str, Value)>) -> String {
    terminal_with_spec("v1.14.2", machines, operation)
}

/// Does the same for a cluster with this version of Talos in its spec.
fn terminal_with_spec(
    talos: &str,
    machines: [&Value; 3],
    operation: Option<(&str, Value)>,
) -> String {
    let mut inventory = Inventory::new(Assessment::new(Level::Working, "Running", ""));
    let window = json!({"schedule": "0 22 * * sat", "duration": "4h", "timeZone": "Europe/Berlin"});
    let spec = json!({
        "endpoint": "https://192.0.2.1:6443", "talosVersion": talos, "kubernetesVersion": "v1.36.1", "secretsBundleRef": {"name": "home"},
        "bootstrap": true, "kubernetesAccess": "self", "maintenanceWindows": [window],
    });
    add::<TalosCluster>(
        &mut inventory,
        "home",
        json!({"spec": spec, "status": {"conditions": healthy(), "caExpiry": {"talos": "2036-03-01T10:00:00Z"}}}),
    );
    let status = json!({"conditions": healthy(), "lastSuccessfulTime": "2026-12-31T03:00:00Z", "nextScheduleTime": "2027-01-01T03:00:00Z"});
    add::<TalosEtcdBackup>(
        &mut inventory,
        "nightly",
        json!({"spec": {"schedule": "0 3 * * *", "destination": {}}, "status": status}),
    );
    let mut rows = Vec::new();
    for (number, conditions) in (1..).zip(machines) {
        let uuid = format!("4c4c4544-0042-3510-8052-b4c04f46310{number}");
        let host = format!("cp-{number}");
        let spec = json!({"identity": {"uuid": uuid}, "approval": "Approved", "role": "controlplane", "hostname": host});
        let status = json!({"nodeName": host, "talosVersion": "v1.14.2", "kubernetesVersion": "v1.36.1", "conditions": conditions});
        add::<TalosMachine>(
            &mut inventory,
            &uuid,
            json!({"spec": spec, "status": status}),
        );
        rows.push(json!([
            uuid,
            host,
            "home",
            "controlplane",
            format!("192.0.2.{number}"),
            "True"
        ]));
    }
    let operations = operation.map(|(name, object)| {
        add::<TalosOperation>(&mut inventory, name, object);
        format!(
            "\n\n$ ichor operation list\n{}",
            list::<TalosOperation>(
                &inventory,
                "Name Cluster Phase Age",
                &[json!([name, "home", "Paused", "2h"])]
            )
        )
    });
    let now = NOW.parse().expect("a time");
    let text = format!(
        "$ ichor status\n{}\n\n$ ichor cluster list\n{}\n\n$ ichor machine list\n{}{}",
        status::lines(
            &inventory,
            &["home"],
            &inventory.items(now),
            "ichor-system",
            now,
            false
        )
        .join("\n"),
        list::<TalosCluster>(&inventory, "Name Ready", &[json!(["home", "True"])]),
        list::<TalosMachine>(
            &inventory,
            "Name Hostname Cluster Role Address Ready",
            &rows
        ),
        operations.unwrap_or_default()
    );
    assert!(
        text.lines().all(|line| line.len() <= DEFAULT_WIDTH),
        "{text}"
    );
    text
}

#[test]
fn a_list_has_the_columns_that_fit_the_terminal() {
    let inventory = Inventory::new(Assessment::new(Level::Working, "Running", ""));
    let columns = ["Name", "Role", "Address"].map(|name| json!({"name": name}));
    let row =
        json!({"cells": ["a".repeat(63), "controlplane", "192.0.2.1"], "object": {"metadata": {}}});
    for (width, want) in [
        (200, "NAME ROLE ADDRESS TALOS HEALTH STATE"),
        (100, "NAME ADDRESS HEALTH STATE"),
        (80, "NAME HEALTH STATE"),
    ] {
        let table = json!({"columnDefinitions": columns, "rows": [row]});
        let mut table: Table = serde_json::from_value(table).expect("a table");
        arrange::<TalosMachine>(&mut table, &inventory, width, Timestamp::UNIX_EPOCH);
        let lines = table.lines();
        let headings: Vec<_> = lines[0].split_whitespace().collect();
        assert_eq!(headings.join(" "), want, "{width}");
    }
}

#[test]
fn a_healthy_cluster() {
    insta::assert_snapshot!(terminal([&healthy(); 3], None));
}

#[test]
fn a_cluster_that_waits_for_saturday() {
    let cause = condition(
        "NeedsReboot",
        true,
        "NeedsReboot",
        "patch registry needs a reboot for machine.files",
    );
    let staged = json!([
        condition("Ready", false, "OutsideMaintenanceWindow", SATURDAY),
        healthy()[1],
        cause
    ]);
    let status = json!({"phase": "Paused", "conditions": [condition("Waiting", true, "OutsideMaintenanceWindow", SATURDAY)]});
    let reboot = json!({"spec": {"kind": "reboot", "rollingReboot": {}}, "status": status});
    insta::assert_snapshot!(terminal(
        [&staged; 3],
        Some(("reboot-policy-3f9a0c1e", reboot))
    ));
}

#[test]
fn a_cluster_with_an_upgrade_on_saturday() {
    let status = json!({"phase": "Paused", "conditions": [condition("Waiting", true, "OutsideMaintenanceWindow", SATURDAY)]});
    let upgrade = json!({"spec": {"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3"}}, "status": status});
    insta::assert_snapshot!(terminal_with_spec(
        "v1.14.3",
        [&healthy(); 3],
        Some(("talos-upgrade-5b7d2468", upgrade))
    ));
}

#[test]
fn a_cluster_whose_machine_reboots() {
    let entry = json!({
        "name": "4c4c4544-0042-3510-8052-b4c04f463102", "hostname": "cp-2", "phase": "InProgress", "step": "rebooting",
        "recordedRequest": "Reboot", "recordedAt": NOW,
    });
    let status = json!({"phase": "InProgress", "machines": [entry]});
    let reboot = json!({"spec": {"kind": "reboot", "rollingReboot": {}}, "status": status});
    insta::assert_snapshot!(terminal([&healthy(); 3], Some(("reboot-x7k2p9wd", reboot))));
}

#[test]
fn a_held_cluster() {
    let cause =
        "cp-2 has the last replica of shop/photos, so Longhorn blocks its drain. Add a replica";
    let stored = condition(
        "Waiting",
        true,
        "FindingUnconfirmed",
        &format!("{cause}. To go on anyway, add it to spec.accept"),
    );
    let status = json!({"phase": "Paused", "conditions": [stored], "findings": [{"setting": "lastReplica", "value": "shop/photos", "message": cause}]});
    let upgrade = json!({"spec": {"kind": "talosUpgrade", "talosUpgrade": {"version": "v1.14.3"}}, "status": status});
    insta::assert_snapshot!(terminal(
        [&healthy(); 3],
        Some(("talos-upgrade-5b7d2468", upgrade))
    ));
}

#[test]
fn a_cluster_with_a_sick_machine() {
    let sick = json!(["Ready", "Healthy"].map(|kind| condition(
        kind,
        false,
        "Unhealthy",
        "Node cp-3 is not ready"
    )));
    insta::assert_snapshot!(terminal([&healthy(), &healthy(), &sick], None));
}
