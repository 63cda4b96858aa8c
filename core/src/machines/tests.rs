//! Machines, clusters and readings for the tests of the rules.

mod acceptances;
mod addressing;
mod api_servers;
mod beside;
mod bootstraps;
mod claims;
mod commits;
mod defects;
mod delivery;
mod earlier;
mod effects;

mod gate;
mod health;
mod history;
mod inside;
mod installations;
mod joining;
mod kubelets;
mod learned;
mod meaning;
mod messages;
mod newer;
mod order;
mod parts;
mod places;
mod power;
mod proofs;
mod readiness_check;
mod reboots;
mod records;
mod restarts;
mod rollout;
mod simulation;
mod staged;
mod subnets;
mod tags;
pub(super) mod transitions;
mod tries;
mod undone;
mod upkeep;
mod versions;
mod volumes;
mod waits;

use super::*;
use crate::config::configuration::tests::secrets;
use crate::config::configuration::{Objects, Rendered};
use crate::last_change::is_trying;
use crate::talos::calls::{Answer, Cause, NotCarriedOut, ReadFailure};
use crate::talos::health::{Etcd, Health};
use crate::{Next, Parsed};
use ichor_crds::conditions::{BOOTSTRAP_LOST, READY, machine as reason};
use ichor_crds::{
    AccessMode, Approval, BootstrapRecord, HardwareDisk, MachineIdentity, MachineRole, RETRY,
    TalosCluster, TalosMachine, TalosMachineStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use serde_json::json;
use std::sync::Arc;

pub(super) const SETTINGS: Settings = Settings {
    recheck: Duration::from_secs(30),
    watch: Duration::from_secs(5),
    probe: Duration::from_mins(2),
    settle: Duration::from_mins(1),
    observe: Duration::from_mins(2),
    overdue: Duration::from_mins(30),
    bootstrap: Duration::from_mins(10),
    try_timeout: Duration::from_mins(2),
    api_try_timeout: Duration::from_mins(10),
    try_delay: Duration::from_secs(10),
};
const PIN: &str = "tXH9mqNnwn9Tj0RkSt5Zk6bXkHn1QW2jHrmSmBhwNzA=";
const OTHER_PIN: &str = "6MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=";

fn uuid(number: u8) -> String {
    format!("4c4c4544-0042-3510-8052-b4c04f4631{number:02}")
}

fn now() -> Timestamp {
    Timestamp::from_second(1_800_000_000).expect("a time")
}

#[allow(
    clippy::unnecessary_wraps,
    reason = "the field of a status is optional"
)]
fn ago(time: Duration) -> Option<Time> {
    let time = SignedDuration::try_from(time).expect("a duration");
    Some(Time(now() - time))
}

fn identity(number: u8) -> MachineIdentity {
    MachineIdentity {
        uuid: uuid(number),
        serial: format!("SN-{number}"),
        macs: vec![format!("02:00:00:00:00:{number:02}")],
    }
}

/// An approved machine without a status.
fn machine(number: u8, role: &str) -> TalosMachine {
    let spec = json!({
        "approval": "Approved", "role": role, "clusterRef": {"name": "prod"}, "identity": identity(number),
        "endpoint": format!("10.5.0.{number}"), "hostname": format!("node-{number}"), "install": {"disk": "/dev/sda"},
        "maintenanceFingerprint": PIN,
    });
    let mut machine =
        TalosMachine::new(&uuid(number), serde_json::from_value(spec).expect("a spec"));
    machine.metadata.uid = Some(format!("uid-{number}"));
    machine.metadata.creation_timestamp = ago(Duration::from_hours(1));
    machine
}

fn cluster() -> TalosCluster {
    let spec = json!({
        "endpoint": "https://10.5.0.1:6443", "talosVersion": "v1.13.0", "versionContract": "v1.13",
        "kubernetesVersion": "v1.36.1", "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "bundle",
        "bootstrap": true,
    });
    let mut cluster = TalosCluster::new("prod", serde_json::from_value(spec).expect("a spec"));
    cluster.metadata.creation_timestamp = ago(Duration::from_hours(1));
    cluster
}

/// A cluster that Ichor did not create.
fn existing() -> TalosCluster {
    let mut cluster = cluster();
    cluster.spec.bootstrap = false;
    cluster
}

fn disk(path: &str) -> crate::config::disks::Disk {
    let disk = json!({"path": path, "transport": "sata"});
    let disk: HardwareDisk = serde_json::from_value(disk).expect("a disk");
    crate::config::disks::Disk::from(&disk)
}

fn in_maintenance(number: u8) -> Reading {
    Reading::Maintenance(Box::new(Waiting {
        identity: identity(number),
        fingerprint: PIN.to_owned(),
        boot_id: Some("boot-1".to_owned()),
        talos_version: "v1.13.2".to_owned(),
        hardware: ichor_crds::Hardware::default(),
        disks: vec![disk("/dev/sda"), disk("/dev/sdb")],
    }))
}

