//! Builds the status of a TalosConfigPatch, which says whether its target machines have the patch.

pub mod checked;
pub mod hostnames;
pub mod reach;
#[cfg(test)]
mod tests;
mod worked;

use crate::HasConditions as _;
use crate::common::text::listed;
use crate::config::patch_text::{empty_item_warning, other_contract, typo_warning};
use crate::config::target::applies;
use crate::last_change::failed_patches;
use crate::machines::{Stored, configures_machines, is_left_off};
use crate::talos::membership::{is_in_maintenance, ready};
use ichor_crds::conditions::{
    CHANGE_FAILED, MACHINE_OFF, MACHINES_NOT_READY, NEEDS_REBOOT, READY, WAITING, machine as reason,
};
use ichor_crds::{
    TalosCluster, TalosConfigPatch, TalosConfigPatchStatus, TalosMachine, TalosStorage, condition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use std::hash::{DefaultHasher, Hash, Hasher as _};

/// A rendered configuration that a machine was found to run, and the patches and storages in it.
/// The process remembers this because the status of a machine does not name its patches.
#[derive(Clone, Debug)]
pub struct Verified {
    /// The short hash of the configuration.
    configuration: u64,
    /// The revisions of the patches and storages from which the configuration was rendered.
    revisions: Box<[u64]>,
}

impl Verified {
    /// Takes the hash of the configuration, and the patches from which it was rendered.
    pub fn new<'a>(hash: &str, patches: impl Iterator<Item = &'a TalosConfigPatch>) -> Self {
        Self {
            configuration: short_hash(hash),
            revisions: patches.map(revision).collect(),
        }
    }

    /// Adds the storages from which the configuration was rendered.
    #[must_use]
    pub fn with_storages(mut self, storages: &[TalosStorage]) -> Self {
        self.revisions = self
            .revisions
            .into_iter()
            .chain(storages.iter().map(storage_revision))
            .collect();
        self
    }

    /// Whether the configuration was rendered from the current spec of a storage.
    pub fn has_storage(&self, storage: &TalosStorage) -> bool {
        self.revisions.contains(&storage_revision(storage))
    }
}

/// A machine, and what is known about its configuration.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The machine.
    pub machine: Stored,
    /// The last configuration that this process has verified.
    pub verified: Option<Verified>,
}

/// Whether a patch applies to a machine, and the machine is approved.
pub fn targets(patch: &TalosConfigPatch, machine: &TalosMachine) -> bool {
    let spec = &patch.spec;
    machine.is_approved() && applies(&spec.cluster_ref, spec.target.as_ref(), machine)
}

/// Like [`report`], but also records the state of the patch's Secret. `secret` is the resource
/// version of that Secret, `None` if the patch has no Secret, or the reason why it is unusable.
pub fn report_with_secret(
    patch: &TalosConfigPatch,
    secret: &Result<Option<String>, String>,
    cluster: Option<&TalosCluster>,
    seen: &[Seen],
    now: Timestamp,
) -> TalosConfigPatchStatus {
    let mut patch = patch.clone();
    let version = secret.clone().ok().flatten();
    let stored = patch.status.get_or_insert_default();
    if stored.secret_version != version {
        // An edit of the Secret changes the patch, but not its generation. Clear the observed
        // generation, so that `report` treats the patch as if its spec had been edited.
        stored.secret_version = version;
        stored.observed_generation = None;
    }
    let conditions = stored.conditions.clone();
    let mut status = report(&patch, cluster, seen, now);
    if let Err(why) = secret {
        status.conditions = conditions;
        status
            .conditions
            .retain(|condition| ![WAITING, MACHINES_NOT_READY].contains(&condition.type_.as_str()));
        condition(
            &mut status.conditions,
            READY,
            false,
            reason::RENDER_FAILED,
            why,
            patch.metadata.generation,
            now,
        );
    }
    status
}

/// Returns the resource version of the Secret of a patch, as it was last read.
pub fn secret_version(patch: &TalosConfigPatch) -> Option<&str> {
    patch.status.as_ref()?.secret_version.as_deref()
}

