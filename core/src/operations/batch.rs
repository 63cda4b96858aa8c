//! Selects the machines on which an operation works next.
//!
//! The plan of an operation is stored in `status.machines`, with one entry for each machine. This
//! module keeps these entries up to date, and turns those of the current batch into tasks.

use super::conclude::{halted, message_with_name, report_progress};
use super::kinds::{Kind, Planner, Procedure, Request, is_member, next_stage, planner};
use super::machines_read::{checks_all_schematics, current_batch, machines_to_read, worked_on};
use super::reboot_policy::{self, is_policy_reboot};
use super::rules::{missing_cluster, obstacle};
use super::withdrawal::{WITHDRAWN, is_automatic, is_unwanted, must_withdraw};
use super::{Halt, OperationFacts, Report, Settings, worker_first};
use crate::cluster::drain;
use crate::common::text::{hash, listed};
use crate::config::image::Registration;
use crate::last_change::{
    has_deliverable_change, pending_blocker, pending_change_id, reboot_record,
};
use crate::operations::steps::{PolicyReboot, Step, Task, Terms, UpgradeGoal, delivery};
use crate::{MachineExt as _, Next, OperationExt as _};
use ichor_crds::MachineOperationPhase::{Completed, Held, InProgress, Pending};
use ichor_crds::{EarlyEnd, MachineOperationStatus, TalosCluster, TalosOperation};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use std::collections::BTreeSet;
use std::time::Duration;

/// What an operation does next.
#[derive(Debug)]
pub enum Turn {
    /// The operation only writes its status.
    Report(Box<Report>),
    /// A rollout starts these machines, if the maintenance windows and health checks of its cluster
    /// allow it. After the last batch, the list is empty, and the rollout only waits for storage to
    /// recover.
    Start(Vec<Task>),
    /// The operation makes one step for each of these machines.
    Continue(Vec<Task>),
}

impl From<Report> for Turn {
    fn from(report: Report) -> Self {
        Self::Report(Box::new(report))
    }
}

/// Decides what an operation does next.
pub fn next(facts: &OperationFacts, settings: &Settings) -> Turn {
    plan_and_select(facts, settings).unwrap_or_else(|halt| halted(facts, halt, settings).into())
}

/// Brings the plan up to date, and then selects the tasks. The error says why the operation cannot
/// continue.
fn plan_and_select(facts: &OperationFacts, settings: &Settings) -> Result<Turn, Halt> {
    let spec = &facts.operation.spec;
    let is_rollout = Kind::of(spec).is_rollout();
    let status = facts.status();
    let stage = status.stage.as_deref();
    let awaits_storage = status.known_storage_problems.is_some();
    let mut entries = status.machines;

    if must_withdraw(facts, &entries) {
        return Ok(report_withdrawal(facts).into());
    }
    if let Some(draft) = worker_first::give_up(facts, settings) {
        return Ok(report_progress(facts, draft, Next::After(Duration::ZERO)).into());
    }
    if is_policy_reboot(&facts.operation) {
        let revised = reboot_policy::revised_entries(facts);
        if revised.is_some() || (entries.is_empty() && !awaits_storage) {
            return Ok(store_plan(facts, None, revised.unwrap_or_default()));
        }
        if let Some(halt) = worker_first::await_workers(facts, settings) {
            return Err(halt);
        }
    } else if let Some(draft) = worker_first::requeue(facts) {
        return Ok(report_progress(facts, draft, Next::After(Duration::ZERO)).into());
    }

    if current_batch(&entries).is_empty() && add_latecomers(facts, stage, &mut entries)? {
        return Ok(store_plan(facts, stage, entries));
    }
    let is_stage_done = current_batch(&entries).is_empty();
    if is_stage_done && let Some(following) = next_stage(spec, stage) {
        return begin_stage(facts, &*following, entries);
    }

    let planner = planner(spec, stage)
        .ok_or_else(|| Halt::Fail("the operation has no such steps".to_owned()))?;
    if is_rollout && entries.is_empty() && !awaits_storage {
        return Ok(store_plan(facts, stage, plan_entries(facts, &*planner)?));
    }
    if end_departed(facts, &mut entries) {
        // If a restore loses the control plane that was to start etcd from the snapshot, it goes
        // back to the wipe. Another control plane then gets the snapshot.
        let stage = if stage == Some("recover") {
            Some("wipe")
        } else {
            stage
        };
        return Ok(store_plan(facts, stage, entries));
    }
    if let Some(halt) = obstacle(facts) {
        return Err(halt);
    }
    if entries.is_empty() && !is_rollout {
        entries = plan_entries(facts, &*planner)?;
    }
    if awaits_storage && current_batch(&entries).is_empty() {
        return Ok(Turn::Start(Vec::new()));
    }
    select_tasks(facts, &*planner, &entries, settings)
}

