//! Selects the machines on which an operation works next.

use super::conclude::{halted, reported, said};
use super::kinds::{Kind, Planner, Procedure, Request, Scope, is_member, next_stage, planner};
use super::reboot_policy::{self, is_policy_reboot};
use super::rules::{missing_cluster, obstacle};
use super::withdrawal::{WITHDRAWN, is_automatic, is_unwanted, is_withdrawn};
use super::{Halt, OperationFacts, Report, Settings, worker_first};
use crate::Next;
use crate::cluster::drain;
use crate::common::text::{hash, listed};
use crate::config::image::Registration;
use crate::operations::steps::{Step, Task, Terms, UpgradeGoal};
use ichor_crds::MachineOperationPhase::{Completed, Held, InProgress, Pending};
use ichor_crds::conditions::operation as reason;
use ichor_crds::{MachineOperationStatus, TalosCluster, TalosOperation};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use std::collections::BTreeSet;
use std::time::Duration;

/// What an operation does next.
#[derive(Debug)]
pub enum Turn {
    /// It only writes its status.
    Report(Box<Report>),
    /// A rollout starts these machines, if the maintenance windows and health checks of its cluster allow it. After its last batch, there are
    /// none, and it only waits for storage.
    Start(Vec<Task>),
    /// It makes one step for each of these machines.
    Continue(Vec<Task>),
}

impl From<Report> for Turn {
    fn from(report: Report) -> Self {
        Self::Report(Box::new(report))
    }
}

/// Returns the names of the machines that the next step must read; `None` for all machines of the cluster.
pub fn needed(operation: &TalosOperation) -> Option<Vec<String>> {
    if looks_ahead(operation) || replans(operation) || worker_first::is_only_planned(operation) {
        return None;
    }
    worked_on(operation)
}

/// Whether the reboot policy selects the next machines of its operation, or looks whether they still depend on one that has failed.
pub fn replans(operation: &TalosOperation) -> bool {
    let status = operation.status.iter();
    let mut working = status
        .filter(|it| it.failure_reason.is_none())
        .flat_map(super::in_progress);
    is_policy_reboot(operation) && !working.any(|it| it.failed.is_none())
}

/// Returns whether this is an upgrade of Talos in which no machine is past its pull. It then checks the schematics of all its machines.
fn looks_ahead(operation: &TalosOperation) -> bool {
    let mut entries = operation.status.iter().flat_map(|it| &it.machines);
    let is_early = |it: &MachineOperationStatus| match it.phase {
        Pending | Held => true,
        InProgress => (it.step.as_deref()).is_none_or(|step| step == Step::PullImage.id()),
        _ => false,
    };
    matches!(Request::of(&operation.spec), Request::TalosUpgrade(_)) && entries.all(is_early)
}

/// Returns the names of the machines that the next step works on; `None` for all machines of the cluster.
pub fn worked_on(operation: &TalosOperation) -> Option<Vec<String>> {
    let request = Request::of(&operation.spec);
    match request.kind().scope {
        Scope::Node(node) => return Some(node.machine.iter().cloned().collect()),
        Scope::Replacement(block) => {
            return Some(vec![block.machine.clone(), block.replacement.clone()]);
        }
        Scope::Cluster(_) => {}
    }
    let entries = current(&operation.status.as_ref()?.machines);
    let is_planned = !request.is_shutdown() && !entries.is_empty();
    is_planned.then(|| entries.iter().map(|it| it.name.clone()).collect())
}

/// Returns the machines that are in progress, or else those of the next batch.
fn current(entries: &[MachineOperationStatus]) -> Vec<&MachineOperationStatus> {
    let begun: Vec<_> = entries.iter().filter(|it| it.phase == InProgress).collect();
    if !begun.is_empty() {
        return begun;
    }
    let pending = || entries.iter().filter(|it| it.phase == Pending);
    let batch = pending().next().map(|it| it.batch);
    pending().filter(|it| Some(it.batch) == batch).collect()
}