/// Returns the new status of a patch. `seen` contains the machines that it [`targets`].
pub fn report(
    patch: &TalosConfigPatch,
    cluster: Option<&TalosCluster>,
    seen: &[Seen],
    now: Timestamp,
) -> TalosConfigPatchStatus {
    let mut status = patch.status.clone().unwrap_or_default();
    let generation = patch.metadata.generation;
    let machines = i32::try_from(seen.len()).ok();
    let is_current = status.observed_generation == generation && status.machines == machines;
    let other_contract = cluster.and_then(|cluster| other_contract(&patch.spec, &cluster.spec));
    let is_used = cluster.is_some_and(configures_machines) && other_contract.is_none();
    // The first report after an edit names no failure, because the failed machine has yet to judge
    // whether that edit corrects it.
    let failure = if status.observed_generation == generation {
        describe_failure(patch, seen)
    } else {
        None
    };
    // A new leader keeps the previous report until it has compared the ready machines
    // [steady-state-writes-nothing].
    let is_unread = |target: &Seen| target.verified.is_none() && is_ready(&target.machine);
    if is_current && is_used && failure.is_none() && seen.iter().any(is_unread) {
        return status;
    }
    worked::record(&mut status, patch, seen, is_used && failure.is_none());
    let unready: Vec<_> = seen
        .iter()
        .filter(|target| !is_ready_with_patch(target, patch))
        .collect();
    // Until the patch has worked, it may be the reason why a machine is not ready. Afterwards it
    // waits only for machines that lack it.
    let pending = if status.has_worked == Some(true) {
        let all_had_it = is_current && status.configured_machines == machines;
        seen.iter()
            .filter(|target| lacks_patch(target, patch, all_had_it))
            .collect()
    } else {
        unready.clone()
    };
    let name = &patch.spec.cluster_ref.name;
    let (reason, text) = match cluster.map(configures_machines) {
        None => (
            reason::CLUSTER_NOT_FOUND,
            format!("TalosCluster {name} was not found"),
        ),
        Some(false) => (
            reason::EXISTING_CLUSTER,
            format!("the patch has no effect until ichor adopt takes over cluster {name}"),
        ),
        Some(true) if !is_used => (
            reason::RENDER_FAILED,
            format!("the patch waits: {}", other_contract.unwrap_or_default()),
        ),
        Some(true) if let Some(text) = failure => (CHANGE_FAILED, text),
        Some(true) if seen.is_empty() => {
            (READY, "no approved machine matches the target".to_owned())
        }
        Some(true) if pending.is_empty() => {
            (READY, "every target machine has the patch".to_owned())
        }
        Some(true) => (
            WAITING,
            format!("{}: {}", why_pending(patch, seen), list_labels(&pending)),
        ),
    };
    let text = match typo_warning(&patch.spec).or_else(|| empty_item_warning(&patch.spec)) {
        Some(typo) => format!("{text}. The patch {typo}"),
        None => text,
    };
    let configured = seen
        .iter()
        .filter(|target| runs_patch(target, patch))
        .count();
    // A new leader cannot verify a machine whose next change waits. The count must not drop because
    // of that, so the earlier count is its minimum.
    let is_unverified = seen.iter().any(|target| target.verified.is_none());
    let earlier = if is_current && is_unverified {
        status.configured_machines
    } else {
        None
    };
    status.configured_machines = i32::try_from(configured).ok().max(earlier);
    status.observed_generation = generation;
    status.machines = machines;
    status.applied_machines = i32::try_from(seen.len() - unready.len()).ok();
    let conditions = &mut status.conditions;
    let ready = reason == READY;
    condition(conditions, READY, ready, reason, &text, generation, now);
    let waiting = unready
        .iter()
        .filter(|_| is_current && reason == WAITING)
        .map(|target| &target.machine);
    set_waiting_condition(conditions, waiting, generation, now);
    let unready_for_other_causes = if ready { unready.as_slice() } else { &[] };
    set_machines_not_ready(conditions, unready_for_other_causes, generation, now);
    status
}

/// Sets or removes the condition `MachinesNotReady`. The TalosMachines may not be in Git, so Flux
/// needs it to wait for a sick machine, or for a change that no patch has, such as a deletion.
fn set_machines_not_ready(
    conditions: &mut Vec<Condition>,
    unready: &[&Seen],
    generation: Option<i64>,
    now: Timestamp,
) {
    let machines = unready.iter().map(|target| &target.machine);
    if unready.is_empty() || describe_planned_wait(machines).is_some() {
        conditions.retain(|condition| condition.type_ != MACHINES_NOT_READY);
        return;
    }
    let text = format!(
        "these machines have the patch, but are not ready: {}",
        list_labels(unready)
    );
    let kind = MACHINES_NOT_READY;
    condition(conditions, kind, true, kind, &text, generation, now);
}

fn list_labels(targets: &[&Seen]) -> String {
    let mut labels: Vec<_> = targets
        .iter()
        .map(|target| target.machine.label())
        .collect();
    labels.sort_unstable();
    listed(&labels)
}

/// Describes the failure of a part of the patch on a machine. The patch repeats this failure
/// because the TalosMachine may not be in Git, so that Flux and Argo CD would not see it there.
fn describe_failure(patch: &TalosConfigPatch, seen: &[Seen]) -> Option<String> {
    let name = patch.metadata.name.as_deref()?;
    let machine = seen
        .iter()
        .map(|target| &target.machine)
        .filter(|machine| failed_patches(machine).iter().any(|failed| failed == name))
        .min_by_key(|machine| machine.label())?;
    Some(format!(
        "on {}, {}",
        machine.label(),
        machine.condition(CHANGE_FAILED)?.message
    ))
}

