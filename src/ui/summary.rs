//! The little that lists show of each object. Hidden characters are escaped, because texts come from machines and other users.

use super::dialog::facts;
use crate::actions::conditions::{find, if_true};
use crate::actions::inspection::{InspectionView, role_name};
use crate::actions::rows::visible;
use crate::actions::{backup, operation, reclaim, view};
use crate::runtime::clock;
use ichor_api::{self as api, Health, Objects};
use ichor_core::access;
use ichor_crds::conditions::{BOOTSTRAP_LOST, READY, STALE};
use ichor_crds::text::escape_lines;
use ichor_crds::{
    Approval, MachineReclaim, REQUESTED_BY, ReclaimPhase, TalosAccessRequest, TalosCluster,
    TalosConfigPatch, TalosMachine, TalosOperation,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::ResourceExt as _;

/// The summary of one object.
#[derive(Clone, Debug, PartialEq)]
pub enum Summary {
    Cluster(api::Cluster),
    Machine(api::Machine),
    Operation(api::Operation),
    Reclaim(api::Reclaim),
    Patch(api::Patch),
    AccessRequest(api::AccessRequest),
    Backup(api::Backup),
    /// The user may not read this kind.
    Forbidden(String),
}

impl Summary {
    pub fn add_to(self, all: &mut Objects) {
        match self {
            Self::Cluster(it) => all.clusters.push(it),
            Self::Machine(it) => all.machines.push(it),
            Self::Operation(it) => all.operations.push(it),
            Self::Reclaim(it) => all.reclaims.push(it),
            Self::Patch(it) => all.patches.push(it),
            Self::AccessRequest(it) => all.access_requests.push(it),
            Self::Backup(it) => all.backups.push(it),
            Self::Forbidden(kind) => all.forbidden.push(kind),
        }
    }
}

pub fn time(time: Option<&Time>) -> String {
    time.map(|it| it.0.to_string()).unwrap_or_default()
}

fn text(text: Option<&String>) -> String {
    text.map(|it| visible(it)).unwrap_or_default()
}

/// Returns the name of a value in the Kubernetes API.
fn named(value: impl serde::Serialize) -> String {
    serde_json::to_value(value)
        .unwrap_or_default()
        .as_str()
        .unwrap_or_default()
        .to_owned()
}

fn state(health: Health, reason: &str, message: &str) -> api::State {
    api::State {
        health: health.into(),
        reason: visible(reason),
        message: escape_lines(message).into_owned(),
        ..api::State::default()
    }
}

fn readiness(conditions: &[Condition]) -> api::State {
    let message =
        find(conditions, READY).map_or("Ichor has not reported anything yet", |it| &it.message);
    match view::State::of(conditions) {
        view::State::Ready => state(Health::Good, READY, ""),
        view::State::Unknown => state(Health::Working, "Unknown", message),
        view::State::Trying(reason) => state(Health::Working, reason, message),
        view::State::Waiting(reason) => state(Health::Failed, reason, message),
    }
}

pub fn cluster(cluster: &TalosCluster) -> Summary {
    let conditions = cluster.status.as_ref().map_or(&[][..], |it| &it.conditions);
    let lost = if_true(conditions, BOOTSTRAP_LOST)
        .map(|it| state(Health::Failed, BOOTSTRAP_LOST, &it.message));
    Summary::Cluster(api::Cluster {
        name: cluster.name_any(),
        state: lost.unwrap_or_else(|| readiness(conditions)).into(),
        endpoint: visible(&cluster.spec.endpoint),
        talos_version: visible(&cluster.spec.talos_version),
        kubernetes_version: visible(&cluster.spec.kubernetes_version),
        managed: cluster.is_managed(),
        ..api::Cluster::default()
    })
}

pub fn machine(machine: &TalosMachine) -> Summary {
    let (spec, none) = (&machine.spec, ichor_crds::TalosMachineStatus::default());
    let status = machine.status.as_ref().unwrap_or(&none);
    let is_new = status.maintenance_fingerprint.is_some()
        && status.maintenance_fingerprint != spec.maintenance_fingerprint;
    let awaits_approval = spec.approval == Approval::Pending || machine.is_approved() && is_new;
    let state = match spec.approval {
        Approval::Rejected => state(Health::Inactive, "Rejected", ""),
        _ if awaits_approval => state(Health::Waiting, "AwaitsApproval", ""),
        _ => readiness(&status.conditions),
    };
    Summary::Machine(api::Machine {
        name: machine.name_any(),
        state: state.into(),
        hostname: text(spec.hostname.as_ref().or(status.node_name.as_ref())),
        cluster: text(spec.cluster_ref.as_ref().map(|it| &it.name)),
        role: spec.role.map(role_name).unwrap_or_default().to_owned(),
        approval: named(spec.approval),
        address: visible(machine.dial_endpoint().unwrap_or_default()),
        talos_version: text(status.talos_version.as_ref()),
        kubernetes_version: text(status.kubernetes_version.as_ref()),
        awaits_approval,
        awaits_acceptance: !status.awaiting_acceptance.is_empty(),
        ..api::Machine::default()
    })
}

pub fn operation(operation: &TalosOperation) -> Summary {
    use operation::State;
    let status = operation.status.clone().unwrap_or_default();
    let (phase, message) = (
        named(status.phase),
        operation::message(operation).unwrap_or_default(),
    );
    let state = match State::of(operation) {
        State::Working if phase == "Paused" => state(Health::Working, "Waiting", message),
        State::Working => state(Health::Working, &phase, message),
        State::ShutDown | State::Paused => state(Health::Waiting, &phase, message),
        State::Failed(why) => state(Health::Failed, "Failed", why),
        other @ State::Copied => state(Health::Inactive, "NotCarriedOut", &other.next(operation)),
        State::Completed => state(Health::Good, &phase, message),
    };
    let machines = status.machines.iter().map(|it| api::OperationMachine {
        name: it.name.clone(),
        hostname: text(it.hostname.as_ref()),
        phase: named(it.phase),
        step: text(it.step.as_ref()),
        message: text(it.message.as_ref()),
        start_time: time(it.started_at.as_ref()),
        end_time: time(it.completed_at.as_ref().or(it.stopped_at.as_ref())),
        failed: it.failed == Some(true),
        ..api::OperationMachine::default()
    });
    Summary::Operation(api::Operation {
        name: operation.name_any(),
        state: state.into(),
        cluster: operation.spec.cluster_ref.name.clone(),
        kind: named(operation.spec.kind),
        subject: text(operation::about(operation)),
        phase,
        stage: text(status.stage.as_ref()),
        paused: operation.spec.paused == Some(true),
        failure_reason: visible(operation::failure(operation).unwrap_or_default()),
        requester: text(operation.annotations().get(REQUESTED_BY)),
        create_time: time(operation.metadata.creation_timestamp.as_ref()),
        machines: machines.collect(),
        ..api::Operation::default()
    })
}

pub fn backup(object: &ichor_crds::TalosEtcdBackup) -> Summary {
    let (spec, status) = (&object.spec, object.status.clone().unwrap_or_default());
    let state = match (
        find(&status.conditions, READY),
        if_true(&status.conditions, STALE),
    ) {
        (Some(ready), _) if ready.status != "True" => {
            state(Health::Failed, &ready.reason, &ready.message)
        }
        (_, Some(stale)) => state(Health::Failed, STALE, &stale.message),
        (Some(ready), _) if spec.suspend == Some(true) => {
            state(Health::Inactive, &ready.reason, "")
        }
        _ => readiness(&status.conditions),
    };
    let bucket = spec
        .destination
        .s3
        .as_ref()
        .map(|it| format!("{}/{}", it.endpoint.trim_end_matches('/'), it.bucket));
    let place = bucket.or_else(|| {
        Some(format!(
            "claim {}: ",
            spec.destination.volume.as_ref()?.claim_name
        ))
    });
    let snapshots = status.snapshots.iter().take(50).map(|it| api::Snapshot {
        name: visible(&it.name),
        time: time(it.taken_at.as_ref()),
        megabytes: it
            .size
            .and_then(|it| it.unsigned_abs().div_ceil(1_000_000).try_into().ok())
            .unwrap_or_default(),
        encrypted: it.encrypted,
        ..api::Snapshot::default()
    });
    Summary::Backup(api::Backup {
        name: object.name_any(),
        state: state.into(),
        cluster: spec.cluster_ref.name.clone(),
        schedule: visible(&format!(
            "{} ({})",
            spec.schedule,
            spec.time_zone.as_deref().unwrap_or("UTC")
        )),
        destination: visible(&format!(
            "{}/{}",
            place.unwrap_or_default(),
            ichor_core::backup::prefix(object)
        )),
        busy: ichor_core::backup::is_requested(object)
            || (status.active.is_some() && backup::problem(object).is_none()),
        warnings: backup::warnings(object).map(visible).collect(),
        snapshots: snapshots.collect(),
        ..api::Backup::default()
    })
}

pub fn reclaim(request: &MachineReclaim) -> Summary {
    let status = request.status.clone().unwrap_or_default();
    let health = match reclaim::next(request) {
        reclaim::Next::Wait => Health::Working,
        reclaim::Next::Ask => Health::Waiting,
        reclaim::Next::End(ReclaimPhase::Done) => Health::Good,
        reclaim::Next::End(_) => Health::Failed,
    };
    let waits = if_true(&status.conditions, ichor_crds::conditions::WAITING)
        .filter(|_| health == Health::Working);
    let message = status
        .result
        .as_deref()
        .or(reclaim::objection(request))
        .or(waits.map(|it| it.message.as_str()));
    let inspection = status.inspection.as_ref().map(|it| {
        let view = InspectionView::of(it, status.phase);
        api::ReclaimInspection {
            uuid: visible(&it.identity.uuid),
            hostname: text(it.hostname.as_ref()),
            facts: facts(&view.rows),
            refusals: view.refusals,
            warnings: view.warnings,
            ..api::ReclaimInspection::default()
        }
    });
    Summary::Reclaim(api::Reclaim {
        name: request.name_any(),
        state: state(health, &named(status.phase), message.unwrap_or_default()).into(),
        address: visible(&request.spec.address),
        cluster: text(request.spec.cluster_ref.as_ref().map(|it| &it.name)),
        phase: named(status.phase),
        inspection: inspection.into(),
        ..api::Reclaim::default()
    })
}

pub fn patch(patch: &TalosConfigPatch) -> api::Patch {
    let (spec, status) = (&patch.spec, patch.status.clone().unwrap_or_default());
    let target = spec.target.clone().unwrap_or_default();
    let role = target.role.map(|it| format!("role {}", role_name(it)));
    let labels = target.selector.map(|_| "by label".to_owned());
    let target: Vec<_> = role
        .into_iter()
        .chain(labels)
        .chain(target.machines)
        .collect();
    api::Patch {
        name: patch.name_any(),
        state: readiness(&status.conditions).into(),
        cluster: spec.cluster_ref.name.clone(),
        target: visible(&ichor_core::text::listed(&target)),
        priority: spec.priority,
        machines: status.machines.unwrap_or_default(),
        applied_machines: status.applied_machines.unwrap_or_default(),
        secret: text(spec.secret_ref.as_ref().map(|it| &it.name)),
        ..api::Patch::default()
    }
}

pub fn access_request(request: &TalosAccessRequest) -> Summary {
    let state = match access::state(request, clock::now()) {
        access::State::Pending(_) => state(Health::Waiting, "Pending", ""),
        access::State::Approved(_) => state(Health::Working, "Approved", ""),
        access::State::Blocked(reason, why) => state(Health::Working, reason, &why),
        access::State::Issued(end) => state(Health::Good, "Issued", &format!("valid until {end}")),
        access::State::Ended(reason, why) => state(Health::Inactive, reason, &why),
    };
    Summary::AccessRequest(api::AccessRequest {
        name: request.name_any(),
        state: state.into(),
        cluster: request.spec.cluster_ref.name.clone(),
        requester: visible(access::requester(request)),
        role: request.spec.role.as_str().to_owned(),
        duration: visible(&request.spec.duration),
        reason: visible(request.spec.reason.trim()),
        ..api::AccessRequest::default()
    })
}
