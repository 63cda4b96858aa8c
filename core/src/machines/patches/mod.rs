//! Decides what a TalosConfigPatch reports about its machines.

pub mod checked;
pub mod hostnames;
#[cfg(test)]
mod tests;

use crate::common::text::listed;
use crate::config::patch_text::{empty_item_warning, other_contract, typo_warning};
use crate::config::target::applies;
use crate::last_change::failed_patches;
use crate::machines::{Stored, configures_machines, is_left_off};
use crate::talos::membership::{condition_of, is_in_maintenance, ready};
use ichor_crds::conditions::{
    CHANGE_FAILED, MACHINE_OFF, NEEDS_REBOOT, READY, WAITING, machine as reason,
};
use ichor_crds::{
    TalosCluster, TalosConfigPatch, TalosConfigPatchStatus, TalosMachine, TalosStorage, condition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use std::hash::{DefaultHasher, Hash, Hasher as _};

/// A rendered configuration that a machine was found to run. The status of a machine does not name its patches.
#[derive(Clone, Debug)]
pub struct Verified {
    configuration: u64,
    revisions: Box<[u64]>,
}

impl Verified {
    /// Takes the hash of the configuration, and the patches from which it was rendered.
    pub fn new<'a>(hash: &str, patches: impl Iterator<Item = &'a TalosConfigPatch>) -> Self {
        Self {
            configuration: short(hash),
            revisions: patches.map(revision).collect(),
        }
    }

    /// Adds the storages from which it was rendered.
    #[must_use]
    pub fn with_storages(mut self, storages: &[TalosStorage]) -> Self {
        self.revisions = self
            .revisions
            .into_iter()
            .chain(storages.iter().map(storage_revision))
            .collect();
        self
    }

    /// Whether it has the present spec of a storage.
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

/// Like [`report`], with the resource version of the patch's Secret if it has one, or the reason why that cannot be used.
pub fn report_with_secret(
    patch: &TalosConfigPatch,
    secret: &Result<Option<String>, String>,
    cluster: Option<&TalosCluster>,
    seen: &[Seen],
    now: Timestamp,
) -> TalosConfigPatchStatus {
    let (mut patch, version) = (patch.clone(), secret.clone().ok().flatten());
    let stored = patch.status.get_or_insert_default();
    if stored.secret_version != version {
        (stored.secret_version, stored.observed_generation) = (version, None);
    }
    let conditions = stored.conditions.clone();
    let mut status = report(&patch, cluster, seen, now);
    if let Err(why) = secret {
        status.conditions = conditions;
        status.conditions.retain(|one| one.type_ != WAITING);
        let (all, generation) = (&mut status.conditions, patch.metadata.generation);
        condition(
            all,
            READY,
            false,
            reason::RENDER_FAILED,
            why,
            generation,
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
    let (generation, machines) = (patch.metadata.generation, i32::try_from(seen.len()).ok());
    // The report of the previous leader stays until this one has compared the machines [steady-state-writes-nothing].
    let is_current = status.observed_generation == generation && status.machines == machines;
    let is_unread = |one: &Seen| one.verified.is_none() && is_ready(&one.machine);
    let other_contract = cluster.and_then(|it| other_contract(&patch.spec, &it.spec));
    let is_used = cluster.is_some_and(configures_machines) && other_contract.is_none();
    // The first report of a spec names no failure, because the machine has yet to judge that edit.
    let failure = failure(patch, seen).filter(|_| status.observed_generation == generation);
    if is_current && is_used && failure.is_none() && seen.iter().any(is_unread) {
        return status;
    }
    let pending = seen.iter().filter(|one| !has_patch(one, patch));
    let mut pending: Vec<_> = pending.map(|one| one.machine.label()).collect();
    pending.sort_unstable();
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
            format!("{}: {}", why_pending(patch, seen), listed(&pending)),
        ),
    };
    let text = match typo_warning(&patch.spec).or_else(|| empty_item_warning(&patch.spec)) {
        Some(typo) => format!("{text}. The patch {typo}"),
        None => text,
    };
    let configured = seen.iter().filter(|one| runs_patch(one, patch)).count();
    // A new leader cannot verify a machine whose next change waits.
    let is_unverified = seen.iter().any(|one| one.verified.is_none());
    let earlier = status
        .configured_machines
        .filter(|_| is_current && is_unverified);
    status.configured_machines = i32::try_from(configured).ok().max(earlier);
    status.observed_generation = generation;
    status.machines = machines;
    status.applied_machines = i32::try_from(seen.len() - pending.len()).ok();
    let (conditions, ready) = (&mut status.conditions, reason == READY);
    condition(conditions, READY, ready, reason, &text, generation, now);
    let waiting = seen
        .iter()
        .filter(|one| is_current && reason == WAITING && !has_patch(one, patch));
    show_wait(conditions, waiting.map(|one| &one.machine), generation, now);
    status
}

/// Says on which machine a part of the patch has failed. That machine may not be in Git, so Flux and Argo CD would not see its failure.
fn failure(patch: &TalosConfigPatch, seen: &[Seen]) -> Option<String> {
    let name = patch.metadata.name.as_deref()?;
    let machines = seen.iter().map(|one| &one.machine);
    let failed =
        machines.filter(|machine| failed_patches(machine).iter().any(|failed| failed == name));
    let machine = failed.min_by_key(|machine| machine.label())?;
    Some(format!(
        "on {}, {}",
        machine.label(),
        condition_of(machine, CHANGE_FAILED)?.message
    ))
}

fn why_pending(patch: &TalosConfigPatch, seen: &[Seen]) -> String {
    let lacking = seen.iter().filter(|one| !runs_patch(one, patch));
    let reboots: Option<Vec<_>> = lacking
        .map(|one| condition_of(&one.machine, NEEDS_REBOOT))
        .collect();
    match reboots.as_deref() {
        Some([]) => {
            "every target machine has the patch, but these machines are not ready".to_owned()
        }
        Some([first, ..]) => format!("{}. These machines wait for that reboot", first.message),
        None => "machines are not ready, or not known to have the patch".to_owned(),
    }
}

/// Sets the condition `Waiting` if some machines lack an object, and all of them only wait for a maintenance window, or are off. The first report of a spec
/// passes none, because their reasons may be older than that spec.
pub(super) fn show_wait<'a>(
    conditions: &mut Vec<Condition>,
    lacking: impl Iterator<Item = &'a Stored>,
    generation: Option<i64>,
    now: Timestamp,
) {
    let (off, running): (Vec<_>, Vec<_>) = lacking.partition(|machine| is_left_off(machine));
    let is_scheduled = |machine: &&Stored| {
        ready(machine).is_some_and(|ready| ready.reason == reason::OUTSIDE_WINDOW)
    };
    let (reason, text) = if running.is_empty() && !off.is_empty() {
        (MACHINE_OFF, "the remaining machines are off")
    } else if !running.is_empty() && running.iter().all(is_scheduled) {
        (
            reason::OUTSIDE_WINDOW,
            "the remaining machines wait for a maintenance window",
        )
    } else {
        return conditions.retain(|one| one.type_ != WAITING);
    };
    condition(conditions, WAITING, true, reason, text, generation, now);
}