/// Explains why some target machines do not count as having the patch yet.
fn why_pending(patch: &TalosConfigPatch, seen: &[Seen]) -> String {
    // `None` if any machine lacks the patch for another reason than a pending reboot.
    let reboots: Option<Vec<_>> = seen
        .iter()
        .filter(|target| !runs_patch(target, patch))
        .map(|target| target.machine.condition(NEEDS_REBOOT))
        .collect();
    match reboots.as_deref() {
        Some([]) => {
            "every target machine has the patch, but these machines are not ready".to_owned()
        }
        Some([first, ..]) => format!("{}. These machines wait for that reboot", first.message),
        None => "machines are not ready, or not known to have the patch".to_owned(),
    }
}

/// Sets the condition `Waiting` on a patch or a storage if all machines that are `lacking` it are
/// off or wait for a maintenance window. Otherwise, removes the condition.
///
/// For the first report after an edit, callers pass no machines, because the reasons in the
/// machines' statuses may be older than that edit.
pub(super) fn set_waiting_condition<'a>(
    conditions: &mut Vec<Condition>,
    lacking: impl Iterator<Item = &'a Stored>,
    generation: Option<i64>,
    now: Timestamp,
) {
    match describe_planned_wait(lacking) {
        Some((reason, text)) => {
            condition(conditions, WAITING, true, reason, text, generation, now);
        }
        None => conditions.retain(|condition| condition.type_ != WAITING),
    }
}

/// Returns a reason and a message if all of these machines are off on purpose, or wait for a
/// maintenance window.
fn describe_planned_wait<'a>(
    machines: impl Iterator<Item = &'a Stored>,
) -> Option<(&'static str, &'static str)> {
    let (off, running): (Vec<_>, Vec<_>) = machines.partition(|machine| is_left_off(machine));
    let is_scheduled = |machine: &&Stored| {
        ready(machine).is_some_and(|ready| ready.reason == reason::OUTSIDE_WINDOW)
    };
    if running.is_empty() && !off.is_empty() {
        Some((MACHINE_OFF, "the remaining machines are off"))
    } else if !running.is_empty() && running.iter().all(is_scheduled) {
        Some((
            reason::OUTSIDE_WINDOW,
            "the remaining machines wait for a maintenance window",
        ))
    } else {
        None
    }
}

/// Whether a machine is known to have the current patch. The machine must be ready, because
/// otherwise it may have drifted, or may still need a reboot.
fn is_ready_with_patch(seen: &Seen, patch: &TalosConfigPatch) -> bool {
    is_ready(&seen.machine) && has_applied_patch(seen, patch)
}

/// Whether the configuration that a machine's status names as applied has the current patch.
fn has_applied_patch(seen: &Seen, patch: &TalosConfigPatch) -> bool {
    let (Some(verified), Some(status)) = (&seen.verified, &seen.machine.status) else {
        return false;
    };
    status.applied_hash.as_deref().map(short_hash) == Some(verified.configuration)
        && verified.revisions.contains(&revision(patch))
}

/// Whether a machine has run the current patch, and has not drifted since. Unlike
/// [`is_ready_with_patch`], this includes a machine that is unhealthy or waits for a later change.
fn runs_patch(seen: &Seen, patch: &TalosConfigPatch) -> bool {
    !has_lost_configuration(&seen.machine)
        && seen
            .verified
            .as_ref()
            .is_some_and(|verified| verified.revisions.contains(&revision(patch)))
}

/// Whether a machine does not run the current patch. A new leader cannot verify a machine that is
/// down or whose next change waits. It then trusts the last report, if `all_had_it` there.
fn lacks_patch(seen: &Seen, patch: &TalosConfigPatch, all_had_it: bool) -> bool {
    if seen.verified.is_none() && all_had_it {
        has_lost_configuration(&seen.machine)
    } else {
        !runs_patch(seen, patch)
    }
}

/// Whether a machine has drifted, or was reset.
fn has_lost_configuration(machine: &TalosMachine) -> bool {
    ready(machine).is_some_and(|ready| ready.reason == reason::NODE_DRIFTED)
        || is_in_maintenance(machine)
}

fn is_ready(machine: &TalosMachine) -> bool {
    machine
        .conditions()
        .iter()
        .any(|condition| condition.type_ == READY && condition.status == "True")
}

/// Identifies a patch, its generation, and the version of its Secret.
fn revision(patch: &TalosConfigPatch) -> u64 {
    let meta = &patch.metadata;
    short_hash((&meta.uid, meta.generation, secret_version(patch)))
}

fn storage_revision(storage: &TalosStorage) -> u64 {
    short_hash((&storage.metadata.uid, storage.metadata.generation))
}

/// Returns a hash that is valid only within this process. It is short because it is kept for every
/// machine.
fn short_hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
