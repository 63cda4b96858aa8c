//! Decides what a TalosStorage reports about its volumes, and builds its Events.

#[cfg(test)]
mod tests;

use crate::Notice;
use crate::common::text::{field, listed, shorten};
use crate::config::target::applies;
use crate::machines::is_left_off;
use crate::machines::{Stored, patches};
use crate::talos::calls::{Cause, ReadFailure};
use ichor_crds::conditions::MACHINE_OFF;
use ichor_crds::conditions::storage::SIZE_DIFFERS;
use ichor_crds::conditions::{FAILED, READY, WAITING, machine as reason, reclaim::UNREACHABLE};
use ichor_crds::{
    MachineVolume, MachineVolumes, TalosMachine, TalosStorage, TalosStorageStatus, UserVolume,
    VolumePhase, condition,
};
use ichor_machineconfig::size_in_bytes;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use std::collections::HashMap;

/// Maximum number of volumes in a status. The API server stores objects of at most 1.5 MiB.
const VOLUMES_MAX: usize = 1024;
/// Maximum length of the message of a volume.
const MESSAGE_MAX: usize = 256;

/// A user volume, as Talos reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    /// Name in the configuration.
    pub name: String,
    /// Phase, such as `ready`.
    pub phase: &'static str,
    /// Why the phase is `failed`; `None` if the reason is not known.
    pub failure: Option<String>,
    /// The device; empty for directories and volumes that do not exist yet.
    pub location: String,
    /// Size in bytes; 0 if unknown.
    pub size: u64,
    /// Whether its disk has vanished since the boot. Talos still reports such a volume as ready.
    pub is_disk_gone: bool,
}

/// A machine, and what was read from it.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The machine.
    pub machine: Stored,
    /// Its user volumes, or why they could not be read.
    pub volumes: Result<Vec<Volume>, ReadFailure>,
}

/// Whether a storage shows the volumes of a machine. The machine must be approved, and have joined its cluster.
pub fn shows(storage: &TalosStorage, machine: &TalosMachine) -> bool {
    let status = machine.status.as_ref();
    let runs = status.is_some_and(|status| {
        status.node_name.is_some() && status.stage.as_deref() != Some("maintenance")
    });
    let spec = &storage.spec;
    runs && machine.is_approved() && applies(&spec.cluster_ref, spec.target.as_ref(), machine)
}

/// Returns the new status of a storage.
pub fn report(storage: &TalosStorage, mut seen: Vec<Seen>, now: Timestamp) -> TalosStorageStatus {
    seen.sort_by_cached_key(|one| one.machine.name_any());
    let old = storage.status.as_ref();
    let old_machines = old.into_iter().flat_map(|status| &status.machines);
    let last: HashMap<_, _> = old_machines.map(|one| (one.name.clone(), one)).collect();
    let machines = seen.iter().map(|one| {
        let last = last.get(&one.machine.name_any()).copied();
        volumes_of(storage, one, last)
    });
    let machines: Vec<_> = machines.collect();
    let (ready, reason, mut message) = conclude(&seen, &machines);
    let conditions = old.map(|status| status.conditions.clone());
    let mut status = TalosStorageStatus {
        provisioned: Some(count(&machines, VolumePhase::Provisioned)),
        waiting: Some(count(&machines, VolumePhase::Waiting)),
        failed: Some(count(&machines, VolumePhase::Failed)),
        machines: most_important(machines),
        conditions: conditions.unwrap_or_default(),
        ..TalosStorageStatus::default()
    };
    let (shown, all) = (status.machines.len(), seen.len());
    if shown < all {
        message = format!("{message}. The status lists {shown} of {all} machines");
    }
    set_ready(&mut status, storage, (ready, reason, &message), now);
    status
}

/// Keeps a storage from being ready while a machine is not known to run its spec. The volumes that Talos reports may be those of the last one.
/// Returns whether there is such a machine.
pub fn add_pending(
    status: &mut TalosStorageStatus,
    storage: &TalosStorage,
    machines: &[patches::Seen],
    now: Timestamp,
) -> bool {
    let generation = storage.metadata.generation;
    let has_reason = |status: &TalosStorageStatus, reason: &str| {
        status
            .conditions
            .iter()
            .any(|one| one.type_ == READY && one.reason == reason)
    };
    let before = storage
        .status
        .as_ref()
        .filter(|status| status.observed_generation == generation);
    // A new leader has yet to compare the machines [steady-state-writes-nothing].
    let has_it = |seen: &&patches::Seen| {
        seen.verified.as_ref().map_or(
            before.is_some_and(|status| !has_reason(status, WAITING)),
            |verified| verified.has_storage(storage),
        )
    };
    let pending = machines
        .iter()
        .filter(|seen| !has_it(seen) && !is_left_off(&seen.machine))
        .map(|seen| &seen.machine);
    let mut names: Vec<String> = pending.clone().map(|machine| machine.label()).collect();
    names.sort_unstable();
    if (has_reason(status, READY) || has_reason(status, MACHINE_OFF)) && !names.is_empty() {
        let text = format!(
            "machines are not known to have this spec: {}",
            listed(&names)
        );
        status.conditions = storage
            .status
            .iter()
            .flat_map(|status| status.conditions.clone())
            .collect();
        set_ready(status, storage, (false, WAITING, &text), now);
    }
    let only_waits = before.is_some() && has_reason(status, WAITING);
    patches::set_waiting_condition(
        &mut status.conditions,
        pending.filter(|_| only_waits),
        generation,
        now,
    );
    !names.is_empty()
}