/// Whether a machine is known to have the current patch. One that is not ready may have drifted, or may need a reboot.
fn has_patch(seen: &Seen, patch: &TalosConfigPatch) -> bool {
    let (Some(verified), Some(status)) = (&seen.verified, &seen.machine.status) else {
        return false;
    };
    is_ready(&seen.machine)
        && status.applied_hash.as_deref().map(short) == Some(verified.configuration)
        && verified.revisions.contains(&revision(patch))
}

/// Whether a machine has run the current patch, and has not drifted since. It may be sick, or wait for a later change.
fn runs_patch(seen: &Seen, patch: &TalosConfigPatch) -> bool {
    let has_drifted = ready(&seen.machine).is_some_and(|it| it.reason == reason::NODE_DRIFTED);
    let mut patches = seen.verified.iter().flat_map(|it| &it.revisions);
    !has_drifted && !is_in_maintenance(&seen.machine) && patches.any(|it| *it == revision(patch))
}

fn is_ready(machine: &TalosMachine) -> bool {
    let mut conditions = machine.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|one| one.type_ == READY && one.status == "True")
}

/// Identifies a patch, its generation, and the version of its Secret.
fn revision(patch: &TalosConfigPatch) -> u64 {
    let meta = &patch.metadata;
    short((&meta.uid, meta.generation, secret_version(patch)))
}

fn storage_revision(storage: &TalosStorage) -> u64 {
    short((&storage.metadata.uid, storage.metadata.generation))
}

/// Identifies a value within this process. The result is small, because it is kept for every machine.
fn short(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