/// Plans the stage of `planner`, and merges its entries with those of the earlier stages.
fn begin_stage(
    facts: &OperationFacts,
    planner: &dyn Planner,
    mut entries: Vec<MachineOperationStatus>,
) -> Result<Turn, Halt> {
    let is_rollout = Kind::of(&facts.operation.spec).is_rollout();
    if !is_rollout && let Some(halt) = obstacle(facts) {
        return Err(halt);
    }
    let mut new_entries = plan_entries(facts, planner)?;
    // The result of the operation names the lost PVCs and the skipped machines, so both are carried
    // over from the earlier stages.
    for entry in &mut new_entries {
        entry.volumes = entries
            .iter()
            .find(|earlier| earlier.name == entry.name)
            .and_then(|earlier| earlier.volumes.clone());
    }
    entries.retain(|earlier| {
        let is_planned_again = new_entries.iter().any(|entry| entry.name == earlier.name);
        (earlier.phase == Held || !is_rollout) && !is_planned_again
    });
    entries.append(&mut new_entries);
    Ok(store_plan(facts, planner.stage(), entries))
}

/// Returns the tasks for the current batch. If a machine has failed, the operation fails only when
/// no other machine of the batch has work left.
fn select_tasks(
    facts: &OperationFacts,
    planner: &dyn Planner,
    entries: &[MachineOperationStatus],
    settings: &Settings,
) -> Result<Turn, Halt> {
    let operation = &facts.operation;
    let (failed, mut working): (Vec<_>, Vec<_>) = current_batch(entries)
        .into_iter()
        .partition(|entry| entry.failed == Some(true));
    // If the operation is paused or deleted, a machine continues only if its request is already
    // recorded, or if it just needs to be uncordoned.
    if operation.spec.paused == Some(true) || operation.metadata.deletion_timestamp.is_some() {
        working.retain(|entry| entry.recorded_at.is_some() || only_uncordons(facts, entry));
    }
    if working.is_empty() && !failed.is_empty() {
        let failures: Vec<_> = failed.into_iter().map(message_with_name).collect();
        return Err(Halt::Fail(listed(&failures)));
    }
    let starts_batch = Kind::of(&operation.spec).is_rollout()
        && working.iter().all(|entry| entry.phase == Pending);
    let mut tasks = Vec::new();
    for entry in working {
        tasks.extend(task(facts, planner, entry, settings)?);
    }
    Ok(if tasks.is_empty() {
        report_progress(facts, facts.draft(), Next::After(settings.watch)).into()
    } else if starts_batch {
        Turn::Start(tasks)
    } else {
        Turn::Continue(tasks)
    })
}

/// Whether a rolling reboot has skipped this machine, and still has to uncordon it.
fn only_uncordons(facts: &OperationFacts, entry: &MachineOperationStatus) -> bool {
    matches!(
        Request::of(&facts.operation.spec),
        Request::RollingReboot(_)
    ) && reboot_policy::is_uncordoning(entry)
}

/// Ends an automatic upgrade to a version that the spec of its cluster no longer has.
fn report_withdrawal(facts: &OperationFacts) -> Report {
    let mut draft = facts.draft();
    draft
        .machines()
        .retain(|entry| !matches!(entry.phase, Pending | InProgress));
    draft
        .ended_early(EarlyEnd::Withdrawn, WITHDRAWN)
        .report(Next::OnEvent)
}

/// Writes the stage and the entries to the status, and asks for the next reconcile at once.
fn store_plan(
    facts: &OperationFacts,
    stage: Option<&str>,
    entries: Vec<MachineOperationStatus>,
) -> Turn {
    let mut draft = facts.draft().at_stage(stage);
    *draft.machines() = entries;
    if machines_to_read(&facts.operation).is_none() {
        worker_first::record_order(&mut draft, facts);
    }
    report_progress(facts, draft, Next::After(Duration::ZERO)).into()
}