/// Decides what an operation does next.
pub fn next(facts: &OperationFacts, settings: &Settings) -> Turn {
    turn(facts, settings).unwrap_or_else(|halt| halted(facts, halt, settings).into())
}

fn turn(facts: &OperationFacts, settings: &Settings) -> Result<Turn, Halt> {
    let (spec, status) = (&facts.operation.spec, facts.status());
    let is_rollout = Kind::of(spec).is_rollout();
    let (stage, mut entries) = (status.stage.as_deref(), status.machines);
    if is_withdrawn(facts, &entries) {
        return Ok(withdrawn(facts).into());
    }
    if let Some(draft) = worker_first::give_up(facts, settings) {
        return Ok(reported(facts, draft, Next::After(Duration::ZERO)).into());
    }
    if is_policy_reboot(&facts.operation) {
        let revised = reboot_policy::revised(facts);
        if revised.is_some() || (entries.is_empty() && status.storage_baseline.is_none()) {
            return Ok(stored(facts, None, revised.unwrap_or_default()));
        }
        worker_first::await_workers(facts, settings).map_or(Ok(()), Err)?;
    } else if let Some(draft) = worker_first::requeue(facts) {
        return Ok(reported(facts, draft, Next::After(Duration::ZERO)).into());
    }
    if current(&entries).is_empty() && add_latecomers(facts, stage, &mut entries)? {
        return Ok(stored(facts, stage, entries));
    }
    if let Some(next) = next_stage(spec, stage).filter(|_| current(&entries).is_empty()) {
        obstacle(facts)
            .filter(|_| !is_rollout)
            .map_or(Ok(()), Err)?;
        let mut new = planned(facts, &*next)?;
        // The result names the claims that were lost, and the machines that were skipped.
        for entry in &mut new {
            let earlier = entries.iter().find(|it| it.name == entry.name);
            entry.volumes = earlier.and_then(|it| it.volumes.clone());
        }
        entries.retain(|it| {
            (it.phase == Held || !is_rollout) && new.iter().all(|new| new.name != it.name)
        });
        entries.append(&mut new);
        return Ok(stored(facts, next.stage(), entries));
    }
    let planner = planner(spec, stage)
        .ok_or_else(|| Halt::Fail("the operation has no such steps".to_owned()))?;
    if is_rollout && entries.is_empty() && status.storage_baseline.is_none() {
        return Ok(stored(facts, stage, planned(facts, &*planner)?));
    }
    if end_departed(facts, &mut entries) {
        // Another control plane must get the snapshot.
        let stage = if stage == Some("recover") {
            Some("wipe")
        } else {
            stage
        };
        return Ok(stored(facts, stage, entries));
    }
    if let Some(halt) = obstacle(facts) {
        return Err(halt);
    }
    if entries.is_empty() && !is_rollout {
        entries = planned(facts, &*planner)?;
    }
    let (failed, mut working): (Vec<_>, Vec<_>) = current(&entries)
        .into_iter()
        .partition(|it| it.failed == Some(true));
    // A pause or a deletion stops every machine before its request.
    if spec.paused == Some(true) || facts.operation.metadata.deletion_timestamp.is_some() {
        working.retain(|it| it.recorded_at.is_some() || only_uncordons(facts, it));
    }
    if working.is_empty() && !failed.is_empty() {
        return Err(Halt::Fail(listed(
            &failed.into_iter().map(said).collect::<Vec<_>>(),
        )));
    }
    let starts = is_rollout && working.iter().all(|it| it.phase == Pending);
    let tasks = working
        .into_iter()
        .filter_map(|it| task(facts, &*planner, it, settings).transpose());
    let only_storage_is_left = status.storage_baseline.is_some() && current(&entries).is_empty();
    Ok(match tasks.collect::<Result<Vec<_>, _>>()? {
        tasks if only_storage_is_left => Turn::Start(tasks),
        tasks if tasks.is_empty() => {
            reported(facts, facts.draft(), Next::After(settings.watch)).into()
        }
        tasks if starts => Turn::Start(tasks),
        tasks => Turn::Continue(tasks),
    })
}

