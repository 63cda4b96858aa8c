//! Reduces each object to the summary that the lists of the web UI show. Hidden characters are
//! escaped, because the texts come from machines and from other users.

use super::dialog::facts;
use crate::actions::etcd::backup;
use crate::actions::machine::inspection::{InspectionView, role_name};
use crate::actions::operation;
use crate::actions::text::rows::{visible, volume};
use crate::actions::view::overview::{
    assess_access, assess_backup, assess_operation, assess_patch, assess_reclaim,
};
use crate::runtime::clock;
use ichor_api::{self as api, Health, Objects, Situation};
use ichor_core::MachineExt as _;
use ichor_core::cluster::access;
use ichor_core::cluster::database::format_rounded;
use ichor_core::cluster::skew::Running;
use ichor_core::common::requester::user_name;
use ichor_core::operations::{Request, step_label};
use ichor_core::overview::operation::is_paused_on;
use ichor_core::overview::{
    Assessment, DELAYED, Dialog, FailedChange, Inventory, Item, Level, SCHEDULED, Standing, Step,
    UNCONFIRMED, WORKING, awaits_approval, cause_log,
};
use ichor_crds::text::escape_lines;
use ichor_crds::{
    AUTOMATIC, Acceptance, CaRotation, MachineOperationPhase, MachineOperationStatus,
    MachineReclaim, TalosAccessRequest, TalosCluster, TalosConfigPatch, TalosMachine,
    TalosOperation,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;

/// Maximum number of disks in the description of a machine's hardware.
const DISKS_SHOWN_MAX: usize = 4;
/// Maximum number of snapshots in the summary of a backup.
const SNAPSHOTS_SHOWN_MAX: usize = 50;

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
    Overview(api::Overview),
    /// The user may not read this kind.
    Forbidden(String),
}

impl Summary {
    /// Adds the summary to the list of its kind.
    pub(crate) fn add_to(self, objects: &mut Objects) {
        match self {
            Self::Cluster(cluster) => objects.clusters.push(cluster),
            Self::Machine(machine) => objects.machines.push(machine),
            Self::Operation(operation) => objects.operations.push(operation),
            Self::Reclaim(reclaim) => objects.reclaims.push(reclaim),
            Self::Patch(patch) => objects.patches.push(patch),
            Self::AccessRequest(request) => objects.access_requests.push(request),
            Self::Backup(backup) => objects.backups.push(backup),
            Self::Overview(overview) => objects.overview = overview.into(),
            Self::Forbidden(kind) => objects.forbidden.push(kind),
        }
    }
}

/// Formats a time in RFC 3339. A missing time becomes an empty text.
pub fn time(time: Option<&Time>) -> String {
    time.map_or_default(|time| time.0.to_string())
}

/// Escapes hidden characters. A missing text becomes an empty one.
pub fn text(text: Option<&String>) -> String {
    text.map_or_default(|text| visible(text))
}

/// Returns the name that an enum value has in the Kubernetes API.
pub fn api_name(value: impl serde::Serialize) -> String {
    serde_json::to_value(value)
        .unwrap_or_default()
        .as_str()
        .unwrap_or_default()
        .to_owned()
}

/// Converts a level to its form in the API.
pub fn health(level: Level) -> Health {
    match level {
        Level::Broken => Health::Failed,
        Level::NotKnown => Health::NotKnown,
        Level::Waiting => Health::Waiting,
        Level::PoweredOff => Health::PoweredOff,
        Level::InProgress => Health::Working,
        Level::Working => Health::Good,
        Level::Inactive => Health::Inactive,
    }
}

/// Converts the word that a state is shown with to an enum, so that the web UI need not compare
/// texts.
fn situation(word: &str) -> Situation {
    match word {
        WORKING => Situation::Working,
        DELAYED => Situation::Delayed,
        SCHEDULED => Situation::Scheduled,
        UNCONFIRMED => Situation::Unconfirmed,
        _ => Situation::Unspecified,
    }
}