/// Returns the new status of a storage whose cluster or secrets cannot be used. The last reports of the machines stay.
pub fn report_unavailable(
    storage: &TalosStorage,
    failure: &ReadFailure,
    now: Timestamp,
) -> TalosStorageStatus {
    let mut status = storage.status.clone().unwrap_or_default();
    status.conditions.retain(|one| one.type_ != WAITING);
    let reason = match failure.cause {
        Cause::ClusterNotFound => reason::CLUSTER_NOT_FOUND,
        _ => reason::SECRETS_BUNDLE_UNAVAILABLE,
    };
    set_ready(&mut status, storage, (false, reason, &failure.message), now);
    status
}

/// Returns an Event if volumes have failed since `old`.
pub fn notices(old: Option<&TalosStorageStatus>, new: &TalosStorageStatus) -> Vec<Notice> {
    let is_known = old.and_then(failure).is_some();
    let failure = failure(new).filter(|_| !is_known);
    let notice = failure.map(|failure| Notice {
        warning: true,
        reason: failure.reason.clone(),
        note: failure.message.clone(),
    });
    notice.into_iter().collect()
}

fn failure(status: &TalosStorageStatus) -> Option<&Condition> {
    let mut conditions = status.conditions.iter();
    conditions.find(|one| one.type_ == READY && one.reason == FAILED)
}

fn set_ready(
    status: &mut TalosStorageStatus,
    storage: &TalosStorage,
    (ready, reason, message): (bool, &str, &str),
    now: Timestamp,
) {
    let generation = storage.metadata.generation;
    status.observed_generation = generation;
    let conditions = &mut status.conditions;
    condition(conditions, READY, ready, reason, message, generation, now);
}

/// Returns the volumes of a machine. `last` is its last report.
fn volumes_of(
    storage: &TalosStorage,
    seen: &Seen,
    last: Option<&MachineVolumes>,
) -> MachineVolumes {
    let machine = &seen.machine;
    let volumes = storage.spec.volumes.iter();
    let volumes = volumes.map(|volume| match &seen.volumes {
        Ok(all) => current(volume, all, machine),
        Err(failure) => outdated(&volume.name, last, failure),
    });
    MachineVolumes {
        name: machine.name_any(),
        hostname: machine.hostname().map(str::to_owned),
        volumes: volumes.collect(),
    }
}

fn current(wanted: &UserVolume, all: &[Volume], machine: &TalosMachine) -> MachineVolume {
    let name = wanted.name.as_str();
    let Some(volume) = all.iter().find(|volume| volume.name == name) else {
        let text = "the configuration of the machine does not contain the volume yet";
        return MachineVolume {
            name: name.to_owned(),
            message: Some(text.to_owned()),
            ..MachineVolume::default()
        };
    };
    let (phase, message) = match volume.phase {
        "ready" if volume.is_disk_gone => {
            let text = "the disk of the volume is gone. Reconnect or replace the disk, and reboot the machine. If another disk matches the diskSelector at that boot, Talos creates an empty volume there";
            (VolumePhase::Failed, Some(text.to_owned()))
        }
        "ready" => (VolumePhase::Provisioned, wrong_size(wanted, volume.size)),
        "failed" => {
            let address = machine.dial_endpoint().unwrap_or_default();
            let why = volume.failure.as_deref();
            let why = shorten(why.unwrap_or("Talos reports an error"), MESSAGE_MAX);
            let text = format!(
                "{why}. For details: talosctl get volumestatus u-{name} -o yaml --nodes {address}"
            );
            (VolumePhase::Failed, Some(text))
        }
        phase => {
            let text = format!("the volume is not ready yet; its phase in Talos is {phase}");
            (VolumePhase::Waiting, Some(text))
        }
    };
    MachineVolume {
        name: name.to_owned(),
        phase,
        device: field(&volume.location, 256),
        size: i64::try_from(volume.size).ok().filter(|size| *size > 0),
        message,
    }
}

