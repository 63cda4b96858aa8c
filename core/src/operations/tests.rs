//! Examples for the tests of this folder.

use super::{Kind, OperationFacts, Settings};
use crate::operations::steps::Limits;
use ichor_crds::{
    MachineOperationPhase, MachineOperationStatus, OperationKind, TalosCluster, TalosMachine,
    TalosOperation, TalosOperationSpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::CustomResourceExt as _;
use serde_json::{Value, json};
use std::time::Duration;

/// UUID of the worker in [`snapshot`].
pub(crate) const UUID: &str = "4c4c4544-0042-3510-8052-b4c04f463133";

pub(crate) const SETTINGS: Settings = Settings {
    recheck: Duration::from_secs(30),
    watch: Duration::from_secs(5),
    observe: Duration::from_mins(2),
    settle: Duration::from_mins(1),
    silence: Duration::from_secs(90),
    workers: Duration::from_mins(15),
    overdue: Duration::from_mins(10),
    history: Duration::from_hours(24),
};

pub(crate) const LIMITS: Limits = Limits {
    observe: SETTINGS.observe,
    settle: SETTINGS.settle,
    silence: SETTINGS.silence,
    overdue: SETTINGS.overdue,
};

pub(crate) fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).expect("a time")
}

/// Returns a machine of the cluster `prod`.
pub(crate) fn machine(name: &str, hostname: &str, role: &str) -> TalosMachine {
    let spec = json!({
        "approval": "Approved", "clusterRef": {"name": "prod"}, "role": role, "hostname": hostname,
        "endpoint": "10.5.0.7", "identity": {"uuid": name},
    });
    TalosMachine::new(name, serde_json::from_value(spec).expect("a spec"))
}

/// Returns a new operation on the worker `worker-7`, or on the whole cluster, at second 100.
pub(crate) fn snapshot(kind: OperationKind) -> OperationFacts {
    let mut spec = json!({"clusterRef": {"name": "prod"}, "kind": kind});
    if matches!(
        kind,
        OperationKind::Reboot
            | OperationKind::Reset
            | OperationKind::Remove
            | OperationKind::PowerOff
    ) {
        spec["node"] = json!({"name": "worker-7", "machine": UUID, "confirm": "worker-7"});
    }
    let spec = serde_json::from_value(spec).expect("a spec");
    let cluster = json!({
        "endpoint": "https://10.5.0.2:6443", "talosVersion": "v1.14.3", "kubernetesVersion": "v1.36.1",
        "secretsBundleRef": {"name": "prod"}, "kubernetesAccess": "self",
    });
    let cluster = serde_json::from_value(cluster).expect("a spec");
    OperationFacts {
        now: at(100),
        operation: TalosOperation::new("operation-1", spec),
        cluster: Some(TalosCluster::new("prod", cluster)),
        machines: vec![machine(UUID, "worker-7", "worker")],
        own_node: None,
        is_own_cluster: true,
        known: Duration::MAX,
        leads_since: at(0),
        superseded_by: None,
    }
}

/// Returns the entry of `worker-7` in an operation that has reached this step.
pub(crate) fn begun(step: &str) -> MachineOperationStatus {
    MachineOperationStatus {
        name: UUID.to_owned(),
        hostname: Some("worker-7".to_owned()),
        phase: MachineOperationPhase::InProgress,
        step: Some(step.to_owned()),
        attempt: Some(1),
        started_at: Some(Time(at(50))),
        was_healthy: Some(true),
        ..MachineOperationStatus::default()
    }
}

/// Returns a request of each kind in the CRD, with its name.
pub(crate) fn requests() -> Vec<(String, TalosOperationSpec)> {
    let crd = json!(TalosOperation::crd());
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let kinds = spec["properties"]["kind"]["enum"]
        .as_array()
        .expect("kinds");
    let block = json!({
        "name": "a", "machine": "a", "replacement": "b", "confirm": "a", "version": "v1.14.3", "snapshot": "s", "backupRef": {"name": "b"},
        "target": {"role": "worker"}, "secretRef": {"name": "s"}, "talos": true, "kubernetes": true, "etcd": true, "within": "3m",
    });
    let request = |kind: &Value, field: &str| {
        let spec = json!({"clusterRef": {"name": "prod"}, "kind": kind, field: block});
        let name = kind.as_str().expect("a name").to_owned();
        (name, serde_json::from_value(spec).expect("a spec"))
    };
    let mut all = vec![request(&json!("reboot"), "rollingReboot")];
    for kind in kinds {
        let decoded: OperationKind = serde_json::from_value(kind.clone()).expect("a kind");
        let field = Kind::of(&TalosOperationSpec::new("prod", decoded)).block;
        all.push(request(kind, field.unwrap_or("none")));
    }
    all
}