/// Converts an assessment to its form in the API.
pub fn state(assessment: &Assessment) -> api::State {
    // The web UI shows every message as a note. A ready object needs no note, and for an approval
    // the web UI offers a button instead of the command in the message.
    let hides_message = ["Ready", "AwaitsApproval"].contains(&assessment.reason.as_str());
    let note = |text: &str| {
        if hides_message {
            String::new()
        } else {
            escape_lines(text).into_owned()
        }
    };
    api::State {
        health: health(assessment.level).into(),
        reason: visible(&assessment.reason),
        word: assessment.word.to_owned(),
        situation: situation(assessment.word).into(),
        cause: note(assessment.cause()),
        message: note(&assessment.message),
        ..api::State::default()
    }
}

/// Returns the state of a machine, with the texts about its health and its progress.
pub fn machine_state(inventory: &Inventory, name: &str, now: Timestamp) -> api::State {
    state_with_progress(
        &inventory.machine(name, now),
        &inventory.machine_standing(name, now),
    )
}

/// Returns the state of a cluster, with the texts about its health and its progress.
pub fn cluster_state(inventory: &Inventory, name: &str, now: Timestamp) -> api::State {
    state_with_progress(
        &inventory.cluster(name, now),
        &inventory.cluster_standing(name, now),
    )
}

fn state_with_progress(assessment: &Assessment, standing: &Standing) -> api::State {
    api::State {
        health_text: visible(&standing.health),
        progress_text: visible(&standing.progress),
        progress: health(standing.level).into(),
        ..state(assessment)
    }
}

/// Converts a suggested next step, with the name of the dialog that carries it out.
fn step(step: &Step, namespace: &str) -> api::Step {
    let (dialog, subject) = match &step.dialog {
        None => (String::new(), ""),
        Some(Dialog::Accept) => ("accept".to_owned(), ""),
        Some(Dialog::AddMachine) => ("addMachine".to_owned(), ""),
        Some(Dialog::Backup) => ("backup".to_owned(), ""),
        Some(Dialog::Defragment) => ("defragment".to_owned(), ""),
        Some(Dialog::Patch(name) | Dialog::DeletePatch(name)) => {
            ("patch".to_owned(), name.as_str())
        }
        Some(Dialog::Reboot) => ("reboot".to_owned(), ""),
        Some(Dialog::SaveVersions) => ("saveVersions".to_owned(), ""),
        Some(Dialog::Stage) => ("accept".to_owned(), Acceptance::STAGE),
        Some(Dialog::TryAgain) => ("accept".to_owned(), Acceptance::TRY_AGAIN),
        Some(Dialog::Upgrade(kind, version)) => (api_name(kind), version.as_str()),
    };
    api::Step {
        text: visible(&step.text),
        command: text(step.command(namespace).as_ref()),
        dialog,
        subject: visible(subject),
        deletes: matches!(step.dialog, Some(Dialog::DeletePatch(_))),
        ..api::Step::default()
    }
}

/// Summarizes the whole namespace: the controller, the failed changes, and the items of the
/// overview with their next steps.
pub fn overview(inventory: &Inventory, namespace: &str, now: Timestamp) -> Summary {
    let item = |item: Item| api::Item {
        kind: item.kind.to_owned(),
        name: match item.names.as_slice() {
            [name] => name.clone(),
            _ => String::new(),
        },
        cluster: visible(&item.cluster),
        subject: visible(&item.subject),
        count: item.names.len().try_into().unwrap_or(u32::MAX),
        state: api::State {
            progress_text: visible(&item.need()),
            ..state(&item.assessment)
        }
        .into(),
        of_failed_change: inventory.is_of_failed_change(&item),
        steps: inventory
            .steps(&item, now)
            .iter()
            .map(|next| step(next, namespace))
            .collect(),
        ..api::Item::default()
    };
    let failed_change = |change: FailedChange| api::FailedChange {
        cluster: visible(&change.cluster),
        title: visible(&change.title),
        paragraphs: change.paragraphs.iter().map(|text| visible(text)).collect(),
        steps: change
            .steps
            .iter()
            .map(|next| step(next, namespace))
            .collect(),
        machines: change.machines,
        ..api::FailedChange::default()
    };
    let items = inventory.items(now);
    Summary::Overview(api::Overview {
        controller: state(&inventory.controller()).into(),
        failed_changes: inventory
            .failed_changes(&items, now)
            .into_iter()
            .map(failed_change)
            .collect(),
        items: items.into_iter().map(item).collect(),
        ..api::Overview::default()
    })
}