fn only_uncordons(facts: &OperationFacts, entry: &MachineOperationStatus) -> bool {
    let skips_machines =
        is_policy_reboot(&facts.operation) || worker_first::is_given_up(&facts.operation);
    skips_machines && reboot_policy::is_uncordoning(entry)
}

/// Ends an automatic upgrade to a version that the spec of its cluster no longer has.
fn withdrawn(facts: &OperationFacts) -> Report {
    let mut draft = facts.draft();
    draft
        .machines()
        .retain(|it| !matches!(it.phase, Pending | InProgress));
    draft
        .ended(reason::WITHDRAWN, WITHDRAWN)
        .report(Next::OnEvent)
}

fn stored(
    facts: &OperationFacts,
    stage: Option<&str>,
    entries: Vec<MachineOperationStatus>,
) -> Turn {
    let mut draft = facts.draft().at_stage(stage);
    *draft.machines() = entries;
    if needed(&facts.operation).is_none() {
        worker_first::record_order(&mut draft, facts);
    }
    reported(facts, draft, Next::After(Duration::ZERO)).into()
}

/// Returns the entries of a new operation or stage.
fn planned(
    facts: &OperationFacts,
    planner: &dyn Planner,
) -> Result<Vec<MachineOperationStatus>, Halt> {
    let spec = &facts.operation.spec;
    let own = facts.own_node.as_deref().filter(|_| facts.is_own_cluster);
    let cluster = facts
        .cluster
        .as_ref()
        .ok_or_else(|| missing_cluster(facts))?;
    let plan =
        Procedure::of_stage(planner, spec, cluster, &facts.machines, own).map_err(Halt::Fail)?;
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

/// Adds the machines that were approved during a stage that must not end without them. Returns whether there was one.
fn add_latecomers(
    facts: &OperationFacts,
    stage: Option<&str>,
    entries: &mut Vec<MachineOperationStatus>,
) -> Result<bool, Halt> {
    let Some(planner) = planner(&facts.operation.spec, stage).filter(|it| it.includes_latecomers())
    else {
        return Ok(false);
    };
    let done: BTreeSet<_> = entries
        .iter()
        .filter(|it| it.phase == Completed)
        .map(|it| &it.name)
        .collect();
    let mut late = planned(facts, &*planner)?;
    late.retain(|it| !done.contains(&it.name));
    entries.retain(|it| late.iter().all(|late| late.name != it.name));
    let has_any = !late.is_empty();
    entries.append(&mut late);
    Ok(has_any)
}

/// Ends the current entries whose machines have left the cluster, and returns whether there was one. For a removal, this is its last step, and
/// discovery may have registered the machine again. A rollout or a restore skips a machine that a person has removed.
fn end_departed(facts: &OperationFacts, entries: &mut [MachineOperationStatus]) -> bool {
    let spec = &facts.operation.spec;
    let members = facts.machines.iter().filter(|it| is_member(spec, it));
    let members: Vec<String> = members.map(ResourceExt::name_any).collect();
    let mut names = worked_on(&facts.operation).unwrap_or_default();
    names.retain(|name| !members.contains(name));
    let mut has_ended = false;
    for entry in entries.iter_mut().filter(|it| names.contains(&it.name)) {
        if entry.step.as_deref() == Some(Step::DeleteMachine.id()) {
            entry.phase = Completed;
        } else if Kind::of(spec).has_batches() {
            (entry.phase, entry.message) = (Held, Some("it has left the cluster".to_owned()));
        } else {
            continue;
        }
        (entry.step, entry.failed, entry.completed_at) = (None, None, Some(Time(facts.now)));
        has_ended = true;
    }
    has_ended
}

fn task(
    facts: &OperationFacts,
    planner: &dyn Planner,
    entry: &MachineOperationStatus,
    settings: &Settings,
) -> Result<Option<Task>, Halt> {
    let machine = facts.machines.iter().find(|it| it.name_any() == entry.name);
    let Some((cluster, machine)) = facts.cluster.as_ref().zip(machine) else {
        return Ok(None);
    };
    let request = Request::of(&facts.operation.spec);
    let since = entry.recorded_at.as_ref().or(entry.started_at.as_ref());
    let (mut entry, mut steps) = (entry.clone(), planner.steps());
    // A person has put the machine on hold since the start, or has changed the version. Unless it has got a request, it is only uncordoned.
    let is_reverted = matches!(request, Request::TalosUpgrade(_)) && is_unwanted(facts);
    let reverted =
        is_reverted.then(|| "the TalosCluster no longer asks for this version".to_owned());
    if let Some(why) = planner
        .hold(machine)
        .or(reverted)
        .filter(|_| entry.recorded_request.is_none())
    {
        (entry.step, entry.message, steps) = (None, Some(why), vec![Step::Uncordon]);
    }
    if only_uncordons(facts, &entry) {
        steps = vec![Step::Uncordon];
    }
    let upgrade = planner.upgrade(cluster, machine).map_err(Halt::Fail)?;
    let upgrade = upgrade.map(|upgrade| {
        let schematics = schematics(facts, planner, cluster);
        Box::new(UpgradeGoal {
            upgrade,
            schematics,
        })
    });
    let staged =
        is_policy_reboot(&facts.operation).then(|| reboot_policy::staged(&mut entry, machine));
    let must_settle = worker_first::must_settle(&facts.operation, &entry, machine);
    Ok(Some(Task {
        machine: machine.clone(),
        steps,
        entry,
        terms: Terms {
            awaits_bootstrap: awaits_bootstrap(cluster),
            is_rollout: request.kind().is_rollout(),
            cycles_power: request.kind().cycles_power,
            is_unasked: is_automatic(&facts.operation),
            skips_drain: drain::is_switched_off(cluster),
            confirmed_losses: facts.operation.spec.confirm_data_loss.clone(),
            attempt_id: attempt_id(&facts.operation),
            must_settle,
            can_give_way: worker_first::is_leading(&facts.operation),
            upgrade,
            staged,
            ..planner.terms()
        },
        limits: settings.limits(),
        now: facts.now,
        waited: since.map_or(Duration::ZERO, |at| facts.since(at.0)),
    }))
}

/// The names of Cilium's Jobs contain this, so its form can never change.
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

/// Returns the schematics that the machines of an upgrade get from the specs, while it looks ahead.
fn schematics(
    facts: &OperationFacts,
    planner: &dyn Planner,
    cluster: &TalosCluster,
) -> Vec<Registration> {
    if !looks_ahead(&facts.operation) {
        return Vec::new();
    }
    let entries = facts.operation.status.iter().flat_map(|it| &it.machines);
    let names: BTreeSet<_> = entries
        .filter(|it| it.phase != Held)
        .map(|it| &it.name)
        .collect();
    let mut all = Vec::new();
    for machine in facts
        .machines
        .iter()
        .filter(|it| names.contains(&it.name_any()))
    {
        let upgrade = planner.upgrade(cluster, machine).ok().flatten();
        let runs = machine
            .status
            .as_ref()
            .and_then(|it| it.running_image.as_deref());
        let own = upgrade
            .zip(runs)
            .and_then(|(it, runs)| it.schematic_for(runs).cloned());
        all.extend(own.filter(|it| !all.contains(it)));
    }
    all
}

fn awaits_bootstrap(cluster: &TalosCluster) -> bool {
    let record = cluster.status.as_ref().and_then(|it| it.bootstrap.as_ref());
    cluster.spec.bootstrap && record.is_none_or(|it| it.completed_at.is_none())
}