/// Returns the entries of a new operation or stage.
fn plan_entries(
    facts: &OperationFacts,
    planner: &dyn Planner,
) -> Result<Vec<MachineOperationStatus>, Halt> {
    let spec = &facts.operation.spec;
    let own_node = worker_first::own_node(facts);
    let cluster = facts
        .cluster
        .as_ref()
        .ok_or_else(|| missing_cluster(facts))?;
    let plan = Procedure::of_stage(planner, spec, cluster, &facts.machines, own_node)
        .map_err(Halt::Fail)?;
    let entries = plan.batches.iter().zip(1..).flat_map(|(batch, number)| {
        batch
            .machines
            .iter()
            .map(move |machine| MachineOperationStatus {
                name: machine.name_any(),
                hostname: machine.hostname().map(str::to_owned),
                batch: Kind::of(spec).has_batches().then_some(number),
                ..MachineOperationStatus::default()
            })
    });
    let held = plan
        .held
        .iter()
        .map(|(machine, why)| MachineOperationStatus {
            name: machine.name_any(),
            hostname: machine.hostname().map(str::to_owned),
            phase: Held,
            message: Some(why.clone()),
            ..MachineOperationStatus::default()
        });
    Ok(entries.chain(held).collect())
}

/// Adds the machines that were approved during the stage, if the stage must not end without them.
/// Returns whether any machine was added.
fn add_latecomers(
    facts: &OperationFacts,
    stage: Option<&str>,
    entries: &mut Vec<MachineOperationStatus>,
) -> Result<bool, Halt> {
    let Some(planner) =
        planner(&facts.operation.spec, stage).filter(|planner| planner.includes_latecomers())
    else {
        return Ok(false);
    };
    let done: BTreeSet<_> = entries
        .iter()
        .filter(|entry| entry.phase == Completed)
        .map(|entry| &entry.name)
        .collect();
    let mut latecomers = plan_entries(facts, &*planner)?;
    latecomers.retain(|latecomer| !done.contains(&latecomer.name));
    entries.retain(|entry| {
        latecomers
            .iter()
            .all(|latecomer| latecomer.name != entry.name)
    });
    let has_added = !latecomers.is_empty();
    entries.append(&mut latecomers);
    Ok(has_added)
}

/// Ends the current entries whose machines have left the cluster. Returns whether any entry ended.
///
/// For a removal, leaving the cluster is the last step, so the entry is completed, even if
/// discovery has registered the machine again. A rollout or a restore skips a machine that a person
/// has removed.
fn end_departed(facts: &OperationFacts, entries: &mut [MachineOperationStatus]) -> bool {
    let spec = &facts.operation.spec;
    let members: Vec<String> = facts
        .machines
        .iter()
        .filter(|machine| is_member(spec, machine))
        .map(ResourceExt::name_any)
        .collect();
    let mut departed = worked_on(&facts.operation).unwrap_or_default();
    departed.retain(|name| !members.contains(name));
    let mut has_ended = false;
    for entry in entries
        .iter_mut()
        .filter(|entry| departed.contains(&entry.name))
    {
        if entry.step.as_deref() == Some(Step::DeleteMachine.id()) {
            entry.phase = Completed;
        } else if Kind::of(spec).has_batches() {
            entry.phase = Held;
            entry.message = Some(super::tally::HAS_LEFT.to_owned());
        } else {
            continue;
        }
        entry.step = None;
        entry.failed = None;
        entry.completed_at = Some(Time(facts.now));
        has_ended = true;
    }
    has_ended
}