/// Summarizes a cluster without its state. The state depends on other objects, so the cache in
/// `mirror` adds it later.
pub fn cluster(cluster: &TalosCluster) -> Summary {
    Summary::Cluster(api::Cluster {
        name: cluster.name_any(),
        endpoint: visible(&cluster.spec.endpoint),
        talos_version: visible(&cluster.spec.talos_version),
        kubernetes_version: visible(&cluster.spec.kubernetes_version),
        managed: cluster.is_managed(),
        runs_ichor: ichor_core::cluster::runs_ichor(cluster),
        etcd: cluster
            .status
            .as_ref()
            .and_then(|status| status.etcd.as_ref())
            .map(etcd)
            .into(),
        has_cilium: ichor_core::cilium::settings(cluster).is_some(),
        ..api::Cluster::default()
    })
}

fn etcd(database: &ichor_crds::EtcdDatabase) -> api::Etcd {
    api::Etcd {
        size: database.size_bytes.unsigned_abs(),
        used: database.used_bytes.unsigned_abs(),
        quota: database.quota_bytes.unwrap_or_default().unsigned_abs(),
        size_text: format_rounded(database, database.size_bytes),
        used_text: format_rounded(database, database.used_bytes),
        alarms: database
            .alarms
            .iter()
            .map(|alarm| alarm.name().to_owned())
            .collect(),
        ..api::Etcd::default()
    }
}

/// Summarizes a machine without its state. The state depends on other objects, so the cache in
/// `mirror` adds it later.
pub fn machine(machine: &TalosMachine) -> Summary {
    let spec = &machine.spec;
    let no_status = ichor_crds::TalosMachineStatus::default();
    let status = machine.status.as_ref().unwrap_or(&no_status);
    Summary::Machine(api::Machine {
        name: machine.name_any(),
        hostname: visible(machine.hostname().unwrap_or_default()),
        cluster: text(spec.cluster_ref.as_ref().map(|cluster| &cluster.name)),
        role: spec.role.map_or_default(role_name).to_owned(),
        approval: api_name(spec.approval),
        address: visible(machine.dial_endpoint().unwrap_or_default()),
        talos_version: text(status.talos_version.as_ref()),
        kubernetes_version: text(status.kubernetes_version.as_ref()),
        follows_upgrades: Running::joined(machine).is_some() && !machine.has_upgrade_hold(),
        etcd_member: status.etcd.is_some(),
        etcd_leader: status.etcd.as_ref().is_some_and(|member| member.leader),
        awaits_approval: awaits_approval(machine),
        awaits_acceptance: !status.awaiting_acceptance.is_empty(),
        awaits_review: status
            .awaiting_acceptance
            .iter()
            .any(|change| !Acceptance::needs_name(&change.setting)),
        cause_log: cause_log(machine).unwrap_or_default().to_owned(),
        hardware: if awaits_approval(machine) {
            describe_hardware(machine)
        } else {
            String::new()
        },
        ..api::Machine::default()
    })
}

/// Describes the hardware in one line, with at most four disks. For example: `Dell PowerEdge R640,
/// serial 5B5RF13, /dev/sda (1.9 TB)`
fn describe_hardware(machine: &TalosMachine) -> String {
    let Some(hardware) = machine.hardware() else {
        return String::new();
    };
    let board = [&hardware.manufacturer, &hardware.product].map(|part| text(part.as_ref()));
    let serial = Some(&machine.spec.identity.serial).filter(|serial| !serial.is_empty());
    let disks = hardware.disks.iter().take(DISKS_SHOWN_MAX);
    let mut parts = vec![board.join(" ").trim().to_owned()];
    parts.extend(serial.map(|serial| format!("serial {}", visible(serial))));
    parts.extend(disks.map(|disk| volume(&disk.path, disk.size, None)));
    parts.retain(|part| !part.is_empty());
    parts.join(", ")
}