/// Explains a size outside the limits of a volume. Talos keeps a volume that exists, whatever its size is.
fn wrong_size(wanted: &UserVolume, size: u64) -> Option<String> {
    const MIB: u64 = 1 << 20;
    const AGAIN: &str = "remove the volume, wipe it on the machine, then add it again";
    // Talos aligns partitions.
    let tolerance = size / 100 + 2 * MIB;
    let (min, max) = (wanted.min_size.as_deref(), wanted.max_size.as_deref());
    let min = min
        .filter(|min| size_in_bytes(min).is_some_and(|min| min.saturating_sub(size) > tolerance));
    let max = max
        .filter(|max| size_in_bytes(max).is_some_and(|max| size.saturating_sub(max) > tolerance));
    let problem = match (min, max) {
        // Directories have no size.
        _ if size == 0 => return None,
        (Some(min), _) => format!(
            "less than minSize {min}. Talos does not move a volume. Lower minSize; or set grow and reboot, if the disk has free space after the volume; or {AGAIN}"
        ),
        (None, Some(max)) => format!(
            "more than maxSize {max}. Talos does not shrink a volume. Raise maxSize; or {AGAIN}"
        ),
        (None, None) => return None,
    };
    Some(format!("the volume has {}MiB, {problem}", size / MIB))
}

/// Returns the last report of a volume whose machine cannot be read now.
fn outdated(name: &str, last: Option<&MachineVolumes>, failure: &ReadFailure) -> MachineVolume {
    let mut known = last.into_iter().flat_map(|machine| &machine.volumes);
    let known = known.find(|volume| volume.name == name).cloned();
    let text = format!(
        "this may be outdated, because the machine cannot be read: {}",
        failure.message
    );
    MachineVolume {
        name: name.to_owned(),
        message: Some(shorten(&text, MESSAGE_MAX)),
        ..known.unwrap_or_default()
    }
}

fn count(machines: &[MachineVolumes], phase: VolumePhase) -> i32 {
    let volumes = machines.iter().flat_map(|machine| &machine.volumes);
    let count = volumes.filter(|volume| volume.phase == phase).count();
    i32::try_from(count).unwrap_or(i32::MAX)
}

/// Returns the status, the reason and the message of the condition `Ready`. `machines` are the volumes of the machines in `seen`.
fn conclude(seen: &[Seen], machines: &[MachineVolumes]) -> (bool, &'static str, String) {
    if machines.is_empty() {
        let text = "the TalosStorage does not apply to any approved, running machine";
        return (false, reason::NOT_RUNNING, text.to_owned());
    }
    let (off, on): (Vec<_>, Vec<_>) = seen
        .iter()
        .zip(machines)
        .partition(|(one, _)| is_left_off(&one.machine));
    let machines = &on.iter().map(|(_, volumes)| *volumes).collect::<Vec<_>>();
    let unread = on.iter().filter(|(one, _)| one.volumes.is_err());
    let unread = unread.map(|(_, machine)| label(machine).to_owned());
    for (names, reason, text) in [
        (
            named(machines, |it| it.phase == VolumePhase::Failed),
            FAILED,
            "volumes have failed",
        ),
        (
            unread.collect(),
            UNREACHABLE,
            "machines cannot be read, and their last reports are shown",
        ),
        (
            named(machines, |it| it.phase == VolumePhase::Waiting),
            WAITING,
            "volumes are not provisioned yet",
        ),
        // No other cause of a message is left.
        (
            named(machines, |it| it.message.is_some()),
            SIZE_DIFFERS,
            "volumes are outside minSize and maxSize; see their messages in status.machines",
        ),
        (
            off.iter()
                .map(|(_, volumes)| label(volumes).to_owned())
                .collect(),
            MACHINE_OFF,
            "machines are off, and their last reports are shown",
        ),
    ] {
        if !names.is_empty() {
            return (false, reason, format!("{text}: {}", listed(&names)));
        }
    }
    let text = "every volume is provisioned on every machine";
    (true, READY, text.to_owned())
}

/// Names the selected volumes with their machines.
fn named(machines: &[&MachineVolumes], select: fn(&MachineVolume) -> bool) -> Vec<String> {
    let names = machines.iter().flat_map(|machine| {
        let volumes = machine.volumes.iter();
        let volumes = volumes.filter(move |volume| select(volume));
        volumes.map(move |volume| format!("{} on {}", volume.name, label(machine)))
    });
    names.collect()
}

fn label(machine: &MachineVolumes) -> &str {
    machine.hostname.as_deref().unwrap_or(&machine.name)
}

/// Removes machines if there are too many for a status. Those with a message are kept first. All have the same number of volumes.
fn most_important(mut machines: Vec<MachineVolumes>) -> Vec<MachineVolumes> {
    let volumes = machines.first().map_or(0, |one| one.volumes.len());
    machines.sort_by_key(|one| one.volumes.iter().all(|volume| volume.message.is_none()));
    machines.truncate(VOLUMES_MAX / volumes.max(1));
    machines.sort_by(|one, other| one.name.cmp(&other.name));
    machines
}