fn runs(number: u8, etcd: Etcd) -> Reading {
    Reading::Running(Box::new(Running {
        kubelet_healthy_since: None,
        image: None,
        has_etcd_partition: None,
        identity: identity(number),
        stage: Some("running".to_owned()),
        boot_id: Some("boot-2".to_owned()),
        talos_version: Some("v1.13.2".to_owned()),
        node_name: Some(format!("node-{number}")),
        configuration: Some(RunningConfiguration {
            hash: "hash".to_owned(),
            kubernetes_version: Some("v1.36.1".to_owned()),
            install: Box::default(),
            ..RunningConfiguration::default()
        }),
        health: Health {
            etcd,
            ..Health::default()
        },
    }))
}

/// A machine that can get its first configuration.
fn facts(machine: TalosMachine, reading: Reading) -> Facts {
    let objects = Objects {
        machine: machine.clone(),
        cluster: cluster(),
        patches: Vec::new(),
        storages: Vec::new(),
    };
    let rendered = objects.render_first(&secrets());
    let mut facts = Facts::calm(machine, cluster(), reading);
    facts.now = now();
    facts.objects.first = FirstRender::Rendered(rendered.expect("rendered"));
    facts.checks.evidence = Fetched::Found(Evidence {
        secrets_since: ago(Duration::from_hours(1)).map(|at| at.0),
        discovering_for: SETTINGS.watch,
        ..Evidence::default()
    });
    facts
}

fn rendered(facts: &Facts) -> Rendered {
    match &facts.objects.first {
        FirstRender::Rendered(first) => first.clone(),
        other => panic!("{other:?}"),
    }
}

fn evidence(facts: &mut Facts) -> &mut Evidence {
    match &mut facts.checks.evidence {
        Fetched::Found(evidence) => evidence,
        other => panic!("{other:?}"),
    }
}

fn stored(machine: TalosMachine) -> Stored {
    Arc::new(Parsed::from(machine))
}

fn connection(reading: &Reading) -> Connection<(), ()> {
    match reading {
        Reading::Maintenance(_) => Connection::Maintenance(()),
        Reading::Running(_) => Connection::Running(()),
        Reading::Nothing | Reading::Failed(_) => Connection::Nothing,
    }
}

fn plan(facts: &Facts) -> Plan<(), ()> {
    decide(facts, connection(&facts.reading), &SETTINGS)
}

fn reported(facts: &Facts) -> Report {
    match plan(facts) {
        Plan::Report(report) => *report,
        other => panic!("a call: {other:?}"),
    }
}

fn ready(status: &TalosMachineStatus) -> (&str, &str, &str) {
    let mut conditions = status.conditions.iter();
    let ready = conditions.find(|one| one.type_ == READY).expect("Ready");
    (&ready.status, &ready.reason, &ready.message)
}

fn failure(cause: Cause) -> ReadFailure {
    ReadFailure::new(cause, "10.5.0.1 does not respond")
}

fn waiting(facts: &mut Facts) -> &mut Waiting {
    match &mut facts.reading {
        Reading::Maintenance(seen) => seen,
        other => panic!("{other:?}"),
    }
}

fn running(facts: &mut Facts) -> &mut Running {
    match &mut facts.reading {
        Reading::Running(seen) => seen,
        other => panic!("{other:?}"),
    }
}

/// The status of a machine whose configuration was recorded some time ago.
#[allow(
    clippy::unnecessary_wraps,
    reason = "the field of a status is optional"
)]
fn configured(age: Duration, node: Option<&str>) -> Option<TalosMachineStatus> {
    Some(TalosMachineStatus {
        applied_hash: Some("hash".to_owned()),
        applied_at: ago(age),
        boot_id: Some("boot-1".to_owned()),
        node_name: node.map(str::to_owned),
        ..TalosMachineStatus::default()
    })
}

const EVENT: Next = Next::OnEvent;
const RECHECK: Next = Next::After(SETTINGS.recheck);
const WATCH: Next = Next::After(SETTINGS.watch);
const PROBE: Next = Next::After(SETTINGS.probe);

type Change = fn(&mut Facts);

/// A control plane that needs a Bootstrap.
fn without_etcd() -> Facts {
    let mut machine = machine(1, "controlplane");
    machine.status = configured(Duration::from_mins(5), None);
    facts(machine, runs(1, Etcd::Absent))
}

fn recorded(machine: u8, boot: &str, completed: bool) -> TalosCluster {
    let mut cluster = cluster();
    let record = BootstrapRecord {
        machine: uuid(machine),
        boot_id: Some(boot.to_owned()),
        recorded_at: ago(Duration::from_mins(1)),
        accepted_at: None,
        completed_at: ago(Duration::ZERO).filter(|_| completed),
    };
    cluster.status.get_or_insert_default().bootstrap = Some(record);
    cluster
}

/// Returns an object as the API server returns it.
fn read_again<K: serde::Serialize + serde::de::DeserializeOwned>(written: &K) -> K {
    let written = serde_json::to_value(written).expect("JSON");
    serde_json::from_value(written).expect("an object")
}