/// Summarizes an operation, with its stages and the progress of each machine.
pub fn operation(operation: &TalosOperation) -> Summary {
    let status = operation.status.clone().unwrap_or_default();
    let stages = operation::stages(operation)
        .into_iter()
        .map(|stage| api::Stage {
            title: stage.title,
            phase: api_name(stage.phase),
            ..api::Stage::default()
        });
    let machines = status.machines.iter().map(|entry| api::OperationMachine {
        name: entry.name.clone(),
        hostname: text(entry.hostname.as_ref()),
        phase: api_name(entry.phase),
        step: text(entry.step.as_ref()),
        step_title: visible(if Request::of(&operation.spec).is_shutdown() {
            operation::machine_state(operation, entry)
        } else {
            current_step_label(operation, entry)
        }),
        message: text(entry.message.as_ref()),
        start_time: time(entry.started_at.as_ref()),
        end_time: time(entry.completed_at.as_ref().or(entry.stopped_at.as_ref())),
        failed: entry.failed == Some(true),
        not_asked: operation::is_passed_over(operation, entry),
        paused: is_paused_on(operation, entry),
        cordoned: entry.cordoned == Some(true),
        ..api::OperationMachine::default()
    });
    let request = Request::of(&operation.spec);
    let authorities = request.rotation().into_iter().flat_map(CaRotation::cas);
    Summary::Operation(api::Operation {
        automatic: operation.labels().contains_key(AUTOMATIC),
        authorities: authorities.map(|ca| ca.field().to_owned()).collect(),
        downgrade: matches!(request, Request::TalosUpgrade(block) if block.downgrade == Some(true)),
        name: operation.name_any(),
        state: state(&assess_operation(operation)).into(),
        cluster: operation.spec.cluster_ref.name.clone(),
        kind: api_name(operation.spec.kind),
        subject: text(operation::about(operation).map(str::to_owned).as_ref()),
        phase: api_name(status.phase),
        stages: stages.collect(),
        start_time: time(status.started_at.as_ref()),
        end_time: time(status.completed_at.as_ref()),
        stage: text(status.stage.as_ref()),
        paused: operation.spec.paused == Some(true),
        resume_warning: operation::resume_warning(operation).unwrap_or_default(),
        failure_reason: visible(operation::failure(operation).unwrap_or_default()),
        requester: text(user_name(&operation.metadata).as_ref()),
        create_time: time(operation.metadata.creation_timestamp.as_ref()),
        machines: machines.collect(),
        ..api::Operation::default()
    })
}

/// Returns the label of the step that a machine is in, or an empty text unless the machine is in
/// progress. That saves the lookup for most of the thousands of entries that a rollout can have.
fn current_step_label<'a>(
    operation: &TalosOperation,
    entry: &'a MachineOperationStatus,
) -> &'a str {
    if entry.phase != MachineOperationPhase::InProgress {
        return "";
    }
    entry
        .step
        .as_deref()
        .map_or("", |id| step_label(&operation.spec, id))
}

/// Summarizes a backup, with at most 50 of its snapshots.
pub fn backup(object: &ichor_crds::TalosEtcdBackup) -> Summary {
    let spec = &object.spec;
    let status = object.status.clone().unwrap_or_default();
    let bucket = spec
        .destination
        .s3
        .as_ref()
        .map(|s3| format!("{}/{}", s3.endpoint.trim_end_matches('/'), s3.bucket));
    let bucket_or_claim = bucket.or_else(|| {
        Some(format!(
            "claim {}: ",
            spec.destination.volume.as_ref()?.claim_name
        ))
    });
    let snapshots = status
        .snapshots
        .iter()
        .take(SNAPSHOTS_SHOWN_MAX)
        .map(|snapshot| api::Snapshot {
            name: visible(&snapshot.name),
            time: time(snapshot.taken_at.as_ref()),
            megabytes: snapshot
                .size
                .and_then(|bytes| bytes.unsigned_abs().div_ceil(1_000_000).try_into().ok())
                .unwrap_or_default(),
            encrypted: snapshot.encrypted,
            size: backup::in_units(snapshot.size.unwrap_or_default().unsigned_abs()),
            ..api::Snapshot::default()
        });
    let time_zone = spec.time_zone.as_deref().unwrap_or("UTC");
    Summary::Backup(api::Backup {
        name: object.name_any(),
        state: state(&assess_backup(object)).into(),
        cluster: spec.cluster_ref.name.clone(),
        schedule: visible(&format!("{} ({time_zone})", spec.schedule)),
        cron: visible(&spec.schedule),
        time_zone: visible(time_zone),
        destination: visible(&format!(
            "{}/{}",
            bucket_or_claim.unwrap_or_default(),
            ichor_core::backup::prefix(object)
        )),
        busy: ichor_core::backup::is_requested(object)
            || (status.active.is_some() && backup::problem(object).is_none()),
        warnings: backup::warnings(object).map(visible).collect(),
        snapshots: snapshots.collect(),
        restore_command: visible(&backup::direct_restore_command(object)),
        next_time: time(status.next_schedule_time.as_ref()),
        in_claim: spec.destination.volume.is_some(),
        suspended: spec.suspend == Some(true),
        ..api::Backup::default()
    })
}