/// Builds the task for an entry. Returns `None` if its machine or the cluster was not found.
fn task(
    facts: &OperationFacts,
    planner: &dyn Planner,
    entry: &MachineOperationStatus,
    settings: &Settings,
) -> Result<Option<Task>, Halt> {
    let machine = facts
        .machines
        .iter()
        .find(|machine| machine.name_any() == entry.name);
    let (Some(cluster), Some(machine)) = (&facts.cluster, machine) else {
        return Ok(None);
    };
    let request = Request::of(&facts.operation.spec);
    let since = entry.recorded_at.as_ref().or(entry.started_at.as_ref());
    let mut entry = entry.clone();
    let mut steps = planner.steps();
    // Since the rollout began, a person may have put the machine on hold or changed the version.
    // The machine is then only uncordoned, unless a request is already recorded for it.
    let is_reverted = matches!(request, Request::TalosUpgrade(_)) && is_unwanted(facts);
    let reverted =
        is_reverted.then(|| "the TalosCluster no longer asks for this version".to_owned());
    let is_before_drain = entry.phase == Pending;
    let is_deliverable = has_deliverable_change(machine);
    if is_before_drain && steps.contains(&Step::Reboot) {
        entry.change = pending_change_id(machine)
            .filter(|_| is_deliverable)
            .cloned();
    }
    // A change may be blocked only until an earlier machine has rebooted, so the plan still has its machine.
    let in_vain = (is_before_drain && !is_deliverable && planner.terms().only_required)
        .then(|| delivery::skip_reason(pending_blocker(machine)));
    if entry.recorded_request.is_none()
        && let Some(why) = planner.skip_reason(machine).or(reverted).or(in_vain)
    {
        entry.step = None;
        entry.message = Some(why);
        steps = vec![Step::Uncordon];
    }
    if only_uncordons(facts, &entry) {
        steps = vec![Step::Uncordon];
    }
    let upgrade = planner
        .upgrade(cluster, machine)
        .map_err(Halt::Fail)?
        .map(|upgrade| {
            let schematics = schematics(facts, planner, cluster);
            Box::new(UpgradeGoal {
                upgrade,
                schematics,
            })
        });
    let policy_reboot = is_policy_reboot(&facts.operation).then(|| PolicyReboot {
        boot_id: reboot_record(machine).and_then(|reboot| reboot.boot_id.clone()),
    });
    let attempt_id = attempt_id(&facts.operation);
    let version = facts.operation.resource_version().unwrap_or_default();
    let must_settle = worker_first::must_settle(&facts.operation, &entry, machine);
    Ok(Some(Task {
        machine: machine.clone(),
        steps,
        entry,
        terms: Terms {
            awaits_bootstrap: awaits_bootstrap(cluster),
            is_rollout: request.kind().is_rollout(),
            cycles_power: request.kind().cycles_power,
            is_automatic: is_automatic(&facts.operation),
            skips_drain: drain::is_switched_off(cluster),
            confirmed_losses: facts.operation.spec.confirm_data_loss.clone(),
            is_paused: [cluster.spec.paused, machine.spec.paused].contains(&Some(true)),
            delivery_id: format!("{attempt_id}-{version}"),
            attempt_id,
            must_settle,
            can_give_way: worker_first::is_leading(&facts.operation),
            upgrade,
            policy_reboot,
            ..planner.terms()
        },
        limits: settings.limits(),
        now: facts.now,
        waited: since.map_or(Duration::ZERO, |at| facts.since(at.0)),
    }))
}

/// Identifies the current attempt of an operation. The ID changes with each resume.
///
/// The names of the Jobs that install Cilium contain the ID, so its format must never change.
fn attempt_id(operation: &TalosOperation) -> String {
    let uid = operation.metadata.uid.as_deref().unwrap_or_default();
    let retry = operation
        .status
        .as_ref()
        .and_then(|status| status.last_retry.as_ref());
    format!(
        "{:.8}-{}",
        hash(uid),
        retry.map_or(0, |time| time.0.as_second())
    )
}

/// Returns the distinct schematics that the machines of an upgrade get. The list is
/// empty unless [`checks_all_schematics`] is true.
fn schematics(
    facts: &OperationFacts,
    planner: &dyn Planner,
    cluster: &TalosCluster,
) -> Vec<Registration> {
    if !checks_all_schematics(&facts.operation) {
        return Vec::new();
    }
    let names: BTreeSet<_> = facts
        .operation
        .entries()
        .iter()
        .filter(|entry| entry.phase != Held)
        .map(|entry| &entry.name)
        .collect();
    let mut distinct = Vec::new();
    for machine in &facts.machines {
        if names.contains(&machine.name_any())
            && let Ok(Some(upgrade)) = planner.upgrade(cluster, machine)
            && let Some(running) = machine.running_image()
            && let Some(schematic) = upgrade.schematic_for(running)
            && !distinct.contains(&schematic)
        {
            distinct.push(schematic);
        }
    }
    distinct
}

/// Whether the spec asks Ichor to bootstrap etcd, and the bootstrap has not completed yet.
fn awaits_bootstrap(cluster: &TalosCluster) -> bool {
    let record = cluster
        .status
        .as_ref()
        .and_then(|status| status.bootstrap.as_ref());
    cluster.spec.bootstrap && record.is_none_or(|record| record.completed_at.is_none())
}