/// Summarizes a reclaim, with the result of its inspection.
pub fn reclaim(request: &MachineReclaim) -> Summary {
    let status = request.status.clone().unwrap_or_default();
    let inspection = status.inspection.as_ref().map(|inspection| {
        let view = InspectionView::of(inspection, status.phase);
        api::ReclaimInspection {
            uuid: visible(&inspection.identity.uuid),
            hostname: text(inspection.hostname.as_ref()),
            facts: facts(&view.rows),
            refusals: view.refusals,
            warnings: view.warnings,
            ..api::ReclaimInspection::default()
        }
    });
    Summary::Reclaim(api::Reclaim {
        name: request.name_any(),
        state: state(&assess_reclaim(request)).into(),
        address: visible(&request.spec.address),
        cluster: text(
            request
                .spec
                .cluster_ref
                .as_ref()
                .map(|cluster| &cluster.name),
        ),
        phase: api_name(status.phase),
        inspection: inspection.into(),
        ..api::Reclaim::default()
    })
}

/// Summarizes a patch, without its text.
pub fn patch(patch: &TalosConfigPatch) -> api::Patch {
    let spec = &patch.spec;
    let status = patch.status.clone().unwrap_or_default();
    let target = spec.target.clone().unwrap_or_default();
    let role = target.role.map(|role| format!("role {}", role_name(role)));
    let labels = target.selector.as_ref().map(|_| "by label".to_owned());
    let parts: Vec<_> = role
        .into_iter()
        .chain(labels)
        .chain(target.machines.iter().cloned())
        .collect();
    api::Patch {
        name: patch.name_any(),
        state: state(&assess_patch(patch)).into(),
        cluster: spec.cluster_ref.name.clone(),
        target: visible(&ichor_core::common::text::listed(&parts)),
        target_role: target.role.map_or_default(role_name).to_owned(),
        target_has_selector: target.selector.is_some(),
        target_machines: target.machines.iter().map(|name| visible(name)).collect(),
        priority: spec.priority,
        machines: status.machines.unwrap_or_default(),
        applied_machines: status.applied_machines.unwrap_or_default(),
        configured_machines: status
            .configured_machines
            .or(status.applied_machines)
            .unwrap_or_default(),
        secret: text(spec.secret_ref.as_ref().map(|secret| &secret.name)),
        ..api::Patch::default()
    }
}

/// Summarizes a request for access to the Talos API.
pub fn access_request(request: &TalosAccessRequest) -> Summary {
    Summary::AccessRequest(api::AccessRequest {
        name: request.name_any(),
        state: state(&assess_access(request, clock::now())).into(),
        cluster: request.spec.cluster_ref.name.clone(),
        requester: visible(access::requester(request)),
        role: request.spec.role.as_str().to_owned(),
        duration: visible(&request.spec.duration),
        reason: visible(request.spec.reason.trim()),
        ..api::AccessRequest::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_situation_follows_the_word() {
        let in_progress = || Assessment::new(Level::InProgress, "Reason", "");
        let working = || Assessment::new(Level::Working, "Ready", "");
        for (assessment, want) in [
            (working(), Situation::Working),
            (in_progress().called(DELAYED), Situation::Delayed),
            (in_progress().called(SCHEDULED), Situation::Scheduled),
            (in_progress().called(UNCONFIRMED), Situation::Unconfirmed),
            (in_progress(), Situation::Unspecified),
            (working().called("Applied"), Situation::Unspecified),
        ] {
            assert_eq!(
                state(&assessment).situation.as_known(),
                Some(want),
                "{}",
                assessment.word
            );
        }
    }
}
